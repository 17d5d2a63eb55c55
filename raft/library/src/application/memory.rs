//! Typed state machines that keep their state in memory.

use std::convert::Infallible;
use std::sync::Arc;
use std::{iter, mem};

use messages::digests::Digest;
use serde::Serialize;
use serde::de::DeserializeOwned;
use servers::machine::DigestSteps;
use servers::machine::hooks::{Replies, Scheduling, StateDigestSteps, Versioned};
use servers::machine::typed::Timer;
use servers::os::log;
use servers::os::panics::catch;

use super::host::Hosted;
use super::losses::MayDrop;
use super::snapshot::{FIELDS_CHUNK, LAST_CHUNK, MORE_CHUNKS, Snapshot, VERSION_CHUNK};
use super::stored_fields::StoredFields;
use super::{Application, Host, codec, commands, context, digest, state_digest};
use crate::{At, Chunks, Level, LogTime, StateMachine, Unreadable, Upgrade};

/// A replicated state machine that keeps its state in memory. Start it with
/// [`Node::builder`](crate::Node::builder).
///
/// It must be deterministic: the same commands must produce the same state and the same replies on
/// every node. It must therefore not read a clock, random numbers or files, or depend on the
/// iteration order of a hash map.
///
/// # Snapshots and restarts
///
/// Both are automatic. As its log grows, and when it is shut down, a node takes a snapshot, which replaces the older commands;
/// [`Handle::snapshot`](crate::Handle::snapshot) takes one on demand. A node that is restarted with
/// the same settings loads its snapshot, and replays the later commands.
///
/// To take a snapshot, the node clones the state, and applies no commands while it does so. The
/// clone must not be affected by later changes: a state behind a shared lock stops the node. A background thread serializes the clone,
/// deserializes it again and compares the two, so peak memory is about four times the size of the
/// state. For a large state, use persistent (structurally shared) collections or a
/// [`DiskMachine`](super::DiskMachine).
///
/// If the state cannot be deserialized again, the snapshot fails and the log is kept. The node logs
/// the reason, and reports the warning `snapshot-failed` in its [`status`](crate::Handle::status).
/// Once the log has reached its size limit, only commands of up to 4 KiB are accepted, at a low
/// rate, so that you can repair the state.
pub trait MemoryMachine: Application + Clone + Serialize + DeserializeOwned {
    /// Whether each snapshot is deserialized and compared with the original state before it
    /// replaces the log.
    ///
    /// With `false`, the state is streamed to disk, which halves the peak memory. But if
    /// `Deserialize` rejects or changes the state, that is noticed only at a restart, after the log
    /// has been compacted: **the data is lost on all nodes.** With `false`, the state may also be
    /// nested only 512 levels deep.
    const VERIFY_SNAPSHOTS: bool = true;

    /// Applies a committed command and returns its reply. `at` is the command's log position and
    /// log time. To reject a command, return an error in the reply; a panic stops the node.
    fn apply(&mut self, at: At, command: Self::Command) -> Self::Reply;

    /// Answers a read-only query. No commands are applied while a query runs.
    fn query(&self, query: Self::Query) -> Self::Answer;

    /// Like [`query`](Self::query), but also receives the current log time (the replicated clock of
    /// [`At::time`]). The node always calls this method, which by default calls `query`. Override
    /// it if answers depend on the time.
    ///
    /// A linearizable query gets the time of a log entry, so that no later query sees an earlier one. If
    /// the last entry is older than 50 ms, the query first waits for a new one.
    fn query_at(&self, query: Self::Query, _now: LogTime) -> Self::Answer {
        context::ignore_time();
        self.query(query)
    }

    /// Returns the earliest scheduled command and the log time (the replicated clock of
    /// [`At::time`]) at which it is due, or `None` if nothing is scheduled. The leader proposes the
    /// command at that time, and calls this method again after each state change.
    ///
    /// Other commands may be applied first, and a new leader may propose the command again. `apply`
    /// must therefore check what is actually due at [`At::time`], and should handle all of it at
    /// once.
    fn next_timer(&self) -> Option<(LogTime, Self::Command)> {
        None
    }

    /// Called at the log entry that raises the [version in force](Application::version_in_force), to move,
    /// convert or empty fields. It must be deterministic. A new cluster begins at its program's version,
    /// without this call.
    fn on_upgrade(&mut self, _upgrade: Upgrade) {}

    /// Called after the state has been deserialized from a snapshot, to fill in its
    /// `#[serde(skip)]` fields, which have their default values. Use it to rebuild indexes, and to
    /// copy settings from `initial`, the state returned by the factory passed to
    /// [`Node::builder`](crate::Node::builder).
    fn on_restored(&mut self, _initial: &Self) {}

    /// Returns a checksum of the state, which the nodes compare to detect diverged replicas. The
    /// default hashes everything that is serialized, ignoring the order within maps and sets. It
    /// returns zero if the state cannot be serialized, in which case snapshots fail too.
    fn digest(&self) -> u64 {
        context::digest_if_collecting(self).unwrap_or_else(|| {
            digest::of(self)
                .inspect_err(|why| log::warn!("the state has no digest: {why}"))
                .unwrap_or(0)
        })
    }
}

/// Maximum snapshot size, in bytes, for which a clone of the restored state is kept to detect state
/// that is shared between clones.
const MAX_CANARY_BYTES: usize = 256 << 10;

const SHARED_STATE_ERROR: &str = "a command has changed a clone of the state, so snapshots would apply commands \
                      twice. Remove the shared lock or cell from the state's serialized fields";

pub struct InMemory<M> {
    state: Hosted<M>,
    initial: Hosted<M>,
    /// The checksums of the initial state, which identify fields that have their default values.
    initial_fields: Arc<StoredFields>,
    /// An early clone of the state, and its digest. If the clone changes, it shares mutable data
    /// with the live state.
    canary: (Hosted<M>, Digest),
    applied_commands: u64,
    host: Host,
    /// The original `host`, before any level was raised. Used to create fresh state machines.
    initial_host: Host,
    /// The chunks of the snapshot being restored, collected until the last one arrives.
    restore_buffer: Vec<u8>,
    /// The encoded hashes of the snapshot being restored, if it records them.
    restored_fields: Vec<u8>,
    /// The version of the program that wrote the snapshot being restored, if the snapshot records
    /// it.
    writer_version: Option<u32>,
    why_unreadable: Option<String>,
    failure: Option<String>,
}

impl<M: MemoryMachine> InMemory<M> {
    pub fn new(initial: M, host: Host) -> InMemory<M> {
        let initial = host.hold(initial);
        InMemory {
            state: initial.clone(),
            canary: (initial.clone(), digest_of(&initial)),
            initial_fields: Arc::new(initial.with(StoredFields::of).unwrap_or_default()),
            initial,
            applied_commands: 0,
            initial_host: host.clone(),
            host,
            restore_buffer: Vec::new(),
            restored_fields: Vec::new(),
            writer_version: None,
            why_unreadable: None,
            failure: None,
        }
    }

    fn run(
        &mut self,
        command: (At, &[u8]),
        out: (&mut Vec<u8>, Option<&mut Replies>),
    ) -> Result<(), String> {
        if self.failure.is_some() {
            return Ok(());
        }
        let Ok(read) = self.state.with_mut(|state| {
            let apply = |decoded| Ok(state.apply(command.0, decoded));
            self.host.rules.apply::<M, Infallible>(command.1, out, apply)
        });
        self.applied_commands += 1;
        if self.applied_commands.is_power_of_two() {
            self.check_sharing();
        }
        read
    }

    fn check_sharing(&mut self) {
        if digest_of(&self.canary.0) != self.canary.1 {
            self.failure = Some(SHARED_STATE_ERROR.to_owned());
        }
    }

    /// Decodes a snapshot's state. Fields that a later program has added may be dropped, since nothing
    /// may use them before its version is in force.
    fn decode(&self, bytes: &[u8], fields: &[u8]) -> Result<M, String> {
        let all = self.writer_version > Some(M::VERSION);
        let may_drop = MayDrop { all, named: M::REMOVED_FIELDS };
        let loaded = match fields {
            [] => codec::read_and_compare(bytes, may_drop)?,
            _ => codec::read_and_check(bytes, &codec::read(fields)?, may_drop)?,
        };
        match loaded {
            (_, Some(loss)) if !self.host.rules.accepts_losses => Err(format!(
                "{loss}. Move or empty it in `on_upgrade`, and delete it one release later. To \
                 drop a field with its data, name it in `REMOVED_FIELDS`"
            )),
            (state, loss) => {
                loss.inspect(|loss| {
                    log::warn!("dropped stored data, as this node was told to: {loss}")
                });
                Ok(state)
            }
        }
    }
}

/// Returns the digest of all serialized fields, which is missing if `Serialize` panics.
fn digest_of<M: MemoryMachine>(state: &Hosted<M>) -> Digest {
    catch(|| state.with(state_digest::of)).unwrap_or_default().digest
}

impl<M: MemoryMachine> StateMachine for InMemory<M> {
    fn apply(&mut self, at: At, command: &[u8], reply: &mut Vec<u8>) {
        if let Err(why) = self.run((at, command), (reply, None)) {
            self.failure = Some(commands::fatal_message(at, &why));
        }
    }

    fn raise_level(&mut self, level: Level) {
        self.host.raise_level(level);
    }

    fn set_version(&mut self, version: u32) {
        self.host.set_version(version);
    }

    fn on_upgrade(&mut self, upgrade: Upgrade) {
        self.state.with_mut(|state| self.host.with_version(|| state.on_upgrade(upgrade)));
    }

    fn needs_large_stack() -> bool {
        true
    }

    fn query(&self, query: &[u8], reply: &mut Vec<u8>) {
        self.query_at(query, LogTime::default(), reply);
    }

    fn query_at(&self, query: &[u8], now: LogTime, reply: &mut Vec<u8>) {
        let Ok(()) = self.state.with(|state| {
            let run = |query| Ok(self.host.with_version(|| state.query_at(query, now)));
            codec::answer_query::<M, Infallible>(query, reply, run)
        });
    }

    fn fresh(&self) -> InMemory<M> {
        InMemory::new(self.initial.with(M::clone), self.initial_host.clone())
    }

    fn snapshot(&mut self) -> Box<dyn Chunks> {
        self.check_sharing();
        let initial_fields = Arc::clone(&self.initial_fields);
        Box::new(Snapshot::new(self.state.clone(), initial_fields, self.host.rules.level))
    }

    fn restore(&mut self, chunk: &[u8]) -> Result<(), Unreadable> {
        let unreadable = Unreadable("the serialized state of this application");
        match chunk {
            &[a, b, c, d, VERSION_CHUNK] => {
                self.writer_version = Some(u32::from_le_bytes([a, b, c, d]))
            }
            [bytes @ .., FIELDS_CHUNK] => self.restored_fields.extend_from_slice(bytes),
            [bytes @ .., MORE_CHUNKS] => self.restore_buffer.extend_from_slice(bytes),
            [bytes @ .., LAST_CHUNK] => {
                self.restore_buffer.extend_from_slice(bytes);
                let bytes = mem::take(&mut self.restore_buffer);
                let fields = mem::take(&mut self.restored_fields);
                let decoded = self.host.call(|| self.decode(&bytes, &fields));
                self.state = self.host.hold(decoded.map_err(|why| {
                    self.why_unreadable = Some(why);
                    unreadable
                })?);
                let restore =
                    |state: &mut M| self.initial.with(|initial| state.on_restored(initial));
                self.host.with_version(|| self.state.with_mut(restore));
                if bytes.len() <= MAX_CANARY_BYTES {
                    self.canary = (self.state.clone(), digest_of(&self.state));
                }
            }
            _ => return Err(unreadable),
        }
        Ok(())
    }

    fn digest(&self) -> u64 {
        self.state.with(M::digest)
    }

    fn deep_digest(&mut self) -> DigestSteps {
        let state = self.state.clone();
        Box::new(iter::once_with(move || state.with(M::digest)))
    }

    fn has_stable_digest(&self) -> bool {
        M::STABLE_DIGEST
    }

    fn failure(&self) -> Option<String> {
        self.failure.clone()
    }

    fn scheduling(&self) -> &dyn Scheduling {
        self
    }

    fn versioned(&self) -> Option<&dyn Versioned> {
        Some(self)
    }

    fn versioned_mut(&mut self) -> Option<&mut dyn Versioned> {
        Some(self)
    }
}

impl<M: MemoryMachine> Scheduling for InMemory<M> {
    fn command_kind(&self, command: &[u8]) -> u64 {
        commands::kind(command)
    }

    fn name_command(&self, command: &[u8]) -> Option<String> {
        Some(commands::name::<M>(command))
    }

    fn is_typed(&self) -> bool {
        true
    }

    fn next_timer(&self, version: u32) -> Option<Timer> {
        self.state.with(|state| {
            codec::encode_timer::<M>(self.host.with_version(|| state.next_timer())?, version)
        })
    }
}

impl<M: MemoryMachine> Versioned for InMemory<M> {
    fn apply_and_record(
        &mut self,
        at: At,
        command: &[u8],
        reply: &mut Vec<u8>,
        outcome: &mut Replies,
    ) -> Result<(), String> {
        self.run((at, command), (reply, Some(outcome)))
    }

    fn state_digest(&mut self, _: u32) -> Option<StateDigestSteps> {
        let state = self.state.clone();
        let digest = move || context::digest_of(|| state.with(M::digest), M::STABLE_DIGEST);
        Some(Box::new(iter::once_with(digest)))
    }

    fn refuse_if_unreadable(&self, command: &[u8]) -> Option<Vec<u8>> {
        self.host.call(|| commands::refuse_if_unreadable::<M>(command))
    }

    fn why_unreadable(&self) -> Option<String> {
        self.why_unreadable.clone()
    }

    fn accept_differences(&mut self) {
        (self.host.rules.accepts_losses, self.initial_host.rules.accepts_losses) = (true, true);
    }
}
