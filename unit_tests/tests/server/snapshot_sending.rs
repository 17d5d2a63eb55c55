//! The leader's transfer of a snapshot to a follower: in parts, resumed where it stopped, within
//! the configured rate, and given up without progress. A node never sends parts in a term that it
//! does not lead. The server runs without threads.

use messages::{NodeId, SnapshotPartReply, Term};
use servers::group::background::BackgroundTask;
use servers::group::server::ServerSettings;
use servers::group::snapshots::sending::SnapshotSender;
use states::{Config, Decision};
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
fn silence_begins_only_when_a_slow_read_has_ended() {
    let mut leader = Leading::with_snapshot_of(400, quickly());
    leader.has_taken(0);
    leader.pass(400);
    leader.read_all();
    leader.sent.clear();
    leader.pass(400);
    assert_eq!(leader.parts(), []);
    leader.pass(200);
    assert_eq!(leader.parts(), [(0, 0)]);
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

const LEARNERS: [NodeId; 2] = [NodeId(4), NodeId(5)];

/// Transfers of 10,000 bytes at ten parts a second, without a server around them.
struct Transfers {
    sending: SnapshotSender,
    leader: Leading,
}

impl Transfers {
    fn new() -> Transfers {
        let settings = ServerSettings { snapshot_rate: 1_000, ..quickly() };
        let mut sending = SnapshotSender::new(&settings, &Config::default());
        sending.repairs.extend(LEARNERS); // the rules of this leader do not know them
        Transfers { sending, leader: Leading::with_snapshot_of(10_000, settings) }
    }

    fn begin(&mut self, to: NodeId) {
        let (meta, now) = (meta(Leading::snapshot()), self.leader.now());
        self.sending.add(vec![to]);
        let questions = self.sending.probe_offsets(now, Term(1), Some((&meta, 10_000)));
        assert!(questions.iter().any(|(asked, _)| *asked == to), "it has to wait");
        self.has_taken(to, 0);
    }

    fn has_taken(&mut self, from: NodeId, next_offset: u64) {
        let reply = SnapshotPartReply { position: Leading::snapshot(), next_offset };
        self.sending.on_reply(from, reply, self.leader.now());
    }

    /// Returns who gets each of the next parts. All but `silent` acknowledge them.
    fn run(&mut self, parts: usize, silent: Option<NodeId>) -> Vec<NodeId> {
        let (members, mut receivers) = (meta(Leading::snapshot()).membership, Vec::new());
        for _ in 0..parts {
            self.leader.pass(100);
            self.leader.has_taken(10_000); // keeps its own transfer, and so its rules, as they are
            let (now, state) = (self.leader.now(), self.leader.state());
            self.sending.drop_stale_transfers(now, state);
            let read = self.sending.next_read(now, false, &members);
            let Some(BackgroundTask::Read { to, position, offset, length }) = read else {
                continue;
            };
            assert!(self.sending.next_read(now, false, &members).is_none(), "the rate is shared");
            self.sending.on_read(
                now,
                Term(1),
                state,
                (to, position, offset),
                Some(vec![0; length]),
            );
            if silent != Some(to) {
                self.has_taken(to, offset + length as u64);
            }
            receivers.push(to);
        }
        receivers
    }
}

#[test]
fn learners_share_the_rate_that_voters_leave_and_keep_their_transfers_meanwhile() {
    let mut transfers = Transfers::new();
    LEARNERS.into_iter().for_each(|learner| transfers.begin(learner));
    assert_eq!(transfers.run(4, None), LEARNERS.repeat(2));
    transfers.begin(NEEDY);
    assert_eq!(transfers.run(100, None), [NEEDY; 100]);
    assert_eq!(transfers.run(4, None), LEARNERS.repeat(2));
}

#[test]
fn a_voter_that_was_given_up_does_not_wait_for_a_learner() {
    let mut transfers = Transfers::new();
    transfers.begin(LEARNERS[0]);
    transfers.begin(NEEDY);
    transfers.run(25, Some(NEEDY));
    assert_eq!(transfers.sending.progress(NEEDY), None);
    assert_eq!(transfers.run(2, None), [LEARNERS[0]; 2]);
    transfers.begin(NEEDY);
    assert_eq!(transfers.run(2, None), [NEEDY; 2]);
}
