//! The commands that an operator sends to running NameServers, beside those of [`Cli`]. They have an
//! enum of their own, because a further variant would break code that matches on the released one.

use std::ffi::OsString;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, CommandFactory, FromArgMatches, Subcommand};

use super::cli::Cli;
use super::inputs::Review;
use super::pages;
use crate::route::kv::drain::Drain;
use crate::server::commands::drain::{self, Order};
use crate::server::commands::why;
use crate::server::remote::client::Identity;
use crate::server::tls::client_tls;
use crate::settings::Settings;

#[derive(Debug, Subcommand)]
pub(super) enum Operation {
    /// Keep all queues of a broker read-only, until `undrain`. Exits with 1 if it refuses and
    /// changes nothing, and with 2 if a server could not be changed
    Drain {
        #[command(flatten)]
        target: Target,
        /// Leave the broker out of clients' routes. Its messages are then not consumed
        #[arg(long)]
        hide: bool,
        /// Drain even if a topic is left without a writable queue, or no server lists its topics or
        /// knows the broker
        #[arg(long)]
        force: bool,
    },

    /// Let producers send to a drained broker again. Exits like `drain`
    Undrain {
        #[command(flatten)]
        target: Target,
    },

    /// Explain why a topic has no route or no writable queue. Exits with 0 if its route is usable,
    /// with 1 if not, and with 2 if a server does not respond
    Why {
        topic: String,
        /// Explain the route that clients of this zone get
        #[arg(long)]
        zone: Option<String>,
        /// Addresses of status pages. By default those of the servers of -n, or that of the server
        /// with the same settings, or those of the servers of NAMESRV_ADDR
        #[arg(value_name = "HOST:PORT")]
        pages: Vec<String>,
    },
}

#[derive(Debug, Args)]
pub(super) struct Target {
    /// The brokerName of a master and its slaves
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    broker: String,
    /// Addresses of all NameServers. By default those of -n, or of NAMESRV_ADDR
    #[arg(value_name = "HOST:PORT")]
    servers: Vec<String>,
}

/// Reads the command line.
pub(super) fn parse(
    args: impl Iterator<Item = OsString>,
) -> Result<(Cli, Option<Operation>), clap::Error> {
    let mut matches = Operation::augment_subcommands(Cli::command()).try_get_matches_from(args)?;
    let mut operation = None;
    if matches
        .subcommand_name()
        .is_some_and(Operation::has_subcommand)
    {
        operation = Some(Operation::from_arg_matches(&matches)?);
        matches.remove_subcommand();
    }
    let options = Cli::from_arg_matches(&matches)?.check_spare_words()?;
    Ok((options, operation))
}

impl Operation {
    /// Returns the status of the process.
    pub(super) fn run(&self, options: &Cli, review: Review) -> Result<i32, Vec<String>> {
        match self {
            Self::Drain {
                target,
                hide,
                force,
            } => {
                let drain = if *hide {
                    Drain::Hidden
                } else {
                    Drain::ReadOnly
                };
                target.change(Some(drain), *force, options, review)
            }
            Self::Undrain { target } => target.change(None, false, options, review),
            Self::Why { topic, zone, pages } => {
                let settings = review.into_settings()?;
                let pages = pages::choose(pages, options, &settings).map_err(|e| vec![e])?;
                Ok(why::run(topic, zone.as_deref(), &pages, &settings))
            }
        }
    }
}

impl Target {
    /// The settings say how the servers are reached, with TLS and signatures.
    fn change(
        &self,
        drain: Option<Drain>,
        force: bool,
        options: &Cli,
        review: Review,
    ) -> Result<i32, Vec<String>> {
        if options.check || options.print {
            let problem = "nothing was changed: --check and -p cannot try this command out";
            return Err(vec![problem.to_owned()]);
        }
        let settings = review.with_credentials().into_settings()?;
        let servers = self.servers(options, &settings).map_err(|e| vec![e])?;
        let identity = Identity {
            tls: client_tls(&settings).map_err(|problem| vec![problem])?,
            account: settings.accounts.most(),
            own_addr: None,
        };
        let order = Order {
            broker: &self.broker,
            drain,
            force,
        };
        Ok(drain::run(order, &servers, &identity))
    }

    fn servers(&self, options: &Cli, settings: &Settings) -> Result<Vec<String>, String> {
        let all = options.servers(&self.servers, settings)?;
        if all.is_empty() {
            let problem =
                "name all NameServers after the broker, as host:port, or set NAMESRV_ADDR";
            return Err(problem.to_owned());
        }
        Ok(all)
    }
}
