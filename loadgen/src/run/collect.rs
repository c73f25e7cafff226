//! Collects the measurements of the load threads during a run, and builds the run's result from them.

use std::collections::{BTreeMap, VecDeque};
use std::error::Error;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use namesrv::rt::usable_memory_bytes;

use super::memory;
use super::progress::{self, Progress};
use crate::console;
use crate::drive::capacity::drivable_brokers;
use crate::drive::server::Server;
use crate::drive::{self, Message, gap, probe};
use crate::host::{self, CpuTimes, ProcessSample};
use crate::interrupt;
use crate::judge::lag::LagReport;
use crate::judge::measure::{Findings, Interval, Milestone};
use crate::judge::run::Run;
use crate::judge::samples::Phase;
use crate::judge::verdict::Machine;
use crate::judge::verdict::table::Measurements;
use crate::judge::{Fault, Finding, herd};
use crate::options::{Options, Restart};
use crate::overload::thresholds::{figures, thresholds};
use crate::overload::{Started, throttle_server};
use crate::plan::schedule::peers;
use crate::report::hlog::HistogramLog;
use crate::report::result::{Disturbance, Quantiles, RunResult, Second, ServerUse};
use crate::report::sections::{Partial, ThrottledCpu, Traffic};
use crate::report::text;
use crate::units::{MILLISECOND, Nanos, SECOND, Time, round};

/// How often the main thread checks for a wrong response or an abort.
const POLL: Nanos = 200 * MILLISECOND;

/// Load threads with this utilization are saturated, because the stall detector and the kernel need the rest.
const SATURATED_SHARE: f64 = 0.85;

/// Tells the stall detector which processes belong to the benchmark: loadgen and the server (`pid`).
///
/// If a local server's pid is unknown, no process is watched. Watching only loadgen would make the server's
/// CPU usage look like a machine stall.
fn watch_threads(run: &Run, pid: Option<i32>) {
    let tool = (host::own_pid(), drive::CORE_NAME);
    *run.stalls.watched() = match pid {
        Some(pid) => vec![tool, (pid, "")],
        None if host::is_local(run.addr) => Vec::new(),
        None => vec![tool],
    };
}

/// Waits until the restarted server responds, and gives its new pid to the stall detector.
///
/// Finds the process by its `name` and process `group`. A lookup by listening port would be too expensive
/// while thousands of clients reconnect.
fn watch_restarted(run: &Run, group: Option<i32>, name: Option<&str>, until: Nanos) {
    while run.is_server_away() && host::now() < until {
        thread::sleep(Duration::from_millis(100));
    }
    let pid = group
        .zip(name)
        .and_then(|(group, name)| host::member_named(group, name));
    watch_threads(run, pid);
}

/// The resource usage of the machine, loadgen and the server at one moment.
#[derive(Clone, Copy, Debug)]
struct Sample {
    at: Nanos,
    cpus: CpuTimes,
    frozen: Nanos,
    tool: ProcessSample,
    server: Option<ProcessSample>,
}

pub(super) struct Collector<'a> {
    run: Arc<Run>,
    server: &'a mut Server,
    /// The name of the server's process, used to find the new process after a restart.
    server_name: Option<String>,
    hlog: Option<HistogramLog>,
    /// The thread that measures route availability during a server restart.
    gap: Option<JoinHandle<Findings>>,
    progress: &'a Progress,
    /// Set if a signal has ended the run early.
    partial: Option<Partial>,
    machine: Machine,
    /// CPUs of loadgen and of the server.
    cpus: Vec<usize>,
    total: Interval,
    findings: Findings,
    /// One-second intervals that some load threads have not reported yet. Each value is (number of reports so
    /// far, merged measurements).
    incomplete: BTreeMap<usize, (usize, Interval)>,
    seconds: Vec<Second>,
    /// CPU and memory usage at the start and at the end of the measurement.
    samples: Vec<Sample>,
    peak_memory_bytes: u64,
    /// See [`LagReport::saturated`].
    saturated: Nanos,
}

impl<'a> Collector<'a> {
    pub(super) fn new(
        run: &Arc<Run>,
        server: &'a mut Server,
        machine: Machine,
        hlog: Option<HistogramLog>,
        progress: &'a Progress,
    ) -> Self {
        let mut cpus = [&machine.tool_cpus[..], &machine.server_cpus].concat();
        cpus.sort_unstable();
        cpus.dedup();
        Self {
            run: Arc::clone(run),
            server,
            server_name: machine.server_pid.and_then(host::name_of),
            hlog,
            gap: None,
            progress,
            partial: None,
            machine,
            cpus,
            total: Interval::default(),
            findings: Findings::default(),
            incomplete: BTreeMap::new(),
            seconds: Vec::new(),
            samples: Vec::new(),
            peak_memory_bytes: 0,
            saturated: 0,
        }
    }

    /// Starts the load threads, waits for the run to end, and returns its result.
    pub(super) fn measure(mut self) -> Result<RunResult, Box<dyn Error>> {
        let (messages, verifiers) = drive::start(&self.run, &self.machine.tool_cpus)?;
        watch_threads(&self.run, self.machine.server_pid);
        self.run.stalls.watch_cpus(&self.cpus);
        let throttle = self.start_throttle();
        let collected = self
            .collect(&messages)
            .inspect_err(|error| self.run.abort(error.to_string()));
        // Join the throttling thread even after an error. It sends signals to the server, and must not do so
        // after the server has exited.
        let cpu = throttle.and_then(|thread| thread.join().ok()?);
        collected?;
        self.progress.step("checking the last responses");
        for verifier in verifiers.into_iter().chain(self.gap.take()) {
            self.add_findings(verifier)?;
        }
        if let Some((log, partial)) = self.hlog.as_mut().zip(self.partial) {
            log.comment(&partial.text(self.run.plan.options.duration))?;
        }
        Ok(self.result(cpu))
    }

    fn start_throttle(&self) -> Option<JoinHandle<Option<ThrottledCpu>>> {
        let run = Arc::clone(&self.run);
        let server = Started {
            group: self.server.group()?,
            pid: self.machine.server_pid?,
        };
        run.plan
            .options
            .should_throttle()
            .then(|| thread::spawn(move || throttle_server(&run, server)))
    }

    /// Handles messages from the load threads until all of them have ended. Meanwhile, samples CPU and memory
    /// usage and restarts the server at the scheduled times.
    fn collect(&mut self, messages: &Receiver<Message>) -> Result<(), Box<dyn Error>> {
        let cores = self.machine.tool_cpus.len();
        let peers = peers(&self.run.plan.options, 0, 1).len();
        let (mut connected, mut ready, mut ended) = (0, 0, 0);
        // Scheduled actions, earliest first: `Some` restarts the server, `None` samples CPU and memory usage.
        let mut due: VecDeque<(Nanos, Option<Restart>)> = VecDeque::new();
        let (mut progress_at, mut has_shown_wrong) = (host::now(), false);
        let usable_bytes = usable_memory_bytes();
        while ended < cores {
            memory::check(&self.run, usable_bytes)?;
            if let Some(why) = self.run.abort_reason() {
                return Err(why.into());
            }
            if let Some(wrong) = self.run.first_wrong().filter(|_| !has_shown_wrong) {
                has_shown_wrong = true;
                self.show_wrong(wrong);
            }
            if self.notice_interruption() {
                due.clear();
            } else if ready < cores && host::now() >= progress_at {
                progress_at = host::now() + SECOND;
                self.progress.show(format!(
                    "setup: {connected} of {peers} connections are ready"
                ));
            }
            let timeout = due
                .front()
                .map_or(POLL, |(at, _)| at.saturating_sub(host::now()));
            match messages.recv_timeout(Duration::from_nanos(timeout.min(POLL))) {
                Ok(Message::Connected) => connected += 1,
                Ok(Message::Ready) => {
                    ready += 1;
                    if ready == cores && self.partial.is_none() {
                        let line = "all brokers and clients are connected, warming up";
                        self.progress.show(line.to_owned());
                        due = self.begin();
                    }
                }
                Ok(Message::Second(number, interval)) => {
                    let (reports, sum) = self.incomplete.entry(number).or_default();
                    *reports += 1;
                    sum.add(&interval);
                    if *reports == cores {
                        self.end_second(number)?;
                    }
                }
                Ok(Message::Ended(findings)) => {
                    self.findings.add(*findings);
                    ended += 1;
                }
                Ok(Message::Failed(why)) => return Err(why.into()),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => {
                    return Err("all threads of loadgen ended unexpectedly".into());
                }
            }
            let now = host::now();
            match due.pop_front_if(|(at, _)| *at <= now) {
                Some((_, Some(how))) => {
                    let until = due.front().map_or(now, |(at, _)| *at);
                    self.restart_server(how, until)?;
                }
                Some((_, None)) => self.samples.push(self.sample(now)),
                None => {}
            }
        }
        self.notice_interruption();
        // An interruption can find the load threads in different seconds.
        while let Some(number) = self.incomplete.keys().next().copied() {
            self.end_second(number)?;
        }
        Ok(())
    }

    /// Returns whether the run is interrupted. The first such call ends the measurement.
    fn notice_interruption(&mut self) -> bool {
        if let Some(at) = interrupt::at().filter(|_| self.partial.is_none()) {
            let measured = self
                .run
                .started_at()
                .map_or(0, |_| at.saturating_sub(self.run.measured_from()));
            let measured_s = measured.min(self.run.plan.options.duration.0) as f64 / 1e9;
            self.partial = Some(Partial { measured_s });
            if self.samples.len() == 1 {
                self.samples.push(self.sample(host::now()));
            }
            let line =
                "interrupted: writing a partial result. A second signal ends loadgen at once\n";
            self.progress.show(line.to_owned());
            self.progress.step("waiting for the last responses");
        }
        self.partial.is_some()
    }

    /// Starts the run's clock, and returns the times at which to restart the server or to sample its CPU and
    /// memory usage. An entry without a `Restart` is a sample.
    fn begin(&self) -> VecDeque<(Nanos, Option<Restart>)> {
        let (start, phases) = (self.run.begin(), self.run.phases);
        let run = Arc::clone(&self.run);
        self.progress
            .follow(Box::new(move || progress::by_clock(&run)));
        let options = &self.run.plan.options;
        let mut due = VecDeque::from([(start + phases.measure_from, None)]);
        let mut at = phases.disturbed_from;
        for how in options.restart.iter().copied() {
            due.push_back((start + at, Some(how)));
            at += options.restart_every.0;
        }
        due.push_back((start + phases.end, None));
        due
    }

    fn add_findings(&mut self, verifier: JoinHandle<Findings>) -> Result<(), Box<dyn Error>> {
        self.findings
            .add(verifier.join().map_err(|_| "a verifier panicked")?);
        Ok(())
    }

    /// Restarts the server, and measures route availability up to the time `until`.
    fn restart_server(&mut self, how: Restart, until: Nanos) -> Result<(), Box<dyn Error>> {
        if let Some(gap) = self.gap.take() {
            self.add_findings(gap)?;
        }
        let (run, now) = (Arc::clone(&self.run), host::now());
        run.server_stops(now);
        watch_threads(&run, None);
        let group = self.server.restart(how)?;
        let (watched, name) = (Arc::clone(&run), self.server_name.clone());
        self.spawn(move || watch_restarted(&watched, group, name.as_deref(), until));
        // Measure route availability only after the restart, because the old process may still respond while
        // it shuts down.
        self.gap = Some(self.spawn(move || gap::measure(&run, now, until)));
        Ok(())
    }

    /// Spawns a low-priority thread on loadgen's CPUs.
    fn spawn<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
        let cpus = self.machine.tool_cpus.clone();
        thread::spawn(move || {
            let _ = host::pin(&cpus);
            let _ = drive::lower_priority();
            work()
        })
    }

    fn sample(&self, at: Nanos) -> Sample {
        // Do not sample the server in a run with --restart, because each restart changes its pid.
        let pid = self
            .machine
            .server_pid
            .filter(|_| self.run.plan.options.restart.is_empty());
        Sample {
            at,
            cpus: CpuTimes::take(&self.cpus),
            frozen: self.run.stalls.frozen(),
            tool: ProcessSample::take(host::own_pid()).unwrap_or_default(),
            server: pid.and_then(ProcessSample::take),
        }
    }

    fn end_second(&mut self, number: usize) -> Result<(), String> {
        let Some((_, interval)) = self.incomplete.remove(&number) else {
            return Ok(());
        };
        self.notice_interruption();
        if self
            .partial
            .is_some_and(|partial| partial.measured_s == 0.0)
        {
            return Ok(());
        }
        self.total.add(&interval);
        if interval.busy as f64 > SATURATED_SHARE * interval.wall as f64 {
            self.saturated += SECOND;
        }
        let server = self
            .machine
            .server_pid
            .and_then(ProcessSample::take)
            .unwrap_or_default();
        self.peak_memory_bytes = self.peak_memory_bytes.max(server.memory_bytes);
        let all = interval.all_ops();
        let began = self.run.measured_from() + number as Nanos * SECOND;
        let latency = Quantiles::of(&all.with_stalls);
        let second = Second {
            at_s: number as f64,
            answered: all.answered,
            p50_us: latency.p50_us,
            p99_us: latency.p99_us,
            without_stalls_p99_us: Quantiles::of(&all.latency).p99_us,
            stalled_ms: self.run.stalls.between(began, began + SECOND).total_ms,
        };
        if self.partial.is_none() {
            self.progress
                .show(text::line(&second, self.run.plan.options.duration));
        }
        self.seconds.push(second);
        self.hlog
            .as_mut()
            .map_or(Ok(()), |log| log.append(began, &interval))
    }

    /// Prints the first wrong response, on a line that progress output does not overwrite.
    fn show_wrong(&self, wrong: &Finding) {
        let wrong = console::without_controls(&wrong.to_string());
        self.progress.show(format!(
            "the server gives wrong responses, and the run goes on. The first one: {wrong}\n"
        ));
    }

    /// Reports how far loadgen fell behind schedule. That lag and stalls can cause faults. They are moved
    /// from `self.findings` into the report, so that the server is not blamed.
    fn review_lag(&mut self) -> LagReport {
        let Run {
            lag, plan, addr, ..
        } = &*self.run;
        let mut dismissed = lag.dismiss(&mut self.findings.faults, &plan.options);
        if self.run.do_stalls_explain_ghosts() {
            dismissed.extend(self.findings.faults.remove_entry(&Fault::Ghost));
        }
        // Before blaming loadgen for these faults, check that the server is still alive. A crash would also
        // have closed connections.
        if !dismissed.is_empty()
            && self.partial.is_none()
            && let Err(error) = probe::connect(*addr)
        {
            self.findings.fault(Finding::new(
                Fault::Closed,
                format!("the server is gone: {error}"),
            ));
        }
        let measure = || drivable_brokers(&plan.options, &self.machine.tool_cpus);
        let all = self.run.samples().of_all_kinds(&Phase::ALL);
        LagReport {
            longest_us: lag.longest_us(),
            unstamped_share: round(
                all.unstamped as f64 / (all.total - all.unanswered).max(1) as f64,
            ),
            excused_failures: all.errors.lag,
            dismissed,
            saturated: self.saturated,
            drivable_brokers: (lag.has_been_behind() && self.partial.is_none())
                .then(measure)
                .flatten(),
        }
    }

    fn result(mut self, cpu: Option<ThrottledCpu>) -> RunResult {
        let lag = self.review_lag();
        let Run { plan, phases, .. } = &*self.run;
        let measured_time = |partial: Partial| Time(((partial.measured_s * 1e9) as Nanos).max(1));
        let duration = self.partial.map_or(plan.options.duration, measured_time);
        let is_whole = self.partial.is_none();
        let mut server = None;
        if let [began, ended] = self.samples[..] {
            let wall = ended.at - began.at;
            let share = |part: Nanos| round(part as f64 / wall as f64 / self.cpus.len() as f64);
            let machine = &mut self.machine;

            machine.stalls = self.run.stalls.between(began.at, ended.at);
            machine.stolen_share = share(ended.cpus.stolen - began.cpus.stolen);
            machine.tool_busy_share = round(self.total.busy as f64 / self.total.wall.max(1) as f64);
            if let (Some(before), Some(after)) = (began.server, ended.server) {
                let cpu = after.cpu - before.cpu;
                let own = cpu + ended.tool.cpu - began.tool.cpu;
                let others = (ended.cpus.busy - began.cpus.busy).saturating_sub(own);
                machine.other_programs_share = Some(share(others));
                // Estimate the share of CPU time lost to the hypervisor. Some hypervisors report no steal
                // time, so loadgen also measures how long the CPUs were frozen. Use the larger value.
                let by_host = machine.stolen_share.max(share(ended.frozen - began.frozen));
                if self
                    .total
                    .cancel_implausible_exclusions(by_host + share(others))
                {
                    self.run.samples().charge_stalls_to_server();
                }
                // Requests were counted for exactly `duration`, but the interval between the CPU samples can
                // differ slightly. Scale the server's CPU time to match.
                let measured = cpu as f64 * duration.0 as f64 / wall as f64;
                let requests = self.total.all_ops().sent;
                server = Some(ServerUse {
                    cpu_s: round(cpu as f64 / 1e9),
                    cpu_per_request_us: (requests > 0)
                        .then(|| round(measured / 1e3 / requests as f64)),
                    memory_bytes: after.memory_bytes,
                    peak_memory_bytes: Some(self.peak_memory_bytes.max(after.memory_bytes)),
                });
            }
        }
        let disturbed_at = self.run.measured_from() - phases.measure_from + phases.disturbed_from;
        if let Some(last_us) = self.findings.last_us(Milestone::BrokerVisible)
            && plan.options.has_mass_start()
        {
            let away = if plan.options.cold_start {
                0
            } else {
                plan.options.return_after.0
            };
            let from = disturbed_at + away;
            let stalled = self.run.stalls.between(from, from + last_us * 1000);
            self.machine.stalled_in_mass_start_ms = round(stalled.total_ms);
        }
        if herd::limit(&plan.options).is_some() {
            let stalled_ms = self.run.herds.stalled_ms(&self.run.stalls);
            self.machine.stalled_in_mass_start_ms = round(stalled_ms);
        }
        let within_s = |at: Nanos| round((at as f64 - self.run.measured_from() as f64) / 1e9);
        let listed = self.findings.listed.iter();
        let listed = listed.map(|(at, brokers)| (within_s(*at), *brokers));
        let mut listed_brokers = Vec::from_iter(listed);
        listed_brokers.dedup_by_key(|(_, brokers)| *brokers);
        let end = phases.measure_from + duration.0;
        let disturbance = (phases.disturbed_from < end).then(|| {
            let second = |at: Nanos| round((at - phases.measure_from) as f64 / 1e9);
            let [before, during, after] = self.total.periods.each_ref().map(Quantiles::of);
            let recovery = self
                .findings
                .last_visible_at
                .map(|at| at.saturating_sub(disturbed_at));
            let has_both = before.p99_us > 0 && during.count > 0;
            Disturbance {
                recovery_us: recovery.map(|time| (time / 1000) as f64),
                p99_ratio: has_both.then(|| round(during.p99_us as f64 / before.p99_us as f64)),
                from_s: second(phases.disturbed_from),
                until_s: second(phases.disturbed_until.min(end)),
                before,
                during,
                after,
            }
        });
        let samples = &self.run.samples().clone();
        let overload =
            (plan.options.has_overload() && is_whole).then(|| figures(&self.run, samples, cpu));
        if plan.options.has_overload() {
            // Keep only the examples of wrong responses. Refusals and timeouts are expected under overload,
            // so the report just counts them for each phase of the run.
            self.findings
                .examples
                .retain(|found| found.fault.is_wrong());
        }
        let measured = Measurements {
            options: &plan.options,
            limits: self.run.limits(),
            total: &self.total,
            samples,
            findings: &self.findings,
            machine: &self.machine,
            lag: &lag,
        };
        let mut rows = measured.thresholds();
        rows.extend(
            overload
                .iter()
                .flat_map(|overload| thresholds(&measured, overload)),
        );
        let mut reasons = Vec::from_iter(measured.advice(&rows).filter(|_| is_whole));
        if is_whole
            && plan.options.lose > 0.0
            && self.findings.last_us(Milestone::BrokerGone).is_none()
        {
            reasons.push(
                "no lost broker was seen to disappear, so this run does not measure removals"
                    .to_owned(),
            );
        }
        let mut result = RunResult {
            reasons,
            partial: self.partial,
            options: plan.options.clone(),
            server,
            seconds: self.seconds,
            listed_brokers,
            disturbance,
            limits: Some(self.run.limits()),
            lag: Some(lag),
            traffic: Some(Traffic::of(&self.run.tally, samples, duration)),
            overload,
            ..RunResult::new(
                Options {
                    duration,
                    ..plan.options.clone()
                },
                &self.total,
                &self.findings,
                self.machine,
            )
        };
        result.add_thresholds(rows);
        result
    }
}
