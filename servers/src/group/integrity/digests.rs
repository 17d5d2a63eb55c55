//! Finds out whether this node holds the same data as the others ("Nodes that differ" in
//! `docs/internals/design.md`). A leader names an entry; each node takes a digest when it has
//! applied exactly that far, and tells all others. Each node judges only itself, and only by deep
//! digests: a quick digest that differs makes the leader ask for deep digests. A machine without
//! quick digests gets deep checks at a rate that their cost allows.
//!
//! An outvoted node gives up its files, so a node must never be outvoted by nodes whose data may be
//! a copy of a wrong node's data.

mod ties;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use messages::health::{CheckDepth, ConsistencyCheck, DataCondition, HealthReport, StateDigest};
use messages::{LogIndex, Membership, NodeId, Term};
use states::{Micros, Time, quorum};

pub use self::ties::WithoutMajority;
use crate::group::integrity::local_state::HealthEvent;

/// Interval of quick checks, and at which reports are repeated.
pub const QUICK_CHECK_INTERVAL: Micros = Micros(1_000_000);
/// Number of recent quick checks that are kept, and so how far nodes may be apart and still be
/// compared.
const MAX_REMEMBERED_CHECKS: usize = 64;
/// Time without a report after which a node is not waited for.
pub(super) const REPORT_TIMEOUT: Micros = Micros(3_500_000);
/// Without quick digests, the pause after a deep check, as a multiple of its duration: before a
/// check that a node has requested, and before a check that is due only to new entries.
const PAUSE_FACTOR_IF_WANTED: u64 = 20;
const PAUSE_FACTOR_IF_CHANGED: u64 = 1_000;
/// Minimum interval between deep checks that are due only to new entries.
const MIN_PAUSE_IF_CHANGED: Micros = Micros(10_000_000);

/// The properties of a state machine's digests that decide how nodes are compared.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Comparison {
    /// The state machine has quick digests.
    pub is_quick: bool,
    /// A difference shows that a node is wrong. Otherwise a difference only causes a warning.
    pub is_stable: bool,
}

/// Problems of the state machine that do not stop its node.
#[derive(Clone, Debug, Default)]
pub struct MachineWarnings {
    /// Why the state machine's last snapshot has failed.
    pub snapshot: Option<String>,
    /// Why the state machine's last digest has failed.
    pub digest: Option<String>,
    /// The node needs its leader's snapshot, and could not restore that snapshot.
    pub cannot_restore: bool,
    /// How the application's results differ from the recorded ones.
    pub difference: Option<String>,
    /// The first such difference after which its state was replaced.
    pub repaired: Option<String>,
    /// Whether a node whose deep digest differs resolves the difference itself, and is repaired.
    pub resolves_differences: bool,
    /// The state machine's digests may differ for equal states.
    pub has_unstable_digest: bool,
}

/// The outcome of a deep check that an operator has requested.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifyOutcome {
    /// The index after which the digests were taken.
    pub index: LogIndex,
    /// The digest and the condition of each member that has answered.
    pub answers: BTreeMap<NodeId, (u64, DataCondition)>,
}

/// Reason why the nodes were not compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VerifyError {
    /// This node does not lead.
    NotLeader,
    /// The log's level is too low, or checks are turned off.
    Unsupported,
    /// The node is stopping.
    Stopped,
}

/// The last report of another node.
#[derive(Debug)]
struct Peer {
    report: HealthReport,
    heard: Time,
}

/// The checks and digests of one node, and what the others have reported.
#[derive(Debug, Default)]
pub struct Digests {
    /// Interval of deep checks.
    interval: Micros,
    /// This node's current health report.
    own: HealthReport,
    /// The report that this node last sent.
    last_sent: Option<HealthReport>,
    next_tick: Time,
    peers: BTreeMap<NodeId, Peer>,
    /// The nodes that have no data. Their digests only show that they have made a check.
    witnesses: BTreeSet<NodeId>,
    /// The nodes whose digests count, but are not awaited.
    pub standbys: BTreeSet<NodeId>,
    /// The term in which the checks below were requested.
    term: Term,
    /// The most recently requested checks, so that none is run twice.
    heard: VecDeque<ConsistencyCheck>,
    /// The checks whose entries are not applied yet.
    awaited: Vec<ConsistencyCheck>,
    /// The deep check whose digest is being computed.
    computing: Option<ConsistencyCheck>,
    /// Whether the last deep check was taken, or is awaited.
    is_up_to_date: bool,
    /// When a deep check was last taken.
    last_deep: Time,
    /// How long the last deep check took, once that is known.
    took: Option<Micros>,
    /// Why the last deep check gave no digest.
    failure: Option<String>,
    /// The newest quick digests.
    quick: VecDeque<StateDigest>,
    /// The nodes whose last quick digest differed.
    suspects: BTreeSet<NodeId>,
    /// The depth of the check that this node will request if it leads.
    wanted: Option<CheckDepth>,
    /// The nodes whose last deep digest differed, with its index.
    differing: BTreeMap<NodeId, LogIndex>,
    /// Since when this node has waited for the digests that could form a majority.
    undecided_since: Option<Time>,
}

impl Digests {
    /// Creates the initial state, with `interval` between consistency checks.
    pub fn new(interval: Micros) -> Digests {
        Digests { interval, ..Digests::default() }
    }

    /// Notes which nodes have no data to compare.
    pub fn exclude(&mut self, witnesses: &BTreeSet<NodeId>) {
        if self.witnesses != *witnesses {
            self.witnesses.clone_from(witnesses);
            self.differing.retain(|node, _| !witnesses.contains(node));
        }
    }

    /// Makes the next report be sent even if nothing has changed.
    pub fn repeat_report(&mut self) {
        self.last_sent = None;
    }

    /// Returns what the others have reported of themselves lately.
    pub fn conditions(&self, now: Time) -> impl Iterator<Item = (NodeId, DataCondition)> {
        let heard = self.peers.iter().filter(move |(_, peer)| now < peer.heard + REPORT_TIMEOUT);
        heard.map(|(node, peer)| (*node, peer.report.data_condition))
    }

    /// Returns the nodes whose digests differed, each with the index of that check.
    pub fn differing_nodes(&self) -> &BTreeMap<NodeId, LogIndex> {
        &self.differing
    }

    /// Forgets all that was found out about a state which a snapshot has replaced.
    pub fn on_installed(&mut self) {
        let peers = std::mem::take(&mut self.peers);
        *self = Digests { peers, ..Digests::new(self.interval) };
    }

    /// Handles a report. `term` is this node's.
    pub fn on_report(&mut self, from: NodeId, report: HealthReport, term: Term, now: Time) {
        self.follow(term);
        report.requested_checks.iter().take(2).for_each(|check| self.on_check_requested(*check));
        self.peers.insert(from, Peer { report, heard: now });
        self.compare();
    }

    /// Forgets the checks of an earlier leader, whose entries may never come.
    fn follow(&mut self, term: Term) {
        if std::mem::replace(&mut self.term, term) != term {
            self.is_up_to_date &= !self.awaited.iter().any(|check| check.is_deep());
            self.awaited.clear();
            self.own.requested_checks.clear();
        }
    }

    fn on_check_requested(&mut self, check: ConsistencyCheck) {
        let is_taken = self.computing == Some(check) || reported_digest(&self.own, check).is_some();
        if is_taken || self.heard.contains(&check) {
            return;
        }
        push_bounded(&mut self.heard, check);
        if check.is_deep() {
            self.awaited.retain(|other| !other.is_deep());
            self.is_up_to_date = true;
        }
        if check.is_deep() || self.awaited.len() < MAX_REMEMBERED_CHECKS {
            self.awaited.push(check);
        }
    }

    /// Schedules a deep check on an operator's request.
    pub fn verify(&mut self) {
        self.wanted = Some(CheckDepth::DeepAndScrubFiles);
    }

    /// Asks the leader for a deep check, unless one is about to be taken.
    pub fn request_check(&mut self) {
        self.is_up_to_date &= self.awaited.iter().any(|check| check.is_deep());
    }

    /// Returns whether an operator's check has yet to be requested from the nodes.
    pub fn has_more(&self) -> bool {
        self.wanted == Some(CheckDepth::DeepAndScrubFiles)
    }

    /// Requests the checks that are due. `last` is the end of the log if this node leads: no node
    /// has applied more.
    pub fn request_due_checks(
        &mut self,
        now: Time,
        term: Term,
        last: Option<LogIndex>,
        is_quick: bool,
    ) {
        self.follow(term);
        if self.computing.is_none() && self.deep().is_some() {
            self.took.get_or_insert(now - self.last_deep);
        }
        let Some(index) = last else { return self.wanted = None };
        let is_tick = now >= self.next_tick;
        let mut depth =
            self.wanted.take_if(|depth| is_tick || *depth == CheckDepth::DeepAndScrubFiles);
        if is_tick && depth.is_none() {
            let mut heard = self
                .peers
                .values()
                .filter(|peer| now < peer.heard + QUICK_CHECK_INTERVAL + QUICK_CHECK_INTERVAL);
            let is_wanted = !self.is_up_to_date || heard.any(|peer| peer.report.wants_deep_check);
            let is_early =
                if is_quick { is_wanted } else { self.is_worth_cost(is_wanted, index, now) };
            let is_due = is_early || now >= self.last_deep + self.interval;
            let is_busy = self.computing.is_some() || self.awaited.iter().any(|it| it.is_deep());
            let is_new =
                is_quick && self.own.requested_checks.iter().all(|check| check.index != index);
            depth = (is_due && !is_busy)
                .then_some(CheckDepth::Deep)
                .or(is_new.then_some(CheckDepth::Quick));
        }
        let Some(depth) = depth else { return };
        let check = ConsistencyCheck { number: now.0, index, depth };
        self.own.requested_checks.retain(|other| other.is_deep() != check.is_deep());
        self.own.requested_checks.push(check);
        self.on_check_requested(check);
    }

    /// Returns whether a deep check at `index` is worth its cost before the interval has passed.
    fn is_worth_cost(&self, is_wanted: bool, index: LogIndex, now: Time) -> bool {
        let (took, rested) = (self.took.map_or(0, |took| took.0), now - self.last_deep);
        let has_changed = self.deep().is_some_and(|last| last.check.index != index);
        let rest = Micros(took * PAUSE_FACTOR_IF_CHANGED).max(MIN_PAUSE_IF_CHANGED);
        (is_wanted && rested.0 >= took * PAUSE_FACTOR_IF_WANTED) || (has_changed && rested >= rest)
    }

    /// Returns how far the log may be applied before a check is taken.
    pub fn apply_limit(&self, commit: LogIndex) -> LogIndex {
        self.awaited.iter().map(|check| check.index).fold(commit, LogIndex::min)
    }

    /// Returns a check whose digest is due now, and skips the checks whose index was missed.
    pub fn take_due_check(
        &mut self,
        applied: LogIndex,
        is_within_entry: bool,
        now: Time,
    ) -> Option<ConsistencyCheck> {
        while let Some(place) = self.awaited.iter().position(|check| check.index <= applied) {
            let check = self.awaited.remove(place);
            if check.index < applied || is_within_entry {
                self.is_up_to_date &= !check.is_deep();
                continue;
            }
            if check.is_deep() {
                (self.computing, self.last_deep, self.took) = (Some(check), now, None);
            }
            return Some(check);
        }
        None
    }

    /// Handles a digest of this node.
    pub fn on_digest(&mut self, digest: StateDigest) {
        if !digest.check.is_deep() {
            push_bounded(&mut self.quick, digest);
        } else if self.computing.take_if(|check| *check == digest.check).is_none() {
            return; // a newer check or a snapshot has come meanwhile
        } else {
            self.failure = None;
        }
        self.own.digests.retain(|other| other.check.is_deep() != digest.check.is_deep());
        self.own.digests.push(digest);
        self.compare();
    }

    /// Handles a deep check for which this node has no digest.
    pub fn on_failure(&mut self, check: ConsistencyCheck, why: String) {
        if self.computing.take_if(|computing| *computing == check).is_some() {
            self.own.digests.retain(|older| !older.check.is_deep());
            self.failure = Some(why);
        }
    }

    /// Returns the error with which computing a digest failed, if it did.
    pub fn failure(&self) -> Option<&str> {
        self.failure.as_deref()
    }

    fn deep(&self) -> Option<StateDigest> {
        self.own.digests.iter().copied().find(|digest| digest.check.is_deep())
    }

    fn compare(&mut self) {
        let deep = self.deep();
        let data_nodes = self.peers.iter().filter(|(node, _)| !self.witnesses.contains(node));
        for (node, Peer { report, .. }) in data_nodes {
            let is_equal =
                |own: &StateDigest| Some(reported_digest(report, own.check)? == own.value);
            match self.quick.iter().find_map(is_equal) {
                Some(true) => drop(self.suspects.remove(node)),
                Some(false) if self.suspects.insert(*node) => {
                    self.wanted = self.wanted.max(Some(CheckDepth::Deep));
                }
                Some(false) | None => {}
            }
            match deep.and_then(|own| Some((is_equal(&own)?, own.check.index))) {
                Some((true, _)) => drop(self.differing.remove(node)),
                Some((false, index)) => drop(self.differing.insert(*node, index)),
                None => {}
            }
        }
    }

    /// Returns whether the last deep check shows that this node has not copied wrong data. Two
    /// confirmed nodes do not go wrong in the same way; a single node may be where the copy came
    /// from.
    fn is_confirmed(&self, id: NodeId, members: &Membership) -> bool {
        let Some(own) = self.deep() else { return false };
        let equal = |node: NodeId| {
            let report = &self.peers.get(&node)?.report;
            (reported_digest(report, own.check)? == own.value).then_some(report)
        };
        let others = || members.followers(id).filter(|it| !self.witnesses.contains(it));
        others().filter_map(equal).filter(|report| report.is_data_verified_by_peers).count() >= 2
            || others().all(|node| self.standbys.contains(&node) || equal(node).is_some())
    }

    /// Returns what the last deep check says of this node, once a majority has one digest.
    pub fn finding(&self, id: NodeId, members: &Membership) -> Option<HealthEvent> {
        if self.contradicted(members, |_| true).is_some() {
            return Some(
                self.outvoted_at(members).map_or(HealthEvent::Contradicted, HealthEvent::Outvoted),
            );
        }
        let own = self.deep()?;
        let value = |node| reported_digest(&self.peers.get(&node)?.report, own.check);
        quorum::is_quorum(members, |node| node == id || value(node) == Some(own.value))
            .then_some(HealthEvent::Agreed)
    }

    /// Returns the entry of the last deep check, if a majority had this node's digest in it.
    pub fn agreed_at(&self, id: NodeId, members: &Membership) -> Option<LogIndex> {
        let has_agreed = self.finding(id, members) == Some(HealthEvent::Agreed);
        Some(self.deep().filter(|_| has_agreed)?.check.index)
    }

    /// Returns the index at which a majority has shown this node to be wrong, if it has. A sole
    /// voter is no more likely to be right than its learner.
    pub fn outvoted_at(&self, members: &Membership) -> Option<LogIndex> {
        let index = self.contradicted(members, |report| report.is_data_verified_by_peers);
        index.filter(|_| members.voters.len() > 1)
    }

    /// Returns the index at which a majority of credible nodes has one other digest, if it has.
    fn contradicted(
        &self,
        members: &Membership,
        is_credible: fn(&HealthReport) -> bool,
    ) -> Option<LogIndex> {
        let own = self.deep().filter(|_| !self.differing.is_empty())?;
        let testimony = |node: NodeId| {
            let report = &self.peers.get(&node)?.report;
            let counts =
                is_credible(report) && report.data_condition != DataCondition::DivergedState;
            reported_digest(report, own.check).filter(|value| counts && *value != own.value)
        };
        let has_majority =
            |value| quorum::is_quorum(members, |node| testimony(node) == Some(value));
        self.peers
            .keys()
            .filter_map(|node| testimony(*node))
            .any(has_majority)
            .then_some(own.check.index)
    }

    /// Returns the report for the others if it has changed, or is to be repeated.
    pub fn report(
        &mut self,
        id: NodeId,
        members: &Membership,
        condition: DataCondition,
        scrubs: bool,
        now: Time,
    ) -> Option<HealthReport> {
        self.own.is_data_verified_by_peers =
            self.own.is_data_verified_by_peers || self.is_confirmed(id, members);
        self.own.data_condition = condition;
        self.own.wants_deep_check = !self.is_up_to_date && self.interval > Micros(0);
        self.own.is_deep_check_running = scrubs || self.computing.is_some();
        if now >= self.next_tick {
            self.next_tick = now + QUICK_CHECK_INTERVAL;
            self.peers.retain(|node, _| members.is_member(*node));
            self.differing.retain(|node, _| members.is_member(*node));
            self.suspects.retain(|node| members.is_member(*node));
        } else if self.last_sent.as_ref() == Some(&self.own) {
            return None;
        }
        self.last_sent = Some(self.own.clone());
        Some(self.own.clone())
    }

    /// Returns the outcome of the check that was requested at `asked`, once no more digests are
    /// expected. The outcome has no answers if this node has taken no digest since.
    pub fn verify_outcome(
        &self,
        id: NodeId,
        members: &Membership,
        asked: Time,
        now: Time,
    ) -> Option<VerifyOutcome> {
        let own = self.deep().filter(|_| self.last_deep >= asked && self.computing.is_none());
        let mut verified = VerifyOutcome { index: LogIndex(0), answers: BTreeMap::new() };
        for node in members.all() {
            let (report, heard) = match self.peers.get(&node) {
                _ if node == id => (Some(&self.own), now),
                Some(peer) => (Some(&peer.report), peer.heard),
                None => (None, asked),
            };
            let value =
                own.zip(report).and_then(|(own, report)| reported_digest(report, own.check));
            let is_checking =
                report.is_some_and(|it| it.is_deep_check_running) && now < heard + REPORT_TIMEOUT;
            if self.has_more() || is_checking || (value.is_none() && now < asked + REPORT_TIMEOUT) {
                return None;
            }
            if let (Some(own), Some(value), Some(report)) = (own, value, report) {
                verified.index = own.check.index;
                verified.answers.insert(node, (value, report.data_condition));
            }
        }
        Some(verified)
    }
}

fn reported_digest(report: &HealthReport, check: ConsistencyCheck) -> Option<u64> {
    report.digests.iter().find(|digest| digest.check == check).map(|digest| digest.value)
}

fn push_bounded<T>(newest: &mut VecDeque<T>, new: T) {
    newest.drain(..(newest.len() + 1).saturating_sub(MAX_REMEMBERED_CHECKS));
    newest.push_back(new);
}
