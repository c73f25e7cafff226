//! A broker name whose members are in different zones.

use super::cluster::{registration, send};
use super::site::{Site, column};
use crate::recovery::ready_site;
use testkit::harness::Home;
use testkit::requests::BROKER;

#[test]
fn servers_agree_whichever_member_has_registered_last() {
    let sites = [ready_site(&[]), ready_site(&[])];
    let member = |id: i64| {
        registration("bb", id, 1, &["t"])
            .set("__ZONE_NAME", &format!("zone-{id}"))
            .set("enableActingMaster", &(id == 0).to_string())
    };
    let _brokers = [(&sites[0], [0, 1]), (&sites[1], [1, 0])].map(|(site, ids)| {
        let restored = send(site, [BROKER.register(1, &["t", "u"])]);
        (restored, ids.map(|id| send(site, [member(id)])))
    });
    let [a, b] = sites.each_ref().map(|it| it.server.address.to_string());
    let diff = Home::new().run(&["diff", &a, &b]);
    assert!(diff.stdout.contains("zone zone-1"), "{diff:?}");
    let status = Home::new().run(&["status", &a, &b]);
    assert_eq!(status.code, Some(0), "{status:?}");
}

#[test]
fn search_finds_a_master_whose_slave_has_registered_from_another_zone() {
    let site = Site::start();
    let member = |id| registration("bb", id, 1, &["t"]).set("__ZONE_NAME", &format!("zone-{id}"));
    let _brokers = [0, 1].map(|id| send(&site, [member(id)]));
    let page = site.json("/brokers?search=zone-0");
    assert_eq!(column(&page["brokers"], "zoneName"), ["zone-0"]);
    assert_eq!(page["brokers"][0]["brokerId"], 0);
}
