//! The applier's support for applications, whose program may differ from the one that first applied
//! an entry: it tracks the version in force, and passes replies and digests to the [`Verifier`].

use messages::field_hashes::FieldHashes;
use messages::outcomes::DigestKind;
use messages::{Entry, Item, Level, LogIndex};
use states::{DiskReadRange, Log};

use super::items::items_of;
use super::{Applier, Change};
use crate::group::background::BackgroundTask;
use crate::group::outcomes::Program;
use crate::group::outcomes::verifier::{DifferenceKind, EntryOutcome, Verifier, VerifierRole};
use crate::machine::{FieldHashSteps, StateMachine, Upgrade};
use crate::os::panics::catch;
use crate::storage::WalError;

/// Maximum number of commands that the description of an entry names.
const MAX_NAMED_COMMANDS: usize = 3;

/// The applier's state concerning the application's program and the version in force.
pub(super) struct Deployment {
    pub program: Program,
    /// Whether the state is still the initial one that this program created.
    pub is_pristine: bool,
    /// The entry that stated a new cluster's version, if this process has applied it.
    pub formed_at: Option<LogIndex>,
    /// The last entry that contained a command, or raised the version.
    pub last_change: LogIndex,
    /// Why this program cannot continue the state.
    pub failure: Option<String>,
    /// Whether subscribers must be sent a reset, because possibly wrong changes were withheld from
    /// them.
    pub owes_reset: bool,
    /// The digest that is to be computed in the background.
    pub task: Option<BackgroundTask>,
    /// How far the log could be applied in the last turn.
    pub commit: LogIndex,
}

impl Deployment {
    pub fn new(is_pristine: bool) -> Deployment {
        Deployment {
            program: Program { version: u32::MAX, oldest_version: 1, accepts_differences: false },
            is_pristine,
            formed_at: None,
            last_change: LogIndex(0),
            failure: None,
            owes_reset: false,
            task: None,
            commit: LogIndex(0),
        }
    }
}

/// Adds up the steps of a digest. The result has no fields if the state machine panics.
pub fn hash_state(steps: impl Iterator<Item = FieldHashes>) -> FieldHashes {
    let add = |mut sum: FieldHashes, step: FieldHashes| {
        sum.add_all(&step);
        sum
    };
    catch(|| steps.reduce(add)).ok().flatten().unwrap_or_default()
}

impl<M: StateMachine> Applier<M> {
    /// Sets the program that the state machine belongs to.
    pub fn set_program(&mut self, program: Program) {
        self.deployment.program = program;
        self.announce_version();
    }

    /// Makes this applier check the outcomes of entries, from level 14 on.
    pub fn set_verifier(&mut self, verifier: Verifier) {
        self.verifier = Some(Box::new(verifier));
    }

    /// Returns the verifier, if this is a node of an application.
    pub fn verifier(&self) -> Option<&Verifier> {
        self.verifier.as_deref()
    }

    /// Like [`verifier`](Self::verifier), but mutable.
    pub fn verifier_mut(&mut self) -> Option<&mut Verifier> {
        self.verifier.as_deref_mut()
    }

    /// Returns the verifier if the next entry has a recorded outcome.
    pub(super) fn active_verifier(&self) -> Option<&Verifier> {
        self.verifier().filter(|_| self.level >= Level::FOURTEENTH)
    }

    /// Returns whether the state is still the initial one that this program created.
    pub fn is_pristine(&self) -> bool {
        self.deployment.is_pristine
    }

    /// Returns whether the state may have changed since the cluster was formed.
    pub fn has_history(&self) -> bool {
        !self.is_pristine() && self.deployment.formed_at != Some(self.last_change())
    }

    /// Returns the last entry that has had a command since the node started.
    pub fn last_change(&self) -> LogIndex {
        self.deployment.last_change
    }

    /// Returns whether the state may be stored, or be given to others.
    pub fn is_trusted(&self) -> bool {
        self.verifier().is_none_or(Verifier::is_trusted)
    }

    /// Returns whether no entry is applied until the state is replaced.
    pub fn is_halted(&self) -> bool {
        self.verifier().is_some_and(Verifier::is_halted)
    }

    /// Returns whether the log has reached a later version of the application than this program's.
    pub fn is_outdated(&self) -> bool {
        self.sessions.version() > self.deployment.program.version
    }

    /// Checks that the node can continue.
    ///
    /// # Errors
    /// If the state machine has failed, or its program is too old or too new for the state.
    pub fn check(&self) -> Result<(), WalError> {
        let own = self.deployment.program.version;
        match &self.deployment.failure {
            _ if self.is_outdated() => Err(WalError::outdated(own, self.sessions.version())),
            Some(why) => Err(WalError::refused_by_program(own, why.clone())),
            None => WalError::check(&self.machine),
        }
    }

    /// Tells the state machine the version in force. A pristine state has the program's own
    /// version.
    pub(super) fn announce_version(&mut self) {
        let Deployment { program, is_pristine, .. } = self.deployment;
        let version = if is_pristine { program.version } else { self.sessions.version() };
        self.machine.set_version(version);
        if !self.is_stateless {
            self.deployment.failure = self.deployment.program.refusal_of(version);
        }
    }

    pub(super) fn may_apply_next(&self) -> bool {
        !self.is_outdated()
            && self.deployment.failure.is_none()
            && (self.progress.is_some()
                || self.active_verifier().is_none_or(|it| it.may_apply_after(self.applied)))
    }

    pub(super) fn must_reads_wait(&self) -> bool {
        self.verifier().is_some_and(|it| it.must_reads_wait(self.applied, self.deployment.commit))
    }

    /// Prepares the machine for the items of an entry, and runs its hook if they raise the version.
    /// Returns the beginning of the entry's outcome, if that is checked.
    pub(super) fn begin_items(&mut self, index: LogIndex, items: &[Item]) -> Option<EntryOutcome> {
        let mut outcome = self.active_verifier().map(|_| EntryOutcome::default());
        let from = self.sessions.version();
        let to = match items {
            [Item::RaiseApplicationVersion(to)] => from.max(*to),
            _ if items.iter().any(|item| item.command().is_some()) => from,
            _ => return outcome,
        };
        self.deployment.last_change = index;
        let was_pristine = std::mem::take(&mut self.deployment.is_pristine);
        if was_pristine && matches!(items, [Item::RaiseApplicationVersion(_)]) {
            self.deployment.formed_at = Some(index);
        }
        let refusal = self.deployment.program.refusal_of(if was_pristine { to } else { from });
        if was_pristine || to > from {
            self.machine.set_version(to);
        }
        if to > from && !was_pristine && refusal.is_none() && to <= self.deployment.program.version
        {
            self.machine.on_upgrade(Upgrade::new(from, to));
        }
        match &mut outcome {
            Some(outcome) => outcome.begin(refusal),
            None => self.deployment.failure = refusal,
        }
        outcome
    }

    /// Passes an applied entry's outcome to the verifier. Returns whether callers may get its
    /// replies.
    pub(super) fn check_outcome(&mut self, entry: &Entry, outcome: Option<EntryOutcome>) -> bool {
        let Some(verifier) = &mut self.verifier else { return true };
        let Some(outcome) = outcome else {
            verifier.records.skip_to(entry.position.index);
            return true;
        };
        let commands = items_of(entry).iter().filter_map(Item::command).take(MAX_NAMED_COMMANDS);
        let agrees = verifier.on_entry(entry.position.index, outcome, commands.cloned());
        self.deployment.owes_reset |= !agrees;
        agrees
    }

    /// Takes a digest of the current state, if the verifier needs one.
    pub(super) fn check_state(&mut self) {
        let has_state = self.is_between_entries() && !self.is_stateless;
        let Some(verifier) = self.verifier().filter(|_| has_state) else { return };
        let (applied, commit) = (self.applied, self.deployment.commit);
        if let Some(kind) = verifier.digest_to_check(applied, commit, !self.reads.is_empty()) {
            self.take_digest(kind);
        }
        self.verifier.iter_mut().for_each(|verifier| verifier.begin_deciding(applied));
    }

    /// Ends a call of [`apply`](Self::apply). A leader records a digest with the outcomes, so that
    /// followers have it before any caller has its reply.
    pub(super) fn finish_checks(&mut self) {
        self.check_state();
        let Some(verifier) = self.active_verifier() else { return };
        let (has_difference, (if_cheap, anyway)) =
            (verifier.difference().is_some(), verifier.digest_to_record());
        if if_cheap && self.is_between_entries() {
            if self.machine.is_hashing_cheap() {
                self.take_digest(DigestKind::Cheap);
            } else if anyway {
                self.take_digest(DigestKind::Costly);
            }
        }
        self.logged += self.verifier.as_mut().map_or(0, |it| it.records.take_growth());
        if self.deployment.owes_reset || has_difference {
            self.deployment.owes_reset = has_difference;
            if let Some(changes) = &mut self.changes {
                changes.clear();
                changes.extend((!has_difference).then_some(Change::Reset));
            }
        }
    }

    /// Takes the digest that goes with a snapshot. Returns whether the state may be stored.
    pub(super) fn check_before_snapshot(&mut self) -> bool {
        let Some(verifier) = self.active_verifier().filter(|_| !self.is_stateless) else {
            return true;
        };
        let is_computing = verifier.is_computing();
        if !verifier.is_trusted() {
            return false;
        }
        if self.machine.is_hashing_cheap() {
            self.take_digest(DigestKind::Cheap);
        } else if !is_computing {
            self.take_digest(DigestKind::Costly);
        }
        self.verifier().is_some_and(|it| it.is_trusted() && it.lost_digest.is_none())
    }

    fn take_digest(&mut self, kind: DigestKind) {
        let Some(verifier) = &mut self.verifier else { return };
        let none = |_| -> FieldHashSteps { Box::new(std::iter::empty()) };
        let (index, steps) =
            (self.applied, catch(|| self.machine.field_hashes()).unwrap_or_else(none));
        if kind == DigestKind::Cheap {
            verifier.on_digest(index, kind, hash_state(steps));
        } else {
            verifier.on_digest_begun(index);
            self.deployment.task = Some(BackgroundTask::HashState { index, steps });
        }
    }

    /// Returns the digest that is to be computed in the background.
    pub(crate) fn take_digest_task(&mut self) -> Option<BackgroundTask> {
        self.deployment.task.take()
    }

    /// Describes the difference that this node has found, without revealing the content of any
    /// command.
    pub fn describe_difference(&self) -> Option<String> {
        let difference = self.verifier()?.difference()?;
        let names = difference.commands.iter().filter_map(|it| self.machine.name_command(it));
        let mut names = Vec::from_iter(names);
        names.dedup();
        let (index, names) = (difference.index, names.join(", "));
        let command = if names.is_empty() { names } else { format!(" (command {names})") };
        Some(match &difference.cause {
            DifferenceKind::Replies => {
                format!("this program gives another reply to entry {index}{command}")
            }
            DifferenceKind::State(agreed) => format!(
                "this program has another state after entry {index}{command}, which last agreed \
                 after entry {agreed}"
            ),
            DifferenceKind::Unreadable(why) => {
                format!("this program cannot apply entry {index}{command}: {why}")
            }
        })
    }

    /// Continues from a state that was replayed from this node's own files, although it is older.
    pub(crate) fn rewind(&mut self, replayed: Applier<M>) {
        let Applier { machine, sessions, applied, level, time, .. } = replayed;
        self.replace_state((machine, sessions), applied, level, time);
        self.deployment.last_change = applied;
    }

    /// Applies and verifies the whole log as a standalone node would. Blocks on the disk.
    ///
    /// # Errors
    /// If an entry cannot be read, or its result differs from the recorded one.
    pub(crate) fn apply_and_verify(
        &mut self,
        log: &Log,
        budget: usize,
        mut read: impl FnMut(DiskReadRange) -> Result<Vec<Entry>, WalError>,
    ) -> Result<(), WalError> {
        self.verifier.iter_mut().for_each(|verifier| verifier.set_role(VerifierRole::Leads));
        loop {
            self.apply_all(log, log.last().index, budget, &mut read)?;
            let applied = self.applied;
            self.check_state();
            let has_more = self.has_more(log.last().index);
            match (self.take_digest_task(), &mut self.verifier) {
                (Some(BackgroundTask::HashState { index, steps }), Some(verifier)) => {
                    verifier.on_digest(index, DigestKind::Costly, hash_state(steps));
                    verifier.begin_deciding(applied);
                }
                _ if has_more => {}
                _ => break,
            }
        }
        self.check()?;
        let own = self.deployment.program.version;
        self.describe_difference().map_or(Ok(()), |why| Err(WalError::refused_by_program(own, why)))
    }
}
