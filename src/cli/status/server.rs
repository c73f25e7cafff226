//! Reads the state of one NameServer.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::{Duration, Instant};

use crate::cli::diff::read_unconfirmed;
use crate::cli::drain::broker::read_client_view;
use crate::cli::drain::list::{ListedDrain, entries};
use crate::cli::drain::owner::Drains;
use crate::route::kv::copy::Tables;
use crate::route::kv::{drain, lease};
use crate::server::health::checks::table as check;
use crate::server::health::controller::Summary;
use crate::server::health::report::{ReportQuery, ServerStatus, StatusReport};
use crate::server::log::phrases::{count, few};
use crate::server::remote::client::{Client, Identity, Request, read_info, read_topics};
use crate::server::remote::kv::{self, Listing};
use crate::server::remote::report;
use crate::session::audience::RAW_TABLES;
use crate::session::client_stats::release_name;
use crate::wire::answers::ClusterInfo;
use crate::wire::codes::{remark, request};
use crate::wire::model::MASTER_ID;

/// Total timeout for reading one server's state.
const TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Server {
    client: Client,
    pub(super) status: ServerStatus,
    pub(super) controller: Option<Summary>,
    /// Stays set when the cluster takes `controller`.
    pub(super) has_controller: bool,
    pub(super) has_master_probes: Option<bool>,
    pub(super) info: ClusterInfo,
    pub(super) listing: Listing,
    pub(super) kv: Tables,
    pub(super) drains: Vec<ListedDrain>,
    /// A digest of each broker group's topics and queues, by broker name. `None` for Java's NameServer, and
    /// for releases of namesrv that send no `StatusReport`.
    pub(super) topic_digests: Option<BTreeMap<String, u64>>,
    pub(super) application_digests: Option<BTreeMap<String, u64>>,
    /// Names of all topics. `None` until [`Self::with_topic_names`] runs, or if topic listing is disabled.
    pub(super) topic_names: Option<BTreeSet<String>>,
}

impl Server {
    pub(super) fn read(address: &str, identity: &Identity, lists: bool) -> io::Result<Self> {
        let mut client = Client::connect(address, Instant::now() + TIMEOUT, identity)?;
        let mut listing = kv::list(&mut client)?;
        // Exclude two internal KV namespaces from the comparison between NameServers. One lists the drained
        // brokers, which are compared separately. The other is rewritten constantly while `controller switch`
        // runs.
        listing
            .namespaces
            .retain(|name| name != drain::NAMESPACE && name != lease::NAMESPACE);
        let mut server = Self {
            info: read_info(&mut client)?,
            kv: kv::read(&mut client, &listing.namespaces)?,
            client,
            listing,
            status: ServerStatus::default(),
            controller: None,
            has_controller: false,
            has_master_probes: None,
            drains: Vec::new(),
            topic_digests: None,
            application_digests: None,
            topic_names: None,
        };
        let mut report = None::<StatusReport>;
        if !server.is_java() {
            report = report::read(&mut server.client, &ReportQuery::Status { lists })?;
            server.drains = entries(&Drains::read(&mut server.client)?, &server.info);
        }
        match report {
            Some(report) => {
                server.status = report.server;
                server.has_controller = report.controller.is_some();
                server.has_master_probes = report.has_master_probes;
                server.controller = report.controller;
                server.topic_digests = Some(report.topic_digests);
                server.application_digests = report.application_digests;
                let ServerStatus {
                    checks,
                    problems,
                    notices,
                    ..
                } = &mut server.status;
                if checks.0.is_empty() {
                    checks.add(check::UNCLASSIFIED, problems.clone());
                    checks.add(check::REPORT_INCOMPLETE, notices.clone());
                }
            }
            None => server.read_basic_status()?,
        }
        server.report_unconfirmed();
        Ok(server)
    }

    pub(super) fn with_topic_names(mut self) -> io::Result<Self> {
        self.client.until = Instant::now() + TIMEOUT;
        self.topic_names = read_topics(&mut self.client)?;
        let count = self.topic_names.as_ref().map(BTreeSet::len);
        self.status.topics = self.status.topics.or(count);
        Ok(self)
    }

    pub(super) fn read_client_view(&mut self) -> io::Result<ClusterInfo> {
        self.client.until = Instant::now() + TIMEOUT;
        read_client_view(&mut self.client)
    }

    fn is_java(&self) -> bool {
        !self.listing.has_inventory
    }

    /// Fills `self.status` from ordinary requests, for a server that sends no `StatusReport`: Java's
    /// NameServer, or an older namesrv.
    fn read_basic_status(&mut self) -> io::Result<()> {
        let (is_java, status) = (self.is_java(), &mut self.status);
        // Request the route of a dummy topic. The response shows the NameServer's version. It also shows
        // whether the NameServer is still rejecting clients after startup (`needWaitForService`).
        let ext = &[("topic", "NAMESRV_STATUS_PROBE"), (RAW_TABLES, "true")];
        let code = request::GET_ROUTEINFO_BY_TOPIC;
        self.client
            .ask_all(&[Request { code, ext }], |_, response| {
                status.version = Some(match release_name(response.version) {
                    _ if !is_java => "<=0.4.0".to_owned(),
                    Some(release) => format!("Java {release}"),
                    None => "Java".to_owned(),
                });
                if response.remark == remark::NOT_READY {
                    status.is_ready = Some(false);
                    status.add(
                        check::NOT_READY,
                        "Not ready: it rejects route reads (needWaitForService).",
                    );
                }
                Ok(())
            })?;
        let groups = &self.info.brokers;
        status.brokers = Some(groups.values().map(|group| group.addrs.len()).sum());
        let without_master = groups
            .iter()
            .filter(|(_, group)| !group.addrs.contains_key(&MASTER_ID));
        let names: Vec<_> = without_master.map(|(name, _)| name.clone()).collect();
        if !names.is_empty() {
            let subject = count(names.len(), "broker name has", "broker names have");
            status.add(
                check::NO_MASTER,
                format!("{subject} no master: {}.", few(&names)),
            );
        }
        status.lists.insert("withoutMaster".to_owned(), names);
        if !is_java {
            status.unconfirmed_broker_names = read_unconfirmed(&mut self.client, &self.info)?
                .into_keys()
                .collect();
        }
        let notice = "This release reports neither its problems nor its queues. namesrv diff compares its routes.";
        status.add(check::REPORT_INCOMPLETE, notice);
        Ok(())
    }

    /// Reports brokers that have not registered since the NameServer restarted. A rollout must wait for them.
    /// The NameServer restores its routes from disk, so it looks healthy even if no broker can reach it.
    fn report_unconfirmed(&mut self) {
        let names = &self.status.unconfirmed_broker_names;
        if !names.is_empty() {
            let subject = count(names.len(), "broker name has", "broker names have");
            self.status.add(
                check::REGISTRATION_PENDING,
                format!(
                    "{subject} unconfirmed members or topics: {}. Brokers register every 30 s.",
                    few(names)
                ),
            );
        }
    }
}
