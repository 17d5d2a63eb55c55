//! Replaced data directories. The models explore elections and commits; these tests cover reads,
//! snapshots, levels, and when a leader appends a fence.

use messages::{Level, LogIndex, Membership, Message, NodeId, Term};
use rules::node::Node;
use rules::{Cluster, inputs};
use states::{Input, RequestId, Role};

use crate::{beat, read_answers, replica, serving};

const N3: NodeId = NodeId(3);
/// Rounds of heartbeats that outlast an election timeout and a readmission.
const ROUNDS: usize = 10;

/// Starts n3 with an empty directory. Returns its old process.
fn replace(cluster: &mut Cluster) -> Node {
    let old = cluster.node(3).clone();
    cluster.replace_disk(3, None);
    old
}

/// Returns a cluster that has readmitted n3 through a fence at index 3, and n3's old process.
fn replaced() -> (Cluster, Node) {
    let mut cluster = serving(3, Level::NEWEST);
    let old = replace(&mut cluster);
    beat(&mut cluster, 1, ROUNDS);
    assert_counts_as(&cluster, 3);
    (cluster, old)
}

#[track_caller]
fn assert_counts_as(cluster: &Cluster, generation: u64) {
    let (leader, state) = (&cluster.node(1).raft, cluster.node(3).durable_hard_state());
    assert_eq!(
        (state.recovering_from_data_loss, state.data_directory_generation),
        (false, LogIndex(generation))
    );
    assert_eq!(leader.replica.log().latest_fence_index(N3), LogIndex(generation));
    assert_eq!(leader.state().counts_towards_quorum(N3), Some(true));
}

#[test]
fn only_the_new_directory_confirms_reads() {
    let (mut cluster, _) = replaced();
    let question =
        |generation| Input::ReadIndexForFollower(RequestId(99), N3, Term(1), LogIndex(generation));
    assert_eq!(read_answers(&cluster.input(1, question(3))).len(), 1);
    let asked = cluster.input(1, question(0));
    assert_eq!(read_answers(&asked), []);
    let echo = inputs::echo(3, 1, crate::rounds_sent(&asked)[0]);
    assert_eq!(read_answers(&cluster.input(1, echo)), []);
}

#[test]
fn only_signs_of_life_of_the_new_directory_keep_a_leader() {
    for is_new in [true, false] {
        let (mut cluster, old) = replaced();
        let raft = if is_new { &cluster.node(3).raft } else { &old.raft };
        let sign = raft.state().keep_alive_message(&raft.replica).expect("it follows");
        assert!(sign.is_keep_alive());
        for _ in 0..ROUNDS {
            cluster.input(1, inputs::message(3, 1, sign.clone()));
            cluster.timeout(1);
        }
        assert_eq!(cluster.node(1).role() == Role::Leader, is_new);
    }
}

#[test]
fn an_old_directory_returns_through_a_fence_of_its_own() {
    let (mut cluster, old) = replaced();
    let emptied_at = replica(&mut cluster, 1).log().data_directory_emptied_at(N3);
    assert!(emptied_at.is_some());
    cluster.nodes.insert(N3, old);
    beat(&mut cluster, 1, ROUNDS);
    assert_counts_as(&cluster, 4);
    assert_eq!(replica(&mut cluster, 1).log().data_directory_emptied_at(N3), emptied_at);
}

#[test]
fn a_directory_that_answers_is_not_displaced() {
    let mut cluster = serving(3, Level::NEWEST);
    let mut other = replace(&mut cluster);
    for _ in 0..=2 * ROUNDS {
        cluster.input(1, Input::PeerDisconnected(N3));
        beat(&mut cluster, 1, 1);
        other = cluster.nodes.insert(N3, other).expect("a process");
    }
    beat(&mut cluster, 1, 1);
    assert_counts_as(&cluster, 0);
}

#[test]
fn nobody_is_fenced_without_whom_there_is_no_quorum() {
    let mut cluster = serving(3, Level::NEWEST);
    cluster.cut(3);
    beat(&mut cluster, 1, ROUNDS);
    let old = replace(&mut cluster);
    cluster.heal();
    cluster.cut(2);
    cluster.input(1, Input::PeerDisconnected(NodeId(2)));
    beat(&mut cluster, 1, 2);
    cluster.nodes.insert(N3, old);
    beat(&mut cluster, 1, ROUNDS);
    assert_counts_as(&cluster, 0);
}

#[test]
fn one_process_recovers_twice() {
    let (mut cluster, _) = replaced();
    cluster.input(3, inputs::message(1, 1, Message::Remind(inputs::at(9, 1))));
    beat(&mut cluster, 1, ROUNDS);
    assert_counts_as(&cluster, 4);
}

#[test]
fn a_late_first_start_is_no_emptied_directory() {
    let config = states::Config { first_level: Level::NEWEST, ..states::Config::default() };
    let mut cluster = Cluster::with(3, config);
    cluster.cut(3);
    cluster.elect(1);
    replace(&mut cluster);
    cluster.heal();
    beat(&mut cluster, 1, 1);
    assert_counts_as(&cluster, 2);
    assert_eq!(replica(&mut cluster, 1).log().data_directory_emptied_at(N3), None);
}

#[test]
fn a_snapshot_keeps_fences_even_of_removed_members() {
    let (mut cluster, old) = replaced();
    cluster.change(1, Membership::of([1, 2].map(NodeId)));
    beat(&mut cluster, 1, 2);
    cluster.take_snapshot(1, None);
    cluster.nodes.insert(N3, old);
    cluster.transfer(3, 1, None);
    assert!(replica(&mut cluster, 3).is_recovering());
    cluster.restart(1);
    let log = replica(&mut cluster, 1).log();
    assert!(!log.membership().is_member(N3) && log.data_directory_emptied_at(N3).is_some());
    assert_eq!((log.base().index, log.latest_fence_index(N3)), (LogIndex(5), LogIndex(3)));
}

#[test]
fn truncation_undoes_a_fence() {
    let (mut cluster, _) = replaced();
    let mut log = replica(&mut cluster, 2).log().clone();
    assert_eq!(log.fences_for_snapshot(LogIndex(2)), []);
    log.truncate(LogIndex(3));
    assert_eq!(
        (log.latest_fence_index(N3), log.data_directory_emptied_at(N3)),
        (LogIndex(0), None)
    );
}
