//! Checks each node after every turn: values such as its term may only grow, and its queues must
//! stay within their limits. The checker keeps the previous values itself.

use std::collections::VecDeque;

use messages::{Entry, LogIndex, LogPosition, NodeId, Payload, Term};
use servers::group::status::QueueLengths;
use states::{Config, Log, Role};

use crate::checks::Violation;

/// A node after one of its turns.
#[derive(Clone, Copy, Debug)]
pub struct View<'a> {
    /// The node.
    pub id: NodeId,
    /// Returns how often the node was started.
    pub run: u32,
    /// Its role.
    pub role: Role,
    /// Its term.
    pub term: Term,
    /// Its log, in memory.
    pub log: &'a Log,
    /// How far it believes its log to be committed.
    pub commit: LogIndex,
    /// How far it has applied its log.
    pub applied: LogIndex,
}

impl View<'_> {
    /// Whether it leads.
    pub fn is_leader(&self) -> bool {
        self.role == Role::Leader
    }
}

/// The state that one node has shown in its present run.
#[derive(Debug, Default)]
pub struct NodeChecker {
    run: u32,
    term: Term,
    commit: LogIndex,
    applied: LogIndex,
    office: Option<Office>,
}

/// A node's leadership in one term.
#[derive(Debug)]
struct Office {
    term: Term,
    /// The end of its log after its last turn.
    last: LogPosition,
    /// Entries that are not committed, or not durable on the node, with their bytes. They are kept
    /// here since the log may forget entries in the turn in which they become both.
    unsettled: VecDeque<(LogIndex, usize)>,
    /// Bytes of the unsettled entries.
    open: usize,
}

impl NodeChecker {
    /// Term, commit index and applied index never fall while a node runs.
    pub fn on_turn(&mut self, view: &View) -> Result<(), Violation> {
        if self.run != view.run {
            *self = NodeChecker { run: view.run, ..NodeChecker::default() };
        }
        let before = (self.term, self.commit, self.applied);
        let now = (view.term, view.commit, view.applied);
        if now.0 < before.0 || now.1 < before.1 || now.2 < before.2 || now.2 > now.1 {
            return Err(format!(
                "never falls: {} went from {before:?} to {now:?} (term, commit index, applied)",
                view.id
            ));
        }
        (self.term, self.commit, self.applied) = now;
        Ok(())
    }

    /// Whether it already led this term after its last turn.
    pub fn has_led(&self, view: &View) -> bool {
        self.run == view.run && self.office.as_ref().is_some_and(|office| office.term == view.term)
    }

    /// Leader Append-Only: "a leader never overwrites or deletes entries in its log; it only
    /// appends new entries" (Figure 3). Also checks that a leader takes no proposals beyond its
    /// limit. `written` are the entries that it gave to its disk in this turn.
    pub fn on_leader<'a>(
        &mut self,
        view: &View,
        written: impl Iterator<Item = &'a Entry>,
        config: &Config,
    ) -> Result<(), Violation> {
        if !view.is_leader() {
            self.office = None;
            return Ok(());
        }
        let settled = view.commit.min(view.log.durable_index()).max(view.log.last_evicted().index);
        if !self.has_led(view) {
            let unsettled: VecDeque<_> =
                view.log.entries_within_bytes(settled.next(), usize::MAX).map(sized).collect();
            let open = unsettled.iter().map(|(_, size)| size).sum();
            let (term, last) = (view.term, view.log.last());
            self.office = Some(Office { term, last, unsettled, open });
            return Ok(());
        }
        let office = self.office.as_mut().expect("it leads");
        let kept = view.log.term_at(office.last.index) == Some(office.last.term);
        if view.log.last().index < office.last.index || !kept {
            return Err(format!("leader append-only: {} lost {}", view.id, office.last));
        }
        for entry in written {
            if entry.position.index <= office.last.index {
                let position = entry.position;
                return Err(format!("leader append-only: {} wrote {position} again", view.id));
            }
            // These are appended at the end of a turn, when what it has committed counts no more.
            let is_late = matches!(
                entry.payload,
                Payload::Members(_) | Payload::Roles(_) | Payload::NoOp | Payload::Fence { .. }
            );
            let bytes = office.open + entry.payload.size();
            if office.open > 0 && bytes > config.uncommitted_bytes && !is_late {
                return Err(format!(
                    "bounds: {} has {} uncommitted bytes and takes {}",
                    view.id, office.open, entry.position
                ));
            }
            office.open += entry.size();
            office.unsettled.push_back(sized(entry));
        }
        while let Some((_, size)) = office.unsettled.pop_front_if(|(index, _)| *index <= settled) {
            office.open -= size;
        }
        office.last = view.log.last();
        Ok(())
    }
}

fn sized(entry: &Entry) -> (LogIndex, usize) {
    (entry.position.index, entry.size())
}

/// Checks that what waits in a node is limited, and belongs to a request that waits.
pub fn check_load(
    id: NodeId,
    load: &QueueLengths,
    limit: usize,
    (clients, present): (usize, usize),
) -> Result<(), Violation> {
    if load.request_bytes > limit && load.requests > 1 + load.read_index_requests {
        let (bytes, requests) = (load.request_bytes, load.requests);
        return Err(format!("bounds: {bytes} bytes of {requests} requests wait at {id}"));
    }
    if load.proposals + load.reads + load.reads_awaiting_no_op + load.forwarded_batches
        > load.requests
        || clients > present
    {
        return Err(format!("bounds: at {id} something waits for nobody: {load:?}, {clients}"));
    }
    Ok(())
}

/// Checks that the appends in flight to a follower are limited.
pub fn check_in_flight(
    id: NodeId,
    (messages, bytes): (usize, usize),
    largest: usize,
    config: &Config,
) -> Result<(), Violation> {
    let most = config.window_bytes + config.append_bytes.max(largest);
    if messages > config.window_messages.max(1) || bytes > most {
        return Err(format!("bounds: {id} has {messages} appends of {bytes} bytes in flight"));
    }
    Ok(())
}
