//! Draws results as one HTML page with charts. The page has no scripts and loads nothing from the
//! network.

use std::ops::Range;
use std::path::PathBuf;

use clap::ValueEnum;
use plotters::prelude::*;

use crate::judge::verdict::Verdict;
use crate::plan::request::Op;
use crate::report::comparison::{COLUMN_TITLES, ComparisonText, DETAILS, RowText, split_code_span};
use crate::report::metric::{text, value};
use crate::report::result::{Disturbance, Requests, RunResult, Second};
use crate::report::sections::Checked;
use crate::report::text::{answers, machine, reasons};
use crate::units::{count_text, latency_text};

const TEMPLATE: &str = include_str!("page.html");
const COLOURS: [RGBColor; 6] = [
    RGBColor(31, 119, 200),
    RGBColor(224, 122, 47),
    RGBColor(52, 152, 96),
    RGBColor(146, 88, 176),
    RGBColor(196, 64, 74),
    RGBColor(110, 120, 130),
];
const GRID: RGBColor = RGBColor(228, 232, 236);
const TEXT: RGBColor = RGBColor(91, 104, 117);
const DISTURBED: RGBColor = RGBColor(253, 238, 214);
const STALLED: RGBColor = RGBColor(205, 212, 219);

/// The metrics in each run's overview at the top of the page. Each line has a JSON path and its caption.
const HEADLINES: &str = "\
requests.route.p50_us route reads, median
requests.route.p99_us route reads, p99
requests.route.answered_per_s route reads per second
milestones.broker_visible.max_us until all brokers were visible
milestones.topic_complete.p50_us until half of the topics had all brokers again
milestones.topic_complete.max_us until all topics had all brokers again
server.cpu_per_request_us CPU time per request
server.memory_bytes memory";

/// Parses the path of the HTML report.
///
/// # Errors
/// The file name does not end in `.html` or `.htm`.
pub(crate) fn parse_path(text: &str) -> Result<PathBuf, String> {
    let path = PathBuf::from(text);
    match path.extension().and_then(|extension| extension.to_str()) {
        Some("html" | "htm") => Ok(path),
        _ => Err("the page is an HTML file: give a name that ends in .html".to_owned()),
    }
}

type Curve = (Vec<(f64, f64)>, ShapeStyle);
/// A chart axis: (value range, maximum number of labels, function that formats a label).
type Axis<'a> = (Range<f64>, usize, &'a dyn Fn(&f64) -> String);
type Drawn = Result<String, Box<dyn std::error::Error>>;

struct Chart<'a> {
    title: &'a str,
    /// HTML below the title.
    legend: String,
    x: Axis<'a>,
    y: Axis<'a>,
    /// Ranges of the x axis that get a shaded background, each with its colour.
    areas: Vec<(Range<f64>, RGBAColor)>,
    events: Vec<(f64, String)>,
    curves: Vec<Curve>,
}

impl Chart<'_> {
    fn draw(&self) -> Drawn {
        let mut svg = String::new();
        let ((x, x_labels, x_text), (y, y_labels, y_text)) = (&self.x, &self.y);
        {
            let area = SVGBackend::with_string(&mut svg, (1040, 300)).into_drawing_area();
            let mut chart = ChartBuilder::on(&area)
                .margin(10)
                .margin_right(36)
                .x_label_area_size(28)
                .y_label_area_size(70)
                .build_cartesian_2d(x.clone(), y.clone())?;
            for (range, colour) in &self.areas {
                let corners = [(range.start, y.end), (range.end, y.start)];
                chart.draw_series([Rectangle::new(corners, colour.filled())])?;
            }
            chart
                .configure_mesh()
                .light_line_style(TRANSPARENT)
                .bold_line_style(GRID)
                .axis_style(GRID)
                .label_style(("sans-serif", 13, &TEXT))
                .x_labels(*x_labels)
                .y_labels(*y_labels)
                .x_label_formatter(x_text)
                .y_label_formatter(y_text)
                .draw()?;
            for ((at, text), top) in self.events.iter().zip([4, 20].into_iter().cycle()) {
                chart.draw_series(LineSeries::new([(*at, y.start), (*at, y.end)], TEXT))?;
                let style = ("sans-serif", 13).into_font().color(&TEXT);
                let text =
                    EmptyElement::at((*at, y.end)) + Text::new(text.clone(), (6, top), style);
                chart.draw_series([text])?;
            }
            for (points, style) in &self.curves {
                chart.draw_series(LineSeries::new(points.iter().copied(), *style))?;
                if let [alone] = points[..] {
                    chart.draw_series([Circle::new(alone, 2, style.filled())])?;
                }
            }
            area.present()?;
        }
        Ok(section(self.title, &self.legend, &svg))
    }
}

struct Run<'a> {
    name: String,
    colour: RGBColor,
    result: &'a RunResult,
}

/// Renders the page of `runs`, which starts with the HTML in `lead`.
pub(crate) fn render(lead: &str, runs: &[(&str, &RunResult)]) -> Result<String, String> {
    let all = with_colours(runs);
    let first = all.first().ok_or("a page needs at least one run")?.result;
    let overviews: String = all.iter().map(overview).collect();
    let only = (all.len() > 1).then_some(Op::Route);
    let charts = || -> Drawn {
        let mut html = String::new();
        // A paired measurement has no common time line, only phases.
        if !all.iter().all(|run| run.result.is_paired()) {
            html += &time_line(&all).draw()?;
        }
        if all.iter().any(|run| !run.result.listed_brokers.is_empty()) {
            html += &brokers(&all).draw()?;
        }
        Ok(html + &distribution(&all, only).draw()?)
    };
    let charts = charts().map_err(|error| error.to_string())?;
    let details: String = all.iter().map(details).collect();
    let body = format!("{lead}<div class=runs>{overviews}</div>{charts}") + &table(&all) + &details;
    let page = TEMPLATE.replace("{scenario}", &escape(&first.options.scenario));
    Ok(page.replace("{body}", &body))
}

fn with_colours<'a>(runs: &[(&str, &'a RunResult)]) -> Vec<Run<'a>> {
    let run = |(&(name, result), &colour): (&(_, &'a RunResult), _)| Run {
        name: escape(name),
        colour,
        result,
    };
    runs.iter().zip(COLOURS.iter().cycle()).map(run).collect()
}

/// Renders the section with which the page of a comparison starts.
pub(crate) fn lead(comparison: &ComparisonText) -> String {
    let (class, heading) = (class_of(comparison.is_worse), inline(&comparison.heading));
    let mut html = format!("<h2{class}>{heading}</h2>");
    html += &conditions(&comparison.checked);
    html += &paragraphs(&comparison.cause);
    html += &ratios(&comparison.findings());
    html += &paragraphs(&comparison.servers);
    html += DETAILS;
    html += &ratios(&Vec::from_iter(&comparison.rows));
    html += &paragraphs([&comparison.legend]);
    html += &paragraphs(&comparison.notes);
    html += &paragraphs(&comparison.footer);
    format!("<section class=lead>{html}</details></section>")
}

/// Without rows, there is no table.
fn ratios(rows: &[&RowText]) -> String {
    if rows.is_empty() {
        return String::new();
    }
    let mut html = "<table><tr>".to_owned();
    html.extend(COLUMN_TITLES.map(|title| format!("<th>{title}")));
    for row in rows {
        html += &format!("<tr{}>", class_of(row.is_worse));
        html.extend(row.cells.iter().map(|cell| format!("<td>{}", inline(cell))));
    }
    html + "</table>"
}

const fn class_of(is_worse: bool) -> &'static str {
    if is_worse { " class=worse" } else { "" }
}

/// Escapes a line of Markdown, and converts its code spans and bold text.
fn inline(text: &str) -> String {
    let (mut html, mut rest) = (String::new(), text);
    while let Some((before, code, after)) = split_code_span(rest) {
        let code = escape(code).replace('*', "&#42;");
        html += &format!("{}<code>{code}</code>", escape(before));
        rest = after;
    }
    html += &escape(rest);
    let mark = |(index, part): (usize, &str)| match index % 2 {
        0 => part.to_owned(),
        _ => format!("<b>{part}</b>"),
    };
    html.split("**").enumerate().map(mark).collect()
}

pub(crate) fn paragraphs(lines: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let paragraph = |line: &str| format!("<p>{}</p>", inline(line));
    String::from_iter(lines.into_iter().map(|line| paragraph(line.as_ref())))
}

fn conditions(checked: &[Checked]) -> String {
    let line = |checked: &Checked| {
        let class = if checked.failed || checked.is_undecided {
            "failed"
        } else {
            "passed"
        };
        format!("<p class={class}>{}</p>", inline(&checked.to_string()))
    };
    checked.iter().map(line).collect()
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;")
}

fn css(RGBColor(red, green, blue): RGBColor) -> String {
    format!("rgb({red},{green},{blue})")
}

fn section(title: &str, legend: &str, content: &str) -> String {
    format!("<section><h2>{title}</h2><p class=legend>{legend}</p>{content}</section>")
}

fn overview(run: &Run<'_>) -> String {
    let mut numbers = String::new();
    for (path, title) in HEADLINES.lines().filter_map(|line| line.split_once(' ')) {
        if let Some(value) = value(run.result, path) {
            numbers += &format!(
                "<div><b>{}</b><span>{title}</span></div>",
                text(path, value)
            );
        }
    }
    let (colour, name, result) = (css(run.colour), &run.name, run.result);
    let (word, exit_code, options) = (result.verdict.text(), result.exit_code, &result.options);
    let is_gated = exit_code != result.verdict.exit_code();
    let gate = if is_gated {
        ", but a condition FAILED"
    } else {
        ""
    };
    let time = match (result.is_paired(), options.closed) {
        (false, _) if result.partial.is_some() => "until the interruption",
        (false, _) => &format!("for {}", options.duration),
        (true, true) => "in phases; the route reads and the CPU time are those of the closed loop",
        (true, false) => "in phases; the route reads and the CPU time are those of single reads",
    };
    let (brokers, clients, tool) = (options.brokers, options.clients, &result.tool);
    let mut why = reasons(result);
    why += &format!("\n{brokers} brokers and {clients} clients, simulated by {tool} {time}");
    why.extend((result.engine.iter()).map(|engine| format!("\nThe server ran on {engine}.")));
    why.extend(result.caveat().map(|caveat| format!("\nThis is {caveat}.")));
    let why = escape(why.trim_start_matches([':', '\n', ' '])).replace('\n', "<br>");
    let conditions = paragraphs(&result.void) + &conditions(&result.checked);
    // Wrong responses count for a cold server too.
    let (class, word) = match result.void.is_some() && result.verdict != Verdict::WrongAnswers {
        true => ("void".to_owned(), "VOID"),
        false => (format!("exit{exit_code}"), word),
    };
    format!(
        "<section style='--colour:{colour}'><span class='verdict {class}'>{word}{gate}</span>\
         <h2>{name}</h2>{conditions}<div class=numbers>{numbers}</div><p>{why}</p></section>"
    )
}

fn key(colour: RGBColor, text: &str) -> String {
    let colour = css(colour);
    format!("<span><i style='background:{colour}'></i>{text}</span>")
}

/// Returns a chart's legend as HTML: `text`, followed by each run's colour and name if there are
/// several runs.
fn legend(text: &str, runs: &[Run<'_>]) -> String {
    let several = runs.iter().filter(|_| runs.len() > 1);
    let keys = several.map(|run| key(run.colour, &run.name));
    text.to_owned() + &keys.collect::<String>()
}

fn log(us: u64) -> f64 {
    (us.max(1) as f64).log10()
}

/// Returns a logarithmic latency axis that covers `curves`, with a label at each power of ten.
fn decades<'a>(curves: &[Curve]) -> Axis<'a> {
    let points = || curves.iter().flat_map(|(points, _)| points);
    let values = || points().map(|(_, log)| *log);
    let low = values().reduce(f64::min).unwrap_or(0.0).floor();
    let high = values().fold(low + 1.0, f64::max).ceil();
    let text = &|log: &f64| latency_text(10_f64.powf(*log).round());
    (low..high, (high - low) as usize + 1, text)
}

/// Returns the events to mark in the charts. A short run can end before the last ones are due.
fn events_within_run(result: &RunResult) -> impl Iterator<Item = (f64, String)> {
    let end_s = result.measured_s();
    let events = planned_events(result).into_iter();
    events.filter(move |(at_s, _)| *at_s < end_s)
}

/// Returns the scenario's events, such as a restart, as (time in seconds, label).
fn planned_events(result: &RunResult) -> Vec<(f64, String)> {
    let Some(Disturbance { from_s, .. }) = result.disturbance else {
        return Vec::new();
    };
    let options = &result.options;
    if options.cold_start {
        return vec![(from_s, "all brokers start".to_owned())];
    }
    if !options.restart.is_empty() {
        let every_s = options.restart_every.0 as f64 / 1e9;
        let text = "the NameServer restarts".to_owned();
        let event = |number| (from_s + number as f64 * every_s, text.clone());
        return Vec::from_fn(options.restart.len(), event);
    }
    let lost = format!("{:.0} % of the brokers are lost", options.lose * 100.0);
    let back = (
        from_s + options.return_after.0 as f64 / 1e9,
        "they return".to_owned(),
    );
    let returns = options.return_after.0 > 0 && options.lose_every.0 == 0;
    let events = [(from_s, lost)].into_iter();
    events.chain(returns.then_some(back)).collect()
}

/// Builds a time series chart of `curves`. The background is shaded where the scenario disturbed
/// the cluster and where the machine stalled.
fn over_time<'a>(title: &'a str, text: &str, runs: &[Run<'_>], curves: Vec<Curve>) -> Chart<'a> {
    let (mut areas, mut legend) = (Vec::new(), legend(text, runs));
    let results = || runs.iter().map(|run| run.result);
    let disturbances = results().filter_map(|result| result.disturbance.as_ref());
    areas.extend(disturbances.map(|of| (of.from_s..of.until_s, DISTURBED.mix(1.0))));
    if !areas.is_empty() {
        legend += &key(DISTURBED, "disturbed by the scenario");
    }
    for second in runs.iter().flat_map(|run| &run.result.seconds) {
        let share = second.stalled_ms / 1e3;
        areas.push((second.at_s..second.at_s + 1.0, STALLED.mix(share)));
    }
    if runs.iter().any(|run| run.result.machine.stalls.count > 0) {
        legend += &key(STALLED, "the machine stalled");
    }
    let durations = results().map(RunResult::measured_s);
    let end = durations.fold(1.0, f64::max).ceil();
    let mut events: Vec<_> = results().flat_map(events_within_run).collect();
    events.sort_by(|a, b| a.0.total_cmp(&b.0));
    events.dedup();
    Chart {
        title,
        legend,
        x: (0.0..end, 12, &|second| format!("{second} s")),
        y: decades(&curves),
        areas,
        events,
        curves,
    }
}

/// Plots `y` for each second of a run. Starts a new curve after seconds for which `y` returns
/// `None`, so that no line crosses a gap in the data.
fn curves_over_time(run: &Run<'_>, width: u32, y: impl Fn(&Second) -> Option<f64>) -> Vec<Curve> {
    let point = |second: &Second| Some((second.at_s + 0.5, y(second)?));
    let parts = run.result.seconds.split(|second| y(second).is_none());
    let parts = parts.filter(|seconds| !seconds.is_empty());
    let style = run.colour.stroke_width(width);
    parts
        .map(|seconds| (seconds.iter().filter_map(point).collect(), style))
        .collect()
}

fn time_line(runs: &[Run<'_>]) -> Chart<'static> {
    let mut curves = Vec::new();
    let y = |us: u64| (us > 0).then(|| log(us));
    for run in runs {
        curves.extend(curves_over_time(run, 2, |second| y(second.p99_us)));
        curves.extend(curves_over_time(run, 1, |second| y(second.p50_us)));
    }
    let text =
        "p99 (thick line) and median (thin line) of each second, all kinds of request together";
    over_time("Latency over time", text, runs, curves)
}

fn brokers(runs: &[Run<'_>]) -> Chart<'static> {
    let curve = |run: &Run<'_>| {
        // Draw a step chart. An unchanged broker list adds no data point, so each count is valid until the
        // next point.
        let listed = run.result.listed_brokers.iter();
        let seconds = &run.result.seconds;
        let parts = seconds
            .split(|second| second.answered == 0)
            .filter_map(|seconds| {
                let (from, until) = (seconds.first()?.at_s, seconds.last()?.at_s + 1.0);
                let ends = listed.clone().skip(1).map(|(at, _)| *at).chain([until]);
                let steps = listed
                    .clone()
                    .zip(ends)
                    .filter(|((at, _), end)| *at < until && *end > from);
                let points = steps.flat_map(|((at, brokers), end)| {
                    [at.max(from), end.min(until)].map(|at| (at, f64::from(*brokers)))
                });
                Some((points.collect(), run.colour.stroke_width(2)))
            });
        parts.collect::<Vec<Curve>>()
    };
    let curves = runs.iter().flat_map(curve).collect();
    let text = "brokers in the server's responses to GET_BROKER_CLUSTER_INFO (106)";
    let mut chart = over_time("Brokers that the server lists", text, runs, curves);
    let most = runs.iter().map(|run| run.result.options.brokers).max();
    // The labels of events need room above the line.
    let most = f64::from(most.unwrap_or(1)) * 1.25;
    chart.y = (0.0..most, 7, &|count| count_text(*count));
    chart
}

/// Returns the position of a percentile on the x axis, as its number of nines: 90 is at 1, 99 at 2,
/// 99.9 at 3.
fn nines(percent: f64) -> f64 {
    -(1.0 - percent.min(99.999) / 100.0).log10()
}

/// Builds the chart of latency by percentile. It shows every kind of request, unless `only` selects one.
fn distribution(runs: &[Run<'_>], only: Option<Op>) -> Chart<'static> {
    let mut curves = Vec::new();
    let mut legend = legend(
        "at 99 %: the latency that 99 % of the responses did not exceed",
        runs,
    );
    for run in runs {
        for (op, Requests { curve, .. }) in &run.result.requests {
            if curve.is_empty() || only.is_some_and(|only| only != *op) {
                continue;
            }
            let colour = if only.is_some() {
                run.colour
            } else {
                COLOURS[curves.len() % COLOURS.len()]
            };
            if runs.len() == 1 {
                legend += &key(colour, &op.title());
            }
            let point = |(percent, us): &(f64, u64)| (nines(*percent), log(*us));
            let points = curve.iter().map(point).collect();
            curves.push((points, colour.stroke_width(2)));
        }
    }
    Chart {
        title: if runs.len() == 1 {
            "Latency by percentile"
        } else {
            "Route reads by percentile"
        },
        legend,
        x: (0.0..5.0, 6, &|nines| {
            format!("{} %", 100.0 - 10_f64.powf(2.0 - nines.round()))
        }),
        y: decades(&curves),
        areas: Vec::new(),
        events: Vec::new(),
        curves,
    }
}

fn table(runs: &[Run<'_>]) -> String {
    let mut table = String::from("<table><tr><th>request (code)<th>run<th>responses");
    table += "<th>p50<th>p90<th>p99<th>p99.9<th>max<th>p99 without stalls";
    for op in Op::value_variants() {
        for run in runs {
            let requests = run.result.requests.get(op);
            let Some(of) = requests.and_then(|of| of.latency.as_ref()) else {
                continue;
            };
            table += &format!("<tr><td>{}<td>{}<td>{}", op.title(), run.name, of.count);
            for us in [of.p50_us, of.p90_us, of.p99_us, of.p999_us, of.max_us] {
                table += &format!("<td>{}", latency_text(us as f64));
            }
            let without_stalls = requests.and_then(|of| of.without_stalls.as_ref());
            let p99 = without_stalls.filter(|_| !run.result.is_paired());
            table += "<td>";
            table.extend(p99.map(|of| latency_text(of.p99_us as f64)));
        }
    }
    section("All requests", "", &(table + "</table>"))
}

fn details(run: &Run<'_>) -> String {
    let lines = [
        machine(run.result),
        answers(run.result),
        run.result.host.clone(),
    ];
    let lines = escape(&lines.join("\n")).replace('\n', "<p>");
    let command = escape(&run.result.options.command());
    section(&run.name, &lines, &format!("<code>{command}</code>"))
}

#[cfg(test)]
mod tests;
