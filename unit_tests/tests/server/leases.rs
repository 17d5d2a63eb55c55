//! Reads that a leader answers by itself, and what a later leader owes to that.

use std::sync::Arc;

use messages::{Membership, NodeId};
use servers::group::admin::requests::Order;
use servers::group::api::{Outcome, Token};
use servers::group::server::ServerSettings;

use crate::bench::{Bench, command, query};

fn is_done(bench: &Bench, token: Token) -> bool {
    matches!(bench.outcome(token), Some(Outcome::Done { .. }))
}

/// Orders leases of this length. Returns once the order is on its way to the others.
fn request_lease(bench: &mut Bench, lease: u64) {
    let present = Membership::clone(bench.server(1).replica().membership());
    bench.server_mut(1).administer(Order::Change(Arc::new(Membership { lease, ..present })));
    bench.turn(1);
}

/// A cluster with leases of 100 ms, whose leader is node 1.
fn leased() -> Bench {
    let mut bench = Bench::newest(3);
    request_lease(&mut bench, 100_000);
    bench.run_for(100);
    bench
}

#[test]
fn with_a_lease_a_leader_asks_nobody() {
    let mut bench = leased();
    bench.isolate(1);
    let read = bench.submit(1, vec![query("")]);
    bench.turn(1);
    assert!(is_done(&bench, read));
    bench.run_for(100);
    let late = bench.submit(1, vec![query("")]);
    bench.run_for(100);
    assert_eq!(bench.outcome(late), None, "the lease is over");
}

/// While the reply is on its way, its sender may elect a leader that waits for only one lease.
#[test]
fn a_lease_runs_from_the_heartbeat_and_not_from_its_reply() {
    for (delay, has_lease) in [(90, true), (110, false)] {
        let mut bench = leased();
        bench.pass_time(50);
        bench.turn(1);
        bench.turn(2);
        bench.pass_time(delay);
        bench.turn(1);
        let read = bench.submit(1, vec![query("")]);
        bench.turn(1);
        assert_eq!(is_done(&bench, read), has_lease, "with a reply after {delay} ms");
    }
}

/// Node 2 leads and has committed a write. Nothing tells the old leader.
#[test]
fn a_leader_that_transfers_leadership_has_no_lease_left() {
    let mut bench = leased();
    bench.cut(2, 1);
    bench.cut(3, 1);
    bench.server_mut(1).administer(Order::HandOver(Some(NodeId(2))));
    bench.run_for(15);
    let write = bench.submit(2, vec![command("a")]);
    bench.run_for(10);
    assert!(is_done(&bench, write), "the successor need not wait");
    let read = bench.submit(1, vec![query("")]);
    bench.run_for(10);
    assert_eq!(bench.outcome(read), None);
}

/// The leader has stated shorter leases, and is gone before it knows that a majority has that.
#[test]
fn a_new_leader_waits_for_the_longest_lease_that_may_be_in_force() {
    let mut bench = leased();
    bench.cut(2, 1);
    bench.cut(3, 1);
    request_lease(&mut bench, 0);
    bench.run_for(5);
    bench.stop(1);
    bench.close_connections(1);
    bench.run_for(40);
    let leader = bench.leader_among(&[2, 3]).expect("elected within milliseconds");
    let write = bench.submit(leader, vec![command("a")]);
    bench.run_for(40);
    assert_eq!(bench.outcome(write), None);
    bench.run_for(60);
    assert!(is_done(&bench, write));
}

fn reply(bench: &Bench, token: Token) -> Option<&str> {
    let Outcome::Done { replies, .. } = bench.outcome(token)? else { return None };
    str::from_utf8(&replies[0]).ok()
}

#[test]
fn a_read_by_lease_sees_nothing_that_is_due() {
    let mut bench = leased();
    bench.submit(1, vec![command("alarm 10")]);
    bench.run_for(20);
    let read = bench.submit(1, vec![query("alarms")]);
    bench.run_for(1);
    assert_eq!(reply(&bench, read), Some("alarms=0"));
}

/// A follower may have applied it, and told its client.
#[test]
fn a_read_by_lease_waits_until_all_that_is_committed_is_applied() {
    let mut bench = leased();
    let budget = ServerSettings::default().apply_budget;
    for _ in 0..budget {
        bench.submit(1, vec![command("a")]);
    }
    while bench.machine(1).commands.is_empty() {
        for node in [2, 3, 1] {
            bench.complete_writes(node);
            bench.turn(node);
        }
    }
    assert!(bench.machine(1).commands.len() < budget, "one turn has applied all");
    let read = bench.submit(1, vec![query("all")]);
    bench.run_for(1);
    assert_eq!(reply(&bench, read), Some(format!("all={budget}").as_str()));
}

/// The lease is shorter than the time between two heartbeats.
#[test]
fn steady_reads_renew_a_lease_before_it_ends() {
    let mut bench = Bench::newest(3);
    request_lease(&mut bench, 10_000);
    bench.run_for(100);
    bench.submit(1, vec![query("")]);
    for _ in 0..100 {
        bench.run_for(1);
        let read = bench.submit(1, vec![query("")]);
        bench.turn(1);
        assert!(is_done(&bench, read));
    }
}

/// Else heartbeats would wait for the state machine.
#[test]
fn a_turn_runs_only_some_of_very_many_reads_by_lease() {
    let mut bench = leased();
    let many = 3 * ServerSettings::default().apply_budget;
    let reads: Vec<_> = (0..many).map(|_| bench.submit(1, vec![query("")])).collect();
    bench.turn(1);
    assert!(is_done(&bench, reads[0]) && !is_done(&bench, reads[many - 1]));
    bench.run_for(1);
    assert!(reads.iter().all(|read| is_done(&bench, *read)));
}

/// Node 1 answers a command and dies. Node 2 leads since a moment, and does not know that it was
/// committed.
fn fail_over(bench: &mut Bench, last: &str) {
    let write = bench.submit(1, vec![command(last)]);
    bench.run_for(0);
    assert!(is_done(bench, write));
    bench.stop(1);
    bench.close_connections(1);
    bench.run_for(20);
    assert_eq!(bench.leader_among(&[2, 3]), Some(2));
}

#[test]
fn after_an_election_reads_wait_for_the_old_lease() {
    for node in [2, 3] {
        let mut bench = leased();
        fail_over(&mut bench, "a");
        let read = bench.submit(node, vec![query("all")]);
        bench.run_for(50);
        assert_eq!(bench.outcome(read), None);
        bench.run_for(100);
        assert_eq!(reply(&bench, read), Some("all=1"));
    }
}

#[test]
fn a_read_that_waited_for_the_old_lease_sees_nothing_that_is_due() {
    for node in [2, 3] {
        let mut bench = leased();
        bench.submit(1, vec![command("alarm 10")]);
        bench.run_for(0);
        fail_over(&mut bench, "a");
        let read = bench.submit(node, vec![query("alarms")]);
        bench.run_for(200);
        assert_eq!(reply(&bench, read), Some("alarms=0"));
    }
}

/// The vote is on its way for longer than a lease, and the voter could have renewed one meanwhile.
#[test]
fn a_new_leader_waits_from_its_election_on_and_allows_for_a_quick_clock() {
    let mut bench = leased();
    bench.stop(1);
    bench.close_connections(1);
    bench.slow_disks(&[3]);
    bench.run_for(150);
    bench.slow_disks(&[]);
    let write = bench.submit(2, vec![command("a")]);
    bench.run_for(100);
    assert_eq!(bench.outcome(write), None);
    bench.run_for(1);
    assert!(is_done(&bench, write));
}

/// The successor's first election fails. A leader of that term might hold a lease.
#[test]
fn a_transfer_spares_only_the_next_term_the_wait() {
    let mut bench = leased();
    let term = bench.server(1).replica().term();
    bench.server_mut(1).administer(Order::HandOver(Some(NodeId(2))));
    bench.turn(1);
    bench.stop(1);
    bench.isolate(2);
    bench.run_for(1);
    assert_eq!(bench.server(2).replica().term(), term.next());
    // A node that has just started lets node 2 go first.
    bench.run_for(290);
    bench.restart(3);
    bench.heal();
    let is_elected = (0..1_000).any(|_| {
        bench.run_for(1);
        bench.leader_among(&[2]).is_some()
    });
    assert!(is_elected);
    let write = bench.submit(2, vec![command("a")]);
    bench.run_for(90);
    assert_eq!(bench.outcome(write), None);
}
