//! The controller's rules, without a log and without sockets.

mod elections;
mod held;
mod limits;
mod node;
mod requests;
mod sim;
mod state;
