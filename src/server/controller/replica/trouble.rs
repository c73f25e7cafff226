//! Why a node cannot use its store, in words for the operator.

use std::io;

use super::options::ReplicaOptions;
use crate::server::controller::java_store::StoreError;

#[derive(Debug, thiserror::Error)]
pub(super) enum Trouble {
    #[error(transparent)]
    Disk(#[from] io::Error),
    #[error(transparent)]
    Java(#[from] StoreError),
    /// The text says what to do.
    #[error("{0}")]
    Refused(String),
}

impl Trouble {
    pub(super) fn advice(&self, options: &ReplicaOptions) -> String {
        let Self::Disk(error) = self else {
            return self.to_string();
        };
        let remedy = match error.kind() {
            io::ErrorKind::WouldBlock => {
                return format!(
                    "Another process uses the controller's store in {}. Stop it, or give each \
                     controller its own controllerDLegerSelfId.",
                    options.folder().display()
                );
            }
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                "Free some space on that disk, and the controller goes on by itself."
            }
            io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => {
                "Let the user of namesrv write there, or correct controllerStorePath."
            }
            io::ErrorKind::Unsupported => "Run the release of namesrv that wrote the store.",
            _ => {
                "Check the disk. If the store is damaged and other controllers have the state, \
                 stop namesrv, move the folder away and start it again."
            }
        };
        format!(
            "The controller cannot use its store in {}: {error}. It acknowledges nothing \
             meanwhile. {remedy}",
            options.folder().display()
        )
    }
}
