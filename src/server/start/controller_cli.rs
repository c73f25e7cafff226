//! The command line of `namesrv controller`.

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};

use super::cli::{Cli, Command};
use super::inputs::Review;
use crate::server::commands::controller;
use crate::server::remote::client::Identity;
use crate::server::tls::client_tls;

#[derive(Debug, Args)]
pub(super) struct ControllerOptions {
    #[command(subcommand)]
    command: Option<ControllerCommand>,
    /// Print all settings as Java does, and exit
    #[arg(short = 'p', long = "printConfigItem")]
    print: bool,
    /// Check settings, files and port, print the result, and exit without starting
    #[arg(long)]
    check: bool,
    /// Log file, or stderr
    #[arg(long, value_name = "FILE")]
    log: Option<String>,
}

#[derive(Debug, Subcommand)]
enum ControllerCommand {
    /// Show the state of all controllers. Exits with 1 if they have a problem, and with 2 if none
    /// responds
    Status,

    /// Stop all controllers, and have each write its state as a store for Java's controller. Exits
    /// with 1 if that fails, and with 2 if this node's controller does not respond
    Export,

    /// Go on without a controller that is gone for good. Exits like `export`
    DropPeer {
        /// Its id in controllerDLegerPeers, such as n2
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        id: String,
    },

    /// Ask a controller that runs alone whether it is ready. Exits with 0 if it is, otherwise with 1
    Health,
}

impl ControllerOptions {
    /// Adds the options that may also stand before `controller`. Returns whether the rest is as for a
    /// server: a start, or one of its commands.
    pub(super) fn merge_into(&self, options: &mut Cli) -> bool {
        options.print |= self.print;
        options.check |= self.check;
        options.log = self.log.clone().or_else(|| options.log.take());
        options.is_of_controller = true;
        if matches!(self.command, Some(ControllerCommand::Health)) {
            options.command = Some(Command::Health);
        }
        matches!(self.command, None | Some(ControllerCommand::Health))
    }

    pub(super) fn run(&self, options: &Cli, review: Review) -> Result<i32, Vec<String>> {
        if options.check || options.print {
            let problem = "nothing was changed: --check and -p cannot try this command out";
            return Err(vec![problem.to_owned()]);
        }
        let settings = review.with_credentials().into_settings()?;
        let members = settings
            .controller_members()
            .map_err(|problem| vec![problem])?;
        let identity = Identity {
            tls: client_tls(&settings).map_err(|problem| vec![problem])?,
            account: settings.accounts.most(),
            own_addr: None,
        };
        Ok(match &self.command {
            Some(ControllerCommand::Export) => controller::export(&members, &identity),
            Some(ControllerCommand::DropPeer { id }) => {
                controller::drop_peer(id, &members, &identity)
            }
            _ => controller::status(&members, &identity),
        })
    }
}
