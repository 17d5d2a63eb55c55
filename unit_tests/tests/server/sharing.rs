//! Requests of several callers that share one batch.

use bytes::Bytes;
use messages::{Operation, Term};
use servers::group::api::{Batch, Outcome};
use servers::group::requests::pending::Placement;
use servers::node::mailbox::QueuedBatch;
use servers::node::request_batching::{self, Caller, Recipient};
use states::{Micros, Time};
use tokio::sync::oneshot::{self, Receiver};

fn command(arrived: u64) -> Batch {
    let operations = vec![Operation::Command(Bytes::new())];
    Batch { arrived: Time(arrived), operations, stale: None }
}

fn query(stale: Option<Micros>) -> Batch {
    Batch { arrived: Time(0), operations: vec![Operation::Query(Bytes::new())], stale }
}

fn add(letters: &mut Vec<QueuedBatch>, batch: Batch, placement: Placement) -> Receiver<Outcome> {
    let (sender, outcome) = oneshot::channel();
    request_batching::add(letters, batch, placement, Caller { sender, hang_up: None });
    outcome
}

fn sizes(letters: &[QueuedBatch]) -> Vec<usize> {
    letters.iter().map(|(batch, ..)| batch.operations.len()).collect()
}

#[test]
fn a_command_joins_only_a_shared_batch_with_room_of_its_term_and_time() {
    let [first, second] = [1, 2].map(|term| Placement::InTerm(Term(term)));
    let mut letters = vec![(
        command(0),
        first,
        Recipient::One(Caller { sender: oneshot::channel().0, hang_up: None }),
    )];
    let others = [(0, second), (10_000, second), (10_001, second), (0, second)];
    for (arrived, placement) in [(0, first); 65].into_iter().chain(others) {
        add(&mut letters, command(arrived), placement);
    }
    assert_eq!(sizes(&letters), [1, 64, 1, 2, 1, 1]);
}

#[test]
fn commands_and_linearizable_queries_form_separate_batches() {
    let mut letters = Vec::new();
    let stale = query(Some(Micros(1)));
    for batch in [command(0), query(None), command(0), query(None), command(0), stale, command(0)] {
        add(&mut letters, batch, Placement::Anywhere);
    }
    assert_eq!(sizes(&letters), [3, 2, 1, 1]);
}

#[test]
fn a_failure_reaches_all_who_still_wait() {
    let mut letters = Vec::new();
    let [gone, waiting @ ..] = [0; 3].map(|at| add(&mut letters, command(at), Placement::Anywhere));
    drop(gone);
    letters.remove(0).2.send(Outcome::Busy);
    assert_eq!(waiting.map(|mut it| it.try_recv()), [Ok(Outcome::Busy), Ok(Outcome::Busy)]);
}
