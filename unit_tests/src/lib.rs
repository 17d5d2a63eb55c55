//! Shared parts of the unit tests: nodes that are driven only by inputs, small clusters with
//! message queues and simulated disks, and golden scripts.
//!
//! No test builds a state by hand: a log with several terms is reached as a real node reaches it.
//!
//! - [`node`]: one state with its replica and its disk;
//! - [`cluster`]: several nodes, virtual time, queues of messages;
//! - [`counter`]: a state machine that counts commands;
//! - [`inputs`]: constructors of messages and other inputs;
//! - [`notation`]: the format of traces;
//! - [`ports`]: free ports, each given to one test only;
//! - [`driver`]: production servers on virtual time, alone or in a cluster;
//! - [`snapshot_files`]: logs and snapshots on a simulated disk;
//! - [`properties`]: properties that hold for any input from outside;
//! - [`roles`]: n1 in a given role, with a given log;
//! - [`script`]: golden scripts, rewritten by `UPDATE_GOLDENFILES=1 cargo test -p unit_tests`.

pub mod cluster;
pub mod counter;
pub mod driver;
pub mod inputs;
pub mod node;
pub mod notation;
#[path = "../../behavioral_tests/src/ports.rs"]
pub mod ports;
pub mod properties;
pub mod roles;
pub mod script;
pub mod snapshot_files;

pub use cluster::Cluster;
pub use node::Node;
