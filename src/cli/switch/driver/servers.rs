//! The requests that change a NameServer.

use std::io;
use std::time::Instant;

use crate::cli::drain::owner::{self, Owner};
use crate::cli::drain::{RESPONSE_TIMEOUT, coverage};
use crate::cli::switch::machine::error::Error;
use crate::route::kv::drain::{self, Drain};
use crate::route::kv::lease;
use crate::server::remote::client::{Client, Identity, Request};
use crate::server::remote::kv;
use crate::wire::codes::request;

pub(super) fn set_drain(
    client: &mut Client,
    group: &str,
    drain: Option<Drain>,
    record: Option<&Owner>,
) -> io::Result<()> {
    let record = record.map(Owner::text);
    owner::write(
        client,
        group,
        &[
            (drain::NAMESPACE, drain.map(Drain::value)),
            (lease::NAMESPACE, record.as_deref()),
        ],
    )
}

pub(super) fn set_record(
    client: &mut Client,
    server: &str,
    group: &str,
    record: &Owner,
) -> io::Result<()> {
    let ext = &[
        ("namespace", lease::NAMESPACE),
        ("key", group),
        ("value", &record.text()),
    ];
    let code = request::PUT_KV_CONFIG;
    client.ask_all(&[Request { code, ext }], |_, response| {
        match response.remark {
            lease::ENDED => Err(io::Error::other(Error::LeaseEnded(server.to_owned()))),
            _ => response.success().map(drop),
        }
    })
}

/// Checks that the address `server` accepts our writes and leads to a single NameServer. Through a load
/// balancer, we might drain a group on one NameServer and then undrain it on another.
pub(super) fn probe(server: &str, key: &str, identity: &Identity) -> Result<(), Error> {
    match is_single(server, key, identity) {
        Ok(true) => Ok(()),
        Ok(false) => Err(Error::LoadBalancer(server.to_owned())),
        Err(error) => Err(Error::NotWritable {
            server: server.to_owned(),
            cause: error.to_string(),
        }),
    }
}

/// Returns whether the address `server` leads to a single NameServer. Stores the temporary KV entry `key`
/// over one connection, and checks that new connections see that entry too.
fn is_single(server: &str, key: &str, identity: &Identity) -> io::Result<bool> {
    let until = || Instant::now() + RESPONSE_TIMEOUT;
    let mut first = Client::connect(server, until(), identity)?;
    owner::write(&mut first, key, &[(lease::NAMESPACE, Some("open"))])?;
    let result = coverage::is_single(server, identity, |client| {
        let tables = kv::read(client, &[lease::NAMESPACE.to_owned()].into())?;
        Ok(tables.values().any(|table| table.contains_key(key)))
    });
    first.until = until();
    owner::write(&mut first, key, &[(lease::NAMESPACE, None)])?;
    result
}
