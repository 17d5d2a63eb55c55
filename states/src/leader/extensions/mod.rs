//! The leader's side of the extensions to Raft, which are in neither the paper nor the thesis. The
//! core algorithm calls them through the few functions in `hooks`.
//!
//! - `recovering_followers`, `readmission`: readmitting followers that may have lost persisted votes or entries;
//! - `witnesses`: voters without a state machine;
//! - `standbys`: learners at another site, which can take over;
//! - `levels`: feature levels, for members that run different releases;
//! - `leases`: reads without a round of heartbeats;
//! - `clock`: the clock that timestamps entries;
//! - `wall_clocks`: the median of the nodes' wall clocks;
//! - `stall_detection`: a leader that cannot serve writes gives up leadership;
//! - `lost_entries`: detecting links that deliver heartbeats but drop entries;
//! - `disk_space`: full disks;
//! - `disk_reads`: entries that the leader reads from disk for a lagging follower.

pub mod clock;
pub mod disk_reads;
mod disk_space;
pub mod hooks;
pub mod leases;
pub mod levels;
pub mod lost_entries;
pub mod readmission;
mod recovering_followers;
pub mod stall_detection;
mod standbys;
pub mod wall_clocks;
pub mod witnesses;
