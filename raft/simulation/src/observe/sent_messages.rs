//! Checks the messages and replies that a turn sends. Must never change what happens.

use messages::{Content, ForwardOutcome, MAX_LEASE_MICROS, Message, Operation};
use servers::group::api::Outcome;
use states::Role;

use crate::checks::Violation;
use crate::client_sessions::is_of_session;
use crate::coverage::Mark;
use crate::durable_state::DurableState;
use crate::message_checks::{SentCounts, check_turn};
use crate::node::{Node, TurnResult};
use crate::node_checks::check_in_flight;
use crate::recording_machine::number_of;
use crate::workload::Workload;
use crate::world::World;

impl<W: Workload> World<W> {
    /// Checks the messages that a turn sends.
    pub(super) fn check_traffic(
        &mut self,
        node: usize,
        turn: &TurnResult,
    ) -> Result<(), Violation> {
        let Some(server) = self.nodes[node].server() else { return Ok(()) };
        let replica = server.replica();
        let (id, term, nodes) = (replica.id, replica.term(), self.conditions.nodes);
        let member = self.member(node);
        let heartbeat = replica.config.heartbeat.0;
        let clock = self.nodes[node].clock(self.now);
        let leads = turn.role == Role::Leader;
        let seen = &mut self.observed.nodes[node];
        let waiting = || server.queue_lengths().requests as u64;
        seen.lines.on_leader_term(leads.then_some(term), nodes, clock, waiting);
        if leads && seen.led_in != term {
            // A sole voter confirms itself, and may answer reads in the turn of its election.
            let committed = |index| self.checks.committed_term(index);
            seen.lines.on_all_received(
                member,
                self.now,
                self.stated.voters(replica.log(), committed).0.present,
            );
        }
        if leads {
            for (place, other) in self.nodes[..nodes].iter().enumerate() {
                seen.lines.on_follower(place, server.state().match_index(other.id).is_some());
            }
        }
        seen.said.clear();
        seen.said.resize(nodes, SentCounts::default());
        for (to, _, envelopes) in &turn.sends {
            let Some(place) = self.cluster.current_host_of(*to) else { continue };
            for envelope in envelopes {
                match &envelope.content {
                    Content::Raft { term: sent, message } => {
                        seen.said[place].add(message);
                        match message.without_generation() {
                            Message::PreVoteReply(reply) if reply.granted && !seen.led_before => {
                                seen.hearing.on_pre_vote_granted(id, term)?;
                            }
                            Message::Heartbeat(beat) if leads && *sent == term => {
                                let commit = beat.commit;
                                let held = self.checks.committed_term(commit);
                                // A leader may not have heard yet that a disk was lost.
                                let holds = |it: &DurableState| {
                                    it.term_at(commit) == held
                                        || it.covers(commit)
                                        || it.may_have_lost_data()
                                        || commit <= it.twin_held
                                };
                                let hosts = self.nodes.iter().filter(|host| host.id == *to);
                                if held.is_none() || !hosts.map(Node::durable_state).any(holds) {
                                    return Err(format!(
                                        "commit: {id} tells {to} to commit {commit}, which it lacks"
                                    ));
                                }
                                seen.lines.on_round(beat.round, self.now, clock, heartbeat)?;
                            }
                            Message::AppendEntries(append) if leads && *sent == term => {
                                if append.commit.0 > self.checks.committed() {
                                    let commit = append.commit;
                                    return Err(format!("commit: {id} tells of {commit} early"));
                                }
                                seen.lines.on_append(place, append, clock, heartbeat)?;
                            }
                            _ => {}
                        }
                    }
                    Content::Forward(forward) => {
                        let reads = !forward.operations.iter().any(Operation::is_command);
                        if !reads {
                            seen.hearing.on_forward(*to, clock, replica.config.election.0)?;
                        }
                        let mut commands = forward.operations.iter().filter_map(Operation::command);
                        let first = commands.next().map(|command| number_of(command));
                        let again = first.is_some_and(|first| !seen.forwarded.insert(first));
                        if forward.operations.is_empty() && replica.is_recovering() {
                            return Err(format!(
                                "read: {id} confirms a leader while it is forgetful"
                            ));
                        }
                        // The poll for a write names that as its first copy.
                        if reads && forward.first_attempt_request_id == forward.request_id {
                            seen.lines.on_read_forwarded(forward.request_id, self.now);
                        } else if again && is_of_session(&forward.operations) {
                            self.report.coverage.add(Mark::SessionPlacedAgain);
                        } else if again {
                            self.report.coverage.add(Mark::PlacedAgain);
                        }
                    }
                    Content::SnapshotPart(part) => {
                        if part.bytes.is_empty() && (1..part.file_size).contains(&part.offset) {
                            self.report.coverage.add(Mark::SnapshotResumed);
                        }
                    }
                    Content::ForwardReply(_)
                    | Content::ForwardReplyPart(_)
                    | Content::ForwardReplyAck(_)
                    | Content::SnapshotPartReply(_)
                    | Content::HandshakeRequest(_)
                    | Content::HandshakeReply(_)
                    | Content::OfferToLeadWithPriority(_)
                    | Content::DurableIndexesRequest
                    | Content::Outcomes(_)
                    | Content::LinkTrial(_)
                    | Content::DurableIndexesReply(_)
                    | Content::DurableCommitPosition(_)
                    | Content::HealthReport(_) => {}
                }
            }
        }
        for job in &turn.jobs {
            for (to, _, envelopes) in &job.messages_after_sync {
                let Some(place) = self.cluster.current_host_of(*to) else { continue };
                for envelope in envelopes {
                    if let Content::Raft { message, .. } = &envelope.content {
                        seen.said[place].add(message);
                    }
                }
            }
        }
        check_turn(&seen.said, &seen.lines.taken, (turn.sends.len(), nodes - 1))?;
        if leads {
            for peer in self.cluster.ids() {
                if let Some(flight) = server.state().in_flight_appends_and_bytes(peer) {
                    check_in_flight(id, flight, self.observed.largest, &replica.config)?;
                }
            }
        }
        self.check_reads(node, turn)
    }

    /// Checks the reads that a turn answers.
    fn check_reads(&mut self, node: usize, turn: &TurnResult) -> Result<(), Violation> {
        let longest_lease = if self.conditions.leases { MAX_LEASE_MICROS } else { 0 };
        for (to, _, envelopes) in &turn.sends {
            for envelope in envelopes {
                let Content::ForwardReply(reply) = &envelope.content else { continue };
                let Some(origin) = self.cluster.current_host_of(*to) else { continue };
                if matches!(reply.outcome, ForwardOutcome::NotAppended(_)) {
                    continue;
                }
                if let Some(asked) = self.copied(origin, reply.request_id) {
                    self.observed.nodes[node].lines.on_read_answered(asked, longest_lease)?;
                }
            }
        }
        let seen = &self.observed.nodes[node];
        for (client, outcome) in &turn.replies {
            let Some(&(asked, reads)) = self.observed.asked.get(*client) else { continue };
            // Reads that another node has answered were checked there.
            if reads && matches!(outcome, Outcome::Done { .. }) && seen.lines.taken.copies_done == 0
            {
                seen.lines.on_read_answered(asked, longest_lease)?;
                if seen.paused.is_some_and(|ended| asked < ended) {
                    self.report.coverage.add(Mark::ReadOverPause);
                }
            }
        }
        Ok(())
    }
}
