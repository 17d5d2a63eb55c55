//! The leader's side of the extensions to Raft, which are in neither the paper nor the thesis. The
//! core algorithm calls them through the few functions in `hooks`.
//!
//! - `trust`, `readmission`: readmitting followers that may have lost persisted votes or entries;
//! - `witnesses`: voters without a state machine;
//! - `standbys`: learners at another site, which can take over;
//! - `levels`: feature levels, for members that run different releases;
//! - `leases`: reads without a round of heartbeats;
//! - `clock`: the clock that timestamps entries;
//! - `wall_clocks`: the median of the nodes' wall clocks;
//! - `give_way`: a leader that cannot serve writes gives up leadership;
//! - `lost_entries`: detecting links that deliver heartbeats but drop entries;
//! - `disk_space`: full disks;
//! - `fetched`: entries that the leader reads from disk for a lagging follower.

pub mod clock;
mod disk_space;
pub mod fetched;
pub mod give_way;
pub mod hooks;
pub mod leases;
pub mod levels;
pub mod lost_entries;
pub mod readmission;
mod standbys;
mod trust;
pub mod wall_clocks;
pub mod witnesses;
