//! Compares the replies and the state that this node computes with the [`Records`], and decides
//! whether it may apply, serve, lead and take snapshots. Must never let a node that has found a
//! difference decide an outcome.
//!
//! ```text
//!          a start, commands without a record, or a digest of another shape
//!  trusted ───────────────────────────────────────────────────▶ unconfirmed
//!    ▲ │ ▲────────────── its state matches the leader's ─────────────┘ │
//!    │ └─ other replies ─▶ doubting ── its state differs ─▶ halted ◀───┘
//!    ├── a later state matches ──┘                            │
//!    └───────────────── the leader's snapshot is installed ───┘
//! ```
//!
//! This file has the replies and the decisions, and `states` has the comparisons of states.

mod states;

use bytes::Bytes;
use messages::LogIndex;
use messages::digests::Agreement;
use messages::outcomes::{DigestKind, OutcomeRecord};

pub use self::states::Hashed;
use self::states::{Doubt, OwnDigest};
use super::Program;
use super::comparison::{Comparison, SnapshotVerdict};
use super::records::Records;
use crate::machine::hooks::Replies;
use crate::os::log::warn;

/// This node's role in deciding outcomes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VerifierRole {
    /// This node knows no leader, or leads and is still collecting records.
    Waits,
    /// Another node leads.
    Follows,
    /// This node leads, and has a majority's records. It starts deciding once it has reproduced
    /// them.
    Leads,
    /// This node decides the outcomes of new entries.
    Decides,
}

/// What differs between this node's results and the recorded ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DifferenceKind {
    /// The replies of the entry.
    Replies,
    /// The state after the entry.
    State {
        /// The last entry after which it agreed.
        agreed_at: LogIndex,
        /// An outermost field that differs, if that is known.
        field: Option<String>,
    },
    /// Only the order of a list. The leader's state is copied, but the program may be right.
    Order,
    /// The program cannot apply the entry, for this reason.
    Unreadable(String),
}

/// An unresolved difference between this node's results and the recorded ones.
#[derive(Clone, Debug)]
pub struct Difference {
    /// The first entry at which the difference appeared.
    pub index: LogIndex,
    /// The commands of that entry, or of the last one before it that had any.
    pub commands: Vec<Bytes>,
    /// What differs.
    pub cause: DifferenceKind,
    /// The last entry at which the difference appeared. Only a digest from there on can resolve it.
    last: LogIndex,
    /// The digests of a majority decide who is wrong, since all nodes run the same version.
    awaits_majority: bool,
    /// No later entry is applied, since only a snapshot can help.
    is_final: bool,
}

/// What applying the commands of one entry has produced so far.
#[derive(Debug, Default)]
pub struct EntryOutcome {
    /// The replies.
    pub replies: Replies,
    /// Why the program cannot apply one of the commands.
    pub unreadable: Option<String>,
    is_change: bool,
}

/// Compares a node's results with the recorded outcomes, and tracks whether its state can be
/// trusted.
#[derive(Debug)]
pub struct Verifier {
    /// The decided outcomes and digests.
    pub records: Records,
    program: Program,
    is_on_disk: bool,
    /// Whether the nodes' deep checks can tell which node is wrong, and heal it.
    trusts_majority: bool,
    part: VerifierRole,
    /// The entry of the snapshot with which this process started.
    loaded_at: LogIndex,
    /// The last entry that was decided before this process started.
    replay_end: LogIndex,
    /// The last decided index when a leader first sent this process any outcomes.
    first_decided_by_leader: Option<LogIndex>,
    /// The same for the present leader, which has no snapshots of earlier checks.
    first_decided_in_term: Option<LogIndex>,
    /// The last entry that was decided when this node last began to decide.
    pub decides_after: LogIndex,
    /// The last entry that this node has applied without verification. A leader's state must
    /// confirm it.
    unconfirmed: Option<LogIndex>,
    /// The state was repaired, and the program has applied no command to it yet.
    is_on_probation: bool,
    difference: Option<Difference>,
    /// The state of `own_digest` differs from the recorded one.
    digest_differs: bool,
    /// The last entry after which another node is known to have had the same state.
    agreed_at: LogIndex,
    /// No entry before this one has changed the state since it was last confirmed. `None` if no
    /// entry has.
    first_unchecked: Option<LogIndex>,
    /// The last entry that has changed the state, and its commands.
    last_change: (LogIndex, Vec<Bytes>),
    /// The last entry after which this node has begun a digest.
    hashed_at: LogIndex,
    /// The entry after which a digest is being computed in the background.
    computing: Option<LogIndex>,
    own_digest: Option<OwnDigest>,
    /// The check in which this follower waits for the leader's digest.
    awaited_check: Option<LogIndex>,
    doubt: Option<Doubt>,
    comparison: Comparison,
    /// The present leader's program has given a large reply of another shape.
    has_other_replies: bool,
    /// A stopping node applies nothing after a check that covers this entry.
    pub stop_after: Option<LogIndex>,
    /// Whether a check is needed: a follower has a reason to compare its state, or a leader was
    /// asked for one.
    pub wants_check: bool,
    /// A digest that this leader's state once had, but no longer has.
    pub lost_digest: Option<OutcomeRecord>,
    /// The number of entries whose replies were compared with a record.
    pub compared_entries: u64,
}

impl Verifier {
    /// Creates the verifier of a node whose state covers the log up to `applied`.
    pub fn new(
        program: Program,
        mut records: Records,
        applied: LogIndex,
        is_on_disk: bool,
    ) -> Self {
        records.skip_to(applied);
        Verifier {
            replay_end: records.last_decided(),
            records,
            program,
            is_on_disk,
            trusts_majority: false,
            part: VerifierRole::Waits,
            loaded_at: applied,
            first_decided_by_leader: None,
            first_decided_in_term: None,
            decides_after: applied,
            unconfirmed: None,
            is_on_probation: false,
            difference: None,
            digest_differs: false,
            agreed_at: applied,
            first_unchecked: None,
            last_change: Default::default(),
            hashed_at: applied,
            computing: None,
            own_digest: None,
            awaited_check: None,
            doubt: None,
            comparison: Comparison::default(),
            has_other_replies: false,
            stop_after: None,
            wants_check: false,
            lost_digest: None,
            compared_entries: 0,
        }
    }

    /// Returns this node's role in deciding outcomes.
    pub fn role(&self) -> VerifierRole {
        self.part
    }

    /// Sets this node's role in deciding outcomes.
    pub fn set_role(&mut self, part: VerifierRole) {
        self.part = part;
    }

    /// Forgets what held only for the former leader.
    pub fn on_leader_changed(&mut self) {
        (self.part, self.first_decided_in_term, self.awaited_check) =
            (VerifierRole::Waits, None, None);
        (self.comparison.has_other_types, self.has_other_replies) = (false, false);
        self.doubt = self.doubt.and(Some(Doubt::NeedsCheck));
    }

    /// Lets a leader decide once it has applied and checked all that was decided before.
    pub fn begin_deciding(&mut self, applied: LogIndex) {
        if self.part == VerifierRole::Leads
            && self.is_through(applied)
            && !self.has_own_difference()
            && self.missed_check().is_none()
        {
            (self.part, self.unconfirmed, self.difference) = (VerifierRole::Decides, None, None);
            (self.digest_differs, self.doubt, self.first_unchecked) = (false, None, None);
            self.first_decided_by_leader.get_or_insert(applied);
            self.decides_after = applied;
        }
    }

    fn is_through(&self, applied: LogIndex) -> bool {
        applied >= self.records.last_decided() && self.computing.is_none()
    }

    /// Returns a finished check whose state this node is not known to have had. Another node has it,
    /// so this one must not lead.
    pub fn missed_check(&self) -> Option<LogIndex> {
        let check = self.records.last_finished_check();
        let is_missed = self.first_unchecked.is_some_and(|change| change <= check);
        (is_missed && !self.program.accepts_differences && !self.is_on_disk).then_some(check)
    }

    /// Lets a node that runs without a cluster go on, although it cannot compare its state.
    pub fn ignore_missed_check(&mut self) {
        self.first_unchecked = None;
    }

    /// Sets whether the nodes' deep checks can tell which node is wrong, and heal it.
    pub fn set_trusts_majority(&mut self, trusts: bool) {
        self.trusts_majority = trusts;
        if let Some(difference) = self.difference.as_mut().filter(|_| !trusts) {
            difference.awaits_majority = false;
            difference.is_final |= self.is_on_disk;
        }
    }

    /// Returns whether a difference between the nodes' deep checks is left to this verifier.
    pub fn resolves_differences(&self) -> bool {
        !self.trusts_majority
    }

    /// Notes that the leader has decided the log this far. The first one is asked to confirm the state
    /// that this process has loaded, up to `applied`.
    pub fn on_leader_decided(&mut self, decided: LogIndex, applied: Option<LogIndex>) {
        if self.first_decided_by_leader.is_none()
            && self.loaded_at > LogIndex(0)
            && !self.is_on_disk
        {
            self.unconfirmed = self.unconfirmed.max(applied);
        }
        self.first_decided_by_leader.get_or_insert(decided);
        self.first_decided_in_term.get_or_insert(decided);
    }

    /// Returns the difference that this node has found.
    pub fn difference(&self) -> Option<&Difference> {
        self.difference.as_ref()
    }

    /// Returns whether there is a difference that no majority will decide.
    fn has_own_difference(&self) -> bool {
        self.difference.as_ref().is_some_and(|it| !it.awaits_majority)
    }

    /// Returns whether there is a difference that the nodes' deep checks have to decide.
    pub fn awaits_majority(&self) -> bool {
        self.difference.as_ref().is_some_and(|it| it.awaits_majority)
    }

    /// Returns whether this node applies no entries until it is repaired. A machine on disk must
    /// not commit what it has applied then.
    pub fn is_halted(&self) -> bool {
        self.has_own_difference()
            && (self.digest_differs || self.difference.as_ref().is_some_and(|it| it.is_final))
    }

    /// Returns whether this node has a difference that it cannot resolve by its own records, or lacks
    /// both the state of a check and a leader that could confirm its own.
    pub fn is_quarantined(&self, applied: LogIndex) -> bool {
        let is_stranded = self.part != VerifierRole::Follows && self.missed_check().is_some();
        self.is_halted() || ((self.has_own_difference() || is_stranded) && self.is_through(applied))
    }

    /// Returns whether the state may be served, or be given to others.
    pub fn is_trusted(&self) -> bool {
        self.difference.is_none() && self.unconfirmed.is_none()
    }

    /// Returns whether the state may be stored, since it is a deciding leader's, or was compared with
    /// one. Whoever loads a snapshot cannot tell what a faulty program has changed in it.
    pub fn may_store(&self) -> bool {
        self.is_trusted()
            && self.first_unchecked.is_none()
            && self.doubt.is_none()
            && !self.is_in_check()
    }

    /// Returns whether the entry after `applied` may be applied, once it is committed.
    #[inline]
    pub fn may_apply_after(&self, applied: LogIndex) -> bool {
        !self.is_halted()
            && (self.part == VerifierRole::Decides
                || (applied < self.records.last_decided() && !self.pauses_after(applied)))
    }

    /// Returns whether reads must wait. Without a leader, an unconfirmed state is the best there
    /// is. `commit` is how far the log can be applied now.
    pub fn must_reads_wait(&self, applied: LogIndex, commit: LogIndex) -> bool {
        let next = || self.records.last_digest(applied, commit);
        self.difference.is_some()
            || (self.unconfirmed.is_some() && self.part != VerifierRole::Waits)
            || (self.has_changed()
                && self.heeds_cheap_digests()
                && next().is_some_and(|it| it.kind == DigestKind::Cheap))
    }

    fn has_changed(&self) -> bool {
        self.last_change.0 > self.hashed_at
    }

    /// Begins the outcome of an entry that changes the state, unless the program cannot apply it for
    /// this reason.
    pub fn begin_change(&self, index: LogIndex, unreadable: Option<String>) -> EntryOutcome {
        let recorded = self.records.get(index).filter(|it| !it.replies.is_empty());
        let mut replies = recorded.map_or_else(Replies::default, |record| {
            Replies::Comparing(record.replies.clone(), Agreement::Equal)
        });
        replies.add_bytes(&[]); // so that an entry without replies has a record too
        EntryOutcome { replies, unreadable, is_change: true }
    }

    /// Checks or records the outcome of an applied entry. Returns whether its replies may be given
    /// to callers.
    pub fn on_entry(
        &mut self,
        index: LogIndex,
        EntryOutcome { replies, unreadable, is_change }: EntryOutcome,
        commands: impl Iterator<Item = Bytes>,
    ) -> bool {
        if is_change {
            self.last_change.0 = index;
            self.last_change.1.clear();
            self.last_change.1.extend(commands);
        }
        if let Some(why) = unreadable
            && self.record_difference(index, DifferenceKind::Unreadable(why), 0)
        {
            return false;
        }
        let agreement = replies.agreement();
        if index > self.records.last_decided() {
            let own = if let Replies::Recording(own) = replies { own.into() } else { Bytes::new() };
            self.records.decide(index, self.program.version, own);
            return true;
        }
        if !is_change {
            return true;
        }
        self.first_unchecked.get_or_insert(index);
        let recorded = self.records.get(index).map(|it| (it.version, !it.replies.is_empty()));
        // A record that has arrived within the entry was not compared.
        let is_on_trust = recorded
            .is_none_or(|(_, has_replies)| has_replies && agreement.is_none())
            || self.first_decided_by_leader.is_none_or(|told| index <= told)
            || std::mem::take(&mut self.is_on_probation);
        // An on-disk machine is exempt: it replays almost nothing, and its digest may take hours.
        if is_on_trust && !self.is_on_disk {
            self.unconfirmed = Some(index);
        }
        self.compared_entries += u64::from(agreement.is_some());
        match agreement {
            Some(Agreement::Different) => {
                let version = recorded.map_or(0, |(version, _)| version);
                return !self.record_difference(index, DifferenceKind::Replies, version);
            }
            Some(Agreement::Unknown) => {
                self.wants_check |= !std::mem::replace(&mut self.has_other_replies, true);
            }
            Some(Agreement::Equal) | None => {}
        }
        true
    }

    /// Records a difference from a record that the program `version` made. Returns false if the
    /// difference is accepted.
    fn record_difference(&mut self, index: LogIndex, cause: DifferenceKind, version: u32) -> bool {
        if self.program.accepts_differences && self.part != VerifierRole::Follows {
            warn!("accepted another result for entry {index}, as this node was told to");
            return false;
        }
        let is_unreadable = matches!(cause, DifferenceKind::Unreadable(_));
        let awaits_majority = self.trusts_majority
            && cause != DifferenceKind::Order
            && version == self.program.version
            && index > self.replay_end;
        let commands = self.last_change.1.clone();
        let new =
            Difference { index, commands, cause, last: index, awaits_majority, is_final: false };
        let difference = self.difference.get_or_insert(new);
        difference.last = difference.last.max(index);
        difference.awaits_majority &= awaits_majority;
        // An on-disk machine needs a commit for a digest, which would spoil it for the old program.
        difference.is_final |= is_unreadable || (self.is_on_disk && !awaits_majority);
        if self.part == VerifierRole::Decides {
            self.part = VerifierRole::Leads;
        }
        true
    }

    /// Notes that a majority had this node's state after `index`.
    pub fn on_majority_agreed(&mut self, index: LogIndex) {
        if self.difference.take_if(|it| it.awaits_majority && it.last <= index).is_some() {
            (self.own_digest, self.digest_differs, self.unconfirmed) = (None, false, None);
            self.confirm(index);
        }
    }

    /// Forgets all findings about the old state, after it was replaced by the state at `index`.
    pub fn on_state_replaced(&mut self, index: LogIndex) {
        self.records.skip_to(index);
        self.is_on_probation = self.difference.is_some();
        (self.difference, self.digest_differs, self.unconfirmed) = (None, false, None);
        (self.own_digest, self.computing, self.wants_check) = (None, None, false);
        (self.awaited_check, self.doubt, self.first_unchecked) = (None, None, None);
        (self.agreed_at, self.hashed_at) = (index, index);
        self.last_change = Default::default();
    }
}
