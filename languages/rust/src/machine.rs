//! The machine `strings-1`: strings and counters. `languages/raft.proto` has its rules, and
//! `languages/machine.txt` what it does, line by line.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use prost::Message;
use servers::machine::{Applied, Chunks, StateMachine, Unreadable};
use sha2::{Digest, Sha256};

use crate::digests::Digests;
use crate::proto::command::Operation;
use crate::proto::reply::Result::{Absent, Done, Number, Value};
use crate::proto::{Client, Command, Error, Pair, Reply, Snapshot, reply};

const LONGEST_KEY: usize = 1_024;
const LONGEST_VALUE: usize = 65_536;
const MOST_BYTES: usize = 33_554_432;
/// Number of bytes that each key counts more, so that a snapshot with many short ones fits into a
/// message.
const KEY_COST: usize = 16;
const MOST_CLIENTS: usize = 1_000;
/// Number of pairs or clients in one chunk of a snapshot.
const CHUNK: usize = 256;

/// The strings, and what is remembered of their clients.
pub struct Strings {
    pairs: BTreeMap<Bytes, Bytes>,
    /// Size of all pairs, in bytes, as it counts towards the limit.
    bytes: usize,
    digest: u64,
    clients: Clients,
    digests: Digests,
}

/// The last command of each client.
#[derive(Default)]
struct Clients {
    last: HashMap<u64, Last>,
    /// The clients by the time of their last command, the oldest first.
    order: BTreeMap<u64, u64>,
    executed: u64,
}

struct Last {
    number: u64,
    reply: Reply,
    /// The client's place in `Clients::order`.
    place: u64,
}

impl Strings {
    /// Creates a machine without keys. `digests` learns the digest after every thousandth entry.
    pub fn new(digests: Digests) -> Strings {
        let clients = Clients::default();
        Strings { pairs: BTreeMap::new(), bytes: 0, digest: 0, clients, digests }
    }

    /// Executes a command, unless its client has sent it before.
    pub fn execute(&mut self, command: &Command) -> Reply {
        let Command { client, number, operation } = command;
        let operation =
            operation.as_ref().expect("a node refuses operations that it does not know");
        if *client == 0 {
            return self.run(operation);
        }
        match self.clients.last.get(client) {
            Some(last) if last.number == *number => return last.reply.clone(),
            Some(last) if last.number > *number => return error(Error::Old),
            Some(_) | None => {}
        }
        let reply = self.run(operation);
        self.clients.remember(*client, *number, reply.clone());
        reply
    }

    /// Returns the value of a key.
    pub fn value(&self, key: &[u8]) -> Option<&Bytes> {
        self.pairs.get(key)
    }

    /// Returns the last command of a client, with its reply.
    pub fn last(&self, client: u64) -> Option<Client> {
        let Last { number, reply, .. } = self.clients.last.get(&client)?;
        Some(Client { client, number: *number, reply: Some(reply.clone()) })
    }

    fn run(&mut self, operation: &Operation) -> Reply {
        let done =
            match operation {
                Operation::Set(set) => self.put(&set.key, set.value.clone(), Done(true)),
                Operation::Delete(delete) => Ok(Number(i64::from(self.remove(&delete.key)))),
                Operation::Increment(increment) => self.increment(&increment.key, increment.by),
                Operation::Append(append) => {
                    let old = self.pairs.get(&append.key).map_or(&[][..], |value| value);
                    let value = [old, &append.value].concat();
                    let length = value.len() as i64;
                    self.put(&append.key, value.into(), Number(length))
                }
                Operation::CompareAndSet(swap) => check(&swap.key, &swap.value).and_then(|()| {
                    match self.pairs.get(&swap.key) == swap.expected.as_ref() {
                        true => self.put(&swap.key, swap.value.clone(), Number(1)),
                        false => Ok(Number(0)),
                    }
                }),
            };
        done.map_or_else(error, |result| Reply { result: Some(result) })
    }

    fn increment(&mut self, key: &Bytes, by: i64) -> Result<reply::Result, Error> {
        check(key, &[])?;
        let number = match self.pairs.get(key) {
            Some(value) => parse(value).ok_or(Error::NotANumber)?,
            None => 0,
        };
        let sum = number.checked_add(by).ok_or(Error::Overflow)?;
        self.put(key, sum.to_string().into(), Number(sum))
    }

    fn put(
        &mut self,
        key: &Bytes,
        value: Bytes,
        result: reply::Result,
    ) -> Result<reply::Result, Error> {
        check(key, &value)?;
        let old = self.pairs.get(key).map_or(0, |old| size(key, old));
        if self.bytes - old + size(key, &value) > MOST_BYTES {
            return Err(Error::Full);
        }
        self.remove(key);
        self.digest = self.digest.wrapping_add(hash(key, &value));
        self.bytes += size(key, &value);
        self.pairs.insert(key.clone(), value);
        Ok(result)
    }

    fn remove(&mut self, key: &Bytes) -> bool {
        let Some(value) = self.pairs.remove(key) else { return false };
        self.digest = self.digest.wrapping_sub(hash(key, &value));
        self.bytes -= size(key, &value);
        true
    }
}

impl Clients {
    fn remember(&mut self, client: u64, number: u64, reply: Reply) {
        self.executed += 1;
        let last = Last { number, reply, place: self.executed };
        if let Some(before) = self.last.insert(client, last) {
            self.order.remove(&before.place);
        }
        self.order.insert(self.executed, client);
        if self.last.len() > MOST_CLIENTS
            && let Some((_, idle)) = self.order.pop_first()
        {
            self.last.remove(&idle);
        }
    }
}

impl StateMachine for Strings {
    fn apply(&mut self, _: Applied, command: &[u8], reply: &mut Vec<u8>) {
        let command = Command::decode(command).expect("a node only appends commands");
        self.execute(&command).encode(reply).expect("a vector grows");
        self.digests.set_latest(self.digest);
    }

    fn advance(&mut self, at: Applied) {
        self.digests.note(at.index.0 - 1, self.digest);
    }

    fn query(&self, key: &[u8], reply: &mut Vec<u8>) {
        let value = self.pairs.get(key).cloned();
        let result = Some(value.map_or(Absent(true), Value));
        Reply { result }.encode(reply).expect("a vector grows");
    }

    fn fresh(&self) -> Strings {
        Strings::new(self.digests.clone())
    }

    fn snapshot(&mut self) -> Box<dyn Chunks> {
        let pair = |(key, value): (&Bytes, &Bytes)| Pair { key: key.clone(), value: value.clone() };
        let clients = self.clients.order.values().filter_map(|client| self.last(*client)).collect();
        Box::new(Copied { pairs: self.pairs.iter().map(pair).collect(), clients })
    }

    fn restore(&mut self, chunk: &[u8]) -> Result<(), Unreadable> {
        let chunk = Snapshot::decode(chunk).map_err(|_| Unreadable("strings and clients"))?;
        for Pair { key, value } in chunk.pairs {
            self.put(&key, value, Done(true))
                .map_err(|_| Unreadable("strings within the limits"))?;
        }
        for Client { client, number, reply } in chunk.clients {
            self.clients.remember(client, number, reply.unwrap_or_default());
        }
        self.digests.set_latest(self.digest);
        Ok(())
    }

    fn digest(&self) -> u64 {
        self.digest
    }
}

/// The state at one moment. Its chunks, one after the other, are the protocol's snapshot.
struct Copied {
    pairs: Vec<Pair>,
    clients: Vec<Client>,
}

impl Chunks for Copied {
    fn next(&mut self) -> Option<Vec<u8>> {
        let pairs = self.pairs.split_off(self.pairs.len().saturating_sub(CHUNK));
        let clients = match pairs.is_empty() {
            true => self.clients.drain(..CHUNK.min(self.clients.len())).collect(),
            false => Vec::new(),
        };
        let chunk = Snapshot { pairs, clients, ..Snapshot::default() };
        (chunk != Snapshot::default()).then(|| chunk.encode_to_vec())
    }
}

fn error(error: Error) -> Reply {
    Reply { result: Some(reply::Result::Error(error.into())) }
}

fn check(key: &[u8], value: &[u8]) -> Result<(), Error> {
    match (key.len(), value.len()) {
        (1..=LONGEST_KEY, ..=LONGEST_VALUE) => Ok(()),
        (1..=LONGEST_KEY, _) => Err(Error::Value),
        _ => Err(Error::Key),
    }
}

fn size(key: &[u8], value: &[u8]) -> usize {
    key.len() + KEY_COST + value.len()
}

/// Parses a number as [`Strings::increment`] writes it.
fn parse(value: &[u8]) -> Option<i64> {
    let text = str::from_utf8(value).ok()?;
    text.parse().ok().filter(|number: &i64| number.to_string() == text)
}

fn hash(key: &[u8], value: &[u8]) -> u64 {
    let length = (key.len() as u32).to_be_bytes();
    let hash = Sha256::new().chain_update(length).chain_update(key).chain_update(value).finalize();
    u64::from_be_bytes(*hash.first_chunk().expect("32 bytes"))
}
