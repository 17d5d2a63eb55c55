//! A node whose disk lags behind those of a majority leaves the lead to others.

use crate::bench::{Bench, command};

/// A cluster in which this node's disk has lagged for longer than a second, and has just caught up.
fn lagged(node: u64) -> Bench {
    let mut bench = Bench::newest(3);
    bench.slow_disks(&[node]);
    for _ in 0..30 {
        bench.submit(3, vec![command("a")]);
        bench.run_for(50);
    }
    bench.slow_disks(&[]);
    bench.run_for(150);
    bench
}

#[test]
fn a_leader_with_a_slow_disk_transfers_leadership() {
    assert!(lagged(1).leader_among(&[2, 3]).is_some());
}

/// Node 2 would go first. Its vote is needed, and comes at once.
#[test]
fn a_follower_with_a_slow_disk_lets_another_go_first() {
    for (recovers_for, next) in [(0, 3), (1_000, 2)] {
        let mut bench = lagged(2);
        bench.run_for(recovers_for);
        let term = bench.server(1).replica().term();
        bench.stop(1);
        bench.close_connections(1);
        bench.run_for(20);
        assert_eq!(bench.leader_among(&[2, 3]), Some(next));
        assert_eq!(bench.server(next).replica().term(), term.next(), "by one election");
    }
}

#[test]
fn a_follower_with_a_slow_disk_stands_two_timeouts_later() {
    let mut bench = lagged(2);
    bench.isolate(2);
    bench.run_for(800);
    assert_eq!(bench.server(2).leadership().role, states::Role::Follower);
    bench.run_for(300);
    assert_eq!(bench.server(2).leadership().role, states::Role::PreCandidate);
}
