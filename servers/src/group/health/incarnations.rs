//! What a node tells a peer whose incarnation is lower than an earlier one of its own, because its
//! directory was emptied or rolled back. Must never displace an incarnation that peers still hear,
//! unless that one does not count towards quorums.

use messages::{Boot, HandshakeReply, Level, LogIndex, LogPosition, NodeId};

use super::handshake::Handshake;
use crate::group::peers::HeardPeer;
use crate::group::view::{ClusterView, REPORT_GAP};

/// A generation that is higher than every real one.
const NO_GENERATION: LogIndex = LogIndex(u64::MAX);

impl Handshake {
    /// Repeats the handshakes that peers have not answered. `level` is the applied one.
    pub fn advance(&mut self, view: ClusterView, level: Level) {
        let ClusterView { now, peers, settings, .. } = view;
        self.note_level(level);
        self.repeat_introductions(now, view.replica(), peers);
        self.introduce_to_silent_members(now, view.replica(), peers, &settings.first_members);
        self.exchange_log_positions_if_due(now, view.raft);
    }

    /// Returns the nodes that this node currently hears, with the addresses that they have
    /// announced.
    pub fn heard_peers<'a>(&'a self, view: ClusterView<'a>) -> impl Iterator<Item = HeardPeer<'a>> {
        let (replica, has_leader) = (view.replica(), view.state().leader(view.replica()).is_some());
        let heard = view.peers.addresses().filter(move |(node, ..)| view.hears(*node, REPORT_GAP));
        heard.map(move |(node, addresses, version)| {
            let awaits = |its| self.awaits(node, its, replica);
            let is_needed = version > replica.membership().version || !has_leader;
            let is_deaf = view.peers.incarnation(node).is_some_and(awaits);
            HeardPeer { node, addresses, is_needed, is_deaf }
        })
    }

    /// Returns the reply to a frame of an outdated incarnation of a peer, whose newest one is `newest`.
    pub fn reply_to_outdated(
        &self,
        view: ClusterView,
        from: NodeId,
        receiver_incarnation: Boot,
        newest: Boot,
    ) -> HandshakeReply {
        let counted = self.last_counted(from);
        HandshakeReply {
            receiver_incarnation,
            incarnation_unknown_to_receiver: newest,
            receiver_durable_commit: LogPosition::ZERO,
            receiver_last_counted_generation: counted.map_or(NO_GENERATION, |last| last.generation),
            min_generation_to_supersede: view
                .displacing_generation(from)
                .max(self.outranking_generation(view, from, newest)),
            no_later_incarnation_in_quorum: counted
                .is_some_and(|last| last.incarnation <= receiver_incarnation),
        }
    }

    /// Returns the lowest generation that outranks a member's newest incarnation. The answer
    /// reaches only the process at the member's address, so if the newest incarnation is another
    /// process, it cannot be readmitted from here. While it is heard, it keeps its place only if it
    /// counts.
    fn outranking_generation(&self, view: ClusterView, node: NodeId, newest: Boot) -> LogIndex {
        match self.last_counted(node) {
            _ if !view.hears(node, REPORT_GAP) => LogIndex(0),
            None => NO_GENERATION,
            Some(last) if last.generation < view.replica().log().latest_fence_index(node) => {
                LogIndex(0)
            }
            Some(last) if last.incarnation == newest => last.generation.next(),
            Some(_) if self.is_introduced(node, newest) => LogIndex(0),
            Some(last) => last.generation, // that directory may just have restarted
        }
    }
}
