//! The latest commands that took long to execute at this node. The store times them, but knows no
//! clients, so each connection looks for its own.

use std::cell::OnceCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::{Duration, Instant};

use console::text::quoted;
use store::events::command_timer::SlowCommand;

/// Maximum number of acknowledged commands whose sender is remembered until this node applies them.
const MAX_EXPECTED: usize = 1024;
/// How long the sender of such a command is remembered.
const EXPECTED_TTL: Duration = Duration::from_secs(5);
/// Minimum number of steps for a command to count as heavy. With fewer, it has more likely waited
/// for a CPU than worked.
const HEAVY_STEPS: usize = 100_000;
/// A command that takes this long counts as heavy, even with few steps.
const ALWAYS_HEAVY_MICROS: u64 = 500_000;

/// The address and name of the client that sent a command.
#[derive(Clone, Default)]
pub struct Sender {
    pub address: String,
    pub name: String,
}

impl Sender {
    pub fn label(&self) -> String {
        match &*self.name {
            "" => self.address.clone(),
            name => format!("{} at {}", quoted(name.as_bytes()), self.address),
        }
    }
}

pub struct Entry {
    pub id: i64,
    pub unix_seconds: i64,
    pub command: SlowCommand,
    /// Stays empty for the clients of other nodes.
    pub sender: OnceCell<Sender>,
}

/// The commands that have kept the node busy with real work, whether or not they entered the slow
/// log.
#[derive(Clone, Default)]
pub struct HeavyCommands {
    pub slowest: Option<Rc<Entry>>,
    pub micros: u64,
}

#[derive(Default)]
pub struct SlowLog {
    /// Newest first.
    pub entries: VecDeque<Rc<Entry>>,
    /// The heavy commands of the current second.
    pub heavy: HeavyCommands,
    /// The fingerprints of commands that the leader has answered, newest first.
    expected: VecDeque<(u64, Instant, Sender)>,
    next_id: i64,
}

impl SlowLog {
    /// Records a command. If `capacity` is given, the command enters the slow log, which is
    /// truncated to that length.
    pub fn add(
        &mut self,
        command: SlowCommand,
        unix_seconds: i64,
        sender: Option<Sender>,
        capacity: Option<usize>,
    ) {
        let SlowCommand { took, steps, .. } = command;
        let sender = sender.or_else(|| self.take_expected(&command));
        let sender = sender.map_or_else(OnceCell::new, OnceCell::from);
        let entry = Rc::new(Entry { id: self.next_id, unix_seconds, command, sender });
        if steps >= HEAVY_STEPS || (steps > 0 && took >= ALWAYS_HEAVY_MICROS) {
            self.heavy.micros += took;
            self.heavy.slowest.take_if(|it| it.command.took < took);
            self.heavy.slowest.get_or_insert_with(|| Rc::clone(&entry));
        }
        if let Some(capacity) = capacity {
            self.next_id += 1;
            self.entries.push_front(entry);
            self.entries.truncate(capacity);
        }
    }

    /// Returns the entries without a sender that are at most this old.
    pub fn unattributed_entries(&self, age: Duration) -> Vec<Rc<Entry>> {
        let now = Instant::now();
        let recent = self.entries.iter().take_while(|it| now - it.command.ended <= age);
        recent.filter(|it| it.sender.get().is_none()).cloned().collect()
    }

    /// Remembers who sent a command that this node may not have applied yet.
    pub fn remember_sender(&mut self, fingerprint: u64, sender: Sender) {
        self.expected.truncate(MAX_EXPECTED - 1);
        self.expected.push_front((fingerprint, Instant::now(), sender));
    }

    fn take_expected(&mut self, command: &SlowCommand) -> Option<Sender> {
        let age = EXPECTED_TTL + Duration::from_micros(command.took);
        let mut recent = self.expected.iter().take_while(|(_, at, _)| command.ended - *at <= age);
        let place = recent.position(|(fingerprint, ..)| *fingerprint == command.fingerprint)?;
        self.expected.remove(place).map(|(.., sender)| sender)
    }
}
