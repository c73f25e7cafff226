//! The README's commands for a NameServer in local tests.

use std::process::Stdio;

use testkit::harness::{Ended, Home, Server, TEST_TIMEOUT};
use testkit::ports::free_ports;
use testkit::requests::{BROKER, accepted, no_route, route, route_of};

/// Returns the arguments of the command that starts the server, and those of the one that waits for it.
fn commands(readme: &str) -> [Vec<&str>; 2] {
    let mut blocks = readme.split("```sh\n").skip(1);
    let block = blocks.find(|block| block.starts_with("namesrv -Dnamesrv.restoreRoutes"));
    let mut lines = block.expect("the commands for tests").lines();
    std::array::from_fn(|_| {
        let words = lines.next().unwrap().split_whitespace().skip(1);
        words.take_while(|word| *word != "&").collect()
    })
}

#[test]
#[ignore = "waits: status polls until the server listens"]
fn second_run_has_no_broker_of_the_first_and_need_not_wait_for_readiness() {
    let [start, wait] = commands(include_str!("../../README.md"));
    let translated = commands(include_str!("../../README.zh-CN.md"));
    assert_eq!(translated.each_ref(), [&start, &wait]);
    let ([port], mut home) = (free_ports(), Home::new());
    home.write_settings(&[("listenPort", &port.to_string())]);
    for _ in 0..2 {
        let mut waiting = home.command();
        waiting.args(&wait).arg(format!("127.0.0.1:{port}"));
        let waiting = waiting.stdout(Stdio::piped()).stderr(Stdio::piped());
        let waiting = waiting.spawn().unwrap();
        let mut command = home.command();
        command.args(&start);
        let mut server = Server::run(home, command);
        let waited = Ended::from(waiting.wait_with_output().unwrap());
        assert_eq!(waited.code, Some(0), "{waited:?}");

        let mut broker = server.connect();
        assert_eq!(broker.ask(&route("t")), no_route("t"));
        assert_eq!(broker.ask(&BROKER.register(1, &["t", "u"])), accepted());
        assert_eq!(broker.ask(&route("t")), route_of(BROKER));
        // The server stops before its broker, so it saves that broker's routes.
        server.signal("TERM");
        assert!(server.wait_for_end(TEST_TIMEOUT).success());
        home = server.kill();
    }
}
