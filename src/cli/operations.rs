//! Admin subcommands such as `status`, `drain` and `why`. They have their own enum, because adding
//! variants to the public `Command` enum would be a breaking change.

use std::ffi::OsString;
use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, CommandFactory, FromArgMatches, Subcommand};
use clap_complete::Shell;

use super::addresses::or_local;
use super::args::Cli;
use super::controller::args::ControllerOptions;
use super::output::{self, DONE, Format, print_account};
use super::status::StatusOptions;
use crate::cli::drain::list::DrainList;
use crate::cli::drain::wait::{Wait, parse_time};
use crate::cli::drain::{self, DrainSpec};
use crate::cli::suggest::SettingsArgs;
use crate::cli::{forget, why};
use crate::route::kv::drain::Drain;
use crate::server::remote::client::Identity;
use crate::server::say;
use crate::server::start::Review;

const JSON: &str = "json";

#[derive(Debug, Subcommand)]
pub(super) enum Operation {
    /// Show the state of all NameServers and controllers, including drained brokers and inconsistencies.
    /// Exits with 0 if all is well, with 1 for a problem, and with 2 if one of them does not respond
    Status(StatusOptions),

    /// Make all queues of a broker read-only, until `undrain`. Exits with 1 if the command is
    /// refused and nothing has changed, with 2 if a NameServer could not be updated, and with 3 if
    /// --wait times out or fails
    Drain(DrainOptions),

    /// Let producers send to a drained broker again. Has the same exit codes as `drain`
    Undrain {
        #[command(flatten)]
        target: Target,
    },

    /// Stop reporting retired brokers and their topics as missing. Exits with 1 if one of them is still
    /// registered, and with 2 if a NameServer could not be updated
    Forget {
        /// A brokerName, or the addresses of single brokers, separated by commas
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        broker: String,
        /// Further broker names, and the addresses of all NameServers. These default to -n, then NAMESRV_ADDR
        #[arg(value_name = "BROKER|HOST:PORT")]
        more: Vec<String>,
    },

    /// Explain why a topic has no route or no writable queue. Exits with 0 if the route is usable,
    /// with 1 if not, and with 2 if a NameServer does not respond
    Why {
        topic: String,
        /// Explain the route that clients of this zone get
        #[arg(long)]
        zone: Option<String>,
        /// Also connect to the topic's brokers, and check their addresses, disks and slaves
        #[arg(long)]
        probe: bool,
        /// Addresses of status pages or NameServers. Defaults to -n, then the status page in the settings,
        /// then NAMESRV_ADDR
        #[arg(value_name = "HOST:PORT")]
        addresses: Vec<String>,
    },

    /// Run the controller alone, as `mqcontroller` does, or send a command to running controllers
    Controller(ControllerOptions),

    /// Print the completion script for a shell
    Completion { shell: Shell },
}

#[derive(Debug, Args)]
pub(super) struct Target {
    /// The brokerName of a master and its slaves
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    broker: String,
    /// Addresses of all NameServers. Defaults to -n, then NAMESRV_ADDR
    #[arg(value_name = "HOST:PORT")]
    servers: Vec<String>,
}

#[derive(Debug, Args)]
pub(super) struct DrainOptions {
    /// The brokerName of a master and its slaves
    #[arg(value_parser = NonEmptyStringValueParser::new(), required = true)]
    broker: Option<String>,
    /// Addresses of all NameServers. Defaults to -n, then NAMESRV_ADDR
    #[arg(value_name = "HOST:PORT")]
    servers: Vec<String>,
    /// After draining, wait until the broker gets no messages and its consumers have caught up
    #[arg(long, conflicts_with = "hide")]
    wait: bool,
    /// Timeout for --wait, such as 90s or 10m. The broker stays drained after a timeout
    #[arg(long, value_name = "TIME", value_parser = parse_time, requires = "wait")]
    timeout: Option<Duration>,
    /// Minimum time without new messages before --wait ends. Set it to the clients' pollNameServerInterval,
    /// with a unit, as in 30000ms. Defaults to 30s, after another 320s for the route caches of proxies in
    /// cluster mode, if any are running
    #[arg(long, value_name = "TIME", value_parser = parse_time, requires = "wait")]
    client_poll: Option<Duration>,
    /// Do not wait for this consumer group. May be repeated
    #[arg(long, value_name = "GROUP", requires = "wait")]
    ignore_group: Vec<String>,
    /// Remove the broker from clients' routes, so that consumers stop reading from it too. This has
    /// risks: mqadmin does not show the broker's backlog, open transactions can be lost, and old
    /// broadcasting consumers skip messages
    #[arg(long)]
    hide: bool,
    /// Override the safety checks. Drain even if a topic would lose its last writable queue, if no
    /// NameServer can list the broker's topics, or if the broker is unknown
    #[arg(long)]
    force: bool,
    /// List the drained brokers, and change nothing. Exits with 1 if the given NameServers have
    /// different lists
    #[arg(long, value_name = "HOST:PORT", num_args = 0..)]
    #[arg(conflicts_with_all = ["broker", "wait", "timeout", "client_poll", "ignore_group", "hide", "force"])]
    list: Option<Vec<String>>,
}

/// Builds the argument parser. `--json` is added here, because a new field in the public `Command` enum would
/// be a breaking change.
fn program() -> Command {
    let json = Arg::new(JSON)
        .long(JSON)
        .action(ArgAction::SetTrue)
        .help("Print the result as JSON, with complete lists");
    let add_json = |command: Command| match command.get_name() {
        "status" | "health" | "diff" | "why" => command.arg(&json),
        "drain" => command.arg(
            json.clone()
                .requires("list")
                .conflicts_with("broker")
                .help("With --list, print the result as JSON"),
        ),
        _ => command,
    };
    Operation::augment_subcommands(Cli::command())
        .mut_subcommands(|command| add_json(command).mut_subcommands(add_json))
}

fn output_format(matches: &ArgMatches) -> Format {
    match (matches.subcommand(), matches.try_get_one(JSON)) {
        (Some((_, inner)), _) => output_format(inner),
        (None, Ok(Some(true))) => Format::Json,
        (None, _) => Format::Text,
    }
}

pub(super) fn parse(
    args: impl Iterator<Item = OsString>,
) -> Result<(Cli, Option<Operation>), clap::Error> {
    let mut program = program();
    let mut matches = program.try_get_matches_from_mut(args)?;
    let format = output_format(&matches);
    let mut operation = None;
    if matches
        .subcommand_name()
        .is_some_and(Operation::has_subcommand)
    {
        operation = Some(Operation::from_arg_matches(&matches)?);
        matches.remove_subcommand();
    }
    let mut options = Cli::from_arg_matches(&matches)?;
    options.format = format;
    operation.take_if(
        |operation| matches!(operation, Operation::Controller(own) if own.merge_into(&mut options)),
    );
    if matches!(operation, None | Some(Operation::Status(_))) || options.is_controller {
        super::controller::args::add_operator_variables(&mut options);
    }
    Ok((options.check_extra_args(&mut program)?, operation))
}

impl Operation {
    /// Runs the subcommand, and returns its exit code.
    pub(super) fn run(
        &self,
        options: &Cli,
        read_settings: impl Fn() -> Result<Review, Vec<String>>,
    ) -> Result<i32, Vec<String>> {
        match self {
            Self::Status(status) => {
                let review = read_settings()?;
                let addresses =
                    or_local(&status.servers, options.namesrv_addr.as_deref(), &review)?;
                let (servers, identity) =
                    servers_and_identity(&addresses, options, review.clone())?;
                Ok(status.run(&servers, &review.into_settings()?, &identity, options))
            }
            Self::Drain(drain) => drain.run(options, read_settings()?),
            Self::Controller(controller) => controller.run(options, read_settings()?),
            Self::Undrain { target } => {
                let (servers, identity) =
                    servers_and_identity(&target.servers, options, read_settings()?)?;
                let spec = DrainSpec {
                    drained_together: &[],
                    broker: &target.broker,
                    drain: None,
                    force: false,
                    wait: None,
                };
                Ok(drain::run(
                    spec,
                    &servers,
                    &identity,
                    &SettingsArgs::of(options),
                ))
            }
            Self::Why {
                topic,
                zone,
                probe,
                addresses,
            } => why::run(
                topic,
                zone.as_deref(),
                *probe,
                addresses,
                options,
                read_settings()?,
            ),
            Self::Forget { broker, more } => {
                let (brokers, servers) = forget::split_arguments(broker, more);
                let (servers, identity) =
                    servers_and_identity(&servers, options, read_settings()?)?;
                Ok(forget::run(&brokers, &servers, &identity))
            }
            Self::Completion { shell } => {
                // Generate the script into a buffer, because `clap_complete` panics if it writes to a closed
                // pipe.
                let mut script = Vec::new();
                clap_complete::generate(*shell, &mut program(), "namesrv", &mut script);
                say(String::from_utf8_lossy(&script).trim_end());
                Ok(DONE)
            }
        }
    }
}

impl DrainOptions {
    fn run(&self, options: &Cli, review: Review) -> Result<i32, Vec<String>> {
        let Some(broker) = &self.broker else {
            let addresses = or_local(
                self.list.as_deref().unwrap_or_default(),
                options.namesrv_addr.as_deref(),
                &review,
            )?;
            let (servers, identity) = servers_and_identity(&addresses, options, review)?;
            return Ok(output::print(
                &DrainList::read(&servers, &identity),
                options.format,
            ));
        };
        let (servers, identity) = servers_and_identity(&self.servers, options, review)?;
        let spec = DrainSpec {
            drained_together: &[],
            broker,
            drain: Some(match self.hide {
                true => Drain::Hidden,
                false => Drain::ReadOnly,
            }),
            force: self.force,
            wait: self.wait.then_some(Wait {
                client_poll: self.client_poll,
                timeout: self.timeout,
                ignored_groups: &self.ignore_group,
            }),
        };
        Ok(drain::run(
            spec,
            &servers,
            &identity,
            &SettingsArgs::of(options),
        ))
    }
}

/// Returns the NameServer addresses, and the credentials for them (TLS settings and account).
fn servers_and_identity(
    addresses: &[String],
    options: &Cli,
    review: Review,
) -> Result<(Vec<String>, Identity), Vec<String>> {
    if options.check || options.print {
        let problem = "nothing was changed: --check and -p cannot try this command out";
        return Err(vec![problem.to_owned()]);
    }
    let settings = review.with_credentials().into_settings()?;
    let servers = options.servers(addresses, &settings).map_err(|e| vec![e])?;
    if servers.is_empty() {
        let problem = "name all NameServers at the end, as host:port, or set NAMESRV_ADDR";
        return Err(vec![problem.to_owned()]);
    }
    let identity = Identity::of_admin(&settings).map_err(|problem| vec![problem])?;
    print_account(&identity);
    Ok((servers, identity))
}
