//! Empty logs, cut tails, and leaders that contradict committed entries.

use messages::{
    FenceRecord, Heartbeat, Learner, Level, LogIndex, LogTime, Membership, Message, NodeId, Round,
    TermStart,
};
use rules::Cluster;
use rules::inputs::{self, at};
use states::{Input, Micros, Role};

use crate::{beat, replica, serving};

fn wins(cluster: &mut Cluster, id: u64) -> bool {
    cluster.timeout(id);
    cluster.settle();
    cluster.node(id).role() == Role::Leader
}

#[test]
fn an_empty_node_that_has_seen_a_commit_elects_no_empty_node() {
    let sights = [
        (inputs::append(1, 1, at(5, 1), &[], 5), false),
        (inputs::part(1, 1, inputs::snapshot(at(5, 1), 0, 3), false), false),
        (heartbeat(1, 1, 0, true), false),
        (heartbeat(1, 1, 0, false), true),
    ];
    for (sight, may_be_new) in sights {
        for witness in [2, 3] {
            let mut cluster = Cluster::new(3);
            cluster.cut(1);
            cluster.replace_disk(2, None);
            cluster.input(witness, sight.clone());
            cluster.settle();
            cluster.restart(witness);
            assert_eq!((0..3).any(|_| wins(&mut cluster, 3)), may_be_new, "{sight:?}");
        }
    }
}

/// n1 and n2 have committed 3@1, and all have crashed. n2 has cut that entry, and n1 is away.
fn after_cut() -> Cluster {
    let mut cluster = serving(3, Level::NEWEST);
    cluster.cut(3);
    cluster.propose(1, 1, None);
    cluster.settle();
    cluster.heal();
    cluster.crash(1);
    cluster.restart(3);
    restart_cut(&mut cluster);
    cluster
}

fn restart_cut(cluster: &mut Cluster) {
    cluster.replace_disk(2, Some(2));
    let now = cluster.now;
    replica(cluster, 2).init_with_truncated_tail(now);
}

#[test]
fn a_node_with_a_cut_tail_waits_for_the_other_holder() {
    let mut cluster = after_cut();
    assert!(!wins(&mut cluster, 3) && !wins(&mut cluster, 2));
    cluster.restart(1);
    assert!(wins(&mut cluster, 1));
    assert!(cluster.node(2).log().contains(&at(3, 1)));
}

#[test]
fn a_node_with_a_cut_tail_elects_no_shorter_log_than_it_has_heard_of() {
    let mut cluster = after_cut();
    cluster.input(2, inputs::message(1, 1, Message::AskForEntries(at(3, 1))));
    cluster.input(2, inputs::heartbeat(1, 1, 1, 0)); // a late one
    assert!(!wins(&mut cluster, 3) && !wins(&mut cluster, 2));
}

#[test]
fn a_node_with_a_cut_tail_waits_for_five_election_timeouts_at_most() {
    let mut cluster = serving(3, Level::NEWEST);
    cluster.crash(1);
    restart_cut(&mut cluster);
    cluster.advance(Micros(1_500_000));
    assert!(wins(&mut cluster, 3));
}

#[test]
fn a_cut_tail_delays_no_failover_once_the_node_has_caught_up() {
    let mut cluster = serving(3, Level::NEWEST);
    restart_cut(&mut cluster);
    cluster.input(1, Input::PeerDisconnected(NodeId(2)));
    beat(&mut cluster, 1, 1);
    cluster.crash(1);
    assert!(wins(&mut cluster, 3));
}

/// A heartbeat of n1, whose term begins with an entry of this index and time.
fn heartbeat(term: u64, index: u64, time: u64, is_committed: bool) -> Input {
    let start = TermStart { index: LogIndex(index), time: LogTime(time), is_committed };
    let heartbeat = Heartbeat { term_start: start, ..Heartbeat::new(Round(1), LogIndex(0)) };
    inputs::message(1, term, Message::Heartbeat(heartbeat))
}

fn is_answered(cluster: &mut Cluster, input: Input) -> bool {
    let effects = cluster.input(2, input);
    !(effects.immediate_messages.is_empty()
        && effects.messages_after_write.is_empty()
        && effects.incoming_snapshots_to_accept.is_empty())
}

#[test]
fn a_node_halts_if_its_leader_has_committed_another_history() {
    let contradictions = [
        heartbeat(2, 1, 0, true),
        heartbeat(1, 1, u64::MAX, true), // the same term and index in a cluster that began anew
        inputs::append(1, 2, at(0, 0), &[2], 1),
        inputs::part(1, 2, inputs::snapshot(at(1, 2), 0, 3), false),
    ];
    for input in contradictions {
        for is_compacted in [false, true] {
            let mut cluster = serving(3, Level::NEWEST);
            if is_compacted {
                cluster.take_snapshot(2, None);
                cluster.restart(2);
            }
            assert!(!is_answered(&mut cluster, input.clone()), "{input:?}");
            cluster.settle();
            cluster.restart(2);
            assert!(replica(&mut cluster, 2).is_halted(), "{input:?}");
            let snapshot = inputs::part(3, 5, inputs::snapshot(at(9, 5), 0, 3), false);
            assert!(!is_answered(&mut cluster, snapshot));
            assert!(!is_answered(&mut cluster, inputs::request_vote(3, 6, at(9, 5))));
            assert_eq!(cluster.node(2).raft.state().deadline(), None);
            assert_eq!(cluster.node(2).durable_log(), [at(1, 1), at(2, 1)]);
        }
    }
}

#[test]
fn at_the_first_level_a_snapshot_of_a_committed_index_is_skipped() {
    let mut cluster = serving(3, Level::FIRST);
    assert!(is_answered(&mut cluster, inputs::part(1, 2, inputs::snapshot(at(1, 2), 0, 3), true)));
    assert_eq!(cluster.node(2).log(), [at(1, 1), at(2, 1)]);
}

#[test]
fn a_late_heartbeat_halts_nobody() {
    let mut cluster = serving(3, Level::NEWEST);
    let (_, _, late) = cluster.timeout(1).immediate_messages.remove(0);
    cluster.propose(1, 1, None);
    beat(&mut cluster, 1, 2);
    cluster.take_snapshot(2, None);
    cluster.restart(2);
    assert!(is_answered(&mut cluster, inputs::message(1, 1, late)));
}

/// As in the paper's Figure 8, 2@1 was committed in term 3, and the leader of term 2 lacks it.
#[test]
fn a_deposed_leader_halts_nobody() {
    let mut cluster = Cluster::new(3);
    cluster.input(2, inputs::append(3, 1, at(0, 0), &[1, 1], 0));
    replica(&mut cluster, 2).init_commit_index(at(2, 1));
    assert!(!is_answered(&mut cluster, heartbeat(2, 2, 0, false)));
    assert!(!is_answered(&mut cluster, inputs::append(1, 2, at(1, 1), &[2], 1)));
    assert!(is_answered(&mut cluster, inputs::append(3, 3, at(2, 1), &[3], 3)));
}

#[test]
fn a_candidate_that_installs_a_fence_drops_its_votes() {
    let mut cluster = Cluster::new(3);
    cluster.timeout(1);
    cluster.input(1, inputs::pre_vote_reply(2, 0, 1, true));
    assert_eq!(cluster.node(1).role(), Role::Candidate);
    let mut meta = inputs::snapshot(at(5, 1), 0, 3);
    meta.fences.push(FenceRecord { node: NodeId(3), index: LogIndex(4), emptied_at: LogTime(0) });
    cluster.input(1, Input::SnapshotRestored(meta));
    assert_eq!(cluster.node(1).role(), Role::Follower);
}

#[test]
fn a_node_that_may_not_campaign_forgets_a_silent_leader() {
    let mut cluster = serving(3, Level::NEWEST);
    let (emptied, learner) = (3, 4);
    cluster.add(learner);
    let learners = [Learner { node: NodeId(learner), joins: false, replaces: [].into() }].into();
    cluster.change(1, Membership { learners, ..Membership::of([1, 2, 3].map(NodeId)) });
    cluster.settle();
    cluster.replace_disk(emptied, None);
    // Without node 2, the emptied node cannot be readmitted.
    cluster.crash(2);
    beat(&mut cluster, 1, 3);
    assert!(replica(&mut cluster, emptied).is_recovering());

    for (silence, leader) in [(Micros(1), Some(NodeId(1))), (Micros(10_000_000), None)] {
        cluster.advance(silence);
        for id in [emptied, learner] {
            cluster.input(id, Input::Timeout);
            let own = replica(&mut cluster, id).clone();
            assert_eq!(cluster.node(id).raft.state().leader(&own), leader, "node {id}");
            assert_eq!(cluster.node(id).role(), Role::Follower);
        }
    }
}
