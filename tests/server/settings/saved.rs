//! Files and command lines as operators write them.

use std::fs;

use namesrv::settings::properties;
use testkit::answer::Answer;
use testkit::harness::{Ended, Home, Server};
use testkit::request::Request;
use testkit::requests::{get_kv, put_kv, signed, update_settings, value};

use super::{FILE, LOCAL, check, home_with, listed, start, utf16};

#[test]
fn accounts_work_with_comments_of_any_kind() {
    for accounts in [
        &b"# \xd6\xb5\xb0\xe0\r\nops testonly admin\r\n"[..],
        b"ops testonly admin # on call\n",
    ] {
        let home = home_with("namesrv.requireSignature=all\nnamesrv.accounts=accounts");
        fs::write(home.path("accounts"), accounts).unwrap();
        let server = start(home);
        let code = |secret| {
            server
                .connect()
                .ask(&signed(put_kv("n", "k", "v"), "ops", secret))
                .code
        };
        assert_eq!([code("testonly"), code("other")], [0, 16]);
    }
}

#[test]
fn odd_value_of_a_key_without_effect_is_a_warning() {
    for file in [
        "serverWorkerThreads=\n",
        "serverWorkerThreads=8   # as before\n",
    ] {
        let server = start(home_with(file));
        server.wait_for_log(&["WARN", FILE, "line 1: serverWorkerThreads", "no effect"]);
        assert!(server.home.read("stderr").contains("warning: "));
    }
}

#[test]
fn the_kv_file_that_was_meant_is_read() {
    // The last one is where Java and earlier versions have put the file.
    let as_in_java: String = "数据/kv.json".bytes().map(char::from).collect();
    for (written, path) in [
        ("kv.json # order topics", "kv.json"),
        ("数据/kv.json", "数据/kv.json"),
        ("数据/kv.json", &as_in_java),
    ] {
        let home = home_with(format!("kvConfigPath={written}\n"));
        fs::create_dir_all(home.path(path).parent().unwrap()).unwrap();
        fs::write(home.path(path), r#"{"configTable":{"n":{"k":"v"}}}"#).unwrap();
        let server = start(home);
        assert_eq!(
            server.connect().ask(&get_kv("n", "k")),
            value("v"),
            "{path}"
        );
    }
}

#[test]
fn listed_backslashes_are_read_back() {
    let server = start(home_with(r"rocketmqHome=D:\\users\\mq"));
    let body = server.connect().ask(&Request::new(319)).body.unwrap();
    let entries = properties::read(&body).unwrap();
    let home = entries.iter().find(|entry| entry.key == "rocketmqHome");
    assert_eq!(home.unwrap().value, r"D:\users\mq");
}

#[test]
fn a_request_keeps_the_encoding_of_the_file() {
    let server = start(home_with(utf16("orderMessageEnable=false # 顺序\r\n")));
    assert_eq!(
        server
            .connect()
            .ask(&update_settings("orderMessageEnable=true")),
        Answer::success()
    );
    assert_eq!(
        fs::read(server.home.path(FILE)).unwrap(),
        utf16("orderMessageEnable=true # 顺序\r\n")
    );
    let server = start(server.kill());
    assert!(listed(&mut server.connect()).contains(&"orderMessageEnable=true".to_owned()));
}

#[test]
fn values_without_effect_may_be_in_gbk_and_a_request_keeps_them() {
    let file = |value: &[u8]| {
        let unused = b"brokerName=\xd6\xd0\xd0\xc4\nrocketmqHome=/opt/\xcf\xfb\xcf\xa2\n\
                       socksProxyConfig=\xb4\xfa\xc0\xed\norderMessageEnable=";
        [unused, value, b"\n"].concat()
    };
    let server = start(home_with(file(b"false")));
    let update = update_settings("orderMessageEnable=true");
    assert_eq!(server.connect().ask(&update), Answer::success());
    assert_eq!(fs::read(server.home.path(FILE)).unwrap(), file(b"true"));
}

#[test]
fn the_tls_file_is_read_like_the_settings() {
    let home = home_with("tls.config.file=tls.properties\ntls.server.mode=disabled");
    fs::write(
        home.path("tls.properties"),
        utf16("tls.server.authClient=true # ours\r\n"),
    )
    .unwrap();
    assert!(
        check(&home)
            .stdout
            .contains("\ntls.server.authClient=true\n")
    );
    fs::write(home.path("tls.properties"), "\nTls.server.authClient=true").unwrap();
    assert!(
        check(&home)
            .stdout
            .contains("problem: \"tls.properties\", line 2: unknown key")
    );
}

#[test]
fn spare_words_are_ignored_with_a_warning() {
    for (words, named) in [
        ("autoCreateTopicEnable=true", "'autoCreateTopicEnable="),
        ("-n 127.0.0.1 9876", "'9876'"),
        ("'&'", "'&'"),
        ("'>' out '2>&1' '&'", "'out'"),
    ] {
        let server = Server::in_shell(
            home_with(""),
            &format!("exec \"$0\" {words} \"$@\" {LOCAL}"),
        );
        server.wait_for_log(&["WARN", named, "is ignored"]);
    }
}

#[test]
fn spare_words_that_were_meant_to_do_something_end_with_2() {
    for (words, meant) in [
        ("helth", "health"),
        ("healthcheck", "health"),
        ("dif a:1 b:1", "diff"),
        ("check", "--check"),
        ("namesrv.properties", "-c FILE"),
        ("–c settings", "-c FILE"),
        ("namesrv.adminAllow=::1", "-Dnamesrv.adminAllow=VALUE"),
        ("-Dnamesrv.adminAllow= ::1", "-Dnamesrv.adminAllow=VALUE"),
    ] {
        let args: Vec<_> = words.split(' ').chain(["-p"]).collect();
        let ended = Home::new().run(&args);
        assert_eq!(ended.code, Some(2), "{words}");
        assert!(
            ended.stderr.contains(&format!("did you mean '{meant}'?")),
            "{}",
            ended.stderr
        );
    }
}

#[test]
fn unknown_command_starts_no_server() {
    for words in [
        "history -n 127.0.0.1:1",
        "-n 127.0.0.1:1 history",
        "history 1h",
    ] {
        let home = Home::new();
        home.write_settings(&[]);
        let mut command = home.command_in("exec timeout 10 \"$0\" \"$@\" -c namesrv.properties");
        let ended = Ended::from(command.args(words.split(' ')).output().unwrap());
        let is_refused = ended.stderr.contains("'history' is not a command");
        assert!(ended.code == Some(2) && is_refused, "{words}: {ended:?}");
    }
}
