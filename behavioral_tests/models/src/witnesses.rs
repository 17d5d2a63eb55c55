//! A model of clusters with a witness over the production rules: release, budget, abandonment,
//! lending, snapshots, membership changes, lost disks and fences. Every order of its actions is
//! explored, within the bounds of a scenario.
//!
//! - *Requests* are queued on their link for any length of time. In an *exchange*, a node takes its
//!   queue from another, and the two answer each other until they are quiet, the sender's role
//!   changes, or it has borrowed one entry. A leader's exchange begins and ends with a heartbeat.
//! - *Disks* write at once, except those of leaders in scenarios where they lag.
//! - *The witness* drops what is released at once. Each command that it keeps counts as one byte.
//! - *Time* protects no leader, so a data node may stand at any moment. A leader hears all that have
//!   answered since it last *waited*, which lets its timeouts for silence and abandonment expire.
//!
//! Checked in every state: commits agree, leaders hold all entries committed in earlier terms, and
//! the witness only follows. Then the nodes restart from their disks, and run without faults:
//!
//! - *failover*: each smallest quorum of nodes that are neither recovering nor abandoned elects a
//!   leader, which commits, and ends or reverts a membership change;
//! - *repair*: if there is such a quorum, all members come to count and to hold the whole log, and
//!   no write waits.
//!
//! Not covered: reads, lost and repeated messages, evicted entries, cut tails, and two processes
//! with one id.

mod cluster;
mod recovery;
mod scenarios;

use self::cluster::Cluster;
use self::scenarios::SCENARIOS;
use crate::scenario::Exploration;

pub(crate) fn explorations() -> impl Iterator<Item = Exploration> {
    SCENARIOS.iter().map(|it| Exploration::of::<Cluster>(it.name, it.about, it))
}
