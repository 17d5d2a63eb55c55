//! Lets commands that wait in the mailbox together share a log entry, since much of the cost of a
//! small write is per entry. Must never delay a command to wait for others.

use messages::Operation;
use states::Micros;
use tokio::sync::{oneshot, watch};

use crate::group::api::{Batch, Outcome};
use crate::group::requests::pending::Placement;
use crate::node::mailbox::Letter;

/// Maximum number of commands in a shared entry.
const MAX_COMMANDS: usize = 64;
/// A larger command gets its own entry, so that a shared one stays far below all size limits.
const MAX_COMMAND_BYTES: usize = 1024;
/// A batch has one timeout, so its commands must have arrived at about the same time.
const MAX_SPREAD: Micros = Micros(10_000);

/// The channel for the outcome of a batch.
#[derive(Debug)]
pub enum Recipient {
    /// The caller of the whole batch.
    One(oneshot::Sender<Outcome>),
    /// A caller for each command.
    Each(watch::Sender<Option<Outcome>>),
}

impl Recipient {
    /// Sends the outcome to those who still wait.
    pub fn send(self, outcome: Outcome) {
        match self {
            Recipient::One(sender) => drop(sender.send(outcome)),
            Recipient::Each(sender) => drop(sender.send(Some(outcome))),
        }
    }
}

/// One command's part in a shared batch.
pub struct Share {
    outcome: watch::Receiver<Option<Outcome>>,
    offset: usize,
}

impl Share {
    pub fn is_possible(batch: &Batch) -> bool {
        matches!(&batch.operations[..], [Operation::Command(it)] if it.len() <= MAX_COMMAND_BYTES)
    }

    /// Adds the batch's only command to the last letter, or else begins a new one.
    pub fn add(letters: &mut Vec<Letter>, batch: Batch, placement: Placement) -> Share {
        if let Some((last, last_placement, Recipient::Each(sender))) = letters.last_mut()
            && *last_placement == placement
            && last.operations.len() < MAX_COMMANDS
            && batch.arrived <= last.arrived + MAX_SPREAD
        {
            let offset = last.operations.len();
            last.operations.extend(batch.operations);
            return Share { outcome: sender.subscribe(), offset };
        }
        let (sender, outcome) = watch::channel(None);
        letters.push((batch, placement, Recipient::Each(sender)));
        Share { outcome, offset: 0 }
    }

    pub async fn outcome(mut self) -> Outcome {
        let _ = self.outcome.changed().await; // fails if the server ends without a reply
        match &*self.outcome.borrow() {
            Some(Outcome::Done { replies, position }) => {
                Outcome::Done { replies: vec![replies[self.offset].clone()], position: *position }
            }
            Some(failure) => failure.clone(),
            None => Outcome::Uncertain { position: None },
        }
    }
}
