//! Batches whose leader is gone: the next one gets them, they count once, and their clients get the
//! result.

use bytes::Bytes;
use messages::{Entry, ForwardOutcome, LogIndex, NotAppended, Payload};
use servers::group::api::{Outcome, Token};

use crate::bench::{Bench, command, forwards, last_forward, next_forward, query, reply};

/// The reply of the history to its first command, `a`.
fn is_first(bench: &Bench, token: Token) -> bool {
    let replies = match bench.outcome(token) {
        Some(Outcome::Done { replies, .. }) => replies,
        other => panic!("{other:?}"),
    };
    replies[0] == Bytes::from_static(b"a#1")
}

/// Node 1 appends the batch of node 2's client and commits it with node 3. Then it is gone, and its
/// reply with it. The next leader appends another copy.
#[test]
fn a_batch_in_two_copies_counts_once_and_is_answered() {
    let mut bench = Bench::newest(3);
    bench.cut(1, 2);
    let token = bench.submit(2, vec![command("a"), query("")]);
    bench.run_for(5);
    assert_eq!(bench.machine(1).commands, ["a"]);
    bench.isolate(1);
    bench.run_for(1_200);
    let leader = bench.leader_among(&[2, 3]).expect("a majority is connected");
    let log = bench.server(leader).replica().log();
    let is_batch = |entry: &&Entry| matches!(entry.payload, Payload::Batch(_));
    assert_eq!(log.entries_within_bytes(LogIndex(1), usize::MAX).filter(is_batch).count(), 2);
    assert!(is_first(&bench, token));
    bench.heal();
    bench.run_for(500);
    for node in 1..=3 {
        assert_eq!(bench.machine(node).commands, ["a"], "node {node}");
    }
    assert_eq!(bench.replies_to(token), 1);
}

/// The leader is gone before the batch reaches it.
#[test]
fn a_batch_that_no_leader_got_waits_for_the_next() {
    let mut bench = Bench::newest(3);
    bench.isolate(1);
    let token = bench.submit(2, vec![command("a")]);
    bench.run_for(1_200);
    assert!(is_first(&bench, token));
}

/// A leader that is cut off keeps its own clients' batches, and hands them to the next leader.
#[test]
fn a_deposed_leader_hands_its_clients_batches_on() {
    let mut bench = Bench::newest(3);
    bench.isolate(1);
    let token = bench.submit(1, vec![command("a")]);
    bench.run_for(1_200);
    assert!(bench.leader_among(&[2, 3]).is_some());
    assert_eq!(bench.outcome(token), None, "nobody has it but node 1");
    bench.heal();
    bench.run_for(500);
    assert!(is_first(&bench, token));
    assert_eq!(bench.machine(3).commands, ["a"]);
}

#[test]
fn a_batch_that_a_later_one_has_overtaken_still_takes_effect() {
    let mut bench = Bench::newest(3);
    bench.lose(next_forward());
    for text in ["a", "b"] {
        bench.submit(2, vec![command(text)]);
        bench.run_for(5);
    }
    bench.stop(1);
    bench.close_connections(1);
    bench.run_for(200);
    assert_eq!(bench.machine(2).commands, ["b", "a"]);
}

#[test]
fn long_batches_wait_for_each_other_at_a_follower_and_short_ones_pass() {
    let mut bench = Bench::newest(3);
    bench.hold(2, 1);
    let long = "x".repeat(2 << 20);
    let tokens = [&long, &long, &long, "a"].map(|text| bench.submit(2, vec![command(text)]));
    bench.run_for(5);
    assert_eq!(forwards(&bench).len(), 3);
    bench.heal();
    bench.run_for(200);
    assert!(tokens.iter().all(|token| matches!(bench.outcome(*token), Some(Outcome::Done { .. }))));
}

fn copies_with_data(bench: &Bench) -> usize {
    forwards(bench).iter().filter(|copy| !copy.operations.is_empty()).count()
}

#[test]
fn a_batch_that_is_only_slow_is_forwarded_once() {
    let mut bench = Bench::newest(3);
    bench.hold(2, 1);
    let token = bench.submit(2, vec![command("a")]);
    bench.run_for(2_000);
    bench.heal();
    bench.run_for(1);
    assert!(is_first(&bench, token));
    assert_eq!(copies_with_data(&bench), 1);
}

#[test]
fn a_batch_that_was_lost_is_forwarded_again() {
    for nodes in [3, 5] {
        let mut bench = Bench::newest(nodes);
        bench.lose(next_forward());
        let token = bench.submit(2, vec![command("a")]);
        bench.run_for(500);
        assert!(is_first(&bench, token));
        assert_eq!(copies_with_data(&bench), 2);
    }
}

/// The batch is in the log, so its client must never hear that it had no effect.
#[test]
fn the_refusal_of_a_poll_is_none_of_its_batch() {
    let mut bench = Bench::newest(3);
    bench.slow_disks(&[1, 2, 3]);
    let token = bench.submit(2, vec![command("a")]);
    bench.run_for(500);
    let poll = last_forward(&bench);
    assert_eq!(poll.operations, []);
    bench.deliver(
        1,
        2,
        vec![reply(poll.request_id, ForwardOutcome::NotAppended(NotAppended::Busy))],
    );
    bench.run_for(1);
    bench.slow_disks(&[]);
    bench.run_for(100);
    assert!(is_first(&bench, token));
}
