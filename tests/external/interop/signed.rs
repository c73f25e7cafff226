//! A server that answers nobody without an account, and Java programs that have their keys where
//! operators put them: `conf/tools.yml` and the broker's configuration.

use std::fs;
use std::path::Path;
use std::time::Duration;

use crate::interop::admin::Admin;
use crate::interop::broker::Broker;
use crate::interop::client::{Client, Headers};
use crate::interop::languages::SigningGo;
use crate::interop::peers::Peers;
use crate::interop::route::Queues;
use crate::interop::secure::{Authority, REPLACED};
use crate::interop::server::{Kind, Server};
use crate::interop::{is_wanted, step};
use testkit::ports::free_ports;
use testkit::process::wait_for;

pub(crate) const ACCOUNTS: &str = "\
    ops ops-secret admin\n\
    brokers brokers-secret broker\n\
    apps apps-secret client\n";
/// The broker does not start without the second line.
pub(crate) const BROKER_KEYS: [&str; 2] = [
    "innerClientAuthenticationCredentials=\
     {\"accessKey\":\"brokers\",\"secretKey\":\"brokers-secret\"}",
    "authenticationMetadataProvider=\
     org.apache.rocketmq.auth.authentication.provider.LocalAuthenticationMetadataProvider",
];

/// A lost registration is repeated after 10 s.
const REGISTER_LIMIT: Duration = Duration::from_secs(30);
/// Time for several runs of the Go client.
const GO_LIMIT: Duration = Duration::from_secs(180);
const MESSAGES: u32 = 20;

pub(crate) fn run(_: Kind, peers: &'static [Peers], directory: &Path) {
    fs::write(directory.join("accounts"), ACCOUNTS).unwrap();
    let [port, broker_port] = free_ports();
    let authority = Authority::new(directory);
    authority.sign("server");
    let settings = format!(
        "namesrv.requireSignature=all\nnamesrv.accounts={0}/accounts\ntls.test.mode.enable=false\n\
         tls.server.certPath={0}/server.pem\ntls.server.keyPath={0}/server.key\n",
        directory.display()
    );
    let server = Server::start_with(peers, &directory.join("signed"), port, &settings);
    let peers = &peers[0];
    let address = server.address();
    let admin_home = directory.join("signed-admin");
    let mut admin = Admin::start(peers, &admin_home, address);
    give_keys(&admin_home, "ops", "ops-secret");
    // Clients add their zone after they have signed, brokers before.
    let zone = ["-Drocketmq.zone=east", "-Drocketmq.zone.mode=true"];
    let peers = &peers.with_flags(zone.map(String::from).into());
    let mut client = Client::start(peers, Headers::Binary, directory, &address.to_string());
    give_keys(client.home(), "apps", "apps-secret");

    let mut broker = Broker::new(
        peers,
        &directory.join("signed-broker"),
        broker_port,
        address,
    );
    broker.configure(&BROKER_KEYS);
    broker.start(peers);
    step("signed: a broker registers", || {
        wait_for("the broker is listed", REGISTER_LIMIT, || {
            admin
                .cluster_list()
                .contains_key(&broker.name)
                .then_some(())
        });
    });
    step("signed: an administrator changes things", || {
        let queues = Queues {
            read: 4,
            write: 4,
            perm: 6,
        };
        admin.create_topic(&client.topic, queues, &[broker.address]);
        admin.put_kv("signed", "key", "value");
        admin.set_config("orderMessageEnable", "true");
    });
    step("signed: messages pass", || {
        client.send(MESSAGES);
        client.consume_everything();
    });
    if is_wanted("all") {
        step("signed: the Go client passes messages, with TLS", || {
            let go = SigningGo::prepare(&broker, &mut admin, directory, address);
            authority.sign("server");
            wait_for("messages with the new certificate", GO_LIMIT, || {
                let is_new = server.has_logged(REPLACED);
                go.pass_messages(["apps", "apps-secret"]).unwrap();
                is_new.then_some(())
            });
            go.pass_messages(["apps", "guessed"]).unwrap_err();
            assert!(server.has_logged("the signature is wrong"));
        });
    }
    step("signed: wrong keys are refused", || {
        for (access_key, secret_key) in [("ops", "guessed"), ("apps", "apps-secret")] {
            give_keys(&admin_home, access_key, secret_key);
            assert!(
                admin.is_refused_config("orderMessageEnable"),
                "{access_key}"
            );
        }
    });
    broker.terminate();
    broker.wait_for_end();
    server.stop();
}

/// `mqadmin` reads the file for each command, and our clients when they start.
pub(crate) fn give_keys(home: &Path, access_key: &str, secret_key: &str) {
    let keys = format!("accessKey: {access_key}\nsecretKey: {secret_key}\n");
    fs::write(home.join("conf/tools.yml"), keys).unwrap();
}
