//! loadgen as its users run it: against the real server, and against one with a fault.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod changes;
mod ci;
mod commands;
mod compare;
mod failover;
mod faults;
mod faulty;
mod first_run;
mod frames;
mod gate;
mod interrupts;
mod jvm;
mod lag;
mod like;
mod limits;
mod lists;
mod neighbour;
mod node;
mod overload;
mod pages;
mod paired;
mod pauses;
mod released;
mod scenarios;
mod scripts;
mod stalls;
mod starts;
mod tool;
