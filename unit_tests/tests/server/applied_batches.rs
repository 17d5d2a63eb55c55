//! The table that lets each forwarded batch take effect once.

use messages::{BatchOrigin, Boot, NodeId};
use servers::group::apply::sessions::applied_batches::AppliedBatches;

fn origin(incarnation: u64, number: u64, floor: u64) -> BatchOrigin {
    BatchOrigin {
        node: NodeId(7),
        incarnation: Boot(incarnation),
        batch_number: number,
        lowest_pending_batch: floor,
        entries_ahead: 0,
    }
}

#[test]
fn each_batch_takes_effect_once_whatever_the_order() {
    let mut origins = AppliedBatches::default();
    let admitted = [(5, 1), (200, 1), (5, 1), (6, 2), (1, 2), (200, 6), (201, 6), (5, 6)]
        .map(|(number, floor)| origins.admit(&origin(3, number, floor)));
    assert_eq!(admitted, [true, true, false, true, false, false, true, false]);
}

#[test]
fn a_number_that_no_node_reaches_takes_no_memory() {
    let mut origins = AppliedBatches::default();
    assert!(!origins.admit(&origin(1, u64::MAX, 1)));
    assert!(origins.0[&NodeId(7)].seen.is_empty());
}

#[test]
fn a_snapshot_holds_the_table() {
    let mut origins = AppliedBatches::default();
    for number in [70, 90, 1_000] {
        origins.admit(&origin(1, number, number - 5));
    }
    origins.admit(&BatchOrigin { node: NodeId(9), ..origin(2, 3, 3) });
    let mut chunk = Vec::new();
    origins.write(&mut chunk);
    assert_eq!(AppliedBatches::read(&chunk), Ok(origins));
    for cut in 1..chunk.len() {
        assert!(AppliedBatches::read(&chunk[..cut]).is_err() || cut % 8 == 0, "cut at {cut}");
    }
}
