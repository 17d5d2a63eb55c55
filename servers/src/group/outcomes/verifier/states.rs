//! When a node hashes its state, and how it compares that with the leader's. If the two digests have
//! different shapes, it loads the leader's snapshot of the same entry, and hashes that itself.

use messages::LogIndex;
use messages::digests::{Agreement, Digest, StateSummary};
use messages::outcomes::{DigestKind, OutcomeRecord};

use super::{DifferenceKind, SnapshotVerdict, Verifier, VerifierRole};

/// The state that a background task hashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hashed {
    /// This node's own.
    Own,
    /// That of a snapshot which the leader has sent.
    Received,
}

/// The next step of a node whose digest has neither matched the leader's, nor proved a difference.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Doubt {
    NeedsCheck,
    NeedsSnapshot,
    HashesSnapshot,
}

#[derive(Debug)]
pub(super) struct OwnDigest {
    index: LogIndex,
    state: StateSummary,
    /// The recorded digest with which it was compared.
    compared_with: Option<Digest>,
}

impl OwnDigest {
    fn as_claim(&self) -> OutcomeRecord {
        let (index, kind, digest) = (self.index, DigestKind::Check, self.state.digest);
        OutcomeRecord { index, kind, digest, ..OutcomeRecord::default() }
    }
}

impl Verifier {
    /// Returns whether this follower has to ask its leader for a check.
    pub fn lacks_check(&self, applied: LogIndex) -> bool {
        let has_cheap_digest = || {
            let next = self.records.last_digest(applied.next(), LogIndex(u64::MAX));
            self.heeds_cheap_digests() && next.is_some()
        };
        // It was still busy with the one before, and the leader may be waiting for it.
        let last = self.records.last_check();
        let has_skipped =
            self.hashed_at < last && self.first_unchecked.is_some_and(|it| it <= last);
        (self.needs_digest() || (has_skipped && !self.is_halted()))
            && !self.is_in_check()
            && last <= applied
            && !has_cheap_digest()
    }

    fn needs_digest(&self) -> bool {
        let has_reason = self.unconfirmed.is_some() || self.doubt.is_some() || self.wants_check;
        (self.has_own_difference() || has_reason) && !self.is_halted() && !self.is_on_disk
    }

    pub(super) fn heeds_cheap_digests(&self) -> bool {
        self.doubt.is_none() && !self.comparison.has_other_types
    }

    /// Returns whether a digest or a snapshot is under way with which a check goes on.
    pub fn is_in_check(&self) -> bool {
        self.computing.is_some() || self.awaited_check.is_some() || self.compares_with_snapshot()
    }

    /// Returns whether this follower is hashing the state after `applied` for a check.
    pub fn follows_check_at(&self, applied: LogIndex) -> bool {
        self.part == VerifierRole::Follows && self.computing == Some(applied)
    }

    fn compares_with_snapshot(&self) -> bool {
        matches!(self.doubt, Some(Doubt::NeedsSnapshot | Doubt::HashesSnapshot))
    }

    /// Returns whether a follower must keep the state after `applied` for now.
    pub(super) fn pauses_after(&self, applied: LogIndex) -> bool {
        // It must not miss the one check that it needs in order to lead.
        let is_needed =
            self.computing.is_some_and(|it| it < applied) && self.missed_check() == Some(applied);
        let is_last =
            |last| (self.hashed_at >= last && self.is_in_check()) || self.agreed_at >= last;
        is_needed || self.stop_after.is_some_and(is_last)
    }

    /// Returns the kind of digest that must be taken after `applied`, before anything else happens.
    /// `commit` is how far the log can be applied now.
    pub fn digest_to_check(
        &self,
        applied: LogIndex,
        commit: LogIndex,
        has_readers: bool,
    ) -> Option<DigestKind> {
        if self.part == VerifierRole::Decides || self.is_halted() || self.is_on_disk {
            return None;
        }
        let kind = self.records.get(applied)?.kind;
        let is_taken = self.own_digest.as_ref().is_some_and(|own| own.index == applied);
        let is_wanted = match kind {
            _ if is_taken || self.computing == Some(applied) => false,
            DigestKind::Absent => false,
            DigestKind::Cheap => {
                (applied > self.hashed_at || self.needs_digest())
                    && self.heeds_cheap_digests()
                    && (has_readers || self.records.last_digest(applied.next(), commit).is_none())
            }
            DigestKind::Check | DigestKind::Pending => {
                let is_last = !(applied.next()..=commit).contains(&self.records.last_check());
                (is_last || self.missed_check() == Some(applied))
                    && (applied > self.loaded_at || self.part == VerifierRole::Follows)
                    && self.computing.is_none()
                    && !self.compares_with_snapshot()
            }
        };
        is_wanted.then_some(kind)
    }

    /// Returns whether a leader should record a digest, if that is cheap.
    pub fn lacks_cheap_digest(&self) -> bool {
        self.makes_checks() && self.has_changed()
    }

    /// Returns whether this node leads the checks of its cluster.
    pub fn makes_checks(&self) -> bool {
        self.part == VerifierRole::Decides && !self.is_on_disk
    }

    /// Returns whether an earlier leader has begun the last check, and has not finished its digest.
    /// Followers wait for that digest until another check takes its place.
    pub fn has_abandoned_check(&self) -> bool {
        let last = self.records.get(self.records.last_check());
        self.computing.is_none() && last.is_some_and(|it| it.kind == DigestKind::Pending)
    }

    /// Returns the entry after which a digest is being computed in the background.
    pub fn computing(&self) -> Option<LogIndex> {
        self.computing
    }

    /// Returns the check in which this follower waits for the leader's digest.
    pub fn awaited_check(&self) -> Option<LogIndex> {
        self.awaited_check
    }

    /// Notes that the digest of a check after `index` is being computed in the background.
    pub fn on_digest_begun(&mut self, index: LogIndex) {
        (self.hashed_at, self.computing) = (index, Some(index));
        if self.part == VerifierRole::Decides {
            let (version, none) = (self.program.version, StateSummary::default());
            self.records.set_digest(index, version, DigestKind::Pending, &none);
            self.wants_check = false;
        }
    }

    /// Handles a digest that was computed in the background.
    pub fn on_hashed(&mut self, index: LogIndex, hashed: Hashed, state: StateSummary) {
        match hashed {
            Hashed::Own if self.computing.take_if(|it| *it == index).is_some() => {
                self.on_digest(index, DigestKind::Check, state);
            }
            Hashed::Received
                if self.doubt == Some(Doubt::HashesSnapshot) && self.own_index() == Some(index) =>
            {
                self.on_snapshot_loaded(Some(state));
            }
            Hashed::Own | Hashed::Received => {} // the state or the leader has changed meanwhile
        }
    }

    fn own_index(&self) -> Option<LogIndex> {
        self.own_digest.as_ref().map(|own| own.index)
    }

    /// Checks or records a digest of this node's state after `index`.
    pub fn on_digest(&mut self, index: LogIndex, kind: DigestKind, state: StateSummary) {
        self.hashed_at = self.hashed_at.max(index);
        let is_newest = self.own_index() <= Some(index);
        let new = OwnDigest { index, state, compared_with: None };
        if self.part == VerifierRole::Decides {
            let differs = |own: &&OwnDigest| {
                own.index == index && own.state.digest.content != new.state.digest.content
            };
            if let Some(lost) = self.own_digest.as_ref().filter(differs) {
                self.lost_digest = Some(lost.as_claim());
            }
            self.records.set_digest(index, self.program.version, kind, &new.state);
            if is_newest {
                self.own_digest = Some(OwnDigest { compared_with: Some(new.state.digest), ..new });
            }
        } else if is_newest && !self.is_halted() {
            self.own_digest = Some(new);
            self.compare_digest();
        }
    }

    /// Handles the arrival of the records in `after + 1..=through`, which may have arrived before.
    pub fn on_records(&mut self, after: LogIndex, through: LogIndex, applied: LogIndex) {
        let Some(index) = self.own_index().filter(|it| after < *it && *it <= through) else {
            return;
        };
        let begins_check = self.records.get(index).is_some_and(|it| it.kind == DigestKind::Pending)
            && self.awaited_check != Some(index);
        // The state may have changed in place since this node's digest was taken.
        if begins_check && index == applied && !self.is_halted() && !self.compares_with_snapshot() {
            self.own_digest = None;
        } else {
            self.compare_digest();
        }
    }

    fn compare_digest(&mut self) {
        let Some(own) = &mut self.own_digest else { return };
        let (index, Some(recorded)) = (own.index, self.records.get(own.index)) else { return };
        let is_pending = recorded.kind == DigestKind::Pending;
        self.awaited_check = (is_pending && self.part == VerifierRole::Follows).then_some(index);
        let has_snapshot = recorded.kind == DigestKind::Check
            && self.first_decided_in_term.is_some_and(|first| index >= first);
        let is_compared = own.compared_with == Some(recorded.digest)
            && !(has_snapshot && self.doubt == Some(Doubt::NeedsCheck));
        if !recorded.has_digest() || is_compared {
            return;
        }
        (own.compared_with, self.digest_differs) = (Some(recorded.digest), false);
        let is_missing = own.state.digest.is_missing() || recorded.digest.is_missing();
        let covers = self.difference.as_ref().is_some_and(|it| it.last <= index);
        match self.comparison.of_digests(own.state.digest, recorded.digest) {
            _ if is_missing && covers => self.on_state_differs(index, None),
            _ if is_missing => self.confirm(index),
            Agreement::Equal => self.confirm(index),
            Agreement::Different => {
                let field = own.state.differing_field(&recorded.fields);
                self.on_state_differs(index, field);
            }
            Agreement::Unknown => {
                self.doubt =
                    Some(if has_snapshot { Doubt::NeedsSnapshot } else { Doubt::NeedsCheck });
                if !self.comparison.has_other_types {
                    self.unconfirmed.get_or_insert(index);
                }
            }
        }
    }

    fn on_state_differs(&mut self, index: LogIndex, field: Option<String>) {
        self.halt(index, DifferenceKind::State { agreed_at: self.agreed_at, field });
    }

    fn halt(&mut self, index: LogIndex, cause: DifferenceKind) {
        let version = self.records.get(index).map_or(0, |it| it.version);
        (self.doubt, self.digest_differs) = (None, self.record_difference(index, cause, version));
        if !self.digest_differs {
            self.confirm(index);
        }
    }

    /// Notes that this node had the recorded state after `index`.
    pub(super) fn confirm(&mut self, index: LogIndex) {
        self.difference.take_if(|it| it.last <= index && !it.is_final);
        (self.agreed_at, self.doubt) = (self.agreed_at.max(index), None);
        let later = self.first_unchecked.filter(|_| self.last_change.0 > index);
        self.first_unchecked = later.map(|first| first.max(index.next()));
        if self.first_decided_by_leader.is_some_and(|told| index >= told) {
            self.unconfirmed.take_if(|unconfirmed| *unconfirmed <= index);
            self.wants_check = false;
        }
    }

    /// Returns the last entry after which another node is known to have had the same state.
    pub fn agreed_at(&self) -> LogIndex {
        self.agreed_at
    }

    /// Counts a digest that covers `last_change` as a finished check, if this node has confirmed it.
    /// A follower does so once it has stored that state, since it may exit before its leader has
    /// finished the check, and then be the only node that can tell a successor about it.
    pub fn vouch_for(&mut self, last_change: LogIndex) {
        let confirmed = self.records.last_digest(last_change, self.agreed_at);
        if let Some(record) = confirmed.filter(|it| it.has_digest() && !it.is_finished) {
            self.records.finish_check(record.index);
        }
    }

    /// Notes that a follower has had this leader's state after `index`.
    pub fn on_follower_agreed(&mut self, index: LogIndex) {
        self.agreed_at = self.agreed_at.max(index);
    }

    /// Returns the entry before which this follower's state is known to be the leader's.
    pub fn first_unchecked(&self, applied: LogIndex) -> LogIndex {
        match self.is_trusted() && self.first_decided_by_leader.is_some() {
            true => self.first_unchecked.unwrap_or(applied.next()),
            false => LogIndex(1),
        }
    }

    /// Returns the entry whose snapshot this node needs from the leader, to compare its own state.
    pub fn snapshot_to_compare(&self) -> Option<LogIndex> {
        self.own_index().filter(|_| self.doubt == Some(Doubt::NeedsSnapshot) && !self.is_halted())
    }

    /// Notes that the leader sends the snapshot of this entry. A later one than was needed is of no
    /// use, and has replaced that one.
    pub fn on_snapshot_offered(&mut self, index: LogIndex) {
        if self.snapshot_to_compare().is_some_and(|needed| needed < index) {
            self.doubt = Some(Doubt::NeedsCheck);
        }
    }

    /// Notes that the needed snapshot was loaded, and is being hashed.
    pub fn on_snapshot_hashing(&mut self) {
        self.doubt = Some(Doubt::HashesSnapshot);
    }

    /// Handles the digest of the needed snapshot, which is `None` if this program cannot load it.
    pub fn on_snapshot_loaded(&mut self, loaded: Option<StateSummary>) {
        let Some(OwnDigest { index, state, compared_with }) = &self.own_digest else { return };
        let (index, recorded) = (*index, compared_with.unwrap_or_default());
        let Some(loaded) = loaded else { return self.on_state_differs(index, None) };
        match self.comparison.of_snapshot(state.digest, recorded, loaded.digest) {
            SnapshotVerdict::Equal => self.confirm(index),
            SnapshotVerdict::Reordered => self.halt(index, DifferenceKind::Order),
            SnapshotVerdict::Different => {
                self.on_state_differs(index, state.differing_field(&loaded.field_hashes()));
            }
        }
    }

    /// Returns the digest by which this node may differ. The leader checks whether it is the wrong
    /// one itself, unless that is known to be in vain.
    pub fn claim(&self) -> Option<OutcomeRecord> {
        let is_open = self.digest_differs || self.snapshot_to_compare().is_some();
        let own = self.own_digest.as_ref().filter(|_| is_open && !self.comparison.has_other_types);
        own.map(OwnDigest::as_claim)
    }
}
