//! The inputs of a server, and how each is routed to a part or to the Raft core.

use messages::{Boot, Content, Envelope, LogIndex, LogPosition, Message, NodeId};
use states::{Input, Space, WriteId};

use super::Server;
use crate::group::api::{Batch, Token};
use crate::group::background::BackgroundEvent;
use crate::group::requests::durable_copies;
use crate::group::requests::pending::{Grouping, Placement};
use crate::machine::StateMachine;

/// An input to a server.
#[derive(Debug)]
pub enum Event {
    /// A client's batch. Its outcome is added to the outbox under the token.
    Batch {
        /// The driver's identifier of the batch.
        token: Token,
        /// The batch.
        batch: Batch,
        /// Where the batch may run.
        placement: Placement,
        /// Whether the batch's queries may be answered separately.
        grouping: Grouping,
    },
    /// The content of a frame that the gate has admitted.
    Envelopes {
        /// The sender.
        from: NodeId,
        /// The sender's incarnation; never older than one seen before.
        incarnation: Boot,
        /// The messages in the frame.
        envelopes: Vec<Envelope>,
    },
    /// The gate has dropped a frame of this node and incarnation, since it knows a later
    /// incarnation.
    Outdated(NodeId, Boot),
    /// This write and all earlier ones are durable.
    Written(WriteId),
    /// The disk space for the log has changed.
    Space(Space),
    /// The connection to this node was lost. All frames that arrived over it have already been
    /// delivered.
    Lost(NodeId),
    /// Result of a background task.
    Background(BackgroundEvent),
}

impl Event {
    /// Returns the event of a batch that may run anywhere.
    pub fn batch(token: Token, batch: Batch) -> Event {
        Event::Batch { token, batch, placement: Placement::Anywhere, grouping: Grouping::Atomic }
    }
}

impl<M: StateMachine> Server<M> {
    pub(super) fn on_event(&mut self, event: Event) {
        match event {
            Event::Batch { token, batch, placement, grouping } => {
                self.on_client_batch(token, batch, placement, grouping);
            }
            Event::Envelopes { .. } if self.settings.is_detached => {}
            Event::Envelopes { from, incarnation, envelopes } => {
                // Track non-members too: the sender may be a leader whose membership entry has not
                // arrived yet.
                if self.peers.record_frame(from, incarnation, self.now) {
                    self.step(Input::PeerDisconnected(from)); // its former process is gone
                }
                self.health.handshake.introduce(from, incarnation, self.now, &self.raft.replica);
                for envelope in envelopes {
                    self.on_envelope(from, incarnation, envelope);
                }
            }
            Event::Written(id) => {
                self.health.handshake.on_written();
                self.step(Input::WriteDurable(id));
            }
            Event::Outdated(from, incarnation) => self.on_outdated(from, incarnation),
            Event::Space(space) => self.step(Input::DiskSpaceChanged(space)),
            Event::Lost(peer) => self.step(Input::PeerDisconnected(peer)),
            Event::Background(event) => self.on_background_event(event),
        }
    }

    fn on_envelope(&mut self, from: NodeId, incarnation: Boot, envelope: Envelope) {
        if envelope.group != self.settings.group {
            return;
        }
        if let Content::Raft { message, .. } = &envelope.content
            && matches!(
                message.without_generation(),
                Message::HeartbeatReply(_) | Message::RecoveringReply(_)
            )
        {
            self.peers.note_answer(from, self.now);
        }
        match envelope.content {
            Content::HandshakeRequest(told) => {
                self.peers.note_addresses(from, &told);
                self.health.handshake.on_handshake_request(
                    from,
                    incarnation,
                    &told,
                    view!(self).displacing_generation(from),
                );
                self.health.handshake.introduce(from, incarnation, self.now, &self.raft.replica);
            }
            Content::HandshakeReply(told) => self.on_handshake_reply(from, incarnation, told),
            Content::DurableCommitPosition(kept) => {
                self.health.handshake.on_log_position(from, kept);
                let is_news =
                    kept != LogPosition::ZERO && self.replica().log().last() == LogPosition::ZERO;
                self.step(is_news.then_some(Input::ClusterEstablished));
            }
            Content::HealthReport(report) => self.on_report(from, report),
            Content::Raft { .. } | Content::SnapshotPart(_)
                if !self.accepts_messages_from(from) => {}
            Content::Raft {
                message: Message::AppendEntries(_) | Message::LentEntries(_), ..
            } if self.has_apply_backlog() => {}
            Content::Raft { term, message } => {
                if let Message::AppendEntries(append) = &message {
                    self.requests.leader_commit = self.requests.leader_commit.max(append.commit);
                }
                // A single busy follower delays no request, but that case is rare.
                if message.is_keep_alive()
                    && term == self.replica().term()
                    && self.replica().membership().is_voter(from)
                {
                    self.note_busy(self.now);
                }
                if matches!(&message, Message::PreVote(asked) if asked.last == LogPosition::ZERO)
                    && self.replica().commit_index() > LogIndex(0)
                {
                    self.health.handshake.repeat_log_position(from);
                }
                self.step(Input::Message { from, term, message });
            }
            Content::OfferToLeadWithPriority(priority) => self.on_offer(from, priority),
            Content::DurableIndexesRequest => {
                if let Some(held) =
                    durable_copies::durable_indexes(&self.raft, &self.peers, self.now)
                {
                    self.outbox.send(from, Content::DurableIndexesReply(held));
                }
            }
            Content::DurableIndexesReply(held) => {
                self.requests.durable_copies.on_durable_indexes(held, self.now)
            }
            Content::Outcomes(_) if !self.accepts_messages_from(from) => {}
            Content::Outcomes(message) => self.deploys.on_message(
                view!(self),
                &mut self.applier,
                &mut self.outbox,
                from,
                message,
            ),
            Content::LinkTrial(message) => {
                self.leadership.trials.on_message(from, message, &self.raft, self.now);
            }
            Content::Forward(forward) => self.on_forward(from, incarnation, forward),
            Content::ForwardReply(reply) => self.on_forward_reply(from, incarnation, reply),
            Content::ForwardReplyPart(part) => {
                let (ack, complete) = self.requests.forwarded.on_part(
                    &mut self.requests.pending,
                    from,
                    part,
                    self.now,
                );
                self.outbox.send(from, Content::ForwardReplyAck(ack));
                if let Some(reply) = complete {
                    self.on_forward_reply(from, incarnation, reply);
                }
            }
            Content::ForwardReplyAck(ack) => {
                self.requests.long_replies.on_part_acknowledged(from, ack, self.now)
            }
            Content::SnapshotPart(_) if self.checks.refuses_snapshots(self.view()) => {}
            Content::SnapshotPart(part) => {
                let input = self.snapshots.receiving.on_part(from, part);
                self.step(input);
            }
            Content::SnapshotPartReply(reply) => {
                if self.snapshots.sending.is_thrown_away(from, reply) {
                    self.snapshots.local.request_scrub();
                    self.snapshots.discard_export(
                        view!(self),
                        &self.applier,
                        &mut self.outbox,
                        reply.position,
                    );
                }
                let accepted = self.snapshots.sending.on_reply(from, reply, self.now);
                if self.snapshots.sending.progress(from).is_some_and(|it| it.used == it.limit) {
                    self.deploys.on_snapshot_sent(from);
                }
                self.step(accepted);
            }
        }
    }
}
