//! The voter with the highest priority leads, unless it has shown that it is no good at it.

use messages::NodeId;
use servers::group::admin::requests::Order;

use crate::bench::{Bench, command};

const ALL: [u64; 3] = [1, 2, 3];

fn restart_with_priority(bench: &mut Bench, id: u64, priority: u64) {
    bench.node(id).setup.settings.priority = priority;
    bench.restart(id);
}

/// A cluster that node 1 leads, and whose nodes 2 and 3 have just started with these priorities.
fn with_priorities(second: u64, third: u64) -> Bench {
    let mut bench = Bench::newest(3);
    restart_with_priority(&mut bench, 2, second);
    restart_with_priority(&mut bench, 3, third);
    bench
}

/// Writes twenty times a second, while the disks of `slow` take 400 ms. Returns the leaders in
/// their order.
fn leaders_under_load(bench: &mut Bench, seconds: u64, slow: &[u64]) -> Vec<u64> {
    let mut leaders = Vec::new();
    bench.slow_disks(slow);
    for step in 0..seconds * 20 {
        bench.submit(1, vec![command("a")]);
        bench.run_for(50);
        if step % 8 == 0 {
            slow.iter().for_each(|node| bench.complete_writes(*node));
        }
        leaders.extend(bench.leader_among(&ALL));
    }
    bench.slow_disks(&[]);
    leaders.dedup();
    leaders
}

#[test]
fn the_highest_priority_leads_after_one_transfer() {
    for (second, third, leaders) in [(1, 2, &[1, 3][..]), (2, 1, &[1, 2]), (0, 0, &[1])] {
        assert_eq!(leaders_under_load(&mut with_priorities(second, third), 20, &[]), leaders);
    }
    assert_eq!(leaders_under_load(&mut with_priorities(5, 5), 20, &[]).len(), 2);
}

#[test]
fn the_next_priority_leads_while_the_highest_is_down_or_slow() {
    let mut bench = with_priorities(1, 2);
    bench.stop(3);
    assert_eq!(leaders_under_load(&mut bench, 10, &[]), [1, 2]);
    assert_eq!(leaders_under_load(&mut with_priorities(1, 2), 10, &[3]), [1, 2]);
}

#[test]
#[ignore = "slow"]
fn a_slow_disk_gets_the_lead_back_only_when_it_has_kept_up_under_load() {
    let mut bench = with_priorities(0, 1);
    assert_eq!(leaders_under_load(&mut bench, 5, &[]), [1, 3]);
    let leaders = leaders_under_load(&mut bench, 150, &[3]);
    let [3, other] = leaders[..] else { panic!("{leaders:?}") };
    bench.run_for(300_000);
    assert_eq!(leaders_under_load(&mut bench, 5, &[3]), [other], "idling has shown nothing");
    assert_eq!(leaders_under_load(&mut bench, 55, &[]), [other]);
    assert_eq!(leaders_under_load(&mut bench, 10, &[]), [other, 3]);
}

#[test]
fn a_node_that_loses_the_lead_again_and_again_waits_longer_each_time() {
    let mut bench = with_priorities(0, 1);
    bench.run_for(5_000);
    for (leads_for, rest) in [(0, 10_000), (0, 20_000), (0, 40_000), (640_000, 10_000)] {
        bench.run_for(leads_for);
        bench.server_mut(3).administer(Order::HandOver(Some(NodeId(1))));
        bench.run_for(rest);
        assert_eq!(bench.leader_among(&ALL), Some(1), "for {rest} ms");
        bench.run_for(3_000);
        assert_eq!(bench.leader_among(&ALL), Some(3), "after {rest} ms");
    }
}

#[test]
fn nothing_is_offered_in_the_plain_protocol() {
    let mut bench = Bench::elected(3);
    restart_with_priority(&mut bench, 3, 1);
    assert_eq!(leaders_under_load(&mut bench, 10, &[]), [1]);
}
