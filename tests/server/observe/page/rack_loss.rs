//! What an operator does on the status page while a rack fails and returns.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::MutexGuard;
use std::thread::sleep;
use std::time::Duration;

use serde_json::{Value, json};

use super::fleet::{Connections, Fleet, Member};
use super::{refresh, tour};
use crate::observe::browser::{Browser, DESKTOP};
use testkit::harness::target;
use testkit::process::send_signal;

/// Selects the view once it has its data.
const LOADED: &str = "#tables:not([aria-busy]) #view";

/// The steps share one fleet, because its start is costly. A step that fails does not stop the later ones.
#[test]
#[ignore = "tools: Chromium; writes pictures to target/tmp/page"]
fn page_follows_5000_brokers_through_the_loss_and_return_of_a_rack() {
    let steps: [fn(&Fleet); _] = [
        healthy_fleet_is_all_well,
        selection_holds_back_nothing_when_the_rack_fails,
        findings_of_the_rack_lead_to_their_brokers,
        tour::views_fit_and_have_one_time_zone,
        searches_are_trimmed,
        zone_has_its_own_field,
        place_and_focus_are_kept,
        slow_server_shows_loading,
        errors_are_sentences,
        incomplete_list_does_not_say_none,
        verdict_follows_the_return_of_the_rack,
        broker_that_was_down_begins_with_its_incidents,
        findings_of_topics_lead_to_marked_topics,
        old_data_is_marked,
    ];
    let fleet = Fleet::start();
    let mut failed = Vec::new();
    for (number, step) in steps.into_iter().enumerate() {
        fleet.browser.resize(DESKTOP);
        if catch_unwind(AssertUnwindSafe(|| step(&fleet))).is_err() {
            failed.push(number);
        }
    }
    assert_eq!(failed, [0; 0], "the indexes of the failed steps");
    let mut errors = fleet.browser.errors();
    errors.retain(|error| error["source"] != "network");
    assert_eq!(errors, [""; 0]);
}

/// Keeps the server stopped while it lives.
struct Freeze<'a> {
    pid: u32,
    _connections: MutexGuard<'a, Connections>,
}

impl<'a> Freeze<'a> {
    fn new(fleet: &'a Fleet) -> Self {
        let freeze = Self {
            pid: fleet.site.server.pid(),
            _connections: fleet.connections(),
        };
        fleet.site.server.signal("STOP");
        freeze
    }
}

impl Drop for Freeze<'_> {
    fn drop(&mut self) {
        send_signal(self.pid, "CONT");
    }
}

fn texts(browser: &Browser, selector: &str) -> Value {
    let texts = "[...document.querySelectorAll(arguments[0])].map(it => it.innerText)";
    browser.evaluate(texts, selector)
}

/// The names in the rows of the view that `rows` selects.
fn names(browser: &Browser, rows: &str) -> Value {
    texts(
        browser,
        &format!("#view {rows} td:first-child > a:first-child"),
    )
}

/// Clicks the link of the finding that has `part` in its text.
fn show(browser: &Browser, part: &str) {
    let click = "[...document.querySelectorAll('#verdict a')]\
        .find(link => link.parentElement.textContent.includes(arguments[0])).click()";
    browser.wait_for("#verdict", &[part]);
    browser.evaluate(click, part);
}

fn healthy_fleet_is_all_well(fleet: &Fleet) {
    fleet.open("brokers", &["50 of 5,000"]);
    fleet
        .browser
        .wait_for("#verdict", &["All well: 5,000 brokers are up"]);
    tour::take_pictures(&fleet.browser, "well");
}

fn selection_holds_back_nothing_when_the_rack_fails(fleet: &Fleet) {
    fleet.open("brokers?cluster-01", &["50 of 50"]);
    // This slave stays, but its row moves below those of the missing brokers.
    fleet
        .browser
        .double_click("#view tbody tr:nth-child(2) td:nth-child(2) bdi");
    let selection = "getSelection().toString()";
    let selected = fleet.browser.evaluate(selection, "");
    assert_ne!(selected, "");
    fleet.lose_rack();
    let browser = &fleet.browser;
    browser.wait_for("#verdict", &["250 brokers are missing"]);
    browser.wait_for_value("document.title[0]", "⚠");
    browser.wait_for("#view tbody tr:nth-child(4)", &["missing for"]);
    assert_eq!(selected, "10.21.1.1:10911");
    assert_eq!(browser.evaluate(selection, ""), selected);
}

fn findings_of_the_rack_lead_to_their_brokers(fleet: &Fleet) {
    fleet.open("", &["missing for"]);
    let browser = &fleet.browser;
    // All kinds of problems are on the first screen.
    let kinds = [
        "BROKER_MISSING",
        "TOPIC_LOST",
        "TOPIC_UNWRITABLE",
        "NO_MASTER",
    ];
    browser.wait_for("#verdict", &kinds);
    browser.wait_for_value("verdict.getBoundingClientRect().bottom < innerHeight", true);
    for (finding, rows, first) in [
        (
            "35 broker names have no broker left",
            "50 of 70",
            "broker-00-02",
        ),
        ("250 brokers are missing", "50 of 250", "broker-00-00"),
        (
            "35 topics have lost their routes",
            "35 of 35",
            "invoices-00-02",
        ),
        (
            "90 topics have no writable queue",
            "50 of 90",
            "invoices-00-00",
        ),
    ] {
        show(browser, finding);
        browser.wait_for(LOADED, &[finding, rows]);
        assert_eq!(names(browser, "tr.bad")[0], first);
        assert_eq!(names(browser, "tr:not(.bad)"), json!([]));
    }
}

fn searches_are_trimmed(fleet: &Fleet) {
    fleet.open("topics", &["Writable queues"]);
    let browser = &fleet.browser;
    browser.search(" orders-57 ");
    let view = browser.wait_for(LOADED, &["orders-57", "1 of 1"]);
    assert!(!view.contains("no route"), "{view}");
    fleet.open("topics?padded", &["\"padded \"", "1 of 1"]);
    browser.click("#view", "\"padded \"");
    browser.wait_for("#view", &["Topic \"padded \"", "\"padded \" has a route"]);
    fleet.open("topic/padded", &["Similar names: \"padded \""]);
}

fn zone_has_its_own_field(fleet: &Fleet) {
    fleet.open("topic/orders-95", &["orders-95 has a route"]);
    let browser = &fleet.browser;
    browser.search("orders-96");
    browser.wait_for(LOADED, &["orders-96", "1 of 1"]);
    browser.back();
    browser.wait_for("#view .answer.good", &["orders-95 has a route"]);
    browser.type_into("#field", "we");
    browser.wait_for(LOADED, &["in zone we:"]);
    browser.wait_for_value("document.activeElement.id", "field");
    browser.type_into("#field", "st");
    browser.wait_for("#view .answer.warn", &["in zone west: the zone hides"]);
}

fn place_and_focus_are_kept(fleet: &Fleet) {
    fleet.open("brokers/missing", &["50 of 250"]);
    let browser = &fleet.browser;
    browser.click("#view", "Show more");
    browser.wait_for("#view", &["200 of 250"]);
    let link = "document.querySelector('#view tbody tr:nth-child(91) a')";
    let top = format!("Math.round({link}?.getBoundingClientRect().top / 5)");
    browser.evaluate(&format!("{link}.scrollIntoView({{block: 'center'}})"), "");
    let before = browser.evaluate(&top, "");
    let name = browser.wait_for("#view tbody tr:nth-child(91) a", &[]);
    browser.click("#view tr:nth-child(91)", &name);
    browser.wait_for("#view", &[&format!("Broker {name}")]);
    browser.back();
    browser.wait_for("#view", &["200 of 250"]);
    browser.wait_for_value(&top, before);
    let has_focus = format!("document.activeElement === {link}");
    browser.wait_for_value(&has_focus, true);

    // The slave's row has the same link as that of its master.
    fleet.open("brokers?cluster-95", &["50 of 50"]);
    let link = "document.querySelector('#view tbody tr:nth-child(2) a')";
    browser.evaluate(&format!("{link}.focus()"), "");
    let row = "document.querySelector('#view tbody tr:nth-child(2)').innerHTML";
    let old = browser.evaluate(row, "");
    browser.evaluate("void (window.oldRow = arguments[0])", old.as_str().unwrap());
    browser.wait_for_value(&format!("{row} === oldRow"), false);
    browser.wait_for_value(&format!("document.activeElement === {link}"), true);
}

fn slow_server_shows_loading(fleet: &Fleet) {
    fleet.open("brokers/missing", &["50 of 250"]);
    let browser = &fleet.browser;
    let spy = "void (window.sent = [], window.send = fetch, \
        window.fetch = (url, options) => (sent.push({url, ...options}), send(url, options)))";
    browser.evaluate(spy, "");
    let places = |selector| {
        let places = "[...document.querySelectorAll(arguments[0])]\
            .map(it => JSON.stringify(it.getBoundingClientRect()))";
        browser.evaluate(places, selector)
    };
    browser.evaluate("scrollTo(0, tables.offsetTop - 200)", "");
    let (freeze, tabs) = (Freeze::new(fleet), places("#tools > *"));
    browser.click("#tools", "Topics");
    assert_eq!(browser.wait_for("[aria-busy] #view", &[]), "Loading…");
    let filters = places("#filters a");
    browser.screenshot(&target().join("tmp/page/loading-desktop.png"));
    browser.search("invoices");
    let searches = "sent.filter(it => it.url.startsWith('topics'))";
    let last = format!("{searches}.at(-1).url.split('&')[0]");
    browser.wait_for_value(&last, "topics?search=invoices");
    browser.search("-57-1");
    browser.wait_for_value(&last, "topics?search=invoices-57-1");
    let open = format!("{searches}.filter(it => !it.signal.aborted).length");
    assert_eq!(browser.evaluate(&open, ""), 1);
    // One for the tab and one for each burst of keys, unless a busy machine splits a burst.
    let count = browser.evaluate(&format!("{searches}.length"), "");
    assert!(count.as_u64().unwrap() <= 6, "{count}");
    drop(freeze);
    browser.wait_for(LOADED, &["10 of 10"]);
    assert_eq!(
        (places("#tools > *"), places("#filters a")),
        (tabs, filters)
    );
}

fn errors_are_sentences(fleet: &Fleet) {
    for (address, sentence) in [
        (
            "client/10.0.0.7:5000",
            "A client is named by its IP address",
        ),
        (
            &format!("topic/{}", "t".repeat(5000)),
            "This name is too long",
        ),
        ("brokers/NO_SUCH_CHECK", "No health check has the code"),
        ("controller", "This server runs no controller."),
    ] {
        let view = fleet.open(address, &["cannot be shown"]);
        assert!(view.contains(sentence), "{view}");
    }
}

fn incomplete_list_does_not_say_none(fleet: &Fleet) {
    fleet.open("topic/orders-95", &["None within ten minutes"]);
    let browser = &fleet.browser;
    // It takes thousands of clients to fill the server's statistics, so this edits its responses.
    let edit = r#"void (window.send = fetch, window.fetch = async (...request) =>
        new Response((await (await send(...request)).text()).replace('"isEstimate":false', '"isEstimate":true')))"#;
    browser.evaluate(edit, "");
    for address in [
        "topic/orders-96",
        "client/127.0.0.99",
        "clients?absent",
        "topics/asked?absent",
    ] {
        browser.evaluate("location.hash = arguments[0]", address);
        browser.wait_for_value("location.hash", format!("#{address}"));
        let view = browser.wait_for(LOADED, &["This list is incomplete"]);
        let denials = ["None within ten", "No request", "Nothing found"];
        assert!(!denials.iter().any(|it| view.contains(it)), "{view}");
    }
}

fn verdict_follows_the_return_of_the_rack(fleet: &Fleet) {
    fleet.open("brokers/BROKER_MISSING", &["missing for"]);
    fleet.restore_rack();
    let browser = &fleet.browser;
    browser.wait_for("#verdict.good", &["All well: 5,000 brokers are up"]);
    browser.wait_for_value("document.title.includes('⚠')", false);
    browser.wait_for("#view", &["This health check passes now."]);
}

fn broker_that_was_down_begins_with_its_incidents(fleet: &Fleet) {
    fleet.open("broker/broker-00-02", &["BROKER_MISSING, for"]);
    let browser = &fleet.browser;
    let sections = json!(["Incidents", "Brokers", "Events", "Topics"]);
    assert_eq!(texts(browser, "#view h3"), sections);
    let topics = names(browser, "[data-table=topics]");
    let first = [
        "invoices-00-02",
        "orders-00",
        "\"padded \"",
        "%RETRY%consumers-0",
    ];
    assert_eq!(topics.as_array().unwrap()[..4], first);
    tour::take_pictures(browser, "returned-broker");
    let none = ["Incidents\nNone within a day", "Events\nNone among"];
    fleet.open("broker/broker-01-20", &none);
}

fn findings_of_topics_lead_to_marked_topics(fleet: &Fleet) {
    let master = |cluster| Member {
        cluster,
        group: 10,
        id: 0,
    };
    let with_unread = [
        master(50).topics(),
        vec!["unread-1".to_owned(), "unread-2".to_owned()],
    ]
    .concat();
    let mut changes = vec![master(50).registration(2, &with_unread)];
    // These masters drop the topic of their cluster. A repetition after eight seconds proves that.
    changes.extend([60, 61].map(|it| master(it).registration(2, &master(it).topics()[1..])));
    for pause in [0, 8100] {
        sleep(Duration::from_millis(pause));
        for request in &changes {
            assert_eq!(fleet.connections().others.ask(request).code, 0);
        }
    }
    fleet.open("", &["Last heard"]);
    let browser = &fleet.browser;
    for (finding, code, topics) in [
        (
            "no consumer reads",
            "QUEUES_UNREAD",
            &["unread-1", "unread-2"][..],
        ),
        (
            "master of broker-60-10",
            "MASTER_LACKS_TOPICS",
            &["orders-60"],
        ),
        (
            "master of broker-61-10",
            "MASTER_LACKS_TOPICS",
            &["orders-61"],
        ),
    ] {
        show(browser, finding);
        browser.wait_for(LOADED, &[finding, &format!("{0} of {0}", topics.len())]);
        assert_eq!(names(browser, "tr.bad"), json!(topics));
        browser.click("#view", topics[0]);
        browser.wait_for("#view .answer.bad", &[topics[0], code]);
    }
    tour::take_pictures(browser, "degraded-topic");
    fleet.open("topics/problem", &["4 of 4"]);
    fleet.open("topics/ok?unread", &["Nothing found"]);
    fleet.open(
        "brokers/problem",
        &["2 of 2", "broker-60-10", "MASTER_LACKS_TOPICS"],
    );
    fleet.open("broker/broker-50-10", &["unread-1"]);
    assert_eq!(names(browser, "tr.bad"), json!(["unread-1", "unread-2"]));
}

fn old_data_is_marked(fleet: &Fleet) {
    fleet.open("brokers/up", &["50 of ", " ago"]);
    let browser = &fleet.browser;
    browser.evaluate("scrollTo(0, 1500)", "");
    let freeze = Freeze::new(fleet);
    let top_edge =
        "document.elementFromPoint(innerWidth / 2, 10).innerText.includes('Out of date since')";
    browser.wait_for_value(top_edge, true);
    let (view, title) = (
        browser.wait_for("#view", &["UTC"]),
        browser.evaluate("document.title", ""),
    );
    assert!(!view.contains(" ago") && !view.contains("now"), "{view}");
    assert!(
        title.as_str().unwrap().starts_with("⚠ Out of date"),
        "{title}"
    );
    tour::take_pictures(browser, "frozen");
    drop(freeze);
    refresh(browser);
    browser.wait_for_value(top_edge, false);
    browser.wait_for("#view", &[" ago"]);
}
