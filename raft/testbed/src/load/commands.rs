//! Generates the next command. Must never generate one whose reply cannot be checked.
//!
//! Keys come in groups of three: a counter, and two strings that commands on several keys use
//! together. No value is generated twice, so that a read shows which write it saw. After a number
//! of operations, clients go on to other keys, because the time to check a key grows with its
//! history.

use linearizability::kv::{Bytes, Command};
use rand::RngExt;
use rand::rngs::StdRng;

/// The commands to choose from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mix {
    /// `INCR`, and on average one `GET` in four commands.
    Counts,
    /// `INCR` only, so that no two replies for the same key are equal.
    Increments,
    /// `SET` of one string in each group.
    Writes,
    /// All commands that can be checked.
    Everything,
}

/// The keys that commands use.
#[derive(Clone, Debug)]
pub struct Keys {
    /// Prefix of all keys.
    pub prefix: String,
    /// Number of groups of keys in use at a time, at least 1.
    pub groups: usize,
    /// Number of operations, of all clients together, after which other keys are used; at least 1.
    pub fresh_after: u64,
}

impl Keys {
    /// Returns the prefix of a generation of keys.
    pub fn generation(&self, number: u64) -> String {
        format!("{}:{number}:", self.prefix)
    }

    /// Returns a write to each key that [`Mix::Writes`] uses in the first generation, so that all
    /// of them exist.
    pub fn fill(&self) -> Vec<Command> {
        let set = |group| Command::Set(self.key(0, group, "a"), format!("0.{group};").into_bytes());
        (0..self.groups).map(set).collect()
    }

    fn key(&self, generation: u64, group: usize, kind: &str) -> Bytes {
        format!("{}{group}:{kind}", self.generation(generation)).into_bytes()
    }
}

/// Generates the commands of one client.
#[derive(Debug)]
pub struct CommandGenerator {
    client: usize,
    values: u64,
}

impl CommandGenerator {
    /// Creates the source of commands for the client with this number.
    pub fn new(client: usize) -> CommandGenerator {
        CommandGenerator { client, values: 0 }
    }

    /// Generates the next command, on keys of this generation.
    pub fn next_command(
        &mut self,
        random: &mut StdRng,
        mix: Mix,
        keys: &Keys,
        generation: u64,
    ) -> Command {
        let group = random.random_range(0..keys.groups);
        let key = |kind| keys.key(generation, group, kind);
        let counter = key("count");
        match mix {
            Mix::Counts if random.random_range(0..4) == 0 => Command::Get(counter),
            Mix::Counts | Mix::Increments => Command::Incr(counter),
            Mix::Writes => Command::Set(key("a"), self.value()),
            Mix::Everything if random.random_range(0..4) == 0 => count(random, counter),
            Mix::Everything => self.write_and_read(random, [key("a"), key("b")]),
        }
    }

    fn write_and_read(&mut self, random: &mut StdRng, keys: [Bytes; 2]) -> Command {
        let [a, b] = keys.clone();
        let one = keys[random.random_range(0..2)].clone();
        match random.random_range(0..24) {
            0..6 => Command::Get(one),
            6..11 => Command::Set(one, self.value()),
            11 => Command::SetNx(one, self.value()),
            12 => Command::GetSet(one, self.value()),
            13 => Command::GetDel(one),
            14 => Command::Append(one, self.value()),
            15 => Command::Strlen(one),
            16 => Command::Del(vec![one]),
            17 => Command::Del(vec![a, b]),
            18 => Command::Exists(vec![a, b]),
            19 => Command::MSetNx(vec![(a, self.value()), (b, self.value())]),
            20 => Command::MSet(vec![(a, self.value()), (b, self.value())]),
            21 => Command::Incr(one), // mostly an error, which is checked too
            _ => Command::MGet(vec![a, b]),
        }
    }

    fn value(&mut self) -> Bytes {
        self.values += 1;
        format!("{}.{};", self.client + 1, self.values).into_bytes()
    }
}

fn count(random: &mut StdRng, counter: Bytes) -> Command {
    match random.random_range(0..8) {
        0..3 => Command::Incr(counter),
        3 | 4 => Command::IncrBy(counter, random.random_range(-5..=5)),
        5 => Command::Del(vec![counter]),
        _ => Command::Get(counter),
    }
}
