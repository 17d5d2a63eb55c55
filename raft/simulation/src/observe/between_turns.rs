//! Observes nodes between their turns: frames and replies that leave, writes that become durable,
//! crashes and starts. Must never change what happens.

use std::collections::VecDeque;

use messages::{AppendOutcome, Content, Message};
use servers::group::api::Outcome;
use servers::group::background::BackgroundTask;
use servers::peers::gate::RefusalCounts;
use servers::storage::snapshot_files::Checkpoint;

use super::{OLD_TWINS, Seen};
use crate::checks::Violation;
use crate::coverage::Mark;
use crate::turns::Effect;
use crate::workload::Workload;
use crate::world::World;

impl<W: Workload> World<W> {
    /// Checks an acknowledgement that leaves: the sender's disk must hold the same entry as the
    /// leader that it is for. An older copy must be recognized before it promises anything.
    pub(crate) fn check_acknowledgement(
        &mut self,
        (from, to): (usize, usize),
        content: &Content,
    ) -> Result<(), Violation> {
        // The start of a recovering or replaced directory need not be remembered.
        if to < self.conditions.nodes && self.nodes[to].durable_state().has_first_disk() {
            self.nodes[from].check_recognition(self.nodes[to].id, content)?;
        }
        let Content::Raft { term, message } = content else { return Ok(()) };
        let counts = match message.without_generation() {
            Message::RequestVoteReply(reply) => reply.granted,
            Message::AppendEntriesReply(reply) => {
                matches!(reply.outcome, AppendOutcome::Matched(_))
            }
            _ => false,
        };
        if counts && self.nodes[from].informants().is_some() {
            let id = self.nodes[from].id;
            return Err(format!(
                "promise: an older copy of {id} counts at an informant: {message:?}"
            ));
        }
        let Message::AppendEntriesReply(reply) = message.without_generation() else {
            return Ok(());
        };
        let AppendOutcome::Matched(index) = reply.outcome else { return Ok(()) };
        let seen = &mut self.observed.nodes[from];
        if seen.mismatched == Some(*term) {
            seen.mismatched = None;
            self.report.coverage.add(Mark::ProbedBack);
        }
        let Some(leader) = self.nodes[to].replica().filter(|_| self.nodes[to].is_leader()) else {
            return Ok(());
        };
        let promises = self.nodes[from].durable_state();
        let held = promises.term_at(index);
        if promises.covers(index) || index <= leader.log().base().index {
            return Ok(()); // committed, and checked elsewhere
        }
        // One sync may cover both the acknowledged entry and its replacement in a later term.
        // Nothing is lost by that: the later leader was elected without this acknowledgement.
        let present = promises.term() == *term && leader.term() == *term;
        if present && leader.log().term_at(index) != held {
            let id = self.nodes[from].id;
            return Err(format!(
                "promise: {id} acknowledges {index}, where its disk holds {held:?}"
            ));
        }
        Ok(())
    }

    /// Checks the snapshot that a node is about to take.
    pub(crate) fn check_task(&self, node: usize, task: &BackgroundTask) -> Result<(), Violation> {
        let (BackgroundTask::Take { meta, .. }
        | BackgroundTask::Checkpoint(Checkpoint { meta, .. })) = task
        else {
            return Ok(());
        };
        // A witness need not know the initial members, and nobody gets its snapshots.
        if self.is_witness(node) && meta.membership.version == 0 {
            return Ok(());
        }
        self.stated.on_snapshot(meta, |index| self.checks.committed_term(index))
    }

    /// The node's gate has refused a frame; `before` are its counts before that.
    pub(crate) fn note_refusal(&mut self, node: usize, before: &RefusalCounts) {
        let now = self.nodes[node].refused_frames();
        if now.older_incarnation > before.older_incarnation {
            self.report.coverage.add(Mark::OlderBoot);
        }
        if now.garbage > before.garbage {
            self.report.coverage.add(Mark::Garbage);
        }
    }

    /// Notes what has become durable on a node's disk.
    pub(crate) fn note_durable(&mut self, node: usize) {
        let change = self.nodes[node].take_change();
        let nodes = self.conditions.nodes;
        let node = if node < nodes { node } else { self.member(node) + OLD_TWINS };
        for replaced in self.checks.on_durable_entries_overwritten(node, nodes, &change.replaced) {
            self.trace(|| format!("{replaced} was durable on a majority, and is replaced"));
            self.report.coverage.add(Mark::Figure8);
        }
        self.checks.on_durable(node, &change.added);
    }

    /// To be called before a node crashes.
    pub(crate) fn note_crash(&mut self, node: usize) {
        let (id, promises) = (self.nodes[node].id, self.nodes[node].durable_state());
        if promises.has_staged() {
            self.report.coverage.add(Mark::CrashBeforeSync);
        }
        if promises.has_staged_vote(id) {
            self.report.coverage.add(Mark::CrashBeforeVote);
        }
        self.observed.nodes[node] =
            Seen { has_led: self.observed.nodes[node].has_led, ..Seen::default() };
    }

    /// A node crashes before it sends these messages, though what they promise is durable.
    pub(crate) fn note_unsent(&mut self, undone: &VecDeque<Effect>) {
        for effect in undone {
            let Effect::Send((_, _, envelopes)) = effect else { continue };
            for envelope in envelopes {
                match &envelope.content {
                    Content::Raft { message: Message::AppendEntriesReply(_), .. } => {
                        self.report.coverage.add(Mark::CrashBeforeAck);
                    }
                    Content::Raft { message: Message::RequestVoteReply(reply), .. }
                        if reply.granted =>
                    {
                        self.report.coverage.add(Mark::CrashBeforeVote);
                    }
                    _ => {}
                }
            }
        }
    }

    pub(crate) fn note_start(&mut self, node: usize, has_cut_tail: bool) {
        self.observed.nodes[node].received.cut_at =
            has_cut_tail.then(|| self.nodes[node].clock(self.now));
        let Some(last) = self.nodes[node].replica().map(|replica| replica.log().last()) else {
            return;
        };
        self.note_durable(node);
        let alone = self.checks.durable_on_mask(last) == 1 << node && self.nodes.len() > 1;
        if alone && self.checks.leader_of(last.term) == Some(self.nodes[node].id) {
            self.report.coverage.add(Mark::CameBackAlone);
        }
        if self.nodes[node].segment_count() > 1 {
            self.report.coverage.add(Mark::SegmentCrossed);
        }
    }

    pub(crate) fn note_resume(&mut self, node: usize) {
        self.observed.nodes[node].paused = self.nodes[node].is_leader().then_some(self.now);
    }

    /// To be called before a client gets the outcome of its batch.
    pub(crate) fn note_outcome(&mut self, node: usize, client: usize, outcome: &Outcome) {
        let coverage = &mut self.report.coverage;
        match outcome {
            Outcome::Busy => coverage.add(Mark::Busy),
            Outcome::Full => coverage.add(Mark::FullRefused),
            Outcome::Uncertain { position: None } => coverage.add(Mark::ForwardUncertain),
            Outcome::Done { .. } => {
                let Some(asked) = self.clients.pending_batch(client) else { return };
                let commands = asked.operations.iter().filter(|each| each.is_command()).count();
                self.observed.nodes[node].has_written |= commands > 0;
                if commands > 1 && commands < asked.operations.len() {
                    coverage.add(Mark::MixedBatch);
                }
                let Some(server) = self.nodes[node].server() else { return };
                let (sent, reads) = self.observed.asked[client];
                let is_quick =
                    !self.conditions.uneven && self.now - sent < 2 * self.conditions.delay;
                if reads && is_quick && server.replica().membership().voters.len() > 1 {
                    coverage.add(Mark::ReadByLease);
                }
                if asked.stale
                    && server.machine().seen().length < self.checks.committed_command_count()
                {
                    coverage.add(Mark::StaleRead);
                    let newest = self.checks.latest_leader_term();
                    let led = self.nodes[node].is_leader() || self.observed.nodes[node].led_before;
                    if led && self.observed.nodes[node].led_in < newest {
                        coverage.add(Mark::StaleLeaderRead);
                    }
                }
            }
            Outcome::NoLeader { .. }
            | Outcome::Refused(_)
            | Outcome::Uncertain { .. }
            | Outcome::Stopped => {}
        }
    }
}
