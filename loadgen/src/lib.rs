//! The load generator: thousands of RocketMQ brokers and clients against one NameServer.
//!
//! | module | job |
//! |---|---|
//! | `units`, `host`, `options`, `access` | what the others are given |
//! | `plan` | what is sent when; follows from the options alone |
//! | `judge` | right or wrong, fast or slow, or was it the machine? |
//! | `drive` | sockets: one thread for each CPU of the tool |
//! | `report` | text, JSON, and a page with charts |
//! | `run` | one run from start to end, a good place to begin |
//! | `compare`, `find_max` | many runs: two servers, stored results, the highest rate |
//!
//! Each module uses only those above it. A run uses the wire format and the runtime of the library,
//! never its server, so it tests the Java NameServer just as well.

mod access;
pub mod compare;
pub mod drive;
#[doc(hidden)]
pub mod find_max;
pub mod host;
pub mod judge;
#[doc(hidden)]
pub mod node;
pub mod options;
pub mod plan;
pub mod report;
pub mod run;
#[doc(hidden)]
pub mod self_test;
pub mod units;
