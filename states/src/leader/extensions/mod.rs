//! What this project adds to the leader of the paper and the thesis. The paper's algorithm reaches
//! these rules through the few calls in `hooks`.
//!
//! - `trust`, `readmission`: followers that may have lost what they promised;
//! - `witnesses`: voters without a state machine;
//! - `standbys`: learners at another site, which can take over;
//! - `levels`: members whose programs differ;
//! - `leases`: reads without a round of heartbeats;
//! - `clock`: log time; `wall_clocks`: the median of the nodes' wall clocks;
//! - `give_way`: a leader that cannot serve writes lets another node lead;
//! - `lost_entries`: links that carry heartbeats and lose entries;
//! - `disk_space`: full disks; `fetched`: entries that a follower gets from the leader's disk.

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
