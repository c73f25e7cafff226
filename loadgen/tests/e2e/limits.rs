//! The latency limits that a command line chooses, and their record in the result.

use serde_json::{Value, json};
use testkit::harness::Server;

use crate::tool::{loadgen, output};

/// Runs for a moment, and returns the limits in the result `name`.
fn limits_of(server: &Server, words: &str, name: &str) -> Value {
    // A closed loop is never slow, so its result is a valid baseline on any machine.
    let tiny =
        "--brokers=2 --topics=13 --clients=1 --closed --timeout=60s --warmup=0 --duration=10ms";
    let line = format!("--server={} {tiny} --json={name} {words}", server.address);
    let mut tool = loadgen();
    tool.current_dir(server.home.path(""));
    let (_, text) = output(tool.args(line.split_whitespace()));
    let result: Value = serde_json::from_str(&server.home.read(name)).expect(&text);
    result["limits"].clone()
}

#[test]
fn only_a_given_limit_applies_to_all_requests_also_through_a_baseline() {
    let server = Server::start();
    for (words, background) in [("", "100ms"), ("--slow 10ms", "10ms")] {
        let expected = json!({"route": "10ms", "background": background});
        assert_eq!(limits_of(&server, words, "first.json"), expected);
        let repeated = limits_of(&server, "--baseline=first.json", "second.json");
        assert_eq!(repeated, expected);
    }
}
