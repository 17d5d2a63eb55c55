//! Connects the [verifier](crate::group::outcomes::verifier) with the other nodes, with callers,
//! and with the file of outcomes.

use messages::field_hashes::FieldHashes;
use messages::outcomes::{DigestKind, Fitness, OutcomeMessage, OutcomeRange};
use messages::{Content, Level, LogIndex, NodeId, Operation};
use states::{Micros, RequestId, Role};

use super::Server;
use super::incarnation::REPORT_GAP;
use crate::group::api::Outcome;
use crate::group::outcomes::records::{Records, before};
use crate::group::outcomes::verifier::{Verifier, VerifierRole};
use crate::group::requests::pending::RequestStage;
use crate::machine::StateMachine;

/// Number of election timeouts for which a node with an unverified state lets others campaign
/// first.
const DEFERRED_ELECTIONS: u64 = 2;
/// Number of records that a witness keeps for the data node to which it may lend its entries.
const WITNESS_RECORDS: usize = 5_000;

impl<M: StateMachine> Server<M> {
    /// Starts verifying outcomes against the content of the outcome file. Must be called before the
    /// first turn.
    pub(crate) fn load_outcomes(&mut self, file: &[u8]) {
        let (log, applied) = (self.raft.replica.log(), self.applier.applied());
        let records = Records::read(file, self.settings.cluster, log.last().index);
        self.outcomes.saved_version = self.applier.sessions().version();
        let is_on_disk = self.applier.machine.on_disk().is_some();
        if records.ends_unchecked(applied) && !is_on_disk && self.roster().data_voters().count() > 1
        {
            let election = self.replica().config.election;
            self.outcomes.defers_until = self.now + Micros(DEFERRED_ELECTIONS * election.0);
        }
        self.applier.set_verifier(Verifier::new(
            self.settings.program(),
            records,
            applied,
            is_on_disk,
        ));
    }

    /// Returns whether the nodes of this cluster record outcomes.
    pub(super) fn records_outcomes(&self) -> bool {
        self.settings.is_application() && self.replica().log().level() >= Level::FOURTEENTH
    }

    fn verifier(&self) -> Option<&Verifier> {
        self.applier.verifier()
    }

    /// Returns the leader, if that is another node.
    pub(super) fn other_leader(&self) -> Option<NodeId> {
        self.state().leader(self.replica()).filter(|leader| *leader != self.replica().id)
    }

    /// Tells the verifier who leads.
    fn update_part(&mut self) {
        let replica = &self.raft.replica;
        let leader = self.raft.state().leader(replica);
        if self.outcomes.exchange.set_leader(leader.zip(Some(replica.term()))) {
            self.outcomes.repair_requests.on_new_leader();
            self.outcomes.repairs.followers.clear();
            self.applier.verifier_mut().into_iter().for_each(|it| it.set_role(VerifierRole::Waits));
        }
        let part = match leader {
            Some(leader) if leader != replica.id => VerifierRole::Follows,
            Some(own) if self.outcomes.exchange.has_collected(own, replica.membership()) => {
                VerifierRole::Leads
            }
            Some(_) | None => VerifierRole::Waits,
        };
        if let Some(verifier) =
            self.applier.verifier_mut().filter(|it| it.role() == VerifierRole::Waits)
        {
            verifier.set_role(part);
        }
    }

    pub(super) fn on_outcome_message(&mut self, from: NodeId, message: OutcomeMessage) {
        if !self.settings.is_application() || !self.accepts_messages_from(from) {
            return;
        }
        self.update_part();
        match message {
            OutcomeMessage::Records { range, decided } => self.on_records(from, range, decided),
            OutcomeMessage::Request { after, wants_digest } => {
                let (range, decided) = match self.applier.verifier_mut() {
                    Some(verifier) => {
                        verifier.wants_digest |=
                            wants_digest && verifier.role() == VerifierRole::Decides;
                        let decided = verifier.records.last_decided();
                        (verifier.records.page(after.min(before(decided)), decided), decided)
                    }
                    None => Default::default(),
                };
                self.send(from, Content::Outcomes(OutcomeMessage::Records { range, decided }));
            }
            OutcomeMessage::Repair { applied, claim } => {
                self.on_repair_request(from, applied, claim)
            }
        }
    }

    fn on_records(&mut self, from: NodeId, mut range: OutcomeRange, decided: LogIndex) {
        let (is_from_leader, last) =
            (self.other_leader() == Some(from), self.replica().log().last());
        let is_witness = self.replica().is_witness();
        let (exchange, Some(verifier)) = (&mut self.outcomes.exchange, self.applier.verifier_mut())
        else {
            return;
        };
        // Otherwise a node that has stopped taking entries would collect their records forever.
        range.through = range.through.min(last.index);
        let (after, through, known) = (range.after, range.through, verifier.records.last_decided());
        let follows_on = match verifier.role() {
            VerifierRole::Decides => return,
            _ if is_from_leader => verifier.records.replace(range),
            _ => verifier.records.complete(range),
        };
        if is_from_leader && follows_on {
            verifier.on_leader_decided(decided);
        }
        if is_witness {
            verifier.records.keep_latest(WITNESS_RECORDS);
        }
        verifier.on_records(after, through);
        let is_complete = follows_on && through >= decided.min(last.index);
        exchange.has_gap |=
            is_from_leader && !is_complete && verifier.records.last_decided() < last.index;
        if is_complete {
            exchange.on_answered(from);
        } else if follows_on && (through > known || !is_from_leader) {
            let request = OutcomeMessage::Request { after: through, wants_digest: false };
            self.send(from, Content::Outcomes(request));
        }
    }

    /// Does the work on outcomes that is due before entries are applied and requests are
    /// dispatched.
    pub(super) fn advance_outcomes(&mut self) {
        if self.verifier().is_none() {
            return;
        }
        self.update_part();
        self.take_due_snapshots();
        if self.records_outcomes() {
            self.request_records();
            self.advance_repairs();
        }
    }

    fn request_records(&mut self) {
        let (replica, applied) = (&self.raft.replica, self.applier.applied());
        let (exchange, Some(verifier)) = (&mut self.outcomes.exchange, self.applier.verifier())
        else {
            return;
        };
        let (decided, interval) = (verifier.records.last_decided(), replica.config.heartbeat);
        let (asked, after, wants_digest) = match self.raft.state().leader(replica) {
            Some(own) if own == replica.id && verifier.role() == VerifierRole::Waits => {
                let voters = replica.membership().others(own);
                (Vec::from_iter(voters.filter(|it| !exchange.has_answered(*it))), applied, false)
            }
            Some(leader) if leader != replica.id => {
                let wants_digest = verifier.lacks_digest(applied);
                let is_due =
                    exchange.is_stalled(decided, replica.commit_index(), self.now, interval)
                        || !exchange.has_answered(leader)
                        || exchange.has_gap
                        || wants_digest;
                (Vec::from_iter(is_due.then_some(leader)), decided, wants_digest)
            }
            Some(_) | None => return,
        };
        if !asked.is_empty() && exchange.may_request(self.now, interval) {
            let request = OutcomeMessage::Request { after: before(after), wants_digest };
            asked.into_iter().for_each(|to| self.send(to, Content::Outcomes(request.clone())));
        }
    }

    pub(super) fn on_state_hashed(&mut self, index: LogIndex, digest: FieldHashes) {
        if let Some(verifier) = self.applier.verifier_mut() {
            verifier.on_digest(index, DigestKind::Costly, digest);
        }
    }

    /// Writes the records that have changed, and sends them if this node leads. Must be called
    /// before the replies of their entries are added to the outbox.
    pub(super) fn publish_outcomes(&mut self) {
        self.outbox.tasks.extend(self.applier.take_digest_task());
        let records_outcomes = self.records_outcomes();
        let Some(verifier) = self.applier.verifier_mut().filter(|_| records_outcomes) else {
            return;
        };
        if !verifier.records.has_changes() {
            return;
        }
        let (ranges, update) = verifier.records.take_changes(self.settings.cluster);
        let decided = verifier.records.last_decided();
        self.outbox.outcome_updates.extend(update);
        if self.state().role() != Role::Leader {
            return;
        }
        let followers = self.replica().membership().followers(self.replica().id);
        for to in Vec::from_iter(followers) {
            for range in ranges.iter().cloned() {
                self.send(to, Content::Outcomes(OutcomeMessage::Records { range, decided }));
            }
        }
    }

    /// Updates this node's fitness and releases held replies, after entries were applied.
    pub(super) fn finish_outcomes(&mut self) {
        let Some(verifier) = self.verifier() else { return };
        let is_reluctant = self.admin.is_retiring || !verifier.is_trusted();
        let fitness = match verifier.is_quarantined(self.applied()) {
            true => Fitness::SetAside,
            false if is_reluctant && self.records_outcomes() => Fitness::Reluctant,
            false => Fitness::Fit,
        };
        if std::mem::replace(&mut self.outcomes.fitness, fitness) != fitness {
            self.health.digests.repeat_report();
            self.bookkeeping_schedule.interrupt();
            self.update_campaign_eligibility();
        }
        self.release_held_replies();
        self.requests.place_again |= self.outcomes.holds_commands && !self.holds_commands();
    }

    /// Returns whether this node must not stand for election, and should give up its leadership.
    pub(super) fn is_unfit_to_decide(&self) -> bool {
        let defers = self.now < self.outcomes.defers_until && self.state().role() != Role::Leader;
        self.outcomes.fitness == Fitness::SetAside || self.is_saving() || defers
    }

    /// Returns whether a leader must hold back new commands: until it has reproduced what was
    /// decided, and until the log records the first version.
    pub(super) fn holds_commands(&self) -> bool {
        let Some(verifier) = self.verifier().filter(|_| self.records_outcomes()) else {
            return false;
        };
        self.state().role() == Role::Leader
            && (verifier.role() != VerifierRole::Decides
                || self.applier.is_pristine()
                || self.applier.is_outdated())
    }

    /// Replaces the commands of a forwarded batch that this program cannot read with refusals.
    pub(super) fn refuse_unreadable(&self, operations: &mut [Operation]) {
        if self.verifier().is_none() {
            return;
        }
        for operation in operations {
            if let Operation::Command(command) | Operation::Session { command, .. } = operation
                && let Some(refusal) = self.machine().refuse_if_unreadable(command)
            {
                *command = refusal.into();
            }
        }
    }

    /// Gives a caller the leader's reply. If the leader runs another version, the caller's type may
    /// have other fields, so it gets this node's own reply if that agrees.
    pub(super) fn on_leaders_reply(&mut self, leader: NodeId, id: RequestId, outcome: Outcome) {
        let version = self.peers.current_report(leader).map(|it| it.application_version);
        let prefers_own = version.is_some_and(|version| version != self.settings.version)
            && matches!(outcome, Outcome::Done { .. })
            && self.records_outcomes()
            && self.machine().is_typed()
            && self.requests.pending.get(id).is_some_and(|it| it.is_clients_write());
        if !prefers_own {
            return self.reply(id, outcome);
        }
        self.unregister_from_stage(id);
        self.requests.pending.set_stage(id, RequestStage::Asked);
        let until = self.now + self.replica().config.election;
        self.outcomes.held_replies.insert(id, (until, outcome));
    }

    /// Sends callers the leader's held replies if this node has not produced its own in time.
    fn release_held_replies(&mut self) {
        let differs = self.verifier().is_some_and(|it| it.difference().is_some());
        let (now, pending) = (self.now, &self.requests.pending);
        let is_over = |id: &RequestId, (until, _): &mut (_, _)| {
            differs || now >= *until || pending.get(*id).is_none()
        };
        for (id, (_, outcome)) in Vec::from_iter(self.outcomes.held_replies.extract_if(.., is_over))
        {
            self.reply(id, outcome);
        }
    }

    /// Tells the verifier whether the deep checks can find and heal a wrong node, and returns the
    /// same. Digests prove nothing if they come from different versions, are unstable, or come from
    /// only two nodes. But an on-disk machine cannot check itself in any other way.
    pub(super) fn trusts_majority(&mut self, is_stable: bool) -> bool {
        if self.verifier().is_none() || !self.records_outcomes() {
            return is_stable;
        }
        let mut reports =
            self.roster().data_holders().filter_map(|it| self.peers.current_report(it));
        let is_mixed = reports.any(|report| report.application_version != self.settings.version);
        drop(reports);
        let is_heard = |node: &NodeId| *node == self.replica().id || self.hears(*node, REPORT_GAP);
        let can_outvote = self.roster().data_holders().filter(is_heard).count() > 2;
        let is_on_disk = self.applier.machine.on_disk().is_some();
        let trusts = !is_mixed && ((is_stable && can_outvote) || is_on_disk);
        let differed_at =
            self.other_leader().and_then(|it| self.health.digests.differing_nodes().get(&it));
        let (differed_at, agreed_at) = (differed_at.copied(), self.agreed_with_majority());
        let Some(verifier) = self.applier.verifier_mut() else { return trusts };
        verifier.set_trusts_majority(trusts);
        agreed_at.into_iter().for_each(|index| verifier.on_majority_agreed(index));
        if verifier.awaits_majority() {
            self.health.digests.request_check();
        }
        let is_news =
            std::mem::replace(&mut self.outcomes.exchange.differed_at, differed_at) != differed_at;
        verifier.wants_digest |= is_news && differed_at.is_some() && !trusts;
        trusts
    }

    /// Returns the entry after which a majority last had this node's deep digest.
    fn agreed_with_majority(&self) -> Option<LogIndex> {
        self.verifier().filter(|verifier| verifier.awaits_majority())?;
        self.health.digests.agreed_at(self.replica().id, self.replica().membership())
    }
}
