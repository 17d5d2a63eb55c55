//! A node that is behind an earlier incarnation of itself, because its directory was emptied or
//! rolled back. Peers drop its frames, and the log ignores its writes, so it counts on from there.
//! Must never displace an incarnation that peers still hear.

use log::warn;
use messages::{Boot, Content, LogPosition, NodeId, Recognition};
use states::{Input, Micros};

use super::Server;
use crate::group::introductions;
use crate::machine::StateMachine;
use crate::storage::format::record::mix;

/// Extra silence after which an incarnation counts as ended. Followers send each other only one
/// report a second.
pub(super) const REPORT_GAP: Micros = Micros(1_500_000);

impl<M: StateMachine> Server<M> {
    /// Returns this node's incarnation, for the headers of frames. It can rise in any turn.
    pub fn boot(&self) -> Boot {
        self.settings.boot
    }

    /// Tells a peer whose frame was dropped that it is behind, so that it stops counting at once. It
    /// learns which incarnation to exceed only when that one is silent.
    pub(super) fn on_outdated(&mut self, from: NodeId, boot: Boot) {
        let may_exceed = self.may_displace(from) && !self.hears(from, REPORT_GAP);
        let replica = &self.raft.replica;
        if introductions::are_understood(replica)
            && let Some(newest) = self.peers.remind(from, self.now, replica.config.heartbeat)
        {
            let (missing, kept) = (if may_exceed { newest } else { boot }, LogPosition::ZERO);
            self.send(from, Content::Recognition(Recognition { boot, missing, kept }));
        }
    }

    /// Returns whether an outdated process may take the place of this member's newest one. It may be
    /// the replaced host; without a leader, neither of the two would count again.
    pub(super) fn may_displace(&self, node: NodeId) -> bool {
        let replica = self.replica();
        replica.log().fence(node).0 == 0 || self.state().leader(replica).is_some()
    }

    pub(super) fn on_recognition(&mut self, from: NodeId, its: Boot, told: Recognition) {
        let input = self.introductions.on_recognition(from, its, told);
        self.step(input);
        if told.boot == self.boot() {
            self.digests.repeat_report();
            self.exceed(told.missing, from);
        }
    }

    /// Exceeds the incarnation whose writes the applied log has recorded last.
    pub(super) fn exceed_logged_incarnation(&mut self) {
        let replica = self.replica();
        let logged = self.sessions().newest_boot(replica.id);
        if let Some((logged, leader)) = logged.zip(self.state().leader(replica)) {
            self.exceed(logged, leader);
        }
    }

    /// Goes on as a new incarnation if `known` is above this one. That one may have made promises,
    /// so this node has to recover. Open writes carry the old number, and end as uncertain.
    fn exceed(&mut self, known: Boot, witness: NodeId) {
        if known <= self.boot() {
            return;
        }
        warn!("the cluster knows a later incarnation of this node: it continues above that one");
        self.abandon();
        // The lowest bit marks a directory that was empty lately.
        let own = self.boot().0;
        let boot = known.next((mix(own) & !1 | own & 1) as u32);
        self.settings.boot = boot;
        self.applier.set_node(self.raft.replica.id, boot);
        self.introductions.restart(boot, &self.raft.replica);
        self.step(Input::Recognized { by: witness, is_older: true, kept: LogPosition::ZERO });
    }
}
