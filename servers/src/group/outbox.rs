//! The work that a server leaves to its driver, collected during a turn. Must never do any of it,
//! and never reorder the messages to one peer on one lane.

use bytes::Bytes;
use messages::link_trials::TrialMessage;
use messages::outcomes::OutcomeMessage;
use messages::{Content, Envelope, GroupId, NodeId, Operation};
use states::{Decision, Time};

use crate::group::api::{Outcome, Token};
use crate::group::background::BackgroundTask;
use crate::group::requests::pending::Placement;
use crate::storage::FileUpdate;
pub use crate::storage::Job;
use crate::transport::Lane;

/// Envelopes for one peer on one lane; they become one frame.
pub type Parcel = (NodeId, Lane, Vec<Envelope>);

/// Maximum size of the envelopes in a parcel, in bytes, unless a single one is larger. Keeps frames
/// well below their limit.
pub(super) const PARCEL_BYTES: usize = 1 << 20;

/// Everything that a turn leaves to be done. The driver handles `outcome_updates` first, `sends`
/// before `jobs`, and `jobs` before `replies`.
pub struct Outbox {
    group: GroupId,
    /// Updates to the outcome file, in this order.
    pub outcome_updates: Vec<FileUpdate>,
    /// Messages that may be sent at once.
    pub sends: Parcels,
    /// Work for the writer thread, in this order.
    pub jobs: Vec<Job>,
    /// Work for the background worker.
    pub tasks: Vec<BackgroundTask>,
    /// Outcomes for clients, one for each batch that is not split.
    pub replies: Vec<(Token, Outcome)>,
    /// Shared batches that could not run completely, and are returned to the driver.
    pub splits: Vec<Split>,
    /// Decisions of the Raft core, with reasons, for logs and coverage marks.
    pub decisions: Vec<Decision>,
}

/// A batch of several clients' requests that could not all run at once. The driver sends the replies
/// that are there, and submits each remaining request as a batch of its own.
#[derive(Debug)]
pub struct Split {
    /// The driver's identifier of the batch.
    pub token: Token,
    /// When the batch arrived.
    pub arrived: Time,
    /// Where the batch's requests may run.
    pub placement: Placement,
    /// Each request, with its reply if it has run.
    pub operations: Vec<(Operation, Option<Bytes>)>,
}

/// Envelopes, grouped into parcels. Those for one peer and lane stay in order, and share a parcel
/// while it is small.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Parcels {
    closed: Vec<Parcel>,
    open: Vec<(Parcel, usize)>,
}

impl Parcels {
    /// Adds an envelope. Its content decides the lane.
    pub fn add(&mut self, to: NodeId, group: GroupId, content: Content) {
        let lane = lane_of(&content);
        let size = content.size();
        let envelope = Envelope { group, content };
        let place = self.open.iter().position(|((node, on, _), _)| (*node, *on) == (to, lane));
        match place {
            Some(place) if self.open[place].1 + size > PARCEL_BYTES => {
                let fresh = ((to, lane, vec![envelope]), size);
                let (full, _) = std::mem::replace(&mut self.open[place], fresh);
                self.closed.push(full);
            }
            Some(place) => {
                let ((_, _, envelopes), bytes) = &mut self.open[place];
                envelopes.push(envelope);
                *bytes += size;
            }
            None => self.open.push(((to, lane, vec![envelope]), size)),
        }
    }

    /// Takes all parcels, in an order in which they may be sent.
    pub fn take(&mut self) -> Vec<Parcel> {
        let mut parcels = std::mem::take(&mut self.closed);
        parcels.extend(self.open.drain(..).map(|(parcel, _)| parcel));
        parcels
    }

    /// Returns whether there are no parcels.
    pub fn is_empty(&self) -> bool {
        self.open.is_empty()
    }
}

impl Outbox {
    pub(super) fn new(group: GroupId) -> Outbox {
        Outbox {
            group,
            outcome_updates: Vec::new(),
            sends: Parcels::default(),
            jobs: Vec::new(),
            tasks: Vec::new(),
            replies: Vec::new(),
            splits: Vec::new(),
            decisions: Vec::new(),
        }
    }

    /// Queues a message to another node. It does not wait for any disk write.
    pub(super) fn send(&mut self, to: NodeId, content: Content) {
        self.sends.add(to, self.group, content);
    }

    /// Returns whether nothing is to be done.
    pub fn is_empty(&self) -> bool {
        self.sends.is_empty()
            && self.outcome_updates.is_empty()
            && self.jobs.is_empty()
            && self.tasks.is_empty()
            && self.replies.is_empty()
            && self.splits.is_empty()
    }
}

/// Returns the lane for a message. Appends, outcomes, probes and forwarded batches with their short replies
/// share a lane, as do parts of snapshots and of long replies. Everything else is small and must not wait
/// for them.
fn lane_of(content: &Content) -> Lane {
    match content {
        Content::Raft { message: messages::Message::AppendEntries(_), .. }
        | Content::Outcomes(OutcomeMessage::Records { .. })
        | Content::LinkTrial(TrialMessage::Probe { .. } | TrialMessage::Echo { .. })
        | Content::Forward(_)
        | Content::ForwardReply(_) => Lane::Log,
        Content::SnapshotPart(_) | Content::ForwardReplyPart(_) => Lane::Bulk,
        Content::Raft { .. }
        | Content::ForwardReplyAck(_)
        | Content::SnapshotPartReply(_)
        | Content::HandshakeRequest(_)
        | Content::HandshakeReply(_)
        | Content::OfferToLeadWithPriority(_)
        | Content::Outcomes(_)
        | Content::LinkTrial(_)
        | Content::DurableIndexesRequest
        | Content::DurableIndexesReply(_)
        | Content::DurableCommitPosition(_)
        | Content::HealthReport(_) => Lane::Control,
    }
}
