//! The state machine that a user provides. It must never know of terms, votes or peers.

#![cfg_attr(docsrs, doc(hidden))] // an internal of `raft-library`

#[doc(hidden)]
pub mod defrag;
#[doc(hidden)]
pub mod disk;
#[doc(hidden)]
pub mod disposal;
#[doc(hidden)]
pub mod headroom;
#[doc(hidden)]
pub mod typed;

use messages::{Level, LogIndex, LogTime};

/// Number of different places that [`Applied::revision`] can tell apart in an entry; the maximum
/// number of commands in a batch.
const PLACES: u64 = 1024;

/// Maximum number of commands that [`StateMachine::prefetch`] gets at once: about as many as a
/// processor fetches from memory at the same time.
pub const MAX_PREFETCH: usize = 16;

/// Position in the log at which a command is applied. `At` and `Applied` are two names of this type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The entry's index. Commands of one batch share it.
    pub index: LogIndex,
    /// The command's place in its entry, from zero.
    pub place: usize,
    /// The entry's log time. Never decreases from one command to the next.
    pub time: LogTime,
}

impl Applied {
    /// Returns a number that is unique to the command and rises along the log: the entry's index ×
    /// 1024 + the command's place. Commands from the 1,024th on would share a number; the nodes
    /// make no such batch.
    pub fn revision(self) -> u64 {
        self.index.0.saturating_mul(PLACES) + (self.place as u64).min(PLACES - 1)
    }

    /// Returns the index of the entry with the command of this revision.
    pub fn index_of(revision: u64) -> LogIndex {
        LogIndex(revision / PLACES)
    }

    /// The old name of [`revision`](Applied::revision).
    #[deprecated(note = "call `revision`")]
    pub fn stamp(self) -> u64 {
        self.revision()
    }
}

/// A deterministic state machine: the same commands in the same order lead to the same state and
/// the same replies on every node. So it must not read a clock, random numbers or files, and
/// nothing may depend on the iteration order of a randomly seeded hash map.
///
/// A panic ends the node: it gives up its role, fails all calls and reports the panic's message.
/// Only a panic in a digest is just a warning.
pub trait StateMachine: Send {
    /// Executes a committed command and appends its reply to `reply`. The buffer may hold earlier
    /// replies, so only append, and let nothing depend on its content. A command can be any bytes,
    /// also ones that this version does not know: reply with an error of your own, do not panic.
    fn apply(&mut self, at: Applied, command: &[u8], reply: &mut Vec<u8>);

    /// Tells the machine that the log has reached this level: later commands are applied, and
    /// snapshots are written, by its rules. A machine to which nothing was applied is at
    /// [`Level::FIRST`]. A machine that is about to be restored gets the snapshot's level before
    /// the first chunk. Ignore this if your commands never change their meaning.
    fn raise_level(&mut self, _: Level) {}

    /// Shows the machine, when its node starts, each command that the log holds after the snapshot.
    /// It is not applied until a leader says so, and may never be. Must change nothing that is
    /// replicated.
    fn on_recovered(&self, _command: &[u8]) {}

    /// Tells the machine which commands and queries probably come next, at most [`MAX_PREFETCH`]. A
    /// machine larger than the processor's caches can look up all their data at once, so that it
    /// waits for memory once and not for each command. Must change nothing.
    fn prefetch(&self, commands: &[&[u8]]) {
        #[allow(deprecated, reason = "machines that implement the old name go on working")]
        self.foresee(commands);
    }

    /// The old name of [`prefetch`](StateMachine::prefetch).
    #[deprecated(note = "implement `prefetch`")]
    fn foresee(&self, _commands: &[&[u8]]) {}

    /// Advances the machine's time to that of a committed entry, before the entry's commands are
    /// applied; the entry may have none. Changes that depend on time alone happen here, in bounded
    /// steps. `at.place` is zero.
    fn advance(&mut self, _: Applied) {}

    /// Tells the machine the time of day: at the log time `at.time`, the median of the nodes' wall
    /// clocks was `wall` microseconds since the UNIX epoch. Called after `advance`, and only when
    /// the two times have moved against each other; between two calls they advance together. Log
    /// time alone does not tell the time of day, since it advances steadily whatever the clocks are
    /// set to. What the machine remembers of this belongs in its snapshots.
    fn on_wall_time(&mut self, _at: Applied, _wall: u64) {}

    /// Returns the log time from which on `advance` has something to do, or `None` if nothing waits
    /// for time. If no entry comes by then, the leader adds a no-op entry. Every `advance` at or
    /// after that time must make progress towards a later time or `None`, or the no-op entries
    /// never end.
    fn next_due(&self) -> Option<LogTime> {
        None
    }

    /// Returns whether an entry of the time `now` could change the reply to a query. If so, a
    /// linearizable read waits for a no-op entry; `now` is then the leader's log time.
    fn is_due(&self, _query: &[u8], now: LogTime) -> bool {
        self.next_due().is_some_and(|due| due <= now)
    }

    /// Returns whether a command could change the reply to a query. No node asks this: all reads
    /// wait until a new leader has committed an entry.
    #[deprecated(note = "it is never called; remove your implementation")]
    fn may_change(&self, _command: &[u8], _query: &[u8]) -> bool {
        true
    }

    /// Answers a query and changes nothing; appends the reply to `reply`.
    fn query(&self, query: &[u8], reply: &mut Vec<u8>);

    /// Answers a query at the log time `now`, which is that of the last entry or later, as time
    /// also passes while nobody writes. Implement it if replies tell how much of a time is left. A
    /// query inside a batch of commands is answered as of their entry, by
    /// [`query`](StateMachine::query).
    fn query_at(&self, query: &[u8], _now: LogTime, reply: &mut Vec<u8>) {
        self.query(query, reply);
    }

    /// Returns a machine with the same settings to which nothing was applied. Snapshots are
    /// restored into it, while the present machine goes on serving.
    fn fresh(&self) -> Self
    where
        Self: Sized;

    /// Returns a copy of the present state, which is written chunk by chunk while commands go on.
    /// So this must not take time that grows much with the state, and the copy must not show later
    /// changes.
    fn snapshot(&mut self) -> Box<dyn Chunks>;

    /// Restores the next chunk of a snapshot of this or an earlier version. The chunks come in the
    /// order in which [`Chunks`] returned them, the first one to a [`fresh`](StateMachine::fresh)
    /// machine. After the last chunk the machine must be as it was when the snapshot was taken:
    /// same replies, same digest.
    ///
    /// # Errors
    /// If the bytes are not such a chunk. They are as they were written, but perhaps by another
    /// machine or version.
    fn restore(&mut self, chunk: &[u8]) -> Result<(), Unreadable>;

    /// Returns a number that (very probably) differs when the states of two machines differ, so
    /// that diverged replicas are noticed. Nodes compare it after a start, after a snapshot from the
    /// leader, and periodically. Commands wait meanwhile, so a large machine should also implement
    /// [`deep_digest`](StateMachine::deep_digest).
    fn digest(&self) -> u64;

    /// Returns whether equal states have equal digests in every version and build of the program,
    /// which `DefaultHasher` does not guarantee. If so, a node that differs from a majority stops
    /// serving. By default a difference only causes a warning.
    fn has_stable_digest(&self) -> bool {
        self.quick_digest().is_some()
    }

    /// Returns why the machine cannot continue, from its first error on. The node then ends, and no
    /// reply, digest or snapshot of that state leaves it. Called several times in each turn.
    #[doc(hidden)]
    fn failure(&self) -> Option<String> {
        None
    }

    /// Is called when this machine, restored from a snapshot, begins to serve: at a start, or in the
    /// place of a running one.
    #[doc(hidden)]
    fn on_installed(&self) {}

    /// Is called when an entry continues that was interrupted for other work.
    #[doc(hidden)]
    fn on_resumed(&self) {}

    /// Returns at once a digest of a part of the state, which nodes compare each second.
    /// What it returns for a state must never change at a level.
    #[doc(hidden)]
    fn quick_digest(&self) -> Option<u64> {
        None
    }

    /// Returns a digest of the whole present state, to be computed on another thread while commands
    /// go on. Like a snapshot, it must not show later changes. Nodes compare it in place of
    /// [`digest`](StateMachine::digest).
    fn deep_digest(&mut self) -> DigestSteps {
        Box::new(std::iter::once(self.digest()))
    }

    /// Returns the adapter of a machine on disk, if this is or wraps one.
    #[doc(hidden)]
    fn on_disk(&mut self) -> Option<&mut dyn std::any::Any> {
        None
    }

    /// Returns whether this adapts a typed machine. Its queries always get a time, and equal replies
    /// may have different bytes in different versions.
    #[doc(hidden)]
    fn is_typed(&self) -> bool {
        false
    }

    /// Returns whether the machine recurses into an application's values, so that its threads need a
    /// [`typed::large_stack`].
    #[doc(hidden)]
    fn needs_large_stack() -> bool
    where
        Self: Sized,
    {
        false
    }

    /// Returns the earliest timer, if this version of the application knows its command.
    #[doc(hidden)]
    fn next_timer(&self, _version: u32) -> Option<typed::Timer> {
        None
    }

    /// Takes one step of a defragmentation.
    #[doc(hidden)]
    fn defragment(&mut self, _: &mut defrag::Pass) {}

    /// Takes a request of this node alone, between two entries. It must not change replicated state.
    #[doc(hidden)]
    fn act_locally(&mut self, _request: &[u8]) {}
}

/// The numbers whose wrapping sum is a digest. Each should take about a millisecond to compute.
pub type DigestSteps = Box<dyn Iterator<Item = u64> + Send>;

/// The state of a machine at one moment, to be written to a file on another thread.
pub trait Chunks: Send {
    /// Returns the next chunk, or `None` after the last. A chunk has at most about 100 KiB, unless
    /// a single element is larger.
    fn next(&mut self) -> Option<Vec<u8>>;

    /// Returns why the chunks have ended early. Called once `next` has returned `None`. After an
    /// error the node discards the snapshot, keeps its log, warns, and tries again later.
    fn take_read_error(&mut self) -> Option<std::io::Error> {
        None
    }
}

/// Returns the state of a small machine as one piece.
pub fn one_chunk(bytes: Vec<u8>) -> Box<dyn Chunks> {
    struct One(Option<Vec<u8>>);

    impl Chunks for One {
        fn next(&mut self) -> Option<Vec<u8>> {
            self.0.take()
        }
    }

    Box::new(One(Some(bytes)))
}

/// The old name of [`Chunks`].
pub use Chunks as Pieces;

/// The old name of [`one_chunk`].
#[deprecated(note = "call `one_chunk`")]
pub fn one_piece(bytes: Vec<u8>) -> Box<dyn Chunks> {
    one_chunk(bytes)
}

/// Error of a machine that cannot restore a chunk of a snapshot. Names what it expected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unreadable(pub &'static str);
