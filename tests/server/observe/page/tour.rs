//! Visits each view on a phone, a tablet and a desktop, and writes its pictures to `target/tmp/page`.

use super::assert_fits;
use super::fleet::Fleet;
use crate::observe::browser::{Browser, DESKTOP, PHONE};
use testkit::harness::target;

/// The tables are narrow here, because the events are still beside them.
const TABLET: (u32, u32) = (1024, 768);

/// The name of each picture, the address of its view, and a text that the view has once it is loaded.
const VIEWS_OF_OUTAGE: [[&str; 3]; 15] = [
    ["outage", "", "missing for"],
    ["brokers", "brokers/problem", "50 of 340"],
    ["finding", "brokers/NO_MASTER", "50 of 90"],
    ["topics", "topics/problem", "lost at"],
    ["incidents", "incidents", "250 brokers in east are missing"],
    ["asked", "topics/asked", "ordres-01"],
    ["clients", "clients", "JAVA"],
    ["kv", "kv", "payments"],
    ["settings", "settings", "listenPort"],
    ["broker", "broker/broker-00-00", "missing for"],
    ["topic", "topic/orders-00", "Queues"],
    ["lost-topic", "topic/invoices-01-02", "lost with broker"],
    [
        "unwritable-topic",
        "topic/invoices-01-00",
        "no writable queue",
    ],
    ["client", "client/127.0.0.2", "ordres-01"],
    ["error", "client/nonsense", "cannot be shown"],
];

pub(super) fn take_pictures(browser: &Browser, name: &str) {
    for (device, size) in [("phone", PHONE), ("tablet", TABLET), ("desktop", DESKTOP)] {
        browser.resize(size);
        let scroll = "location.hash ? tables.scrollIntoView() : scrollTo(0, 0)";
        browser.evaluate(scroll, "");
        browser.screenshot(&target().join(format!("tmp/page/{name}-{device}.png")));
        assert_fits(browser);
        // The link to a name of usual length, and the time of a broker's state, have one line.
        let squeezed = "[...document.querySelectorAll('#view td:first-child > a:first-child, #view td:last-child [title]')]\
            .filter(it => it.getBoundingClientRect().height > 25).map(it => it.innerText).join()";
        assert_eq!(browser.evaluate(squeezed, ""), "", "{name} on a {device}");
    }
}

pub(super) fn views_fit_and_have_one_time_zone(fleet: &Fleet) {
    let _clients = fleet.poll_routes();
    fleet.open("", &["missing for"]);
    let browser = &fleet.browser;
    for [name, address, part] in VIEWS_OF_OUTAGE {
        browser.open(&format!("{}/#{address}", fleet.site.url));
        browser.wait_for("#tables:not([aria-busy]) #view", &[part]);
        take_pictures(browser, name);
        let times = r"document.body.innerText.match(/\d\d:\d\d:\d\d(?! UTC)/g)?.join() ?? ''";
        assert_eq!(browser.evaluate(times, ""), "", "{name}");
    }
    fleet.open("incidents", &["250 brokers"]);
    browser.click("#view tr.bad", "Show");
    browser.wait_for("#tables:not([aria-busy]) #view", &["50 of 250"]);
    take_pictures(browser, "incident");
    // The server has written the time of the sentence, and the page that of the incident.
    let view = fleet.open("topic/invoices-01-02", &["lost with broker"]);
    let began = browser.wait_for("#view time", &["UTC"]);
    assert!(view.contains(&format!(" at {began}.")), "{view}");
}
