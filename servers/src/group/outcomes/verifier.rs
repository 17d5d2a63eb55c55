//! Compares the replies and the state that this node computes with the [`Records`], and decides
//! whether it may apply, serve, lead and take snapshots. Must never let a node that has found a
//! difference decide an outcome.
//!
//! ```text
//!            commands from before its start, or without a record
//!  trusted ───────────────────────────────────────────────────▶ unconfirmed
//!    ▲ │ ▲────────────── a digest matches the leader's ──────────────┘ │
//!    │ └─ other replies ─▶ doubting ── a digest differs ─▶ halted ◀────┘
//!    ├── a later digest matches ─┘                           │
//!    └───────────────── the leader's snapshot is installed ──┘
//! ```

use bytes::Bytes;
use messages::LogIndex;
use messages::field_hashes::{Agreement, FieldHashes, FieldPath};
use messages::outcomes::{DigestKind, OutcomeRecord};

use super::Program;
use super::records::Records;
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
    /// The state after the entry, which last agreed after this earlier one.
    State(LogIndex),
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
    /// The hashes of the replies.
    pub replies: FieldHashes,
    /// Why the program cannot apply one of the commands.
    pub unreadable: Option<String>,
}

impl EntryOutcome {
    /// Notes that the entry changes the state, unless the program cannot apply it for this reason.
    pub fn begin(&mut self, refusal: Option<String>) {
        self.replies.add(FieldPath::ROOT, 0);
        self.unreadable = refusal;
    }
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
    /// The last entry that was decided before this process started.
    replay_end: LogIndex,
    /// The last decided index when a leader first sent this process any outcomes.
    first_decided_by_leader: Option<LogIndex>,
    /// The last entry that this node has applied without verification. A leader's digest must
    /// confirm it.
    unconfirmed: Option<LogIndex>,
    difference: Option<Difference>,
    /// The digest in `own_digest` differs from the recorded one.
    digest_differs: bool,
    /// The last entry after which the state is known to have agreed.
    agreed_at: LogIndex,
    /// The last entry that has changed the state, and its commands.
    last_change: (LogIndex, Vec<Bytes>),
    /// The last entry after which this node has begun a digest.
    hashed_at: LogIndex,
    /// The entry whose digest is being computed in the background.
    computing: Option<LogIndex>,
    own_digest: Option<OutcomeRecord>,
    /// Whether a digest is needed: a follower has a reason to compare its state, or a leader was
    /// asked for a digest.
    pub wants_digest: bool,
    /// A recorded digest that this leader's state once matched, but no longer does.
    pub lost_digest: Option<OutcomeRecord>,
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
            first_decided_by_leader: None,
            unconfirmed: None,
            difference: None,
            digest_differs: false,
            agreed_at: applied,
            last_change: Default::default(),
            hashed_at: applied,
            computing: None,
            own_digest: None,
            wants_digest: false,
            lost_digest: None,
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

    /// Lets a leader decide once it has applied and checked all that was decided before.
    pub fn begin_deciding(&mut self, applied: LogIndex) {
        let is_through = applied >= self.records.last_decided() && self.computing.is_none();
        if self.part == VerifierRole::Leads && is_through && !self.has_own_difference() {
            (self.part, self.unconfirmed, self.difference) = (VerifierRole::Decides, None, None);
            self.digest_differs = false;
            self.first_decided_by_leader.get_or_insert(applied);
        }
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

    /// Notes that the leader has decided the log this far.
    pub fn on_leader_decided(&mut self, decided: LogIndex) {
        self.first_decided_by_leader.get_or_insert(decided);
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

    /// Returns whether this node has a difference that it cannot resolve by its own records.
    pub fn is_quarantined(&self, applied: LogIndex) -> bool {
        let is_through = applied >= self.records.last_decided() && self.computing.is_none();
        self.is_halted() || (self.has_own_difference() && is_through)
    }

    /// Returns whether the state may be stored, or be given to others.
    pub fn is_trusted(&self) -> bool {
        self.difference.is_none() && self.unconfirmed.is_none()
    }

    /// Returns whether the entry after `applied` may be applied, once it is committed.
    pub fn may_apply_after(&self, applied: LogIndex) -> bool {
        !self.is_halted()
            && (self.part == VerifierRole::Decides || applied < self.records.last_decided())
    }

    /// Returns whether reads must wait. Without a leader, an unconfirmed state is the best there
    /// is. `commit` is how far the log can be applied now.
    pub fn must_reads_wait(&self, applied: LogIndex, commit: LogIndex) -> bool {
        let next = || self.records.last_digest(applied, commit);
        self.difference.is_some()
            || (self.unconfirmed.is_some() && self.part != VerifierRole::Waits)
            || (self.has_changed() && next().is_some_and(|it| it.kind == DigestKind::Cheap))
    }

    fn has_changed(&self) -> bool {
        self.last_change.0 > self.hashed_at
    }

    /// Returns whether this follower has to ask its leader for a digest.
    pub fn lacks_digest(&self, applied: LogIndex) -> bool {
        self.needs_digest()
            && self.computing.is_none()
            && self.records.last_digest(applied.next(), LogIndex(u64::MAX)).is_none()
    }

    fn needs_digest(&self) -> bool {
        (self.has_own_difference() || self.unconfirmed.is_some() || self.wants_digest)
            && !self.is_halted()
            && !self.is_on_disk
    }

    /// Checks or records the outcome of an applied entry. Returns whether its replies may be given
    /// to callers.
    pub fn on_entry(
        &mut self,
        index: LogIndex,
        EntryOutcome { mut replies, unreadable }: EntryOutcome,
        commands: impl Iterator<Item = Bytes>,
    ) -> bool {
        replies.version = self.program.version;
        let is_change = !replies.fields.is_empty();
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
        if index > self.records.last_decided() {
            self.records.decide(index, replies);
            return true;
        }
        let recorded = self.records.get(index).map(|it| &it.outcome);
        let recorded = recorded.filter(|it| !it.fields.is_empty());
        // An on-disk machine is exempt: it replays almost nothing, and its digest may take hours.
        let is_on_trust =
            recorded.is_none() || self.first_decided_by_leader.is_none_or(|told| index <= told);
        if is_change && is_on_trust && !self.is_on_disk {
            self.unconfirmed = Some(index);
        }
        match recorded {
            Some(recorded) if replies.compare(recorded) == Agreement::Different => {
                !self.record_difference(index, DifferenceKind::Replies, recorded.version)
            }
            Some(_) | None => true,
        }
    }

    /// Records a difference from a record that the program `version` made. Returns false if the
    /// difference is accepted.
    fn record_difference(&mut self, index: LogIndex, cause: DifferenceKind, version: u32) -> bool {
        if self.program.accepts_differences && self.part != VerifierRole::Follows {
            warn!("accepted another result for entry {index}, as this node was told to");
            return false;
        }
        let is_unreadable = matches!(cause, DifferenceKind::Unreadable(_));
        let awaits_majority =
            self.trusts_majority && version == self.program.version && index > self.replay_end;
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

    /// Returns the kind of digest that must be taken after `applied`, before anything else happens.
    /// `commit` is how far the log can be applied now.
    pub fn digest_to_check(
        &self,
        applied: LogIndex,
        commit: LogIndex,
        has_readers: bool,
    ) -> Option<DigestKind> {
        if self.part == VerifierRole::Decides || self.is_halted() {
            return None;
        }
        let is_taken = self.own_digest.as_ref().is_some_and(|own| own.index == applied);
        let is_new = applied > self.hashed_at || (self.needs_digest() && !is_taken);
        let kind = self.records.get(applied).filter(|_| is_new)?.kind;
        let is_last = || self.records.last_digest(applied.next(), commit).is_none();
        match kind {
            DigestKind::Absent => None,
            DigestKind::Cheap => (has_readers || is_last()).then_some(kind),
            DigestKind::Costly | DigestKind::Pending => {
                let is_wanted = self.needs_digest() && self.computing.is_none() && is_last();
                is_wanted.then_some(DigestKind::Costly)
            }
        }
    }

    /// Returns two flags: whether a leader should record a digest if that is cheap, and whether it
    /// should even if that is expensive.
    pub fn digest_to_record(&self) -> (bool, bool) {
        let may = self.part == VerifierRole::Decides && !self.is_on_disk;
        let is_asked = self.wants_digest && self.computing.is_none();
        (may && (self.has_changed() || is_asked), may && is_asked)
    }

    /// Returns whether a digest is being computed in the background.
    pub fn is_computing(&self) -> bool {
        self.computing.is_some()
    }

    /// Notes that a digest after `index` is being computed in the background.
    pub fn on_digest_begun(&mut self, index: LogIndex) {
        (self.hashed_at, self.computing) = (index, Some(index));
        if self.part == VerifierRole::Decides
            && !self.records.get(index).is_some_and(|it| it.has_digest())
        {
            self.records.set_digest(index, DigestKind::Pending, FieldHashes::default());
        }
    }

    /// Checks or records a digest of this node's state after `index`.
    pub fn on_digest(&mut self, index: LogIndex, kind: DigestKind, mut digest: FieldHashes) {
        if kind == DigestKind::Cheap {
            self.hashed_at = index;
        } else if self.computing.take_if(|computing| *computing == index).is_none() {
            return; // the state was replaced meanwhile
        }
        digest.version = self.program.version;
        let recorded = self.records.get(index).filter(|it| it.kind != DigestKind::Absent);
        if self.part == VerifierRole::Decides {
            let has_differed =
                |it: &&OutcomeRecord| digest.compare(&it.digest) == Agreement::Different;
            if let Some(lost) = recorded.filter(has_differed) {
                self.lost_digest = Some(lost.clone());
            }
            self.wants_digest = false;
            return self.records.set_digest(index, kind, digest);
        }
        if recorded.is_none() && self.is_trusted() {
            return self.records.set_digest(index, kind, digest);
        }
        if self.own_digest.as_ref().is_none_or(|own| own.index <= index && !self.is_halted()) {
            self.own_digest = Some(OutcomeRecord { index, kind, digest, ..Default::default() });
            self.compare_digest();
        }
    }

    /// Handles the arrival of the records in `after + 1..=through`, which may have arrived before.
    pub fn on_records(&mut self, after: LogIndex, through: LogIndex) {
        if !self.own_digest.as_ref().is_some_and(|own| after < own.index && own.index <= through) {
            return;
        }
        match self.wants_digest && self.difference.is_none() {
            // A deep check has differed since it was taken, so the state may have changed in place.
            true => self.own_digest = None,
            false => self.compare_digest(),
        }
    }

    fn compare_digest(&mut self) {
        let Some(own) = &self.own_digest else { return };
        let index = own.index;
        self.digest_differs = false;
        let Some(recorded) = self.records.get(index).filter(|it| it.has_digest()) else { return };
        let covers = self.difference.as_ref().is_some_and(|it| it.last <= index);
        match own.digest.compare(&recorded.digest) {
            Agreement::Equal => {
                self.difference.take_if(|it| covers && !it.is_final);
                self.agreed_at = index;
            }
            Agreement::Unknown if !covers => {}
            Agreement::Unknown | Agreement::Different => {
                let (cause, version) =
                    (DifferenceKind::State(self.agreed_at), recorded.digest.version);
                self.digest_differs = self.record_difference(index, cause, version);
                if self.digest_differs {
                    return;
                }
            }
        }
        if self.first_decided_by_leader.is_some_and(|told| index >= told) {
            self.unconfirmed.take_if(|unconfirmed| *unconfirmed <= index);
            self.wants_digest = false;
        }
    }

    /// Returns the digest by which this node differs, if there is one.
    pub fn differing_digest(&self) -> Option<&OutcomeRecord> {
        self.own_digest.as_ref().filter(|_| self.digest_differs)
    }

    /// Notes that a majority had this node's state after `index`.
    pub fn on_majority_agreed(&mut self, index: LogIndex) {
        if self.difference.take_if(|it| it.awaits_majority && it.last <= index).is_some() {
            (self.own_digest, self.digest_differs, self.unconfirmed) = (None, false, None);
        }
    }

    /// Forgets all findings about the old state, after it was replaced by the state at `index`.
    pub fn on_state_replaced(&mut self, index: LogIndex) {
        self.records.skip_to(index);
        (self.difference, self.digest_differs, self.unconfirmed) = (None, false, None);
        (self.own_digest, self.computing, self.wants_digest) = (None, None, false);
        (self.agreed_at, self.hashed_at) = (index, index);
        self.last_change = Default::default();
    }
}
