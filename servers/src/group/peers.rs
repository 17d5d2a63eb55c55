//! What a server has learnt about each other node from its frames, apart from what the Raft core
//! knows. Must never be used to decide whether a node is a member.

use std::collections::BTreeMap;

use messages::health::{DataCondition, HealthReport, PortSettings, RefusedClients};
use messages::{BatchOrigin, Boot, Forward, HandshakeRequest, NodeId};
use states::{Micros, Time};

/// Maximum size of an address, in bytes: the longest host name and a port.
const MAX_ADDRESS_BYTES: usize = 260;

/// What is known about the other nodes.
#[derive(Debug, Default)]
pub(crate) struct Peers(BTreeMap<NodeId, Peer>);

/// A node whose frames arrive.
#[derive(Clone, Copy, Debug)]
pub struct HeardPeer<'a> {
    /// The node.
    pub node: NodeId,
    /// The addresses at which the node says that it can be reached.
    pub addresses: &'a [String],
    /// Whether these addresses should be tried in addition to the known ones: a later membership
    /// lists them, or there is no leader that could log them. Otherwise the operator's host names
    /// stay in force.
    pub is_needed: bool,
    /// Whether the node's process has not answered this node's handshake.
    pub is_deaf: bool,
}

/// What is known about one node.
#[derive(Debug, Default)]
struct Peer {
    heard: Time,
    /// When the peer last answered a leader's heartbeat.
    answered: Time,
    incarnation: Boot,
    /// The addresses that the peer has announced, and the version of the membership that lists the
    /// first.
    addresses: (Vec<String>, u64),
    /// Number of frames received from the peer.
    frames: u64,
    /// The newest copy of a forwarded batch that this node has accepted from the peer.
    copy: Option<AdmittedCopy>,
    /// The peer's last health report, and the incarnation that sent it.
    report: Option<(Boot, HealthReport)>,
    /// When the last health report arrived.
    reported_at: Time,
    /// When an older incarnation of the peer may next be told about the newest one.
    reminds_at: Time,
}

#[derive(Debug)]
struct AdmittedCopy {
    incarnation: Boot,
    number: u64,
    revoked_below: u64,
}

impl Peers {
    /// Notes a frame of a peer. Returns whether it is the first one of a newer incarnation.
    pub fn record_frame(&mut self, peer: NodeId, incarnation: Boot, now: Time) -> bool {
        let peer = self.0.entry(peer).or_insert_with(|| Peer { incarnation, ..Peer::default() });
        peer.heard = now;
        peer.frames += 1;
        std::mem::replace(&mut peer.incarnation, incarnation) < incarnation
    }

    /// Notes that a peer has answered a heartbeat, so frames go both ways.
    pub fn note_answer(&mut self, peer: NodeId, now: Time) {
        self.0.entry(peer).and_modify(|peer| peer.answered = now);
    }

    /// Returns when a peer that has been heard last answered a heartbeat.
    pub fn last_answered_at(&self, peer: NodeId) -> Option<Time> {
        self.0.get(&peer).map(|peer| peer.answered)
    }

    /// Records the addresses that a peer announces in its handshake.
    pub fn note_addresses(&mut self, peer: NodeId, told: &HandshakeRequest) {
        let usable =
            told.sender_addresses.iter().take(2).filter(|it| it.len() <= MAX_ADDRESS_BYTES);
        let addresses = (usable.cloned().collect(), told.members_version);
        self.0.entry(peer).and_modify(|peer| peer.addresses = addresses);
    }

    /// Returns each peer with the addresses that it has announced, and the version of their
    /// membership.
    pub fn addresses(&self) -> impl Iterator<Item = (NodeId, &[String], u64)> {
        self.0.iter().map(|(node, peer)| (*node, &peer.addresses.0[..], peer.addresses.1))
    }

    /// Remembers what a peer reports of itself.
    pub fn note_report(&mut self, peer: NodeId, report: &HealthReport, now: Time) {
        if let Some(peer) = self.0.get_mut(&peer) {
            peer.report = Some((peer.incarnation, report.clone()));
            peer.reported_at = now;
        }
    }

    /// Returns the condition that a peer has last reported, where it answers as a sentinel, and the
    /// settings of its client port.
    pub fn report(&self, peer: NodeId) -> Option<(DataCondition, (&str, PortSettings))> {
        let (_, report) = self.0.get(&peer)?.report.as_ref()?;
        Some((report.data_condition, (&report.sentinel_address, report.port_settings)))
    }

    /// Returns which clients a peer has last reported to refuse. This outlasts its restart.
    pub fn refused_clients(&self, peer: NodeId) -> RefusedClients {
        let report = self.0.get(&peer).and_then(|peer| peer.report.as_ref());
        report.map_or(RefusedClients::None, |(_, report)| report.refused_clients)
    }

    /// Returns the last report of a peer, unless it has restarted since.
    pub fn current_report(&self, peer: NodeId) -> Option<&HealthReport> {
        let peer = self.0.get(&peer)?;
        peer.report
            .as_ref()
            .filter(|(incarnation, _)| *incarnation == peer.incarnation)
            .map(|(_, report)| report)
    }

    /// Returns when the last report of a peer arrived.
    pub fn reported_at(&self, peer: NodeId) -> Option<Time> {
        self.0.get(&peer).filter(|peer| peer.report.is_some()).map(|peer| peer.reported_at)
    }

    /// Returns a peer's newest incarnation, at most once in each interval.
    pub fn incarnation_reminder(
        &mut self,
        peer: NodeId,
        now: Time,
        interval: Micros,
    ) -> Option<Boot> {
        let peer = self.0.get_mut(&peer).filter(|peer| now >= peer.reminds_at)?;
        peer.reminds_at = now + interval;
        Some(peer.incarnation)
    }

    /// Returns whether a copy of a batch is new, that is, from the newest incarnation of its sender
    /// and with a higher number than all before it. Remembers the copy.
    pub fn admit(&mut self, from: NodeId, incarnation: Boot, forward: &Forward) -> bool {
        let number = forward.request_id;
        let Some(peer) = self.0.get_mut(&from) else { return false };
        let is_new = |seen: &AdmittedCopy| (incarnation, number) > (seen.incarnation, seen.number);
        let is_admitted = number > 0 && peer.copy.as_ref().is_none_or(is_new);
        if is_admitted {
            peer.copy =
                Some(AdmittedCopy { incarnation, number, revoked_below: forward.revoked_below });
        }
        is_admitted
    }

    /// Returns whether a peer revokes the writes that it gives up. Only then may its later writes
    /// pass earlier ones.
    pub fn revokes_writes(&self, peer: NodeId) -> bool {
        self.newest_copy(peer).is_some_and(|newest| newest.revoked_below > 0)
    }

    /// Returns whether the sender of a batch has revoked the copy with this number. Its client's next
    /// write may then be in the log already.
    pub fn is_revoked(&self, origin: &BatchOrigin, number: u64) -> bool {
        self.newest_copy(origin.node).is_some_and(|newest| {
            (origin.incarnation, number) < (newest.incarnation, newest.revoked_below)
        })
    }

    fn newest_copy(&self, peer: NodeId) -> Option<&AdmittedCopy> {
        self.0.get(&peer)?.copy.as_ref()
    }

    /// Returns when the peer was last heard.
    pub fn last_heard_at(&self, peer: NodeId) -> Option<Time> {
        self.0.get(&peer).map(|peer| peer.heard)
    }

    /// Returns the number of frames from a peer.
    pub fn frame_count(&self, peer: NodeId) -> u64 {
        self.0.get(&peer).map_or(0, |peer| peer.frames)
    }

    /// Returns the peer's newest known incarnation.
    pub fn incarnation(&self, peer: NodeId) -> Option<Boot> {
        self.0.get(&peer).map(|peer| peer.incarnation)
    }
}
