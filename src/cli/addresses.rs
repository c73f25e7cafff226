//! Lists of NameServers on a command line, in every form that `mqadmin -n` takes.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use crate::server::health::readiness::reachable;
use crate::server::process::threads::on_each;
use crate::server::remote::client::{is_local, resolve};
use crate::settings::Settings;
use crate::settings::host::ip_address;
use crate::settings::text::list_items;

const RESOLVE_TIMEOUT: Duration = Duration::from_secs(10);

/// Expands address lists such as `a:9876;b:9876` to one `host:port` per server. A name that does not resolve
/// is returned unchanged, so that it fails later like a server that is down.
pub(crate) fn servers<'a>(lists: impl IntoIterator<Item = &'a str>) -> Result<Vec<String>, String> {
    let items = lists.into_iter().flat_map(list_items);
    let named = items.map(parse).collect::<Result<Vec<_>, _>>()?;
    let found = on_each(named, |name| {
        let addrs = resolve(&name, RESOLVE_TIMEOUT).unwrap_or_default();
        servers_of(name, addrs)
    });
    Ok(found.concat())
}

/// The address at which this host reaches the server that runs with `settings`.
pub(super) fn local(settings: &Settings) -> String {
    reachable(listener(settings))
}

pub(super) fn listener(settings: &Settings) -> String {
    let (host, port) = (&settings.bind_address, settings.listen_port);
    match ip_address(host) {
        Some(ip) => SocketAddr::new(ip, port).to_string(),
        None => format!("{host}:{port}"),
    }
}

/// Whether a connection to `server` reaches the socket that listens at `listener`. A wildcard stands for the
/// addresses of this host.
pub(super) fn reaches(server: &str, listener: &str) -> bool {
    let [named, bound] =
        [server, listener].map(|it| resolve(it, RESOLVE_TIMEOUT).unwrap_or_default());
    named.iter().any(|named| {
        bound.iter().any(|bound| {
            named.port() == bound.port()
                && (named.ip() == bound.ip() || bound.ip().is_unspecified() && is_local(*named))
        })
    })
}

pub(super) fn has_address(list: &str) -> bool {
    list_items(list).any(|item| parse(item).is_ok())
}

fn parse(item: &str) -> Result<String, String> {
    // Reduce an `http://` URL to its last segment, as Java does (`ClientConfig.getNamesrvAddr`).
    let url = item.strip_prefix("http://");
    let last = url.and_then(|url| url.trim_end_matches('/').rsplit('/').next());
    let server = || {
        let (host, port) = last.unwrap_or(item).rsplit_once(':')?;
        let port = port.parse().ok().filter(|port| *port != 0)?;
        match ip_address(host) {
            // Strip the brackets from an IPv6 address with a zone such as `%eth0`. Such an address needs the
            // system resolver, which does not accept brackets.
            Some(_) if host.contains('%') => {
                Some(format!("{}:{port}", host.trim_matches(['[', ']'])))
            }
            Some(ip) => Some(SocketAddr::new(ip, port).to_string()),
            None => is_name(host).then(|| format!("{host}:{port}")),
        }
    };
    server().ok_or_else(|| format!("{item:?} is not the address of a server; write host:port"))
}

fn is_name(host: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    host.bytes().all(is_allowed) && host.bytes().any(|b| !b.is_ascii_digit() && b != b'.')
}

/// Returns the servers behind `name`, which has resolved to `addrs`. Several addresses of one IP version
/// count as separate servers. A name with one IPv4 and one IPv6 address, such as `localhost`, is one server.
fn servers_of(name: String, addrs: Vec<SocketAddr>) -> Vec<String> {
    let (v4, v6): (BTreeSet<_>, BTreeSet<_>) = addrs.into_iter().partition(SocketAddr::is_ipv4);
    let family = if v6.len() > v4.len() { v6 } else { v4 };
    match family.len() {
        0 | 1 => vec![name],
        _ => family.iter().map(SocketAddr::to_string).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_form_of_java_is_an_address() {
        for (item, server) in [
            ("ns-0.mq_1:9876", "ns-0.mq_1:9876"),
            ("http://10.0.0.1:9876", "10.0.0.1:9876"),
            ("http://MQ_INST_1_a.mq:80/", "MQ_INST_1_a.mq:80"),
            ("010.0.0.1:9876", "10.0.0.1:9876"),
            ("127.1:9876", "127.0.0.1:9876"),
            ("fd00:0::1:9876", "[fd00::1]:9876"),
            ("[fd00::1]:9876", "[fd00::1]:9876"),
            ("[fe80::1%eth0]:9876", "fe80::1%eth0:9876"),
        ] {
            assert_eq!(parse(item).as_deref(), Ok(server));
        }
        let wrong = "h :1 h: h:0 h:65536 h:1:2 fd00::5 10.0.0.256:1 tcp://h:1 http://h:80/nsaddr";
        for item in wrong.split(' ') {
            assert!(parse(item).is_err(), "{item}");
        }
    }

    #[test]
    fn a_name_stands_for_all_its_addresses_of_one_family() {
        for (addrs, servers) in [
            ("", "n:1"),
            ("[::1]:1 127.0.0.1:1 127.0.0.1:1", "n:1"),
            (
                "10.0.0.2:1 [::1]:1 [::2]:1 10.0.0.1:1",
                "10.0.0.1:1 10.0.0.2:1",
            ),
            ("10.0.0.1:1 [::1]:1 [::2]:1", "[::1]:1 [::2]:1"),
        ] {
            let addrs = addrs.split(' ').filter_map(|addr| addr.parse().ok());
            let found = servers_of("n:1".to_owned(), addrs.collect());
            assert_eq!(found.join(" "), servers);
        }
    }
}
