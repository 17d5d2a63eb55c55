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
pub(super) struct Share {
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

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use messages::Term;
    use states::Time;

    use super::*;

    fn batch(arrived: u64) -> Batch {
        let operations = vec![Operation::Command(Bytes::new())];
        Batch { arrived: Time(arrived), operations, stale: None }
    }

    #[test]
    fn a_command_joins_only_a_shared_batch_with_room_of_its_term_and_time() {
        let [first, second] = [1, 2].map(|term| Placement::InTerm(Term(term)));
        let mut letters = vec![(batch(0), first, Recipient::One(oneshot::channel().0))];
        let others = [(0, second), (10_000, second), (10_001, second)];
        for (arrived, placement) in [(0, first); 65].into_iter().chain(others) {
            Share::add(&mut letters, batch(arrived), placement);
        }
        let sizes = Vec::from_iter(letters.iter().map(|(batch, ..)| batch.operations.len()));
        assert_eq!(sizes, [1, 64, 1, 2, 1]);
    }

    #[tokio::test]
    async fn a_failure_reaches_all_who_still_wait_and_a_lost_batch_is_uncertain() {
        for sent in [Some(Outcome::Busy), None] {
            let mut letters = Vec::new();
            drop(Share::add(&mut letters, batch(0), Placement::Anywhere));
            let shares = [0, 0].map(|at| Share::add(&mut letters, batch(at), Placement::Anywhere));
            match sent.clone() {
                Some(outcome) => letters.remove(0).2.send(outcome),
                None => letters.clear(),
            }
            let expected = sent.unwrap_or(Outcome::Uncertain { position: None });
            for share in shares {
                assert_eq!(share.outcome().await, expected);
            }
        }
    }
}
