//! The decisions of a node's lifecycle, by what the other hosts answer.

use std::collections::{BTreeMap, VecDeque};

use messages::{Boot, ClusterId, Contact, Level, LogIndex, NodeId, NodeKind, Term};
use servers::group::integrity::local_state::Integrity;
use servers::lifecycle::*;
use servers::storage::{self, Damage, Disk, Identity, Options};
use simulation::SimulatedDisk;
use states::{HardState, Micros, Time, WallTime, Write, WriteId};
use succession::Lineage;

const CLUSTER: ClusterId = ClusterId(7);
const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);
const C: NodeId = NodeId(3);
const NAMES: [(NodeId, &str); 3] = [(A, "a"), (B, "b"), (C, "c")];
const INCARNATION: Boot = Boot(5 << 32);
const WALL: u64 = 1_800_000_000_000_000;

/// The process of node c, and what hosts answer it. A host's address is its name.
struct Scene {
    lifecycle: Lifecycle,
    now: Time,
    answers: BTreeMap<&'static str, HostAnswer>,
    own: Report,
    actions: Vec<Action>,
}

/// The report of a node in a healthy cluster that node a leads.
fn report(node: NodeId) -> Report {
    let contact = |(node, name): (NodeId, &str)| Contact {
        node,
        name: name.into(),
        peer: name.into(),
        client: name.into(),
    };
    Report {
        cluster: CLUSTER,
        node,
        term: Term(2),
        leader: Some(A),
        level: Level::NEWEST,
        supported: Level::NEWEST,
        integrity: Integrity::Intact,
        is_disputed: false,
        is_recovering: false,
        last: LogIndex(9),
        commit: LogIndex(9),
        members: NAMES.map(contact).into(),
        voters: [A, B, C].into(),
        members_version: 0,
        is_changing: false,
        healthy: [A, B, C].into(),
        peers: [(C, PeerReport { incarnation: Some(INCARNATION), ..PeerReport::default() })].into(),
        emptied_ago: BTreeMap::new(),
        needed_capacity: 0,
        witnesses: Default::default(),
        standbys: Default::default(),
        heirs: Default::default(),
        sites: Default::default(),
        lineage: Lineage::first(CLUSTER),
        takeover: Default::default(),
    }
}

/// Returns the lineage of a cluster that an operator has chosen in this epoch of a service.
fn chosen(cluster: ClusterId, service: ClusterId, epoch: u64) -> Lineage {
    let mandate = messages::Mandate { epoch, cluster, service };
    Lineage { cluster, mandate, ..Lineage::default() }
}

/// Returns the report of a node of another cluster.
fn report_of(lineage: Lineage, node: NodeId) -> Report {
    Report { cluster: lineage.cluster, lineage, ..report(node) }
}

fn identity() -> Identity {
    let members = NAMES.map(|(node, name)| (node, name.to_owned())).into();
    Identity { cluster: CLUSTER, node: C, members, joined: false }
}

fn found() -> InspectedNode {
    InspectedNode {
        identity: identity(),
        level: Level::NINTH,
        incarnation: INCARNATION,
        is_replacement: false,
        is_newly_restored: false,
        is_suspect: false,
        contradicts_list: false,
        lineage: Lineage::first(CLUSTER),
        kind: None,
    }
}

fn remove(report: &mut Report, node: NodeId) {
    report.members.retain(|member| member.node != node);
    report.voters.remove(&node);
    report.members_version += 2;
}

impl Scene {
    fn new(origin: Origin) -> Scene {
        Scene::of_kind(origin, NodeKind::Data)
    }

    fn of_kind(origin: Origin, kind: NodeKind) -> Scene {
        let lifecycle = Lifecycle::new(LifecycleSettings {
            name: "c".into(),
            directory: "data".into(),
            others: ["a", "b"].map(|it| ListedHost { name: it.into(), address: it.into() }).into(),
            origin,
            readmits: true,
            is_standalone: false,
            replacement_interval: REPLACEMENT_INTERVAL,
            joins: false,
            capacity: 100 << 20,
            heartbeat: Micros(50_000),
            election: Micros(1_500_000),
            kind,
            has_secret: false,
            has_peer_tls: false,
            takeover_state: Default::default(),
        });
        let answers =
            [("a", HostAnswer::Report(report(A))), ("b", HostAnswer::Report(report(B)))].into();
        Scene { lifecycle, now: Time(0), answers, own: report(C), actions: Vec::new() }
    }

    fn created() -> Scene {
        Scene::new(Origin::Created(CLUSTER))
    }

    fn at(&mut self, host: &str) -> &mut Report {
        let Some(HostAnswer::Report(report)) = self.answers.get_mut(host) else { panic!("{host}") };
        report
    }

    fn tell(&mut self, fact: LifecycleEvent) {
        let mut facts = VecDeque::from([fact]);
        while let Some(fact) = facts.pop_front() {
            for action in self.lifecycle.step((self.now, WallTime(WALL + self.now.0)), fact) {
                if let Action::Ask { round, address, .. } = &action
                    && let Some(answer) = self.answers.get(&**address).cloned()
                {
                    facts.push_back(LifecycleEvent::Answer {
                        round: *round,
                        address: address.clone(),
                        answer,
                    });
                }
                self.actions.push(action);
            }
        }
    }

    fn pass(&mut self, seconds: u64) {
        let end = self.now + Micros(seconds * 1_000_000);
        while let Some(deadline) = self.lifecycle.deadline().filter(|at| *at <= end) {
            self.now = deadline;
            self.tell(LifecycleEvent::Tick(Some(self.own.clone())));
        }
        self.now = end;
    }

    fn finds_empty(&mut self) {
        self.finds(SimulatedDisk::new());
    }

    fn finds(&mut self, mut disk: SimulatedDisk) {
        let found = directory::inspect(&mut disk, self.lifecycle.settings(), 9);
        self.tell(LifecycleEvent::Directory(found.unwrap()));
    }

    fn finds_intact(&mut self) {
        self.finds_intact_with(|_| {});
    }

    fn finds_intact_with(&mut self, change: impl FnOnce(&mut InspectedNode)) {
        let mut found =
            InspectedNode { is_suspect: self.own.integrity == Integrity::Suspect, ..found() };
        change(&mut found);
        self.tell(LifecycleEvent::Directory(Directory::Intact(found)));
    }

    fn finds_damaged(&mut self, cluster: ClusterId) {
        let error = Damage { file: "superblock".into(), offset: 0, what: "garbage" }.into();
        self.tell(LifecycleEvent::Directory(Directory::Damaged { cluster: Some(cluster), error }));
    }

    /// Begins a new process, with the same takeover state and changed settings.
    fn restart_with(&mut self, change: impl FnOnce(&mut LifecycleSettings)) {
        let mut settings = self.lifecycle.settings().clone();
        change(&mut settings);
        (self.lifecycle, self.actions) = (Lifecycle::new(settings), Vec::new());
    }

    fn has_logged(&self, words: &str) -> bool {
        self.actions.iter().any(|it| matches!(it, Action::Log(_, line) if line.contains(words)))
    }
}

/// Returns a part of the last action that matches a pattern.
macro_rules! last {
    ($scene:expr, $pattern:pat => $part:expr) => {
        $scene
            .actions
            .iter()
            .rev()
            .find_map(|it| if let $pattern = it { Some($part) } else { None })
    };
}

mod disputes;
mod members;
mod restored;
mod slow_hosts;
mod stray_calls;
mod takeover;

fn has_quarantined(scene: &Scene) -> bool {
    last!(scene, Action::Quarantine => ()).is_some()
}

fn has_served(scene: &Scene) -> bool {
    last!(scene, Action::Publish(LifecycleStatus { service: ServiceState::Open, .. }) => ())
        .is_some()
}

fn has_exited(scene: &Scene) -> bool {
    last!(scene, Action::Exit(_) => ()).is_some()
}

fn creation(scene: &Scene) -> Option<&CreateParameters> {
    last!(scene, Action::Create(creation) => creation)
}

fn lifecycle_status(scene: &Scene) -> (ServiceState, Option<&str>) {
    last!(scene, Action::Publish(it) => (it.service, it.warning.as_ref().map(|it| it.kind)))
        .unwrap()
}

#[test]
fn files_are_quarantined_only_beside_a_quorum_that_is_known_to_be_healthy() {
    let blockers: [fn(&mut Scene); 9] = [
        |scene| drop(scene.answers.remove("b")),
        |scene| drop(scene.answers.insert("b", HostAnswer::Busy)),
        |scene| scene.at("b").integrity = Integrity::DamagedLog,
        |scene| scene.at("b").is_recovering = true,
        |scene| scene.at("b").term = Term(1),
        |scene| scene.at("a").healthy = [A, C].into(),
        |scene| scene.at("a").leader = None,
        |scene| scene.at("a").is_changing = true,
        |scene| scene.at("a").emptied_ago = [(C, Micros(60_000_000))].into(),
    ];
    for (number, block) in blockers.into_iter().enumerate() {
        for runs in [false, true] {
            let mut scene = Scene::created();
            block(&mut scene);
            scene.own.integrity = Integrity::DamagedLog;
            if runs {
                scene.finds_intact()
            } else {
                scene.finds_damaged(CLUSTER)
            }
            scene.pass(30);
            assert!(!has_quarantined(&scene) && scene.has_logged("keeps its files"), "{number}");
            scene.answers = Scene::created().answers;
            scene.pass(4);
            assert!(has_quarantined(&scene), "{number}");
        }
    }
}

#[test]
fn damage_that_compaction_has_removed_is_cleared_without_a_quarantine() {
    let mut scene = Scene::created();
    scene.own.integrity = Integrity::RemovedDamage;
    scene.finds_intact();
    scene.pass(4);
    assert!(last!(scene, Action::ClearRemovedDamage => ()).is_some() && !has_quarantined(&scene));
}

#[test]
fn a_suspect_directory_is_kept_even_if_its_log_is_damaged() {
    for (integrity, heals) in [(Integrity::Intact, true), (Integrity::Suspect, false)] {
        let mut scene = Scene::created();
        scene.own.integrity = integrity;
        scene.finds_intact();
        scene.finds_damaged(CLUSTER);
        assert_eq!((has_quarantined(&scene), has_exited(&scene)), (heals, !heals));
    }
}

#[test]
fn a_diverged_directory_is_kept_even_without_its_superblock() {
    for halted in [false, true] {
        let (mut disk, options) = (SimulatedDisk::new(), Options::default());
        let new = CreateParameters { identity: identity(), level: Level::NEWEST, replaces: None };
        directory::create(&mut disk, &new, &options, 1).unwrap();
        let mut wal = storage::open(disk.clone(), &identity().expected(), &options, 2).unwrap().wal;
        let hard_state =
            HardState { term: Term(1), halted_by_split_brain: halted, ..HardState::NEW };
        wal.stage(&Write { id: WriteId(1), hard_state, reset_log_to: None, entries: vec![] })
            .unwrap();
        wal.sync().unwrap();
        disk.remove("superblock").unwrap();
        let mut scene = Scene::created();
        scene.finds(disk);
        assert_eq!((has_quarantined(&scene), has_exited(&scene)), (!halted, halted));
    }
}

#[test]
fn with_fences_an_outdated_directory_starts_below_the_newer_one() {
    let newer = Boot(2_000 << 32);
    for leader in [Some(A), None] {
        let mut scene = Scene::created();
        scene.at("a").peers.entry(C).or_default().incarnation = Some(newer);
        scene.at("a").leader = leader;
        scene.finds_intact();
        let start = last!(scene, Action::Start(it) => (it.above, it.outdated_up_to));
        assert_eq!(start, Some((INCARNATION, Some(LogIndex(u64::MAX)))));
    }
}

#[test]
fn a_process_that_does_not_answer_the_leader_keeps_no_other_from_starting() {
    for (is_empty, is_one_way) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut scene = Scene::created();
        let heard = scene.at("a").peers.entry(C).or_default();
        (heard.heard_ago, heard.is_one_way) = (Some(Micros(0)), is_one_way);
        if is_empty {
            scene.finds_empty()
        } else {
            scene.finds_intact()
        }
        let goes_on = |it: &Action| matches!(it, Action::Start(_) | Action::Create(_));
        assert_eq!(scene.actions.iter().any(goes_on), is_one_way);
    }
}

#[test]
fn a_later_incarnation_that_has_not_counted_shows_no_rollback() {
    let mut scene = Scene::created();
    let (incarnation, counted_incarnation) = (Some(INCARNATION.next(0)), Some(INCARNATION));
    scene
        .at("a")
        .peers
        .insert(C, PeerReport { incarnation, counted_incarnation, ..PeerReport::default() });
    scene.finds_intact();
    let start = last!(scene, Action::Start(start) => start).unwrap();
    assert_eq!(start.outdated_up_to, None);
}

#[test]
fn a_later_incarnation_outdates_no_directory_that_was_readmitted_in_its_place() {
    let mut scene = Scene::created();
    let peer = scene.at("a").peers.entry(C).or_default();
    (peer.incarnation, peer.counted_generation) = (Some(INCARNATION.next(0)), Some(LogIndex(45)));
    scene.finds_intact();
    let start = last!(scene, Action::Start(start) => start).unwrap();
    assert_eq!(start.outdated_up_to, Some(LogIndex(45)));
}

#[test]
fn a_damaged_directory_is_replaced_only_in_its_own_cluster() {
    for origin in [Origin::Bootstrap(None), Origin::Created(CLUSTER)] {
        for (cluster, heals) in [(CLUSTER, true), (ClusterId(8), false)] {
            let mut scene = Scene::new(origin.clone());
            scene.finds_damaged(cluster);
            scene.pass(30);
            assert_eq!((has_quarantined(&scene), has_exited(&scene)), (heals, !heals));
        }
    }
}

#[test]
fn a_node_returns_only_to_its_own_cluster_after_a_quarantine() {
    let mut scene = Scene::new(Origin::Bootstrap(None));
    scene.finds_damaged(CLUSTER);
    let own = std::mem::replace(&mut scene.answers, [("a", foreign())].into());
    scene.finds_empty();
    scene.pass(30);
    assert!(creation(&scene).is_none());
    scene.answers = own;
    scene.pass(4);
    assert_eq!(creation(&scene).unwrap().identity.cluster, CLUSTER);
}

#[test]
fn slow_answers_count_within_their_round_and_not_after_it() {
    for (seconds, counts) in [(2, true), (4, false)] {
        let mut scene = Scene::created();
        let answers = std::mem::take(&mut scene.answers);
        scene.finds_damaged(CLUSTER);
        scene.pass(seconds);
        for (address, answer) in answers {
            scene.tell(LifecycleEvent::Answer { round: 1, address: address.into(), answer });
        }
        assert_eq!(has_quarantined(&scene), counts);
    }
}

#[test]
fn a_node_waits_for_busy_members() {
    let mut scene = Scene::created();
    scene.answers.values_mut().for_each(|answer| *answer = HostAnswer::Busy);
    scene.finds_empty();
    scene.pass(60);
    assert!(!has_exited(&scene) && scene.has_logged("client.max_clients"));
}

#[test]
fn a_replacement_waits_until_the_member_is_silent_and_exceeds_it_whatever_the_clock_says() {
    let mut scene = Scene::created();
    let tomorrow = Some(Boot::at(WALL + 86_400_000_000));
    scene.at("b").peers.insert(C, PeerReport { incarnation: tomorrow, ..PeerReport::default() });
    scene.at("a").peers.entry(C).or_default().heard_ago = Some(Micros(0));
    scene.finds_empty();
    scene.pass(10);
    assert!(creation(&scene).is_none());
    scene.at("a").peers.clear();
    scene.pass(1);
    assert!(creation(&scene).unwrap().replaces >= tomorrow);
}

#[test]
fn a_lost_directory_is_replaced_only_once_the_leader_can_fence_it() {
    let mut scene = Scene::created();
    scene.at("a").level = Level::TENTH;
    scene.finds_empty();
    scene.pass(30);
    assert!(creation(&scene).is_none() && scene.has_logged("run `raft upgrade`"));
    scene.at("a").level = Level::OLDEST_SERVED;
    scene.pass(1);
    assert!(creation(&scene).is_some());
}

#[test]
fn a_process_that_has_waited_as_a_member_does_not_undo_its_removal() {
    let mut scene = Scene::new(Origin::Bootstrap(None));
    scene.at("a").emptied_ago.insert(C, Micros(0));
    scene.finds_empty();
    remove(scene.at("a"), C);
    scene.pass(30);
    assert!(creation(&scene).is_none() && scene.has_logged("it was removed"));
}

#[test]
fn a_new_node_joins_only_if_the_data_fits() {
    let mut scene = Scene::new(Origin::Bootstrap(None));
    remove(scene.at("a"), C);
    scene.at("a").needed_capacity = 101 << 20;
    scene.finds_empty();
    scene.pass(30);
    assert!(creation(&scene).is_none() && scene.has_logged("allows only 100 MiB"));
    scene.at("a").needed_capacity = 99 << 20;
    scene.pass(1);
    assert!(creation(&scene).unwrap().identity.joined);
}

#[test]
fn a_witness_needs_no_memory_for_the_data() {
    let mut scene = Scene::of_kind(Origin::Bootstrap(None), NodeKind::Witness);
    remove(scene.at("a"), C);
    scene.at("a").needed_capacity = 101 << 20;
    scene.finds_empty();
    scene.pass(1);
    assert!(creation(&scene).unwrap().identity.joined);
}

fn foreign() -> HostAnswer {
    HostAnswer::Report(Report { cluster: ClusterId(8), ..report(A) })
}

#[test]
fn a_healthy_member_asks_nobody() {
    let mut scene = Scene::new(Origin::Bootstrap(None));
    scene.finds_intact();
    scene.actions.clear();
    scene.pass(60);
    assert_eq!(lifecycle_status(&scene), (ServiceState::Open, None));
    assert_eq!(last!(scene, Action::Ask { .. } => ()), None);
}
