//! Handles a node whose incarnation is lower than an earlier one of its own, because its directory
//! was emptied or rolled back. Peers drop its frames, and the log ignores its writes, so it
//! continues with a higher incarnation. Must never displace an incarnation that peers still hear,
//! unless that one does not count towards quorums.

use messages::{Boot, Content, HandshakeReply, LogIndex, LogPosition, NodeId};
use states::{Input, Micros, Role};

use super::Server;
use crate::group::peers::HeardPeer;
use crate::machine::StateMachine;
use crate::os::log::warn;
use crate::storage::format::record::mix;

/// Extra silence after which an incarnation counts as ended. Followers send each other only one
/// report a second.
pub(super) const REPORT_GAP: Micros = Micros(1_500_000);

/// A generation that is higher than every real one.
const NO_GENERATION: LogIndex = LogIndex(u64::MAX);

impl<M: StateMachine> Server<M> {
    /// Returns this node's incarnation, for the headers of frames. It can rise in any turn.
    pub fn incarnation(&self) -> Boot {
        self.settings.incarnation
    }

    /// Returns the nodes that this node currently hears, with the addresses that they have
    /// announced.
    pub(crate) fn heard_peers(&self) -> impl Iterator<Item = HeardPeer<'_>> {
        let (replica, has_leader) = (self.replica(), self.leadership().leader.is_some());
        let heard = self.peers.addresses().filter(|(node, ..)| self.hears(*node, REPORT_GAP));
        heard.map(move |(node, addresses, version)| {
            let awaits = |its| self.health.handshake.awaits(node, its, replica);
            let is_needed = version > replica.membership().version || !has_leader;
            let is_deaf = self.peers.incarnation(node).is_some_and(awaits);
            HeardPeer { node, addresses, is_needed, is_deaf }
        })
    }

    /// Repeats the handshakes that peers have not answered.
    pub(super) fn advance_handshakes(&mut self) {
        let handshake = &mut self.health.handshake;
        handshake.note_level(self.applier.level());
        handshake.repeat_introductions(self.now, &self.raft.replica, &self.peers);
        handshake.introduce_to_silent_members(
            self.now,
            &self.raft.replica,
            &self.peers,
            &self.settings.first_members,
        );
        handshake.exchange_log_positions_if_due(self.now, &self.raft);
    }

    /// Tells a peer whose frame was dropped that it is behind, so that an older copy stops counting
    /// at once.
    pub(super) fn on_outdated(&mut self, from: NodeId, receiver_incarnation: Boot) {
        let replica = &self.raft.replica;
        if !replica.config.is_plain_protocol()
            && let Some(incarnation_unknown_to_receiver) =
                self.peers.incarnation_reminder(from, self.now, replica.config.heartbeat)
        {
            let counted = self.health.handshake.last_counted(from);
            let told = HandshakeReply {
                receiver_incarnation,
                incarnation_unknown_to_receiver,
                receiver_durable_commit: LogPosition::ZERO,
                receiver_last_counted_generation: counted
                    .map_or(NO_GENERATION, |last| last.generation),
                min_generation_to_supersede: self
                    .displacing_generation(from)
                    .max(self.outranking_generation(from, incarnation_unknown_to_receiver)),
                no_later_incarnation_in_quorum: counted
                    .is_some_and(|last| last.incarnation <= receiver_incarnation),
            };
            self.send(from, Content::HandshakeReply(told));
        }
    }

    /// Returns the lowest generation that outranks a member's newest incarnation. The answer
    /// reaches only the process at the member's address, so if the newest incarnation is another
    /// process, it cannot be readmitted from here. While it is heard, it keeps its place only if it
    /// counts.
    fn outranking_generation(&self, node: NodeId, newest: Boot) -> LogIndex {
        let handshake = &self.health.handshake;
        match handshake.last_counted(node) {
            _ if !self.hears(node, REPORT_GAP) => LogIndex(0),
            None => NO_GENERATION,
            Some(last) if last.generation < self.replica().log().latest_fence_index(node) => {
                LogIndex(0)
            }
            Some(last) if last.incarnation == newest => last.generation.next(),
            Some(_) if handshake.is_introduced(node, newest) => LogIndex(0),
            Some(last) => last.generation, // that directory may just have restarted
        }
    }

    /// Returns the lowest generation that may take the place of a member's newest incarnation. Only
    /// a leader lets a replaced directory do so: it knows whether the replacement is gone, and can
    /// readmit the node.
    pub(super) fn displacing_generation(&self, node: NodeId) -> LogIndex {
        if self.state().role() == Role::Leader {
            LogIndex(0)
        } else {
            self.replica().log().latest_fence_index(node)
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
            self.health.digests.repeat_report();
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
