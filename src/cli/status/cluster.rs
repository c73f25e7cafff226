//! Reads all NameServers and controllers.

use std::io;

use super::compare::{Disagreements, disagreements};
use super::server::Server;
use crate::cli::controller::status::{self, Node};
use crate::cli::probe::{Probe, Targets};
use crate::diagnosis::checks::finding::Finding;
use crate::server::process::threads::on_each;
use crate::server::remote::client::Identity;
use crate::server::remote::controller::is_java_error;
use crate::settings::controller::Peer;

pub(super) struct Cluster<'a> {
    pub(super) servers: Vec<(&'a str, io::Result<Server>)>,
    pub(super) controllers: Vec<Node>,
    pub(super) controller_problems: Vec<Finding>,
    pub(super) disagreements: Disagreements,
    pub(super) probe: Option<Probe>,
}

impl<'a> Cluster<'a> {
    /// Reads the state of the NameServers (`addresses`) and controllers (`peers`). A NameServer's report
    /// includes its embedded controller. The remaining controllers are queried directly.
    pub(super) fn read(
        addresses: &'a [String],
        peers: &[Peer],
        identity: &Identity,
        lists: bool,
    ) -> Self {
        let mut servers = on_each(addresses, |address| Server::read(address, identity, lists));
        if servers.iter().flatten().any(Server::is_java) {
            servers = on_each(servers, |server| server?.with_topic_names());
        }
        let embedded = servers
            .iter_mut()
            .flatten()
            .filter_map(|server| server.controller.take());
        let mut controllers: Vec<_> = embedded.map(Node::from).collect();
        let others = peers
            .iter()
            .filter(|peer| controllers.iter().all(|node| node.id != peer.id));
        let others = on_each(others, |peer| Node::read(peer, identity));
        controllers.extend(others);
        controllers.sort_by(|a, b| a.id.cmp(&b.id));
        let mut cluster = Self {
            servers: addresses.iter().map(String::as_str).zip(servers).collect(),
            controller_problems: status::problems(&controllers),
            controllers,
            disagreements: Disagreements::new(),
            probe: None,
        };
        cluster.disagreements = disagreements(&cluster.responses().collect::<Vec<_>>());
        cluster
    }

    /// Probes the brokers of all servers that have responded.
    pub(super) fn probe_brokers(&mut self, identity: &Identity) {
        let views = on_each(&mut self.servers, |(_, server)| {
            match server.as_mut().ok()?.read_client_view() {
                Ok(view) => return Some(view),
                Err(error) => *server = Err(error),
            }
            None
        });
        let mut targets = Targets::default();
        for (name, group) in views.iter().flatten().flat_map(|view| &view.brokers) {
            targets.add(name, &group.addrs);
        }
        self.probe = Some(Probe::run(&targets, identity));
    }

    pub(super) fn responses(&self) -> impl Iterator<Item = (&str, &Server)> {
        self.servers
            .iter()
            .filter_map(|(address, server)| Some((*address, server.as_ref().ok()?)))
    }

    pub(super) fn has_all_responses(&self) -> bool {
        let mut errors = self
            .controllers
            .iter()
            .filter_map(|node| node.summary.as_ref().err());
        self.servers.iter().all(|(_, server)| server.is_ok()) && errors.all(is_java_error)
    }
}
