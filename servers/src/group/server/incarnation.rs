//! Handles a node whose incarnation is lower than an earlier one of its own, because its directory
//! was emptied or rolled back. Peers drop its frames, and the log ignores its writes, so it
//! continues with a higher incarnation.

use messages::{Boot, Content, HandshakeReply, LogIndex, LogPosition, NodeId};
use states::Input;

use super::Server;

use crate::machine::StateMachine;
use crate::os::log::warn;
use crate::storage::format::record::mix;

impl<M: StateMachine> Server<M> {
    /// Returns this node's incarnation, for the headers of frames. It can rise in any turn.
    pub fn incarnation(&self) -> Boot {
        self.settings.incarnation
    }

    /// Tells a peer whose frame was dropped that it is behind, so that an older copy stops counting
    /// at once.
    pub(super) fn on_outdated(&mut self, from: NodeId, its: Boot) {
        let config = &self.raft.replica.config;
        if !config.is_plain_protocol()
            && let Some(newest) = self.peers.incarnation_reminder(from, self.now, config.heartbeat)
        {
            let told = self.health.handshake.reply_to_outdated(view!(self), from, its, newest);
            self.outbox.send(from, Content::HandshakeReply(told));
        }
    }

    pub(super) fn on_handshake_reply(&mut self, from: NodeId, its: Boot, told: HandshakeReply) {
        // A slow disk can hold a handshake back until this node has another incarnation. The peer
        // then misses the present one in it.
        let is_older = ![Boot(0), self.incarnation()]
            .contains(&told.incarnation_unknown_to_receiver)
            && !told.no_later_incarnation_in_quorum
            && told.receiver_last_counted_generation >= self.replica().directory_generation();
        let input = self.health.handshake.on_handshake_reply(from, its, told, is_older);
        self.step(input);
        if told.receiver_incarnation == self.incarnation() {
            self.checks.digests.repeat_report();
            self.advance_incarnation_past(
                told.incarnation_unknown_to_receiver,
                told.min_generation_to_supersede,
                is_older.then_some(from),
            );
        }
    }

    /// Moves to an incarnation above the last one whose writes the applied log has recorded. That
    /// is no reason to recover: a lost or recovering directory forwards writes too, and peers
    /// remember the incarnations that have counted.
    pub(super) fn exceed_logged_incarnation(&mut self) {
        let replica = self.replica();
        let logged = self
            .sessions()
            .newest_incarnation(replica.id)
            .filter(|incarnation| *incarnation > self.incarnation());
        if let Some(logged) = logged.filter(|_| self.state().leader(replica).is_some()) {
            self.advance_incarnation_past(
                logged,
                replica.log().latest_fence_index(replica.id),
                None,
            );
        }
    }

    /// Continues as a new incarnation if `known` is above the current one, unless the fence
    /// excludes this directory. If the peer `reporter` reports that `known` may have made promises,
    /// this node has to recover. Pending writes carry the old incarnation, and end as uncertain.
    fn advance_incarnation_past(&mut self, known: Boot, fence: LogIndex, reporter: Option<NodeId>) {
        if known <= self.incarnation() || self.replica().directory_generation() < fence {
            return;
        }
        warn!(
            "the cluster has seen a later incarnation of this node: continuing with a higher \
             incarnation number"
        );
        self.time_out_all_clients();
        let incarnation = known.next(mix(self.incarnation().0) as u32);
        self.settings.incarnation = incarnation;
        self.applier.set_node(self.raft.replica.id, incarnation);
        self.step(reporter.map(|peer| Input::PeerReportedOurPastState {
            peer,
            is_disk_outdated: true,
            committed_position_we_held: LogPosition::ZERO,
        }));
        self.health.handshake.restart(incarnation, &self.raft.replica);
    }
}
