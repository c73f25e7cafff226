//! The rules of the controller, which elects the master of each broker group.
//!
//! [`Groups`] is the state that the controllers replicate. [`Rules`] is what one node knows from
//! heartbeats. The leader turns both, and the waiting requests, into a [`Decision`], commits its
//! [`Batch`], and only then sends its responses and notices. A batch names the version of the state
//! on which it was decided, so the decision of a deposed leader has no effect on a later state.
//!
//! This module uses no clock, socket, file or thread.

mod clock;
mod conflict;
mod connection;
mod draft;
#[cfg(feature = "controller")]
mod driver;
mod election;
mod event;
mod groups;
#[cfg(feature = "controller")]
mod handover;
mod hold;
mod inquiry;
mod lag;
mod liveness;
mod options;
#[cfg(feature = "controller")]
mod peer_reports;
mod refusal;
#[cfg(feature = "controller")]
mod relay;
mod removed_groups;
mod report;
mod request;
mod response;
mod rules;
mod starts;
#[cfg(all(test, feature = "controller"))]
mod tests;
mod wait;
mod watch;

pub(crate) use clock::{PAUSE_MS, TICK_MS};
pub(crate) use draft::Decision;
pub(crate) use election::Election;
pub(crate) use event::{Batch, BrokerId, Event};
pub(crate) use groups::Groups;
pub(crate) use options::{Limits, Options};
pub(crate) use report::{GroupReport, MemberReport, Trouble};
pub(crate) use request::{Heartbeat, Request};
pub(crate) use response::{Notice, Response};
pub(crate) use rules::{Rules, SCAN_MS};
#[cfg(feature = "server")]
pub(crate) use wait::Wait;
pub(crate) use watch::Health;
#[cfg(all(test, feature = "controller"))]
pub(crate) use {
    clock::PEER_CALL_MS, driver::FORWARDING_CALLS, hold::MISSED_IDS, liveness::REMINDERS,
};
#[cfg(feature = "controller")]
pub(crate) use {
    connection::{Connection, RelayId},
    draft::Cleans,
    driver::{
        Arrival, Call, CallFailure, CallReply, Context, Driver, FORWARD_MS, Leadership, Outgoing,
        RELAY_BATCH_BYTES, RelayLimits, Routing,
    },
    handover::{Comparison, Leader, Reception, Successor},
    peer_reports::{Reports, UnheardMasters},
};
