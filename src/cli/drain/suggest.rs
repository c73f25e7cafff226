//! Builds the commands that `drain`, `undrain` and `controller switch` suggest to an operator.

use crate::cli::args::Cli;
use crate::server::process::escape::shell_word;
use crate::settings::keys::is_secret;

/// The `-c` and `-D` arguments of the present command, with secrets redacted.
#[derive(Clone, Default)]
pub(crate) struct SettingsArgs(Vec<String>);

impl SettingsArgs {
    pub(crate) fn of(options: &Cli) -> Self {
        let file = (options.config_file.iter()).flat_map(|file| ["-c".to_owned(), file.clone()]);
        let defines = options
            .defines
            .iter()
            .map(|(key, value)| format!("-D{key}={}", if is_secret(key) { "..." } else { value }));
        Self(file.chain(defines).collect())
    }

    /// Returns a shell command that runs `namesrv` with `words` against `servers`, and with these settings.
    pub(crate) fn command(&self, words: &[&str], servers: &[String]) -> String {
        let rest = servers.iter().chain(&self.0).map(String::as_str);
        let words = words.iter().copied().chain(rest).map(shell_word);
        format!("namesrv {}", Vec::from_iter(words).join(" "))
    }
}
