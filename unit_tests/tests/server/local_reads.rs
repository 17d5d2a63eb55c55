//! Reads that run where their client is, though another node leads: they see what was answered to
//! anybody before, or are no older than their client allows.

use servers::group::api::{ANY_STALENESS_WITH_LEADER, NodeRefusal, Outcome};
use states::Micros;

use crate::bench::{Bench, command, every_forward, forwards, query};
use crate::requests::done;

#[test]
fn the_leader_is_asked_once_for_all_reads_that_wait() {
    let mut bench = Bench::newest(3);
    let write = bench.submit(1, vec![command("a")]);
    bench.run_for(10);
    done(bench.outcome(write));
    let reads: Vec<_> = (0..50).map(|_| bench.submit(2, vec![query("x")])).collect();
    bench.run_for(10);
    for read in reads {
        assert_eq!(done(bench.outcome(read)), ["x=1"]);
    }
    assert_eq!(forwards(&bench).len(), 1);
}

/// The leader's answer to an earlier question is on its way when the write is answered.
#[test]
fn a_read_uses_no_answer_to_an_earlier_question() {
    let mut bench = Bench::newest(3);
    bench.hold(1, 2);
    let early = bench.submit(2, vec![query("x")]);
    bench.run_for(5);
    let write = bench.submit(1, vec![command("a")]);
    bench.run_for(10);
    done(bench.outcome(write));
    let read = bench.submit(2, vec![query("x")]);
    bench.run_for(1);
    bench.heal();
    bench.run_for(50);
    assert_eq!(done(bench.outcome(read)), ["x=1"]);
    assert!(bench.outcome(early).is_some());
}

#[test]
fn a_read_is_as_old_as_its_client_allows_and_no_older() {
    let mut bench = Bench::newest(3);
    let write = bench.submit(1, vec![command("a")]);
    bench.run_for(10);
    done(bench.outcome(write));
    let age = Micros(200_000);
    let first = bench.submit_aged(3, age, vec![query("x")]);
    bench.run_for(10);
    assert_eq!(done(bench.outcome(first)), ["x=1"]);
    bench.isolate(3);
    let fresh = bench.submit_aged(3, age, vec![query("x")]);
    bench.run_for(1);
    assert_eq!(done(bench.outcome(fresh)), ["x=1"]);
    bench.run_for(200);
    let old = bench.submit_aged(3, age, vec![query("x")]);
    bench.run_for(3_000);
    assert!(matches!(bench.outcome(old), Some(Outcome::NoLeader { .. })));
}

/// What a leader says is as old as the question: the answer may have been on its way for long.
#[test]
fn age_counts_from_the_question() {
    let mut bench = Bench::newest(3);
    let age = Micros(30_000);
    bench.hold(1, 3);
    let first = bench.submit_aged(3, age, vec![query("x")]);
    bench.run_for(35);
    bench.heal();
    bench.run_for(1);
    done(bench.outcome(first));
    bench.isolate(3);
    let read = bench.submit_aged(3, age, vec![query("x")]);
    bench.run_for(3_000);
    assert!(matches!(bench.outcome(read), Some(Outcome::NoLeader { .. })));
}

/// The leader has not added an entry since, so only its clock tells.
#[test]
fn a_read_at_a_follower_sees_nothing_that_is_due() {
    let mut bench = Bench::newest(3);
    bench.submit(1, vec![command("alarm 200")]);
    bench.run_for(210);
    let read = bench.submit(2, vec![query("alarms")]);
    bench.run_for(10);
    assert_eq!(done(bench.outcome(read)), ["alarms=0"]);
}

#[test]
fn a_follower_that_is_a_majority_with_the_leader_reads_after_one_round_trip() {
    for (nodes, is_majority) in [(3, true), (4, false), (5, false)] {
        let mut bench = Bench::newest(nodes);
        let read = bench.submit(2, vec![query("x")]);
        for node in [2, 1, 2] {
            bench.turn(node);
        }
        assert_eq!(bench.outcome(read).is_some(), is_majority, "{nodes} nodes");
    }
}

/// No later entry tells the follower that the write is committed, and the next heartbeat may be
/// far.
#[test]
fn a_read_after_a_write_waits_for_no_heartbeat() {
    for (nodes, written_at) in [(3, 1), (3, 2), (5, 2), (5, 3)] {
        let mut bench = Bench::newest(nodes);
        for count in 1..=10 {
            let write = bench.submit(written_at, vec![command("a")]);
            bench.run_for(8);
            done(bench.outcome(write));
            let read = bench.submit(2, vec![query("x")]);
            bench.run_for(8);
            assert_eq!(done(bench.outcome(read)), [format!("x={count}")]);
        }
    }
}

#[test]
fn a_read_at_a_slow_follower_runs_as_soon_as_that_has_the_write() {
    let mut bench = Bench::newest(3);
    bench.slow_disks(&[2]);
    for count in 1..=10 {
        let write = bench.submit(1, vec![command("a")]);
        bench.run_for(5);
        done(bench.outcome(write));
        let read = bench.submit(2, vec![query("x")]);
        bench.run_for(5);
        bench.complete_writes(2);
        bench.run_for(5);
        assert_eq!(done(bench.outcome(read)), [format!("x={count}")]);
    }
}

#[test]
fn reads_far_from_the_leader_wait_for_no_earlier_question() {
    let mut bench = Bench::newest(3);
    bench.hold(2, 1);
    let mut reads = Vec::new();
    for _ in 0..150 {
        reads.push(bench.submit(2, vec![query("x")]));
        bench.run_for(1);
    }
    bench.run_for(10);
    assert!(forwards(&bench).len() < 50, "they still share their questions");
    bench.heal();
    for node in [1, 2] {
        bench.turn(node);
    }
    assert!(reads.iter().all(|read| done(bench.outcome(*read)) == ["x=0"]));
}

#[test]
fn the_late_answer_to_a_question_counts() {
    let mut bench = Bench::newest(3);
    bench.hold(2, 1);
    let read = bench.submit(2, vec![query("x")]);
    bench.run_for(1);
    bench.lose(every_forward);
    bench.run_for(1_000);
    bench.heal();
    bench.run_for(1);
    assert_eq!(done(bench.outcome(read)), ["x=0"]);
}

/// A blocking pop that began there would leave its client without an answer.
#[test]
fn a_node_that_is_cut_off_refuses_a_peek() {
    for node in [1, 2] {
        let mut bench = Bench::newest(3);
        bench.isolate(node);
        let early = bench.submit_aged(node, ANY_STALENESS_WITH_LEADER, vec![query("x")]);
        bench.run_for(300);
        let late = bench.submit_aged(node, ANY_STALENESS_WITH_LEADER, vec![query("x")]);
        bench.run_for(1);
        assert_eq!(done(bench.outcome(early)), ["x=0"]);
        assert_eq!(bench.outcome(late), Some(&Outcome::Refused(NodeRefusal::Behind)));
    }
}
