//! Arguments of `namesrv controller`. Also reads the environment variables set by rocketmq-operator.

use std::env;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};

use crate::cli::args::{Cli, is_plain_word};
use crate::cli::context::{Checked, Context};
use crate::cli::controller::{self, status};
use crate::cli::help::examples;
use crate::cli::output::{self, Format, OutputFlag, PROBLEM, print_error};
use crate::cli::switch::args::SwitchOptions;
use crate::cli::{health, named};
use crate::server::remote::client::Request;
use crate::session::controller::{DROP_PEER, EXPORT, proof};
use crate::settings::keys::secrets;

#[derive(Debug, Args)]
#[command(subcommand_precedence_over_arg = true)]
pub(crate) struct ControllerOptions {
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
    /// Extra arguments, which are ignored with a warning. Java ignores them too
    #[arg(hide = true, value_name = "COMMAND", value_parser = extra_arg)]
    extra_args: Vec<String>,
}

/// Accepts an extra argument unless it looks like a subcommand. Extra arguments are ignored, so a misspelt
/// subcommand would otherwise start a controller.
fn extra_arg(word: &str) -> Result<String, &'static str> {
    match is_plain_word(word) {
        true => Err("the commands are status, health, switch, export and drop-peer"),
        false => Ok(word.to_owned()),
    }
}

#[derive(Debug, Subcommand)]
enum ControllerCommand {
    /// Show the state of all controllers
    ///
    /// Exits with 1 if they have a problem, and with 2 if none responds.
    #[command(after_help = examples(&["controller status -c namesrv.properties"]))]
    Status(OutputFlag),

    /// Promote a slave to master, or move all masters off a host
    ///
    /// Drains each group first, and pauses its clustering consumers. Exits with 1 if the switch is refused or
    /// abandoned, with 3 if a group is left drained, and with 4 if the result is unconfirmed.
    #[command(after_help = examples(&["controller switch broker-a ns1:9876 ns2:9876 -c namesrv.properties"]))]
    Switch(Box<SwitchOptions>),

    /// Stop all controllers, and export their state
    ///
    /// Writes the store format of Java's controller. Exits with 1 if that fails, and with 2 if this node's
    /// controller does not respond.
    #[command(after_help = examples(&["controller export -c namesrv.properties"]))]
    Export,

    /// Remove a permanently failed controller from the Raft group
    ///
    /// Exits with 1 if that fails, and with 2 if this node's controller does not respond.
    #[command(after_help = examples(&["controller drop-peer n2 -c namesrv.properties"]))]
    DropPeer {
        /// The failed controller's id in controllerDLegerPeers, such as n2
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        id: String,
    },

    /// Check whether a standalone controller is ready
    ///
    /// Exits with 0 if it is, otherwise with 1.
    #[command(after_help = examples(&["controller health -c controller.properties"]))]
    Health {
        /// Check that the controller is a voter and has caught up with the leader. Use this before stopping
        /// another controller. Also works for a controller embedded in a NameServer
        #[arg(long)]
        voting: bool,
        #[command(flatten)]
        output: OutputFlag,
    },
}

impl ControllerOptions {
    /// Merges these options into the top-level `options`. Flags such as `--check` are valid both before and
    /// after the word `controller`.
    pub(crate) fn merge_into(&self, options: &mut Cli) {
        options.print |= self.print;
        options.check |= self.check;
        options.log = self.log.clone().or_else(|| options.log.take());
        options.extra_args.extend_from_slice(&self.extra_args);
        options.is_controller = true;
    }

    pub(crate) fn has_command(&self) -> bool {
        self.command.is_some()
    }

    /// Whether this is `health` without `--voting`, which works as it does for a NameServer.
    pub(crate) fn asks_readiness(&self) -> bool {
        matches!(
            self.command,
            Some(ControllerCommand::Health { voting: false, .. })
        )
    }

    pub(crate) fn format(&self) -> Format {
        match &self.command {
            Some(ControllerCommand::Status(output) | ControllerCommand::Health { output, .. }) => {
                output.format()
            }
            _ => Format::Text,
        }
    }

    pub(crate) fn run(&self, context: &Context<'_>) -> Checked<i32> {
        let controller = &context.settings.controller;
        let members = controller.members().map_err(|problem| vec![problem])?;
        let (identity, options) = (context.admin()?, context.options);
        let change = |code, peer_id: &str| {
            let fields = proof::fields(code, peer_id, context.controller_secret().as_deref());
            let ext = &Vec::from_iter(fields.iter().map(|(name, value)| (*name, &**value)));
            controller::change(&members.own, Request { code, ext }, identity, options)
        };
        Ok(match &self.command {
            Some(ControllerCommand::Health { .. }) => health::voting(context, &members.own)?,
            Some(ControllerCommand::Switch(switch)) => switch.run(context, &members.all)?,
            Some(ControllerCommand::Status(_)) | None => {
                let doubt = named::other_cluster(context, &members)?;
                let mut report = status::Controllers::read(&members, identity, options);
                report.problems.extend(doubt);
                output::print(&report, options.format)
            }
            _ if let Some(reason) = named::other_cluster(context, &members)? => {
                print_error(&format!("nothing was changed: {reason}"));
                PROBLEM
            }
            Some(ControllerCommand::Export) => {
                let status = change(EXPORT, "");
                if status == 0 && controller.has_jraft_keys() {
                    controller::print_dledger_keys(
                        &members,
                        &context.settings.controller_store_path(),
                    );
                }
                status
            }
            Some(ControllerCommand::DropPeer { id }) => change(DROP_PEER, id),
        })
    }
}

/// Adds controller settings from the environment, which is the only way that rocketmq-operator passes them.
/// The node id is the pod name without hyphens.
///
/// Does nothing if this pod is not in the peer list. Also does nothing if the command line has a settings
/// file or a peer list.
pub(crate) fn add_operator_variables(options: &mut Cli) {
    const PEERS: &str = "controllerDLegerPeers";
    let (Ok(peers), Ok(pod)) = (env::var(PEERS), env::var("MY_POD_NAME")) else {
        return;
    };
    let id = pod.replace('-', "");
    let is_own =
        |peer: &str| peer.starts_with(&format!("{id}-")) || peer.contains(&format!("-{pod}."));
    let has_own_list =
        options.config_file.is_some() || options.defines.iter().any(|(key, _)| key == PEERS);
    if has_own_list || !peers.split(';').any(is_own) {
        return;
    }
    let keys = [PEERS, "controllerDLegerGroup", "controllerStorePath"];
    let given = keys
        .into_iter()
        .filter_map(|key| Some((key.to_owned(), env::var(key).ok()?)));
    let own_id = ("controllerDLegerSelfId".to_owned(), id);
    // Our manifest has this variable, so that commands in its pods find the secret.
    let secret_file = env::var("controllerSecretFile").ok();
    let has_secret_file = options
        .defines
        .iter()
        .any(|(key, _)| key == secrets::FILE_KEY);
    let secret_file = secret_file
        .filter(|_| !has_secret_file)
        .map(|path| (secrets::FILE_KEY.to_owned(), path));
    options
        .defines
        .splice(..0, given.chain([own_id]).chain(secret_file));
    options.is_controller = true;
}
