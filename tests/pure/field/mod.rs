//! Faults of NameServers from public reports. Each test does to this server what caused the fault.
//!
//! `FIELD.md` lists all reports, each with the test that shows what this server does, or with the
//! reason why there is no test.

mod interop;
mod liveness;
mod operating;
mod order;
mod parsing;
mod scale;
mod security;
mod starting;
mod topics;
mod world;
