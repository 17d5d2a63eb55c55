//! Whether this node's data can be trusted.
//!
//! Three checks look for faults:
//! - [`digests`]: does the node hold the same data as the others?
//! - `scrub`: are its files still intact?
//! - `handshake`: is its data directory an older copy?
//!
//! `local_state` keeps the node's verdict on itself, [`member_health`] defines a healthy member, and [`report`] is
//! what the lifecycle is told. `backups` lets a backup be compared with other nodes. [`verdict`]
//! judges the cluster as a whole, and [`client_access`] finds the nodes that refuse its clients.

pub mod backups;
pub mod client_access;
pub mod digests;
pub(super) mod handshake;
pub mod local_state;
pub mod member_health;
pub mod membership_guard;
mod new_voters;
pub mod report;
pub(super) mod scrub;
pub mod verdict;

use std::collections::BTreeMap;

use messages::{LogTime, NodeId};
use states::{Replica, Time};

use self::backups::{CheckResults, CheckedSnapshot};
use self::digests::{Comparison, Digests};
use self::handshake::Handshake;
use self::local_state::OwnHealth;
use self::member_health::Watermark;
use self::new_voters::NewVoters;
use self::scrub::ScrubSchedule;
use crate::group::settings::ServerSettings;

/// A server's state concerning its own health and that of other nodes.
pub(super) struct HealthTables {
    pub own: OwnHealth,
    pub digests: Digests,
    /// How the nodes compare their data, if they do.
    pub comparison: Option<Comparison>,
    pub results: CheckResults,
    pub checked_snapshot: CheckedSnapshot,
    pub scrub: ScrubSchedule,
    /// The earliest time at which disputed data is rebuilt.
    pub rebuild_at: Time,
    pub handshake: Handshake,
    pub watermark: Watermark,
    pub new_voters: NewVoters,
    /// Since when this node leads, if it does.
    pub led_since: Option<Time>,
    /// When a leader next passes its observations of the other voters to the Raft core.
    pub next_observation: Time,
    /// At a leader, the time of the oldest entry that each standby lacks.
    pub lacks_since: BTreeMap<NodeId, LogTime>,
}

impl HealthTables {
    pub fn new(settings: &ServerSettings, replica: &Replica, now: Time) -> HealthTables {
        HealthTables {
            own: OwnHealth::new(
                settings.is_wrong,
                settings.known_incarnations.is_suspect(),
                settings.is_disputed.then(|| settings.first_dispute_stage.after_restart()),
            ),
            digests: Digests::new(settings.verify_every),
            comparison: None,
            results: CheckResults::default(),
            checked_snapshot: CheckedSnapshot::default(),
            scrub: ScrubSchedule::new(settings.verify_every, now),
            rebuild_at: now,
            handshake: Handshake::new(
                settings.incarnation,
                settings.address.clone(),
                settings.known_incarnations.clone(),
                replica,
            ),
            watermark: Watermark::default(),
            new_voters: NewVoters::new(replica.membership()),
            led_since: None,
            next_observation: now,
            lacks_since: BTreeMap::new(),
        }
    }
}
