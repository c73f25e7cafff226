//! Tests whether a node would accept its own outgoing connections. The nodes of a cluster have the same
//! settings, so its peers would decide in the same way.

use std::error::Error;
use std::sync::Arc;

use rustls::{ClientConfig, ClientConnection, Connection, ServerConnection};

use crate::settings::Settings;
use crate::transport::ServerConfigs;

/// TLS 1.2 needs two, and so does TLS 1.3 with a client certificate. A retry adds one.
const ROUND_TRIPS: usize = 3;

/// Why controllers with these settings cannot connect to each other, whatever their certificates are.
pub(crate) fn controller_isolation(settings: &Settings) -> Option<String> {
    settings
        .tls_mismatch()
        .filter(|_| settings.has_controller_peers())
        .map(describe)
}

/// Why the connection fails. `None` also if the node connects to no other node.
pub(super) fn rejection(
    settings: &Settings,
    server: Option<&ServerConfigs>,
    client: Option<Arc<ClientConfig>>,
) -> Option<String> {
    if !settings.has_controller_peers() && settings.warm_from.0.is_empty() {
        return None;
    }
    settings
        .tls_mismatch()
        .map(describe)
        .or_else(|| Some(describe(&handshake(server?, client?).err()?.to_string())))
}

fn describe(cause: &str) -> String {
    format!("a node with the same settings would reject this node's connections: {cause}")
}

pub(super) fn handshake(
    server: &ServerConfigs,
    client: Arc<ClientConfig>,
) -> Result<(), Box<dyn Error>> {
    let mut client = ClientConnection::new(client, "localhost".try_into()?)?.into();
    let mut server = ServerConnection::new(Arc::clone(&server.preferred))?.into();
    let blame = |sender, verifier, error| {
        format!(
            "TLS fails ({error}); check tls.{sender}.certPath against tls.{verifier}.trustCertPath"
        )
    };
    for _ in 0..ROUND_TRIPS {
        transfer(&mut client, &mut server).map_err(|error| blame("client", "server", error))?;
        transfer(&mut server, &mut client).map_err(|error| blame("server", "client", error))?;
    }
    Ok(())
}

fn transfer(from: &mut Connection, to: &mut Connection) -> Result<(), Box<dyn Error>> {
    let mut bytes = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut bytes)?;
    }
    let mut rest = &bytes[..];
    while !rest.is_empty() && to.read_tls(&mut rest)? > 0 {
        to.process_new_packets()?;
    }
    Ok(())
}
