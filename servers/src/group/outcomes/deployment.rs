//! Follows an application's program as entries are applied. It may differ from the one that first
//! applied an entry, so this tracks the version in force, and passes replies and digests to the
//! [`Verifier`].

use messages::digests::StateSummary;
use messages::outcomes::DigestKind;
use messages::{Item, Level, LogIndex};

use super::Program;
use super::verifier::{DifferenceKind, EntryOutcome, Hashed, Verifier};
use crate::machine::hooks::{StateDigestSteps, state_digest};
use crate::machine::{StateMachine, Upgrade};
use crate::os::panics::catch;
use crate::storage::WalError;

/// Maximum number of commands that the description of an entry names.
const MAX_NAMED_COMMANDS: usize = 3;

/// An application's program, and what is known about the state that it has computed.
pub(crate) struct Deployment {
    program: Program,
    /// `None` unless this is a node of an application.
    verifier: Option<Box<Verifier>>,
    /// Whether the state is still the initial one that this program created.
    pub is_pristine: bool,
    /// The entry that stated a new cluster's version, if this process has applied it.
    formed_at: Option<LogIndex>,
    /// The last entry since the node started that contained a command, or raised the version.
    pub last_change: LogIndex,
    /// Why this program cannot continue the state.
    failure: Option<String>,
    /// Whether subscribers must be sent a reset, because possibly wrong changes were withheld from
    /// them.
    owes_reset: bool,
    /// The digest that is to be computed in the background, and the entry after which it was taken.
    costly_digest: Option<(LogIndex, StateDigestSteps)>,
    /// Whether this leader appends no commands, so that a check covers all that it has acknowledged.
    pub is_handing_over: bool,
    /// How far the log could be applied in the last turn.
    pub commit: LogIndex,
}

/// What subscribers get instead of the changes of a turn, if those may be wrong.
pub(crate) enum WithheldChanges {
    Nothing,
    Reset,
}

/// Adds up the steps of a digest. The result is missing if the state machine panics.
pub fn hash_state(steps: impl Iterator<Item = StateSummary>) -> StateSummary {
    let add = |mut sum: StateSummary, step: StateSummary| {
        sum.fields.extend(step.fields);
        StateSummary { digest: sum.digest + step.digest, ..sum }
    };
    catch(|| steps.reduce(add)).ok().flatten().unwrap_or_default()
}

impl Deployment {
    pub fn new(is_pristine: bool) -> Deployment {
        Deployment {
            program: Program { version: u32::MAX, oldest_version: 1, accepts_differences: false },
            verifier: None,
            is_pristine,
            formed_at: None,
            last_change: LogIndex(0),
            failure: None,
            owes_reset: false,
            costly_digest: None,
            is_handing_over: false,
            commit: LogIndex(0),
        }
    }

    pub fn set_program(&mut self, program: Program) {
        self.program = program;
    }

    /// Has the outcomes of entries checked, from level 14 on.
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

    /// Returns the verifier if entries of this level have recorded outcomes.
    pub fn active_verifier(&self, level: Level) -> Option<&Verifier> {
        self.verifier().filter(|_| level >= Level::FOURTEENTH)
    }

    /// Returns whether the state may have changed since the cluster was formed.
    pub fn has_history(&self) -> bool {
        !self.is_pristine && self.formed_at != Some(self.last_change)
    }

    /// Returns whether the state may be copied to a backup.
    pub fn may_store(&self) -> bool {
        self.verifier().is_none_or(Verifier::may_store)
    }

    /// Returns whether the state may be served, or be given to others.
    pub fn is_trusted(&self) -> bool {
        self.verifier().is_none_or(Verifier::is_trusted)
    }

    /// Returns whether no entry is applied until the state is replaced.
    pub fn is_halted(&self) -> bool {
        self.verifier().is_some_and(Verifier::is_halted)
    }

    /// Returns whether the state must not be committed to a database.
    pub fn is_wrong(&self) -> bool {
        self.is_halted() || self.failure.is_some()
    }

    /// Returns whether the version in force is later than this program's.
    pub fn is_outdated(&self, in_force: u32) -> bool {
        in_force > self.program.version
    }

    /// Fails if the program is too old or too new for the state.
    pub fn check(&self, in_force: u32) -> Result<(), WalError> {
        let own = self.program.version;
        match &self.failure {
            _ if self.is_outdated(in_force) => Err(WalError::outdated(own, in_force)),
            Some(why) => Err(WalError::refused_by_program(own, why.clone())),
            None => Ok(()),
        }
    }

    /// Fails if the program has not reproduced the records.
    pub fn check_reproduced(&self, machine: &impl StateMachine) -> Result<(), WalError> {
        let refusal = |why| Err(WalError::refused_by_program(self.program.version, why));
        self.describe_difference(machine).map_or(Ok(()), refusal)
    }

    /// Tells the state machine the version in force. A pristine state has the program's own
    /// version.
    pub fn announce_version(
        &mut self,
        machine: &mut impl StateMachine,
        in_force: u32,
        holds_data: bool,
    ) {
        let version = if self.is_pristine { self.program.version } else { in_force };
        machine.set_version(version);
        if holds_data {
            self.failure = self.program.refusal_of(version);
        }
    }

    /// Forgets what was known about a state that the one after `applied` has replaced.
    pub fn on_state_replaced(&mut self, applied: LogIndex) {
        self.verifier.iter_mut().for_each(|verifier| verifier.on_state_replaced(applied));
        (self.is_pristine, self.owes_reset, self.formed_at) = (false, false, None);
    }

    /// Returns whether the program may go on with the entry after `applied`, which it may have begun.
    /// A follower ends its turn at a check, and then takes the snapshot.
    #[inline]
    pub fn may_apply_after(&self, applied: LogIndex, level: Level, has_begun: bool) -> bool {
        self.failure.is_none()
            && !(self.costly_digest.is_some() && self.follows_check_at(applied))
            && (has_begun
                || self.active_verifier(level).is_none_or(|it| it.may_apply_after(applied)))
    }

    pub fn must_reads_wait(&self, applied: LogIndex) -> bool {
        self.verifier().is_some_and(|it| it.must_reads_wait(applied, self.commit))
    }

    /// Prepares the machine for the items of an entry, and runs its hook if they raise the version
    /// above `from`. Returns the beginning of the entry's outcome, if that is checked.
    pub fn begin_items(
        &mut self,
        machine: &mut impl StateMachine,
        (level, from): (Level, u32),
        index: LogIndex,
        items: &[Item],
    ) -> Option<EntryOutcome> {
        let to = match items {
            [Item::RaiseApplicationVersion(to)] => from.max(*to),
            _ if items.iter().any(|item| item.command().is_some()) => from,
            _ => return self.active_verifier(level).map(|_| EntryOutcome::default()),
        };
        self.last_change = index;
        let was_pristine = std::mem::take(&mut self.is_pristine);
        if was_pristine && matches!(items, [Item::RaiseApplicationVersion(_)]) {
            self.formed_at = Some(index);
        }
        let refusal = self.program.refusal_of(if was_pristine { to } else { from });
        if was_pristine || to > from {
            machine.set_version(to);
        }
        if to > from && !was_pristine && refusal.is_none() && to <= self.program.version {
            machine.on_upgrade(Upgrade::new(from, to));
        }
        let Some(verifier) = self.active_verifier(level) else {
            self.failure = refusal;
            return None;
        };
        Some(verifier.begin_change(index, refusal))
    }

    /// Passes an applied entry's outcome to the verifier. Returns whether callers may get its
    /// replies.
    #[inline]
    pub fn check_outcome(
        &mut self,
        index: LogIndex,
        items: &[Item],
        outcome: Option<EntryOutcome>,
    ) -> bool {
        let Some(verifier) = &mut self.verifier else { return true };
        let Some(outcome) = outcome else {
            verifier.records.skip_to(index);
            return true;
        };
        let commands = items.iter().filter_map(Item::command).take(MAX_NAMED_COMMANDS);
        let agrees = verifier.on_entry(index, outcome, commands.cloned());
        self.owes_reset |= !agrees;
        agrees
    }

    /// Takes a digest of the state after `applied`, if the verifier needs one.
    pub fn check_state(
        &mut self,
        machine: &mut impl StateMachine,
        applied: LogIndex,
        has_readers: bool,
    ) {
        let Some(verifier) = self.verifier() else { return };

        if let Some(kind) = verifier.digest_to_check(applied, self.commit, has_readers) {
            self.take_digest(machine, applied, kind);
        }
        self.verifier.iter_mut().for_each(|verifier| verifier.begin_deciding(applied));
    }

    /// Lets a leader record a digest with the outcomes, so that followers have it before any caller
    /// has its reply.
    pub fn record_digest(&mut self, machine: &mut impl StateMachine, applied: LogIndex) {
        if self.verifier().is_some_and(Verifier::lacks_cheap_digest)
            && machine.versioned_mut().is_some_and(|it| it.is_hashing_cheap())
        {
            self.take_digest(machine, applied, DigestKind::Cheap);
        }
    }

    /// Returns by how many bytes the records have grown since the last call.
    pub fn take_record_growth(&mut self) -> u64 {
        self.verifier.as_mut().map_or(0, |it| it.records.take_growth())
    }

    /// Returns `None` if subscribers may get the changes of this turn.
    pub fn withhold_changes(&mut self) -> Option<WithheldChanges> {
        let has_difference = self.verifier()?.difference().is_some();
        match (std::mem::replace(&mut self.owes_reset, has_difference), has_difference) {
            (_, true) => Some(WithheldChanges::Nothing),
            (true, false) => Some(WithheldChanges::Reset),
            (false, false) => None,
        }
    }

    /// Returns whether this follower has begun a check after `applied`, and may take its snapshot.
    pub fn follows_check_at(&self, applied: LogIndex) -> bool {
        self.verifier().is_some_and(|it| it.follows_check_at(applied))
    }

    /// Returns whether a snapshot may be taken. Each snapshot of a leader begins a check.
    pub fn check_before_snapshot(
        &mut self,
        machine: &mut impl StateMachine,
        applied: LogIndex,
        level: Level,
    ) -> bool {
        let Some(verifier) = self.active_verifier(level) else { return true };
        let may_store = verifier.may_store() && verifier.lost_digest.is_none();
        if may_store && verifier.makes_checks() {
            self.take_digest(machine, applied, DigestKind::Check);
        }
        may_store || self.follows_check_at(applied)
    }

    /// Returns whether this node leads, and has changed the state since its last check.
    pub fn is_check_outdated(&self) -> bool {
        self.verifier()
            .is_some_and(|it| it.makes_checks() && self.last_change > it.records.last_check())
    }

    /// Takes a digest of the state after `index`. Only a cheap one is computed at once.
    pub fn take_digest(
        &mut self,
        machine: &mut impl StateMachine,
        index: LogIndex,
        kind: DigestKind,
    ) {
        let steps = self.digest_steps(machine);
        let Some(verifier) = &mut self.verifier else { return };
        if kind == DigestKind::Cheap {
            verifier.on_digest(index, kind, hash_state(steps));
        } else {
            verifier.on_digest_begun(index);
            self.costly_digest = Some((index, steps));
        }
    }

    /// Returns the steps of this program's digest of a machine.
    pub fn digest_steps(&self, machine: &mut impl StateMachine) -> StateDigestSteps {
        let none = |_| -> StateDigestSteps { Box::new(std::iter::empty()) };
        catch(|| state_digest(machine, self.program.version)).unwrap_or_else(none)
    }

    /// Returns the digest that is to be computed in the background.
    pub fn take_costly_digest(&mut self) -> Option<(LogIndex, StateDigestSteps)> {
        self.costly_digest.take()
    }

    /// Handles a digest that was computed in the background.
    pub fn on_hashed(&mut self, index: LogIndex, hashed: Hashed, state: StateSummary) {
        if let Some(verifier) = &mut self.verifier {
            verifier.on_hashed(index, hashed, state);
        }
    }

    /// Describes the difference that this node has found, without revealing the content of any
    /// command.
    pub fn describe_difference(&self, machine: &impl StateMachine) -> Option<String> {
        let difference = self.verifier()?.difference()?;
        let names =
            difference.commands.iter().filter_map(|it| machine.scheduling().name_command(it));
        let mut names = Vec::from_iter(names);
        names.dedup();
        let (index, names) = (difference.index, names.join(", "));
        let command = if names.is_empty() { names } else { format!(" (command {names})") };
        Some(match &difference.cause {
            DifferenceKind::Replies => {
                format!("this program gives another reply to entry {index}{command}")
            }
            DifferenceKind::State { agreed_at, field } => format!(
                "this program has another state after entry {index}{command}{}, which last agreed \
                 after entry {agreed_at}",
                field.as_ref().map(|name| format!(" in the field {name:?}")).unwrap_or_default()
            ),
            DifferenceKind::Order => format!("a list is in another order after entry {index}"),
            DifferenceKind::Unreadable(why) => {
                format!("this program cannot apply entry {index}{command}: {why}")
            }
        })
    }
}
