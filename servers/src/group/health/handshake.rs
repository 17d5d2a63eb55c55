//! Nodes remember each other's incarnations, so that a node whose data directory is an outdated
//! copy is detected, even if the whole cluster was stopped in between. Must never accept a Raft
//! message from a sender that does not remember this node's current incarnation: a peer with which
//! this node votes and stores entries must be able to say so later, if this node's directory is
//! replaced.
//!
//! A copy that was made while its node was running has the newest incarnation. So nodes also
//! remember how far each other's logs reach.

use std::collections::BTreeMap;

use messages::{
    Boot, Content, HandshakeReply, HandshakeRequest, Level, LogIndex, LogPosition, NodeId,
};
use states::{Config, Input, Micros, Raft, Replica, Time};

use crate::group::peers::Peers;
use crate::storage::{KnownIncarnations, LastIncarnation};

/// Interval at which a node reports how far its log reaches, if that has changed.
const POSITION_REPORT_INTERVAL: Micros = Micros(250_000);
/// Delay before a node persists that a log has grown. Persisting costs a sync, so the node waits
/// for the other nodes' reports about the same entries.
const PERSIST_DELAY: Micros = Micros(1_000_000);
/// Maximum run time that a restart loses. While the total is small, it is persisted more often, so
/// that a short wait also ends at a node that restarts often.
const MAX_RUN_TIME_LOST: Micros = Micros(60_000_000);
/// Interval at which a node sends handshakes to silent members.
const SILENT_MEMBER_INTERVAL: Micros = Micros(1_000_000);

/// The state of the handshakes in which this server and its peers exchange incarnations.
#[derive(Debug, Default)]
pub(crate) struct Handshake {
    /// This node's current incarnation.
    incarnation: Boot,
    /// This node's address in its configuration; may be empty.
    address: String,
    known_incarnations: KnownIncarnations,
    /// The known incarnations have changed since they were last written.
    is_changed: bool,
    /// Whether this node's log or a peer's has grown since the positions were last persisted.
    has_unpersisted_positions: bool,
    /// The run time that was added since it last caused a write.
    unpersisted_run_time: Micros,
    /// How far this node's log reaches, as each of the others was last told.
    told: BTreeMap<NodeId, LogPosition>,
    next_position_report: Time,
    /// When the new log positions will be persisted.
    persist_at: Option<Time>,
    /// When silent members are called next; `None` before the first turn.
    next_call: Option<Time>,
    /// Whether a peer must remember this incarnation before its messages are accepted.
    is_strict: bool,
    /// The incarnations of the nodes that remember this incarnation.
    known_to: BTreeMap<NodeId, Boot>,
    /// The generation that the nodes in `known_to` were told.
    generation: LogIndex,
    /// The incarnation that has introduced itself last for each other node.
    introduced: BTreeMap<NodeId, Boot>,
    /// When each peer was last sent a handshake, within the last heartbeat interval.
    asked: BTreeMap<NodeId, Time>,
    /// Messages to send once the known incarnations are durable.
    deferred_messages: Vec<(NodeId, Content)>,
}

impl Handshake {
    pub fn new(
        incarnation: Boot,
        address: String,
        mut known_incarnations: KnownIncarnations,
        replica: &Replica,
    ) -> Handshake {
        let is_strict =
            known_incarnations.introduction().is_some() && !replica.config.is_plain_protocol();
        let is_changed = replica.is_recovering() && known_incarnations.mark_promises_lost();
        Handshake {
            incarnation,
            address,
            known_incarnations,
            is_strict,
            is_changed,
            ..Handshake::default()
        }
    }

    /// Resets the handshakes for the next incarnation of a running node.
    pub fn restart(&mut self, incarnation: Boot, replica: &Replica) {
        let mut known_incarnations = std::mem::take(&mut self.known_incarnations);
        known_incarnations.add(incarnation);
        let address = std::mem::take(&mut self.address);
        *self = Handshake {
            is_changed: true,
            ..Handshake::new(incarnation, address, known_incarnations, replica)
        };
    }

    /// Returns whether a node has answered this node's introduction, if this node has any.
    pub fn is_known_to(&self, node: NodeId) -> bool {
        self.known_to.contains_key(&node) || self.known_incarnations.introduction().is_none()
    }

    /// Returns whether this node is waiting for the given incarnation of `node` to answer its
    /// handshake.
    pub fn awaits(&self, node: NodeId, incarnation: Boot, replica: &Replica) -> bool {
        self.known_to.get(&node) != Some(&incarnation) && self.introduction(replica).is_some()
    }

    /// Returns the newest incarnation of another node that the directory knows.
    pub fn known_incarnation(&self, node: NodeId) -> Option<Boot> {
        Some(self.known_incarnations.of(node).incarnation)
            .filter(|incarnation| *incarnation != Boot(0))
    }

    /// Returns whether this incarnation of another node was the last to introduce itself.
    pub fn is_introduced(&self, node: NodeId, incarnation: Boot) -> bool {
        self.introduced.get(&node) == Some(&incarnation)
    }

    /// Returns the newest incarnation of another node that may have counted. Returns `None` without
    /// fences, where any incarnation may have.
    pub fn last_counted(&self, node: NodeId) -> Option<LastIncarnation> {
        self.known_incarnations.has_fences().then(|| self.known_incarnations.of(node))
    }

    /// Records in the data directory whether its data is suspect.
    pub fn set_suspect(&mut self, is_suspect: bool) {
        self.is_changed |= self.known_incarnations.set_suspect(is_suspect);
    }

    /// Records the applied level in the data directory.
    pub fn note_level(&mut self, level: Level) {
        self.has_unpersisted_positions |= self.known_incarnations.note_level(level);
    }

    /// Returns whether messages from `node` may be accepted.
    pub fn admits(&self, node: NodeId) -> bool {
        !self.is_strict || self.known_to.contains_key(&node)
    }

    /// Notes how far the log of another node reaches, unless the report is from an incarnation that
    /// does not count.
    pub fn on_log_position(&mut self, node: NodeId, kept: LogPosition) {
        let counts = self
            .introduced
            .get(&node)
            .is_none_or(|incarnation| *incarnation == self.known_incarnations.of(node).incarnation);
        self.has_unpersisted_positions |=
            counts && self.known_incarnations.record_log_end(node, kept);
    }

    /// Notes that this node's log has grown. The writer records its end when it next writes the
    /// known incarnations.
    pub fn on_written(&mut self) {
        self.has_unpersisted_positions = true;
    }

    /// Returns the highest level that this directory has ever applied.
    pub fn highest_applied_level(&self) -> Level {
        self.known_incarnations.level()
    }

    /// Adds to the time for which this directory has been run by a program that supports the newest
    /// level. Returns the total.
    pub fn add_run_time(&mut self, time: Micros) -> Micros {
        self.known_incarnations.run_time.0 += time.0;
        self.unpersisted_run_time.0 += time.0;
        let total = self.known_incarnations.run_time;
        let interval = Micros(total.0 / 16).clamp(PERSIST_DELAY, MAX_RUN_TIME_LOST);
        if self.unpersisted_run_time >= interval {
            (self.is_changed, self.unpersisted_run_time) = (true, Micros(0));
        }
        total
    }

    /// Returns whether there is anything to persist or to send.
    pub fn has_more(&self) -> bool {
        self.is_changed || !self.deferred_messages.is_empty()
    }

    /// Returns the known incarnations if they must be persisted. They must be written after this
    /// turn's other writes.
    pub fn take_changed(&mut self, replica: &Replica) -> Option<KnownIncarnations> {
        self.is_changed |= replica.is_recovering() && self.known_incarnations.mark_promises_lost();
        std::mem::take(&mut self.is_changed).then(|| self.known_incarnations.clone())
    }

    /// Returns the messages to send once the known incarnations are durable.
    pub fn take_deferred_messages(&mut self) -> Vec<(NodeId, Content)> {
        std::mem::take(&mut self.deferred_messages)
    }

    /// Introduces this incarnation to a node that was heard, until that node remembers it.
    pub fn introduce(&mut self, to: NodeId, its_incarnation: Boot, now: Time, replica: &Replica) {
        if std::mem::replace(&mut self.generation, replica.directory_generation())
            != self.generation
        {
            // The generation has changed, so all peers need a new handshake.
            self.known_to.values_mut().for_each(|incarnation| *incarnation = Boot(0));
        }
        if self.known_to.get(&to) != Some(&its_incarnation)
            && self.asked.get(&to).is_none_or(|at| now >= *at + replica.config.heartbeat)
            && let Some(introduction) = self.introduction(replica)
        {
            self.asked.insert(to, now);
            self.deferred_messages.push((to, Content::HandshakeRequest(introduction)));
        }
    }

    /// Introduces this incarnation to silent members, at intervals. Such a member may hear this
    /// node and have no address for it, since it has missed the entry by which this node joined or
    /// moved. `first` stands for the members while the log names none.
    pub fn introduce_to_silent_members(
        &mut self,
        now: Time,
        replica: &Replica,
        peers: &Peers,
        first: &[NodeId],
    ) {
        if self.next_call.is_some_and(|at| now < at) {
            return;
        }
        self.next_call = Some(now + SILENT_MEMBER_INTERVAL);
        let members = replica.membership();
        let unlogged = first.iter().copied().filter(|_| members.voters.is_empty());
        let is_silent = |at: Time| now >= at + SILENT_MEMBER_INTERVAL + replica.config.election;
        for node in members.all().chain(unlogged).filter(|node| *node != replica.id) {
            if peers.last_heard_at(node).is_none_or(is_silent)
                && let Some(own) = self.introduction(replica)
            {
                let call = HandshakeRequest { has_not_heard_from_receiver: true, ..own };
                self.deferred_messages.push((node, Content::HandshakeRequest(call)));
            }
        }
    }

    fn introduction(&self, replica: &Replica) -> Option<HandshakeRequest> {
        let starts = self.known_incarnations.introduction();
        let starts = starts.filter(|_| !replica.config.is_plain_protocol())?;
        let members = replica.membership();
        let stated = members.contact(replica.id);
        let mut sender_addresses = Vec::from_iter(stated.map(|own| own.peer.clone()));
        if !self.address.is_empty() && !sender_addresses.contains(&self.address) {
            sender_addresses.push(self.address.clone());
        }
        let members_version = stated.map_or(0, |_| members.version);
        let directory_generation = replica.directory_generation();
        Some(HandshakeRequest { directory_generation, sender_addresses, members_version, ..starts })
    }

    /// Returns when a handshake may be due, or the log positions must be persisted.
    pub fn deadline(&self, replica: &Replica) -> Option<Time> {
        let repeats = self.asked.values().map(|at| *at + replica.config.heartbeat);
        let call = self.next_call.filter(|_| !replica.membership().all().eq([replica.id]));
        // A node that gets heartbeats has a turn before this, and need not wake for the call.
        let call = call.map(|at| at + Micros(3 * replica.config.heartbeat.0));
        repeats.chain(call).chain(self.persist_at).min()
    }

    /// Repeats introductions to nodes that were heard lately. The first introduction often comes
    /// before the connection, and without a leader no other frame follows until the election, which
    /// must find the logs compared.
    pub fn repeat_introductions(&mut self, now: Time, replica: &Replica, peers: &Peers) {
        let Config { heartbeat, election, .. } = replica.config;
        let due = self.asked.extract_if(.., |_, at| *at + heartbeat <= now);
        for (node, _) in due.collect::<Vec<_>>() {
            let is_heard = peers.last_heard_at(node).is_some_and(|at| now < at + election);
            if let Some(incarnation) = peers.incarnation(node).filter(|_| is_heard) {
                self.introduce(node, incarnation, now, replica);
            }
        }
    }

    /// Remembers the incarnation of another node, unless its directory is an older copy.
    /// `min_generation_to_supersede` is that of the [`HandshakeReply`].
    pub fn on_handshake_request(
        &mut self,
        from: NodeId,
        receiver_incarnation: Boot,
        told: &HandshakeRequest,
        min_generation_to_supersede: LogIndex,
    ) {
        if told.has_not_heard_from_receiver {
            // Another introduction shows whether this node's frames still reach that process.
            self.known_to.entry(from).and_modify(|known| *known = Boot(0));
        }
        let incarnation_unknown_to_receiver = self.known_incarnations.lost_incarnation(from, told);
        self.introduced.insert(from, receiver_incarnation);
        if incarnation_unknown_to_receiver.is_none()
            && self.known_incarnations.may_count(from, receiver_incarnation, told)
        {
            self.is_changed |= self.known_incarnations.remember(
                from,
                receiver_incarnation,
                told.directory_generation,
            );
        }
        let LastIncarnation { generation, kept, .. } = self.known_incarnations.of(from);
        let incarnation_unknown_to_receiver = incarnation_unknown_to_receiver.unwrap_or_default();
        let recognition = HandshakeReply {
            receiver_incarnation,
            incarnation_unknown_to_receiver,
            receiver_durable_commit: kept,
            receiver_last_counted_generation: generation,
            min_generation_to_supersede,
            no_later_incarnation_in_quorum: false,
        };
        self.deferred_messages.push((from, Content::HandshakeReply(recognition)));
    }

    /// Learns what another node remembers of this node. This node is recovering if its directory
    /// lacks something.
    pub fn on_handshake_reply(
        &mut self,
        from: NodeId,
        its: Boot,
        told: HandshakeReply,
        is_disk_outdated: bool,
    ) -> Option<Input> {
        let HandshakeReply {
            receiver_incarnation,
            incarnation_unknown_to_receiver,
            receiver_durable_commit: committed_position_we_held,
            ..
        } = told;
        if receiver_incarnation != self.incarnation {
            return None;
        }
        if incarnation_unknown_to_receiver == Boot(0) {
            self.known_to.insert(from, its);
            self.repeat_log_position(from); // the other node may have been down
        }
        // If this incarnation has been recovering, it has already told its peers so, or will.
        let is_news = !self.known_incarnations.is_recovering();
        is_news.then_some(Input::PeerReportedOurPastState {
            peer: from,
            is_disk_outdated,
            committed_position_we_held,
        })
    }

    /// Tells a node again how far this log reaches. A node with an empty log must learn of commits
    /// before it votes.
    pub fn repeat_log_position(&mut self, node: NodeId) {
        self.told.remove(&node);
        self.next_position_report = Time(0);
    }

    /// Runs the steps of [`exchange_log_positions`](Self::exchange_log_positions) that are due.
    pub fn exchange_log_positions_if_due(&mut self, now: Time, raft: &Raft) {
        if now >= self.next_position_report {
            self.next_position_report = now + POSITION_REPORT_INTERVAL;
            self.report_log_position(raft);
        }
        if self.has_unpersisted_positions
            && now >= *self.persist_at.get_or_insert(now + PERSIST_DELAY)
        {
            self.exchange_log_positions(raft);
        }
    }

    /// Tells the peers how far this node's log reaches, and persists how far theirs do.
    pub fn exchange_log_positions(&mut self, raft: &Raft) {
        self.report_log_position(raft);
        self.is_changed |= std::mem::take(&mut self.has_unpersisted_positions);
        self.persist_at = None;
    }

    fn report_log_position(&mut self, raft: &Raft) {
        let replica = &raft.replica;
        let commit = replica.commit_index();
        let position = |index| Some(LogPosition { term: replica.log().term_at(index)?, index });
        for node in replica.membership().followers(replica.id) {
            if !self.known_to.contains_key(&node) {
                continue;
            }
            // A leader knows how far a follower's log reaches sooner than the follower itself.
            let matched = raft.state().match_index(node);
            if let Some(kept) = matched.and_then(|matched| position(matched.min(commit))) {
                self.on_log_position(node, kept);
            }
            if let Some(own) = position(commit)
                && self.told.insert(node, own) != Some(own)
            {
                self.deferred_messages.push((node, Content::DurableCommitPosition(own)));
            }
        }
    }
}
