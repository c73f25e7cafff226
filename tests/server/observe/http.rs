//! The HTTP server under strange or many requests.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use crate::observe::site::Site;
use testkit::requests::{no_route, route};

fn connect(site: &Site) -> TcpStream {
    TcpStream::connect(site.url.trim_start_matches("http://")).unwrap()
}

fn raw(site: &Site, request: &[u8]) -> String {
    let mut stream = connect(site);
    stream.write_all(request).unwrap();
    let mut answer = Vec::new();
    // A reset after the answer does not matter.
    let _ = stream.read_to_end(&mut answer);
    String::from_utf8(answer).unwrap()
}

fn for_host(method: &str, host: &str) -> Vec<u8> {
    format!("{method} /kv HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n").into_bytes()
}

#[test]
fn sites_whose_name_leads_here_read_nothing() {
    let site = Site::start();
    for (host, status) in [
        ("localhost:9886", 200),
        ("127.0.0.1", 200),
        ("[::1]:9886", 200),
        ("evil.example:9886", 403),
        ("127.0.0.1.evil.example", 403),
    ] {
        let answer = raw(&site, &for_host("GET", host));
        let start = format!("HTTP/1.1 {status} ");
        assert!(answer.starts_with(&start), "{host}: {answer}");
    }
}

#[test]
fn only_get_and_head_are_answered() {
    let site = Site::start();
    let request = |method: &str| raw(&site, &for_host(method, "localhost"));
    assert!(request("GET").starts_with("HTTP/1.1 200 "));
    let head = request("HEAD");
    assert!(
        head.starts_with("HTTP/1.1 200 ") && head.ends_with("\r\n\r\n"),
        "{head}"
    );
    for method in ["POST", "PUT", "DELETE", "PATCH"] {
        assert!(request(method).starts_with("HTTP/1.1 405 "), "{method}");
    }
}

#[test]
fn large_header_is_refused() {
    let site = Site::start();
    let header = format!("GET / HTTP/1.1\r\nA: {}\r\n\r\n", "a".repeat(100_000));
    let answer = raw(&site, header.as_bytes());
    assert!(
        answer.is_empty() || answer.starts_with("HTTP/1.1 431 "),
        "{answer}"
    );
}

/// 300 connections that say nothing are more than the server keeps.
#[test]
fn silent_connections_lock_nobody_out() {
    let site = Site::start();
    let silent: Vec<_> = (0..300).map(|_| connect(&site)).collect();
    for _ in 0..10 {
        assert_eq!(site.get("/livez").0, 200);
    }
    assert_eq!(site.server.connect().ask(&route("t")), no_route("t"));
    assert!(
        site.server.descriptors() < 200,
        "{}",
        site.server.descriptors()
    );
    drop(silent);
}

#[test]
fn connection_in_use_outlives_any_number_of_ended_ones() {
    let site = Site::start();
    let mut in_use = BufReader::new(connect(&site));
    for number in 0..100 {
        let request = b"HEAD /livez HTTP/1.1\r\nHost: localhost\r\n\r\n";
        in_use.get_mut().write_all(request).unwrap();
        let mut lines = (&mut in_use).lines().map_while(Result::ok);
        assert!(lines.any(|line| line.is_empty()), "cut after {number}");
        raw(&site, &for_host("GET", "localhost"));
    }
}
