//! Chooses the servers that `why` asks.

use std::net::ToSocketAddrs as _;
use std::time::Duration;

use crate::cli::addresses;
use crate::cli::context::{Checked, Context};
use crate::server::health::readiness::reachable;
use crate::server::outgoing::Outgoing;
use crate::server::remote::client::is_local;
use crate::settings::ADMIN_PORT_DISTANCE;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) enum Source {
    /// Address of the HTTP status page, taken from the local setting `namesrv.adminAddress`.
    OwnPage(String),
    /// An address from the command line: either an HTTP status page or a NameServer port.
    Argument(String),
    NameServer(String),
}

impl Source {
    pub(super) fn address(&self) -> &str {
        let (Self::OwnPage(address) | Self::Argument(address) | Self::NameServer(address)) = self;
        address
    }
}

/// Returns the addresses to query. In order of preference, they come from the command line, the
/// HTTP status page in the settings (if reachable), or `NAMESRV_ADDR`. The variable comes last
/// because it is often set for other programs.
pub(super) fn choose(arguments: &[String], context: &Context<'_>) -> Checked<Vec<Source>> {
    let mut sources = Vec::new();
    for argument in arguments {
        match is_web_address(argument) {
            true => sources.push(Source::Argument(argument.clone())),
            false => sources.extend(
                addresses::servers([&**argument])
                    .map_err(|problem| vec![problem])?
                    .into_iter()
                    .map(Source::Argument),
            ),
        }
    }
    let own_page = context.settings.admin_host_port().map(reachable);
    let mut servers = context.servers_of_option()?;
    let needs_default = sources.is_empty() && servers.is_empty() && context.has_named_servers(&[]);
    if needs_default && !own_page.clone().is_some_and(is_open) {
        servers = context.servers(&[])?;
    }
    sources.extend(servers.into_iter().map(Source::NameServer));
    if sources.is_empty() {
        sources.extend(own_page.map(Source::OwnPage));
    }
    Ok(sources)
}

/// Whether `text` looks like a URL rather than `HOST:PORT`. Examples are `example.com` and
/// `example.com:80/namesrv`. A URL may point to a reverse proxy, so callers must not replace its
/// host name with an IP address.
pub(super) fn is_web_address(text: &str) -> bool {
    let is_single = !text.contains([';', ',']);
    let has_form = text.contains('/') || !text.contains(':');
    let url = format!("http://{}", text.trim_start_matches("http://"));
    is_single && has_form && url.parse::<ureq::http::Uri>().is_ok()
}

fn is_open(page: String) -> bool {
    Outgoing::connect(page, CONNECT_TIMEOUT, None).is_ok()
}

/// The default address of a server's status page.
pub(super) fn page_of(server: &str) -> Option<String> {
    let (host, port) = server.rsplit_once(':')?;
    let port = port.parse::<u16>().ok()?.checked_add(ADMIN_PORT_DISTANCE)?;
    let page = format!("{host}:{port}");
    let is_here = page
        .to_socket_addrs()
        .is_ok_and(|mut all| all.any(is_local));
    // If the named server is down, the page on loopback is another server's.
    match is_here && !is_open(page.clone()) && is_open(server.to_owned()) {
        true => Some(format!("127.0.0.1:{port}")),
        false => Some(page),
    }
}
