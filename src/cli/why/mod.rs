//! `namesrv why`: prints why a topic has no route or no writable queue. Fetches the explanation from each
//! server, over the NameServer port or from the HTTP page `/why`.

mod answers;
mod brokers;
mod route;
mod sources;

use std::io;
use std::time::{Duration, Instant};

use chrono::Utc;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::addresses;
use super::context::{Checked, Context};
use super::drain::MAX_LISTED_NAMES;
use super::incidents::topic::last_incidents;
use super::output::{self, DONE, Format, Line, NO_RESPONSE, PROBLEM, Report, print_error};
use super::probe::{self, Probe, Targets};
use super::status::sections::{Entry, add_section};
use super::suggest::SettingsArgs;
use crate::diagnosis::checks::finding::{Finding, Findings};
use crate::diagnosis::checks::table::{self as check, Check, Severity};
use crate::diagnosis::phrases::shell_word;
use crate::diagnosis::report::ReportQuery;
use crate::diagnosis::why::sentence::{Dates, Sentence};
use crate::server::process::threads::on_each;
use crate::server::remote::client::Client;
use crate::server::remote::{kv, report};
use crate::settings::limits::MAX_FRAME_BYTES;
use answers::Answer;
use sources::{Source, is_web_address, page_of};

/// Timeout for the response of one server.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The remedies of these problems only point to this command.
const EXPLAINED: [&Check; 3] = [
    check::TOPIC_UNWRITABLE,
    check::TOPIC_PARTLY_WRITABLE,
    check::QUEUES_UNREAD,
];

#[derive(Debug, clap::Args)]
pub(super) struct WhyOptions {
    /// The name of the topic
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
}

#[derive(Serialize, Deserialize)]
struct Explanation {
    verdict: String,
    summary: String,
    reasons: Vec<String>,
    /// One entry for the summary, and one for each reason. Servers of 0.13.0 send none.
    #[serde(default, skip_serializing)]
    dates: Vec<Option<Dates>>,
    #[serde(default)]
    commands: Vec<String>,
    nearest: Vec<String>,
    #[serde(default)]
    checks: Findings,
    /// Whether an address from the arguments has turned out to be a NameServer, and no status page.
    #[serde(skip)]
    is_from_server: bool,
    /// All remaining fields of the server's response. Only `--json` prints them.
    #[serde(flatten)]
    details: Map<String, Value>,
}

impl Explanation {
    fn answer(&self) -> Answer {
        let mut dates = self.dates.iter().cloned();
        let mut sentence = |text: &String| Sentence {
            text: text.clone(),
            dates: dates.next().flatten(),
        };
        let (summary, mut details) = (sentence(&self.summary), Vec::new());
        if !self.nearest.is_empty() {
            details.push(format!("Similar names: {}", self.nearest.join(", ")).into());
        }
        details.extend(self.reasons.iter().map(sentence));
        details.extend(self.commands.iter().map(|it| format!("  {it}").into()));
        details.extend(self.addresses().map(Sentence::from));
        let problems = self.checks.of(Severity::Problem);
        let problems = problems.filter(|it| !EXPLAINED.iter().any(|check| it.is(check)));
        details.extend(
            Entry::remedies(problems)
                .into_iter()
                .map(|it| it.text.into()),
        );
        Answer { summary, details }
    }
}

struct Query<'a> {
    topic: &'a str,
    zone: Option<&'a str>,
    max_rows: usize,
    context: &'a Context<'a>,
}

/// Runs `namesrv why`, prints each server's explanation, and returns the exit code.
pub(super) fn run(why: &WhyOptions, context: &Context<'_>) -> Checked<i32> {
    let (options, sources) = (context.options, sources::choose(&why.addresses, context)?);
    if sources.is_empty() {
        print_error(
            "these settings have no status page (namesrv.adminAddress), so name the NameServers with -n",
        );
        return Ok(NO_RESPONSE);
    }
    let needs_all_rows = why.probe || options.format == Format::Json;
    let query = Query {
        topic: &why.topic,
        zone: why.zone.as_deref(),
        max_rows: if needs_all_rows {
            usize::MAX
        } else {
            MAX_LISTED_NAMES
        },
        context,
    };
    let mut responses = on_each(&sources, |source| (source.address(), query.send(source)));
    let servers = sources
        .iter()
        .zip(&responses)
        .filter(|(source, (_, response))| {
            matches!(source, Source::NameServer(_))
                || response.as_ref().is_ok_and(|it| it.is_from_server)
        });
    let servers = Vec::from_iter(servers.map(|(source, _)| source.address().to_owned()));
    let mut probe = None;
    if why.probe {
        let identity = context.admin()?;
        let (mut targets, local) = (Targets::default(), addresses::local(&context.settings));
        for (source, (address, response)) in sources.iter().zip(&responses) {
            let server = match source {
                Source::OwnPage(_) => Some(&*local),
                _ => servers.iter().any(|it| it == address).then_some(*address),
            };
            if let Ok(explanation) = response {
                explanation.add_targets(server, identity, &mut targets);
            }
        }
        probe = Some(Probe::run(&targets, identity));
    }
    for explanation in responses.iter_mut().flat_map(|(_, response)| response) {
        if let Some(probe) = &mut probe {
            probe.escalate_followers(&mut explanation.checks);
        }
        for finding in &mut explanation.checks.0 {
            finding.remedy = SettingsArgs::of(options).complete(&finding.remedy, &servers);
        }
        for command in explanation
            .commands
            .iter_mut()
            .filter(|_| !servers.is_empty())
        {
            *command = format!("{command} -n {}", shell_word(&servers.join(";")));
        }
    }
    let report = Explanations { responses, probe };
    Ok(output::print(&report, options.format))
}

struct Explanations<'a> {
    /// The address and the response of each server.
    responses: Vec<(&'a str, io::Result<Explanation>)>,
    probe: Option<Probe>,
}

impl Explanations<'_> {
    fn probe_findings(&self, severity: Severity) -> impl Iterator<Item = &Finding> {
        self.probe
            .iter()
            .flat_map(move |probe| probe.findings.of(severity))
    }

    /// Empty if the topic has no brokers.
    fn probe_lines(&self) -> Vec<String> {
        let mut explanations = self.responses.iter().flat_map(|(_, response)| response);
        if explanations.all(|it| it.groups().is_empty()) {
            return Vec::new();
        }
        let mut lines = vec![probe::coverage(self.probe.as_ref())];
        for (title, severity) in [
            ("Notices", Severity::Notice),
            ("Problems", Severity::Problem),
        ] {
            let findings = Vec::from_iter(self.probe_findings(severity).map(Entry::of));
            add_section(&mut lines, title, findings);
        }
        let remedies = Entry::remedies(self.probe_findings(Severity::Problem));
        add_section(&mut lines, "Remedies", remedies);
        lines
    }
}

impl Report for Explanations<'_> {
    fn text(&self) -> Vec<Line> {
        let (mut answers, mut lines) = (Vec::new(), Vec::new());
        for (address, response) in &self.responses {
            match response {
                Ok(explanation) => answers.push((*address, explanation.answer())),
                Err(error) => lines.push(Line::Stderr(format!("{address}: {error}"))),
            }
        }
        let merged = answers::merge(answers, self.responses.len()).into_iter();
        let pasts = self.responses.iter().map(|(address, response)| {
            let details = response.as_ref().ok().map(|it| &it.details);
            (*address, details.and_then(|it| it.get("incidents")))
        });
        let merged = merged.chain(last_incidents(pasts, Utc::now().timestamp_millis()));
        lines.extend(merged.chain(self.probe_lines()).map(Line::Stdout));
        lines
    }

    fn json(&self) -> Value {
        let servers = self.responses.iter().map(|(address, response)| {
            let mut entry = match response {
                Ok(explanation) => json!(explanation),
                Err(error) => json!({"error": error.to_string()}),
            };
            entry["address"] = json!(address);
            entry
        });
        json!({
            "servers": Vec::from_iter(servers),
            "probedBrokers": self.probe.as_ref().map(|probe| probe.brokers),
            "checks": self.probe.as_ref().map_or(&[][..], |probe| &probe.findings.0),
        })
    }

    fn exit_code(&self) -> i32 {
        let exit_codes = self.responses.iter().map(|(_, response)| match response {
            Ok(explanation) if explanation.verdict == "ok" => DONE,
            Ok(_) => PROBLEM,
            Err(_) => NO_RESPONSE,
        });
        let of_probe = self.probe_findings(Severity::Problem).map(|_| PROBLEM);
        exit_codes.chain(of_probe).fold(DONE, i32::max)
    }
}

impl Query<'_> {
    fn send(&self, source: &Source) -> io::Result<Explanation> {
        match source {
            Source::OwnPage(page) => self.send_to_page(page),
            Source::Argument(address) => match self.send_to_page(address) {
                // The peer closed the connection on our HTTP request, so this may be a NameServer port. Retry
                // with the RocketMQ protocol.
                Err(error)
                    if error.kind() == io::ErrorKind::ConnectionAborted
                        && !is_web_address(address) =>
                {
                    Ok(Explanation {
                        is_from_server: true,
                        ..self.send_to_server(address)?
                    })
                }
                response => response,
            },
            Source::NameServer(address) => self.send_to_server(address),
        }
    }

    /// Requests the explanation over the RocketMQ protocol. Falls back to HTTP on the default status port.
    /// The HTTP page needs no admin role.
    fn send_to_server(&self, address: &str) -> io::Result<Explanation> {
        let from_page = || self.send_to_page(&page_of(address)?).ok();
        let from_port = || {
            let identity = self.context.admin();
            let identity = identity.map_err(|problems| io::Error::other(problems.join("; ")))?;
            let mut client = Client::connect(address, Instant::now() + TIMEOUT, identity)?;
            let query = ReportQuery::Why {
                topic: self.topic.to_owned(),
                zone: self.zone.map(str::to_owned),
                limit: self.max_rows,
            };
            if kv::list(&mut client)?.has_inventory {
                return report::read(&mut client, &query);
            }
            client.until = Instant::now() + TIMEOUT;
            Ok(serde_json::from_value(route::explain(
                &mut client,
                self.topic,
                self.zone,
            )?)?)
        };
        from_port().or_else(|error| {
            let warn = |_: &_| {
                print_error(&format!(
                    "warning: {address}: {error}; using its status page instead"
                ))
            };
            from_page().inspect(warn).ok_or(error)
        })
    }

    fn send_to_page(&self, page: &str) -> io::Result<Explanation> {
        let config = ureq::Agent::config_builder()
            .timeout_global(Some(TIMEOUT))
            .http_status_as_error(false)
            .max_redirects(0)
            .proxy(None)
            .build();
        let address = page.trim_start_matches("http://").trim_end_matches('/');
        let request = ureq::Agent::from(config).get(format!("http://{address}/why"));
        let limit = self.max_rows.to_string();
        let query = [("topic", self.topic), ("limit", &limit)].into_iter();
        let request = request.query_pairs(query.chain(self.zone.map(|zone| ("zone", zone))));
        let mut response = request.call().map_err(page_error)?;
        let body = response
            .body_mut()
            .with_config()
            .limit(MAX_FRAME_BYTES as u64);
        let text = body.lossy_utf8(true).read_to_string().map_err(page_error)?;
        let reason = match (response.status().as_u16(), serde_json::from_str(&text)) {
            (200, Ok(explanation)) => return Ok(explanation),
            (200, Err(_)) => "this is no status page of namesrv",
            (404, _) => "it has no /why: this is namesrv.metricsAddress or another program",
            (code, _) => &format!("HTTP status {code}: {:.200}", text.trim_end()),
        };
        Err(io::Error::other(reason))
    }
}

/// Converts an HTTP client error into a user-facing `io::Error`. The kind is `ConnectionAborted` if the
/// server closed the connection.
fn page_error(error: ureq::Error) -> io::Error {
    if matches!(error, ureq::Error::Timeout(_)) {
        return io::Error::other(format!("no response within {} s", TIMEOUT.as_secs()));
    }
    let message = format!(
        "no response ({error}). Is the server running? Name the HOST:PORT of a NameServer, or of its \
         status page: namesrv.adminAddress, by default 127.0.0.1 and listenPort + 10"
    );
    let kind = match error.into_io().kind() {
        io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => {
            io::ErrorKind::ConnectionAborted
        }
        kind => kind,
    };
    io::Error::new(kind, message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::process::escape::printable;

    #[test]
    fn no_printed_remedy_points_back_to_this_command() {
        for check in check::all().filter(|it| it.severity == Severity::Problem) {
            let points_here = Finding::new(check, "").remedy.contains("`namesrv why");
            assert_eq!(points_here, EXPLAINED.contains(&check), "{}", check.code);
        }
    }

    #[test]
    fn names_cannot_control_the_terminal() {
        let name = "a\x1b[2J\n\u{202e}\"é中'";
        assert_eq!(printable(name), "a\\u{1b}[2J\\n\\u{202e}\"é中'");
    }
}
