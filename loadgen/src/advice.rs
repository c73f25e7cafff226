//! Builds the commands that loadgen advises. Each is the user's own command line with a few changes, so that it
//! loads the same server and writes the same files.

/// Separates an advice from its command. A line with it is never wrapped, so that the command is copied whole.
pub(crate) const BEFORE_COMMAND: &str = " with this command: ";

/// The command line of this process, in which each option of `changes` has its new value.
pub(crate) fn command_with(changes: &[(&str, String)]) -> String {
    changed(std::env::args(), changes)
}

fn changed(mut typed: impl Iterator<Item = String>, changes: &[(&str, String)]) -> String {
    let is_changed = |name: &str| changes.iter().any(|(option, _)| *option == name);
    let mut words = Vec::new();
    while let Some(word) = typed.next() {
        match word.split_once('=') {
            Some((name, _)) if is_changed(name) => {}
            None if is_changed(&word) => drop(typed.next()),
            _ => words.push(word),
        }
    }
    let added = changes.iter().flat_map(|(option, value)| [*option, value]);
    shlex::try_join(words.iter().map(String::as_str).chain(added)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_changed_options_differ_from_the_typed_command() {
        let typed =
            "bin/loadgen|--brokers|80|--server|a b|--clients=9|--json|run.json|--brokers=40";
        let changes = [
            ("--brokers", "20".to_owned()),
            ("--clients", "4".to_owned()),
        ];
        assert_eq!(
            changed(typed.split('|').map(str::to_owned), &changes),
            "bin/loadgen --server 'a b' --json run.json --brokers 20 --clients 4"
        );
    }
}
