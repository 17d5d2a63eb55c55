//! Writes enter the log only as fast as they are applied. The others wait where they can be refused.

use std::cell::Cell;
use std::sync::Arc;

use messages::Level;
use servers::group::admission::Overload;
use servers::group::api::{Outcome, Token};
use servers::group::server::ServerSettings;
use servers::machine::{Applied, Chunks, StateMachine, Unreadable, one_chunk};
use states::Time;
use unit_tests::driver::Cluster;

use crate::bench::command;

thread_local! {
    static WORK: Cell<u64> = const { Cell::new(0) };
}

/// The command `name 30 label` is of the kind `name`, and takes 30 ms by the stopwatch.
#[derive(Default)]
struct Sleeper(Vec<String>);

impl StateMachine for Sleeper {
    fn apply(&mut self, _: Applied, command: &[u8], _: &mut Vec<u8>) {
        let text = str::from_utf8(command).unwrap();
        WORK.set(WORK.get() + text.split(' ').nth(1).unwrap().parse::<u64>().unwrap() * 1_000);
        self.0.push(text.to_owned());
    }

    fn name_command(&self, command: &[u8]) -> Option<String> {
        str::from_utf8(command).unwrap().split(' ').next().map(str::to_owned)
    }

    fn query(&self, _: &[u8], _: &mut Vec<u8>) {}

    fn fresh(&self) -> Sleeper {
        Sleeper::default()
    }

    fn snapshot(&mut self) -> Box<dyn Chunks> {
        one_chunk(Vec::new())
    }

    fn restore(&mut self, _: &[u8]) -> Result<(), Unreadable> {
        Ok(())
    }

    fn digest(&self) -> u64 {
        self.0.len() as u64
    }
}

/// Node 1 leads. All nodes have timed these commands, and then their disks stop, so that whatever
/// is admitted stays in the log unapplied.
fn stalled_after(known: &[&str]) -> Cluster<Sleeper> {
    let mut cluster = Cluster::at_level(3, Level::NEWEST, &ServerSettings::default());
    (1..=3).for_each(|node| cluster.server_mut(node).set_stopwatch(Arc::new(|| Time(WORK.get()))));
    for text in known {
        cluster.submit(1, vec![command(text)]);
        cluster.run_for(100);
    }
    cluster.slow_disks(&[1, 2, 3]);
    cluster
}

/// Submits numbered copies of a command, and returns how many of them reach the log.
fn burst(cluster: &mut Cluster<Sleeper>, node: u64, text: &str, count: u64) -> (u64, Vec<Token>) {
    let last = |cluster: &Cluster<Sleeper>| cluster.server(1).replica().log().last().index.0;
    let before = last(cluster);
    let submit = |number| cluster.submit(node, vec![command(&format!("{text} {number}"))]);
    let tokens = (0..count).map(submit).collect();
    cluster.run_for(10);
    (last(cluster) - before, tokens)
}

fn resume(cluster: &mut Cluster<Sleeper>) {
    cluster.slow_disks(&[]);
    cluster.run_for(100);
}

fn is_done(cluster: &Cluster<Sleeper>, token: Token) -> bool {
    matches!(cluster.outcome(token), Some(Outcome::Done { .. }))
}

#[test]
fn a_burst_is_admitted_up_to_a_budget_and_the_rest_follows_in_order() {
    for node in [1, 2] {
        for (known, text, admitted) in
            [("a 0", "a 0", 50), ("a 20", "a 20", 5), ("a 900", "a 900", 1), ("a 0", "new 0", 1)]
        {
            let mut cluster = stalled_after(&[known]);
            let (appended, tokens) = burst(&mut cluster, node, text, 50);
            assert_eq!(appended, admitted, "{text} at node {node}");
            resume(&mut cluster);
            assert!(tokens.iter().all(|token| is_done(&cluster, *token)));
            let expected = Vec::from_iter((0..50).map(|number| format!("{text} {number}")));
            assert_eq!(cluster.machine(3).0[1..], expected);
        }
    }
}

/// Small values would otherwise be estimated like the large ones, and queue behind them.
#[test]
fn large_commands_do_not_delay_small_ones_of_the_same_name() {
    let large = format!("set 900 {}", "x".repeat(100_000));
    for node in [1, 2] {
        let mut cluster = stalled_after(&["set 0", &large]);
        assert_eq!(burst(&mut cluster, node, &large, 5).0, 1);
        assert_eq!(burst(&mut cluster, node, "set 0", 50).0, 50);
    }
}

#[test]
fn the_leader_bounds_the_work_of_all_nodes_together() {
    let mut cluster = stalled_after(&["slow 900"]);
    let bursts = [1, 2, 3].map(|node| burst(&mut cluster, node, "slow 900", 5));
    assert_eq!(bursts.each_ref().map(|(appended, _)| *appended), [1, 0, 0]);
    resume(&mut cluster);
    assert!(bursts.iter().flat_map(|(_, tokens)| tokens).all(|it| is_done(&cluster, *it)));
}

#[test]
fn light_and_new_commands_pass_a_queue_of_heavy_ones() {
    let mut cluster = stalled_after(&["slow 900", "quick 0"]);
    assert_eq!(burst(&mut cluster, 1, "slow 900", 50).0, 1);
    assert_eq!(burst(&mut cluster, 1, "quick 0", 20).0, 20);
    assert_eq!(burst(&mut cluster, 2, "new 0", 1).0, 1);
}

#[test]
fn followers_apply_a_slow_entry_without_waiting_for_the_next_heartbeat() {
    let mut cluster = stalled_after(&["slow 900"]);
    cluster.slow_disks(&[]);
    cluster.submit(1, vec![command("slow 900")]);
    cluster.run_for(0);
    assert_eq!(cluster.machine(2).0.len(), 2);
}

#[test]
fn a_kind_that_turns_slow_is_limited_after_one_run() {
    let mut cluster = stalled_after(&["script 0", "script 0", "script 1000"]);
    assert_eq!(burst(&mut cluster, 1, "script 1000", 50).0, 1);
}

#[test]
fn a_write_that_times_out_before_admission_is_refused_and_never_applied() {
    for node in [1, 2] {
        let mut cluster = stalled_after(&["slow 900"]);
        let (_, tokens) = burst(&mut cluster, node, "slow 900", 5);
        cluster.run_for(2_400);
        cluster.pass_time(200);
        cluster.run_for(0);
        resume(&mut cluster);
        assert!(matches!(cluster.outcome(tokens[0]), Some(Outcome::Uncertain { .. })));
        assert!(tokens[1..].iter().all(|it| cluster.outcome(*it) == Some(&Outcome::Busy)));
        assert_eq!(cluster.machine(1).0, ["slow 900", "slow 900 0"]);
    }
}

#[test]
fn only_writes_that_overload_has_delayed_are_discarded_when_their_clients_leave() {
    for (text, waited, applied) in [("slow 900", 200, 1), ("slow 900", 0, 5), ("new 0", 200, 5)] {
        let mut cluster = stalled_after(&["slow 900", "quick 0"]);
        burst(&mut cluster, 1, text, 5);
        cluster.run_for(waited);
        cluster.server_mut(1).discard_abandoned_writes(|_| true);
        let overload = (applied == 1).then_some(Overload::Applying);
        assert_eq!(cluster.server(1).overload(), overload);
        resume(&mut cluster);
        assert_eq!(cluster.machine(1).0.len(), 2 + applied, "{text} after {waited} ms");
    }
}

#[test]
fn the_newest_writes_go_first_once_clients_give_up() {
    let mut cluster = stalled_after(&["slow 900"]);
    let (_, tokens) = burst(&mut cluster, 1, "slow 900", 4);
    cluster.run_for(200);
    cluster.server_mut(1).discard_abandoned_writes(|token| token == tokens[1]);
    resume(&mut cluster);
    assert_eq!(cluster.machine(1).0[1..], ["slow 900 0", "slow 900 3", "slow 900 2"]);
}

#[test]
fn no_write_is_admitted_behind_an_entry_that_has_outlasted_the_timeout() {
    let mut cluster = stalled_after(&["quick 0"]);
    assert_eq!(burst(&mut cluster, 1, "quick 0", 1).0, 1);
    cluster.run_for(2_600);
    let (appended, tokens) = burst(&mut cluster, 1, "quick 0", 1);
    assert_eq!(appended, 0);
    let (_, forwarded) = burst(&mut cluster, 2, "quick 0", 1);
    assert_eq!(cluster.outcome(forwarded[0]), Some(&Outcome::Busy));
    assert_eq!(cluster.server(1).overload(), Some(Overload::Replicating));
    resume(&mut cluster);
    assert!(is_done(&cluster, tokens[0]));
}

#[test]
fn waiting_writes_go_to_the_next_leader() {
    let mut cluster = stalled_after(&["slow 900"]);
    let tokens = [1, 2, 3].map(|node| burst(&mut cluster, node, "slow 900", 3).1).concat();
    cluster.isolate(1);
    cluster.slow_disks(&[]);
    cluster.run_for(1_200);
    cluster.heal();
    cluster.run_for(1_000);
    assert!(cluster.leader_among(&[2, 3]).is_some());
    assert!(tokens.iter().all(|token| is_done(&cluster, *token)));
    assert_eq!(cluster.machine(1).0.len(), 10);
}

#[test]
fn a_follower_that_applies_nothing_holds_up_nobody() {
    let mut cluster = stalled_after(&["slow 900"]);
    cluster.server_mut(2).apply_backpressure(true);
    let tokens = [1, 2].map(|node| burst(&mut cluster, node, "slow 900", 10).1).concat();
    resume(&mut cluster);
    assert!(tokens.iter().all(|token| is_done(&cluster, *token)));
}
