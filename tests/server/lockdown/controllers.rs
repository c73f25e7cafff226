//! The certificates, the secrets and the audit log of controllers.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;

use super::{
    ACCOUNTS, NO_PERMISSION, PAGE, append_settings, assert_has, check, reload, replace_settings,
};
use crate::controller::protection::{NONCE, borrowed, mutual_tls, peer_message};
use crate::controller::{
    Member, Node, body_text, connect_from, free_addresses, home_of, leader_of,
};
use crate::observe::site::get;
use crate::secure::Authority;
use testkit::harness::{Home, TEST_TIMEOUT, wait_until};
use testkit::request::Request;
use testkit::requests::signed;

const OLD: &str = "5f0c1d9be27a4c3386d1";
const NEW: &str = "Qm9vaz+3/x7LkPz0aa1w==";
const SECRET_FILE: (&str, &str) = ("namesrv.controllerSecretFile", "secrets");

#[test]
#[ignore = "waits: the controllers poll each other"]
fn controllers_that_reject_each_other_name_tls() {
    let (ca, files) = (Authority::new(), Home::new());
    let settings = mutual_tls(&ca, &files);
    let settings = [borrowed(&settings), vec![PAGE]].concat();
    let foreign = Authority::new().write(&files, "foreign.pem");
    for (mistake, finding, advice) in [
        ("tls.client.certPath=", "problem", "set tls.client.certPath"),
        ("useTLS=false", "problem", "set useTLS=true"),
        (
            &format!("tls.server.trustCertPath={foreign}"),
            "warning",
            "TLS failed: received fatal alert",
        ),
        (
            &format!("tls.client.trustCertPath={foreign}"),
            "warning",
            "TLS failed: invalid peer certificate",
        ),
    ] {
        let addresses = free_addresses::<2>();
        let nodes = [0, 1].map(|at| {
            let home = home_of(at, &addresses, &settings);
            assert!(!check(&home).stdout.contains("would reject"));
            replace_settings(&home, mistake);
            let checked = check(&home);
            assert_has(
                &checked.stdout,
                &[&format!(
                    "{finding}: a node with the same settings would reject"
                )],
            );
            assert_eq!(checked.code == Some(0), finding == "warning");
            Node::in_home(home)
        });
        wait_until(advice, TEST_TIMEOUT, || {
            let (code, text) = get(&format!("{}/votingz", nodes[0].url()));
            code == 503 && text.contains(advice)
        });
    }
}

#[test]
#[ignore = "waits: the server checks its certificates once a second"]
fn certificate_of_a_ca_that_is_not_trusted_yet_is_a_problem() {
    let files = Home::new();
    let settings = mutual_tls(&Authority::new(), &files);
    let node = Node::in_home(home_of(
        0,
        &free_addresses::<2>(),
        &[borrowed(&settings), vec![PAGE]].concat(),
    ));
    let early = Authority::new().sign();
    early.write_certificate(&files);
    early.write_key(&files);
    wait_until("the problem", TEST_TIMEOUT, || {
        node.page("/metrics").contains("_reload_problems 1\n")
    });
    assert_has(
        &node.page("/status"),
        &[
            "Since the certificates were replaced",
            "tls.client.trustCertPath",
        ],
    );
}

#[test]
fn misplaced_secret_rejects_the_file_and_is_never_shown() {
    let addresses = free_addresses::<1>();
    for lines in [
        "namesrv.controllerSecret=\nSECRET",
        "namesrv.controllerSecret\n=SECRET",
        "namesrv.controllerSecret =\n\n# new\n  SECRET and more",
        "namesrv.controllerSecret= # rotated in December\nSECRET",
        "namesrv.controllerSecret=\nZq81kf=SECRET",
        "namesrv.controlerSecrt=\nSECRET",
        "namesrv.controllerSecretSECRET",
        "namesrv.controllerSecretFile=SECRET",
        "namesrv.accounts=xnamesrv.controllerSecret=SECRET",
    ] {
        for secret in [OLD, NEW] {
            let home = home_of(0, &addresses, &[]);
            append_settings(&home, &lines.replace("SECRET", secret));
            let ended = check(&home);
            assert_eq!(ended.code, Some(255), "{lines}");
            assert!(!format!("{ended:?}").contains(&secret[..6]), "{ended:?}");
        }
    }
    let ended = Home::new().run(&["--check", "-Dnamesrv.controllerSecret=", OLD]);
    assert!(
        ended.code != Some(0) && !format!("{ended:?}").contains(OLD),
        "{ended:?}"
    );

    // Earlier releases have served with these lines.
    let home = home_of(0, &addresses, &[PAGE]);
    append_settings(
        &home,
        &format!(
            "namesrv.controllerSecret=\nbrokerIP1=x\ntls.server.keyPassword=\n{OLD}\nx=y\n#namesrv.controllerSecret=\n{OLD}"
        ),
    );
    let node = Node::in_home(home);
    append_settings(
        &node.server.home,
        &format!("namesrv.controllerSecret=\n{OLD}"),
    );
    node.server.signal("HUP");
    node.server
        .wait_for_log(&["the settings were not changed", "join the lines"]);
    let listing = node.server.connect().ask(&Request::new(319));
    let shown =
        node.server.log() + &node.page("/status") + &node.page("/settings") + body_text(&listing);
    assert!(!shown.contains(OLD), "{shown}");
}

#[test]
fn weak_and_malformed_secrets_are_reported() {
    let home = home_of(
        0,
        &free_addresses::<1>(),
        &[
            ("namesrv.accounts", "accounts"),
            ("namesrv.requireSignature", "none"),
        ],
    );
    fs::write(home.path("accounts"), format!("mq {NEW} broker")).unwrap();
    let define = format!("-Dnamesrv.controllerSecret={OLD}");
    let with_argument = || {
        home.run(&["--check", "-c", "namesrv.properties", &define])
            .stdout
    };
    assert_has(&with_argument(), &["can read the command line"]);
    append_settings(&home, "namesrv.controllerSecret=/etc/rocketmq/secrets");
    assert_has(&check(&home).stdout, &["looks like a path"]);
    let file = home
        .read("namesrv.properties")
        .replace("Secret=/etc/rocketmq/", "SecretFile=");
    fs::write(home.path("namesrv.properties"), file).unwrap();
    assert_has(&with_argument(), &["are both set"]);
    for (content, code, message) in [
        (OLD, 0, "SecretFile: everyone can read this file"),
        (NEW, 0, "also the key of an account"),
        (
            "'the same 16 or more characters on all nodes'",
            0,
            "from a manual",
        ),
        (&format!("{OLD}\nnone"), 0, "admits unsigned messages"),
        ("/etc/rocketmq/controller-secrets", 0, "looks like a path"),
        (
            &format!("[controller-secrets]\n{OLD}"),
            0,
            "looks like a heading",
        ),
        (&format!(r"{OLD}\nnone"), 0, "looks like several entries"),
        ("# none yet\n", 255, "there is no secret"),
        (&format!("{OLD}\nshort"), 255, "line 2: a secret must have"),
        (
            &format!("{OLD} {NEW}"),
            255,
            "line 1: a line has one secret",
        ),
    ] {
        fs::write(home.path("secrets"), content).unwrap();
        fs::set_permissions(home.path("secrets"), fs::Permissions::from_mode(0o644)).unwrap();
        let ended = check(&home);
        assert_has(&ended.stdout, &[message]);
        assert_eq!(ended.code, Some(code));
        assert!(!ended.stdout.contains(OLD) && !ended.stdout.contains(NEW));
    }
}

#[test]
#[ignore = "waits: two controllers elect a leader after each restart"]
fn secret_is_introduced_and_rotated_one_node_at_a_time() {
    let addresses = free_addresses::<2>();
    let mut nodes = Vec::from([0, 1].map(|at| {
        let home = home_of(at, &addresses, &[SECRET_FILE]);
        fs::write(home.path("secrets"), "none").unwrap();
        Node::in_home(home)
    }));
    let wait_for_group = |node: &Node| {
        wait_until("both vote", TEST_TIMEOUT, || {
            node.command(&["status"]).code == Some(0)
        })
    };
    wait_for_group(&nodes[0]);
    for (content, accepted) in [
        (format!("{OLD}\nnone"), [true, true]),
        (OLD.to_owned(), [true, false]),
        (
            format!("\u{feff}{OLD} # old\r\n\"{NEW}\"\r\n"),
            [true, true],
        ),
        (format!("{NEW}\n{OLD}"), [true, true]),
        (NEW.to_owned(), [false, true]),
    ] {
        // The restarted node must join a peer that still has the previous file.
        let home = nodes.pop().unwrap().server.kill();
        fs::write(home.path("secrets"), &content).unwrap();
        nodes.push(Node::in_home(home));
        wait_for_group(&nodes[1]);
        fs::write(nodes[0].server.home.path("secrets"), &content).unwrap();
        reload(&nodes[0].server);
        let accepts = |secret| {
            nodes[0]
                .ask(&peer_message("request", NONCE, "", secret))
                .code
                != NO_PERMISSION
        };
        assert_eq!([OLD, NEW].map(accepts), accepted, "{content}");
    }
    fs::write(nodes[0].server.home.path("secrets"), OLD).unwrap();
    reload(&nodes[0].server);
    wait_until("advice that drops no running peer", TEST_TIMEOUT, || {
        let status = nodes[0].command(&["status"]).stdout;
        status.contains("so do not drop") && !status.contains("drop-peer")
    });
    assert!(!nodes[0].server.log().contains(OLD));
}

#[test]
fn controller_logs_only_verified_accounts_and_reports_rejected_brokers() {
    let settings = [
        PAGE,
        ("namesrv.accounts", "accounts"),
        ("namesrv.requireSignature", "none"),
        ("namesrv.unsignedBrokers", "127.0.0.2"),
    ];
    let home = home_of(0, &free_addresses::<1>(), &settings);
    fs::write(home.path("accounts"), ACCOUNTS).unwrap();
    let node = Node::in_home(home);
    let update = |key| {
        signed(
            Request::new(1009).with_bytes("notifyBrokerRoleChanged=false"),
            "ops",
            key,
        )
    };
    assert_eq!(node.ask(&update("guessed")).code, 0);
    node.server.wait_for_log(&["change made"]);
    append_settings(&node.server.home, "namesrv.requireSignature=changes");
    node.server.signal("HUP");
    node.server
        .wait_for_log(&["setting changed", "requireSignature"]);
    assert_eq!(
        connect_from(2, node.address).ask(&update("guessed")).code,
        NO_PERMISSION
    );
    node.server.wait_for_log(&["request refused"]);
    assert!(!node.server.log().contains("account="));
    assert_eq!(node.ask(&update("key-a")).code, 0);
    node.server
        .wait_for_log(&["change made", "account=\"ops\""]);

    let claim = Member::new("a", 1).claim_id();
    assert_ne!(
        connect_from(2, node.address).ask(&claim).code,
        NO_PERMISSION
    );
    assert_eq!(node.ask(&claim).code, NO_PERMISSION);
    assert_has(
        &node.page("/status"),
        &["rejects the broker a (from 127.0.0.1)"],
    );
}

#[test]
#[ignore = "waits: three controllers elect a leader"]
fn controller_that_enforces_tls_too_early_is_named_on_both_sides() {
    let mut nodes = Vec::from(Node::group::<3>(&[PAGE]));
    let wait_for_group = |node: &Node| {
        wait_until("all vote", TEST_TIMEOUT, || {
            node.command(&["status"]).code == Some(0)
        });
    };
    let restart = |node: Node, line| {
        replace_settings(&node.server.home, line);
        // The old log has the address of the old status page.
        fs::remove_file(node.server.home.path("namesrv.log")).unwrap();
        Node::in_home(node.server.kill())
    };
    wait_for_group(&nodes[0]);
    let follower = (leader_of(&Vec::from_iter(&nodes)) + 1) % 3;
    let early = restart(nodes.remove(follower), "tls.server.mode=enforcing");
    wait_until("its own advice", TEST_TIMEOUT, || {
        let page = early.page("/status");
        page.contains("until all controllers have useTLS=true") && !page.contains("disks")
    });
    for node in &nodes {
        wait_until("the advice of the others", TEST_TIMEOUT, || {
            node.page("/status")
                .contains(&format!("no TLS connection to n{follower}"))
        });
    }
    let repaired = restart(early, "tls.server.mode=permissive");
    wait_for_group(&repaired);
}

#[test]
#[ignore = "waits: an incomplete request times out"]
fn enforcing_controller_explains_itself_only_to_a_short_message_of_a_peer() {
    let home = home_of(
        0,
        &free_addresses::<2>(),
        &[("tls.server.mode", "enforcing")],
    );
    let node = Node::in_home(home);
    let message = |body: &str| peer_message("request", NONCE, body, OLD);
    assert_eq!(node.ask(&message("")).code, NO_PERMISSION);
    for (host, request) in [
        (2, message("")),
        (1, message(&"x".repeat(5000))),
        (1, Request::new(1005)),
    ] {
        assert!(connect_from(host, node.address).try_ask(&request).is_err());
    }
    let mut stalled = node.connect().stream;
    stalled.write_all(&message("").json_frame()[..20]).unwrap();
    assert_eq!(stalled.peek(&mut [0]).unwrap(), 0);
}

#[test]
fn suggested_commands_keep_the_options_of_the_present_one() {
    let addresses = free_addresses::<2>();
    let home = home_of(0, &addresses, &[]);
    let peers = format!(
        "controllerDLegerPeers=n0-{};n1-{}",
        addresses[0], addresses[1]
    );
    let password = format!("-Dtls.client.keyPassword={OLD}");
    let ended = home.run(&[
        "controller",
        "export",
        "-c",
        "namesrv.properties",
        "-D",
        &peers,
        &password,
    ]);
    // The harness puts `-Duser.home` before the subcommand.
    let status = "`namesrv controller status -c namesrv.properties -Duser.home=";
    assert_has(&ended.stderr, &[status, &format!(" '-D{peers}'")]);
    assert!(!ended.stderr.contains(OLD));
    let node = Node::in_home(home);
    wait_until("the advice", TEST_TIMEOUT, || {
        node.command(&["status"])
            .stdout
            .contains("drop-peer ID -c namesrv.properties")
    });
}
