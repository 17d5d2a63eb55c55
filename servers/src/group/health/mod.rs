//! Which members are healthy, and whether the cluster as a whole is.
//!
//! [`member_health`] defines a healthy member, and `assessment` applies that to this node and, at a
//! leader, to all members. [`verdict`] judges the cluster from that evidence, and
//! [`membership_guard`] a change of its members. `handshake` finds a data directory that is an older
//! copy. [`report`] is what the lifecycle is
//! told. The checks of the data itself are in [`integrity`](super::integrity).

pub(super) mod assessment;
mod evidence;
pub(super) mod handshake;
mod incarnations;
pub mod member_health;
pub mod membership_guard;
mod new_voters;
pub mod report;
mod standby_lags;
pub mod verdict;

use std::collections::BTreeMap;

use messages::NodeId;
use messages::health::RefusedClients;
use states::{Replica, Time};

use self::assessment::Assessment;
use self::handshake::Handshake;
use self::member_health::Watermark;
use self::new_voters::NewVoters;
use self::standby_lags::StandbyLags;
use crate::group::integrity::local_state::OwnHealth;
use crate::group::settings::ServerSettings;
use crate::group::view::ClusterView;

/// What a node remembers about the health of the members.
pub(super) struct HealthTables {
    pub handshake: Handshake,
    /// Which clients this node refuses, and other members as far as its host can tell.
    pub refused_clients: BTreeMap<NodeId, RefusedClients>,
    pub standby_lags: StandbyLags,
    watermark: Watermark,
    new_voters: NewVoters,
    /// When a leader next passes its observations of the other voters to the Raft core.
    next_observation: Time,
}

impl HealthTables {
    pub fn new(settings: &ServerSettings, replica: &Replica, now: Time) -> HealthTables {
        HealthTables {
            handshake: Handshake::new(
                settings.incarnation,
                settings.address.clone(),
                settings.known_incarnations.clone(),
                replica,
            ),
            refused_clients: BTreeMap::new(),
            standby_lags: StandbyLags::default(),
            watermark: Watermark::default(),
            new_voters: NewVoters::new(replica.membership()),
            next_observation: now,
        }
    }

    /// Returns the facts by which members are judged.
    pub fn assess<'a>(&'a self, view: ClusterView<'a>, own: &'a OwnHealth) -> Assessment<'a> {
        Assessment { view, own, tables: self }
    }

    /// Follows the membership, and how far a healthy member's log must reach.
    pub fn advance(&mut self, view: ClusterView) {
        self.new_voters.update(view.replica().membership(), view.now);
        if view.leads() {
            self.watermark.advance(view.now, view.replica());
        }
    }

    /// Notes that a member has sent its health report.
    pub fn on_report(&mut self, now: Time) {
        self.next_observation = now;
    }

    /// Returns whether a leader must update its observations, and if so counts that as done. It must
    /// when it is elected, after each health report, and otherwise once in each heartbeat interval.
    pub fn take_due_observation(&mut self, view: ClusterView) -> bool {
        if !view.leads() {
            self.next_observation = Time(0);
            return false;
        }
        let is_due = view.now >= self.next_observation;
        if is_due {
            self.next_observation = view.now + view.replica().config.heartbeat;
        }
        is_due
    }
}
