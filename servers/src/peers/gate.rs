//! Checks incoming frames: only undamaged ones from this cluster, for this node, and from the
//! sender's newest incarnation may pass. Must never check the content of a frame, nor whether its
//! sender is a member: that is up to the Raft core.

use std::collections::BTreeSet;

use bytes::Bytes;
use messages::{Boot, ClusterId, DecodeError, Envelope, NodeId, frame};

use crate::group::server::Event;
use crate::peers::registry::PeerRegistry;
use crate::transport::Lane;

/// Maximum number of different refusals that are kept for warnings.
const MAX_KEPT_REFUSALS: usize = 64;

/// The gate of one node: checks incoming frames, and encodes outgoing ones.
#[derive(Debug)]
pub struct Gate {
    cluster: ClusterId,
    own: NodeId,
    /// What is known of the other nodes.
    pub directory: PeerRegistry,
    refused: RefusalCounts,
    /// Refusals since they were last taken.
    refusals: BTreeSet<Refusal>,
    /// The sender and incarnation of the last frame that was dropped for its incarnation.
    outdated: Option<(NodeId, Boot)>,
}

/// Reason why a frame was dropped, with what the frame said about itself if that helps people to
/// find the cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Refusal {
    /// The bytes are not a frame, or a damaged one.
    Garbage,
    /// The frame has a format that this program does not know.
    Version,
    /// The frame belongs to this other cluster.
    OtherCluster(ClusterId),
    /// The frame is meant for another node.
    OtherReceiver {
        /// The sender.
        from: NodeId,
        /// The node that the frame is meant for.
        to: NodeId,
    },
    /// The frame claims to come from this node.
    FromMyself,
    /// The frame is from an earlier incarnation of this sender than one that was seen before.
    OlderIncarnation(NodeId),
    /// The frame's sender is unknown, and no more senders can be remembered.
    TooManySenders,
    /// The frame is undamaged, but the body cannot be decoded. Names the sender.
    Body(NodeId),
}

/// Numbers of dropped frames by reason. A frame counts for one reason only: the one that was
/// noticed first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RefusalCounts {
    /// Bytes that are not a frame, or a damaged one.
    pub garbage: u64,
    /// Frames of a format that this program does not know.
    pub version: u64,
    /// Frames of another cluster.
    pub other_cluster: u64,
    /// Frames that are meant for another node.
    pub other_receiver: u64,
    /// Frames that claim to come from this node.
    pub from_myself: u64,
    /// Frames from an earlier incarnation of their sender than one that was seen before.
    pub older_incarnation: u64,
    /// Frames of unknown senders when no more can be remembered.
    pub too_many_senders: u64,
    /// Undamaged frames whose body cannot be decoded: their sender is newer than this program, or
    /// faulty.
    pub body: u64,
}

impl RefusalCounts {
    /// Returns the number of dropped frames, whatever the reason.
    pub fn total(&self) -> u64 {
        let RefusalCounts {
            garbage,
            version,
            other_cluster,
            other_receiver,
            from_myself,
            older_incarnation,
            too_many_senders,
            body,
        } = self;
        garbage
            + version
            + other_cluster
            + other_receiver
            + from_myself
            + older_incarnation
            + too_many_senders
            + body
    }
}

impl Refusal {
    fn counter(self, refused: &mut RefusalCounts) -> &mut u64 {
        match self {
            Refusal::Garbage => &mut refused.garbage,
            Refusal::Version => &mut refused.version,
            Refusal::OtherCluster(_) => &mut refused.other_cluster,
            Refusal::OtherReceiver { .. } => &mut refused.other_receiver,
            Refusal::FromMyself => &mut refused.from_myself,
            Refusal::OlderIncarnation(_) => &mut refused.older_incarnation,
            Refusal::TooManySenders => &mut refused.too_many_senders,
            Refusal::Body(_) => &mut refused.body,
        }
    }
}

impl Gate {
    /// Creates the gate of node `own` in `cluster`.
    pub fn new(cluster: ClusterId, own: NodeId) -> Gate {
        Gate {
            cluster,
            own,
            directory: PeerRegistry::default(),
            refused: RefusalCounts::default(),
            refusals: BTreeSet::new(),
            outdated: None,
        }
    }

    /// Checks a frame. Returns its sender, the sender's incarnation and the messages, or `None` if
    /// the frame was dropped and counted.
    pub fn admit(&mut self, frame: &Bytes) -> Option<(NodeId, Boot, Vec<Envelope>)> {
        match self.check(frame) {
            Ok(admitted) => Some(admitted),
            Err(refusal) => {
                *refusal.counter(&mut self.refused) += 1;
                if self.refusals.len() < MAX_KEPT_REFUSALS {
                    self.refusals.insert(refusal);
                }
                None
            }
        }
    }

    /// Returns the event for the server if a frame was dropped for its incarnation since the last
    /// call.
    pub fn take_outdated(&mut self) -> Option<Event> {
        self.outdated.take().map(|(from, incarnation)| Event::Outdated(from, incarnation))
    }

    /// Encodes a frame from this node for the gate of `to`.
    pub fn encode_frame(
        &self,
        incarnation: Boot,
        to: NodeId,
        lane: Lane,
        envelopes: &[Envelope],
    ) -> Vec<u8> {
        let lane = match lane {
            Lane::Control => 0,
            Lane::Log => 1,
            Lane::Bulk => 2,
        };
        let header = frame::Header { lane, cluster: self.cluster, from: self.own, incarnation, to };
        frame::encode(&header, envelopes)
    }

    /// Returns the numbers of frames dropped so far.
    pub fn refused(&self) -> RefusalCounts {
        self.refused
    }

    /// Returns the reasons why frames were dropped since the last call, each once.
    pub fn take_refusals(&mut self) -> BTreeSet<Refusal> {
        std::mem::take(&mut self.refusals)
    }

    fn check(&mut self, frame: &Bytes) -> Result<(NodeId, Boot, Vec<Envelope>), Refusal> {
        let frame::Header { cluster, from, to, .. } =
            frame::decode_header(frame).map_err(refusal_for_bad_header)?;
        if cluster != self.cluster {
            return Err(Refusal::OtherCluster(cluster));
        }
        if to != self.own {
            return Err(Refusal::OtherReceiver { from, to });
        }
        if from == self.own {
            return Err(Refusal::FromMyself);
        }
        let (frame::Header { from, incarnation, .. }, _) =
            frame::verify_and_split(frame).map_err(refusal_for_bad_header)?;
        self.remember(from, incarnation)?;
        let envelopes = frame::decode_envelopes(frame).map_err(|_| Refusal::Body(from))?;
        Ok((from, incarnation, envelopes))
    }

    /// Remembers the newest incarnation of a sender, and refuses older ones. Must only see
    /// undamaged frames: a flipped bit in an incarnation would lock its sender out for good.
    fn remember(&mut self, from: NodeId, incarnation: Boot) -> Result<(), Refusal> {
        let newest =
            self.directory.note_incarnation(from, incarnation).ok_or(Refusal::TooManySenders)?;
        if incarnation < newest {
            self.outdated = Some((from, incarnation));
            return Err(Refusal::OlderIncarnation(from));
        }
        Ok(())
    }
}

/// Returns the refusal of a frame whose header cannot be trusted. The refusal names no sender.
fn refusal_for_bad_header(error: DecodeError) -> Refusal {
    match error {
        DecodeError::UnsupportedVersion(_) => Refusal::Version,
        DecodeError::FrameTooShort { .. }
        | DecodeError::BadMagic
        | DecodeError::FrameTooLong { .. }
        | DecodeError::LengthMismatch { .. }
        | DecodeError::ChecksumMismatch
        | DecodeError::UnknownEnumVariant(_)
        | DecodeError::InvalidBody(_)
        | DecodeError::TrailingBytes => Refusal::Garbage,
    }
}
