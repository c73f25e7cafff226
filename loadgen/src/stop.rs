//! Errors that have an exit code of their own.

use std::fmt::Display;

/// An error that makes loadgen exit with a specific code.
#[derive(Debug, thiserror::Error)]
#[error("{why}")]
pub struct Stop {
    pub exit_code: i32,
    why: String,
}

impl Stop {
    pub(crate) fn new(exit_code: i32, why: impl Display) -> Self {
        Self {
            exit_code,
            why: why.to_string(),
        }
    }

    /// The run or the comparison could not take place.
    pub(crate) fn other(why: impl Display) -> Self {
        Self::new(1, why)
    }

    /// The options are wrong. clap exits with the same code.
    pub(crate) fn usage(why: impl Display) -> Self {
        Self::new(2, why)
    }
}
