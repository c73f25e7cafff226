//! The command line: the options of Java's scripts, and our own.

use clap::Args;
use clap::error::ErrorKind;

use crate::cli::output::Format;
use crate::server::start::{Inputs, Review};
use crate::settings::controller::Program;
use crate::settings::keys::is_secret;
use crate::settings::protection::key_in_word;

#[derive(Debug, Args)]
pub(super) struct Cli {
    /// Properties file with the settings
    #[arg(short = 'c', long = "configFile", value_name = "FILE", global = true)]
    pub(super) config_file: Option<String>,

    /// Set a key of the properties file, or a JVM property that Java's NameServer reads
    #[arg(short = 'D', value_name = "KEY=VALUE", value_parser = define, global = true)]
    pub(super) defines: Vec<(String, String)>,

    /// Print all settings as Java does, and exit
    #[arg(short = 'p', long = "printConfigItem")]
    pub(super) print: bool,

    /// Check settings, files, port and machine, print the result, and exit without starting
    #[arg(long)]
    pub(super) check: bool,

    /// CPUs that serve connections: auto, all, a number of CPUs (4), or a list (0-3,5)
    #[arg(long, value_name = "CPUS")]
    cores: Option<String>,

    /// CPU for the writer thread, which updates the routing tables: auto, or a CPU number
    #[arg(long, value_name = "CPU")]
    writer_core: Option<String>,

    /// I/O backend: auto, io_uring, io_uring_readiness or epoll
    #[arg(long, value_name = "HOW")]
    io: Option<String>,

    /// Log file, or stderr
    #[arg(long, value_name = "FILE")]
    pub(super) log: Option<String>,

    /// Whether to run in controller mode. Set by the `controller` subcommand or by rocketmq-operator
    #[arg(skip)]
    pub(super) is_controller: bool,

    /// Output format: JSON if the subcommand was given `--json`
    #[arg(skip)]
    pub(super) format: Format,

    /// NameServer addresses for subcommands, as 'host:port;host:port'. Ignored when starting a server, as in
    /// Java
    #[arg(
        short = 'n',
        long = "namesrvAddr",
        value_name = "ADDRESSES",
        global = true
    )]
    pub(super) namesrv_addr: Option<String>,

    /// Ignored with a warning. Java ignores extra arguments, so many tutorials contain some
    #[arg(hide = true)]
    pub(super) extra_args: Vec<String>,

    /// Print the version
    #[arg(long, action = clap::ArgAction::Version)]
    version: Option<bool>,
}

impl Cli {
    /// Returns the settings given with `-D`, followed by those from options such as `--cores`. If a key
    /// occurs twice, the last value counts.
    pub(super) fn defines(&self) -> Vec<(String, String)> {
        let options = [
            ("namesrv.cores", &self.cores),
            ("namesrv.writerCore", &self.writer_core),
            ("namesrv.io", &self.io),
            ("namesrv.log", &self.log),
        ];
        let given = |(key, value): (&str, &Option<String>)| Some((key.to_owned(), value.clone()?));
        let options = options.into_iter().filter_map(given);
        // Drop the `sun.java.*` keys, which are not settings. Some health checks search `ps` for Java's class
        // names. The container image passes these keys only to satisfy such checks.
        let defines = self
            .defines
            .iter()
            .filter(|(key, _)| !key.starts_with("sun.java."));
        defines.cloned().chain(options).collect()
    }

    pub(super) fn inputs(&self) -> Inputs {
        Inputs {
            file: self.config_file.clone(),
            defines: self.defines(),
            program: match self.is_controller {
                true => Program::ControllerAlone,
                false => Program::NameServer,
            },
        }
    }

    pub(super) fn read_settings(&self) -> Result<Review, Vec<String>> {
        let inputs = self.inputs();
        Ok(inputs.settings(&inputs.read_file()?))
    }

    /// Rejects an extra argument that looks like a subcommand, a settings file or a security setting.
    pub(super) fn check_extra_args(self, program: &mut clap::Command) -> Result<Self, clap::Error> {
        // Detect a subcommand that `-n` has swallowed. In `-n $UNSET switch`, the shell drops the empty
        // variable, so `switch` becomes the value of `-n`.
        let mut servers = self.namesrv_addr.iter().flat_map(|list| list.split(';'));
        let swallowed = servers.find_map(|word| Some((word, nested_command(program, word, 0)?)));
        let mut words = self.extra_args.iter().map(String::as_str);
        let mistake = words.find_map(|word| Some((word, self.suggest(word, program)?)));
        let message = if let Some((word, suggestion)) = swallowed.or(mistake) {
            let word = self.redact(word);
            format!("unexpected argument {word}; did you mean '{suggestion}'?")
        } else if let Some(word) = self.extra_args.first().filter(|it| is_plain_word(it)) {
            // A later word may be the file of a redirection that no shell has interpreted.
            let word = self.redact(word);
            format!("{word} is not a command; to start a server, leave it out")
        } else {
            return Ok(self);
        };
        Err(program.error(ErrorKind::UnknownArgument, message))
    }

    fn suggest(&self, word: &str, program: &clap::Command) -> Option<String> {
        // Strip leading typographic dashes. Commands copied from web pages often have them instead of
        // hyphens.
        let name = word
            .trim_start_matches(['–', '—', '－', '−'])
            .to_lowercase();
        let is_near = |command: &&str| {
            let command = command.trim_start_matches('-');
            name.starts_with(command) && name.chars().all(|c| c.is_alphabetic() || c == '-')
                || strsim::osa_distance(&name, command) <= command.len() / 3
        };
        let commands = program.get_subcommands().map(clap::Command::get_name);
        if let Some(command) = commands.chain(["--check", "--version"]).find(is_near) {
            return Some(command.to_owned());
        }
        if let Some(command) = nested_command(program, &name, 1) {
            return Some(command);
        }
        // Catch a mistyped security setting. `word` may be the key without its `-D`. It may also be the
        // value, split off by a stray space: `-Dkey= value`.
        let mut empty = self.defines.iter().filter(|(_, value)| value.is_empty());
        if let Some(key) = key_in_word(word).or_else(|| empty.find_map(|(key, _)| key_in_word(key)))
        {
            return Some(format!("-D{key}=VALUE"));
        }
        let is_file = name == "c"
            || name.starts_with("configfile")
            || [".properties", ".conf", ".cfg"]
                .iter()
                .any(|end| name.ends_with(end));
        (is_file && self.config_file.is_none()).then(|| "-c FILE".to_owned())
    }

    /// Quotes an argument for an error or warning. Redacts the part after `=`, which may be a password.
    ///
    /// Redacts the whole argument if any `-D` sets a secret. The argument could be that secret, split off by
    /// a stray space: `-Dsecret= value`.
    fn redact(&self, word: &str) -> String {
        match word.split_once('=') {
            _ if self.defines.iter().any(|(key, _)| is_secret(key)) => "'***'".to_owned(),
            Some((key, _)) => format!("'{}=...'", key.escape_debug()),
            None => format!("'{}'", word.escape_debug()),
        }
    }

    pub(super) fn warnings(&self) -> impl Iterator<Item = String> {
        self.extra_args.iter().map(|word| {
            let hint = if word.contains('=') {
                "; a setting needs -D before it"
            } else {
                ""
            };
            format!(
                "the argument {} is ignored, as by Java{hint}",
                self.redact(word)
            )
        })
    }
}

/// Whether `word` could be the name of a subcommand.
pub(super) fn is_plain_word(word: &str) -> bool {
    !word.is_empty() && word.chars().all(|c| c.is_alphabetic() || "-_".contains(c))
}

/// The full name of a second-level subcommand, such as `controller switch` for `switch`.
fn nested_command(program: &clap::Command, word: &str, max_typos: usize) -> Option<String> {
    program.get_subcommands().find_map(|parent| {
        let mut names = parent.get_subcommands().map(clap::Command::get_name);
        let name = names.find(|name| strsim::osa_distance(word, name) <= max_typos)?;
        Some(format!("{} {name}", parent.get_name()))
    })
}

fn define(text: &str) -> Result<(String, String), &'static str> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err("a key and a value are needed: -Dkey=value"),
    }
}
