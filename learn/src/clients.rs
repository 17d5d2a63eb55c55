//! The clients' requests. The state machine is one variable, `x`, and each write sets it to a new
//! number.

use std::collections::BTreeMap;

use messages::{Entry, Item, LogIndex, NodeId, Payload};
use rules::cluster::Turn;
use serde::Serialize;
use states::{Answer, Input, RequestId};

use crate::safety::{Property, Safety, is_same};

/// What has become of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    /// Not decided yet.
    Waiting,
    /// The node does not lead.
    Refused,
    /// The read has returned a value.
    Answered,
    /// The write is committed.
    Committed,
    /// Another entry was committed at its index. No client was told that this write succeeded.
    Discarded,
    /// The write was committed, and then another entry at its index.
    Lost,
}

/// A request, as the page lists it.
#[derive(Debug, Serialize)]
pub struct RequestView {
    /// Like `write x=1 on n2`.
    pub text: String,
    /// What has become of it.
    pub outcome: Outcome,
}

#[derive(Clone)]
struct Request {
    node: NodeId,
    /// Like `write x=1`, `read` or `read x=1`.
    text: String,
    state: Progress,
}

#[derive(Clone)]
enum Progress {
    /// A read that must see the log up to here.
    Reading(LogIndex),
    Appended(Entry),
    Ended(Outcome),
}

#[derive(Clone, Default)]
pub(crate) struct Clients {
    requests: BTreeMap<RequestId, Request>,
    writes: usize,
}

impl Clients {
    pub fn writes(&self) -> usize {
        self.writes
    }

    pub fn observe(&mut self, turn: &Turn, safety: &mut Safety) {
        let (node, log) = (turn.raft.replica.id, turn.raft.replica.log());
        for input in &turn.inputs {
            if let Input::Propose { id, items, .. } = input {
                let text = format!("write {}", assignment(items).unwrap_or_default());
                let state = Progress::Ended(Outcome::Refused); // until this turn's answer appends it
                self.requests.insert(*id, Request { node, text, state });
                self.writes += 1;
            } else if let Input::ReadIndex(id) = input {
                let state = Progress::Reading(LogIndex(safety.committed.len() as u64));
                self.requests.insert(*id, Request { node, text: "read".to_owned(), state });
            }
        }
        for (id, answer) in &turn.effects.answers {
            let Some(request) = self.requests.get_mut(id) else { continue };
            request.state = match (answer, &request.state) {
                (Answer::Appended(position), _) => Progress::Appended(
                    log.entry_in_memory(position.index).expect("a new entry").clone(),
                ),
                (Answer::ReadAt(index), Progress::Reading(due)) => {
                    if index < due {
                        let how =
                            format!("n{node} reads at index {index}, after {due} was committed.");
                        safety.violate(Property::LinearizableReads, how);
                    }
                    let value = (1..=index.0)
                        .rev()
                        .find_map(|at| written(log.entry_in_memory(LogIndex(at))?));
                    request.text = format!("read {}", value.as_deref().unwrap_or("no value"));
                    Progress::Ended(Outcome::Answered)
                }
                _ => Progress::Ended(Outcome::Refused),
            };
        }
    }

    /// Returns the newest requests and all lost writes, oldest first.
    pub fn view(&self, safety: &Safety, newest: usize) -> Vec<RequestView> {
        let older = self.requests.len().saturating_sub(newest);
        let all = self.requests.values().map(|request| (request, request.outcome(safety)));
        all.enumerate()
            .filter(|(place, (_, outcome))| *place >= older || *outcome == Outcome::Lost)
            .map(|(_, (Request { node, text, .. }, outcome))| RequestView {
                text: format!("{text} on n{node}"),
                outcome,
            })
            .collect()
    }
}

impl Request {
    fn outcome(&self, safety: &Safety) -> Outcome {
        match &self.state {
            Progress::Reading(_) => Outcome::Waiting,
            Progress::Ended(outcome) => *outcome,
            Progress::Appended(entry) => {
                let index = entry.position.index;
                let usurpers = safety.usurpers.get(&index).map_or(&[][..], Vec::as_slice);
                match safety.committed.get(&index).map(|(first, _)| is_same(first, entry)) {
                    None => Outcome::Waiting,
                    Some(true) if usurpers.is_empty() => Outcome::Committed,
                    Some(true) => Outcome::Lost,
                    Some(false) if usurpers.iter().any(|it| is_same(it, entry)) => {
                        Outcome::Committed
                    }
                    Some(false) => Outcome::Discarded,
                }
            }
        }
    }
}

/// Returns `x=7` for the command of `propose value=7`, and nothing for an entry that a script has
/// made up.
fn assignment(items: &[Item]) -> Option<String> {
    let command = str::from_utf8(items.first()?.command()?).ok()?;
    Some(format!("x={}", command.trim_end_matches('x').parse::<u64>().ok()?))
}

fn written(entry: &Entry) -> Option<String> {
    let Payload::Batch(items) = &entry.payload else { return None };
    assignment(items)
}

/// Returns what an entry holds, in a few letters.
pub(crate) fn label(entry: &Entry) -> String {
    match &entry.payload {
        Payload::Batch(items) => assignment(items).unwrap_or_default(),
        Payload::Members(members) if members.is_joint() => "joint".to_owned(),
        Payload::Members(_) | Payload::Roles(_) => "config".to_owned(),
        Payload::NoOp | Payload::RaiseLevel(_) | Payload::WallClock(_) | Payload::Fence { .. } => {
            "no-op".to_owned()
        }
    }
}

/// Returns words like `entry 2@1 (x=1)`.
pub(crate) fn describe(entry: &Entry) -> String {
    match label(entry).as_str() {
        "" => format!("entry {}", entry.position),
        label => format!("entry {} ({label})", entry.position),
    }
}
