//! The interface of the replicated state machine that a user provides. A state machine only sees
//! commands and queries, and must never learn of terms, votes or peers.

#![cfg_attr(docsrs, doc(hidden))] // an internal of `raft-library`

pub mod defrag;
pub mod disk;
pub mod disposal;
pub mod headroom;
pub mod hooks;
mod replies;
pub mod typed;

use messages::{Level, LogIndex, LogTime};

use self::hooks::{Hosting, Scheduling, Versioned};

/// Maximum number of commands in one log entry, and so in one client batch. [`Applied::revision`]
/// reserves this many revision numbers for each entry.
const MAX_COMMANDS_PER_ENTRY: u64 = 1024;

/// Maximum number of commands that [`Scheduling::prefetch`] gets at once: about as many as a
/// processor fetches from memory at the same time.
pub const MAX_PREFETCH: usize = 16;

/// The position in the log at which a command is applied. `At` and `Applied` are two names for this
/// type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Applied {
    /// Index of the log entry that contains the command. All commands of one batch share an entry.
    pub index: LogIndex,
    /// Zero-based position of the command among the commands of its log entry.
    pub place: usize,
    /// Timestamp of the log entry on the cluster's replicated clock (log time). It is the same on
    /// every node, and never decreases from one command to the next.
    pub time: LogTime,
}

impl Applied {
    /// Returns a number that identifies the command and increases along the log: `index * 1024 +
    /// place`. Commands from the 1,024th of an entry on would share a number, but nodes never
    /// create a batch with more than 1,024 commands.
    pub fn revision(self) -> u64 {
        self.index.0.saturating_mul(MAX_COMMANDS_PER_ENTRY)
            + (self.place as u64).min(MAX_COMMANDS_PER_ENTRY - 1)
    }

    /// Returns the index of the log entry that contains the command with this
    /// [`revision`](Applied::revision).
    pub fn index_of(revision: u64) -> LogIndex {
        LogIndex(revision / MAX_COMMANDS_PER_ENTRY)
    }
}

/// A rise of the application's version, which happens at the same log entry on all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Upgrade {
    from: u32,
    to: u32,
}

impl Upgrade {
    /// Creates the rise from one version to a higher one, for example to test a hook.
    pub fn new(from: u32, to: u32) -> Upgrade {
        Upgrade { from, to }
    }

    /// Returns whether `version` comes into force with this rise. One rise may pass several versions.
    pub fn reaches(self, version: u32) -> bool {
        self.from < version && version <= self.to
    }
}

/// A deterministic state machine: the same commands in the same order lead to the same state and
/// the same replies on every node. So it must not read a clock, random numbers or files, and
/// nothing may depend on the iteration order of a randomly seeded hash map.
///
/// A panic in the state machine stops the node: the node steps down, fails all calls and reports
/// the panic's message. The exception is a panic while computing a digest, which only causes a
/// warning.
pub trait StateMachine: Send {
    /// Executes a committed command and appends its reply to `reply`. The buffer may hold earlier
    /// replies, so only append, and let nothing depend on its content. A command can be any bytes,
    /// also ones that this version does not know: reply with an error of your own, do not panic.
    fn apply(&mut self, at: Applied, command: &[u8], reply: &mut Vec<u8>);

    /// Tells the machine that the cluster has moved to this [`Level`], the replicated version of
    /// the rules for applying the log. Later commands must be applied, and snapshots written, by
    /// the rules of that level. A machine to which nothing was applied is at [`Level::FIRST`]. A
    /// machine that is about to be restored gets the snapshot's level before the first chunk.
    /// Ignore this if your commands never change their meaning.
    fn raise_level(&mut self, _: Level) {}

    /// Advances the machine's clock to the timestamp of a committed entry. Called before the
    /// entry's commands are applied, even if it has none. Make changes that depend only on time
    /// here, such as expiring keys, and bound the work per call. The `place` of the argument is
    /// zero.
    fn advance(&mut self, _: Applied) {}

    /// Tells the machine how log time maps to wall-clock time: at the log time `at.time`, the
    /// median of the nodes' wall clocks was `wall` microseconds since the UNIX epoch. Called after
    /// `advance`, and only when the offset between the two clocks has changed; between two calls,
    /// they advance together. Log time alone does not give the time of day, because it advances
    /// steadily however the wall clocks are set. If the machine stores the mapping, it must include
    /// it in its snapshots, or implement [`restore_wall_offset`](Self::restore_wall_offset).
    fn on_wall_time(&mut self, _at: Applied, _wall: u64) {}

    /// Called before a snapshot is restored, with the number of microseconds by which the wall clocks
    /// were ahead of log time there, as [`on_wall_time`](Self::on_wall_time) has last told it.
    fn restore_wall_offset(&mut self, _ahead: i64) {}

    /// Returns the earliest log time at which `advance` has work to do, such as expiring a key, or
    /// `None` if nothing is scheduled. If no entry is appended by then, the leader appends a no-op
    /// entry. Every `advance` at or after that time must make progress towards a later time or
    /// `None`, or the leader keeps appending no-op entries forever.
    fn next_due(&self) -> Option<LogTime> {
        None
    }

    /// Returns whether advancing the machine's clock to `now` could change the reply to a query,
    /// for example because a key would expire. If so, a linearizable read first waits for a no-op
    /// entry that advances the clock. For such a read, `now` is the leader's log time.
    fn is_due(&self, _query: &[u8], now: LogTime) -> bool {
        self.next_due().is_some_and(|due| due <= now)
    }

    /// Answers a query and changes nothing; appends the reply to `reply`.
    fn query(&self, query: &[u8], reply: &mut Vec<u8>);

    /// Answers a query as of the log time `now`. That is the timestamp of the last applied entry or
    /// later, because time also passes while nobody writes. Implement this if replies report a
    /// remaining time, such as a TTL. A query inside a batch of commands uses
    /// [`query`](StateMachine::query) instead, and is answered as of the batch's entry.
    fn query_at(&self, query: &[u8], _now: LogTime, reply: &mut Vec<u8>) {
        self.query(query, reply);
    }

    /// Returns a new machine in its initial state, with the same settings as this one. A snapshot
    /// is restored into the new machine while this one keeps serving.
    fn fresh(&self) -> Self
    where
        Self: Sized;

    /// Returns a point-in-time copy of the state, which is written to disk chunk by chunk while
    /// further commands are applied. The copy must not reflect those later changes. This call
    /// blocks commands, so its duration must not grow much with the size of the state.
    fn snapshot(&mut self) -> Box<dyn Chunks>;

    /// Restores the next chunk of a snapshot that this or an earlier version of the program wrote.
    /// The chunks arrive in the order in which [`Chunks`] returned them, starting on a
    /// [`fresh`](StateMachine::fresh) machine. After the last chunk the machine must be as it was
    /// when the snapshot was taken: same replies, same digest.
    ///
    /// # Errors
    /// If the bytes are not a valid chunk for this machine. They are exactly the bytes that were
    /// written, but another kind of machine or another version may have written them.
    fn restore(&mut self, chunk: &[u8]) -> Result<(), Unreadable>;

    /// Returns a checksum of the state, which very probably differs when the states of two machines
    /// differ. Nodes compare it to detect diverged replicas: after startup, after installing a
    /// snapshot from the leader, and periodically. This call blocks commands, so a large machine
    /// should also implement [`deep_digest`](StateMachine::deep_digest).
    fn digest(&self) -> u64;

    /// Returns whether equal states have equal digests in every version and build of the program,
    /// which `DefaultHasher` does not guarantee. If so, a node whose digest differs from that of a
    /// majority stops serving. By default a mismatch only causes a warning.
    fn has_stable_digest(&self) -> bool {
        self.hosting().quick_digest().is_some()
    }

    /// Returns the machine's first fatal error, or `None` if it has had none. After an error the
    /// node stops, and releases no reply, digest or snapshot of the failed state. Called several
    /// times in each iteration of the event loop.
    fn failure(&self) -> Option<String> {
        None
    }

    /// Returns an iterator that computes a checksum of the whole current state on another thread,
    /// while further commands are applied. Like a snapshot, it must not reflect those later
    /// changes. Nodes compare the result instead of [`digest`](StateMachine::digest).
    fn deep_digest(&mut self) -> DigestSteps {
        Box::new(std::iter::once(self.digest()))
    }

    /// Returns whether the machine recurses into an application's values, so that the threads that
    /// run it need a [`typed::large_stack`].
    fn needs_large_stack() -> bool
    where
        Self: Sized,
    {
        false
    }

    /// Tells the machine the version of the application that is in force. Called before a snapshot is
    /// restored, before the first command, and when the version rises.
    fn set_version(&mut self, _version: u32) {}

    /// Called at the log entry that raises the version in force, to move or convert data. It must be
    /// deterministic. It is not called for a new cluster, whose state is already of its version.
    fn on_upgrade(&mut self, _: Upgrade) {}

    /// Returns what this machine tells its node about the cost and the timing of its commands.
    fn scheduling(&self) -> &dyn Scheduling {
        &()
    }

    /// Like [`scheduling`](Self::scheduling), but mutable.
    fn scheduling_mut(&mut self) -> &mut dyn Scheduling {
        Box::leak(Box::new(())) // allocates nothing
    }

    /// Returns the hooks by which this machine takes part in its node's upkeep.
    fn hosting(&self) -> &dyn Hosting {
        &()
    }

    /// Like [`hosting`](Self::hosting), but mutable.
    fn hosting_mut(&mut self) -> &mut dyn Hosting {
        Box::leak(Box::new(())) // allocates nothing
    }

    /// Returns the hooks by which different versions of this machine are compared. Without them,
    /// replies are compared as bytes, and states by their digests.
    fn versioned(&self) -> Option<&dyn Versioned> {
        None
    }

    /// Like [`versioned`](Self::versioned), but mutable.
    fn versioned_mut(&mut self) -> Option<&mut dyn Versioned> {
        None
    }
}

/// An incremental computation of a state checksum: the digest is the wrapping sum of all items.
/// Each item should take about a millisecond to compute.
pub type DigestSteps = Box<dyn Iterator<Item = u64> + Send>;

/// The state of a machine at one moment, to be written to a file on another thread.
pub trait Chunks: Send {
    /// Returns the next chunk, or `None` after the last. A chunk has at most about 100 KiB, unless
    /// a single element is larger.
    fn next(&mut self) -> Option<Vec<u8>>;

    /// Returns the error that ended the chunks early, if there was one. Called once `next` has
    /// returned `None`. After an error the node discards the snapshot, keeps its log, warns, and
    /// tries again later.
    fn take_read_error(&mut self) -> Option<std::io::Error> {
        None
    }
}

/// Wraps the serialized state of a small machine as a snapshot that consists of a single chunk.
pub fn one_chunk(bytes: Vec<u8>) -> Box<dyn Chunks> {
    struct One(Option<Vec<u8>>);

    impl Chunks for One {
        fn next(&mut self) -> Option<Vec<u8>> {
            self.0.take()
        }
    }

    Box::new(One(Some(bytes)))
}

/// The error that a state machine returns if it cannot restore a snapshot chunk. The string
/// describes what the machine expected to find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unreadable(pub &'static str);
