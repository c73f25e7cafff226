//! A NameServer for Apache RocketMQ. Brokers register their topics with it, and clients ask it which
//! brokers hold a topic.
//!
//! Most people need only the program `namesrv`, which `README.md` introduces. The library has two parts:
//!
//! | module | cargo feature | contains |
//! |---|---|---|
//! | [`wire`] | none | RocketMQ's remoting protocol, without I/O |
//! | `cli` | `server` | the program's entry point |
//!
//! Every release keeps the example below working. Other items can change. `ARCHITECTURE.md` explains the internals.
//!
//! # Example
//!
//! This reads a request from received bytes, without copying them:
//!
//! ```
//! use namesrv::wire::frame::{self, FrameLimits};
//! use namesrv::wire::header::Header;
//!
//! let received = b"\0\0\0\x1b\0\0\0\x17{\"code\":106,\"opaque\":7}";
//! let limits = FrameLimits::DEFAULT;
//! assert!(frame::cut(&received[..10], &limits)?.is_none());
//!
//! let frame = frame::cut(received, &limits)?.expect("the frame is complete");
//! let header = Header::parse(&frame, &limits)?;
//! assert_eq!((header.code, header.opaque), (106, 7));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

#[cfg(feature = "server")]
pub mod cli;
pub mod wire;

// These are public only for loadgen, the tests and the benches, and promise nothing.
#[doc(hidden)]
#[cfg_attr(
    not(feature = "server"),
    expect(dead_code, reason = "only the server has sockets")
)]
pub mod connection;
#[doc(hidden)]
#[cfg_attr(
    not(feature = "server"),
    expect(dead_code, reason = "only the server has a ring and metrics")
)]
pub mod load;
#[doc(hidden)]
#[cfg_attr(
    not(feature = "server"),
    expect(dead_code, reason = "only the server has files and a memory limit")
)]
pub mod route;
#[doc(hidden)]
#[cfg(feature = "rt")]
pub mod rt;
#[doc(hidden)]
#[cfg(feature = "server")]
pub mod server;
#[doc(hidden)]
#[cfg_attr(
    not(feature = "server"),
    expect(dead_code, reason = "only the server has ports and metrics")
)]
pub mod session;
#[doc(hidden)]
#[cfg_attr(
    not(feature = "server"),
    expect(dead_code, reason = "only the server reloads settings")
)]
pub mod settings;
#[doc(hidden)]
#[cfg_attr(
    not(feature = "server"),
    expect(dead_code, reason = "only the server has sockets")
)]
pub mod transport;

mod collect;
#[cfg_attr(
    not(feature = "controller"),
    allow(
        dead_code,
        unused_imports,
        reason = "only the controller's node runs the rules"
    )
)]
mod controller;
#[cfg(feature = "server")]
mod diagnosis;
#[cfg(all(test, feature = "server"))]
mod manual;
