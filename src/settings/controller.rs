//! The settings of the controller: whether one runs, its peers, and the checks of both.

use std::net::SocketAddr;
use std::str::FromStr;

use super::host::ip_address;
use super::keys;
use super::keys::secrets::{self, Secrets};
use super::text::list_items;
use super::values::AddressRanges;
use super::{ENABLE_CONTROLLER, Settings};

/// Not a key: its entry in [`Settings::inert`] marks the settings of `namesrv controller`.
const ALONE: &str = "(controller alone)";
/// The status page of a controller that runs alone listens on its port plus this. Apache's examples
/// put three controllers on ports that are ten apart.
const ADMIN_PORT_DISTANCE: u16 = 1000;
/// More would only slow down each commit.
const MAX_PEERS: usize = 15;

/// Only `-p` does without the list.
pub(crate) const NO_PEERS: &str = "the controller needs this list, such as n0-10.0.0.1:9878; brokers must \
    be able to reach these addresses";
const NOT_BUILT: &str = "this program was built without the feature `controller`: use a release, build \
    it with the default features, or run Java's `mqcontroller` beside it and set \
    enableControllerInNamesrv=false";

/// What the process serves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Program {
    /// Routes, and the controller if `enableControllerInNamesrv` is set.
    #[default]
    NameServer,
    ControllerAlone,
}

/// The controller's part of [`super::options::Options`].
#[derive(Debug)]
pub(crate) struct ControllerSettings {
    pub(crate) is_enabled: bool,
    /// The process serves no routes.
    pub(crate) is_alone: bool,
    /// The error names the key and says what to do.
    pub(crate) members: Result<Members, String>,
    pub(crate) has_jraft_keys: bool,
    pub(crate) store_path: String,
    pub(crate) mapped_file_bytes: u64,
    pub(crate) queue_capacity: usize,
    pub(crate) are_elections_paused: bool,
    pub(crate) may_elect_unclean_master: bool,
    pub(crate) should_notify_of_roles: bool,
    pub(crate) secrets: Secrets,
    /// Further addresses from which other controllers may connect.
    pub(crate) allowed_peers: AddressRanges,
}

/// An entry of `controllerDLegerPeers`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Peer {
    pub(crate) id: String,
    /// `host:port` as it is written, because brokers get it so.
    pub(crate) address: String,
    pub(crate) host: String,
    pub(crate) port: u16,
}

/// The group of controllers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Members {
    pub(crate) group: Option<String>,
    pub(crate) own: Peer,
    /// Includes `own`.
    pub(crate) all: Vec<Peer>,
}

impl Members {
    pub(crate) fn find(&self, id: &str) -> Option<&Peer> {
        self.all.iter().find(|peer| peer.id == id)
    }

    /// Whether the next node's NameServer listens ten ports above this node's. That is so in Apache's
    /// `cluster-3n-namesrv-plugin`: on one host, the controllers count down from 9878 in tens, and the
    /// NameServers count up from 9876.
    fn has_neighbour_above(&self, listen_port: u16) -> bool {
        let first = i32::from(self.all[0].port);
        let steps = || {
            (0..)
                .step_by(super::ADMIN_PORT_DISTANCE.into())
                .zip(&self.all)
        };
        steps()
            .all(|(step, peer)| peer.host == self.own.host && i32::from(peer.port) == first - step)
            && steps()
                .any(|(step, peer)| *peer == self.own && i32::from(listen_port) == first - 2 + step)
            && self.all.last() != Some(&self.own)
    }
}

impl Peer {
    /// As in DLedger, the id ends at the first hyphen.
    fn parse(entry: &str) -> Option<Self> {
        let (id, address) = entry.split_once('-')?;
        let (host, port) = address.rsplit_once(':')?;
        let is_name = |text: &str, others: &str| {
            let is_allowed = |c: char| c.is_alphanumeric() || others.contains(c);
            !text.is_empty() && text.chars().all(is_allowed)
        };
        let is_host = match ip_address(host) {
            Some(_) => true,
            None => is_name(host, "._-") && host.contains(|c: char| c.is_alphabetic()),
        };
        (is_name(id, "._") && is_host).then_some(Self {
            id: id.to_owned(),
            address: address.to_owned(),
            host: ip_address(host).map_or_else(|| host.to_owned(), |ip| ip.to_string()),
            port: port.parse().ok().filter(|port| *port != 0)?,
        })
    }
}

fn parse_peers(list: &str) -> Result<Vec<Peer>, String> {
    let mut peers: Vec<Peer> = Vec::new();
    for entry in list.split(';').map(str::trim).filter(|e| !e.is_empty()) {
        let peer = Peer::parse(entry).ok_or_else(|| {
            format!("{entry:?} is not of the form n0-host:port; a ; separates the entries")
        })?;
        for other in &peers {
            if other.id == peer.id {
                return Err(format!("the id {} is there twice", peer.id));
            }
            if (&other.host, other.port) == (&peer.host, peer.port) {
                return Err(format!(
                    "{} and {} have the same address",
                    other.id, peer.id
                ));
            }
        }
        peers.push(peer);
    }
    match peers.len() {
        0 => Err(NO_PEERS.to_owned()),
        1..=MAX_PEERS => Ok(peers),
        _ => Err(format!("a group has at most {MAX_PEERS} controllers")),
    }
}

pub(super) fn is_loopback(host: &str) -> bool {
    host == "localhost" || ip_address(host).is_some_and(|ip| ip.is_loopback())
}

impl Settings {
    pub(super) fn controller_settings(&self) -> ControllerSettings {
        ControllerSettings {
            is_enabled: self.has_controller(),
            is_alone: self.is_controller_alone(),
            members: self.controller_members(),
            has_jraft_keys: self.has_jraft_keys(),
            store_path: self.controller_store_path(),
            mapped_file_bytes: self.controller_value("mappedFileSize"),
            queue_capacity: self.controller_value("controllerRequestThreadPoolQueueCapacity"),
            are_elections_paused: self.controller_value::<i32>("electMasterMaxRetryCount") <= 0,
            may_elect_unclean_master: self.controller_value("enableElectUncleanMaster"),
            should_notify_of_roles: self.controller_value("notifyBrokerRoleChanged"),
            secrets: self.controller_secrets(),
            allowed_peers: self.controller_allow(),
        }
    }

    /// The value of a key of the controller, or its default.
    fn controller_value<T: FromStr + Default>(&self, name: &str) -> T {
        let value = keys::find(name).and_then(|key| key.value(self));
        value.and_then(|text| text.parse().ok()).unwrap_or_default()
    }

    /// Applies the defaults of `mqcontroller`.
    pub(super) fn run_controller_alone(&mut self) {
        let home = &self.surroundings.user_home;
        self.config_store_path = format!("{home}/controller/controller.properties");
        self.log = super::LogTarget::File(format!("{home}/logs/rocketmqlogs/controller.log"));
        self.inert.insert(ALONE, String::new());
    }

    pub(super) fn is_controller_alone(&self) -> bool {
        self.inert.contains_key(ALONE)
    }

    pub(super) fn has_controller(&self) -> bool {
        self.is_controller_alone() || self.stored(ENABLE_CONTROLLER) == Some(true)
    }

    pub(super) fn controller_members(&self) -> Result<Members, String> {
        if self.has_jraft_keys() {
            return self.jraft_members();
        }
        let list: String = self.controller_value("controllerDLegerPeers");
        let all =
            parse_peers(&list).map_err(|problem| format!("controllerDLegerPeers: {problem}"))?;
        let own_id: String = self.controller_value("controllerDLegerSelfId");
        let Some(own) = all.iter().find(|peer| peer.id == own_id).cloned() else {
            let ids: Vec<_> = all.iter().map(|peer| &*peer.id).collect();
            return Err(format!(
                "controllerDLegerSelfId={}: must be this controller's id in controllerDLegerPeers: {}",
                own_id.escape_debug(),
                ids.join(" or ")
            ));
        };
        let group = self.stored("controllerDLegerGroup");
        Ok(Members { group, own, all })
    }

    pub(super) fn has_jraft_keys(&self) -> bool {
        self.has_controller() && self.controller_value::<String>("controllerType") == "jRaft"
    }

    fn peers_key(&self) -> &'static str {
        match self.has_jraft_keys() {
            true => "jRaftControllerRPCAddr",
            false => "controllerDLegerPeers",
        }
    }

    /// jRaft pairs its two lists by position, so the position is the id.
    fn jraft_members(&self) -> Result<Members, String> {
        let list = |name| -> Vec<String> {
            let text: String = self.controller_value(name);
            list_items(&text).map(str::to_owned).collect()
        };
        let (servers, addresses) = (list("jRaftInitConf"), list("jRaftControllerRPCAddr"));
        let own: String = self.controller_value("jRaftServerId");
        // An index and a priority may follow the port.
        let is_own = |server: &&String| {
            let continues = |long: &str, short: &str| {
                long.strip_prefix(short)
                    .is_some_and(|rest| rest.starts_with(':'))
            };
            **server == own
                || own.contains(':') && (continues(server, &own) || continues(&own, server))
        };
        let mut found = servers
            .iter()
            .enumerate()
            .filter(|(_, server)| is_own(server));
        let (Some((index, _)), None) = (found.next(), found.next()) else {
            let own = own.escape_debug();
            return Err(format!(
                "jRaftServerId={own}: must be in jRaftInitConf once"
            ));
        };
        let entries = addresses.iter().take(servers.len()).enumerate();
        let entries: Vec<_> = entries
            .map(|(at, address)| format!("n{at}-{address}"))
            .collect();
        let all = parse_peers(&entries.join(";")).ok();
        let all = all
            .filter(|all| all.len() == servers.len())
            .ok_or_else(|| {
                format!(
                    "jRaftControllerRPCAddr: must have a different host:port for each entry of \
                 jRaftInitConf, and at most {MAX_PEERS}"
                )
            })?;
        Ok(Members {
            group: Some(self.controller_value("jRaftGroupId")),
            own: all[index].clone(),
            all,
        })
    }

    fn controller_store_path(&self) -> String {
        let kind = if self.has_jraft_keys() {
            "jRaft"
        } else {
            "DLedger"
        };
        let default = || format!("{}/{kind}Controller", self.surroundings.user_home);
        self.stored("controllerStorePath").unwrap_or_else(default)
    }

    fn has_exporter(&self, kind: &str) -> bool {
        self.controller_value::<String>("metricsExporterType")
            .eq_ignore_ascii_case(kind)
    }

    /// Where Java's controller serves its metrics, unless the status page serves them there.
    pub(super) fn exporter_host_port(&self) -> Option<String> {
        if !self.has_controller() || !self.has_exporter("PROM") {
            return None;
        }
        let host: String = self.controller_value("metricsPromExporterHost");
        let port: u16 = self.controller_value("metricsPromExporterPort");
        let is_taken = |page: String| port != 0 && page.ends_with(&format!(":{port}"));
        match ip_address(&host) {
            _ if self.admin_host_port().is_some_and(is_taken) => None,
            Some(ip) => Some(SocketAddr::new(ip, port).to_string()),
            None if host.is_empty() => Some(format!("0.0.0.0:{port}")),
            None => Some(format!("{host}:{port}")),
        }
    }

    pub(super) fn exporter_warning(&self) -> Option<String> {
        let reason = match self.exporter_host_port() {
            Some(address) if self.metrics_host_port()? != address => {
                "namesrv.metricsAddress is set"
            }
            _ if self.has_exporter("PROM") || self.has_exporter("DISABLE") => return None,
            _ => "the only exporter is PROM",
        };
        Some(format!("metricsExporterType has no effect: {reason}"))
    }

    pub(super) fn controller_secret(&self) -> Option<&str> {
        self.stored_text(secrets::KEY)
    }

    pub(super) fn controller_allow(&self) -> AddressRanges {
        self.stored("namesrv.controllerAllow").unwrap_or_default()
    }

    /// The port of the status page with `namesrv.adminAddress=auto`.
    pub(super) fn default_admin_port(&self) -> Option<u16> {
        let is_taken = |members: Members| members.has_neighbour_above(self.listen_port);
        if self.is_controller_alone()
            || self.has_controller() && self.controller_members().is_ok_and(is_taken)
        {
            let own = self.controller_members().ok()?.own;
            return own.port.checked_add(ADMIN_PORT_DISTANCE);
        }
        self.listen_port.checked_add(super::ADMIN_PORT_DISTANCE)
    }

    /// Why a controller cannot start with these settings.
    pub(super) fn controller_problem(&self) -> Option<String> {
        if !cfg!(feature = "controller") {
            return Some(NOT_BUILT.to_owned());
        }
        let own = match self.controller_members() {
            Ok(members) => members.own,
            Err(problem) => return Some(problem),
        };
        if own.port == self.listen_port && !self.is_controller_alone() {
            return Some(format!(
                "{}: {} has the port {}, which is listenPort; the controller \
                 needs a port of its own",
                self.peers_key(),
                own.id,
                own.port
            ));
        }
        let secret = self.controller_secret()?;
        if self.secrets_path().is_some() {
            return Some(format!(
                "{} and {} are both set; move the secret into the file",
                secrets::KEY,
                secrets::FILE_KEY
            ));
        }
        (secret.len() < secrets::MIN_BYTES).then(|| {
            "namesrv.controllerSecret: must have at least 16 characters; `openssl rand -hex 16` \
             makes one"
                .to_owned()
        })
    }

    pub(super) fn controller_warning(&self) -> Option<String> {
        let own = self.controller_members().ok()?.own;
        let is_any = ip_address(&own.host).is_some_and(|ip| ip.is_unspecified());
        (is_any || is_loopback(&own.host) && !is_loopback(&self.bind_address)).then(|| {
            format!(
                "{}: brokers are sent to {}, which only brokers on this host \
                 can reach",
                self.peers_key(),
                own.address
            )
        })
    }
}
