//! The leader's transfer of a snapshot to a follower: in parts, resumed where it stopped, within
//! the configured rate, and given up without progress. A node never sends parts in a term that it
//! does not lead. The server runs without threads.

use messages::{NodeId, Term};
use servers::group::server::ServerSettings;
use servers::group::snapshots::sending::Sending;
use states::{Config, Decision, Time};
use unit_tests::snapshot_files::meta;

use crate::snapshot_leader::{Leading, NEEDY, Wanted};

/// Settings with parts of 100 bytes and no limit on the rate.
fn quickly() -> ServerSettings {
    ServerSettings { snapshot_part: 100, snapshot_rate: 1 << 40, ..ServerSettings::default() }
}

fn wanted(offset: u64, length: usize) -> Wanted {
    Wanted { offset, length }
}

/// A transfer is resumed at the offset that the follower reports.
#[test]
fn what_the_follower_has_is_not_sent_again() {
    let mut leader = Leading::with_snapshot_of(1_000, quickly());
    leader.has_taken(700);
    assert_eq!(leader.wanted, [700, 800, 900].map(|offset| wanted(offset, 100)));
    leader.read_all();
    leader.has_taken(200); // it restarted, and its disk had lost some parts
    assert_eq!(leader.wanted[0], wanted(200, 100));
}

/// When parts are lost, the leader asks the follower again after some silence, and resends them.
#[test]
fn what_was_lost_is_sent_again() {
    let mut leader = Leading::with_snapshot_of(400, quickly());
    leader.has_taken(0);
    leader.read_all();
    leader.sent.clear();
    leader.has_taken(200);
    leader.pass(600);
    assert_eq!(leader.parts(), [(200, 0)], "how far is it?");
    leader.has_taken(200);
    assert_eq!(leader.wanted, [200, 300].map(|offset| wanted(offset, 100)));
}

/// Each part takes longer than the leader waits before it asks. Its questions travel behind them.
#[test]
fn what_is_only_slow_is_not_sent_again() {
    let mut leader = Leading::with_snapshot_of(400, quickly());
    leader.has_taken(0);
    leader.read_all();
    for taken in [100, 200, 300, 400] {
        leader.pass(700);
        leader.has_taken(taken);
        assert_eq!(leader.wanted, []);
    }
}

#[test]
fn as_much_of_a_snapshot_is_under_way_as_of_the_log() {
    let mut leader = Leading::with_snapshot_of(1 << 30, ServerSettings::default());
    leader.has_taken(0);
    let bytes: usize = leader.wanted.iter().map(|part| part.length).sum();
    assert_eq!(bytes, states::Config::default().window_bytes);
}

/// Parts are sent within the configured bytes per second.
#[test]
fn parts_leave_no_faster_than_is_set() {
    let settings = ServerSettings { snapshot_rate: 1_000, ..quickly() };
    let mut leader = Leading::with_snapshot_of(10_000, settings);
    leader.has_taken(0);
    let mut taken = 0;
    for _ in 0..10 {
        leader.pass(100);
        taken += leader.wanted.iter().map(|part| part.length as u64).sum::<u64>();
        leader.read_all();
        leader.has_taken(taken);
    }
    assert!((900..=1_200).contains(&taken), "{taken} bytes in a second");
}

/// A transfer fails if the follower acknowledges nothing for 2 s; then the leader probes the
/// follower again.
#[test]
fn who_takes_nothing_is_given_up() {
    let mut leader = Leading::with_snapshot_of(400, quickly());
    leader.has_taken(0);
    leader.read_all();
    leader.has_taken(100);
    leader.decisions.clear();
    leader.pass(1_900);
    assert!(!leader.decisions.contains(&Decision::SnapshotFailed(NEEDY)));
    leader.pass(200);
    assert!(leader.decisions.contains(&Decision::SnapshotFailed(NEEDY)));
}

/// A transfer continues while the follower accepts a part every second, however long it takes.
#[test]
fn who_takes_something_is_not_given_up() {
    let mut leader = Leading::with_snapshot_of(1_000, quickly());
    leader.decisions.clear();
    for taken in (0..1_000).step_by(100) {
        leader.has_taken(taken);
        leader.pass(1_000);
        leader.read_all();
    }
    assert!(!leader.decisions.contains(&Decision::SnapshotFailed(NEEDY)));
}

/// A newer snapshot replaced the one that is being sent.
#[test]
fn a_snapshot_that_is_gone_is_given_up() {
    let mut leader = Leading::with_snapshot_of(400, quickly());
    leader.has_taken(0);
    leader.sent.clear();
    leader.read(None);
    leader.turn();
    assert!(leader.decisions.contains(&Decision::SnapshotFailed(NEEDY)));
    leader.wanted.truncate(1);
    leader.read(Some(vec![7; 100])); // read before the failure
    leader.turn();
    assert!(leader.sent.iter().all(|part| part.bytes.is_empty()), "{:?}", leader.sent);
}

/// A part names the term of the leader that sends it. This one was read while the node led, but
/// another node leads since the same turn, so sending it would name the wrong term.
#[test]
fn whoever_follows_sends_no_part_that_was_read_while_it_led() {
    let mut leader = Leading::with_snapshot_of(400, quickly());
    leader.has_taken(0);
    leader.sent.clear();
    let led = leader.term();
    leader.hear_new_leader();
    leader.read(Some(vec![7; 100]));
    leader.turn();
    assert!(leader.term() > led);
    assert_eq!(leader.sent, []);
}

#[test]
fn a_voter_interrupts_a_learner_unless_its_own_transfer_has_stalled() {
    let (meta, standbys) = (meta(Leading::snapshot()), [NodeId(4), NodeId(5)]);
    let begun = |sending: &mut Sending, needy: &[NodeId]| {
        sending.add(needy.to_vec());
        sending.prefer_voters(&meta.membership);
        sending.ask_how_far(Time(0), Term(1), Some((&meta, 1_000))).map(|(to, _)| to)
    };
    let mut sending = Sending::new(&quickly(), &Config::default());
    assert_eq!(begun(&mut sending, &standbys), Some(standbys[0]));
    assert_eq!(begun(&mut sending, &[NEEDY]), Some(NEEDY));
    for standby in [standbys[1], standbys[0]] {
        sending.abort();
        assert_eq!(begun(&mut sending, &[]), Some(standby));
    }

    assert_eq!(begun(&mut sending, &[NEEDY]), Some(NEEDY));
    let leader = Leading::with_snapshot_of(1_000, quickly());
    assert!(sending.give_up(Time(60_000_000), leader.state()).is_some());
    assert_eq!(begun(&mut sending, &[standbys[0]]), Some(standbys[0]));
    assert_eq!(begun(&mut sending, &[NEEDY]), None);
}
