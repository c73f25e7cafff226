//! The lists of `status --json` when they do not fit into a response.

use super::{confirm, run_json, send};
use crate::observe::cluster::registration;
use crate::observe::site::column;
use crate::recovery::ready_site;
use serde_json::json;

#[test]
fn list_that_does_not_fit_says_how_many_names_it_omits() {
    let site = ready_site(&[("com.rocketmq.remoting.frameMaxLength", "16384")]);
    let (address, _broker) = (site.server.address.to_string(), confirm(&site.server));
    let healthy = run_json("status", &address, 0);
    assert_eq!(healthy["servers"][0]["omittedFromLists"], json!({}));

    // JSON escapes the quotes, so the names take more space than their lengths say.
    let topics = Vec::from_iter((100..700).map(|index| format!("{index}{}", "\"".repeat(20))));
    let mut slaves = Vec::new();
    for (index, topics) in topics.chunks(30).enumerate() {
        let (name, topics) = (
            format!("b{index}"),
            Vec::from_iter(topics.iter().map(String::as_str)),
        );
        let _master = send(&site.server, &registration(&name, 0, 1, &topics));
        slaves.push(send(&site.server, &registration(&name, 1, 1, &[])));
    }
    site.json_when("/status", |status| status["unwritableTopics"] == 600);
    let status = run_json("status", &address, 1);
    assert!(
        column(&status["checks"], "text")
            .concat()
            .contains("600 topics have no writable queue")
    );
    let lists = &status["servers"][0]["lists"];
    let shown = lists["unwritableTopics"].as_array().unwrap().len();
    assert!((100..600).contains(&shown), "{shown}");
    assert_eq!(lists["unwritableTopics"], json!(topics[..shown]));
    assert_eq!(
        status["servers"][0]["omittedFromLists"],
        json!({"unwritableTopics": 600 - shown})
    );
    assert_eq!(lists["withoutMaster"].as_array().unwrap().len(), 20);
}
