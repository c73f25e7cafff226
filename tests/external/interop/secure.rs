//! Java brokers, clients and admin tools over TLS, each side with a certificate that the other
//! verifies.
//!
//! Goal: messages pass although nothing else gets in, also while the server's certificate is
//! replaced. Method: the keys, certificates and settings of RocketMQ's TLS guide, for all programs.

use std::fs;
use std::path::Path;
use std::time::Duration;

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};

use crate::interop::admin::Admin;
use crate::interop::broker::{Broker, REGISTER_LIMIT};
use crate::interop::client::{Client, Headers};
use crate::interop::peers::Peers;
use crate::interop::route::Queues;
use crate::interop::server::{Kind, Server};
use crate::interop::step;
use testkit::ports::free_ports;
use testkit::process::wait_for;
use testkit::tls_guide;

/// The server checks its files every second.
const RELOAD_LIMIT: Duration = Duration::from_secs(10);
/// The log says this when a new certificate is in use.
pub(crate) const REPLACED: &str = "certificates that were replaced";
const MESSAGES: u32 = 40;
const QUEUES: Queues = Queues {
    read: 4,
    write: 4,
    perm: 6,
};

pub(crate) fn run(_: Kind, peers: &'static [Peers], directory: &Path) {
    for (peers, protocol) in peers.iter().zip(["TLSv1.3", "TLSv1.2"].iter().cycle()) {
        let release = peers.release.number;
        let directory = directory.join(release);
        fs::create_dir_all(&directory).unwrap();
        step(&format!("peers of {release} use {protocol}"), || {
            use_tls(peers, protocol, &directory);
        });
    }
}

fn use_tls(peers: &Peers, protocol: &str, directory: &Path) {
    let file = tls_guide::follow(directory).display().to_string();
    let [server_port, broker_port] = free_ports();
    let settings =
        format!("tls.server.mode=enforcing\ntls.protocols={protocol}\ntls.config.file={file}\n");
    let home = directory.join("name-server");
    let server = Server::start_with(&[], &home, server_port, &settings);
    let anyone = peers.with_flags(vec!["-Dtls.enable=true".to_owned()]);
    let peers = peers.with_flags(vec![
        "-Dtls.enable=true".to_owned(),
        format!("-Dtls.config.file={file}"),
    ]);

    let address = server.address();
    let mut broker = Broker::new(&peers, &directory.join("broker"), broker_port, address);
    broker.start(&peers);
    let mut admin = Admin::start(&peers, &directory.join("admin"), address);
    wait_for("the broker is registered", REGISTER_LIMIT, || {
        (admin.cluster_list().len() == 1).then_some(())
    });
    let mut client = Client::start(&peers, Headers::Json, directory, &address.to_string());
    let topic = client.topic.clone();
    admin.create_topic(&topic, QUEUES, &[broker.address]);
    client.send(MESSAGES);

    client.start_stream();
    client.wait_for_stream(MESSAGES);
    tls_guide::issue(directory, "server");
    wait_for("the new certificate is in use", RELOAD_LIMIT, || {
        server.has_logged(REPLACED).then_some(())
    });
    client.wait_for_stream(MESSAGES);
    client.stop_stream();
    client.consume_everything();
    broker.kill();

    // With Java's defaults, a peer has no certificate and accepts every server.
    let mut anyone = Admin::start(&anyone, &directory.join("anyone"), address);
    assert!(!anyone.is_answered(), "without a certificate");
    server.stop();
    let text = fs::read_to_string(&file).unwrap();
    fs::write(&file, text.replace("auth=require", "auth=none")).unwrap();
    let server = Server::start_with(&[], &home, server_port, &settings);
    assert!(anyone.is_answered(), "no certificate is required");
    server.stop();
}

pub(crate) struct Authority<'a> {
    directory: &'a Path,
    issuer: Issuer<'static, KeyPair>,
}

impl<'a> Authority<'a> {
    /// Creates an authority, and writes its certificate to `authority.pem`.
    pub(crate) fn new(directory: &'a Path) -> Self {
        let mut params = named(&directory.file_name().unwrap().to_string_lossy());
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        let certificate = params.self_signed(&key).unwrap();
        fs::write(directory.join("authority.pem"), certificate.pem()).unwrap();
        Self {
            directory,
            issuer: Issuer::new(params, key),
        }
    }

    /// Writes a certificate of this name, and its key.
    pub(crate) fn sign(&self, name: &str) {
        let key = KeyPair::generate().unwrap();
        let certificate = named(name).signed_by(&key, &self.issuer).unwrap();
        let path = |extension| self.directory.join(name).with_extension(extension);
        fs::write(path("key"), key.serialize_pem()).unwrap();
        fs::write(path("pem"), certificate.pem()).unwrap();
    }
}

fn named(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params
}
