//! A server with its HTTP pages.

use std::fs;
use std::time::Duration;

use serde_json::Value;

use crate::clients::connect_from;
use testkit::harness::{Server, TEST_TIMEOUT, wait_until};
use testkit::peer::Peer;
use testkit::process::poll;

pub(crate) const LAG_CHECK: &str = "EVENT_LOOP_LAG";

pub(crate) struct Site {
    pub(crate) server: Server,
    /// `http://127.0.0.1:PORT`
    pub(crate) url: String,
}

impl Site {
    pub(crate) fn start() -> Self {
        Self::with(&[])
    }

    pub(crate) fn with(settings: &[(&str, &str)]) -> Self {
        let admin = [("namesrv.adminAddress", "127.0.0.1:0")];
        Self::of(Server::with(&[&admin, settings].concat()))
    }

    pub(crate) fn of(server: Server) -> Self {
        let url = url_in_log(&server, "status page: ");
        Self { server, url }
    }

    /// Stops the server and starts it again with its tables.
    pub(crate) fn restart(mut self) -> Self {
        self.server.signal("TERM");
        self.server.wait_for_end(TEST_TIMEOUT);
        let home = self.server.kill();
        fs::remove_file(home.path("namesrv.log")).unwrap();
        Self::of(Server::in_home(home))
    }

    /// Connects from 127.0.0.`host`.
    pub(crate) fn connect_from(&self, host: u8) -> Peer {
        connect_from([127, 0, 0, host], &self.server)
    }

    /// Status and text of a page. Under a memory limit, the writer can evict any response in progress, so that is retried.
    pub(crate) fn get(&self, path: &str) -> (u16, String) {
        let is_evicted = |(status, text): &(u16, String)| {
            *status == 503 && text.contains("short of memory; try again")
        };
        let url = format!("{}{path}", self.url);
        let response = poll(TEST_TIMEOUT, || {
            Some(get(&url)).filter(|it| !is_evicted(it))
        });
        response.unwrap_or_else(|| panic!("each response of {path} is evicted"))
    }

    pub(crate) fn json(&self, path: &str) -> Value {
        let (status, text) = self.get(path);
        assert_eq!(status, 200, "{path}: {text}");
        serde_json::from_str(&text).unwrap_or_else(|error| panic!("{path}: {error}: {text}"))
    }

    /// Requests a page until `is_right` accepts it.
    pub(crate) fn json_when(&self, path: &str, is_right: impl Fn(&Value) -> bool) -> Value {
        let found = poll(TEST_TIMEOUT, || Some(self.json(path)).filter(&is_right));
        found.unwrap_or_else(|| panic!("{path} stays {:#}", self.json(path)))
    }
}

/// The address in a line of the log.
pub(crate) fn url_in_log(server: &Server, before: &str) -> String {
    let mut url = String::new();
    wait_until(&format!("{before:?} in the log"), TEST_TIMEOUT, || {
        let log = server.log();
        let line = log.lines().find_map(|line| line.split_once(before));
        url = line
            .map_or("", |(_, url)| url)
            .trim_end_matches('/')
            .to_owned();
        !url.is_empty()
    });
    url
}

pub(crate) fn get(url: &str) -> (u16, String) {
    try_get(url).unwrap()
}

/// Like [`get`], for a server that may not be ready for connections.
pub(crate) fn try_get(url: &str) -> Result<(u16, String), ureq::Error> {
    let config = ureq::Agent::config_builder()
        .timeout_global(Some(Duration::from_secs(60)))
        .http_status_as_error(false)
        .proxy(None)
        .build();
    let mut response = ureq::Agent::from(config).get(url).call()?;
    let text = response.body_mut().read_to_string()?;
    Ok((response.status().as_u16(), text))
}

/// `text` as a value in a URL.
pub(crate) fn escaped(text: &str) -> String {
    text.bytes().map(|byte| format!("%{byte:02X}")).collect()
}

/// One field of each row.
pub(crate) fn column<'a>(rows: &'a Value, field: &str) -> Vec<&'a str> {
    let rows = rows.as_array().unwrap().iter();
    rows.map(|row| row[field].as_str().unwrap()).collect()
}

/// A list of checks or notices without the one that a busy machine can add at any time.
pub(crate) fn without_lag(findings: &Value) -> Value {
    let is_lag = |it: &&Value| {
        it["code"] == LAG_CHECK
            || it
                .as_str()
                .is_some_and(|text| text.starts_with("Routes are slow"))
    };
    let findings = findings.as_array().unwrap().iter();
    findings.filter(|it| !is_lag(it)).cloned().collect()
}
