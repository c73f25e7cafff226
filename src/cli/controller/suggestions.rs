//! Completes the commands that messages suggest, so that they reach the same controllers.

use crate::cli::args::Cli;
use crate::server::process::escape::shell_word;
use crate::settings::keys::is_secret;

/// Appends the present `-c`, `-D` and `-n` to each `namesrv` command that `text` has in backticks.
pub(super) fn complete(text: &str, options: &Cli) -> String {
    let mut flags = String::new();
    for (flag, value) in [("-c", &options.config_file), ("-n", &options.namesrv_addr)] {
        flags.extend(
            value
                .iter()
                .map(|value| format!(" {flag} {}", shell_word(value))),
        );
    }
    for (key, value) in &options.defines {
        let value = if is_secret(key) { "***" } else { value };
        flags += &format!(" -D{}", shell_word(&format!("{key}={value}")));
    }
    let parts = text.split('`').enumerate().map(|(index, part)| {
        match index % 2 == 1 && part.starts_with("namesrv ") {
            true => format!("{part}{flags}"),
            false => part.to_owned(),
        }
    });
    Vec::from_iter(parts).join("`")
}
