//! Commands of several callers that share one batch.

use bytes::Bytes;
use messages::{Operation, Term};
use servers::group::api::{Batch, Outcome};
use servers::group::requests::pending::Placement;
use servers::node::sharing::{Recipient, Share};
use states::Time;
use tokio::sync::oneshot;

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
