//! A leader that cannot serve writes gives way if the other voters could serve them, and only then.

use std::cell::Cell;
use std::rc::Rc;

use messages::health::{DataCondition, HealthReport};
use messages::{AppendEntries, Content, LogIndex, LogPosition, Message, NodeId, Term};
use servers::group::admin::requests::{AdminError, AdminSuccess, Order};
use servers::group::api::Outcome;
use servers::group::server::Event;
use states::{Micros, Role, Space};

use crate::bench::{Bench, command, query};

fn term(bench: &Bench, node: u64) -> Term {
    bench.server(node).replica().term()
}

fn cut_both_ways(bench: &mut Bench, one: u64, other: u64) {
    bench.cut(one, other);
    bench.cut(other, one);
}

/// Asserts that a write at node 2 succeeds within ten seconds.
fn assert_serves(bench: &mut Bench) {
    let has_served = (0..10).any(|_| {
        let write = bench.submit(2, vec![command("a")]);
        bench.run_for(1_000);
        matches!(bench.outcome(write), Some(Outcome::Done { .. }))
    });
    assert!(has_served);
}

/// Runs for a minute in which the last of these nodes gets writes. Each of their disks takes four
/// seconds for a sync, and they finish at different moments.
fn run_with_equally_slow_disks(bench: &mut Bench, nodes: &[u64]) {
    bench.slow_disks(nodes);
    for _ in 0..15 {
        for node in nodes {
            bench.submit(nodes[nodes.len() - 1], vec![command("a")]);
            bench.run_for(4_000 / nodes.len() as u64);
            bench.complete_writes(*node);
        }
    }
}

#[test]
fn a_leader_with_a_hanging_disk_gives_way_to_a_follower_that_it_cannot_reach() {
    let mut bench = Bench::newest(3);
    bench.slow_disks(&[1]);
    cut_both_ways(&mut bench, 1, 3);
    assert_serves(&mut bench);
}

#[test]
fn a_leader_with_a_hanging_disk_stays_if_a_follower_has_just_died() {
    let mut bench = Bench::newest(3);
    bench.run_for(2_000);
    let before = term(&bench, 1);
    bench.slow_disks(&[1]);
    bench.stop(3);
    bench.submit(1, vec![command("a")]);
    bench.run_for(10_000);
    let read = bench.submit(1, vec![query("q")]);
    bench.run_for(100);
    assert!(matches!(bench.outcome(read), Some(Outcome::Done { .. })));
    assert_eq!(term(&bench, 1), before);
}

/// The leader hears a majority, but one of its two followers has a hanging disk.
#[test]
fn a_leader_that_reaches_too_few_working_disks_gives_way() {
    let mut bench = Bench::newest(5);
    cut_both_ways(&mut bench, 1, 3);
    cut_both_ways(&mut bench, 1, 4);
    bench.slow_disks(&[5]);
    assert_serves(&mut bench);
}

#[test]
fn a_full_leader_gives_way_although_it_reaches_too_few_nodes_with_space() {
    let mut bench = Bench::newest(5);
    bench.tell(1, Event::Space(Space::Full));
    bench.tell(5, Event::Space(Space::Full));
    cut_both_ways(&mut bench, 1, 3);
    cut_both_ways(&mut bench, 1, 4);
    assert_serves(&mut bench);
}

#[test]
fn a_node_that_is_late_in_applying_does_not_stay_the_leader() {
    for (late, current) in [(2, 3), (3, 2)] {
        let mut bench = Bench::newest(3);
        bench.server_mut(late).apply_backpressure(true);
        bench.submit(1, vec![command("a")]);
        bench.run_for(2_000);
        bench.server_mut(1).administer(Order::HandOver(Some(NodeId(late))));
        bench.run_for(100);
        bench.stop(1);
        bench.run_for(2_000);
        assert_eq!(bench.leader_among(&[2, 3]), Some(current));
    }
}

#[test]
fn a_leader_that_is_late_only_with_its_own_entries_stays() {
    let mut bench = Bench::newest(3);
    let before = term(&bench, 1);
    bench.server_mut(1).apply_backpressure(true);
    bench.submit(1, vec![command("a")]);
    bench.run_for(5_000);
    assert_eq!(term(&bench, 1), before);
}

#[test]
fn a_throttled_leader_gives_way_only_to_a_node_that_is_not() {
    let mut bench = Bench::newest(3);
    let before = term(&bench, 1);
    (2..=3).for_each(|node| bench.server_mut(node).apply_backpressure(true));
    bench.run_for(1_000);
    bench.server_mut(1).apply_backpressure(true);
    bench.run_for(60_000);
    assert_eq!(term(&bench, 1), before);
    bench.server_mut(2).apply_backpressure(false);
    bench.run_for(1_000);
    assert_eq!(bench.leader_among(&[1, 2, 3]), Some(2));

    bench.server_mut(3).apply_backpressure(false);
    bench.server_mut(2).apply_backpressure(true);
    bench.run_for(9_000);
    assert_eq!(term(&bench, 1), before.next());
    bench.run_for(2_000);
    assert_eq!(bench.leader_among(&[1, 2, 3]), Some(3));
}

#[test]
fn a_stopping_leader_tries_another_voter_if_the_first_does_not_take_over() {
    let mut bench = Bench::newest(3);
    bench.run_for(100);
    bench.lose(|it| matches!(it, Content::Raft { message: Message::TimeoutNow, .. }));
    bench.server_mut(1).prepare_for_shutdown();
    for _ in 0..400 {
        bench.run_for(1);
        assert!(!bench.server(1).is_drained());
    }
    bench.lose(|_| false);
    bench.run_for(400);
    assert_eq!(bench.leader_among(&[1, 2, 3]), Some(2));
    assert!(bench.server(1).is_drained());
}

#[test]
fn a_throttled_leader_gives_way_to_the_only_other_data_node_although_it_is_cut_off() {
    let mut bench = Bench::with_witness(1 << 20, None);
    bench.server_mut(1).apply_backpressure(true);
    cut_both_ways(&mut bench, 1, 2);
    bench.run_for(10_000);
    assert_serves(&mut bench);
}

#[test]
fn a_leader_with_a_hanging_disk_gives_way_to_a_node_that_it_has_begun_to_abandon() {
    let mut bench = Bench::with_witness(2_000, Some(Micros(1_000_000)));
    cut_both_ways(&mut bench, 1, 2);
    bench.submit(1, vec![command(&"a".repeat(3_000))]);
    bench.run_for(500);
    bench.slow_disks(&[1]);
    bench.run_for(2_000);
    assert!(bench.server(1).replica().log().roles().abandoned.contains(&NodeId(2)));
    bench.run_for(10_000);
    assert_eq!(bench.server(2).state().role(), Role::Leader);
}

/// The leader needs its own disk for every commit, and a follower's disk is always ahead of it.
#[test]
fn equally_slow_disks_depose_no_leader() {
    let mut bench = Bench::newest(3);
    let before = term(&bench, 1);
    cut_both_ways(&mut bench, 1, 3);
    run_with_equally_slow_disks(&mut bench, &[1, 2]);
    assert_eq!((bench.server(1).leadership().role, term(&bench, 1)), (Role::Leader, before));
    assert!(bench.machine(1).commands.len() > 10);
}

#[test]
fn a_leader_is_elected_although_votes_take_longer_than_the_election_timeout() {
    let mut bench = Bench::newest(3);
    bench.stop(1);
    run_with_equally_slow_disks(&mut bench, &[2, 3]);
    assert!(bench.leader_among(&[2, 3]).is_some());
    assert!(bench.machine(3).commands.len() > 10);
}

/// Node 3 would be chosen among followers with equal logs.
#[test]
fn leadership_is_not_offered_to_a_node_with_wrong_data() {
    let mut bench = Bench::newest(3);
    bench.run_for(100);
    let report =
        HealthReport { data_condition: DataCondition::DivergedState, ..HealthReport::default() };
    bench.deliver(3, 1, vec![Content::HealthReport(report)]);
    bench.turn(1);
    let named = bench.server_mut(1).administer(Order::HandOver(Some(NodeId(3))));
    let any = bench.server_mut(1).administer(Order::HandOver(None));
    bench.run_for(100);
    assert_eq!(
        bench.server_mut(1).finished_admin_requests(),
        [(named, Err(AdminError::NoSuccessor)), (any, Ok(AdminSuccess::LedBy(NodeId(2))))]
    );
}

#[test]
fn a_transfer_goes_on_with_another_voter_unless_it_names_one() {
    for (to, result) in [
        (None, Ok(AdminSuccess::LedBy(NodeId(2)))),
        (Some(NodeId(3)), Err(AdminError::LeadsOn(NodeId(3)))),
    ] {
        let mut bench = Bench::newest(3);
        bench.run_for(100);
        bench.lose(|it| matches!(it, Content::Raft { message: Message::TimeoutNow, .. }));
        let request = bench.server_mut(1).administer(Order::HandOver(to));
        bench.run_for(400);
        bench.lose(|_| false);
        bench.run_for(400);
        assert_eq!(bench.server_mut(1).finished_admin_requests(), [(request, result)]);
    }
}

/// Submits a write at each of these nodes once a second.
fn write_through(bench: &mut Bench, nodes: &[u64], seconds: u64) {
    for _ in 0..seconds {
        for node in nodes {
            bench.submit(*node, vec![command("a")]);
        }
        bench.run_for(1_000);
    }
}

fn lose_forwards(bench: &mut Bench, followers: &[u64]) {
    followers.iter().for_each(|follower| bench.block_log_lane(*follower, 1));
}

#[test]
fn a_leader_that_gets_no_requests_of_most_voters_gives_way() {
    for (size, followers) in [(3, &[2, 3][..]), (5, &[2, 3, 5])] {
        let mut bench = Bench::newest(size);
        lose_forwards(&mut bench, followers);
        write_through(&mut bench, followers, 8);
        assert_eq!(bench.leader_among(&[1]), None);
        assert_serves(&mut bench);
    }
}

#[test]
fn a_leader_stays_if_only_a_minority_loses_requests() {
    for (size, followers) in [(3, &[2][..]), (5, &[2, 3])] {
        let mut bench = Bench::newest(size);
        let before = term(&bench, 1);
        lose_forwards(&mut bench, followers);
        write_through(&mut bench, followers, 60);
        assert_eq!(term(&bench, 1), before);
    }
}

#[test]
fn a_leader_stays_if_the_requests_of_all_followers_wait_for_their_disks() {
    let mut bench = Bench::newest(3);
    let before = term(&bench, 1);
    bench.slow_disks(&[2, 3]);
    write_through(&mut bench, &[2, 3], 20);
    bench.slow_disks(&[]);
    write_through(&mut bench, &[2, 3], 90);
    assert_eq!(term(&bench, 1), before);
    // A transfer that fails leaves the term unchanged, but holds back writes meanwhile.
    assert_eq!(bench.server_mut(1).finished_admin_requests(), []);
}

#[test]
fn a_leader_stays_if_the_links_of_the_others_are_no_better() {
    let mut bench = Bench::newest(3);
    let before = term(&bench, 1);
    lose_forwards(&mut bench, &[2, 3]);
    bench.block_log_lane(2, 3);
    write_through(&mut bench, &[2, 3], 60);
    assert_eq!(term(&bench, 1), before);
}

/// The followers store one entry every 200 ms, so the backlog would take 20 s.
#[test]
fn a_transfer_ends_the_leadership_although_the_successor_cannot_catch_up() {
    let mut bench = Bench::newest(3);
    let present = term(&bench, 1);
    bench.submit(1, vec![command("a")]);
    bench.run_for(100);
    let limit = Rc::new(Cell::new(bench.server(1).replica().log().last().index));
    let passing = Rc::clone(&limit);
    bench.lose(move |content| {
        matches!(content, Content::Raft { term, message: Message::AppendEntries(append) }
            if *term == present && append.entries.last().is_some_and(|it| it.position.index > passing.get()))
    });
    for _ in 0..100 {
        bench.submit(1, vec![command("a")]);
    }
    bench.run_for(0);
    let request = bench.server_mut(1).administer(Order::HandOver(Some(NodeId(2))));
    for _ in 0..12 {
        let entry = bench.server(1).replica().log().entry_in_memory(limit.get().next()).cloned();
        if let Some(entry) = entry.filter(|_| term(&bench, 1) == present) {
            let log = bench.server(1).replica().log();
            let previous =
                LogPosition { term: log.term_at(limit.get()).unwrap(), index: limit.get() };
            limit.set(entry.position.index);
            let append = AppendEntries { previous, entries: vec![entry], commit: LogIndex(0) };
            let content = Content::Raft { term: present, message: Message::AppendEntries(append) };
            (2..=3).for_each(|node| bench.deliver(1, node, vec![content.clone()]));
        }
        bench.run_for(200);
    }
    let results = bench.server_mut(1).finished_admin_requests();
    assert_eq!(results, [(request, Ok(AdminSuccess::LedBy(NodeId(2))))]);
}
