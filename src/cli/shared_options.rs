//! `-c`, `-D` and `-n`, which count on both sides of a subcommand.

use std::iter;

use clap::{Arg, ArgMatches, Command};

use super::addresses::has_address;
use super::args::Cli;
use crate::settings::text::list_items;

/// Gives each subcommand its own copy of the global options. Of a global option, clap keeps only the values
/// that follow the last subcommand.
pub(super) fn distribute(program: Command) -> Command {
    fn add(command: Command, options: &[Arg]) -> Command {
        command.mut_subcommands(|inner| add(inner.args(options), options))
    }
    let global = program.get_arguments().filter(|arg| arg.is_global_set());
    // Help lists them after the command's own options.
    let options = Vec::from_iter(global.map(|arg| arg.clone().global(false).display_order(100)));
    add(program.mut_args(|arg| arg.global(false)), &options)
}

/// Puts the values from all parts of the command line into `options`.
pub(super) fn collect(matches: &ArgMatches, options: &mut Cli) -> Result<(), String> {
    let extra = options.extra_args.iter().filter(|word| has_address(word));
    // In `-n a:1 b:1 drain x`, the second server is an extra argument.
    let mut lists = Vec::from_iter(options.namesrv_addr.iter().chain(extra));
    for (name, inner) in iter::successors(matches.subcommand(), |(_, it)| it.subcommand()) {
        let defines = inner.get_many::<(String, String)>("defines");
        options
            .defines
            .extend(defines.into_iter().flatten().cloned());
        if let Some(file) = inner.get_one::<String>("config_file")
            && let Some(other) = options.config_file.replace(file.clone())
            && other != *file
        {
            return Err(format!(
                "-c names both {other:?} and {file:?}; give one file"
            ));
        }
        // The image's check appends `health` to the command line of a server, which ignores `-n`.
        if name == "health" {
            lists.clear();
        }
        lists.extend(inner.get_one::<String>("namesrv_addr"));
    }
    let mut lists = lists.into_iter();
    options.namesrv_addr = lists.next().cloned().map(|mut all| {
        for item in lists.flat_map(|list| list_items(list)) {
            if !list_items(&all).any(|known| known == item) {
                all = format!("{all};{item}");
            }
        }
        all
    });
    Ok(())
}
