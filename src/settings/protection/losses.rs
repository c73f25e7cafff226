//! Compares the protection of two settings.

use ipnet::IpNet;

use super::tls::SWITCHES;
use super::{black_listed_names, is_black_listed};
use crate::settings::Settings;
use crate::settings::accounts::Role;
use crate::settings::keys::{self, exemptions, secrets};
use crate::settings::values::{AddressRanges, AdminAddress};

/// Describes each protection that `old` has and `new` lacks.
pub(crate) fn losses(old: &Settings, new: &Settings) -> Vec<String> {
    let allows_more = |old: &AddressRanges, new: &AddressRanges| {
        !old.0.is_empty() && (new.0.is_empty() || !covers(old, new))
    };
    let names_more = |old: &[String], new: &[String]| {
        !old.is_empty() && (new.is_empty() || new.iter().any(|name| !old.contains(name)))
    };
    let ends = |holds: &dyn Fn(&Settings) -> bool| holds(old) && !holds(new);
    let binds_to =
        |s: &Settings, hosts: &[&str]| hosts.contains(&s.bind_address.trim_matches(['[', ']']));
    let [was_exempt, is_exempt] = [&old.exemptions, &new.exemptions];
    let weaker = [
        (
            "namesrv.adminAllow",
            allows_more(&old.admin_allow, &new.admin_allow),
        ),
        (
            "namesrv.brokerAllow",
            allows_more(&old.broker_allow, &new.broker_allow),
        ),
        (
            "namesrv.requireSignature",
            [Role::Client, Role::Broker]
                .iter()
                .any(|role| ends(&|s| s.require_signature.include(*role))),
        ),
        (
            old.secrets_path()
                .map_or(secrets::KEY, |_| secrets::FILE_KEY),
            ends(&requires_secret),
        ),
        (
            exemptions::CLIENTS_KEY,
            old.require_signature.include(Role::Client)
                && !covers(&was_exempt.clients, &is_exempt.clients),
        ),
        (
            exemptions::BROKERS_KEY,
            old.require_signature.include(Role::Broker)
                && !covers(&was_exempt.brokers, &is_exempt.brokers),
        ),
        (
            "namesrv.controllerAllow",
            !covers(&old.controller.allowed_peers, &new.controller.allowed_peers),
        ),
        // A new proxy can claim any address. A proxy that is no longer trusted lends its own address
        // to all its clients.
        (
            "namesrv.trustedProxies",
            !covers(&old.trusted_proxies, &new.trusted_proxies) || lends_allowed_address(old, new),
        ),
        (
            "bindAddress",
            ends(&|s| !binds_to(s, &["0.0.0.0", "::"]))
                || ends(&|s| binds_to(s, &["127.0.0.1", "::1", "localhost"])),
        ),
        (
            "namesrv.adminAddress",
            ends(&|s| match &s.admin_address {
                AdminAddress::At(host, _) => ["127.0.0.1", "::1", "localhost"].contains(&&**host),
                AdminAddress::Auto | AdminAddress::Off => true,
            }),
        ),
        (
            "configBlackList",
            black_listed_names(old).any(|name| ends(&|s| is_black_listed(s, name))),
        ),
        (
            "tls.protocols",
            names_more(&old.tls.protocols, &new.tls.protocols),
        ),
        (
            "tls.ciphers",
            names_more(&old.tls.ciphers, &new.tls.ciphers),
        ),
    ];
    let switched_off = SWITCHES.iter().map(|it| (it.key, ends(&it.is_on)));
    let mut weaker = Vec::from_iter(weaker.into_iter().chain(switched_off));
    weaker.retain(|(_, is_weaker)| *is_weaker);
    weaker.dedup();
    let describe = |key: &keys::Key| {
        let [old, new] = [old, new].map(|settings| match &*key.shown_value(settings) {
            "" if key.name.ends_with("Allow") && !key.is_of_controller() => {
                "empty (anyone)".to_owned()
            }
            "" => "empty".to_owned(),
            value => value.escape_debug().to_string(),
        });
        let when = match key.effect {
            keys::Effect::AtOnce => "now",
            _ => "after a restart",
        };
        format!(
            "less protection {when}: {} changes from {old} to {new}",
            key.name
        )
    };
    let promoted = new
        .accounts
        .promoted_since(&old.accounts)
        .map(|(name, role)| {
            format!("less protection now: the account {name:?} gets the role {role}")
        });
    weaker
        .into_iter()
        .filter_map(|(name, _)| keys::find(name))
        .map(describe)
        .chain(promoted)
        .collect()
}

/// A file of secrets that has not been read yet counts as one that requires them.
fn requires_secret(settings: &Settings) -> bool {
    let is_unread = settings.secrets_path().is_some() && settings.controller.file_secrets.is_none();
    is_unread || settings.controller.secrets().are_required()
}

fn covers(outer: &AddressRanges, inner: &AddressRanges) -> bool {
    inner.0.iter().all(|range| covers_range(outer, range))
}

/// Several small ranges can cover a larger one together.
fn covers_range(outer: &AddressRanges, range: &IpNet) -> bool {
    let halves = range.subnets(range.prefix_len() + 1);
    outer.0.iter().any(|wide| wide.contains(range))
        || outer.0.iter().any(|part| range.contains(part))
            && halves.is_ok_and(|mut halves| halves.all(|half| covers_range(outer, &half)))
}

fn lends_allowed_address(old: &Settings, new: &Settings) -> bool {
    let is_dropped = |proxy: &&IpNet| !covers_range(&new.trusted_proxies, proxy);
    old.trusted_proxies
        .0
        .iter()
        .filter(is_dropped)
        .any(|proxy| {
            let mut allowed = new.admin_allow.0.iter().chain(&new.broker_allow.0);
            allowed.any(|range| range.contains(proxy) || proxy.contains(range))
        })
}
