//! IP addresses in the spellings that Java writes and accepts (`InetAddress.getByName`).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// The address that `host` spells; `None` for a name. The brackets and the zone (`%eth0`) of an IPv6
/// address are ignored.
pub(crate) fn ip_address(host: &str) -> Option<IpAddr> {
    if !host.contains(':') {
        return ipv4_address(host).map(IpAddr::V4);
    }
    let inner = host.strip_prefix('[').and_then(|ip| ip.strip_suffix(']'));
    let ip: Ipv6Addr = inner.unwrap_or(host).split('%').next()?.parse().ok()?;
    Some(ip.to_canonical())
}

/// Numbers are decimal even after a zero, and the last of fewer than four fills the remaining bytes.
fn ipv4_address(host: &str) -> Option<Ipv4Addr> {
    if !host.bytes().all(|b| b.is_ascii_digit() || b == b'.') {
        return None;
    }
    let mut parts = host.split('.');
    let mut bytes = parts.next_back()?.parse::<u32>().ok()?.to_be_bytes();
    for (at, part) in parts.enumerate() {
        let byte = bytes[..3].get_mut(at).filter(|byte| **byte == 0)?;
        *byte = part.parse().ok()?;
    }
    Some(bytes.into())
}
