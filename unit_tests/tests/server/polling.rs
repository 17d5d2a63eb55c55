//! When the event loop polls instead of sleeping.

use servers::node::busy_polling::{BusyPolling, MAX_REQUESTS};
use states::{Role, Time};

#[test]
fn only_a_leader_with_few_reads_and_no_other_work_polls() {
    let mut polling = BusyPolling::default();
    let now = Time(1_000_000);
    let polls = |polling: &BusyPolling, role, waiting| polling.until(now, role, waiting).is_some();
    assert!(!polls(&polling, Role::Leader, 0), "nothing to do");
    assert!(polls(&polling, Role::Leader, 1));
    assert!(!polls(&polling, Role::Follower, 1));
    assert!(!polls(&polling, Role::Leader, MAX_REQUESTS + 1));
    polling.record_turn(now, false, MAX_REQUESTS);
    assert!(polls(&polling, Role::Leader, 0), "the next request comes soon");
    for (is_other_work, answers) in [(true, 0), (false, MAX_REQUESTS + 1)] {
        let mut polling = BusyPolling::default();
        polling.record_turn(now, is_other_work, answers);
        assert!(!polls(&polling, Role::Leader, 1), "after {answers} answers");
    }
}
