//! Writes enter the log only as fast as they are applied. The others wait where they can be refused.

use std::cell::Cell;
use std::sync::Arc;

use messages::Level;
use servers::group::admission::Overload;
use servers::group::api::{Outcome, Token};
use servers::group::server::{Event, ServerSettings};
use servers::machine::hooks::Scheduling;
use servers::machine::{Applied, Chunks, StateMachine, Unreadable, one_chunk};
use states::{Space, Time};
use unit_tests::driver::Cluster;

use crate::bench::{command, forward, query};

thread_local! {
    static WORK: Cell<u64> = const { Cell::new(0) };
}

/// The command `name 30 label` is of the kind `name`, and takes 30 ms by the stopwatch. It is
/// refused if its label is `refused`, and is a script if its name begins with `eval`.
#[derive(Default)]
struct Sleeper(Vec<String>);

impl StateMachine for Sleeper {
    fn apply(&mut self, _: Applied, command: &[u8], reply: &mut Vec<u8>) {
        let text = str::from_utf8(command).unwrap();
        WORK.set(WORK.get() + text.split(' ').nth(1).unwrap().parse::<u64>().unwrap() * 1_000);
        self.0.push(text.to_owned());
        reply.extend_from_slice(command);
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

    fn scheduling(&self) -> &dyn Scheduling {
        self
    }
}

impl Scheduling for Sleeper {
    fn name_command(&self, command: &[u8]) -> Option<String> {
        str::from_utf8(command).unwrap().split(' ').next().map(str::to_owned)
    }

    fn runs_script(&self, command: &[u8]) -> bool {
        command.starts_with(b"eval")
    }

    fn hides_cost(&self, command: &[u8], reply: &[u8]) -> bool {
        self.runs_script(command) && reply.ends_with(b" refused")
    }
}

/// Node 1 leads. All nodes have timed these commands, and then their disks stop, so that whatever
/// is admitted stays in the log unapplied.
fn stalled_after(known: &[&str]) -> Cluster<Sleeper> {
    stalled_at(Level::NEWEST, known)
}

fn stalled_at(level: Level, known: &[&str]) -> Cluster<Sleeper> {
    let mut cluster = Cluster::at_level(3, level, &ServerSettings::default());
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
fn a_new_command_passes_a_queue_of_new_scripts() {
    for node in [1, 2] {
        let mut cluster = stalled_after(&[]);
        assert_eq!(burst(&mut cluster, 1, "eval1 900", 5).0, 1);
        assert_eq!(burst(&mut cluster, node, "eval2 900", 5).0, 0);
        assert_eq!(burst(&mut cluster, node, "new 0", 5).0, 1);
    }
}

#[test]
fn a_write_that_timed_out_never_takes_effect_after_the_next_one_of_its_client() {
    let blockers = [("slow 900", "slow 900 old"), ("new 0", "newer 0 old"), ("a 20", "a 20 old")];
    for level in [Level::FIRST, Level::NEWEST] {
        for (blocker, old) in blockers {
            for (node, waited) in [(1, 0), (1, 300), (2, 0), (2, 300)] {
                let mut cluster = stalled_at(level, &["slow 900", "a 20", "quick 0"]);
                burst(&mut cluster, 1, blocker, 5);
                // An older request keeps the node's low-water mark below the write.
                burst(&mut cluster, node, "quick 0", 1);
                let first = cluster.submit_late(node, 2_490 - waited, vec![command(old)]);
                cluster.run_for(waited + 20);
                assert!(cluster.outcome(first).is_some() && !is_done(&cluster, first));
                let second = cluster.submit(node, vec![command("quick 0 new")]);
                cluster.run_for(10);
                resume(&mut cluster);
                assert!(is_done(&cluster, second));
                let applied = &cluster.machine(1).0;
                let place = |text| applied.iter().position(|it| it == text);
                assert!(place(old) < place("quick 0 new"), "node {node}, {level}: {applied:?}");
            }
        }
    }
}

#[test]
fn a_waiting_write_survives_later_writes_and_the_timeout_of_an_earlier_one() {
    let mut cluster = stalled_after(&["slow 900", "quick 0"]);
    burst(&mut cluster, 1, "slow 900", 1);
    let earlier = cluster.submit_late(2, 2_490, vec![command("quick 0")]);
    let (_, waiting) = burst(&mut cluster, 2, "slow 900", 1);
    cluster.run_for(10);
    assert!(matches!(cluster.outcome(earlier), Some(Outcome::Uncertain { .. })));
    assert_eq!(burst(&mut cluster, 2, "quick 0", 1).0, 1);
    resume(&mut cluster);
    assert!(is_done(&cluster, waiting[0]));
}

#[test]
fn the_writes_of_a_node_that_revokes_nothing_are_appended_in_order() {
    let mut cluster = stalled_after(&["slow 900", "quick 0"]);
    burst(&mut cluster, 1, "slow 900", 1);
    let term = cluster.server(1).replica().term();
    let writes = [(1, "slow 900 old"), (2, "quick 0 new")];
    cluster.deliver(2, 1, writes.map(|(id, it)| forward(id, term, vec![command(it)])).to_vec());
    cluster.run_for(10);
    resume(&mut cluster);
    assert_eq!(cluster.machine(1).0[3..], ["slow 900 old", "quick 0 new"]);
}

#[test]
fn a_quick_refusal_makes_a_kind_light_unless_it_hides_the_cost() {
    let refused = "eval 0 refused";
    for (known, admitted) in [
        (&[refused][..], 1),
        (&["eval 100", refused, refused], 1),
        (&["eval 0", "eval 1000 refused"], 1),
        (&["eval 0", refused], 50),
    ] {
        let mut cluster = stalled_after(known);
        assert_eq!(burst(&mut cluster, 1, "eval 100", 50).0, admitted, "after {known:?}");
    }
    let mut cluster = stalled_after(&["set 0 refused"]);
    assert_eq!(burst(&mut cluster, 1, "set 0", 50).0, 50);
}

#[test]
fn a_request_that_has_spent_its_time_behind_others_is_not_told_that_there_is_no_leader() {
    for (node, waited) in [(1, 2_500), (1, 2_499), (2, 2_500), (2, 2_499)] {
        let mut cluster = stalled_after(&[]);
        let read = cluster.submit_late(node, waited, vec![query("a")]);
        cluster.turn(node);
        cluster.pass_time(1);
        cluster.turn(node);
        assert_eq!(cluster.outcome(read), Some(&Outcome::Busy), "node {node} after {waited} ms");
    }
    let mut cluster = stalled_after(&[]);
    cluster.isolate(2);
    cluster.run_for(1_000);
    let read = cluster.submit_late(2, 2_500, vec![query("a")]);
    cluster.run_for(1);
    assert!(matches!(cluster.outcome(read), Some(Outcome::NoLeader { .. })));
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
fn a_waiting_write_is_applied_although_its_client_has_left() {
    for (text, waited) in [("slow 900", 200), ("slow 900", 0), ("new 0", 200)] {
        let mut cluster = stalled_after(&["slow 900", "quick 0"]);
        burst(&mut cluster, 1, text, 5);
        cluster.run_for(waited);
        cluster.server_mut(1).check_waiting_writes(|_| true);
        assert_eq!(cluster.server(1).overload(), (waited > 0).then_some(Overload::Applying));
        resume(&mut cluster);
        assert_eq!(cluster.machine(1).0.len(), 7, "{text} after {waited} ms");
    }
}

#[test]
fn a_busy_node_extends_the_wait_only_for_clients_that_are_still_there() {
    let mut cluster = stalled_after(&["slow 900"]);
    let (_, tokens) = burst(&mut cluster, 1, "slow 900", 3);
    cluster.run_for(2_400);
    cluster.server_mut(1).check_waiting_writes(|token| token == tokens[1]);
    let now = cluster.now();
    cluster.server_mut(1).note_busy(now);
    cluster.run_for(120);
    assert_eq!([1, 2].map(|it| cluster.outcome(tokens[it])), [Some(&Outcome::Busy), None]);
}

#[test]
fn a_client_that_gives_up_lets_only_a_few_of_the_newest_writes_go_first() {
    let mut cluster = stalled_after(&["slow 900"]);
    let (_, tokens) = burst(&mut cluster, 1, "slow 900", 8);
    for _ in 0..2 {
        cluster.run_for(200);
        cluster.server_mut(1).check_waiting_writes(|token| token == tokens[1]);
    }
    resume(&mut cluster);
    let expected = [0, 7, 6, 5, 4, 1, 2, 3].map(|number| format!("slow 900 {number}"));
    assert_eq!(cluster.machine(1).0[1..], expected);
}

/// Lets one round of writes through the disks, as over a link with a long round trip.
fn run_one_round(cluster: &mut Cluster<Sleeper>) {
    (1..=3).for_each(|node| cluster.complete_writes(node));
    cluster.run_for(20);
}

#[test]
fn distinct_scripts_fill_a_budget_within_a_few_round_trips() {
    for (millis, rounds, applied) in [(0, 7, 127), (3, 7, 96), (40, 7, 13)] {
        let mut cluster = stalled_after(&[]);
        for number in 0..200 {
            cluster.submit(1, vec![command(&format!("eval{number} {millis}"))]);
        }
        cluster.run_for(0);
        (0..rounds).for_each(|_| run_one_round(&mut cluster));
        assert_eq!(cluster.machine(1).0.len(), applied, "scripts of {millis} ms");
    }
}

#[test]
fn bytes_are_limited_from_a_timeout_until_nothing_has_waited_for_a_while() {
    let large = format!("set 0 {}", "x".repeat(40_000));
    for node in [1, 2] {
        let mut cluster = stalled_after(&["set 0", &large]);
        let late = cluster.submit_late(node, 2_490, vec![command(&large)]);
        cluster.run_for(20);
        assert!(matches!(cluster.outcome(late), Some(Outcome::Uncertain { .. })));
        let (appended, tokens) = burst(&mut cluster, node, &large, 20);
        assert_eq!(appended, 2);
        assert_eq!(burst(&mut cluster, node, "set 0", 50).0, 50, "small writes pass");
        cluster.run_for(200);
        cluster.server_mut(node).check_waiting_writes(|_| false);
        assert_eq!(cluster.server(node).overload(), Some(Overload::Replicating));

        resume(&mut cluster);
        assert!(tokens.iter().all(|token| is_done(&cluster, *token)));
        cluster.slow_disks(&[1, 2, 3]);
        assert_eq!(burst(&mut cluster, node, &large, 30).0, 22, "as many more as have succeeded");

        resume(&mut cluster);
        cluster.run_for(2_500);
        cluster.slow_disks(&[1, 2, 3]);
        assert_eq!(burst(&mut cluster, node, &large, 30).0, 30);
    }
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
fn full_disks_are_named_at_once_behind_an_entry_that_they_have_held_up() {
    for full in [&[1, 2, 3][..], &[2, 3]] {
        let mut cluster = stalled_after(&["quick 0"]);
        assert_eq!(burst(&mut cluster, 1, "quick 0", 1).0, 1);
        full.iter().for_each(|node| cluster.tell(*node, Event::Space(Space::Full)));
        cluster.run_for(2_600);
        for node in [1, 2] {
            let (_, tokens) = burst(&mut cluster, node, "quick 0", 1);
            assert_eq!(cluster.outcome(tokens[0]), Some(&Outcome::Full), "{full:?}, at {node}");
        }
        assert_eq!(cluster.server(1).overload(), None);
    }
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
