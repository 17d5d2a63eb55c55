//! A harness for the rules of Raft, used by their tests and by `learn`: nodes that are driven only
//! by inputs, small clusters with message queues and simulated disks, and golden scripts.
//!
//! No test builds a state by hand: a log with several terms is reached as a real node reaches it.
//!
//! - [`node`]: one state with its replica and its disk;
//! - [`cluster`]: several nodes, virtual time, queues of messages;
//! - [`inputs`]: constructors of messages and other inputs;
//! - [`notation`]: the format of traces;
//! - [`roles`]: n1 in a given role, with a given log;
//! - [`script`]: golden scripts, rewritten by `UPDATE_GOLDENFILES=1 cargo test --test rules`.

pub mod cluster;
pub mod inputs;
pub mod node;
pub mod notation;
pub mod roles;
pub mod script;

pub use cluster::Cluster;
pub use node::Node;
