//! Runs a task, which is a state machine whose states are called phases. Phases do no I/O themselves, but are
//! written like blocking code.
//!
//! This works by replay. When a phase needs a response, it queues the request and returns `Pending`. Once all
//! responses have arrived, the phase runs again from its start and finds them in a cache.
//!
//! A `Round` holds the cache for one attempt at a phase. A retryable error starts a new round with an empty
//! cache.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use super::error::{Blocked, Error, Step};
use super::model::{Config, Consumers, Group, Leader, Offsets, Topics};
use super::options::Options;
use super::request::{Action, Event, Payload, Request, RequestId, Response};
use crate::cli::drain::owner::Drains;
use crate::wire::answers::ClusterInfo;

/// The inputs and outputs that all tasks share.
pub(super) struct Context {
    options: Options,
    /// Replaces `options` once proxies have been detected.
    proxied_options: OnceCell<Options>,
    now: Cell<Duration>,
    is_interrupted: Cell<bool>,
    next_id: Cell<RequestId>,
    responses: RefCell<BTreeMap<RequestId, Result<Response, Error>>>,
    actions: RefCell<Vec<Action>>,
    printed_once: RefCell<BTreeSet<String>>,
}

impl Context {
    pub(super) fn new(options: Options) -> Self {
        Self {
            options,
            proxied_options: OnceCell::new(),
            now: Cell::default(),
            is_interrupted: Cell::default(),
            next_id: Cell::default(),
            responses: RefCell::default(),
            actions: RefCell::default(),
            printed_once: RefCell::default(),
        }
    }

    pub(super) fn accept(&self, event: Event, now: Duration) {
        self.now.set(now);
        match event {
            Event::Tick => {}
            Event::Response(id, result) => drop(self.responses.borrow_mut().insert(id, result)),
            Event::Interrupt => self.is_interrupted.set(true),
        }
    }

    pub(super) fn take_actions(&self) -> Vec<Action> {
        self.actions.take()
    }
}

pub(super) trait Phases {
    /// Runs the current phase, and returns `Ok` after entering the next one. After `Pending`, the phase runs
    /// again from its start, so any side effect before that point must be idempotent.
    fn decide(&mut self, round: &Round) -> Step;

    /// Handles a failure of the current phase, and selects the next phase.
    fn fail(&mut self, round: &Round, error: Error);

    /// Returns how long to keep retrying the current phase, given its latest error. The time counts from the
    /// start of the phase. `None` disables retries.
    fn timeout(&self, _: &Options, _: &Error) -> Option<Duration> {
        None
    }

    fn advance_children(&mut self) {}
}

pub(super) struct Task<P> {
    pub(super) state: P,
    round: Round,
    /// The last retryable error that was printed, to avoid repeating it.
    shown: String,
}

impl<P: Phases> Task<P> {
    pub(super) fn root(context: &Rc<Context>, state: P) -> Self {
        let round = Round {
            context: Rc::clone(context),
            phase_began: context.now.get(),
            began: context.now.get(),
            prefix: String::new(),
            sent: RefCell::default(),
            responses: Vec::new(),
        };
        Self {
            state,
            round,
            shown: String::new(),
        }
    }

    pub(super) fn advance(&mut self) {
        loop {
            self.state.advance_children();
            if !self.round.collect_responses() || self.round.now() < self.round.began {
                return;
            }
            match self.state.decide(&self.round) {
                Ok(()) => self.begin_phase(),
                Err(Blocked::Pending) => return,
                Err(Blocked::Retryable(error)) => self.retry(error),
                Err(Blocked::Fatal(error)) => self.abort(error),
            }
        }
    }

    pub(super) fn abort(&mut self, error: Error) {
        self.state.fail(&self.round, error);
        self.begin_phase();
    }

    fn retry(&mut self, error: Error) {
        let round = &mut self.round;
        match self.state.timeout(round.options(), &error) {
            None => self.abort(error),
            Some(timeout) if round.waited() >= timeout => {
                self.abort(Error::TimedOut(timeout, error.into()))
            }
            Some(_) if round.check_interrupt().is_err() => self.abort(Error::Interrupted),
            Some(_) => {
                let line = format!("  {error}");
                if line != self.shown {
                    round.progress(&line);
                    self.shown = line;
                }
                round.restart(round.options().retry_interval());
            }
        }
    }

    fn begin_phase(&mut self) {
        self.round.restart(Duration::ZERO);
        self.round.phase_began = self.round.began;
        self.shown.clear();
    }
}

struct Sent {
    id: RequestId,
    request: Request,
    at: Duration,
}

/// One attempt at a phase of a task. It caches responses, so the phase can be replayed without resending its
/// requests.
pub(super) struct Round {
    context: Rc<Context>,
    pub(super) phase_began: Duration,
    /// The start time of this attempt. It lies in the future while the task waits to retry.
    pub(super) began: Duration,
    prefix: String,
    sent: RefCell<Vec<Sent>>,
    /// The responses collected so far. `responses[i]` belongs to the request `sent[i]`.
    responses: Vec<Result<Response, Error>>,
}

impl Round {
    pub(super) fn spawn<P: Phases>(&self, group: &str, state: P) -> Task<P> {
        let mut task = Task::root(&self.context, state);
        task.round.prefix = self.prefix_of(group);
        task
    }

    fn restart(&mut self, delay: Duration) {
        self.began = self.now() + delay;
        self.sent.get_mut().clear();
        self.responses.clear();
    }

    /// Moves newly arrived responses from the shared context into `self.responses`. Returns whether every
    /// sent request now has its response.
    fn collect_responses(&mut self) -> bool {
        let (sent, mut arrived) = (self.sent.get_mut(), self.context.responses.borrow_mut());
        let in_flight = sent[self.responses.len()..].iter();
        self.responses
            .extend(in_flight.map_while(|sent| arrived.remove(&sent.id)));
        self.responses.len() == sent.len()
    }

    pub(super) fn options(&self) -> &Options {
        let proxied = self.context.proxied_options.get();
        proxied.unwrap_or(&self.context.options)
    }

    /// Sets [`Options::has_proxies`] for all tasks.
    pub(super) fn note_proxies(&self) {
        self.context.proxied_options.get_or_init(|| Options {
            has_proxies: true,
            ..self.context.options.clone()
        });
    }

    pub(super) fn now(&self) -> Duration {
        self.context.now.get()
    }

    /// Returns how long the current phase had already lasted when this attempt began.
    pub(super) fn waited(&self) -> Duration {
        self.began - self.phase_began
    }

    /// Returns the send time of the first request that matches `is_wanted`, or the current time if none does.
    pub(super) fn sent_at(&self, is_wanted: impl Fn(&Request) -> bool) -> Duration {
        let sent = self.sent.borrow();
        let first = sent.iter().find(|sent| is_wanted(&sent.request));
        first.map_or_else(|| self.now(), |sent| sent.at)
    }

    pub(super) fn first_sent_at(&self) -> Duration {
        self.sent_at(|_| true)
    }

    pub(super) fn check_interrupt(&self) -> Step {
        match self.context.is_interrupted.get() {
            true => Err(Blocked::Fatal(Error::Interrupted)),
            false => Ok(()),
        }
    }

    fn response(&self, request: Request) -> Step<&Response> {
        let mut sent = self.sent.borrow_mut();
        if let Some(index) = sent.iter().position(|sent| sent.request == request) {
            let result = self.responses.get(index).ok_or(Blocked::Pending)?;
            return Ok(result.as_ref().map_err(Error::clone)?);
        }
        let (id, at) = (self.context.next_id.get(), self.now());
        self.context.next_id.set(id + 1);
        self.emit(Action::Send(id, request.clone()));
        sent.push(Sent { id, request, at });
        Err(Blocked::Pending)
    }

    pub(super) fn get<T: Payload>(&self, request: Request) -> Step<&T> {
        Ok(T::of(self.response(request)?).expect("the response has the type of its request"))
    }

    pub(super) fn perform(&self, request: Request) -> Step {
        self.get(request).copied()
    }

    pub(super) fn broker_list(&self, server: &str) -> Step<&ClusterInfo> {
        self.get(Request::BrokerList(server.to_owned()))
    }

    pub(super) fn drains(&self, server: &str) -> Step<&Drains> {
        self.get(Request::Drains(server.to_owned()))
    }

    pub(super) fn leader(&self, groups: &[String]) -> Step<&Leader> {
        self.get(Request::Groups(groups.to_vec()))
    }

    pub(super) fn group(&self, name: &str) -> Step<&Group> {
        let group = self.leader(&[name.to_owned()])?.groups.get(name);
        Ok(group.ok_or_else(|| Error::NotControlled(name.to_owned()))?)
    }

    pub(super) fn config(&self, broker: &str) -> Step<&Config> {
        self.get(Request::Config(broker.to_owned()))
    }

    pub(super) fn topics(&self, broker: &str) -> Step<&Topics> {
        self.get(Request::Topics(broker.to_owned()))
    }

    pub(super) fn log_end(&self, broker: &str) -> Step<u64> {
        self.get(Request::LogEnd(broker.to_owned())).copied()
    }

    pub(super) fn offsets(&self, broker: &str) -> Step<&Offsets> {
        self.get(Request::Offsets(broker.to_owned()))
    }

    pub(super) fn consumers(&self, broker: &str) -> Step<&Consumers> {
        self.get(Request::Consumers(broker.to_owned()))
    }

    pub(super) fn emit(&self, action: Action) {
        self.context.actions.borrow_mut().push(action);
    }

    /// Returns `"<group>: "` as a prefix for output lines. The prefix is empty if the user named only one
    /// group.
    fn prefix_of(&self, group: &str) -> String {
        match self.options().is_for_one_group() {
            true => String::new(),
            false => format!("{group}: "),
        }
    }

    pub(super) fn print(&self, line: impl Into<String>) {
        self.emit(Action::Print(line.into()));
    }

    pub(super) fn print_error(&self, line: String) {
        self.emit(Action::PrintError(line));
    }

    /// Prints `line` unless this method has printed it before. Phases are replayed as responses arrive, and
    /// would otherwise repeat their output.
    pub(super) fn print_once(&self, line: String) {
        if self.context.printed_once.borrow_mut().insert(line.clone()) {
            self.print(line);
        }
    }

    pub(super) fn progress(&self, text: &str) {
        self.print(format!("{}{text}", self.prefix));
    }

    pub(super) fn warn(&self, group: Option<&str>, text: &str) {
        let prefix = group.map_or_default(|group| self.prefix_of(group));
        self.print_once(format!("{prefix}warning: {text}"));
    }
}
