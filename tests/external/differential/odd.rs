//! Requests with unusual or invalid bytes, answered by both servers.
//!
//! An oracle cannot foresee the answers to such bytes, so here the two servers are compared with
//! each other. They are empty at the start of each case, so no rule about their state matters.
//! [`excuse`] names the known differences.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant, SystemTime};

use crate::differential::canon::without_now;
use crate::differential::cases::{Case, case, who};
use crate::differential::dialect::Dialect;
use crate::differential::dice::Dice;
use crate::differential::excuse::{Evidence, excuse};
use crate::differential::servers::Servers;
use testkit::answer::{Answer, Remark, read_answers};
use testkit::harness::TEST_TIMEOUT;
use testkit::peer::{Peer, Received};
use testkit::process::poll;
use testkit::request::Request;

/// How much later than the next answer an answer may come, because Java reorders them.
const REORDER: Duration = Duration::from_secs(1);
/// Time after which a server is considered silent. It may take the bytes for the start of a longer
/// frame.
const SILENCE: Duration = Duration::from_secs(3);
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(5);
const PROBE: i32 = 1_000_000_007;

/// The result of one request.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Outcome {
    Answer(i32, Answer),
    Silence,
    Closed,
}

/// Runs one case on both servers. Returns `None` if they agree, or if a known difference explains
/// why not; that is then counted.
pub(crate) fn run(
    servers: &mut Servers,
    dialect: Dialect,
    seed: u64,
    number: u64,
    rules: &mut BTreeMap<&'static str, u64>,
) -> Option<String> {
    let mut dice = Dice::new(seed, number);
    let tag = format!("~{number}");
    let mut case = case(&mut dice, &tag);
    case.notes = std::mem::take(&mut dice.notes);
    let mut seen = Vec::new();
    for (name, address) in [("Java", servers.java), ("namesrv", servers.ours)] {
        let mut link = Peer::connect(address);
        let mut outcomes = Vec::new();
        link.offer(&probe());
        expect(name, &mut link, dialect);
        for frame in &case.frames {
            outcomes.push(ask(name, &mut link, frame, case.code, dialect));
            if outcomes.last() == Some(&Outcome::Closed) {
                break;
            }
        }
        seen.push((link, outcomes));
    }
    let read_tables = || {
        [("Java", servers.java), ("namesrv", servers.ours)]
            .map(|(name, address)| tables(name, address, dialect, &tag))
    };
    // Java responds to an unregistration first, and removes the broker later, on another thread.
    let timeout = if case.code == 104 {
        REMOVAL_TIMEOUT
    } else {
        Duration::ZERO
    };
    let deadline = Instant::now() + timeout;
    let mut tables = read_tables();
    while tables[0] != tables[1] && Instant::now() < deadline {
        tables = read_tables();
    }
    let difference = compare(&case, &seen[0].1, &seen[1].1, &tables);
    let refused = seen
        .iter()
        .map(|(_, outcomes)| outcomes.last().is_none_or(is_refusal));
    let one_refused = refused.reduce(|java, ours| java != ours) == Some(true);
    let clean = clean(servers, &tables, dialect, &tag);
    let difference = difference.and_then(|text| {
        let known = excuse(&Evidence {
            text: &text,
            notes: &case.notes,
            version: case.version,
            damaged: case.damaged,
            one_refused,
            java_silent: seen[0].1.last() == Some(&Outcome::Silence),
        });
        if let Some(rule) = known {
            *rules.entry(rule).or_default() += 1;
        }
        known.is_none().then_some(text)
    });
    if !clean {
        servers.restart();
        *rules.entry("(restart)").or_default() += 1;
    }
    difference.map(|text| {
        let frames: Vec<_> = case
            .frames
            .iter()
            .map(|frame| frame.escape_ascii().to_string())
            .collect();
        format!(
            "case {number} of seed {seed}, {:?}\n  {}\n  plain {}\n{text}",
            case.notes,
            frames.join("\n  "),
            case.plain.escape_ascii()
        )
    })
}

fn probe() -> Vec<u8> {
    Request {
        opaque: PROBE,
        ..Request::new(101).with("key", "probe")
    }
    .json_frame()
}

fn expect(name: &str, link: &mut Peer, dialect: Dialect) -> Answer {
    match link.receive(TEST_TIMEOUT) {
        Received::Frame(bytes) => read(name, &bytes, dialect).1,
        received => panic!("{name}: {received:?}"),
    }
}

/// Sends a frame, and then a probe. The answer to the probe shows that no other answer will come.
fn ask(name: &str, link: &mut Peer, frame: &[u8], code: i32, dialect: Dialect) -> Outcome {
    link.offer(frame);
    link.offer(&probe());
    let (mut found, mut probed) = (Outcome::Silence, false);
    loop {
        let limit = match (&found, probed) {
            (Outcome::Silence, true) => REORDER,
            (Outcome::Silence, false) => SILENCE,
            (_, true) => return found,
            (_, false) => TEST_TIMEOUT,
        };
        match link.receive(limit) {
            Received::Frame(bytes) => match read(name, &bytes, dialect) {
                (PROBE, _) => probed = true,
                (opaque, mut answer) => {
                    answer.body = answer.body.map(|body| {
                        let code = if body.starts_with(b"{\"table\"") {
                            219
                        } else {
                            code
                        };
                        dialect.canonical(code, &timeless(&body))
                    });
                    found = Outcome::Answer(opaque, answer);
                }
            },
            // the answer may have been lost with the connection
            Received::Closed => return Outcome::Closed,
            Received::Nothing => return found,
        }
    }
}

fn read(name: &str, bytes: &[u8], dialect: Dialect) -> (i32, Answer) {
    let translated = if name == "Java" {
        dialect.translate(bytes)
    } else {
        Ok(bytes.to_vec())
    };
    let answers = translated.and_then(|bytes| read_answers(&bytes));
    match answers.map(|mut answers| answers.pop()) {
        Ok(Some(answer)) => answer,
        other => panic!("{name}: {other:?} in {}", bytes.escape_ascii()),
    }
}

fn timeless(body: &[u8]) -> Vec<u8> {
    let wall = SystemTime::now()
        .duration_since(SystemTime::UNIX_EPOCH)
        .map_or(0, |since| since.as_millis() as i64);
    without_now(body, |time| (wall - time).abs() < 3_600_000)
}

/// The answers to all read requests, by request.
fn tables(
    name: &str,
    address: std::net::SocketAddr,
    dialect: Dialect,
    tag: &str,
) -> BTreeMap<String, Answer> {
    let mut link = Peer::connect(address);
    let mut tables = BTreeMap::new();
    let mut ask = |what: &str, req: &Request| {
        link.offer(&req.json_frame());
        let mut answer = expect(name, &mut link, dialect);
        answer.body = answer
            .body
            .map(|body| dialect.canonical(req.code, &timeless(&body)));
        tables.insert(what.to_owned(), answer.clone());
        answer
    };
    for code in [106, 206, 304, 311, 312, 313] {
        ask(&code.to_string(), &Request::new(code));
    }
    let topics = ask("206", &Request::new(206)).body.unwrap_or_default();
    let topics: serde_json::Value = serde_json::from_slice(&topics).unwrap_or_default();
    let known = topics["topicList"].as_array().into_iter().flatten();
    let names: BTreeSet<_> = known
        .filter_map(|name| name.as_str())
        .chain(["T0", "T1", "T9"])
        .collect();
    for name in names {
        for version in [317, 479] {
            let req = Request::new(105).with("topic", name).with_version(version);
            ask(&format!("105 {name} {version}"), &req);
        }
    }
    ask("322", &who(322, tag));
    ask("901", &who(901, tag));
    ask("224", &Request::new(224).with("cluster", "C"));
    tables
}

/// Removes everything from both servers. Returns false if Java keeps something.
fn clean(
    servers: &Servers,
    tables: &[BTreeMap<String, Answer>; 2],
    dialect: Dialect,
    tag: &str,
) -> bool {
    let mut clean = true;
    for (i, (name, address)) in [("Java", servers.java), ("namesrv", servers.ours)]
        .into_iter()
        .enumerate()
    {
        let mut link = Peer::connect(address);
        let info = tables[i]
            .get("106")
            .and_then(|answer| answer.body.clone())
            .unwrap_or_default();
        link.offer(&who(104, tag).json_frame());
        expect(name, &mut link, dialect);
        // 106 has ids without quotes, which is not valid JSON, so `brokers` searches its text
        let info = String::from_utf8_lossy_owned(info);
        for (cluster, broker, addr) in brokers(&info) {
            let req = Request::new(104)
                .with("clusterName", &cluster)
                .with("brokerName", &broker)
                .with("brokerAddr", &addr)
                .with("brokerId", "0");
            link.offer(&req.json_frame());
            expect(name, &mut link, dialect);
        }
        let empty = poll(Duration::from_millis(300), || {
            link.offer(&Request::new(106).json_frame());
            expect(name, &mut link, dialect)
                .body
                .filter(|body| body == EMPTY)
        });
        clean &= empty.is_some();
    }
    clean
}

const EMPTY: &[u8] = b"{\"brokerAddrTable\":{},\"clusterAddrTable\":{}}";

/// Cluster, name and address of each broker in the text of a 106.
fn brokers(info: &str) -> Vec<(String, String, String)> {
    let quoted = quote_ids(info);
    let info: serde_json::Value = serde_json::from_str(&quoted).unwrap_or_default();
    let mut brokers = Vec::new();
    for (name, data) in info["brokerAddrTable"].as_object().into_iter().flatten() {
        let cluster = data["cluster"].as_str().unwrap_or_default().to_owned();
        let addrs = data["brokerAddrs"].as_object().into_iter().flatten();
        let mut addrs: Vec<_> = addrs.filter_map(|(_, addr)| addr.as_str()).collect();
        if addrs.is_empty() {
            addrs.push("-");
        }
        for addr in addrs {
            brokers.push((cluster.clone(), name.clone(), addr.to_owned()));
        }
    }
    brokers
}

fn quote_ids(info: &str) -> String {
    let mut out = String::new();
    let mut in_string = false;
    let mut chars = info.chars().peekable();
    let mut previous = ' ';
    while let Some(c) = chars.next() {
        if !in_string && matches!(previous, '{' | ',') && (c == '-' || c.is_ascii_digit()) {
            out.push('"');
            out.push(c);
            while let Some(digit) = chars.next_if(char::is_ascii_digit) {
                out.push(digit);
            }
            out.push('"');
            previous = '"';
            continue;
        }
        out.push(c);
        if in_string && c == '\\' {
            out.extend(chars.next());
        } else if c == '"' {
            in_string = !in_string;
        }
        previous = c;
    }
    out
}

fn compare(
    case: &Case,
    java: &[Outcome],
    ours: &[Outcome],
    tables: &[BTreeMap<String, Answer>; 2],
) -> Option<String> {
    let mut text = String::new();
    for (java, ours) in java.iter().zip(ours) {
        if !alike(java, ours, case.any_opaque) {
            text += &format!("  Java    {}\n  namesrv {}\n", show(java), show(ours));
        }
    }
    if java.len() != ours.len() {
        text += &format!("  Java {} outcomes, namesrv {}\n", java.len(), ours.len());
    }
    let keys: BTreeSet<_> = tables.iter().flat_map(BTreeMap::keys).collect();
    for key in keys {
        let (java, ours) = (tables[0].get(key), tables[1].get(key));
        if java != ours {
            let show = |answer: Option<&Answer>| {
                answer.map_or_else(|| "-".to_owned(), ToString::to_string)
            };
            text += &format!(
                "  {key}\n    Java    {}\n    namesrv {}\n",
                show(java),
                show(ours)
            );
        }
    }
    (!text.is_empty()).then_some(text)
}

fn is_refusal(outcome: &Outcome) -> bool {
    match outcome {
        Outcome::Answer(_, answer) => answer.code == 1,
        Outcome::Closed | Outcome::Silence => true,
    }
}

/// Whether both results are equal. Where we give a reason, Java may give the text of an exception.
fn alike(java: &Outcome, ours: &Outcome, any_opaque: bool) -> bool {
    match (java, ours) {
        (Outcome::Answer(first, java), Outcome::Answer(second, ours)) => {
            let exception = match &java.remark {
                Remark::Text(text) => java.code == 1 && is_exception(text),
                _ => false,
            };
            let mut wanted = java.clone();
            if exception {
                wanted.remark = Remark::Any;
            }
            (any_opaque || first == second)
                && wanted.admits(ours)
                && (!exception || ours.ext.is_none())
        }
        _ => java == ours,
    }
}

/// `com.example.SomeException: text, com.example.Class.method(File.java:1)`
fn is_exception(text: &str) -> bool {
    let class = text.split([':', ',']).next().unwrap_or_default();
    ["java.", "com.alibaba.", "org.apache."]
        .iter()
        .any(|start| class.starts_with(start))
}

fn show(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Answer(opaque, answer) => format!("{opaque}: {answer}"),
        other => format!("{other:?}"),
    }
}
