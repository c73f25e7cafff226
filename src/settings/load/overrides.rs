//! Lines that override others: repeated keys, and the TLS file. None of them may take protection away.

use std::collections::BTreeMap;
use std::mem::discriminant;

use super::{Finding, Loaded, Origin, SourceEntry};
use crate::collect::CollectTree as _;
use crate::settings::keys;
use crate::settings::protection::tls::{self, Side};
use crate::settings::protection::{is_protective, losses};
use crate::settings::values::TlsMode;

/// The entries of one or more sources.
pub(super) struct Entries {
    pub(super) counting: Vec<SourceEntry>,
    /// Protective lines that a later line of the same file overrides.
    repeated: Vec<SourceEntry>,
}

impl Loaded {
    /// Keeps the last entry of each key, and warns about the others. Unknown keys all stay, because
    /// each of their lines may be meant to protect.
    pub(super) fn last_of_each(&mut self, given: Vec<SourceEntry>) -> Entries {
        let last: BTreeMap<String, (usize, Origin)> = given
            .iter()
            .enumerate()
            .map(|(index, entry)| (entry.key.clone(), (index, entry.origin)))
            .collect_tree();
        let (mut counting, mut repeated) = (Vec::new(), Vec::new());
        for (index, entry) in given.into_iter().enumerate() {
            let (last_index, later) = last[&entry.key];
            if last_index == index || keys::find(&entry.key).is_none() {
                counting.push(entry);
                continue;
            }
            let text = format!("{} is ignored, because {later} sets it again", entry.key);
            self.warn(entry.origin, text);
            // Overriding is the purpose of the command line.
            let is_same_file =
                later != Origin::CommandLine && discriminant(&later) == discriminant(&entry.origin);
            if is_same_file && is_protective(&entry.key) {
                repeated.push(entry);
            }
        }
        Entries { counting, repeated }
    }

    /// Refuses each line that weakens an earlier line of its file. Call this once all values are stored,
    /// because other keys decide what a value protects.
    pub(super) fn refuse_weaker_repeats(&mut self, entries: &Entries) {
        for earlier in &entries.repeated {
            let later = entries.counting.iter().find(|it| it.key == earlier.key);
            let Some((key, later)) = keys::find(&earlier.key).zip(later) else {
                continue;
            };
            let with = |entry: &SourceEntry| {
                let mut settings = self.settings.clone();
                key.set(&mut settings, &entry.value).map(|()| settings)
            };
            let is_weaker = match (with(earlier), with(later)) {
                (Some(before), Some(after)) => !losses(&before, &after).is_empty(),
                // An invalid value cannot be compared, but the default protects nothing.
                (None, Some(after)) => key.value(&after) == key.default(&after.surroundings),
                // The later line is refused for its value.
                (_, None) => false,
            };
            if is_weaker {
                let text = format!(
                    "{} overrides the more protective value of {}; remove one of both lines",
                    key.name, earlier.origin
                );
                self.refuse(later.origin, text);
            }
        }
    }

    /// Stores one value from the TLS file.
    pub(super) fn apply_tls(&mut self, given: &SourceEntry) {
        const ELSEWHERE: [&str; 3] = ["tls.server.mode", "tls.enable", "tls.config.file"];
        let Some(key) = keys::find(&given.key) else {
            return self.unknown(given);
        };
        if key.name.starts_with("tls.") && !ELSEWHERE.contains(&key.name) {
            let before = self.settings.clone();
            self.set(key, given);
            if before.is_written(key.name) && !losses(&before, &self.settings).is_empty() {
                self.refuse(given.origin, format!(
                    "{} overrides the more protective value {} of the -c file or the command line; remove one of both",
                    key.name, key.shown_value(&before)));
            }
            return;
        }
        let mut meant = self.settings.clone();
        let is_valid = key.set(&mut meant, &given.value).is_some();
        // Brokers and clients often share this file, and `tls.enable` is about their connections.
        meant.use_tls = self.settings.use_tls;
        let would_protect = match key.name {
            name if !given.is_readable => is_protective(name),
            "tls.server.mode" => {
                self.settings.tls.mode != TlsMode::Enforcing
                    && given.value.eq_ignore_ascii_case("enforcing")
            }
            name => is_protective(name) && !is_valid || !losses(&meant, &self.settings).is_empty(),
        };
        if would_protect {
            self.refuse(given.origin, format!(
                "{} has no effect in this file, as in Java; move it to the -c file, or remove it", key.name));
        } else {
            self.misplaced(given);
        }
    }

    /// Java does not trim the values of the TLS file, so blanks or a comment change their meaning. RocketMQ's
    /// TLS guide has such a line. Java reads no TLS key from the `-c` file, where this is only a warning.
    pub(super) fn compare_with_java(&mut self, given: &SourceEntry) {
        let Some((key, switch)) = keys::find(&given.key).zip(tls::switch_of(&given.key)) else {
            return;
        };
        let ours = key.shown_value(&self.settings);
        let is_padded = given.whole != given.value && given.value.eq_ignore_ascii_case(&ours);
        let Some(java) = switch.java_fallback.filter(|it| is_padded && *it != ours) else {
            return;
        };
        let name = key.name;
        let finding = Finding {
            origin: Some(given.origin),
            text: format!(
                "{name} ends with blanks or a comment, so Java reads it as {java}, but this server as \
                 {ours}; write {name}={java} or {name}={ours}, with nothing behind the value"
            ),
        };
        let decides = |side| {
            matches!(given.origin, Origin::TlsFile(_))
                && switch.sides.contains(&side)
                && self.settings.has_tls(side)
        };
        let (decides_incoming, decides_outgoing) =
            (decides(Side::Incoming), decides(Side::Outgoing));
        if decides_incoming || decides_outgoing && self.settings.opens_connections() {
            return self.problems.push(finding);
        }
        if decides_outgoing {
            self.command_problems.push(finding.clone());
        }
        self.warnings.push(finding);
    }
}
