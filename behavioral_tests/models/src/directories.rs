//! A model of replaced data directories over the production rules: fences, empty nodes, several
//! processes with one id, and late messages. Every order of its actions is explored, within the
//! bounds of a scenario.
//!
//! - *Requests* to an id are queued for every running process with that id, for any length of time.
//!   In an *exchange*, one process takes its queue from another, and the two answer each other until
//!   they are quiet or the sender's role changes. Meanwhile other processes with their ids get nothing.
//!   A leader's exchange begins with a heartbeat.
//! - *Faults* are counted: a queue is lost; a process restarts; or the replies to a queue are delayed.
//!   A delayed reply may arrive at any time, repeatedly, and at any process with its receiver's id.
//! - *A replacement* starts with an empty directory at any time. The old process runs on, unless the
//!   level has no fences. Nothing filters frames by incarnation.
//! - *Time* protects nobody: the election timeout is zero and every pre-vote is granted. So a voter
//!   may stand at any moment, and a leader may fence a directory that it has just heard.
//!
//! Checked: one leading process in each term, leaders hold all entries committed in earlier terms,
//! commits agree, and nobody rejects a leader's log as a contradiction.
//!
//! Not covered: snapshots, reads, lending, cut tails, writes that are not yet durable, appends that
//! are sent again after a loss, messages of a lower term than their receiver's, and liveness.

mod cluster;
mod scenarios;

use self::cluster::Cluster;
use self::scenarios::SCENARIOS;
use crate::scenario::Exploration;

pub(crate) fn explorations() -> impl Iterator<Item = Exploration> {
    SCENARIOS.iter().map(|it| Exploration::of::<Cluster>(it.name, it.about, it))
}
