//! Reads result files of every released version.

use std::collections::BTreeMap;
use std::error::Error;
use std::path::Path;

use namesrv::settings::text::decode_strictly;
use serde::Deserialize;
use serde_json::{Value, from_value, json};

use crate::host::read_text;
use crate::judge::verdict::Verdict;
use crate::options::{ExtraOptions, Options};
use crate::report::first_names::{self, MILESTONES};
use crate::report::record::Record;
use crate::report::result::{
    Disturbance, FORMAT, Quantiles, Requests, RunResult, Second, ServerUse, VERSION,
};
use crate::units::{MILLISECOND, round};

type Parsed<T> = Result<T, Box<dyn Error>>;

impl RunResult {
    /// Reads a result file.
    ///
    /// # Errors
    /// The text is not a result file, or has a newer format.
    pub fn parse(text: &str) -> Result<Self, String> {
        Ok(parse(text).map_err(|error| error.to_string())?.result)
    }

    /// Returns a warning if this result was converted from an older file format. The warning explains which
    /// figures were computed differently.
    pub fn caveat(&self) -> Option<String> {
        Some(match self.upgraded_from? {
            1 => "a result of version 1: no figure leaves requests out, but its verdict did not cover \
                  latencies, and it has no answers.slow_share".to_owned(),
            version => format!(
                "a result of version {version}: its verdict, answers.slow_share, disturbance.*, the \
                 medians of each second and the curves leave out {:.1} % of the requests; the \
                 latencies in requests.* are those of all requests",
                self.answers.set_aside_share * 100.0
            ),
        })
    }
}

impl Record {
    pub(crate) fn read(path: &Path) -> Result<Self, String> {
        let record = parse(&read_text(path, decode_strictly)?);
        record.map_err(|error| format!("{}: {error}", path.display()))
    }
}

fn parse(text: &str) -> Parsed<Record> {
    let file: &Value = &serde_json::from_str(text)?;
    let extra: Option<_> = field(file, "/extra_options")?;
    let of_older_file = ExtraOptions {
        overload: field(file, "/overload/wanted_multiple")?,
        route_width: field(file, "/route_width")?,
        ..ExtraOptions::default()
    };
    Ok(Record {
        limits: field(file, "/limits")?,
        checked: field::<Option<_>>(file, "/checked")?.unwrap_or_default(),
        engine: field(file, "/engine")?,
        lacks_timestamps: !file["lag"]["unstamped_share"].is_number(),
        may_lack_options: extra.is_none(),
        ..Record::new(result(file)?, &extra.unwrap_or(of_older_file))
    })
}

fn result(file: &Value) -> Parsed<RunResult> {
    if file["format"] != FORMAT {
        return Err("this is not the result of a run: `loadgen --json FILE` writes one".into());
    }
    let version: u32 = field(file, "/version")?;
    let result = match version {
        VERSION => return Ok(RunResult::deserialize(file)?),
        1 => from_version_1(file)?,
        3 => from_version_3(RunResult::deserialize(file)?),
        _ => {
            return Err(format!(
                "this loadgen reads results of the versions 1, 3 and {VERSION}, not {version}"
            )
            .into());
        }
    };
    Ok(RunResult {
        format: FORMAT.to_owned(),
        version: VERSION,
        upgraded_from: Some(version),
        ..result
    })
}

fn field<'a, T: Deserialize<'a>>(value: &'a Value, pointer: &str) -> Parsed<T> {
    let found = T::deserialize(value.pointer(pointer).unwrap_or(&Value::Null));
    Ok(found.map_err(|error| format!("{pointer}: {error}"))?)
}

/// Converts a result from format version 3. There, `latency` and `p99_us` excluded requests delayed by
/// machine stalls. The current format includes them, so the old values move to the `without_stalls` fields.
fn from_version_3(mut result: RunResult) -> RunResult {
    for requests in result.requests.values_mut() {
        requests.without_stalls =
            std::mem::replace(&mut requests.latency, requests.with_stalls.clone());
    }
    for second in &mut result.seconds {
        second.without_stalls_p99_us =
            std::mem::replace(&mut second.p99_us, second.with_stalls_p99_us);
    }
    set_unread_share(&mut result);
    result
}

fn set_unread_share(RunResult { answers, .. }: &mut RunResult) {
    let all = answers.read + answers.equal_to_read + answers.unread;
    answers.unread_share = round(answers.unread as f64 / all.max(1) as f64);
}

fn from_version_1(file: &Value) -> Parsed<RunResult> {
    let options = options_of_version_1(field(file, "/provenance/flags")?)?;
    let host = |key: &str| {
        file["provenance"]["host"][key]
            .as_str()
            .unwrap_or("unknown")
    };
    let began_ms: u64 = field(file, "/provenance/began_unix_ms")?;
    let mut result = RunResult {
        tool: field(file, "/provenance/tool")?,
        host: format!(
            "{} x {}, Linux {}",
            host("cpus"),
            host("cpu"),
            host("kernel")
        ),
        finished_unix_s: (began_ms + (options.warmup.0 + options.duration.0) / MILLISECOND) / 1000,
        verdict: match field(file, "/verdict")? {
            "server-saturated" => Verdict::Saturated,
            "tool-late" => Verdict::Unclear,
            _ => field(file, "/verdict")?,
        },
        exit_code: field(file, "/exit_code")?,
        reasons: field(file, "/reasons")?,
        examples: field(file, "/findings")?,
        disturbance: disturbance_of_version_1(&file["storm"])?,
        options,
        ..RunResult::default()
    };
    for old in field::<Vec<Value>>(file, "/ops")? {
        let op = first_names::op(field(&old, "/name")?).ok_or("/ops: unknown kind of request")?;
        result
            .requests
            .insert(op, requests_of_version_1(&old, &result.options)?);
    }
    for (name, count) in field::<BTreeMap<String, u64>>(file, "/faults")? {
        result
            .faults
            .insert(from_value(json!(name.replace('-', "_")))?, count);
    }
    for (_, name, milestone) in MILESTONES {
        let times: Option<Quantiles> = field(file, &format!("/clocks/{name}"))?;
        result
            .milestones
            .extend(times.map(|times| (milestone, times)));
    }
    let seconds = field::<Vec<Second>>(file, "/series")?.into_iter();
    let measured = seconds.filter(|second| second.at_s > -0.5);
    result.seconds.extend(measured.map(|second| Second {
        at_s: second.at_s.round(),
        with_stalls_p99_us: second.p99_us,
        ..second
    }));
    if !file["server"].is_null() {
        result.server = Some(ServerUse {
            cpu_s: field(file, "/server/cpu_s")?,
            cpu_per_request_us: field(file, "/server/cpu_us_per_request")?,
            memory_bytes: field(file, "/server/rss_bytes")?,
            peak_memory_bytes: field(file, "/server/rss_bytes")?,
        });
    }
    result.machine.tool_busy_share = field(file, "/tool/busy")?;
    let answers = &mut result.answers;
    answers.read = field(file, "/checks/in_full")?;
    answers.equal_to_read = field(file, "/checks/equal")?;
    answers.unread = field(file, "/checks/unread")?;
    answers.skipped_requests = field(file, "/tool/skipped")?;
    answers.closed_slow_readers = field(file, "/tool/slow_closed")?;
    set_unread_share(&mut result);
    Ok(result)
}

/// Parses the command-line flags stored in a version 1 result. Drops `--late-limit` and `--check-share`, so
/// that a new run does not inherit obsolete pass/fail rules.
fn options_of_version_1(flags: Vec<&str>) -> Parsed<Options> {
    Ok(Options {
        late_limit: None,
        check_share: None,
        ..Options::parse(flags)?
    })
}

fn requests_of_version_1(old: &Value, options: &Options) -> Parsed<Requests> {
    let times =
        |pointer: &str| field(old, pointer).map(|of: Quantiles| (of.count > 0).then_some(of));
    let answered: u64 = field(old, "/answered")?;
    Ok(Requests {
        sent: field(old, "/sent")?,
        answered,
        answered_per_s: round(answered as f64 * 1e9 / options.duration.0 as f64),
        latency: times("/service")?,
        with_stalls: times("/service")?,
        without_stalls: None,
        from_due: times("/response")?,
        send_delay_p99_us: field(old, "/own_delay/p99_us")?,
        curve: field(old, "/curve")?,
    })
}

fn disturbance_of_version_1(storm: &Value) -> Parsed<Option<Disturbance>> {
    let Some((from_s, until_s)) = field(storm, "/window_s")? else {
        return Ok(None);
    };
    Ok(Some(Disturbance {
        from_s,
        until_s,
        before: field(storm, "/before")?,
        during: field(storm, "/during")?,
        after: field(storm, "/after")?,
        recovery_us: storm["recovery_ms"].as_f64().map(|ms| ms * 1e3),
        p99_ratio: field(storm, "/collateral")?,
    }))
}
