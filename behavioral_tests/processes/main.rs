//! Tests that start the program `raft`. They are one test program, so that their waits overlap.
//!
//! Cargo builds a program only for the tests of its own package, so `raft/Cargo.toml` names this
//! file.

mod common;

mod clients;
mod clocks;
mod cluster;
mod failing_disk;
mod full_disk;
mod leader_election;
#[cfg(feature = "libzmq")]
mod libzmq;
mod log_replication;
mod moving;
mod names;
mod portable;
mod program;
mod proxy;
