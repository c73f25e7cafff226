//! Loads new certificates without a restart.

use std::io;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use arc_swap::ArcSwap;

use super::{Files, PemFiles, Tls, client_config, path, self_test, server_config, validity};
use crate::server::process::threads;
use crate::server::shared::SharedRef;
use crate::server::shared::certificates::{CertificateStatus, Name};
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
        let mut incoming = Reloader::new(&self.files.server);
        let mut outgoing = Reloader::new(&self.files.client);
        let mut seen = self.files.clone();
        let direct_issuers =
            Vec::from_iter(self.certificates.iter().filter_map(path::direct_issuer));
        let roots_of = move |files: &Files| [&files.roots()[..], &direct_issuers].concat();
        let mut roots = roots_of(&seen);
        // Nodes may trust each other without trusting themselves. The test then says nothing.
        let accepted_itself = self.self_rejection(&settings).is_none();
        let poll = move || loop {
            thread::sleep(PERIOD);
            let files = Files::read(&settings);
            if files != seen {
                roots = roots_of(&files);
                seen = files;
                continue;
            }
            let load_server = || server_config(&settings.tls, &files.server, &suites);
            let load_client = || client_config(&settings, &files.client, &suites);
            let has_changed =
                incoming.update(&files.server, &roots, shared.tls.as_ref(), load_server)
                    | outgoing.update(&files.client, &roots, client.as_deref(), load_client);
            if !has_changed {
                continue;
            }
            let mut problems = Vec::from_iter(
                [&incoming, &outgoing]
                    .into_iter()
                    .filter_map(Reloader::problem),
            );
            let server = shared.tls.as_ref().map(ArcSwap::load_full);
            let client = client.as_deref().map(ArcSwap::load_full);
            if accepted_itself
                && let Some(cause) = self_test::rejection(&settings, server.as_deref(), client)
            {
                let problem = format!("Since the certificates were replaced, {cause}.");
                tracing::error!("{problem}");
                problems.push(problem);
            }
            let files = [
                incoming.in_use.inspect(&roots),
                outgoing.in_use.inspect(&roots),
            ]
            .concat();
            for warning in files.iter().flat_map(validity::warnings) {
                tracing::warn!("{warning}");
            }
            shared
                .certificates
                .store(Arc::new(CertificateStatus { files, problems }));
        };
        threads::spawn("namesrv-tls", poll).map(drop)
    }
}

/// Follows the files of either incoming or outgoing connections.
struct Reloader {
    in_use: PemFiles,
    /// The files of the last attempt, and those of their certificates that were not valid then.
    attempted: (PemFiles, Vec<String>),
    /// Why the last attempt has failed.
    error: Option<String>,
}

impl Reloader {
    fn new(files: &PemFiles) -> Self {
        Self {
            in_use: files.clone(),
            attempted: (files.clone(), Vec::new()),
            error: None,
        }
    }

    /// Puts new files into use, unless they are worse than the old ones. Returns whether anything has changed.
    fn update<T>(
        &mut self,
        files: &PemFiles,
        roots: &[Name],
        config: Option<&ArcSwap<T>>,
        load: impl FnOnce() -> Result<Option<Arc<T>>, Vec<String>>,
    ) -> bool {
        // A certificate can become valid while its file stays the same.
        let invalid = self.newly_invalid(files, roots);
        if (files, &invalid) == (&self.attempted.0, &self.attempted.1) {
            return false;
        }
        self.attempted = (files.clone(), invalid.clone());
        self.error = match if invalid.is_empty() {
            load()
        } else {
            Err(invalid)
        } {
            Ok(new) => {
                if let Some((config, new)) = config.zip(new) {
                    config.store(new);
                    tracing::info!("new TLS connections use the certificates that were replaced");
                }
                self.in_use = files.clone();
                None
            }
            Err(problems) => {
                let error = problems.join("; ");
                tracing::error!("the old certificates stay in use: {error}");
                Some(error)
            }
        };
        true
    }

    /// Describes the files that are outside their validity period, while those in use are not.
    fn newly_invalid(&self, files: &PemFiles, roots: &[Name]) -> Vec<String> {
        if *files == self.in_use {
            return Vec::new();
        }
        let (old, mut new) = (self.in_use.inspect(roots), files.inspect(roots));
        new.retain(|new| {
            old.iter()
                .any(|old| old.setting == new.setting && validity::invalid(old).is_none())
        });
        new.iter().filter_map(validity::invalid).collect()
    }

    fn problem(&self) -> Option<String> {
        let error = self.error.as_ref()?;
        Some(format!(
            "The old certificates stay in use, but only until a restart: {error}. Correct the files."
        ))
    }
}
