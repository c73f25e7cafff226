//! Whether this server is ready for clients, and how `namesrv health` asks for it.

use std::net::{TcpStream, ToSocketAddrs as _};
use std::time::Duration;

use crate::diagnosis::controller::report::NodeState;
use crate::route::liveness::REGISTRATION_PERIOD_MS;
use crate::server::shared::Shared;
use crate::server::shared::controller::ControllerRef;
use crate::settings::Settings;

/// How long `namesrv health` waits for a response.
const RESPONSE_TIME: Duration = Duration::from_secs(3);

/// Why the server is not ready for clients, if so. Behind a Kubernetes service, brokers can reach only
/// ready servers, so waiting longer than one registration period would lock both out.
pub(crate) fn not_ready(shared: &Shared) -> Option<&'static str> {
    let (snapshot, now_ms) = (shared.published.load(), shared.clock.mono_ms());
    let is_recent = |since_ms: u64| now_ms < since_ms + REGISTRATION_PERIOD_MS;
    if shared.lifecycle.is_leaving() {
        Some("the server is shutting down")
    } else if snapshot.settings.controller.is_alone {
        // Not the leader's election: behind a Kubernetes service, peers reach only ready servers.
        let has_failed =
            |controller: &ControllerRef| controller.report.load().node.state == NodeState::Failed;
        shared
            .controller
            .iter()
            .any(has_failed)
            .then_some("the controller has failed; /controller says why")
    } else if snapshot.is_ready(now_ms) {
        None
    } else if snapshot.waiting_since_ms.is_some_and(is_recent) {
        Some("the server began with empty tables, and brokers register within 30 s")
    } else {
        Some("the tables may have missed changes, and brokers register within 30 s")
    }
}

/// Asks the running server with these settings whether it is ready. Returns its response, or the
/// reason why it is not ready or does not respond.
pub(crate) fn ask(settings: &Settings) -> Result<String, String> {
    let address = settings
        .admin_host_port()
        .or_else(|| settings.metrics_host_port());
    let Some(address) = address else {
        // Without HTTP, a server that accepts connections counts as ready.
        let host = match settings.bind_address.trim_matches(['[', ']']) {
            "0.0.0.0" | "::" => "127.0.0.1",
            host => host,
        };
        let controller = &settings.controller;
        let port = match controller.is_alone {
            true => controller.members()?.own.port,
            false => settings.listen_port,
        };
        let found = (host, port).to_socket_addrs();
        let address = found.ok().and_then(|mut found| found.next());
        let address = address.ok_or_else(|| format!("{host} has no address"))?;
        return TcpStream::connect_timeout(&address, RESPONSE_TIME)
            .map(|_| "listening\n".to_owned())
            .map_err(|error| format!("{address}: {error}"));
    };
    let address = reachable(address);
    let config = ureq::Agent::config_builder()
        .timeout_global(Some(RESPONSE_TIME))
        .http_status_as_error(false)
        .proxy(None)
        .build();
    let url = format!("http://{address}/readyz");
    let unreachable = |error: ureq::Error| format!("no answer from {url}: {error}");
    let mut response = ureq::Agent::from(config)
        .get(&url)
        .call()
        .map_err(unreachable)?;
    let text = response.body_mut().read_to_string().map_err(unreachable)?;
    if response.status() == 200 {
        Ok(text)
    } else {
        Err(text)
    }
}

/// The address at which this machine reaches an HTTP port. A server that listens on all addresses also
/// listens on loopback.
pub(crate) fn reachable(address: String) -> String {
    match address.rsplit_once(':') {
        Some(("0.0.0.0", port)) => format!("127.0.0.1:{port}"),
        Some(("[::]", port)) => format!("[::1]:{port}"),
        _ => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_wildcard_address_becomes_loopback() {
        let reached = ["0.0.0.0:1", "[::]:1", "10.0.0.0:1"].map(|text| reachable(text.to_owned()));
        assert_eq!(reached, ["127.0.0.1:1", "[::1]:1", "10.0.0.0:1"]);
    }
}
