//! The text, the JSON and the exit code of `namesrv status`.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::cluster::Cluster;
use super::sections::{Entry, add_section, group_equal, prefix};
use crate::cli::controller::status::Node;
use crate::cli::drain::list;
use crate::cli::output::{DONE, Line, NO_RESPONSE, PROBLEM, Report};
use crate::cli::probe;
use crate::diagnosis::checks::finding::{Finding, Findings};
use crate::diagnosis::checks::table::{SERVERS_DISAGREE, Severity};
use crate::diagnosis::phrases::{count, time};
use crate::diagnosis::report::ServerStatus;
use crate::server::remote::controller::is_java_error;

const HEADER: [&str; 7] = [
    "NAMESERVER",
    "VERSION",
    "READY",
    "BROKERS",
    "TOPICS",
    "CLIENTS",
    "MEMORY",
];

/// The state of a cluster, with the failed checks of all its servers.
pub(super) struct Verdict<'a> {
    cluster: Cluster<'a>,
    pub(super) findings: Findings,
    ignored_codes: &'a [String],
    /// Points to `namesrv incidents` if an outage has ended within the last day.
    last_outage: Option<String>,
}

impl<'a> Verdict<'a> {
    /// Notices with one of `failing_codes` become problems. `complete` adds the present options to the
    /// commands that a text suggests.
    pub(super) fn new(
        mut cluster: Cluster<'a>,
        ignored_codes: &'a [String],
        failing_codes: &[String],
        complete: impl Fn(&str) -> String,
    ) -> Self {
        let of_controllers = cluster.controller_problems.iter().map(|it| Finding {
            text: complete(&it.text),
            ..it.clone()
        });
        let of_servers = merge_checks(&cluster);
        let mut findings = Findings(of_controllers.chain(of_servers).collect());
        if let items @ 1.. = cluster.disagreements.len() {
            let text = format!(
                "The servers disagree about {}.",
                count(items, "item", "items")
            );
            findings.add(SERVERS_DISAGREE, [text]);
        }
        if let Some(probe) = &mut cluster.probe {
            probe.escalate_followers(&mut findings);
            findings.0.append(&mut probe.findings.0);
        }
        for finding in &mut findings.0 {
            if has_code(finding, failing_codes) {
                finding.severity = Severity::Problem;
            }
            finding.remedy = complete(&finding.remedy);
        }
        let ends = cluster
            .responses()
            .map(|(_, it)| it.status.last_outage_ended);
        let last_outage = ends.flatten().max().map(|ended| {
            let ended = time(ended);
            complete(&format!(
                "An outage ended at {ended}. `namesrv incidents` lists the last day."
            ))
        });
        Self {
            last_outage,
            cluster,
            findings,
            ignored_codes,
        }
    }

    pub(super) fn is_ignored(&self, finding: &Finding) -> bool {
        has_code(finding, self.ignored_codes)
    }

    fn failures(&self) -> impl Iterator<Item = String> {
        let servers = self.cluster.servers.iter();
        servers.filter_map(|(address, server)| {
            Some(format!(
                "{address} cannot be read: {}",
                server.as_ref().err()?
            ))
        })
    }

    /// One line for each reason why the exit code is not 0.
    pub(super) fn pending(&self) -> BTreeSet<Entry> {
        let is_down = |node: &&Node| node.summary.as_ref().is_err_and(|it| !is_java_error(it));
        let controllers = self.cluster.controllers.iter().filter(is_down);
        let problems = self.findings.of(Severity::Problem);
        self.failures()
            .chain(controllers.map(Node::to_string))
            .map(Entry::plain)
            .chain(problems.filter(|it| !self.is_ignored(it)).map(Entry::of))
            .collect()
    }

    /// The last line, if the exit code is 0.
    fn conclusion(&self) -> &'static str {
        if self
            .cluster
            .responses()
            .all(|(_, server)| server.info.brokers.is_empty())
        {
            "The servers respond, but no broker has registered."
        } else if self.findings.of(Severity::Problem).next().is_some() {
            "There are only ignored problems."
        } else {
            "All is well."
        }
    }
}

impl Report for Verdict<'_> {
    fn text(&self) -> Vec<Line> {
        let cluster = &self.cluster;
        let mut lines = table(cluster);
        let mut add = |title, section| add_section(&mut lines, title, section);
        let controllers = cluster.controllers.iter().map(Node::to_string);
        add("Controllers", controllers.map(Entry::plain).collect());
        let disagreements = cluster.disagreements.iter().map(|((kind, name), values)| {
            let values = values.iter().map(|(address, value)| {
                format!("{} on {address}", value.as_deref().unwrap_or("missing"))
            });
            Entry {
                kind: kind.to_string(),
                text: format!("{kind} {name}: {}", Vec::from_iter(values).join("; ")),
            }
        });
        add(
            "Disagreements (namesrv diff has the details)",
            disagreements.collect(),
        );
        let (ignored, problems): (Vec<_>, Vec<_>) = self
            .findings
            .of(Severity::Problem)
            .partition(|it| self.is_ignored(it));
        let notices = self.findings.of(Severity::Notice);
        add("Notices", notices.map(Entry::of).collect());
        add(
            "Ignored problems",
            ignored.into_iter().map(Entry::of).collect(),
        );
        let failures = self.failures().map(Entry::plain);
        let entries = failures.chain(problems.iter().copied().map(Entry::of));
        add("Problems", entries.collect());
        add("Remedies", Entry::remedies(problems));
        if let Some(drains) = list::summary(cluster.responses().flat_map(|(_, it)| &it.drains)) {
            lines.extend([String::new(), format!("Drains: {drains}")]);
        }
        lines.push(String::new());
        lines.extend(self.last_outage.clone());
        lines.push(probe::coverage(cluster.probe.as_ref()));
        if self.exit_code() == DONE {
            lines.push(self.conclusion().to_owned());
        }
        lines.into_iter().map(Line::Stdout).collect()
    }

    fn json(&self) -> Value {
        let servers = self
            .cluster
            .servers
            .iter()
            .map(|(address, server)| match server {
                Ok(server) => {
                    let mut entry = json!(server.status);
                    entry["address"] = json!(address);
                    entry["drains"] = json!(server.drains);
                    entry
                }
                Err(error) => json!({"address": address, "error": error.to_string()}),
            });
        let disagreements = self.cluster.disagreements.iter();
        let disagreements = disagreements
            .map(|((kind, name), values)| json!({"kind": kind, "name": name, "values": values}));
        let checks = self.findings.0.iter().map(|finding| {
            let mut entry = json!(finding);
            entry["isIgnored"] = json!(self.is_ignored(finding));
            entry
        });
        // Disagreements have their own field.
        let problems = self
            .findings
            .of(Severity::Problem)
            .filter(|it| it.code != SERVERS_DISAGREE.code);
        json!({
            "isHealthy": self.exit_code() == DONE,
            "servers": Vec::from_iter(servers),
            "controllers": Vec::from_iter(self.cluster.controllers.iter().map(Node::json)),
            "disagreements": Vec::from_iter(disagreements),
            "checks": Vec::from_iter(checks),
            "probedBrokers": self.cluster.probe.as_ref().map(|probe| probe.brokers),
            "problems": Vec::from_iter(self.failures().chain(problems.map(|it| it.text.clone()))),
        })
    }

    fn exit_code(&self) -> i32 {
        let is_healthy = self
            .findings
            .of(Severity::Problem)
            .all(|it| self.is_ignored(it));
        match (self.cluster.has_all_responses(), is_healthy) {
            (false, _) => NO_RESPONSE,
            (true, false) => PROBLEM,
            (true, true) => DONE,
        }
    }
}

fn has_code(finding: &Finding, codes: &[String]) -> bool {
    codes
        .iter()
        .any(|code| code.eq_ignore_ascii_case(&finding.code))
}

/// Merges the findings of all servers, without duplicates. If only some servers report one, its text is
/// prefixed with their addresses.
fn merge_checks(cluster: &Cluster<'_>) -> Vec<Finding> {
    let items = cluster.responses().flat_map(|(address, server)| {
        let findings = server.status.checks.0.iter();
        findings.map(move |finding| (address, finding.clone()))
    });
    let label = |(addresses, mut finding): (Vec<&str>, Finding)| {
        (finding.text).insert_str(0, &prefix(&addresses, cluster.servers.len()));
        finding
    };
    group_equal(items, Finding::eq)
        .into_iter()
        .map(label)
        .collect()
}

fn table(cluster: &Cluster<'_>) -> Vec<String> {
    let unknown = ServerStatus::default();
    let mut rows = vec![HEADER.map(str::to_owned)];
    for (address, server) in &cluster.servers {
        rows.push(row(
            address,
            server.as_ref().map_or(&unknown, |server| &server.status),
        ));
    }
    let width = |column: usize| rows.iter().map(|row| row[column].len()).max().unwrap_or(0);
    let lines = rows.iter().map(|row| {
        let pad = |(column, cell): (usize, &String)| {
            cell.clone() + &" ".repeat(width(column) - cell.len())
        };
        let cells = Vec::from_iter(row.iter().enumerate().map(pad));
        cells.join("  ").trim_end().to_owned()
    });
    lines.collect()
}

fn row(address: &str, status: &ServerStatus) -> [String; HEADER.len()] {
    let memory = status
        .memory_bytes
        .map(|bytes| match status.memory_limit_bytes {
            Some(limit) => format!("{} of {} MiB", bytes >> 20, limit >> 20),
            None => format!("{} MiB", bytes >> 20),
        });
    [
        address.to_owned(),
        cell(status.version.as_ref()),
        cell(
            status
                .is_ready
                .map(|is_ready| if is_ready { "yes" } else { "no" }),
        ),
        cell(status.brokers),
        cell(status.topics),
        cell(status.clients),
        cell(memory),
    ]
}

fn cell(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}
