//! How the records of outcomes get from node to node. A leader sends new records unasked, so a
//! follower asks only after a change of leader, after a lost message, and for a check. A new
//! leader asks all voters.

use std::collections::BTreeSet;

use messages::outcomes::{OutcomeMessage, OutcomeRange};
use messages::{Content, LogIndex, Membership, NodeId, Term};
use states::{Micros, Time, quorum};

use super::{Deploys, decides_outcomes};
use crate::group::apply::applier::Applier;
use crate::group::background::BackgroundTask;
use crate::group::outbox::Outbox;
use crate::group::outcomes::records::before;
use crate::group::outcomes::verifier::{Hashed, Verifier, VerifierRole};
use crate::group::view::ClusterView;
use crate::machine::StateMachine;

/// Memory for the records that a witness keeps for the data node to which it may lend its entries.
const WITNESS_RECORD_BYTES: usize = 8 << 20;

/// The state of this node's requests for outcome records in the current term.
#[derive(Debug, Default)]
pub struct RecordExchange {
    /// The leader and the term to which the other fields refer.
    led_by: Option<(NodeId, Term)>,
    /// The nodes that have given this node all their records.
    answered: BTreeSet<NodeId>,
    /// When a request may be sent again.
    next_request: Time,
    /// The decided index at which committed entries have waited for their records, and since when.
    stalled: Option<(LogIndex, Time)>,
    /// Records have left a gap after this node's own, or it has a check to confirm.
    is_request_due: bool,
    /// The last entry after which this node has confirmed the leader's state to it.
    confirmed: LogIndex,
    /// The check in which this node waits for the leader's digest, and since when.
    awaited_check: Option<(LogIndex, Time)>,
    /// The last deep check in which this node differed from its leader.
    pub differed_at: Option<LogIndex>,
}

impl RecordExchange {
    /// Resets the state if the leader or the term has changed, and returns whether it has.
    fn set_leader(&mut self, led_by: Option<(NodeId, Term)>) -> bool {
        let has_changed = self.led_by != led_by;
        if has_changed {
            *self = RecordExchange { led_by, ..RecordExchange::default() };
        }
        has_changed
    }

    fn on_answered(&mut self, node: NodeId) {
        self.answered.insert(node);
    }

    fn has_answered(&self, node: NodeId) -> bool {
        self.answered.contains(&node)
    }

    /// Returns whether a leader has the records of a majority.
    fn has_collected(&self, own: NodeId, members: &Membership) -> bool {
        quorum::is_quorum(members, |node| node == own || self.has_answered(node))
    }

    /// Returns whether committed entries have waited for their records for longer than `timeout`.
    fn is_stalled(
        &mut self,
        decided: LogIndex,
        commit: LogIndex,
        now: Time,
        timeout: Micros,
    ) -> bool {
        self.stalled.take_if(|(index, _)| *index != decided || commit <= decided);
        commit > decided && now >= self.stalled.get_or_insert((decided, now)).1 + timeout
    }

    /// Returns the `awaited` check once in each `timeout`, since its digest may have been lost.
    fn lost_digest(
        &mut self,
        awaited: Option<LogIndex>,
        now: Time,
        timeout: Micros,
    ) -> Option<LogIndex> {
        self.awaited_check.take_if(|(check, _)| Some(*check) != awaited);
        self.awaited_check.get_or_insert((awaited?, now));
        self.awaited_check.take_if(|(_, since)| now >= *since + timeout).map(|(check, _)| check)
    }

    /// Returns whether a request may be sent now, and if so counts it as sent.
    fn may_request(&mut self, now: Time, interval: Micros) -> bool {
        let may = now >= self.next_request;
        if may {
            (self.next_request, self.is_request_due) = (now + interval, false);
        }
        may
    }
}

impl Deploys {
    /// Returns whether a node has given this one all its records in the current term.
    pub fn has_records_of(&self, node: NodeId) -> bool {
        self.exchange.has_answered(node)
    }

    /// Tells the verifier who leads.
    pub(super) fn update_role(
        &mut self,
        view: ClusterView,
        applier: &mut Applier<impl StateMachine>,
    ) {
        let replica = view.replica();
        let leader = view.state().leader(replica);
        if self.exchange.set_leader(leader.zip(Some(replica.term()))) {
            self.repair_requests.on_new_leader();
            self.repairs.clear();
            self.checks.on_leader_changed();
            applier.deployment.verifier_mut().into_iter().for_each(Verifier::on_leader_changed);
        }
        let role = match leader {
            Some(leader) if leader != replica.id => VerifierRole::Follows,
            Some(own) if self.exchange.has_collected(own, replica.membership()) => {
                VerifierRole::Leads
            }
            Some(_) | None => VerifierRole::Waits,
        };
        if let Some(verifier) =
            applier.deployment.verifier_mut().filter(|it| it.role() == VerifierRole::Waits)
        {
            verifier.set_role(role);
        }
    }

    pub fn on_message(
        &mut self,
        view: ClusterView,
        applier: &mut Applier<impl StateMachine>,
        outbox: &mut Outbox,
        from: NodeId,
        message: OutcomeMessage,
    ) {
        if !view.settings.is_application() {
            return;
        }
        self.update_role(view, applier);
        match message {
            OutcomeMessage::Records { range, decided } => {
                self.on_records(view, applier, outbox, from, range, decided)
            }
            OutcomeMessage::Request { after, wants_check, first_unchecked } => {
                let (applied, leads) = (applier.applied(), view.leads());
                let (range, decided) = match applier.deployment.verifier_mut() {
                    Some(verifier) => {
                        verifier.wants_check |= wants_check && verifier.makes_checks();
                        if leads && view.kind_of(from).holds_data() {
                            let confirmed = self.checks.on_report(from, first_unchecked);
                            verifier.on_follower_agreed(confirmed.min(applied));
                        }
                        let decided = verifier.records.last_decided();
                        (verifier.records.page(after.min(before(decided)), decided), decided)
                    }
                    None => Default::default(),
                };
                outbox.send(from, Content::Outcomes(OutcomeMessage::Records { range, decided }));
            }
            OutcomeMessage::Repair { applied, claim } => {
                if decides_outcomes(applier) && view.replica().membership().is_member(from) {
                    self.repairs.on_request(from, applied, claim, view.now);
                }
            }
        }
    }

    fn on_records(
        &mut self,
        view: ClusterView,
        applier: &mut Applier<impl StateMachine>,
        outbox: &mut Outbox,
        from: NodeId,
        mut range: OutcomeRange,
        decided: LogIndex,
    ) {
        let (is_from_leader, last) =
            (view.other_leader() == Some(from), view.replica().log().last());
        let (is_witness, applied) = (view.replica().is_witness(), applier.applied());
        let (exchange, Some(verifier)) = (&mut self.exchange, applier.deployment.verifier_mut())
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
            verifier.on_leader_decided(decided, (!is_witness).then_some(applied));
        }
        if is_witness {
            verifier.records.keep_latest(WITNESS_RECORD_BYTES);
        }
        verifier.on_records(after, through, applied);
        let is_complete = follows_on && through >= decided.min(last.index);
        exchange.is_request_due |=
            is_from_leader && !is_complete && verifier.records.last_decided() < last.index;
        if is_complete {
            exchange.on_answered(from);
        } else if follows_on && (through > known || !is_from_leader) {
            let first_unchecked = verifier.first_unchecked(applied);
            let request =
                OutcomeMessage::Request { after: through, wants_check: false, first_unchecked };
            outbox.send(from, Content::Outcomes(request));
        }
    }

    /// Asks for missing records and checks, and tells the leader when a check has passed.
    pub fn request_records(
        &mut self,
        view: ClusterView,
        applier: &Applier<impl StateMachine>,
        outbox: &mut Outbox,
    ) {
        let (replica, applied) = (view.replica(), applier.applied());
        let (exchange, Some(verifier)) = (&mut self.exchange, applier.deployment.verifier()) else {
            return;
        };
        let (decided, interval) = (verifier.records.last_decided(), replica.config.heartbeat);
        let first_unchecked = verifier.first_unchecked(applied);
        let (asked, after, wants_check) = match view.state().leader(replica) {
            Some(own) if own == replica.id && verifier.role() == VerifierRole::Waits => {
                let voters = replica.membership().others(own);
                (Vec::from_iter(voters.filter(|it| !exchange.has_answered(*it))), applied, false)
            }
            Some(leader) if leader != replica.id => {
                // A leader that stops later needs to know what a stopping node has compared.
                let awaited = match verifier.stop_after {
                    Some(_) => verifier.agreed_at(),
                    None => verifier.records.last_check(),
                };
                if awaited < first_unchecked && awaited > exchange.confirmed {
                    (exchange.confirmed, exchange.next_request) = (awaited, view.now);
                    exchange.is_request_due = true;
                }
                let timeout = replica.config.election;
                let lost = exchange.lost_digest(verifier.awaited_check(), view.now, timeout);
                let wants_check = !replica.is_witness() && verifier.lacks_check(applied);
                let is_due =
                    exchange.is_stalled(decided, replica.commit_index(), view.now, interval)
                        || !exchange.has_answered(leader)
                        || exchange.is_request_due
                        || lost.is_some()
                        || wants_check;
                (Vec::from_iter(is_due.then_some(leader)), lost.unwrap_or(decided), wants_check)
            }
            Some(_) | None => return,
        };
        if !asked.is_empty() && exchange.may_request(view.now, interval) {
            let request =
                OutcomeMessage::Request { after: before(after), wants_check, first_unchecked };
            asked.into_iter().for_each(|to| outbox.send(to, Content::Outcomes(request.clone())));
        }
    }
}

/// Writes the records that have changed, and sends them if this node leads. Must be called
/// before the replies of their entries are added to the outbox.
pub(crate) fn publish_outcomes(
    view: ClusterView,
    applier: &mut Applier<impl StateMachine>,
    outbox: &mut Outbox,
) {
    if let Some((index, steps)) = applier.deployment.take_costly_digest() {
        outbox.tasks.push(BackgroundTask::HashState { index, hashed: Hashed::Own, steps });
    }

    let Some(verifier) = applier.deployment.verifier_mut().filter(|_| view.records_outcomes())
    else {
        return;
    };
    if !verifier.records.has_changes() {
        return;
    }
    let (ranges, update) = verifier.records.take_changes(view.settings.cluster);
    let decided = verifier.records.last_decided();
    outbox.outcome_updates.extend(update);
    if !view.leads() {
        return;
    }
    for to in view.replica().membership().followers(view.replica().id) {
        for range in ranges.iter().cloned() {
            outbox.send(to, Content::Outcomes(OutcomeMessage::Records { range, decided }));
        }
    }
}
