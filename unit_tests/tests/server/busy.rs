//! Nodes whose state machine takes long: they cause no election, and others wait.

use messages::NodeId;
use servers::group::api::Outcome;
use servers::transport::Lane;
use states::Role;

use crate::bench::{Bench, command, forwards, query};

/// Lets time pass in which these nodes take no turn, but send their signs of life.
pub fn busy_for(bench: &mut Bench, millis: u64, ids: &[u64]) {
    bench.pause(ids);
    for _ in 0..millis / 50 {
        for &id in ids {
            let sign = Vec::from_iter(bench.server(id).keep_alive_envelope());
            for to in bench.server(id).keep_alive_recipients() {
                bench.send(id, (to, Lane::Control, sign.clone()));
            }
        }
        bench.run_for(50);
    }
    bench.pause(&[]);
}

#[test]
fn a_busy_leader_stays_and_clients_of_the_others_wait() {
    let mut bench = Bench::newest(3);
    let before = bench.server(1).leadership();
    let tokens = [bench.submit(2, vec![command("a")]), bench.submit(3, vec![query("")])];
    busy_for(&mut bench, 6_000, &[1]);
    assert_eq!(tokens.map(|token| bench.outcome(token)), [None, None]);
    bench.run_for(500);
    assert_eq!(bench.server(1).leadership(), before);
    assert!(tokens.iter().all(|token| matches!(bench.outcome(*token), Some(Outcome::Done { .. }))));
    assert_eq!(bench.machine(3).commands, ["a"]);
}

#[test]
fn busy_followers_keep_their_leader() {
    for (count, dead, busy) in [(3, &[][..], &[2, 3][..]), (3, &[], &[1, 2, 3]), (5, &[4, 5], &[2])]
    {
        let mut bench = Bench::newest(count);
        let before = bench.server(1).leadership();
        dead.iter().for_each(|id| bench.stop(*id));
        busy_for(&mut bench, 3_000, busy);
        bench.run_for(500);
        assert_eq!(bench.server(1).leadership(), before, "{busy:?} of {count}");
    }
}

#[test]
fn signs_of_life_of_a_minority_keep_no_leader() {
    let mut bench = Bench::newest(5);
    [3, 4, 5].into_iter().for_each(|id| bench.stop(id));
    busy_for(&mut bench, 500, &[2]);
    assert_ne!(bench.server(1).leadership().role, Role::Leader);
}

#[test]
fn a_sign_of_life_confirms_no_read() {
    let mut bench = Bench::newest(3);
    let read = bench.submit(1, vec![query("")]);
    busy_for(&mut bench, 1_000, &[2, 3]);
    assert_eq!(bench.outcome(read), None);
    assert_eq!(bench.server(1).leadership().leader, Some(NodeId(1)));
}

#[test]
fn a_busy_leader_that_nobody_hears_steps_down_when_it_wakes() {
    let mut bench = Bench::newest(3);
    bench.isolate(1);
    busy_for(&mut bench, 1_000, &[1]);
    bench.turn(1);
    assert_ne!(bench.server(1).leadership().role, Role::Leader);
    assert!(bench.leader_among(&[2, 3]).is_some());
}

#[test]
fn a_request_waits_for_busy_nodes_no_longer_than_max_busy() {
    let mut bench = Bench::newest(3);
    let write = bench.submit(1, vec![command("a")]);
    busy_for(&mut bench, 12_400, &[2, 3]);
    assert_eq!(bench.outcome(write), None);
    busy_for(&mut bench, 200, &[2, 3]);
    assert!(matches!(bench.outcome(write), Some(Outcome::Uncertain { .. })));
}

#[test]
fn a_write_of_level_1_is_not_forwarded_again_when_it_gets_more_time() {
    let mut bench = Bench::elected(3);
    let write = bench.submit(2, vec![command("a")]);
    busy_for(&mut bench, 3_000, &[1]);
    assert_eq!((bench.outcome(write), forwards(&bench).len()), (None, 1));
    bench.run_for(500);
    assert!(matches!(bench.outcome(write), Some(Outcome::Done { .. })));
    assert_eq!(bench.machine(3).commands, ["a"]);
}

#[test]
fn a_turn_that_is_over_its_time_runs_one_command() {
    let mut bench = Bench::newest(1);
    bench.submit(1, vec![command("a"), command("b"), command("c")]);
    bench.turn(1);
    bench.complete_writes(1);
    bench.turn_with(1, &|server| server.applier().end_turn_flag().raise());
    assert_eq!(bench.machine(1).commands, ["a"]);
    bench.turn(1);
    assert_eq!(bench.machine(1).commands, ["a", "b", "c"]);
}

#[test]
fn echoes_that_have_waited_for_a_busy_leader_do_not_move_the_time_of_day() {
    let mut bench = Bench::newest(3);
    bench.pass_time(50);
    bench.turn(1);
    let last = bench.server(1).replica().log().last();
    busy_for(&mut bench, 3_000, &[1]);
    bench.run_for(500);
    assert_eq!(bench.server(1).replica().log().last(), last, "no entry tells of the clocks");
}

#[test]
fn while_memory_is_short_nothing_is_applied_and_clients_wait() {
    let mut bench = Bench::newest(3);
    let write = bench.submit(1, vec![command("a")]);
    for _ in 0..40 {
        bench.server_mut(1).apply_backpressure(true);
        bench.run_for(100);
    }
    assert!(bench.machine(1).commands.is_empty() && bench.machine(2).commands == ["a"]);
    assert_eq!(bench.outcome(write), None);
    bench.server_mut(1).apply_backpressure(false);
    bench.run_for(10);
    assert!(matches!(bench.outcome(write), Some(Outcome::Done { .. })));
}
