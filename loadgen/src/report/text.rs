//! The result of a run as text.

use crate::advice::BEFORE_COMMAND;
use crate::console::{self, wrap};
use crate::judge::herd;
use crate::judge::measure::Milestone;
use crate::judge::verdict::Verdict;
use crate::judge::verdict::threshold::TITLES;
use crate::plan::request::Op;
use crate::report::result::{Quantiles, RunResult, Second};
use crate::report::sections::{Overload, Traffic};
use crate::units::{Time, count_text, latency_text, meaning, percent, seconds_text};

/// Width of the summary's first column, which holds a label such as `Machine` padded with spaces.
pub(crate) const LABEL_COLUMNS: usize = 13;

/// Formats the report that loadgen prints at the end of a run.
pub(crate) fn summary(result: &RunResult) -> String {
    if result.partial.is_some() && result.requests.is_empty() {
        return wrapped_verdict(result);
    }
    let mut lines = vec![
        requests(result),
        format!("Machine      {}", machine(result)),
        format!("Responses    {}", answers(result)),
        format!("Generator    {}", tool(result)),
        format!("Server       {}: {}", result.options.server, server(result)),
    ];
    let (held, skipped) = (&result.answers.held, result.answers.skipped_requests);
    if held.count + skipped > 0 {
        lines.push(format!(
            "Held back    {} requests waited unsent for the response to an earlier one: {} (median), {} \
             at most, which is part of their latency; {skipped} were never sent",
            held.count, us(held.p50_us), us(held.max_us)
        ));
    }
    for (milestone, of) in &result.milestones {
        let [p50, p99, max] = [of.p50_us, of.p99_us, of.max_us].map(us);
        let times = format!("{p50} (median), {p99} (p99), {max} (last of {})", of.count);
        let (event, watch) = (meaning(milestone), result.options.watch);
        let text = match milestone {
            Milestone::BrokerGone => {
                format!("{event} within {times}, polled every {watch} (--watch)")
            }
            Milestone::ChangeVisible if result.options.has_overload() => {
                format!("a new master is in its route after {times}")
            }
            _ => format!("{event} after {times}"),
        };
        lines.push(format!("Cluster      {text}"));
    }
    if let Some(of) = &result.disturbance {
        let [before, during, after] = [&of.before, &of.during, &of.after].map(p99);
        let (from, until) = (of.from_s, of.until_s);
        lines.push(format!(
            "Disturbance  from {from} s to {until} s; p99 of route reads: {before} before, {during} \
             during, {after} after"
        ));
    }
    lines.extend(result.engine.iter().map(|it| format!("Engine       {it}")));
    lines.extend(result.traffic.as_ref().map(Traffic::line));
    lines.extend(
        result
            .lag
            .iter()
            .map(|lag| format!("Lag          {}", lag.text())),
    );
    lines.extend(result.overload.iter().flat_map(Overload::lines));
    let titles = TITLES.map(str::to_owned);
    lines.extend([String::new(), threshold_line("threshold", titles)]);
    let rows = result.thresholds.iter();
    lines.extend(rows.map(|row| threshold_line(&row.name, row.cells())));
    wrap(&lines.join("\n"), LABEL_COLUMNS) + "\n" + &wrapped_verdict(result)
}

fn wrapped_verdict(result: &RunResult) -> String {
    let wrapped = |line: &str| match line.contains(BEFORE_COMMAND) {
        true => format!("{line}\n"),
        false => wrap(line, 4),
    };
    verdict(result).lines().map(wrapped).collect()
}

fn threshold_line(name: &str, [found, excluded, counted, limit, result]: [String; 5]) -> String {
    format!("{name:<57} {found:>19} {excluded:>9} {counted:>8} {limit:>8}  {result}")
}

/// Formats the verdict of a run, followed by its reasons.
pub(crate) fn verdict(result: &RunResult) -> String {
    format!("{}{}", result.verdict.text(), reasons(result))
}

pub(super) fn reasons(result: &RunResult) -> String {
    let partial = result.partial.map(|it| it.text(result.options.duration));
    let parts = [
        partial,
        correctness(result),
        route_reads(result),
        exclusions(result),
    ];
    let parts: Vec<String> = parts.into_iter().flatten().collect();
    let mut out = if parts.is_empty() {
        String::new()
    } else {
        format!(": {}", parts.join("; "))
    };
    let examples = result.examples.iter().take(10);
    let mut lines = Vec::from_iter(result.reasons.iter().chain(examples));
    // The cause and the remedy come last.
    lines.sort_by_key(|line| line.contains(BEFORE_COMMAND));
    for line in lines {
        out += &format!("\n  {}", console::without_controls(line));
    }
    out
}

fn correctness(result: &RunResult) -> Option<String> {
    let (unread, share) = (result.answers.unread, percent(result.answers.unread_share));
    match (result.verdict, unread) {
        (Verdict::Ok, 0) => Some("no response was wrong".to_owned()),
        (_, 0) => None,
        (Verdict::Ok, _) => Some(format!(
            "no checked response was wrong, but {unread} ({share}) were not checked"
        )),
        _ => Some(format!("{unread} responses ({share}) were not checked")),
    }
}

fn route_reads(result: &RunResult) -> Option<String> {
    let route = result.requests.get(&Op::Route)?;
    if result.options.closed {
        let per_s = count_text(route.answered_per_s);
        let mut text = format!("the server answered {per_s} route reads per second");
        if let Some(share) = result.server_busy_share() {
            text += &format!(" and was {} busy", percent(share));
        }
        if result.is_limited_by_tool() {
            text += "; loadgen limits the throughput";
        }
        return Some(text);
    }
    let all = route.latency.as_ref()?;
    let mut text = format!("99 % of all route reads took {} at most", p99(all));
    if let Some(without_stalls) = route
        .without_stalls
        .as_ref()
        .filter(|without_stalls| without_stalls.count < all.count)
    {
        text += &format!(" ({} without stalls)", p99(without_stalls));
    }
    Some(text)
}

/// Formats a line such as "2 % of all requests were slow (excluded: 1 % by stalls)". Excluded requests are
/// not blamed on the server. Returns `None` if none were excluded, and for closed-loop and overload runs.
fn exclusions(result: &RunResult) -> Option<String> {
    let of = &result.answers;
    let causes = [
        (of.slow_by_stalls_share, "by stalls"),
        (of.slow_by_tool_share, "by loadgen's lag"),
        (
            of.slow_in_mass_start_share,
            match herd::limit(&result.options) {
                Some(_) => "as part of a herd",
                None => "as part of a mass start",
            },
        ),
    ];
    let causes = causes.iter().filter(|(share, _)| *share > 0.0);
    let causes: Vec<String> = causes
        .map(|(share, cause)| format!("{} {cause}", percent(*share)))
        .collect();
    let slow = percent(of.slow_share);
    (!causes.is_empty() && !result.options.closed && !result.options.has_overload()).then(|| {
        format!(
            "{slow} of all requests were slow (excluded: {})",
            causes.join(", ")
        )
    })
}

fn us(us: u64) -> String {
    latency_text(us as f64)
}

fn p99(of: &Quantiles) -> String {
    match of.count {
        0 => "none".to_owned(),
        _ => us(of.p99_us),
    }
}

fn requests(result: &RunResult) -> String {
    let mut out = format!("{:<30}{:>10}{:>12}", "request (code)", "sent", "per second");
    for title in ["p50", "p90", "p99", "p99.9", "max"] {
        out += &format!("{title:>9}");
    }
    out += "   p99 without stalls";
    for (op, requests) in &result.requests {
        let per_s = requests.sent as f64 / result.measured_s();
        out += &format!(
            "\n{:<30}{:>10}{:>12}",
            op.title(),
            requests.sent,
            count_text(per_s)
        );
        if let Some(of) = &requests.latency {
            for time in [of.p50_us, of.p90_us, of.p99_us, of.p999_us, of.max_us] {
                out += &format!("{:>9}", us(time));
            }
        }
        if let Some(of) = &requests.without_stalls {
            out += &format!("{:>21}", p99(of));
        }
    }
    out + "\nA latency is the time from writing a request until the kernel has received its response. All requests count.\n"
}

pub(super) fn machine(result: &RunResult) -> String {
    let machine = &result.machine;
    if result.is_paired() {
        return "a paired measurement does not look for stalls".to_owned();
    }
    if machine.stalls.count == 0 {
        return "no stall by the host or by another program was proven".to_owned();
    }
    let mut text = format!(
        "the server or loadgen had to wait for a CPU {} times, {:.2} s in total, {:.0} ms at \
         most; these stalls delayed {} of the requests",
        machine.stalls.count,
        machine.stalls.total_ms / 1e3,
        machine.stalls.longest_ms,
        percent(result.answers.set_aside_share),
    );
    text.extend(machine.takers().map(|taker| format!("; {taker}")));
    text
}

pub(super) fn answers(result: &RunResult) -> String {
    let of = &result.answers;
    let mut text = format!(
        "{} compared with the simulated cluster, {} equal to one of these, {} not checked for lack \
         of time",
        of.read, of.equal_to_read, of.unread
    );
    for (fault, count) in result.faults.iter().filter(|(_, count)| **count > 0) {
        text += &format!("; {count} times {}", meaning(fault));
    }
    text
}

fn tool(result: &RunResult) -> String {
    let requests = result.requests.values();
    let late = requests.map(|of| of.send_delay_p99_us).max();
    let mut text = format!(
        "{} CPU, busy {} of the time; 99 % of the requests were sent at most {} late",
        result.machine.tool_cpus.len(),
        percent(result.machine.tool_busy_share),
        us(late.unwrap_or(0)),
    );
    if let Some(route) = result.requests.get(&Op::Route) {
        text += &format!(" (route reads: {})", us(route.send_delay_p99_us));
    }
    let closed = result.answers.closed_slow_readers;
    if closed > 0 {
        text += &format!("; the server closed the connections of {closed} slow readers");
    }
    text
}

fn server(result: &RunResult) -> String {
    let Some(server) = &result.server else {
        return "CPU time and memory are unknown, because the server is not on this machine, or did \
                not run all the time"
            .to_owned();
    };
    let per_request = server.cpu_per_request_us.map(latency_text);
    format!(
        "{:.2} s of CPU time, {} for each request; {} MiB of memory",
        server.cpu_s,
        per_request.unwrap_or_default(),
        server.memory_bytes >> 20
    )
}

/// The progress line for one second of a run of this `duration`.
pub(crate) fn line(second: &Second, duration: Time) -> String {
    let Second { at_s, answered, .. } = second;
    let latency = match second.p50_us {
        0 => "no latency".to_owned(),
        p50 => format!("p50 {}, p99 {}", us(p50), us(second.p99_us)),
    };
    let done = seconds_text(duration.0.min(((at_s + 1.0) * 1e9) as u64));
    let total = seconds_text(duration.0);
    format!("{done:>4} of {total} s: {answered} responses, {latency}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::judge::Fault;
    use crate::report::metric::example;

    #[test]
    fn the_line_of_the_verdict_names_what_it_excluded_or_did_not_check() {
        let mut result = example();
        let all = Quantiles {
            count: 900,
            p99_us: 94_000,
            ..Quantiles::default()
        };
        result.requests.entry(Op::Route).or_default().latency = Some(all);
        let of = &mut result.answers;
        (
            of.unread,
            of.unread_share,
            of.slow_share,
            of.slow_by_stalls_share,
        ) = (420, 0.42, 0.1, 0.098);
        assert_eq!(
            verdict(&result),
            "OK: no checked response was wrong, but 420 (42.0 %) were not checked; 99 % of all route \
             reads took 94 ms at most (1 ms without stalls); 10.0 % of all requests were slow \
             (excluded: 9.8 % by stalls)"
        );
    }

    #[test]
    fn a_closed_loop_says_when_loadgen_limits_the_throughput() {
        for (server_share, own_share, is_limited) in
            [(0.78, 0.93, true), (0.97, 0.93, false), (0.1, 0.2, false)]
        {
            let mut result = example();
            result.options.closed = true;
            (result.machine.server_cpus, result.machine.tool_busy_share) = (vec![0], own_share);
            result.server.get_or_insert_default().cpu_s = 60.0 * server_share;
            let text = verdict(&result);
            assert_eq!(
                text.contains("loadgen limits the throughput"),
                is_limited,
                "{text}"
            );
        }
    }

    #[test]
    fn the_summary_has_everything_that_decides() {
        let mut result = example();
        result.machine.stalls.count = 3;
        result.faults.insert(Fault::Ghost, 2);
        result
            .reasons
            .push("2 times a removed broker is shown".to_owned());
        let text = summary(&result);
        for part in [
            "route read (105)",
            "had to wait for a CPU 3 times",
            "; 2 times a\n             removed broker is shown",
            "a lost broker is no longer listed within 1 ms",
            "(--watch)",
            "a changed topic is in its route after 1 ms",
            "\n  2 times a removed broker is shown",
        ] {
            assert!(text.contains(part), "{part} is missing in\n{text}");
        }
        assert!(text.lines().all(|line| !line.ends_with(' ')), "{text}");
    }
}
