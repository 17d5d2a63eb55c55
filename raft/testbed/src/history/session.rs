//! A client whose commands take effect at most once, even if connections break: each has a number
//! in a session, and the next number is used only when the outcome of the last is known. The client
//! sends to random nodes, and checks the guarantees of sessions: a command that was answered keeps
//! its reply, and one that was reported as not applied is never applied.

use std::collections::BTreeMap;
use std::io;
use std::slice;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use client::{CallError, Client, Reply};
use linearizability::kv::{Bytes, Command};
use rand::RngExt;

use super::connection::{ReplyKind, classify};
use super::{CommandOutcome, History};

/// Time to wait after a failed connection or a temporary error.
const PAUSE: Duration = Duration::from_millis(10);
/// One in this many answered commands is sent again, to compare the replies.
const AGAIN: u32 = 16;

/// The outcome of a numbered command, as the cluster reports it.
#[derive(Debug, PartialEq, Eq)]
enum Fate {
    /// The command was applied, with this reply.
    Applied(Reply),
    /// The command was not applied, and its number is refused from now on.
    Closed,
    /// The cluster no longer remembers the number.
    Forgotten,
}

/// A session, with connections to all nodes.
#[derive(Debug)]
pub struct Session<'a> {
    history: &'a Arc<History>,
    process: u64,
    addresses: &'a [String],
    connections: Vec<Option<Client>>,
    timeout: Duration,
    stopping: &'a AtomicBool,
    id: String,
    number: u64,
    /// Commands that were reported as not applied, with their numbers.
    closed: Vec<(u64, Vec<Bytes>)>,
    counts: BTreeMap<String, u64>,
}

impl Session<'_> {
    /// Prepares a session, which is opened with its first command. Once `stopping` is set, it gives
    /// up when a node cannot be reached.
    pub fn new<'a>(
        history: &'a Arc<History>,
        addresses: &'a [String],
        timeout: Duration,
        stopping: &'a AtomicBool,
    ) -> Session<'a> {
        Session {
            history,
            process: history.processes.fetch_add(1, Ordering::Relaxed),
            addresses,
            connections: addresses.iter().map(|_| None).collect(),
            timeout,
            stopping,
            id: String::new(),
            number: 0,
            closed: Vec::new(),
            counts: BTreeMap::new(),
        }
    }

    /// Sends a command. Its outcome is unknown only if `stopping` was set meanwhile, or if the
    /// cluster has forgotten the number, which is counted as wrong.
    pub fn send(&mut self, command: &Command) -> CommandOutcome {
        let noted = self.history.ask(self.process, slice::from_ref(command)).start;
        let words = command.arguments();
        match self.resolve(&words) {
            Some(Fate::Applied(reply)) => {
                if let ReplyKind::Answer(answer) = classify(&reply) {
                    self.history.answer(noted, answer);
                }
                if rand::rng().random_range(0..AGAIN) == 0 {
                    self.repeat(&words, &reply);
                }
                CommandOutcome::Answered(reply)
            }
            Some(Fate::Closed) => {
                self.history.forget(noted);
                self.closed.push((self.number, words));
                CommandOutcome::Refused("not applied".to_owned())
            }
            Some(Fate::Forgotten) => {
                self.count(&format!("wrong: number {} is forgotten, and is the last", self.number));
                CommandOutcome::Unknown("no answer".to_owned())
            }
            None => CommandOutcome::Unknown("no answer".to_owned()),
        }
    }

    /// Sends the commands again that were reported as not applied, which must be refused. Returns
    /// how often each event occurred: `lost` connections, `repeated` commands, errors by their
    /// first word, and violations, which begin with `wrong: `.
    pub fn end(mut self) -> BTreeMap<String, u64> {
        for (number, words) in std::mem::take(&mut self.closed) {
            let fate = self.send_until(&self.numbered("RAFT.DO", number, &words));
            if let Some(Fate::Applied(reply)) = fate {
                self.count(&format!("wrong: number {number} was not applied, and is: {reply:?}"));
            }
        }
        self.counts
    }

    fn count(&mut self, word: &str) {
        *self.counts.entry(word.to_owned()).or_default() += 1;
    }

    fn numbered(&self, name: &str, number: u64, words: &[Bytes]) -> Vec<Bytes> {
        let number = number.to_string();
        let numbered = [name, &self.id, &number].map(|word| word.as_bytes().to_vec());
        numbered.into_iter().chain(words.iter().cloned()).collect()
    }

    /// Sends a command with the next number, and repeats it after errors that allow it. If the
    /// connection breaks, asks for the outcome instead. Returns `None` if `stopping` was set.
    fn resolve(&mut self, words: &[Bytes]) -> Option<Fate> {
        while self.id.is_empty() {
            match self.call(&[b"RAFT.SESSION".to_vec(), b"OPEN".to_vec()]) {
                Some(Reply::Integer(id)) => self.id = id.to_string(),
                Some(reply) => drop(self.read(reply)),
                None if self.stopping.load(Ordering::Relaxed) => return None,
                None => {}
            }
        }
        self.number += 1;
        let numbered = self.numbered("RAFT.DO", self.number, words);
        while !self.stopping.load(Ordering::Relaxed) {
            let Some(reply) = self.call(&numbered) else {
                self.count("lost");
                return self.send_until(&self.numbered("RAFT.OUTCOME", self.number, &[]));
            };
            if let Some(fate) = self.read(reply) {
                return Some(fate);
            }
        }
        None
    }

    /// Sends the last command again, to any node: the reply must be the same.
    fn repeat(&mut self, words: &[Bytes], reply: &Reply) {
        self.count("repeated");
        let number = self.number;
        match self.send_until(&self.numbered("RAFT.DO", number, words)) {
            Some(Fate::Applied(again)) if again == *reply => {}
            Some(other) => {
                self.count(&format!(
                    "wrong: number {number} was answered {reply:?}, then {other:?}"
                ));
            }
            None => {}
        }
    }

    /// Sends a command to random nodes until the outcome is known. Returns `None` if `stopping` is
    /// set and a node does not answer.
    fn send_until(&mut self, words: &[Bytes]) -> Option<Fate> {
        // Does not end as soon as `stopping` is set: the nodes run for longer than the clients, so
        // the outcome can still be found out.
        loop {
            match self.call(words) {
                Some(reply) => {
                    if let Some(fate) = self.read(reply) {
                        return Some(fate);
                    }
                }
                None if self.stopping.load(Ordering::Relaxed) => return None,
                None => {}
            }
        }
    }

    /// Interprets a reply. Returns `None` if the outcome is not known yet.
    fn read(&mut self, reply: Reply) -> Option<Fate> {
        match reply {
            Reply::Array(words) => match &words[..] {
                [Reply::Status(word), answer] if word == "applied" => {
                    Some(Fate::Applied(answer.clone()))
                }
                [Reply::Status(word)] if word == "not-applied" => Some(Fate::Closed),
                [Reply::Status(word)] if word == "unknown" => Some(Fate::Forgotten),
                other => {
                    self.count(&format!("wrong: RAFT.OUTCOME was answered by {other:?}"));
                    Some(Fate::Forgotten)
                }
            },
            Reply::Error(error) if error.contains(" is closed") => Some(Fate::Closed),
            Reply::Error(error) if error.contains("may have been applied before") => {
                Some(Fate::Forgotten)
            }
            Reply::Error(error) => {
                match error.split(' ').next() {
                    Some(word @ ("UNCERTAIN" | "CLUSTERDOWN" | "LOADING" | "TRYAGAIN")) => {
                        self.count(word);
                    }
                    _ => self.count(&format!("wrong: {error}")),
                }
                thread::sleep(PAUSE);
                None
            }
            reply => Some(Fate::Applied(reply)),
        }
    }

    /// Sends a command to a random node. Returns `None` if the connection breaks, or if `stopping`
    /// is set and the node cannot be reached.
    fn call(&mut self, words: &[Bytes]) -> Option<Reply> {
        loop {
            let node = rand::rng().random_range(0..self.addresses.len());
            let open = self.connections[node].take();
            let open: io::Result<Client> =
                open.map_or_else(|| Client::connect(&self.addresses[node], self.timeout), Ok);
            let Ok(mut open) = open else {
                thread::sleep(PAUSE);
                if self.stopping.load(Ordering::Relaxed) {
                    return None;
                }
                continue;
            };
            match open.call(words) {
                Ok(reply) => {
                    self.connections[node] = Some(open);
                    return Some(reply);
                }
                Err(CallError::NotSent(_)) => {}
                Err(CallError::Unknown(_)) => return None,
            }
        }
    }
}
