//! Which decisions of the rules are logged as warnings.

use messages::{LogPosition, NodeId, Term};
use servers::monitoring::decision_warnings::DecisionWarnings;
use states::{Decision, Role};

/// The operator is warned once that a follower fails to take its snapshot, and again after it
/// took one or in another term.
#[test]
fn what_a_follower_gets_no_more_is_said_once() {
    let mut notices = DecisionWarnings::default();
    let mut said = |decision| notices.warning(&decision, |id| format!("node {id}")).is_some();
    let failed = Decision::SnapshotFailed(NodeId(2));
    assert_eq!([said(failed.clone()), said(failed.clone())], [true, false]);
    assert!(said(Decision::SnapshotFailed(NodeId(3))), "of another node");
    assert!(!said(Decision::Snapshotted(NodeId(2), LogPosition::new(5, 1))), "it has taken it");
    assert!(said(failed.clone()));
    assert!(!said(Decision::Became(Role::Leader, Term(4))));
    assert!(said(failed), "another term");
    assert!(said(Decision::Unpinned(NodeId(2))));
    assert!(said(Decision::Unpinned(NodeId(2))), "it needs a newer one each time");
    assert!(!said(Decision::Probing(NodeId(2))));
}
