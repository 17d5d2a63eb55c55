//! Old data is raised to the minimum level before it is served, and a cluster rises to the newest
//! level by itself.

use std::time::Duration;

use messages::{Boot, Learner, Level, Membership, NodeId};
use servers::group::admin::requests::{AdminError, AdminSuccess, Order};
use servers::group::api::{NodeRefusal, Outcome, PendingUpgrade, UpgradeBlocker};
use servers::group::server::ServerSettings;
use states::Micros;

use crate::bench::{Bench, command, query};

const ALL: [u64; 3] = [1, 2, 3];
const DELAY_MILLIS: u64 = 20_000;

/// Returns a cluster that an older program runs at this level, with one acknowledged write.
fn of_older_program(level: Level) -> Bench {
    let mut bench = Bench::at_level(3, level, &ServerSettings::default());
    let write = bench.submit(1, vec![command("old")]);
    bench.run_for(200);
    assert!(is_done(bench.outcome(write)));
    bench
}

fn restart_with_this_program(bench: &mut Bench, node: u64) {
    bench.node(node).setup.config.min_level = Level::OLDEST_SERVED;
    bench.restart(node);
}

fn is_done(outcome: Option<&Outcome>) -> bool {
    matches!(outcome, Some(Outcome::Done { .. }))
}

fn level(bench: &Bench, node: u64) -> Level {
    bench.server(node).status().level
}

#[test]
fn a_majority_raises_an_old_level_before_it_serves() {
    for old in [1, 9, 10, 11, 12, 13].map(Level) {
        let mut bench = of_older_program(old);
        bench.stop(1);
        [2, 3].into_iter().for_each(|node| restart_with_this_program(&mut bench, node));
        let writes = [2, 3].map(|node| bench.submit(node, vec![command("new")]));
        for _ in 0..2_000 {
            bench.run_for(1);
            for (node, write) in [2, 3].into_iter().zip(writes) {
                let has_served = is_done(bench.outcome(write));
                assert!(!has_served || level(&bench, node) == Level::OLDEST_SERVED, "{old}");
            }
        }
        assert!(writes.iter().all(|write| is_done(bench.outcome(*write))), "{old}");
        restart_with_this_program(&mut bench, 1);
        bench.run_for(1_000);
        assert_eq!(level(&bench, 1), Level::OLDEST_SERVED);
    }
}

#[test]
fn a_follower_of_an_older_leader_refuses_clients_until_the_level_is_raised() {
    let mut bench = of_older_program(Level::THIRTEENTH);
    restart_with_this_program(&mut bench, 2);
    bench.run_for(500);
    let requests = [
        bench.submit(2, vec![command("a")]),
        bench.submit(2, vec![query("a")]),
        bench.submit_stale(2, vec![query("a")]),
    ];
    bench.run_for(3_000);
    for request in requests {
        assert_eq!(bench.outcome(request), Some(&Outcome::Refused(NodeRefusal::LevelTooLow)));
    }
    bench.server_mut(1).administer(Order::RaiseLevel);
    let write = bench.submit(2, vec![command("b")]);
    bench.run_for(500);
    assert!(is_done(bench.outcome(write)));
}

#[test]
fn the_plain_protocol_stays_at_level_1() {
    let settings = ServerSettings { auto_upgrade: Some(Micros(0)), ..ServerSettings::default() };
    let mut bench = Bench::with_settings(3, settings);
    bench.server_mut(1).administer(Order::RaiseLevel);
    bench.run_for(5_000);
    assert_eq!(level(&bench, 1), Level::FIRST);
}

/// Returns a cluster at the level of the last release, whose nodes have just been restarted with this program.
fn just_upgraded() -> Bench {
    let auto_upgrade = Some(Micros(1_000 * DELAY_MILLIS));
    let settings = ServerSettings { auto_upgrade, ..ServerSettings::default() };
    let mut bench = Bench::at_level(3, Level::OLDEST_SERVED, &settings);
    ALL.into_iter().for_each(|node| bench.node(node).setup.reads_known_incarnations = true);
    bench
}

/// Restarts a node as the incarnation that its data directory counts.
fn restart(bench: &mut Bench, node: u64) {
    bench.restart_as(node, Boot(0));
}

fn pending(bench: &Bench) -> Option<PendingUpgrade> {
    bench.server(bench.leader_among(&bench.running()).expect("a leader")).status().upgrade
}

#[test]
fn restarts_and_elections_do_not_restart_the_wait_for_the_upgrade() {
    let mut bench = just_upgraded();
    for _ in 0..3 {
        bench.run_for(DELAY_MILLIS / 4);
        ALL.into_iter().for_each(|node| restart(&mut bench, node));
    }
    bench.run_for(DELAY_MILLIS / 4 - 2_000);
    // Each restart loses up to a second that was not persisted yet.
    let is_soon = |time| (Duration::from_secs(1)..Duration::from_secs(6)).contains(&time);
    assert!(matches!(pending(&bench), Some(PendingUpgrade::In(time)) if is_soon(time)));
    assert_eq!(level(&bench, 1), Level::OLDEST_SERVED);
    bench.run_for(8_000);
    assert_eq!(ALL.map(|node| level(&bench, node)), [Level::NEWEST; 3]);
    assert_eq!(pending(&bench), None);
}

#[test]
fn the_wait_begins_again_for_a_node_whose_directory_has_no_record_of_it() {
    let mut bench = just_upgraded();
    bench.run_for(DELAY_MILLIS / 2);
    // As after a rollback, since an older program drops the record.
    bench.node(3).setup.reads_known_incarnations = false;
    restart(&mut bench, 3);
    bench.run_for(DELAY_MILLIS - 1_000);
    assert_eq!(level(&bench, 1), Level::OLDEST_SERVED);
    bench.run_for(3_000);
    assert_eq!(level(&bench, 1), Level::NEWEST);
}

#[test]
fn time_in_which_members_are_off_or_frozen_does_not_count() {
    for (nodes, is_frozen) in [(&ALL[..], false), (&[3], false), (&ALL, true), (&[3], true)] {
        let mut bench = just_upgraded();
        bench.run_for(DELAY_MILLIS / 4);
        match is_frozen {
            true => bench.pause(nodes),
            false => nodes.iter().for_each(|node| bench.stop(*node)),
        }
        bench.run_for(2 * DELAY_MILLIS);
        match is_frozen {
            true => bench.pause(&[]),
            false => nodes.iter().for_each(|node| restart(&mut bench, *node)),
        }
        bench.run_for(DELAY_MILLIS / 2);
        assert_eq!(level(&bench, 1), Level::OLDEST_SERVED, "{nodes:?}, frozen: {is_frozen}");
        bench.run_for(DELAY_MILLIS / 2);
        assert_eq!(level(&bench, 1), Level::NEWEST, "{nodes:?}, frozen: {is_frozen}");
    }
}

#[test]
fn a_wrong_clock_does_not_shorten_the_wait() {
    let mut bench = just_upgraded();
    bench.run_for(2_000);
    bench.node(1).setup.skew = 1_000 * 10 * DELAY_MILLIS as i64;
    bench.run_for(DELAY_MILLIS / 2);
    assert_eq!(level(&bench, 1), Level::OLDEST_SERVED);
}

#[test]
fn any_member_can_hold_the_upgrade_back() {
    let hold_back = |blocker, bench: &mut Bench| match blocker {
        UpgradeBlocker::Silent => bench.stop(3),
        UpgradeBlocker::OlderArchiver => bench.server_mut(3).set_outdated_archiver(true),
        _ => {
            bench.node(3).setup.settings.auto_upgrade = None;
            restart(bench, 3);
        }
    };
    for blocker in [UpgradeBlocker::Silent, UpgradeBlocker::OlderArchiver, UpgradeBlocker::Setting]
    {
        let mut bench = just_upgraded();
        bench.run_for(2_000);
        hold_back(blocker, &mut bench);
        bench.run_for(DELAY_MILLIS + 5_000);
        assert_eq!(pending(&bench), Some(PendingUpgrade::WaitsFor(vec![(NodeId(3), blocker)])));
        assert_eq!(level(&bench, 1), Level::OLDEST_SERVED);
        bench.node(3).setup.settings.auto_upgrade = Some(Micros(1_000 * DELAY_MILLIS));
        restart(&mut bench, 3);
        bench.run_for(if blocker == UpgradeBlocker::Silent { DELAY_MILLIS } else { 0 } + 3_000);
        assert_eq!(level(&bench, 1), Level::NEWEST, "{blocker:?}");
    }
}

#[test]
fn an_older_archiver_at_any_member_also_holds_an_operator_back() {
    let delays = [None, Some(Micros(1_000 * DELAY_MILLIS))];
    for (node, auto_upgrade) in [1, 3].into_iter().flat_map(|node| delays.map(|it| (node, it))) {
        let settings = ServerSettings { auto_upgrade, ..ServerSettings::default() };
        let mut bench = Bench::at_level(3, Level::OLDEST_SERVED, &settings);
        let mut raise = |has_outdated_archiver| {
            bench.server_mut(node).set_outdated_archiver(has_outdated_archiver);
            bench.run_for(2_000);
            bench.server_mut(1).administer(Order::RaiseLevel);
            bench.run_for(500);
            (bench.server_mut(1).finished_admin_requests().remove(0).1, level(&bench, 1))
        };
        let refused = Err(AdminError::OlderArchiver(NodeId(node)));
        assert_eq!(raise(true), (refused, Level::OLDEST_SERVED), "{auto_upgrade:?}");
        assert_eq!(raise(false), (Ok(AdminSuccess::Raised), Level::NEWEST));
        // Nothing is left to refuse.
        assert_eq!(raise(true), (Ok(AdminSuccess::Raised), Level::NEWEST));
    }
}

#[test]
fn a_standby_holds_the_upgrade_back_also_while_it_is_silent() {
    let mut bench = just_upgraded();
    let learners = [Learner::new_standby_placeholder(NodeId(3))].into();
    let wanted = Membership { learners, ..Membership::of([1, 2].map(NodeId)) };
    bench.run_for(2_000);
    bench.server_mut(1).administer(Order::Change(wanted.into()));
    bench.run_for(500);
    assert!(bench.server(1).replica().is_standby(NodeId(3)));
    bench.node(3).setup.settings.auto_upgrade = None;
    restart(&mut bench, 3);
    bench.run_for(DELAY_MILLIS);
    bench.stop(3);
    bench.run_for(5_000);
    assert_eq!(level(&bench, 1), Level::OLDEST_SERVED);
    let silent = vec![(NodeId(3), UpgradeBlocker::Silent)];
    assert_eq!(pending(&bench), Some(PendingUpgrade::WaitsFor(silent)));
    bench.server_mut(1).administer(Order::RaiseLevel);
    bench.run_for(500);
    assert_eq!(level(&bench, 1), Level::NEWEST);
}
