//! Shared parts of the unit tests. The tests of the rules of Raft are in the package `rules`.
//!
//! - [`counter`]: a state machine that counts commands;
//! - [`ports`]: free ports, each given to one test only;
//! - [`driver`]: production servers on virtual time, alone or in a cluster;
//! - [`snapshot_files`]: logs and snapshots on a simulated disk;
//! - [`properties`]: properties that hold for any input from outside.

pub mod counter;
pub mod driver;
#[path = "../../behavioral_tests/src/ports.rs"]
pub mod ports;
pub mod properties;
pub mod snapshot_files;
