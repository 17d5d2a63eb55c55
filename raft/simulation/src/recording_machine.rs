//! Wraps a user's state machine, and keeps the list of all commands and their replies as a length
//! and a hash. Every reply carries these, so that one number orders everything that clients see,
//! whatever the state machine does. Must never change the state machine's commands or replies.

use std::any::Any;
use std::cell::Cell;
use std::iter;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use messages::{Level, LogTime};
use servers::group::apply::disk_machine::OnDisk;
use servers::machine::hooks::{Hosting, Scheduling};
use servers::machine::typed::Timer;
use servers::machine::{Applied, Chunks, DigestSteps, StateMachine, Unreadable};
use states::Time;

use crate::disk::SimulatedDisk;
use crate::real_files::Mount;

/// Bytes at the beginning of a command: its number, then the length of the padding that follows.
const NUMBER: usize = 8;
const HEAD: usize = NUMBER + 4;
/// Bytes of an encoded [`CommandHistory`].
const SEEN: usize = 16;
/// Bytes before the state machine's own reply: [`CommandHistory`], and the time by which a query
/// was answered.
const SHOWN: usize = SEEN + 8;

/// The number of all commands that the machine's timers bring. Those of clients begin above it.
pub(crate) const TIMER_COMMAND_NUMBER: u64 = 0;

thread_local! {
    /// The virtual time that this thread's recorders have spent on commands, in microseconds.
    static WORK: Cell<u64> = const { Cell::new(0) };
}

/// Returns a clock that advances only while commands with a cost are applied.
pub(crate) fn work_clock() -> Time {
    Time(WORK.get())
}

/// A state machine, and the list of the commands that it has executed.
#[derive(Debug)]
pub struct Recorder<M> {
    memory: Arc<RecorderState>,
    machine: M,
    /// The log's level, which may change what commands do.
    level: Level,
    /// The time of the last entry that was begun.
    time: LogTime,
    /// Whether it has restored `seen`, the first chunk of a snapshot. The others are the state
    /// machine's.
    restored: bool,
    /// Set if the machine is on a simulated disk.
    mount: Option<Mount>,
}

/// Bytes of an encoded [`RecorderState`].
pub(crate) const RECORDER_STATE_BYTES: usize = 24;

/// What a recorder adds to the state. A machine on disk stores it in its database.
#[derive(Debug, Default)]
pub(crate) struct RecorderState {
    length: AtomicU64,
    hash: AtomicU64,
    /// Stands for bits that have flipped in its memory. It goes into snapshots and the digests of
    /// running nodes, the quick one only if it is odd, but changes no reply.
    flipped: AtomicU64,
}

impl RecorderState {
    fn words(&self) -> [&AtomicU64; 3] {
        [&self.length, &self.hash, &self.flipped]
    }

    pub fn encode(&self) -> Vec<u8> {
        self.words().map(|word| word.load(Ordering::Relaxed).to_le_bytes()).concat()
    }

    /// Sets as many words as there are.
    pub fn decode(&self, bytes: &[u8]) {
        for (word, bytes) in self.words().into_iter().zip(bytes.as_chunks().0) {
            word.store(u64::from_le_bytes(*bytes), Ordering::Relaxed);
        }
    }
}

/// The chunks of a snapshot: `seen` with what has flipped, then those of the state machine.
struct RecorderChunks {
    first: Option<Vec<u8>>,
    machine: Box<dyn Chunks>,
}

impl Chunks for RecorderChunks {
    fn next(&mut self) -> Option<Vec<u8>> {
        self.first.take().or_else(|| self.machine.next())
    }

    fn take_read_error(&mut self) -> Option<std::io::Error> {
        self.machine.take_read_error()
    }
}

/// The list of commands as an operation saw it, its own command included.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CommandHistory {
    /// Commands in the list.
    pub length: u64,
    /// Hash of all of them and their replies, in order.
    pub hash: u64,
}

impl CommandHistory {
    /// The empty list.
    pub const EMPTY: CommandHistory = CommandHistory { length: 0, hash: 0 };

    /// The list with one more command (its number included) and the state machine's reply to it.
    pub fn then(self, command: &[u8], reply: &[u8]) -> CommandHistory {
        CommandHistory {
            length: self.length + 1,
            hash: extend_hash(extend_hash(self.hash, command), reply),
        }
    }

    fn decode(bytes: &[u8]) -> Option<CommandHistory> {
        let (length, hash) = bytes.split_at_checked(8)?;
        Some(CommandHistory {
            length: u64::from_le_bytes(length.try_into().ok()?),
            hash: u64::from_le_bytes(hash.try_into().ok()?),
        })
    }

    fn encode(self) -> [u8; SEEN] {
        let mut bytes = [0; SEEN];
        bytes[..8].copy_from_slice(&self.length.to_le_bytes());
        bytes[8..].copy_from_slice(&self.hash.to_le_bytes());
        bytes
    }
}

/// A decoded reply of a [`Recorder`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordedReply {
    /// The list that the operation saw.
    pub seen: CommandHistory,
    /// Time by which a query was answered, if not by that of the last entry.
    pub now: Option<LogTime>,
    /// The state machine's own reply.
    pub own: Bytes,
}

impl RecordedReply {
    /// Decodes a reply. Returns `None` if it is too short.
    pub fn decode(reply: &Bytes) -> Option<RecordedReply> {
        let (seen, rest) = reply.split_at_checked(SEEN)?;
        let now = u64::from_le_bytes(*rest.first_chunk()?);
        let now = (now > 0).then_some(LogTime(now));
        Some(RecordedReply { seen: CommandHistory::decode(seen)?, now, own: reply.slice(SHOWN..) })
    }
}

/// Encodes a user's command behind its number and `padding` bytes without meaning.
pub fn numbered(number: u64, padding: usize, command: &[u8]) -> Bytes {
    let mut bytes = Vec::with_capacity(HEAD + padding + command.len());
    bytes.extend_from_slice(&number.to_le_bytes());
    bytes.extend_from_slice(&(padding as u32).to_le_bytes());
    bytes.resize(HEAD + padding, 0);
    bytes.extend_from_slice(command);
    bytes.into()
}

/// The start of the user's part of a command.
fn own_start(command: &[u8]) -> usize {
    let padding = command.get(NUMBER..HEAD).and_then(|bytes| bytes.first_chunk());
    let padding = padding.map_or(0, |bytes| u32::from_le_bytes(*bytes));
    (HEAD + padding as usize).min(command.len())
}

/// Makes a command take `cost` microseconds, which its padding must have room to state.
pub(crate) fn with_cost(command: Bytes, cost: u32) -> Bytes {
    let mut bytes = Vec::from(command);
    bytes[HEAD..][..4].copy_from_slice(&cost.to_le_bytes());
    bytes.into()
}

fn cost_of(command: &[u8]) -> u64 {
    let cost = command.get(HEAD..own_start(command)).and_then(|padding| padding.first_chunk());
    cost.map_or(0, |bytes| u32::from_le_bytes(*bytes).into())
}

/// The number with which every simulated command begins.
pub fn number_of(command: &[u8]) -> u64 {
    command.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
}

/// The part of a command that the user's state machine gets.
pub fn user_command(command: &Bytes) -> Bytes {
    command.slice(own_start(command)..)
}

impl<M: StateMachine> Recorder<M> {
    /// Wraps a state machine to which nothing was applied.
    pub fn new(machine: M) -> Recorder<M> {
        Recorder {
            memory: Arc::default(),
            machine,
            level: Level::FIRST,
            time: LogTime(0),
            restored: false,
            mount: None,
        }
    }

    /// Creates a recorder for a state machine. If the machine stores its data on disk, it uses the
    /// given simulated disk.
    pub(crate) fn on_disk(disk: &SimulatedDisk, mut machine: M) -> Recorder<M> {
        let engine = OnDisk::of(&mut machine).map(|machine| Arc::clone(&machine.engine));
        let mount =
            engine.map(|engine| Mount { engine, disk: disk.clone(), memory: Arc::default() });
        Recorder::mounted(machine, mount)
    }

    fn mounted(machine: M, mount: Option<Mount>) -> Recorder<M> {
        let mut recorder = Recorder { mount: mount.clone(), ..Recorder::new(machine) };
        if let (Some(machine), Some(mount)) = (OnDisk::of(&mut recorder.machine), mount) {
            machine.engine = Arc::new(Mount { memory: Arc::clone(&recorder.memory), ..mount });
        }
        recorder
    }

    /// Makes this machine differ from all others, by a number that is new.
    pub fn flip(&self, number: u64) {
        self.memory.flipped.store(number, Ordering::Relaxed);
    }

    /// The number by which it differs, or zero.
    pub fn flipped(&self) -> u64 {
        self.memory.flipped.load(Ordering::Relaxed)
    }

    /// The list after the last command.
    pub fn seen(&self) -> CommandHistory {
        let [length, hash, _] = self.memory.words().map(|word| word.load(Ordering::Relaxed));
        CommandHistory { length, hash }
    }

    /// The wrapped state machine.
    pub fn machine(&self) -> &M {
        &self.machine
    }
}

impl<M: StateMachine> StateMachine for Recorder<M> {
    fn apply(&mut self, at: Applied, command: &[u8], reply: &mut Vec<u8>) {
        WORK.set(WORK.get() + cost_of(command));
        let place = reply.len();
        reply.extend_from_slice(&[0; SHOWN]);
        self.machine.apply(at, &command[own_start(command)..], reply);
        assert!(reply.len() >= place + SHOWN, "a machine only appends to its replies");
        self.memory.decode(&self.seen().then(command, &reply[place + SHOWN..]).encode());
        reply[place..place + SEEN].copy_from_slice(&self.seen().encode());
    }

    fn raise_level(&mut self, level: Level) {
        self.level = level;
        self.machine.raise_level(level);
    }

    fn query(&self, query: &[u8], reply: &mut Vec<u8>) {
        if self.is_typed() {
            return self.query_at(query, self.time, reply); // inside a batch of commands
        }
        reply.extend_from_slice(&self.seen().encode());
        reply.extend_from_slice(&0_u64.to_le_bytes());
        self.machine.query(query, reply);
    }

    fn query_at(&self, query: &[u8], now: LogTime, reply: &mut Vec<u8>) {
        reply.extend_from_slice(&self.seen().encode());
        reply.extend_from_slice(&now.0.to_le_bytes());
        self.machine.query_at(query, now, reply);
    }

    fn advance(&mut self, at: Applied) {
        self.time = at.time;
        self.machine.advance(at);
    }

    fn on_wall_time(&mut self, at: Applied, wall: u64) {
        self.machine.on_wall_time(at, wall);
    }

    fn next_due(&self) -> Option<LogTime> {
        self.machine.next_due()
    }

    fn is_due(&self, query: &[u8], now: LogTime) -> bool {
        self.machine.is_due(query, now)
    }

    fn fresh(&self) -> Recorder<M> {
        Recorder::mounted(self.machine.fresh(), self.mount.clone())
    }

    fn snapshot(&mut self) -> Box<dyn Chunks> {
        if self.mount.is_some() {
            return self.machine.snapshot();
        }
        let mut first = self.seen().encode().to_vec();
        first.extend((self.flipped() > 0).then(|| self.flipped().to_le_bytes()).iter().flatten());
        Box::new(RecorderChunks { first: Some(first), machine: self.machine.snapshot() })
    }

    fn restore(&mut self, chunk: &[u8]) -> Result<(), Unreadable> {
        if self.restored {
            return self.machine.restore(chunk);
        }
        if chunk.len() < SEEN {
            return Err(Unreadable("what was seen"));
        }
        self.memory.decode(chunk);
        self.restored = true;
        Ok(())
    }

    fn digest(&self) -> u64 {
        let seen = extend_hash(self.seen().hash, &self.level.0.to_le_bytes());
        let quick = self.machine.hosting().quick_digest().filter(|_| self.level >= Level::TENTH);
        extend_hash(seen ^ quick.unwrap_or(0), &self.machine.digest().to_le_bytes())
    }

    fn failure(&self) -> Option<String> {
        self.machine.failure()
    }

    fn deep_digest(&mut self) -> DigestSteps {
        Box::new(iter::once(self.seen().hash ^ self.flipped()).chain(self.machine.deep_digest()))
    }

    fn scheduling(&self) -> &dyn Scheduling {
        self
    }

    fn hosting(&self) -> &dyn Hosting {
        self
    }

    fn hosting_mut(&mut self) -> &mut dyn Hosting {
        self
    }
}

impl<M: StateMachine> Scheduling for Recorder<M> {
    fn command_kind(&self, command: &[u8]) -> u64 {
        match cost_of(command) {
            0 => self.machine.scheduling().command_kind(&command[own_start(command)..]),
            cost => cost,
        }
    }

    fn is_typed(&self) -> bool {
        self.machine.scheduling().is_typed()
    }

    /// Simulated nodes state no version, and all run the same program.
    fn next_timer(&self, _: u32) -> Option<Timer> {
        let Timer { due, command } = self.machine.scheduling().next_timer(u32::MAX)?;
        Some(Timer {
            due,
            command: command.map(|own| numbered(TIMER_COMMAND_NUMBER, 0, &own).into()),
        })
    }
}

impl<M: StateMachine> Hosting for Recorder<M> {
    fn on_installed(&self) {
        self.machine.hosting().on_installed();
    }

    fn quick_digest(&self) -> Option<u64> {
        let shown = self.flipped() * (self.flipped() % 2);
        Some(self.machine.hosting().quick_digest().unwrap_or(self.seen().hash) ^ shown)
    }

    fn on_disk(&mut self) -> Option<&mut dyn Any> {
        self.machine.hosting_mut().on_disk()
    }
}

/// Adds bytes to a running hash: a rotation and a product for each eight of them.
pub fn extend_hash(hash: u64, bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks::<8>();
    let mut last = [0; 8];
    last[..rest.len()].copy_from_slice(rest);
    let ends = [u64::from_le_bytes(last), bytes.len() as u64];
    let words = words.iter().map(|word| u64::from_le_bytes(*word)).chain(ends);
    words.fold(hash, |hash, word| (hash.rotate_left(29) ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15))
}
