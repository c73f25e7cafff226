#![doc = include_str!("../ARCHITECTURE.md")]

#[cfg(feature = "rt")]
pub mod rt;
#[cfg(feature = "server")]
pub mod server;
pub mod wire;

// Internals. They are public because tests use them, and because releases have exposed them.
#[doc(hidden)]
pub mod connection;
#[doc(hidden)]
pub mod controller;
#[doc(hidden)]
#[cfg_attr(
    not(feature = "server"),
    expect(dead_code, reason = "only the server has files and a memory limit")
)]
pub mod route;
#[doc(hidden)]
pub mod session;
#[doc(hidden)]
#[cfg_attr(
    not(feature = "server"),
    expect(dead_code, reason = "only the server reloads settings")
)]
pub mod settings;
#[doc(hidden)]
pub mod transport;

mod compat;
#[cfg(all(test, feature = "server"))]
mod manual;
