//! The cluster that most tests of a server use: its state machine, and the batches that its nodes
//! forward to the leader.

use std::cell::Cell;
use std::collections::BTreeSet;

use bytes::Bytes;
use messages::{
    Content, Forward, ForwardOutcome, ForwardReply, LogIndex, LogTime, Operation, Term,
};
use servers::group::health::verdict::{ClusterVerdict, Situation};
use servers::machine::hooks::Hosting;
use servers::machine::{Applied, Chunks, StateMachine, Unreadable, one_chunk};
use unit_tests::driver::Cluster;

pub type Bench = Cluster<History>;

/// Records all commands. The reply to a command contains its number, the reply to a query the
/// number of commands so far. The command `alarm 500` is due 500 ms later; due alarms are removed,
/// two by each entry. The query `alarms` returns how many are left.
#[derive(Default)]
pub struct History {
    pub commands: Vec<String>,
    alarms: BTreeSet<(LogTime, usize)>,
    /// It was told that it has replaced another state machine.
    pub is_installed: Cell<bool>,
}

impl StateMachine for History {
    fn apply(&mut self, at: Applied, command: &[u8], reply: &mut Vec<u8>) {
        let text = String::from_utf8(command.to_vec()).unwrap();
        if let Some(millis) = text.strip_prefix("alarm ") {
            let due = at.time.0 + millis.parse::<u64>().unwrap() * 1_000;
            self.alarms.insert((LogTime(due), self.commands.len()));
        }
        self.commands.push(text);
        reply.extend_from_slice(command);
        reply.extend_from_slice(format!("#{}", self.commands.len()).as_bytes());
    }

    fn query(&self, query: &[u8], reply: &mut Vec<u8>) {
        let count = if query == b"alarms" { self.alarms.len() } else { self.commands.len() };
        reply.extend_from_slice(query);
        reply.extend_from_slice(format!("={count}").as_bytes());
    }

    fn advance(&mut self, at: Applied) {
        for _ in 0..2 {
            if self.next_due().is_some_and(|due| due <= at.time) {
                self.alarms.pop_first();
            }
        }
    }

    fn next_due(&self) -> Option<LogTime> {
        self.alarms.first().map(|(due, _)| *due)
    }

    fn is_due(&self, query: &[u8], now: LogTime) -> bool {
        query == b"alarms" && self.next_due().is_some_and(|due| due <= now)
    }

    fn fresh(&self) -> History {
        History::default()
    }

    fn snapshot(&mut self) -> Box<dyn Chunks> {
        one_chunk(self.commands.join("\n").into_bytes())
    }

    fn restore(&mut self, chunk: &[u8]) -> Result<(), Unreadable> {
        let text = std::str::from_utf8(chunk).map_err(|_| Unreadable("text"))?;
        self.commands = text.lines().map(str::to_owned).collect();
        Ok(())
    }

    fn digest(&self) -> u64 {
        self.commands.len() as u64
    }

    fn hosting(&self) -> &dyn Hosting {
        self
    }
}

impl Hosting for History {
    fn on_installed(&self) {
        self.is_installed.set(true);
    }
}

/// Returns the verdict of a leader, without what its warnings would add over time.
pub fn verdict_of(bench: &Bench, leader: u64) -> ClusterVerdict {
    let server = bench.server(leader);
    Situation::of(&server.status(), server.evidence()).expect("a leader").verdict()
}

pub fn command(text: &str) -> Operation {
    Operation::Command(Bytes::copy_from_slice(text.as_bytes()))
}

pub fn query(text: &str) -> Operation {
    Operation::Query(Bytes::copy_from_slice(text.as_bytes()))
}

/// A batch as another node forwards it.
pub fn forward(number: u64, leader_term: Term, operations: Vec<Operation>) -> Content {
    Content::Forward(Forward {
        request_id: number,
        leader_term,
        operations,
        first_attempt_request_id: number,
        accepts_reply_in_parts: true,
        batch_number: number,
        lowest_pending_batch: 0,
        directory_generation: LogIndex(0),
        revoked_below: 0,
    })
}

pub fn reply(number: u64, outcome: ForwardOutcome) -> Content {
    Content::ForwardReply(ForwardReply { request_id: number, outcome })
}

pub fn every_forward(content: &Content) -> bool {
    matches!(content, Content::Forward(_))
}

/// A filter that selects only the next forwarded batch.
pub fn next_forward() -> impl FnMut(&Content) -> bool {
    let mut is_next = true;
    move |content| every_forward(content) && std::mem::take(&mut is_next)
}

/// The batches that were forwarded, copies included.
pub fn forwards(bench: &Bench) -> Vec<Forward> {
    let forward =
        |it: &Content| if let Content::Forward(it) = it { Some(it.clone()) } else { None };
    bench.sent().iter().filter_map(forward).collect()
}

pub fn last_forward(bench: &Bench) -> Forward {
    forwards(bench).pop().expect("a batch was forwarded")
}

/// Number and outcome of each reply to a forwarded batch.
pub fn forward_replies(bench: &Bench) -> Vec<(u64, ForwardOutcome)> {
    let reply = |content: &Content| match content {
        Content::ForwardReply(reply) => Some((reply.request_id, reply.outcome.clone())),
        _ => None,
    };
    bench.sent().iter().filter_map(reply).collect()
}
