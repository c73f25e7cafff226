//! Builds the commands that messages suggest, so that they reach the same servers as the present one.

use crate::cli::args::Cli;
use crate::diagnosis::phrases::shell_word;
use crate::settings::keys::is_secret;

/// These commands change all NameServers, so they refuse to take the local one as their default.
const NEED_SERVERS: [&str; 3] = ["namesrv drain ", "namesrv forget ", "namesrv undrain "];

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

    /// Adds `servers` and these settings to each `namesrv` command that `text` has in backticks. Without servers,
    /// a command that needs them gets a placeholder.
    pub(crate) fn complete(&self, text: &str, servers: &[String]) -> String {
        let list = (!servers.is_empty()).then(|| ["-n".to_owned(), servers.join(";")]);
        let words = self.0.iter().chain(list.iter().flatten());
        let flags = String::from_iter(words.map(|word| format!(" {}", shell_word(word))));
        let parts = text.split('`').enumerate().map(|(index, part)| {
            if index % 2 == 0 || !part.starts_with("namesrv ") {
                part.to_owned()
            } else if servers.is_empty() && NEED_SERVERS.iter().any(|it| part.starts_with(it)) {
                format!("{part}{flags} -n ALL_NAMESERVERS")
            } else {
                format!("{part}{flags}")
            }
        });
        Vec::from_iter(parts).join("`")
    }

    /// Returns a shell command that runs `namesrv` with `words` against `servers`, and with these settings.
    pub(crate) fn command(&self, words: &[&str], servers: &[String]) -> String {
        let rest = servers.iter().chain(&self.0).map(String::as_str);
        let words = words.iter().copied().chain(rest).map(shell_word);
        format!("namesrv {}", Vec::from_iter(words).join(" "))
    }
}

/// [`SettingsArgs::complete`] for a command that takes its servers only from `-n`.
pub(super) fn complete(text: &str, options: &Cli) -> String {
    SettingsArgs::of(options).complete(text, options.namesrv_addr.as_slice())
}
