//! Requests of several callers that share one batch.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use bytes::Bytes;
use messages::{Operation, Term};
use servers::group::api::{Batch, Outcome};
use servers::group::requests::pending::Placement;
use servers::node::joint_commands::{Callers, Receipt};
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

#[derive(Default)]
struct WakeUps(AtomicUsize);

impl Wake for WakeUps {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

/// Returns an application's callers, whose commands are their numbers, and a count of their wake-ups.
fn joint(count: u8) -> (Callers, Vec<Receipt>, impl Fn() -> usize) {
    let (mut callers, wake_ups) = (Callers::default(), Arc::<WakeUps>::default());
    let waker = Waker::from(Arc::clone(&wake_ups));
    let receipts = (0..count).map(|number| callers.add(&[number], &waker)).collect();
    (callers, receipts, move || wake_ups.0.load(Ordering::Relaxed))
}

fn poll(mut receipt: Receipt) -> Poll<Outcome> {
    receipt.poll(&Context::from_waker(Waker::noop()))
}

#[test]
fn the_first_caller_of_an_application_wakes_the_others_or_else_the_node_does() {
    for way in ["polled", "cancelled", "stuck"] {
        let (mut callers, mut receipts, wake_ups) = joint(20);
        let commands = callers.take_operations().into_iter();
        let replies = commands.map(|it| it.command().unwrap().clone()).collect();
        let relay = callers.send(Outcome::Done { replies, position: None });
        assert_eq!(wake_ups(), 1);
        match way {
            "polled" => assert!(poll(receipts.remove(0)).is_ready()),
            "cancelled" => drop(receipts.remove(0)),
            _ => drop(relay),
        }
        assert_eq!(wake_ups(), 20, "{way}");
        let last = Outcome::Done { replies: vec![vec![19].into()], position: None };
        assert_eq!(poll(receipts.pop().unwrap()), Poll::Ready(last));
    }
}

#[test]
fn the_callers_of_a_split_batch_have_outcomes_of_their_own() {
    let (callers, mut receipts, wake_ups) = joint(3);
    drop(receipts.remove(0));
    assert!(!callers.have_left());
    let [left, mut refused, lost] = Vec::from_iter(callers.split()).try_into().unwrap();
    assert_eq!([left.have_left(), refused.have_left()], [true, false]);
    drop((refused.send(Outcome::Busy), lost));
    let expected = [Outcome::Busy, Outcome::Uncertain { position: None }].map(Poll::Ready);
    assert_eq!((Vec::from_iter(receipts.into_iter().map(poll)), wake_ups()), (expected.into(), 2));
}

#[test]
fn a_failure_reaches_all_who_still_wait() {
    let mut letters = Vec::new();
    let [gone, waiting @ ..] = [0; 3].map(|at| add(&mut letters, command(at), Placement::Anywhere));
    drop(gone);
    letters.remove(0).2.send(Outcome::Busy);
    assert_eq!(waiting.map(|mut it| it.try_recv()), [Ok(Outcome::Busy), Ok(Outcome::Busy)]);
}
