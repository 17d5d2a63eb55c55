//! Section 8: the no-op entry, and reads without log entries.

use messages::LogIndex;
use rules::inputs::{at, echo, matched};
use rules::notation::sends;
use rules::roles::log;
use rules::{Cluster, roles};
use states::{Answer, RequestId};

use crate::starting;

/// "Raft handles this by having each leader commit a blank no-op entry into the log at the start of
/// its term".
#[test]
fn each_leader_appends_a_no_op_entry_at_the_start_of_its_term() {
    let (cluster, effects) = roles::elected(5, &[1, 3]);
    let written = effects.write.expect("the no-op entry");
    assert_eq!(written.entries.len(), 1);
    assert_eq!(written.entries[0].position, at(3, 5));
    assert_eq!(written.entries[0].payload, messages::Payload::NoOp);
    assert_eq!(cluster.node(1).log(), log(&[1, 3, 5]));
}

/// "First, a leader must have the latest information on which entries are committed": it answers no
/// read before its no-op entry is committed. "Second, a leader must check whether it has been
/// deposed before processing a read-only request … by having the leader exchange heartbeat messages
/// with a majority of the cluster before responding".
#[test]
fn a_read_waits_for_the_no_op_entry_and_for_a_majority_of_echoes() {
    let mut cluster = roles::leader(4, &[1, 2]); // round 1 was sent, no echo has arrived
    let effects = cluster.read(1);
    assert_eq!((sends(&effects), effects.answers), (vec![], vec![]), "it knows of no commit");
    let effects = cluster.input(1, echo(2, 4, 1));
    assert_eq!(effects.answers, [], "the no-op entry is not committed");
    let effects = cluster.input(1, matched(2, 4, 3));
    assert_eq!(effects.commit_index, Some(LogIndex(3)));
    assert_eq!(effects.answers, [], "who knows whether it still leads?");
    let asked = starting("Heartbeat round=2", &sends(&effects)).len();
    assert_eq!(asked, 1, "with the leader a majority");
    let effects = cluster.input(1, echo(3, 4, 1));
    assert_eq!(effects.answers, [], "an echo of the round before the read");
    let effects = cluster.input(1, echo(3, 4, 2));
    assert_eq!(effects.answers, [(RequestId(1), Answer::ReadAt(LogIndex(3)))]);
}

/// Of five servers, the leader and two others that echo are a majority; two echoes of one server
/// count once.
#[test]
fn a_read_counts_distinct_echoes() {
    let mut cluster = Cluster::new(5);
    cluster.elect(1);
    cluster.read(1);
    assert_eq!(cluster.input(1, echo(2, 1, 2)).answers, []);
    assert_eq!(cluster.input(1, echo(2, 1, 2)).answers, []);
    let effects = cluster.input(1, echo(3, 1, 2));
    assert_eq!(effects.answers, [(RequestId(1), Answer::ReadAt(LogIndex(1)))]);
}
