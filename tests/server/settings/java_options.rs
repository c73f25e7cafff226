//! Settings in `JAVA_OPT` and its like, which only the image's scripts pass on, and in Java's start script.

use std::fs;
use std::os::unix::fs::symlink;

use testkit::harness::{Ended, Home, Server};

use super::{FILE, LOCAL, check, home_with};

#[test]
fn start_warns_of_an_ignored_home() {
    let home = Home::new();
    home.write_settings(&[]);
    let mut command = home.command();
    command.env("JAVA_OPT", "-Xmx1g -Duser.home=/data/mq");
    let server = Server::run(home, command);
    let warning = "user.home in JAVA_OPT is ignored";
    server.wait_for_log(&["WARN", warning]);
    assert!(server.home.read("stderr").contains(warning));
}

#[test]
fn check_warns_only_of_known_settings_that_are_not_in_force() {
    let home = Home::new();
    home.write_settings(&[("orderMessageEnable", "true"), ("rocketmq.home.dir", "/mq")]);
    let cases: [(_, _, &[_]); _] = [
        (
            "JAVA_OPT",
            "-server\t-Duser.home=/a\r\n-DlistenPort=x",
            &["user.home", "listenPort"],
        ),
        (
            "JAVA_OPT_EXT",
            "-Dtls.server.mode=disabled",
            &["tls.server.mode"],
        ),
        ("JAVA_TOOL_OPTIONS", "'-Duser.home=/a b'", &["user.home"]),
        (
            "JAVA_OPT",
            "-D -Dfile.encoding=UTF-8 -DserverWorkerThreads=3",
            &[],
        ),
        (
            "JAVA_OPT",
            "-DorderMessageEnable=\"TRUE\" -Drocketmq.home.dir=/mq",
            &[],
        ),
        ("JAVA_OPT", "-DwaitSecondsForService=1", &[]),
    ];
    for (variable, options, expected) in cases {
        let mut command = home.command();
        command
            .env(variable, options)
            .args(["-DwaitSecondsForService=1", "-DwaitSecondsForService=2"])
            .args(["--check", "-c", "namesrv.properties"]);
        let ended = Ended::from(command.output().unwrap());
        let marker = format!(" in {variable} is ignored");
        let lines = ended.stdout.lines();
        let keys = lines.filter_map(|line| line.split_once(&marker)?.0.strip_prefix("warning: "));
        assert_eq!(Vec::from_iter(keys), expected, "{options}");
        assert_eq!(ended.code, Some(0), "{ended:?}");
    }
}

#[test]
fn protection_in_a_variable_stops_the_start_until_its_key_is_written() {
    let home = Home::new();
    home.write_settings(&[]);
    let check = |args: &[&str]| {
        let mut command = home.command();
        command.env("JAVA_OPT_EXT", "-Dtls.server.mode=enforcing");
        command
            .args(["--check", "-c", "namesrv.properties"])
            .args(args);
        Ended::from(command.output().unwrap())
    };
    let refused = check(&[]);
    assert_eq!(refused.code, Some(255));
    for choice in ["tls.server.mode=enforcing", "tls.server.mode=permissive"] {
        assert!(refused.stdout.contains(choice), "{refused:?}");
        assert_eq!(check(&[&format!("-D{choice}")]).code, Some(0));
    }
}

#[test]
fn protections_in_javas_start_script_stop_the_start() {
    let home = Home::new();
    home.write_settings(&[("orderMessageEnable", "true")]);
    fs::create_dir(home.path("bin")).unwrap();
    let cases: [(&[u8], &[_]); _] = [
        (
            br#"JAVA_OPT="${JAVA_OPT} -Dtls.server.mode=enforcing -Dtls.config.file=$BASE_DIR/tls""#,
            &["tls.server.mode", "tls.config.file"],
        ),
        // The comment is in GBK.
        (
            b"# \xc3\xdc\xc2\xeb\r\nJAVA_OPT='-Dtls.server.keyPassword=hidden1'\r\n",
            &["tls.server.keyPassword"],
        ),
        (b"#!/bin/sh\rJAVA_OPT=-Dtls.server.mode=enforcing\r", &["tls.server.mode"]),
        (
            br#"JAVA_OPT="${JAVA_OPT} -Xms256m -Xmx256m -Djava.ext.dirs=lib -DorderMessageEnable=true"
                #JAVA_OPT="${JAVA_OPT} -Dtls.server.mode=enforcing"
                "$JAVA" ${JAVA_OPT} $@ # -DlistenPort=1"#,
            &[],
        ),
    ];
    for (script, expected) in cases {
        fs::write(home.path("bin/runserver.sh"), script).unwrap();
        let mut command = home.command();
        command
            .env("ROCKETMQ_HOME", home.path(""))
            .args(["--check", "-c", "namesrv.properties"]);
        let ended = Ended::from(command.output().unwrap());
        assert!(!ended.stdout.contains("or tls.config.file="), "{ended:?}");
        let lines = ended.stdout.lines();
        let keys = lines
            .filter(|line| line.contains("runserver.sh"))
            .filter_map(|line| line.strip_prefix("problem: ")?.split(' ').next());
        assert_eq!(Vec::from_iter(keys), expected);
        assert_eq!(ended.code == Some(0), expected.is_empty(), "{ended:?}");
        assert!(!ended.stdout.contains("hidden1"), "{ended:?}");
    }
}

#[test]
fn start_script_is_found_without_the_variable() {
    let home = Home::new();
    let settings = fs::read_to_string(home.write_settings(&[])).unwrap();
    for folder in ["mq/bin", "mq/conf/controller", "linked/bin", "etc"] {
        fs::create_dir_all(home.path(folder)).unwrap();
    }
    for script in ["mq/bin/runserver.sh", "linked/bin/runserver.sh"] {
        let line = r#"JAVA_OPT="${JAVA_OPT} -Dtls.server.mode=enforcing""#;
        fs::write(home.path(script), line).unwrap();
    }
    for file in ["mq/conf/n", "mq/conf/controller/n", "mq/n", "etc/n"] {
        fs::write(home.path(file), &settings).unwrap();
    }
    for file in ["named", "mq/conf/named"] {
        let line = format!("rocketmqHome={:?} # ours", home.path("mq"));
        fs::write(home.path(file), settings.clone() + &line).unwrap();
    }
    symlink(home.path("mq/conf/n"), home.path("link")).unwrap();
    symlink(home.path("etc"), home.path("linked/conf")).unwrap();
    for (folder, file, problems) in [
        ("", "named", 1),
        ("", "mq/conf/n", 1),
        ("", "mq/conf/named", 1),
        ("", "mq/conf/controller/n", 1),
        ("", "link", 1),
        ("", "linked/conf/n", 1),
        ("mq/conf", "n", 1),
        ("mq/bin", "../conf/n", 1),
        ("mq/conf", "../../etc/n", 0),
        ("", "mq/n", 0),
    ] {
        let mut command = home.command();
        command
            .current_dir(home.path(folder))
            .args(["--check", "-c", file]);
        let ended = Ended::from(command.output().unwrap());
        let found = ended.stdout.matches("problem: tls.server.mode in ").count();
        assert_eq!(
            (found, ended.code == Some(0)),
            (problems, problems == 0),
            "{file}: {ended:?}"
        );
    }
}

#[test]
fn start_script_that_cannot_be_read_is_a_warning() {
    let home = home_with("rocketmqHome=mq");
    fs::create_dir_all(home.path("mq/bin/runserver.sh")).unwrap();
    let ended = check(&home);
    assert_eq!(ended.code, Some(0));
    assert!(
        ended.stdout.contains("runserver.sh\" cannot be read"),
        "{ended:?}"
    );
}

fn check_with_java_options(home: &Home, options: &str, args: &[&str]) -> Ended {
    let mut command = home.command();
    command.env("JAVA_OPT", options).args(LOCAL.split(' '));
    command.args(["--check", "-c", FILE]).args(args);
    Ended::from(command.output().unwrap())
}

#[test]
fn option_for_outgoing_tls_stops_only_a_server_that_opens_connections() {
    let home = home_with("");
    for option in ["-Dtls.enable=true", "-Dtls.client.trustCertPath=ca.pem"] {
        let code = |args| check_with_java_options(&home, option, args).code;
        assert_eq!(code(&[]), Some(0), "{option}");
        assert_eq!(
            code(&["-DnotifyMinBrokerIdChanged=true"]),
            Some(255),
            "{option}"
        );
    }
}

/// Java has written `file` into `store`, which is below its own home.
fn assert_store_is_not_missed(settings: &str, key: &str, store: &str, file: &str) {
    let home = home_with(settings);
    let java_home = home.path("data");
    let option = format!("-Duser.home={}", java_home.display());
    let check = |args: &[&str]| check_with_java_options(&home, &option, args);
    let (ours, javas) = (home.path(store), java_home.join(store));
    fs::create_dir_all(java_home.join(file).parent().unwrap()).unwrap();
    assert_eq!(check(&[]).code, Some(0));

    fs::write(java_home.join(file), r#"{"configTable":{}}"#).unwrap();
    let refused = check(&[]);
    assert_eq!(refused.code, Some(255), "{refused:?}");
    for part in [format!("{javas:?}"), format!("Write {key} ")] {
        assert!(refused.stdout.contains(&part), "{refused:?}");
    }
    for path in [&javas, &ours] {
        assert_eq!(
            check(&[&format!("-D{key}={}", path.display())]).code,
            Some(0)
        );
    }
    assert_eq!(check(&[&option]).code, Some(0));
    let unresolved = check_with_java_options(&home, "-Duser.home=${BASE_DIR}", &[]);
    assert_eq!(unresolved.code, Some(255), "{unresolved:?}");

    fs::create_dir_all(ours.parent().unwrap()).unwrap();
    symlink(javas, ours).unwrap();
    assert_eq!(check(&[]).code, Some(0));
}

#[test]
fn kv_tables_in_javas_home_stop_the_start() {
    let file = "namesrv/kvConfig.json";
    assert_store_is_not_missed("", "kvConfigPath", file, file);
}

#[cfg(feature = "controller")]
#[test]
fn controller_store_in_javas_home_stops_the_start() {
    // Java writes the empty path when it rewrites its file.
    let settings = "enableControllerInNamesrv=true\ncontrollerDLegerPeers=n0-127.0.0.1:19878\n\
                    controllerDLegerSelfId=n0\ncontrollerStorePath=\nkvConfigPath=kv.json";
    let (key, store) = ("controllerStorePath", "DLedgerController");
    assert_store_is_not_missed(settings, key, store, "DLedgerController/dledger-n0");
}
