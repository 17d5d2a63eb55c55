//! The superblock, which identifies a directory's node and must survive every crash, and the
//! creation of clusters.

use std::collections::BTreeMap;
use std::io;

use messages::{Boot, ClusterId, LogIndex, LogPosition, NodeId, Term};
use servers::lifecycle::creation::{NewNode, create, create_cluster, demo_identity};
use servers::storage::{
    self, DirectoryDisk, Disk, ExpectedOwner, GroupCommit, Identity, Job, KnownIncarnations,
    LastIncarnation, OpenError, OpenedDirectory, Options, Owner, Wal,
};
use simulation::{Fate, SimulatedDisk};
use states::{HardState, Write, WriteId};

const SMALL: Options = Options { first_segment: 4096, segment: 4096, ..Options::DEFAULT };

fn identity() -> Identity {
    let members = [(NodeId(10), "n1".to_owned()), (NodeId(20), "n2".to_owned())];
    Identity {
        cluster: ClusterId(5),
        node: NodeId(20),
        members: BTreeMap::from(members),
        joined: false,
    }
}

fn expected() -> ExpectedOwner {
    ExpectedOwner { cluster: ClusterId(5), name: "n2".to_owned() }
}

fn counter(incarnation: Boot) -> u64 {
    incarnation.0 >> 32
}

#[test]
fn a_created_directory_opens_again_and_again_each_time_as_another_incarnation() {
    let mut disk = SimulatedDisk::new();
    create(&mut disk, &identity(), &SMALL, 1).unwrap();
    disk.crash(|| Fate::Lost);
    let mut incarnations = Vec::new();
    for seed in 2..10 {
        let opened = storage::open(disk.clone(), &expected(), &SMALL, seed).unwrap();
        assert_eq!(opened.identity, identity());
        incarnations.push(opened.incarnation);
        disk.crash(|| Fate::Lost); // loses everything but the synced incarnation
    }
    let counters: Vec<u64> = incarnations.iter().map(|incarnation| counter(*incarnation)).collect();
    assert_eq!(counters, [1, 2, 3, 4, 5, 6, 7, 8]);
}

fn created() -> SimulatedDisk {
    let mut disk = SimulatedDisk::new();
    create(&mut disk, &identity(), &SMALL, 1).unwrap();
    disk
}

/// Forwarded requests are numbered from the counter, so it must rise within one second, too.
#[test]
fn the_counter_rises_above_its_own_value_and_the_lower_bound() {
    let disk = created();
    let start = |at: Boot| {
        storage::open_at(at, disk.clone(), &expected(), &SMALL, at.0).unwrap().incarnation
    };
    let clocks = [5_000_000, 5_000_100, 4_000_000, 20_000_000];
    assert_eq!(clocks.map(|micros| counter(start(Boot::at(micros)))), [6, 7, 8, 21]);
    let last = Boot(u64::MAX << 32);
    assert!([last, start(last), start(Boot(0))].is_sorted_by(|one, next| one < next));
    assert!(start(Boot(u64::MAX)) > last);
}

#[test]
fn an_incarnation_counted_while_running_and_a_suspicion_survive_the_loss_of_either_slot() {
    let disk = created();
    let OpenedDirectory { wal, mut known_incarnations, .. } =
        storage::open(disk.clone(), &expected(), &SMALL, 2).unwrap();
    let mut writer = GroupCommit::new(wal);
    known_incarnations.add(Boot(50 << 32));
    for is_suspect in [true, false, true] {
        assert!(
            known_incarnations.set_suspect(is_suspect)
                && !known_incarnations.set_suspect(is_suspect)
        );
        writer
            .stage_or_return_if_disk_full(Job {
                known_incarnations: Some(known_incarnations.clone()),
                ..Job::default()
            })
            .unwrap();
        writer.sync().unwrap();
        for slot in [100, 8192 + 100] {
            let copy = disk.fork();
            copy.crash(|| Fate::Lost);
            copy.corrupt("superblock", slot, |bytes| bytes[0] ^= 0x40);
            let again = storage::open(copy, &expected(), &SMALL, 3).unwrap();
            assert_eq!(
                (counter(again.incarnation), again.known_incarnations.is_suspect()),
                (51, is_suspect)
            );
        }
    }
}

#[test]
fn the_log_tells_the_cluster_without_the_superblock() {
    assert_eq!(storage::cluster_of(&SimulatedDisk::new()), None);
    let mut disk = created();
    disk.truncate("superblock", 100);
    assert_eq!(storage::cluster_of(&disk), Some(ClusterId(5)));
    disk.remove("superblock").unwrap();
    assert_eq!(storage::cluster_of(&disk), Some(ClusterId(5)));
    Wal::create(&mut disk, Owner { cluster: ClusterId(6), node: NodeId(20) }, &SMALL, 9).unwrap();
    assert_eq!(storage::cluster_of(&disk), None, "the heads disagree");
}

/// Another node remembers the newest start that it has met, and compares.
#[test]
fn an_older_copy_lacks_a_start_that_others_remember() {
    let mut disk = SimulatedDisk::new();
    create(&mut disk, &identity(), &SMALL, 1).unwrap();
    let start = |disk: &SimulatedDisk, seconds: u64| {
        let at = Boot::at(seconds * 1_000_000);
        storage::open_at(at, disk.clone(), &expected(), &SMALL, seconds).unwrap()
    };
    let mut other = KnownIncarnations::default();
    let mut meet = |opened: &OpenedDirectory<SimulatedDisk>| {
        let told = opened.known_incarnations.introduction().unwrap();
        let missing = other.lost_incarnation(NodeId(20), &told);
        if missing.is_none() {
            other.remember(NodeId(20), opened.incarnation, LogIndex(0));
        }
        missing
    };
    assert_eq!(meet(&start(&disk, 1)), None);
    let older = disk.fork();
    let newest = (2..100).map(|seconds| start(&disk, seconds)).next_back().unwrap();
    assert_eq!(meet(&newest), None); // though many starts were not met
    let mut copy = start(&older, 200);
    assert_eq!(meet(&copy), Some(newest.incarnation));
    assert_eq!(meet(&copy), Some(newest.incarnation)); // until the node has drawn its conclusion
    assert!(copy.known_incarnations.mark_promises_lost());
    assert_eq!(meet(&copy), None);
}

/// If the names of the members leave no room for the starts, the others hear of none. Otherwise
/// each start would look like one of an older copy.
#[test]
fn no_length_of_names_makes_a_start_look_like_one_of_an_older_copy() {
    let mut introduced = 0;
    for length in (7_700..8_100).step_by(20) {
        let mut disk = SimulatedDisk::new();
        let mut identity = identity();
        identity.members.insert(NodeId(10), "n".repeat(length));
        create(&mut disk, &identity, &SMALL, 1).unwrap();
        let mut other = KnownIncarnations::default();
        for seed in 2..42 {
            let opened = storage::open(disk.clone(), &expected(), &SMALL, seed).unwrap();
            let Some(told) = opened.known_incarnations.introduction() else { continue };
            assert_eq!(other.lost_incarnation(NodeId(20), &told), None, "names of {length} bytes");
            other.remember(NodeId(20), opened.incarnation, LogIndex(0));
            introduced += 1;
        }
    }
    assert!(introduced > 0 && introduced < 20 * 40, "both kinds were tried");
}

/// What a node knows of others is written while it runs, and survives a start and a damaged slot.
#[test]
fn the_starts_of_other_nodes_are_remembered() {
    let mut disk = SimulatedDisk::new();
    create(&mut disk, &identity(), &SMALL, 1).unwrap();
    let OpenedDirectory { wal, mut known_incarnations, .. } =
        storage::open(disk.clone(), &expected(), &SMALL, 2).unwrap();
    for node in 0..100 {
        known_incarnations.remember(NodeId(node), Boot(1_000 + node), LogIndex(node));
    }
    let kept = LogPosition { term: Term(3), index: LogIndex(7) };
    known_incarnations.record_log_end(NodeId(99), kept);
    let mut writer = GroupCommit::new(wal);
    assert!(matches!(
        writer.stage_or_return_if_disk_full(Job {
            known_incarnations: Some(known_incarnations),
            ..Job::default()
        }),
        Ok(None)
    ));
    writer.sync().unwrap();
    disk.crash(|| Fate::Lost);
    disk.corrupt("superblock", 100, |bytes| bytes[0] ^= 0x40);
    let again = storage::open(disk, &expected(), &SMALL, 3).unwrap().known_incarnations;
    assert_eq!(
        again.of(NodeId(99)),
        LastIncarnation { incarnation: Boot(1_099), generation: LogIndex(99), kept }
    );
    assert_eq!(again.of(NodeId(0)), LastIncarnation::default()); // the oldest make way
}

/// Whatever a crash leaves in the slot of the next incarnation, the directory opens and no
/// incarnation number repeats.
#[test]
fn a_torn_slot_falls_back_to_the_other_and_no_incarnation_comes_twice() {
    for kept in 0..80 {
        let mut disk = SimulatedDisk::new();
        create(&mut disk, &identity(), &SMALL, 1).unwrap();
        let first = storage::open(disk.clone(), &expected(), &SMALL, 2).unwrap().incarnation;
        // Six operations succeed: the write of the log's head and its sync, the directory's sync,
        // the rewrite of the slot that was read and its sync, and the write of the next slot. The
        // sync of that slot fails.
        disk.fail_after(6, io::ErrorKind::Other);
        let torn = storage::open(disk.clone(), &expected(), &SMALL, 3);
        assert!(matches!(torn, Err(OpenError::Io(_))));
        disk.heal();
        disk.crash(|| Fate::Torn(kept));
        let next = storage::open(disk.clone(), &expected(), &SMALL, 4).unwrap().incarnation;
        assert!(counter(next) > counter(first), "{kept}");
        let last = storage::open(disk.clone(), &expected(), &SMALL, 5).unwrap().incarnation;
        assert!(counter(last) > counter(next));
    }
}

/// Two starts end early, each perhaps between the write of a slot and its sync, and then the power
/// fails.
#[test]
fn both_slots_are_never_under_way_at_once() {
    for ends in (0..10).flat_map(|first| (0..10).map(move |second| [first, second])) {
        let mut disk = SimulatedDisk::new();
        create(&mut disk, &identity(), &SMALL, 1).unwrap();
        for after in ends {
            disk.fail_after(after, io::ErrorKind::Other);
            drop(storage::open(disk.clone(), &expected(), &SMALL, 2));
            disk.heal();
        }
        disk.crash(|| Fate::Torn(12));
        assert!(storage::open(disk, &expected(), &SMALL, 3).is_ok(), "{ends:?}");
    }
}

/// After a failed sync a slot can be read but is not durable, and the next start must not rely on
/// it. Otherwise a power failure would take it back to an incarnation two numbers below the other
/// slot's; if that one were damaged then, an incarnation number would repeat.
#[test]
fn a_slot_whose_sync_failed_is_not_built_upon() {
    for failing in 0..9 {
        let mut disk = SimulatedDisk::new();
        create(&mut disk, &identity(), &SMALL, 1).unwrap();
        storage::open(disk.clone(), &expected(), &SMALL, 2).unwrap();
        disk.fail_after(failing, io::ErrorKind::Other);
        drop(storage::open(disk.clone(), &expected(), &SMALL, 3));
        disk.heal(); // another process starts, power did not fail
        let newest = storage::open(disk.clone(), &expected(), &SMALL, 4).unwrap().incarnation;
        disk.crash(|| Fate::Lost);
        for slot in [100, 8192 + 100] {
            let copy = disk.fork();
            copy.corrupt("superblock", slot, |bytes| bytes[0] ^= 0x40);
            let incarnation = storage::open(copy, &expected(), &SMALL, 5).unwrap().incarnation;
            assert!(counter(incarnation) > counter(newest), "boot {} again", counter(incarnation));
        }
    }
}

#[test]
fn a_slot_that_is_lost_is_not_reused_and_both_lost_is_damage() {
    let mut disk = SimulatedDisk::new();
    create(&mut disk, &identity(), &SMALL, 1).unwrap();
    let incarnations: Vec<u64> = (2..5)
        .map(|seed| {
            counter(storage::open(disk.clone(), &expected(), &SMALL, seed).unwrap().incarnation)
        })
        .collect();
    assert_eq!(incarnations, [1, 2, 3]);
    let slots = [100, 8192 + 100];
    for slot in slots {
        let copy = disk.fork();
        copy.corrupt("superblock", slot, |bytes| bytes[0] ^= 0x40);
        let incarnation = storage::open(copy, &expected(), &SMALL, 6).unwrap().incarnation;
        assert!(counter(incarnation) > 3, "boot {} again", counter(incarnation));
    }
    for slot in slots {
        disk.corrupt("superblock", slot, |bytes| bytes[0] ^= 0x40);
    }
    let error = storage::open(disk, &expected(), &SMALL, 7).expect_err("both slots are bad");
    assert!(matches!(error, OpenError::Damaged(_)), "{error}");
}

/// A start that finds one slot damaged repairs the superblock, so the incarnation number cannot
/// repeat if a slot is damaged again.
#[test]
fn a_slot_that_is_lost_again_and_again_never_brings_an_incarnation_back() {
    for lost in [[0, 0, 0], [1, 1, 1], [0, 1, 0], [1, 0, 0]] {
        let mut disk = SimulatedDisk::new();
        create(&mut disk, &identity(), &SMALL, 1).unwrap();
        let mut newest = 0;
        for (seed, slot) in (2..).zip(lost) {
            disk.corrupt("superblock", slot * 8192 + 100, |bytes| bytes[0] ^= 0x40);
            let incarnation = counter(
                storage::open(disk.clone(), &expected(), &SMALL, seed).unwrap().incarnation,
            );
            assert!(incarnation > newest, "slots {lost:?}: boot {incarnation} after {newest}");
            newest = incarnation;
        }
    }
}

#[test]
fn a_directory_of_another_node_or_cluster_is_refused_and_not_changed() {
    let mut disk = SimulatedDisk::new();
    create(&mut disk, &identity(), &SMALL, 1).unwrap();
    let before = disk.contents();
    for (cluster, name) in [(5, "n1"), (6, "n2")] {
        let other = ExpectedOwner { cluster: ClusterId(cluster), name: name.to_owned() };
        let error = storage::open(disk.clone(), &other, &SMALL, 2).expect_err("another's");
        let OpenError::Foreign { found, .. } = &error else { panic!("{error}") };
        assert_eq!(**found, identity());
        assert!(error.to_string().contains("members n1, n2"), "{error}");
    }
    assert_eq!(disk.contents(), before);
}

#[test]
fn an_emptied_directory_is_told_from_a_log_that_was_lost() {
    let empty = storage::open(SimulatedDisk::new(), &expected(), &SMALL, 1);
    assert!(matches!(empty, Err(OpenError::Empty { .. })));
    let mut disk = SimulatedDisk::new();
    create(&mut disk, &identity(), &SMALL, 1).unwrap();
    for name in disk.list().unwrap() {
        if name.ends_with(".log") {
            disk.remove(&name).unwrap();
        }
    }
    let lost = storage::open(disk, &expected(), &SMALL, 1);
    assert!(matches!(lost, Err(OpenError::Damaged(_))));
}

/// A creation that was interrupted at any step can be repeated; a finished one cannot.
#[test]
fn creation_is_all_or_nothing() {
    for steps in 0..20 {
        let mut disk = SimulatedDisk::new();
        disk.fail_after(steps, io::ErrorKind::Other);
        let created = create(&mut disk, &identity(), &SMALL, 1).is_ok();
        disk.heal();
        let mut lots = steps;
        disk.crash(|| {
            lots = (lots * 5 + 3) % 4093;
            if lots % 2 == 0 { Fate::Kept } else { Fate::Torn(lots % 512) }
        });
        match storage::open(disk.clone(), &expected(), &SMALL, 2) {
            Ok(_) => {
                let again = create(&mut disk, &identity(), &SMALL, 3);
                assert!(matches!(again, Err(OpenError::CannotCreate { .. })));
            }
            Err(OpenError::Empty { .. }) => {
                assert!(!created, "what was created stays");
                create(&mut disk, &identity(), &SMALL, 3).expect("created again");
                storage::open(disk, &expected(), &SMALL, 4).expect("a created folder");
            }
            Err(error) => panic!("after {steps} steps: {error}"),
        }
    }
}

#[test]
fn a_log_without_its_superblock_is_not_overwritten() {
    let mut disk = SimulatedDisk::new();
    let owner = Owner { cluster: ClusterId(5), node: NodeId(20) };
    Wal::create(&mut disk, owner, &SMALL, 1).unwrap();
    let (mut wal, _) = Wal::open(disk.clone(), owner, &SMALL, 2).unwrap();
    let hard_state = HardState { term: Term(1), ..HardState::NEW };
    let write = Write { id: WriteId(1), hard_state, reset_log_to: None, entries: vec![] };
    wal.stage(&write).unwrap();
    wal.sync().unwrap();
    let error = create(&mut disk, &identity(), &SMALL, 3).expect_err("a log is there");
    assert!(matches!(error, OpenError::CannotCreate { .. }), "{error}");
}

#[test]
fn creating_a_cluster_gives_each_node_its_directory() {
    let directory = tempfile::tempdir().unwrap();
    let initial_members: Vec<NewNode> = ["1", "2", "3"]
        .map(|name| NewNode { name: name.to_owned(), directory: directory.path().join(name) })
        .into();
    let identities = create_cluster(&initial_members, &SMALL).unwrap();
    assert_eq!(identities.len(), 3);
    for (initial_member, identity) in initial_members.iter().zip(&identities) {
        assert_eq!(identity.name(), initial_member.name);
        assert_eq!(identity.members, identities[0].members);
        assert_eq!(identity.membership().voters.len(), 3);
        let expected =
            ExpectedOwner { cluster: identities[0].cluster, name: initial_member.name.clone() };
        let disk = DirectoryDisk::open(&initial_member.directory).unwrap();
        let opened = storage::open(disk, &expected, &SMALL, 5).unwrap();
        assert_eq!(opened.identity, *identity);
        assert_eq!(opened.recovered.entries, []);
    }
    let again = create_cluster(&initial_members, &SMALL).expect_err("nothing is written over");
    assert!(matches!(again, OpenError::CannotCreate { .. }), "{again}");
}

#[test]
fn nodes_of_a_demonstration_find_each_other_by_their_ports() {
    let first = demo_identity(&[4000, 3000, 2000], 4000);
    let second = demo_identity(&[2000, 3000, 4000], 3000);
    assert_eq!(first.cluster, second.cluster);
    assert_eq!(first.members, second.members);
    assert_eq!(first.name(), "4000");
    assert_eq!(second.member("4000"), Some(first.node));
    assert_ne!(demo_identity(&[4000], 4000).cluster, first.cluster);
    assert_ne!(demo_identity(&[4000], 4000).node, first.node);
    // The FNV-1a hash of "2000", "3000" and "4000", each followed by a zero byte, computed
    // independently of the code.
    assert_eq!(first.cluster, ClusterId(0x4268_CC2A_6D43_9FF2));
}

#[test]
fn only_a_start_of_the_same_or_a_later_generation_can_be_missing() {
    let mut witness = storage::KnownIncarnations::default();
    witness.remember(NodeId(2), Boot(9), LogIndex(5));
    for (generation, missing) in [(4, Some(Boot(9))), (5, Some(Boot(9))), (6, None)] {
        let (starts, generation) = (vec![Boot(7)], LogIndex(generation));
        let told = messages::HandshakeRequest {
            recent_incarnations: starts,
            directory_generation: generation,
            ..Default::default()
        };
        assert_eq!(witness.lost_incarnation(NodeId(2), &told), missing);
    }
}
