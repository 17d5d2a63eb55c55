//! Effects of time alone: a state machine with alarms, on servers in virtual time. A leader looks
//! at least every 50 ms, with its heartbeats, and adds a no-op entry within another 100 ms.

use messages::{Operation, Payload};
use servers::group::api::Outcome;

use crate::bench::{Bench, command, query};
use crate::requests::done;

fn entries(bench: &Bench) -> u64 {
    bench.server(1).replica().log().last().index.0
}

fn ask(bench: &mut Bench, at: u64, operation: Operation) -> String {
    let token = bench.submit(at, vec![operation]);
    bench.run_for(10);
    done(bench.outcome(token)).remove(0)
}

/// If something is due by the leader's current time but not by the applied log time, a linearizable
/// read first waits for a no-op entry to be committed.
#[test]
fn a_read_does_not_see_what_is_due_by_the_leaders_time() {
    for at in [1, 2] {
        let mut bench = Bench::elected(3);
        ask(&mut bench, at, command("alarm 500"));
        let before = entries(&bench);
        bench.run_for(460);
        assert_eq!(ask(&mut bench, at, query("alarms")), "alarms=1");
        assert_eq!(entries(&bench), before, "nothing was due, nothing was appended");
        bench.run_for(30);
        assert_eq!(entries(&bench), before, "no entry has come since it is due");
        assert_eq!(ask(&mut bench, at, query("alarms")), "alarms=0");
        let log = bench.server(1).replica().log();
        assert_eq!(log.last().index.0, before + 1);
        assert_eq!(log.entry_in_memory(log.last().index).unwrap().payload, Payload::NoOp);
    }
}

#[test]
fn reads_that_meet_what_is_due_share_a_no_op_entry() {
    let mut bench = Bench::elected(3);
    ask(&mut bench, 1, command("alarm 500"));
    bench.run_for(500);
    let before = entries(&bench);
    let tokens: Vec<_> =
        (0..5).map(|_| bench.submit(1, vec![query("x"), query("alarms")])).collect();
    let other = bench.submit(1, vec![query("x")]);
    bench.run_for(10);
    for token in tokens {
        assert_eq!(done(bench.outcome(token)), ["x=1", "alarms=0"]);
    }
    assert_eq!(done(bench.outcome(other)), ["x=1"]);
    assert_eq!(entries(&bench), before + 1);
}

/// A stale read goes by the applied log time.
#[test]
fn a_stale_read_uses_log_time() {
    let mut bench = Bench::elected(3);
    ask(&mut bench, 1, command("alarm 500"));
    let before = entries(&bench);
    bench.run_for(500);
    for at in [1, 2] {
        let token = bench.submit_stale(at, vec![query("alarms")]);
        bench.turn(at);
        assert_eq!(done(bench.outcome(token)), ["alarms=1"]);
    }
    assert_eq!(entries(&bench), before);
}

/// While something is due and no entry comes, the leader adds no-op entries. An idle cluster
/// without anything due adds none.
#[test]
fn what_is_due_goes_without_being_asked_for_and_then_all_is_silent() {
    let mut bench = Bench::elected(3);
    bench.run_for(10_000);
    let idle = entries(&bench);
    bench.run_for(10_000);
    assert_eq!(entries(&bench), idle);

    let token = bench.submit(1, (0..9).map(|_| command("alarm 500")).collect());
    bench.run_for(400);
    assert_eq!(done(bench.outcome(token)).len(), 9);
    let before = entries(&bench);
    bench.run_for(600);
    assert_eq!(entries(&bench), before + 5, "nine alarms, two an entry");
    for at in [1, 2, 3] {
        let token = bench.submit_stale(at, vec![query("alarms")]);
        bench.run_for(1);
        assert_eq!(done(bench.outcome(token)), ["alarms=0"]);
    }
    bench.run_for(10_000);
    assert_eq!(entries(&bench), before + 5);
}

/// Alarms that become due shortly after each other share no-op entries.
#[test]
fn no_op_entries_come_now_and_then() {
    let mut bench = Bench::elected(1);
    let alarms = (0..200).map(|at| command(&format!("alarm {}", 1000 + 10 * at)));
    bench.submit(1, alarms.collect());
    bench.run_for(900);
    let before = entries(&bench);
    bench.run_for(3_000);
    let no_ops = entries(&bench) - before;
    assert!((100..=130).contains(&no_ops), "{no_ops}: two an entry are the fewest");
}

/// The no-op entry that a read waits for may never be committed. Then the next leader answers the
/// read, or it times out; a read never has an uncertain outcome.
#[test]
fn a_held_read_outlives_its_leader() {
    let mut bench = Bench::elected(3);
    ask(&mut bench, 2, command("alarm 500"));
    bench.run_for(500);
    let here = bench.submit(1, vec![query("alarms")]);
    let there = bench.submit(2, vec![query("alarms")]);
    bench.turn(2);
    for at in [1, 2, 3, 1] {
        bench.turn(at); // the reads are sent, the round is echoed, the reads wait
    }
    bench.isolate(1);
    bench.run_for(1_500);
    assert_eq!(done(bench.outcome(there)), ["alarms=0"]);
    bench.run_for(1_500);
    let ended = bench.outcome(here);
    assert!(matches!(ended, Some(Outcome::NoLeader { .. })), "{ended:?}");
    bench.heal();
    bench.run_for(1_000);
    assert_eq!(ask(&mut bench, 1, query("alarms")), "alarms=0");
}

/// The read meets what is due in the very turn in which its time is over.
#[test]
fn no_entry_is_appended_for_a_read_that_has_timed_out() {
    let mut bench = Bench::elected(3);
    bench.run_for(2_500);
    ask(&mut bench, 1, command("alarm 500"));
    bench.run_for(500);
    let before = entries(&bench);
    let late = bench.submit_late(1, 2_499, vec![query("alarms")]);
    bench.turn(1);
    bench.pass_time(1);
    for at in [2, 3, 1] {
        bench.turn(at);
    }
    assert_eq!(bench.outcome(late), Some(&Outcome::Busy));
    bench.run_for(10);
    assert_eq!(entries(&bench), before);
}
