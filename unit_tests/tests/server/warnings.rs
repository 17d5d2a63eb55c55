//! The conditions that a node reports to its operator, with made-up times. A condition is reported
//! once when it has lasted for a while and once when it is over, but not repeatedly.

use std::collections::{BTreeMap, BTreeSet};

use messages::{ClusterId, Level, LogIndex, LogPosition, Membership, NodeId, Term};
use servers::group::admission::Overload;
use servers::group::api::{PeerStatus, Status, Usage, WrongClock};
use servers::monitoring::observer::RoundTrips;
use servers::monitoring::warnings::{LogLine, Peer, PollInputs, Warnings};
use servers::peers::gate::Refusal;
use servers::peers::registry::PeerRegistry;
use servers::transport;
use states::{Decision, Micros, Role, Space, Time};

const OWN: NodeId = NodeId(1);
const SECOND: NodeId = NodeId(2);
const THIRD: NodeId = NodeId(3);
/// The time between two checks, in microseconds.
const STEP: u64 = 500_000;

/// A node in a cluster of three, and the state that it observes.
struct Scene {
    directory: PeerRegistry,
    warnings: Warnings,
    now: Time,
    status: Status,
    facts: PollInputs,
    /// The decisions in each turn.
    decisions: Vec<Decision>,
    /// The time since which a node is silent, for each silent node.
    silent_since: BTreeMap<NodeId, Time>,
}

impl Scene {
    /// A leader in a cluster without any trouble.
    fn leader() -> Scene {
        let names = [(OWN, "1"), (SECOND, "2"), (THIRD, "3")];
        let names = names.into_iter().map(|(id, name)| (id, name.to_owned())).collect();
        let peer = |id| PeerStatus {
            id,
            matched: Some(LogIndex(70)),
            heard_ago: Some(0),
            level: Some(Level::NEWEST),
            boot: None,
            frames: 0,
            replicates: None,
            clock_ahead: None,
            snapshot: None,
        };
        let status = Status {
            id: OWN,
            role: Role::Leader,
            term: Term(3),
            leader: Some(OWN),
            forgetful: false,
            commit_index: LogIndex(70),
            applied_index: LogIndex(70),
            last: LogPosition::new(70, 3),
            durable: LogIndex(70),
            log_base: LogPosition::ZERO,
            log_bytes: 0,
            space: Space::Enough,
            snapshot: None,
            replicates: None,
            survives: None,
            peers: vec![peer(SECOND), peer(THIRD)],
            membership: Membership::of([OWN, SECOND, THIRD]).into(),
            refused_frames: 0,
            usage: Usage::default(),
            level: Level::NEWEST,
            upgrade: None,
            wrong_clocks: Vec::new(),
            troubles: Default::default(),
        };
        let peers = [(SECOND, Peer::default()), (THIRD, Peer::default())].into();
        Scene {
            directory: PeerRegistry::of(names),
            warnings: Warnings::new(Micros(300_000)),
            now: Time(1_000_000_000),
            status,
            facts: PollInputs { peers, ..PollInputs::default() },
            decisions: Vec::new(),
            silent_since: BTreeMap::new(),
        }
    }

    fn follower() -> Scene {
        let mut scene = Scene::leader();
        scene.follows(Some(SECOND));
        scene
    }

    fn follows(&mut self, leader: Option<NodeId>) {
        (self.status.role, self.status.leader) = (Role::Follower, leader);
        self.status.peers.iter_mut().for_each(|peer| peer.matched = None);
    }

    fn peer(&mut self, id: NodeId) -> &mut PeerStatus {
        self.status.peers.iter_mut().find(|peer| peer.id == id).unwrap()
    }

    fn facts_of(&mut self, id: NodeId) -> &mut Peer {
        self.facts.peers.get_mut(&id).unwrap()
    }

    fn falls_silent(&mut self, id: NodeId) {
        self.silent_since.insert(id, self.now);
    }

    fn is_heard_again(&mut self, id: NodeId) {
        self.silent_since.remove(&id);
    }

    /// Lets one step of time pass, and checks for warnings once.
    fn look(&mut self) -> Vec<LogLine> {
        self.now = Time(self.now.0 + STEP);
        for peer in &mut self.status.peers {
            let since = self.silent_since.get(&peer.id);
            peer.heard_ago = Some(since.map_or(0, |since| self.now.0 - since.0));
            peer.replicates = peer.matched.map(|_| since.is_none());
        }
        self.status.replicates = (self.status.role == Role::Leader).then_some(true);
        self.decisions.iter().for_each(|decision| self.warnings.record_decision(decision));
        self.warnings.poll(self.now, &mut self.status, &self.facts, &self.directory)
    }

    /// Lets this time pass; returns all notices, with `! ` before a trouble and `. ` before its
    /// end.
    fn pass(&mut self, seconds: u64) -> Vec<String> {
        let looks = seconds * 1_000_000 / STEP;
        let notices: Vec<LogLine> = (0..looks).flat_map(|_| self.look()).collect();
        let line = |notice| match notice {
            LogLine::Wrong(text) => format!("! {text}"),
            LogLine::Over(text) => format!(". {text}"),
        };
        notices.into_iter().map(line).collect()
    }

    /// Lets this time pass; returns the only notice.
    #[track_caller]
    fn tells(&mut self, seconds: u64) -> String {
        let mut told = self.pass(seconds);
        assert_eq!(told.len(), 1, "{told:?}");
        told.remove(0)
    }

    #[track_caller]
    fn is_quiet(&mut self, seconds: u64) {
        assert_eq!(self.pass(seconds), [""; 0]);
    }

    /// The kinds of the troubles that the status lists.
    fn kinds(&self) -> Vec<&str> {
        self.status.troubles.iter().map(|warning| warning.kind).collect()
    }
}

fn refused(port: u16) -> Option<transport::LinkFailure> {
    Some(transport::LinkFailure::Refused { address: format!("127.0.0.1:{port}") })
}

#[test]
fn slow_syncs_are_reported_only_if_they_last() {
    let mut scene = Scene::follower();
    let mut pass = |seconds, millis: Option<u64>| {
        scene.facts.syncs = Default::default();
        millis.inspect(|millis| scene.facts.syncs.record(Micros(millis * 1_000)));
        scene.pass(seconds).concat()
    };
    for (seconds, millis) in [(3, Some(900)), (1, Some(2)), (3, Some(900)), (60, None)] {
        assert_eq!(pass(seconds, millis), "");
    }
    assert_eq!(pass(1, Some(200)) + &pass(10, None), "");
    assert!(pass(2, Some(200)).contains("disk has been slow for 12 s: a sync takes 200 ms"));
    assert!(pass(2, Some(2)).starts_with(". this node no longer measures slow disk syncs"));
}

#[test]
fn of_a_healthy_node_nothing_is_told() {
    for mut scene in [Scene::leader(), Scene::follower()] {
        scene.is_quiet(60);
        assert_eq!(scene.kinds(), [""; 0]);
    }
    let mut leader = Scene::leader();
    leader.is_quiet(1);
    assert_eq!(leader.status.survives, Some(1));
    let mut follower = Scene::follower();
    follower.is_quiet(1);
    assert_eq!(follower.status.survives, None, "a follower does not know");
}

#[test]
fn a_silent_follower_is_told_once_with_the_reason_and_when_it_is_back() {
    let mut scene = Scene::leader();
    scene.is_quiet(5);
    scene.falls_silent(SECOND);
    scene.facts_of(SECOND).unreachable = refused(17002);
    scene.is_quiet(2);
    assert_eq!(scene.status.survives, Some(0), "at once");
    assert_eq!(
        scene.tells(60),
        "! node 2 has been silent for 3 s: nothing listens at 127.0.0.1:17002; the cluster survives \
         0 more failures"
    );
    assert_eq!(scene.kinds(), ["silent"]);
    assert_eq!(scene.status.troubles[0].about, Some(SECOND));
    assert_eq!(scene.status.troubles[0].lasts, 62_000_000);
    scene.is_heard_again(SECOND);
    scene.facts_of(SECOND).unreachable = None;
    assert_eq!(scene.tells(60), ". node 2 is responding again, after 62 s");
    assert_eq!((scene.kinds(), scene.status.survives), (vec![], Some(1)));
}

/// A clock that differs from the others by more than a second is reported on every node.
#[test]
fn a_wrong_clock_is_told_on_every_node() {
    for mut scene in [Scene::leader(), Scene::follower()] {
        for (node, whose) in [(OWN, "this node's clock"), (THIRD, "the clock of node 3")] {
            scene.status.wrong_clocks = vec![WrongClock::new(node, -86_400_000_000)];
            assert_eq!(
                scene.tells(60),
                format!(
                    "! {whose} has been wrong for 2 s: it is 86400.0s behind the median of all \
                     nodes: synchronize it, for example with NTP"
                )
            );
            assert_eq!(scene.kinds(), ["wrong-clock"]);
            scene.status.wrong_clocks.clear();
            assert!(scene.tells(60).starts_with(&format!(". {whose} is correct again")));
        }
    }
}

#[test]
fn without_a_leader_a_node_says_who_is_missing() {
    let mut scene = Scene::follower();
    scene.is_quiet(5);
    scene.follows(None);
    scene.falls_silent(SECOND);
    scene.falls_silent(THIRD);
    scene.facts_of(SECOND).unreachable = refused(17002);
    let told = scene.tells(30);
    for part in [
        "! no leader for 2 s: nodes heard: 1 of 3, needed: 2;",
        "node 2: nothing listens at 127.0.0.1:17002",
        "node 3: silent",
    ] {
        assert!(told.contains(part), "{told}");
    }
    assert_eq!(scene.kinds(), ["no-leader"]);
    scene.is_heard_again(THIRD);
    scene.follows(Some(THIRD));
    let told = scene.pass(10);
    assert_eq!(told[0], ". there is a leader, after 29 s");
    assert!(told[1].starts_with("! node 2 has been unreachable for"), "{told:?}");
}

/// Node 2 comes and goes every few seconds, like a process that is restarted again and again.
#[test]
fn what_comes_and_goes_is_not_told_each_time() {
    let mut scene = Scene::leader();
    let mut lines = Vec::new();
    for _ in 0..360 {
        scene.falls_silent(SECOND);
        lines.extend(scene.pass(5));
        scene.is_heard_again(SECOND);
        lines.extend(scene.pass(5));
    }
    assert!(lines.len() <= 8, "an hour of it: {lines:#?}");
    assert!(lines.last().unwrap().starts_with("! "), "it is not over yet");
    let over = scene.pass(300);
    assert!(over.len() == 1 && over[0].starts_with(". node 2 is responding again"), "{over:?}");
}

#[test]
fn a_short_silence_and_a_pause_of_the_node_itself_are_not_told() {
    let mut scene = Scene::leader();
    for _ in 0..10 {
        scene.falls_silent(SECOND);
        scene.is_quiet(2);
        scene.is_heard_again(SECOND);
        scene.is_quiet(2);
    }
    // The node was paused for a minute. All peers were last heard a minute ago, but answer at once.
    scene.falls_silent(SECOND);
    scene.falls_silent(THIRD);
    scene.now = Time(scene.now.0 + 60_000_000);
    assert_eq!(scene.look(), []);
    scene.is_heard_again(SECOND);
    scene.is_heard_again(THIRD);
    scene.is_quiet(10);
}

/// Node 2 still answers, but its disk hangs, so it accepts no entries.
#[test]
fn a_follower_that_takes_nothing_is_not_counted() {
    let mut scene = Scene::leader();
    scene.is_quiet(10);
    scene.status.last.index = LogIndex(71);
    scene.status.durable = LogIndex(71);
    scene.peer(THIRD).matched = Some(LogIndex(71));
    scene.is_quiet(3);
    assert_eq!(scene.status.survives, Some(0));
    assert_eq!(scene.peer(SECOND).replicates, Some(false));
    assert_eq!(scene.peer(THIRD).replicates, Some(true));
    let told = scene.tells(60);
    assert!(told.starts_with("! node 2 has accepted no entries for"), "{told}");
    assert!(told.ends_with("the cluster survives 0 more failures"), "{told}");
    scene.peer(SECOND).matched = Some(LogIndex(71));
    let told = scene.tells(10);
    assert!(told.starts_with(". node 2 is keeping up again"), "{told}");
    assert_eq!(scene.status.survives, Some(1));
}

/// Each sync of node 2 takes seconds: it makes progress all the time, but is always behind.
#[test]
fn a_follower_that_crawls_is_not_counted() {
    let mut scene = Scene::leader();
    let mut told = Vec::new();
    for second in 0..60 {
        scene.status.last.index = LogIndex(100 + 10 * second);
        scene.status.durable = scene.status.last.index;
        scene.peer(THIRD).matched = Some(scene.status.last.index);
        scene.peer(SECOND).matched = Some(LogIndex((100 + 10 * second).saturating_sub(50)));
        told.extend(scene.pass(1));
    }
    assert_eq!(scene.status.survives, Some(0));
    let [line] = &told[..] else { panic!("{told:?}") };
    assert!(
        line.contains("node 2 has been behind") && line.contains("is missing 50 entries"),
        "{line}"
    );
}

#[test]
fn a_node_whose_entries_were_lost_names_the_network() {
    let mut scene = Scene::follower();
    scene.facts.yields = true;
    let told = scene.tells(10);
    assert!(told.contains("been declining leadership") && told.contains("MTU"), "{told}");
}

#[test]
fn a_follower_whose_requests_time_out_names_the_leader_and_the_network() {
    let mut scene = Scene::follower();
    scene.facts.unresponsive_leader = Some(SECOND);
    let told = scene.tells(10);
    assert!(told.contains("forwarded to node 2 have been timing out"), "{told}");
    assert!(told.contains("MTU"), "{told}");
}

#[test]
fn an_overload_is_told_with_its_reason() {
    for (overload, reason) in [
        (Overload::Applying, "faster than they can be applied"),
        (Overload::Replicating, "too long to reach a majority"),
    ] {
        let mut scene = Scene::leader();
        scene.facts.overload = Some(overload);
        let told = scene.tells(10);
        assert!(told.contains("waiting for admission") && told.contains(reason), "{told}");
    }
}

#[test]
fn what_a_follower_waits_for_is_told() {
    for (level, full, waits, expected) in [
        (Level::NEWEST, true, false, "has accepted no writes for 2 s: its disk is full"),
        (Level::NEWEST, false, true, "has been waiting for a snapshot for 10 s"),
        (Level::FIRST, false, false, "has accepted no entries for 2 s: its program is too old"),
    ] {
        let mut scene = Scene::leader();
        scene.is_quiet(5);
        scene.status.last.index = LogIndex(900);
        scene.status.durable = LogIndex(900);
        scene.peer(THIRD).matched = Some(LogIndex(900));
        scene.peer(SECOND).level = Some(level);
        scene.facts_of(SECOND).needs_snapshot = waits;
        scene.facts.evidence.full.extend(full.then_some(SECOND));
        let told = scene.tells(30);
        assert!(told.contains(expected), "{told}");
    }
}

#[test]
fn an_old_copy_of_a_directory_is_named_and_not_counted() {
    let mut scene = Scene::leader();
    scene.decisions = vec![Decision::Forgot(SECOND, LogPosition::new(21, 2))];
    let told = scene.tells(60);
    assert!(told.starts_with("! node 2 has been missing acknowledged entries for 1 s"), "{told}");
    assert!(
        told.contains("its data directory is out of date") && told.contains("ends at 21@2"),
        "{told}"
    );
    assert!(told.ends_with("the cluster survives 0 more failures"), "{told}");
    scene.decisions.clear();
    assert!(scene.tells(10).starts_with(". node 2 has all acknowledged entries again"));
    assert_eq!(scene.status.survives, Some(1));
}

#[test]
fn a_node_says_itself_that_its_directory_is_old() {
    let mut scene = Scene::follower();
    scene.decisions = vec![Decision::Mismatched(SECOND, LogPosition::new(90, 3))];
    let told = scene.tells(60);
    assert!(
        told.starts_with("! this node has been missing entries that it acknowledged to node 2"),
        "{told}"
    );
    assert!(told.contains("ends at 70@3, but node 2 expects entries up to 90"), "{told}");
    scene.decisions = vec![Decision::Lacks(SECOND, LogIndex(90))];
    scene.is_quiet(20);
    scene.decisions.clear();
    scene.pass(5);
    // The position changes from look to look if a node is only behind.
    scene.decisions = vec![Decision::Mismatched(SECOND, LogPosition::new(90, 3))];
    for _ in 0..20 {
        scene.status.last.index.0 += 1;
        assert_eq!(scene.look(), []);
    }
}

#[test]
fn a_node_with_a_longer_log_does_not_call_its_directory_old() {
    let mut scene = Scene::follower();
    scene.decisions = vec![Decision::Mismatched(SECOND, LogPosition::new(60, 4))];
    scene.is_quiet(60);
}

#[test]
fn a_hanging_disk_of_its_own_is_told_by_whatever_node() {
    for mut scene in [Scene::leader(), Scene::follower()] {
        for round in 0..20 {
            scene.facts.disk_round = Some(round); // busy, but making progress
            assert_eq!(scene.look(), []);
        }
        let told = scene.tells(60);
        assert!(told.starts_with("! this node's disk has not finished a write for 3 s"), "{told}");
        scene.facts.disk_round = None;
        assert!(
            scene
                .tells(60)
                .starts_with(". this node's disk is completing writes again, after 60 s")
        );
    }
}

#[test]
fn a_follower_says_whom_it_cannot_reach() {
    let mut scene = Scene::follower();
    let address = "127.0.0.1:17003".to_owned();
    scene.facts_of(THIRD).unreachable =
        Some(transport::LinkFailure::AnotherNode { address, node: SECOND });
    let told = scene.tells(30);
    assert_eq!(told, "! node 3 has been unreachable for 2 s: node 2 answers at 127.0.0.1:17003");
    scene.facts_of(THIRD).unreachable = None;
    assert!(scene.tells(10).starts_with(". node 3 is reachable again"));
}

#[test]
fn a_node_that_loses_its_leader_does_not_call_a_dead_node_reachable() {
    let mut scene = Scene::follower();
    let address = "127.0.0.1:17003".to_owned();
    scene.facts_of(THIRD).unreachable =
        Some(transport::LinkFailure::AnotherNode { address, node: SECOND });
    assert!(scene.tells(30).starts_with("! node 3 has been unreachable"));
    scene.status.leader = None;
    assert!(scene.tells(30).starts_with("! no leader"));
}

#[test]
fn a_node_without_a_leader_names_the_open_membership_change() {
    let mut scene = Scene::follower();
    scene.status.leader = None;
    scene.status.membership = scene.status.membership.towards([OWN, THIRD].into()).into();
    scene.silent_since.insert(THIRD, Time(0));
    let told = scene.tells(30);
    let counts = "nodes heard: 2 of 3, needed: 2; a membership change is in progress, new voters \
                  heard: 1 of 2, needed: 2; node 3: silent";
    assert!(told.ends_with(counts), "{told}");
}

#[test]
fn refused_frames_are_told_with_the_reason() {
    let cases = [
        (Refusal::Garbage, "the peer port has received invalid data"),
        (Refusal::Version, "upgrade this node"),
        (Refusal::Body(SECOND), "node 2 has sent messages that this node cannot decode"),
        (
            Refusal::OtherCluster(ClusterId(0xc1)),
            "another cluster, 00000000000000c1, has been connecting",
        ),
        (
            Refusal::OtherReceiver { from: SECOND, to: THIRD },
            "node 2 has sent this node messages meant for node 3",
        ),
        (
            Refusal::OtherReceiver { from: OWN, to: THIRD },
            "this node has been connecting to itself instead of node 3",
        ),
        (Refusal::FromMyself, "sent under its own name"),
        (Refusal::OlderIncarnation(SECOND), "two processes have run as node 2"),
        (Refusal::TooManySenders, "more nodes have connected than a cluster can have"),
    ];
    for (refusal, expected) in cases {
        let mut scene = Scene::follower();
        scene.facts.refused = BTreeSet::from([refusal]);
        assert_eq!(scene.look(), [], "one may be left over from before");
        scene.facts.refused.clear();
        scene.is_quiet(20);
        scene.facts.refused.insert(refusal);
        let told = scene.tells(60);
        assert!(told.contains(expected), "{told}");
        // Refused frames are rare if the peer loses its connections repeatedly.
        for _ in 0..10 {
            scene.facts.refused.clear();
            scene.is_quiet(8);
            assert_eq!(scene.kinds().len(), 1);
            scene.facts.refused.insert(refusal);
            assert_eq!(scene.look(), []);
        }
        scene.facts.refused.clear();
        assert!(scene.tells(20).starts_with(". "));
    }
}

/// Any host that reaches the port can invent senders.
#[test]
fn strangers_do_not_fill_the_log() {
    let mut scene = Scene::leader();
    let mut told = Vec::new();
    for round in 0..1_000 {
        let strangers = (0..10).map(|number| NodeId(1_000 + 10 * (round / 10) + number));
        scene.facts.refused = strangers.map(Refusal::Body).collect();
        told.extend(scene.look());
    }
    assert_eq!(told.len(), 1, "{told:#?}");
}

/// Node 2 has all entries, but no room for another.
#[test]
fn a_follower_without_room_is_not_counted() {
    let mut scene = Scene::leader();
    scene.facts.evidence.full = vec![SECOND];
    assert!(scene.tells(20).contains("node 2 has accepted no writes"));
    assert_eq!(scene.status.survives, Some(0));
}

/// The leader refuses frames from a node whose directory is an old copy, because it remembers a
/// later incarnation.
#[test]
fn a_refused_follower_is_no_silent_one() {
    let mut scene = Scene::leader();
    scene.falls_silent(SECOND);
    scene.facts.refused = BTreeSet::from([Refusal::OlderIncarnation(SECOND)]);
    let told = scene.pass(30);
    let last = told.last().unwrap();
    assert!(
        last.contains("its data directory is out of date, because an old copy was restored"),
        "{told:?}"
    );
    assert!(last.ends_with("the cluster survives 0 more failures"), "{last}");
    assert!(!told.iter().any(|line| line.contains("silent")), "{told:?}");
}

/// A node with an old directory is restarted until its incarnation number exceeds the one that its
/// peers remember.
#[test]
fn one_process_after_another_is_not_taken_for_two() {
    let mut scene = Scene::leader();
    scene.falls_silent(SECOND);
    scene.facts.refused = BTreeSet::from([Refusal::OlderIncarnation(SECOND)]);
    scene.pass(20);
    scene.is_heard_again(SECOND);
    let mut told = scene.pass(0);
    for _ in 0..60 {
        told.extend(scene.look().into_iter().map(|notice| format!("{notice:?}")));
        scene.facts.refused.clear();
        assert!(
            scene.status.troubles.iter().all(|warning| !warning.text.contains("two processes"))
        );
    }
    assert_eq!(told.len(), 1, "it is over: {told:?}");
}

/// A node that no longer leads cannot know whether the problem is over.
#[test]
fn a_deposed_leader_claims_nothing() {
    let mut scene = Scene::leader();
    scene.falls_silent(SECOND);
    scene.pass(10);
    assert_eq!(scene.kinds(), ["silent"]);
    scene.follows(Some(THIRD));
    scene.is_quiet(60);
    assert_eq!(scene.kinds(), [""; 0]);
}

#[test]
fn a_restless_node_is_told_of_once_instead_of_each_change() {
    let mut scene = Scene::follower();
    let mut single = 0;
    let mut told = Vec::new();
    for _ in 0..100 {
        single += (0..2).filter(|_| scene.warnings.changes_role()).count();
        told.extend(scene.look());
    }
    assert!(single <= 12, "{single}");
    let [LogLine::Wrong(text)] = &told[..] else { panic!("{told:?}") };
    assert!(text.starts_with("this node has been in an election storm"), "{text}");
    assert!(scene.tells(60).starts_with(". this node's role is stable again"));
    assert!(scene.warnings.changes_role());
}

#[test]
fn what_comes_from_outside_stays_on_its_line() {
    let names = BTreeMap::from([(SECOND, "2\n\u{1b}[31m".to_owned())]);
    let mut scene = Scene::leader();
    scene.directory = PeerRegistry::of(names);
    scene.falls_silent(SECOND);
    let told = scene.tells(10);
    assert!(told.starts_with("! node 2\\n\\u{1b}[31m has been silent"), "{told}");
}

#[test]
fn replies_that_slow_commands_have_delayed_are_no_distance() {
    let mut scene = Scene::leader();
    for peer in [SECOND, THIRD] {
        scene.facts_of(peer).round_trips = Some(RoundTrips { count: 1, least: Micros(430_000) });
    }
    scene.facts.busy_until = Time(3_600_000_000);
    scene.is_quiet(20);
}

#[test]
fn a_distant_majority_is_told_with_the_values_to_set() {
    let lasting = |millis: u64| Some(RoundTrips { count: 1, least: Micros(millis * 1_000) });
    let mut scene = Scene::leader();
    scene.facts_of(THIRD).round_trips = lasting(400);
    scene.facts_of(SECOND).round_trips = lasting(100);
    scene.is_quiet(20);
    scene.facts_of(SECOND).round_trips = lasting(123);
    scene.is_quiet(5);
    let told = scene.tells(5);
    let values =
        "raft.election to 1300ms, raft.heartbeat to 130ms, and client.timeout to at least 6s";
    assert!(told.contains("after 123 ms") && told.ends_with(values), "{told}");
    assert_eq!(scene.kinds(), ["distant"]);
}
