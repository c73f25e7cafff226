//! The three ways in which a core moves bytes (`namesrv.io`). `SERVER_IO` runs all other tests on one
//! of them.

use crate::observe::site::Site;
use testkit::harness::{Home, Server, cores, need_descriptors};
use testkit::requests::{no_route, route};

#[test]
#[ignore = "tools: needs io_uring, which most containers forbid"]
fn log_and_page_name_the_path_that_runs() {
    for (setting, path) in [
        ("auto", "io_uring"),
        ("io_uring", "io_uring"),
        ("io_uring_readiness", "io_uring_readiness"),
        ("epoll", "epoll"),
    ] {
        let site = Site::with(&[("namesrv.io", setting)]);
        assert_eq!(site.server.connect().ask(&route("t")), no_route("t"));
        site.server
            .wait_for_log(&[&format!("cores run on {path} ")]);
        assert_eq!(site.json("/status")["io"], serde_json::json!([path]));
    }
}

/// A ring would accept the whole burst at once, and take the descriptors that files need.
#[test]
fn burst_of_connections_beyond_the_limit_leaves_descriptors_free() {
    need_descriptors(2000);
    let home = Home::new();
    home.write_settings(&[("namesrv.cores", &cores(1))]);
    let server = Server::in_shell(home, "ulimit -n 600; exec \"$0\" \"$@\"");
    let mut first = server.connect();
    assert_eq!(first.ask(&route("t")), no_route("t"));
    server.signal("STOP");
    let _burst: Vec<_> = (0..800).map(|_| server.connect()).collect();
    server.signal("CONT");
    // The last connection is accepted after all others, whether it is served or refused.
    let _ = server.connect().try_ask(&route("t"));
    server.wait_until_idle();
    assert!(
        !server.log().contains("Too many open files"),
        "{}",
        server.log()
    );
}
