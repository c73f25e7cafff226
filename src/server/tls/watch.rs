//! Loads new certificates without a restart.

use std::io;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use arc_swap::ArcSwap;

use super::{Files, Tls, client_config, server_config};
use crate::server::process::threads;
use crate::server::shared::SharedRef;
use crate::settings::Settings;

/// Time between two checks of the files. New files are used once two checks in a row have found the
/// same content, so that a key and its certificate can be replaced one after the other.
const PERIOD: Duration = Duration::from_secs(1);

impl Tls {
    /// Starts the thread that checks the files. Open connections keep their certificates.
    pub(crate) fn watch(&self, settings: &Settings, shared: &SharedRef) -> io::Result<()> {
        if settings.tls.test_mode || self.server.is_none() && self.client.is_none() {
            return Ok(());
        }
        let (settings, shared) = (settings.clone(), Arc::clone(shared));
        let (client, suites) = (self.client.clone(), self.suites.clone());
        let mut in_use = self.files.clone();
        let mut seen = in_use.clone();
        let poll = move || loop {
            thread::sleep(PERIOD);
            let files = Files::read(&settings);
            if files == seen && files != in_use {
                if files.server != in_use.server {
                    let config = server_config(&settings.tls, &files.server, &suites);
                    replace(shared.tls.as_ref(), config);
                }
                if files.client != in_use.client {
                    let config = client_config(&settings, &files.client, &suites);
                    replace(client.as_deref(), config);
                }
                in_use = files;
            } else {
                seen = files;
            }
        };
        threads::spawn("namesrv-tls", poll).map(drop)
    }
}

fn replace<T>(in_use: Option<&ArcSwap<T>>, new: Result<Option<Arc<T>>, Vec<String>>) {
    match (in_use, new) {
        (Some(in_use), Ok(Some(new))) => {
            in_use.store(new);
            tracing::info!("new TLS connections use the certificates that were replaced");
        }
        (_, Ok(_)) => {}
        (_, Err(problems)) => {
            tracing::error!("the old certificates stay in use: {}", problems.join("; "));
        }
    }
}
