//! Wall clocks that are wrong, jump or are corrected, at nodes with the key-value store in
//! virtual time. Spans never depend on wall clocks; absolute times are right as soon as the clocks
//! of a majority are.

use messages::{
    Entry, Level, LogIndex, LogTime, Membership, NodeId, Operation, Payload, SnapshotMeta,
    WrongClock,
};
use servers::group::api::Outcome;
use servers::group::server::ServerSettings;
use servers::machine::StateMachine;
use states::Log;
use store::{Store, arguments};
use unit_tests::driver::{Cluster, Setup, wall_at};

const SECOND: i64 = 1_000;
const HOUR: i64 = 3_600 * SECOND;
const DAY: i64 = 24 * HOUR;

struct World {
    cluster: Cluster<Store>,
    size: u64,
}

impl World {
    /// Nodes whose wall clocks are ahead by `off` milliseconds, with a leader that has heard
    /// from all of them.
    fn new<const N: usize>(off: [i64; N]) -> World {
        let mut world = World::first_level(Level::NEWEST, off);
        world.run_for(2 * SECOND);
        world
    }

    fn first_level<const N: usize>(first_level: Level, off: [i64; N]) -> World {
        let mut setup = Setup::new(N as u64, ServerSettings::default());
        setup.config.first_level = first_level;
        let node = |(id, off)| Setup { id, seed: 100 * id, skew: off * 1_000, ..setup.clone() };
        World { cluster: Cluster::of((1..).zip(off).map(node)), size: N as u64 }
    }

    fn stop_leader(&mut self) {
        self.cluster.stop(self.leader());
    }

    fn restart_stopped(&mut self) {
        let running = self.cluster.running();
        (1..=self.size).filter(|id| !running.contains(id)).for_each(|id| self.cluster.restart(id));
    }

    /// Stops all nodes for this time, and then starts these.
    fn restart_only(&mut self, ids: &[u64], millis: i64) {
        self.cluster.running().into_iter().for_each(|id| self.cluster.stop(id));
        self.cluster.pass_time(millis as u64);
        ids.iter().for_each(|id| self.cluster.restart(*id));
        self.run_for(3 * SECOND);
    }

    /// The time that a correct clock shows, in milliseconds since the UNIX epoch.
    fn wall(&self) -> i64 {
        wall_at(self.cluster.now()).0 as i64 / 1_000
    }

    fn set_clocks<const N: usize>(&mut self, off: [i64; N]) {
        (1..).zip(off).for_each(|(id, off)| self.cluster.node(id).setup.skew = off * 1_000);
    }

    /// Lets this time pass. Frames take a millisecond, disks no time.
    fn run_for(&mut self, millis: i64) {
        for _ in 0..millis {
            self.cluster.pass_time(1);
            for id in self.cluster.running() {
                (1..=self.size).for_each(|to| self.cluster.hold(id, to));
                self.cluster.turn(id);
                self.cluster.complete_writes(id);
            }
            self.cluster.heal();
        }
    }

    fn leader(&self) -> u64 {
        self.cluster.leader_among(&self.cluster.running()).expect("a leader")
    }

    fn execute(&mut self, operation: Operation) -> String {
        let token = self.cluster.submit(self.leader(), vec![operation]);
        self.run_for(20);
        match self.cluster.outcome(token) {
            Some(Outcome::Done { replies, .. }) => {
                String::from_utf8(replies[0].to_vec()).unwrap().trim_end().to_owned()
            }
            other => panic!("not done: {other:?}"),
        }
    }

    fn run(&mut self, line: &str) -> String {
        self.execute(Operation::Command(request(line).into()))
    }

    /// The number that a linearizable read returns.
    fn ask(&mut self, line: &str) -> i64 {
        let reply = self.execute(Operation::Query(request(line).into()));
        reply[1..].parse().expect("a number")
    }

    /// Checks that `key` expires when a correct clock shows `wall`, to within half a second.
    fn expect_until(&mut self, key: &str, wall: i64) {
        let left = self.ask(&format!("pttl {key}"));
        assert!((self.wall() + left - wall).abs() < 500, "{key}: {left} ms are left");
        let shown = self.ask(&format!("pexpiretime {key}"));
        assert!((shown - wall).abs() < 500, "{key}: until {shown}, not {wall}");
    }
}

fn request(line: &str) -> Vec<u8> {
    arguments::encode(line.split(' ').map(str::as_bytes).collect::<Vec<_>>())
}

#[test]
fn one_wrong_clock_shifts_no_time() {
    for off in [[-DAY, 0, 0], [0, DAY, 0], [0, 0, -HOUR], [0, 0, DAY]] {
        let mut world = World::new(off);
        for _ in 0..2 {
            let (at, after) = (world.wall() / SECOND + 100, world.wall() + 100 * SECOND);
            world.run(&format!("set moment 1 exat {at}"));
            world.run("set span 1 ex 100");
            world.expect_until("moment", at * SECOND);
            world.expect_until("span", after);
            world.stop_leader(); // the next leader must agree
            world.run_for(2 * SECOND);
            world.expect_until("moment", at * SECOND);
            world.expect_until("span", after);
            world.restart_stopped();
            world.run_for(2 * SECOND);
        }
    }
}

/// Soon after the clocks of a majority are right again, all absolute times are right to within a
/// second, also those that were set meanwhile. No span ever jumps.
#[test]
fn after_a_majoritys_clocks_were_wrong_all_times_are_right() {
    for wrong in [[-DAY, -DAY, 0], [-HOUR, 0, -HOUR], [HOUR, HOUR, HOUR], [0, DAY, DAY]] {
        let mut world = World::new([0, 0, 0]);
        let begin = world.wall();
        let at = begin + 3 * DAY;
        world.run(&format!("set before 1 pxat {at}"));
        world.run("set span 1 ex 1000");
        world.set_clocks(wrong);
        world.run_for(3 * SECOND);
        world.run(&format!("set meanwhile 1 pxat {at}"));
        world.run(&format!("set late 1 px {DAY}"));
        let late = world.wall() + DAY;
        world.stop_leader(); // the next leader sees only wrong clocks
        world.run_for(3 * SECOND);
        let left = world.ask("pttl span");
        assert!((begin + 1000 * SECOND - world.wall() - left).abs() < 500, "a span jumped: {left}");
        world.restart_stopped();
        world.set_clocks([0, 0, 0]);
        world.run_for(2 * SECOND);
        world.expect_until("before", at);
        world.expect_until("meanwhile", at);
        world.expect_until("span", begin + 1000 * SECOND);
        world.expect_until("late", late);
        world.run_for(SECOND);
        let digests = [1, 2, 3].map(|id| world.cluster.machine(id).digest());
        assert!(digests.iter().all(|digest| *digest == digests[0]), "{digests:?}");
    }
}

/// The clocks jump while there is no leader. The next leader derives the time that has passed from
/// the old one's heartbeats.
#[test]
fn an_election_moves_no_span() {
    for off in [HOUR, -HOUR] {
        let mut world = World::new([0, 0, 0]);
        world.run("set span 1 ex 10000");
        let until = world.wall() + 10_000 * SECOND;
        world.stop_leader();
        world.set_clocks([off; 3]);
        world.run_for(2 * SECOND);
        let left = world.ask("pttl span");
        assert!((until - world.wall() - left).abs() < 500, "a span jumped: {left}");
    }
}

/// After all nodes were down, only the wall clocks show for how long. They count by how far they
/// advanced, not by the time that they show.
#[test]
fn the_time_in_which_all_nodes_were_down_has_passed() {
    let mut world = World::new([-DAY, -DAY, -DAY]);
    world.set_clocks([0, 0, 0]);
    world.run_for(2 * SECOND);
    world.run("set span 1 ex 100");
    world.run("set short 1 ex 30");
    let until = world.wall() + 100 * SECOND;
    (1..=3).for_each(|id| world.cluster.stop(id));
    world.run_for(60 * SECOND);
    world.restart_stopped();
    world.run_for(2 * SECOND);
    world.expect_until("span", until);
    assert_eq!(world.ask("exists short"), 0);
}

/// The two wrong clocks are a majority of those that are heard.
#[test]
fn two_clocks_of_five_that_are_ahead_end_no_ttl() {
    for restarts in [false, true] {
        let mut world = World::new([0, 0, 0, DAY, DAY]);
        let until = world.wall() + HOUR;
        world.run(&format!("set span 1 px {HOUR}"));
        world.run(&format!("set moment 1 pxat {until}"));
        if restarts {
            world.restart_only(&[3, 4, 5], SECOND);
        } else {
            [1, 2].into_iter().for_each(|id| world.cluster.stop(id));
            world.run_for(3 * SECOND);
        }
        world.expect_until("span", until);
        world.expect_until("moment", until);
    }
}

/// The first restart cannot count the hour, since one of its two clocks denies it. The second one
/// must not charge that hour to a key that was set in between.
#[test]
fn a_clock_that_is_behind_ends_no_ttl_at_a_later_restart() {
    let mut world = World::new([-DAY, 0, 0]);
    world.restart_only(&[1, 2], HOUR);
    world.run("set span 1 ex 100");
    world.restart_only(&[2, 3], SECOND);
    assert!(world.ask("pttl span") > 95 * SECOND);
    // Two correct clocks have confirmed the time, so outages count again.
    world.restart_only(&[2, 3], 100 * SECOND);
    assert_eq!(world.ask("exists span"), 0);
}

#[test]
fn every_node_knows_whose_clock_is_wrong() {
    let mut world = World::new([0, 0, 0]);
    let known = |world: &World| [1, 2, 3].map(|id| world.cluster.server(id).status().wrong_clocks);
    assert_eq!(known(&world), [const { Vec::<WrongClock>::new() }; 3]);
    for id in 1..=3 {
        let mut off = [0; 3];
        off[id - 1] = -90 * SECOND;
        world.set_clocks(off);
        world.run_for(2 * SECOND);
        for wrong in known(&world) {
            let [WrongClock { node, ahead, by }] = wrong[..] else { panic!("{wrong:?}") };
            assert_eq!((node, ahead), (NodeId(id as u64), false));
            assert!(by.abs_diff(90_000_000) < 100_000, "{by}");
        }
    }
    world.set_clocks([200, 0, -200]); // clocks are never exact
    world.run_for(2 * SECOND);
    assert_eq!(known(&world), [const { Vec::<WrongClock>::new() }; 3]);
}

/// An idle cluster writes no entries, and one whose clocks jump all the time writes few.
#[test]
fn clocks_are_an_entry_only_where_they_changed() {
    let mut world = World::new([0, 100, -100]);
    let last = |world: &World| world.cluster.server(1).replica().log().last().index.0;
    let before = last(&world);
    world.run_for(10 * SECOND);
    assert_eq!(last(&world), before);
    for second in 0..10 {
        world.set_clocks([second * HOUR; 3]);
        world.run_for(SECOND / 2);
        world.set_clocks([-second * HOUR; 3]);
        world.run_for(SECOND / 2);
    }
    assert!((2..=11).contains(&(last(&world) - before)), "{} entries", last(&world) - before);
}

/// Programs that know only the first level do not know entries about clocks, so such an entry must
/// not come before the level is raised.
#[test]
fn the_first_level_says_nothing_of_clocks() {
    let mut world = World::first_level(Level::FIRST, [HOUR, 0, HOUR]);
    world.run_for(2 * SECOND);
    world.set_clocks([0, 0, 0]);
    world.run_for(3 * SECOND);
    let entries = Vec::from_iter(
        world.cluster.server(1).replica().log().entries_within_bytes(LogIndex(1), usize::MAX),
    );
    assert!(entries.iter().all(|entry| entry.payload == Payload::NoOp), "{entries:?}");
}

/// The log's last report about wall clocks survives the removal of its entries.
#[test]
fn a_log_remembers_what_it_said_of_clocks() {
    let meta = |wall| SnapshotMeta {
        position: messages::LogPosition::new(5, 1),
        time: LogTime(1_000),
        membership: Membership::default().into(),
        level: Level::NINTH,
        wall,
        fences: Vec::new(),
        roles: Default::default(),
    };
    let entry = |index, payload| Entry {
        position: messages::LogPosition::new(index, 1),
        time: LogTime(index * 1_000),
        payload,
    };
    let mut log = Log::recovered_after_snapshot(&meta(1_700), vec![entry(6, Payload::NoOp)]);
    assert_eq!(
        (log.wall_clock_offset(), log.wall_clock_time_at(LogIndex(6), LogTime(6_000))),
        (700, 6_700)
    );
    log.append(entry(7, Payload::WallClock(6_000)));
    log.append(entry(8, Payload::WallClock(8_001)));
    assert_eq!(
        (log.wall_clock_offset(), log.wall_clock_time_at(LogIndex(7), LogTime(7_000))),
        (1, 6_000)
    );
    log.truncate(LogIndex(8));
    assert_eq!(log.wall_clock_offset(), -1_000);
    assert_eq!(log.wall_clock_time_at(LogIndex(6), LogTime(6_000)), 6_700);
    log.reset_to_snapshot(&meta(0));
    assert_eq!(
        (log.wall_clock_offset(), log.wall_clock_time_at(LogIndex(5), LogTime(5_000))),
        (0, 0)
    );
}
