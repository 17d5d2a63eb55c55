//! What the store and the library's adapters tell a node beyond [`StateMachine`]. A machine of an
//! application needs none of this. A machine that wraps another passes each group on as a whole.

use messages::LogIndex;
use messages::digests::{Digest, StateSummary, hash_bytes};

pub use crate::replies::Replies;
use crate::{Applied, StateMachine, defrag, typed};

/// The steps that compute a [`Versioned::state_digest`] on any thread. Their results are added up.
pub type StateDigestSteps = Box<dyn Iterator<Item = StateSummary> + Send>;

/// The cost and the timing of a machine's commands, by which a node decides when to run them.
pub trait Scheduling {
    /// Hints which commands and queries will probably run next, at most [`MAX_PREFETCH`](crate::MAX_PREFETCH) of them. A
    /// machine whose data exceeds the CPU caches can prefetch the data for all of them together, so
    /// that it waits for memory once instead of once per command. Must not change any state.
    fn prefetch(&self, _commands: &[&[u8]]) {}

    /// Returns a number that commands of similar cost have in common, such as a hash of their name.
    /// A node learns how long each kind takes, and admits only as many commands as it can apply soon.
    /// This is called for every command, so it must be quick.
    fn command_kind(&self, command: &[u8]) -> u64 {
        self.name_command(command).map_or(0, |name| hash_bytes(name.as_bytes()))
    }

    /// Returns the name of a command for the server log, without its arguments.
    fn name_command(&self, _command: &[u8]) -> Option<String> {
        None
    }

    /// Returns whether a command runs code that a client has supplied. New kinds of such commands
    /// can arrive without end, so they wait for admission apart from other new kinds.
    fn runs_script(&self, _command: &[u8]) -> bool {
        false
    }

    /// Returns whether a command was refused before it did the work for which it is known. Its time
    /// then does not make its [kind](Self::command_kind) count as quick.
    fn hides_cost(&self, _command: &[u8], _reply: &[u8]) -> bool {
        false
    }

    /// Called on every node before the commands of a client's batch, with the index that the leader
    /// had applied when it admitted the batch. A machine that counts its work deterministically can
    /// refuse commands that have waited behind too much of it.
    fn on_admitted_after(&mut self, _applied: LogIndex) {}

    /// Called when the node resumes a log entry or an atomic batch of reads that it had paused
    /// partway through to do other work.
    fn on_resumed(&self) {}

    /// Returns whether [`snapshot`](StateMachine::snapshot) cannot avoid taking longer as the state grows. The
    /// nodes then take turns, and each spends at most a tenth of its time on automatic snapshots.
    fn is_blocked_by_snapshots(&self) -> bool {
        false
    }

    /// Returns whether this machine is the adapter for a [`typed`] state machine, whose commands
    /// and replies are serialized Rust values. Queries to such a machine are always given a log
    /// time, and equal replies may be encoded differently by different versions.
    fn is_typed(&self) -> bool {
        false
    }

    /// Returns whether replies to queries may depend on deadlines that [`is_due`](StateMachine::is_due) does not
    /// know. A linearizable query then gets no later time than that of an entry which it does not see.
    /// Otherwise it could report a lease as expired while its timely renewal is being committed.
    fn has_untracked_deadlines(&self) -> bool {
        self.is_typed()
    }

    /// Returns the earliest scheduled timer: a command that the leader proposes once its time has
    /// come. Returns `None` if there is no timer, or if the given application version does not know
    /// its command.
    fn next_timer(&self, _version: u32) -> Option<typed::Timer> {
        None
    }
}

impl Scheduling for () {}

/// A machine's part in the upkeep of its node. None of this may change replicated state.
pub trait Hosting {
    /// Called at node startup for each command in the log after the snapshot. The command is not
    /// being applied: that only happens once a leader reports it as committed, which may be never.
    /// Must not change replicated state.
    fn on_recovered(&self, _command: &[u8]) {}

    /// Called when this machine, restored from a snapshot, becomes the node's active state machine:
    /// at startup, or when it replaces the running one.
    fn on_installed(&self) {}

    /// Returns a cheap checksum of part of the state, which nodes compare every second, or `None`
    /// if the machine has none. For a given state and [`Level`](messages::Level), the value must be the same in
    /// every version of the program.
    fn quick_digest(&self) -> Option<u64> {
        None
    }

    /// Returns the adapter for a disk-backed state machine, for downcasting, if this machine is or
    /// wraps one. Returns `None` for an in-memory machine.
    fn on_disk(&mut self) -> Option<&mut dyn std::any::Any> {
        None
    }

    /// Performs one incremental step of a memory defragmentation pass.
    fn defragment(&mut self, _: &mut defrag::Pass) {}

    /// Handles a node-local request, which does not go through the log. Called between two log
    /// entries. Must not change replicated state.
    fn act_locally(&mut self, _request: &[u8]) {}
}

impl Hosting for () {}

/// Lets programs of different versions compare their replies and their states.
pub trait Versioned {
    /// Like [`apply`](StateMachine::apply), and adds the reply to the entry's `outcome`, which the nodes
    /// compare.
    ///
    /// # Errors
    /// Says why this program cannot read the command. The node then takes the leader's state.
    fn apply_and_record(
        &mut self,
        at: Applied,
        command: &[u8],
        reply: &mut Vec<u8>,
        outcome: &mut Replies,
    ) -> Result<(), String>;

    /// Like [`deep_digest`](StateMachine::deep_digest), with the shape of the state and its fields.
    /// `None` leaves it at that digest. `version` is that of the program.
    fn state_digest(&mut self, _version: u32) -> Option<StateDigestSteps> {
        None
    }

    /// Returns whether a [`state_digest`](Self::state_digest) may be computed now, while a reply waits.
    /// A node of the library measures that itself.
    fn is_hashing_cheap(&mut self) -> bool {
        false
    }

    /// Called at the leader for each command that another node has proposed. If this program cannot
    /// read it, returns the command to append instead, which should only reply with an error.
    fn refuse_if_unreadable(&self, _command: &[u8]) -> Option<Vec<u8>> {
        None
    }

    /// Explains the last error of [`restore`](StateMachine::restore), for example by naming a field.
    fn why_unreadable(&self) -> Option<String> {
        None
    }

    /// Tells a new machine to drop stored data that it has no place for, instead of refusing it.
    fn accept_differences(&mut self) {}
}

/// Calls [`Versioned::apply_and_record`], or else applies the command and adds its reply as bytes.
///
/// # Errors
/// Says why this program cannot read the command.
pub fn apply_and_record(
    machine: &mut (impl StateMachine + ?Sized),
    at: Applied,
    command: &[u8],
    reply: &mut Vec<u8>,
    outcome: &mut Replies,
) -> Result<(), String> {
    if let Some(versioned) = machine.versioned_mut() {
        return versioned.apply_and_record(at, command, reply, outcome);
    }
    let begin = reply.len();
    machine.apply(at, command, reply);
    outcome.add_bytes(&reply[begin..]);
    Ok(())
}

/// Returns [`Versioned::state_digest`], or else the deep digest. That proves a difference only between
/// programs of the same version, unless it is [stable](StateMachine::has_stable_digest).
pub fn state_digest(machine: &mut (impl StateMachine + ?Sized), version: u32) -> StateDigestSteps {
    machine.versioned_mut().and_then(|it| it.state_digest(version)).unwrap_or_else(|| {
        let shape = if machine.has_stable_digest() { u64::MAX } else { version.into() };
        // The steps may divide the state otherwise in another program, so only their sum counts.
        let step = |sum| Digest { shape: 0, content: sum, order: sum };
        let steps = machine.deep_digest().map(step);
        Box::new(std::iter::once(Digest::opaque(shape, 0)).chain(steps).map(StateSummary::from))
    })
}
