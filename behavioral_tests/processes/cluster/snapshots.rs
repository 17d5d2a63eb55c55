//! Snapshots with real processes under constant load. A node must catch up after it was down while
//! the others took several snapshots, and after it was killed at any moment while it received one.

use std::fmt;
use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use testbed::links::Cut;

use crate::common::TIMEOUT;
use crate::common::cluster::{Cluster, await_some, builder, bulk};
use crate::common::load::{Load, Size};

/// Interval between two checks of a directory.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// Minimum time for which connections are interrupted, in milliseconds.
const BROKEN_MILLIS: u64 = 300;

/// Returns a follower.
fn follower(cluster: &Cluster) -> usize {
    cluster.others(cluster.leader())[0]
}

/// Waits until a node that was just started has applied everything that the leader has applied by
/// now, and returns how long that took. The node's applied index must never decrease.
fn await_convergence(cluster: &Cluster, node: usize) -> Duration {
    let start = Instant::now();
    let there = cluster.info(cluster.leader()).number("raft_applied_index");
    let mut applied = 0;
    await_some("it converges", || {
        let now = cluster.info(node).number("raft_applied_index");
        assert!(now >= applied, "it had applied {applied}, and now {now}");
        applied = now;
        (applied >= there).then_some(())
    });
    start.elapsed()
}

/// Returns how many snapshots a node has restored, by its log. Checks that it never logged an
/// unusable one.
fn restored(cluster: &mut Cluster, node: usize) -> usize {
    let log = cluster.log(node);
    let wrong = log.iter().find(|line| {
        line.contains("threw away")
            || line.contains("cannot restore")
            || line.contains("are used instead")
    });
    assert_eq!(wrong, None);
    log.iter().filter(|line| line.contains("restored a snapshot")).count()
}

/// With such small segments, the snapshot is restored before recovery has checked it.
#[test]
fn a_start_restores_a_large_snapshot_early_and_drops_it_if_it_is_damaged() {
    let mut cluster = Cluster::start_new(1, &[("RAFT_STORAGE_SEGMENT", "1MiB")]);
    cluster.ask(1, &["set", "large", &"v".repeat(5 << 20)]);
    for _ in 0..2 {
        cluster.ask(1, &["incr", "count"]);
        cluster.ask(1, &["raft.snapshot"]);
    }
    for is_damaged in [false, true] {
        cluster.kill(1);
        if is_damaged {
            let files =
                fs::read_dir(cluster.data_directory(1)).unwrap().map(|file| file.unwrap().path());
            let newest = files.filter(|it| it.extension() == Some("snap".as_ref())).max().unwrap();
            let file = OpenOptions::new().write(true).open(newest).unwrap();
            file.write_all_at(b"x", file.metadata().unwrap().len() - 2).unwrap();
        }
        cluster.start(1);
        cluster.leader();
        assert_eq!(cluster.ask(1, &["get", "count"]), bulk("2"));
    }
    assert!(cluster.log(1).iter().any(|line| line.contains("are used instead")));
}

#[test]
#[ignore = "slow"]
fn a_node_that_was_down_through_five_snapshots_comes_back_under_load() {
    let settings = [("RAFT_STORAGE_SNAPSHOT", "64KiB")];
    let mut cluster = Cluster::start_new(3, &settings);
    let away = follower(&cluster);
    let size = Size { clients: 4, keys: 256, bytes: 4 << 10 };
    let load = Load::start(&cluster, &cluster.others(away), size);
    cluster.kill(away);
    let before = load.acknowledged();

    load.set_heavy(true);
    let leader = cluster.leader();
    let mut seen = Vec::new();
    await_some("five snapshots", || {
        let index = cluster.info(leader).number("raft_snapshot_index");
        if seen.last() != Some(&index) {
            seen.push(index);
        }
        (seen.len() > 5).then_some(()) // the first may be older than the load
    });
    let missed = load.acknowledged() - before;
    assert!(missed > 0, "no load");

    cluster.start(away);
    let took = await_convergence(&cluster, away);
    assert!(restored(&mut cluster, away) >= 1, "it needed no snapshot");
    let bytes = cluster.info(away).number("raft_snapshot_bytes");
    println!(
        "down through {} snapshots and {missed} writes, back in {took:.2?} with one of {bytes} bytes",
        seen.len() - 1
    );
    println!("{}", load.check(&cluster));
}

/// The unfinished file of a snapshot that a node is receiving.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Receiving {
    path: PathBuf,
    /// Name that the file will have when it is complete.
    name: String,
    bytes: u64,
}

/// Returns the snapshot that a node is receiving, if any.
fn receiving(data: &Path) -> Option<Receiving> {
    let names = fs::read_dir(data).expect("a folder").map(|entry| entry.expect("an entry"));
    names.into_iter().find_map(|entry| {
        let name = entry.file_name().into_string().expect("text");
        let (_, rest) = name.strip_prefix("received-")?.split_once('-')?;
        let name = rest.strip_suffix(".unfinished")?.to_owned();
        let bytes = entry.metadata().ok()?.len(); // the file may have been renamed meanwhile
        Some(Receiving { path: entry.path(), name, bytes })
    })
}

/// Settings under which it takes a second to send a snapshot of data of [`SIZE`].
const SLOW: [(&str, &str); 2] =
    [("RAFT_STORAGE_SNAPSHOT", "4MiB"), ("RAFT_STORAGE_SNAPSHOT_RATE", "4MiB")];
const SIZE: Size = Size { clients: 4, keys: 128, bytes: 32 << 10 };
/// `RAFT_STORAGE_SNAPSHOT` of [`SLOW`], in bytes.
const THRESHOLD: u64 = 4 << 20;

/// A cluster under load with one node down, whose log ends before the leader's begins: it can only
/// catch up with a snapshot.
struct Behind {
    load: Load,
    cluster: Cluster,
    node: usize,
    leader: usize,
}

impl Behind {
    fn new(cluster: Cluster) -> Behind {
        let node = follower(&cluster);
        let load = Load::start(&cluster, &cluster.others(node), SIZE);
        let leader = cluster.leader();
        let mut behind = Behind { load, cluster, node, leader };
        behind.fall_back();
        behind
    }

    /// Kills the node, and waits until the leader's log no longer has the entries that it lacks,
    /// and no further snapshot is due soon.
    fn fall_back(&mut self) {
        self.cluster.kill(self.node);
        self.leader = self.cluster.leader();
        let last = self.cluster.info(self.leader).number("raft_last_index");
        self.load.set_heavy(true);
        await_some("the log is compacted", || {
            let info = self.cluster.info(self.leader);
            (info.number("raft_log_first_index") > last + 1).then_some(())
        });
        self.load.set_heavy(false);
        await_some("no other snapshot is due soon", || {
            let grown = self.cluster.info(self.leader).number("raft_log_since_snapshot");
            let directory =
                fs::read_dir(self.cluster.data_directory(self.leader)).expect("a folder");
            let names = directory.map(|entry| entry.expect("an entry").file_name());
            let taking = names.into_iter().any(|name| name.to_string_lossy().starts_with("taken-"));
            let soon = grown >= THRESHOLD / 4 * 3;
            self.load.set_heavy(soon && !taking); // reach that snapshot fast, and wait for it
            (!taking && !soon).then_some(())
        });
    }

    /// Returns the snapshot that the node is receiving, if any.
    fn receiving(&self) -> Option<Receiving> {
        receiving(&self.cluster.data_directory(self.node))
    }

    /// Returns the size of the complete file, which the leader has.
    fn whole(&self, receiving: &Receiving) -> Option<u64> {
        let path = self.cluster.data_directory(self.leader).join(&receiving.name);
        Some(fs::metadata(path).ok()?.len())
    }

    /// Waits until the node has received a part of a snapshot, from 0 to 1, and at least its first
    /// bytes. Returns the file and the size of the whole, or `None` if the node was faster.
    fn receives(&self, part: f64) -> Option<(Receiving, u64)> {
        let start = Instant::now();
        let mut whole = None;
        loop {
            match self.receiving().filter(|receiving| receiving.bytes > 0) {
                Some(receiving) => {
                    let whole = *whole.get_or_insert_with(|| {
                        self.whole(&receiving).expect("the leader keeps what it sends")
                    });
                    if receiving.bytes as f64 >= part * whole as f64 {
                        return Some((receiving, whole));
                    }
                }
                None if whole.is_some() => return None,
                None => {}
            }
            assert!(start.elapsed() < TIMEOUT, "never {part} of {whole:?}");
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Stops the load, and checks that nothing is lost and that the node has restored at least this
    /// number of snapshots.
    fn end(mut self, restorations: usize) {
        let restored = restored(&mut self.cluster, self.node);
        assert!(restored >= restorations, "{restored} restored, {restorations} expected");
        println!("{}", self.load.check(&self.cluster));
    }
}

/// Statistics about the kills of a node that receives a snapshot.
#[derive(Debug, Default)]
struct Kills {
    /// For each kill before the snapshot was complete: the bytes received, and the size of the
    /// whole.
    amid: Vec<(u64, u64)>,
    /// Number of kills after the last byte: while the snapshot was checked, restored and installed,
    /// or soon after.
    late: usize,
    /// Times that the node took to catch up after the kills.
    converged: Vec<Duration>,
}

impl Kills {
    /// Starts the node, and kills it when it has received this part of a snapshot. A part above 1
    /// means some time after the last byte. Returns whether the snapshot was still incomplete.
    fn kill_at(&mut self, behind: &mut Behind, part: f64) -> bool {
        behind.cluster.start(behind.node);
        let seen = behind.receives(part.min(1.0));
        thread::sleep(LATE.mul_f64((part - 1.0).max(0.0))); // any moment will do
        behind.cluster.kill(behind.node);
        match (seen, behind.receiving()) {
            (Some((_, whole)), Some(left)) if left.bytes < whole => {
                self.amid.push((left.bytes, whole));
                true
            }
            _ => {
                self.late += 1;
                false
            }
        }
    }
}

impl fmt::Display for Kills {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts: Vec<u64> = self.amid.iter().map(|(bytes, whole)| 100 * bytes / whole).collect();
        let bytes: u64 = self.amid.iter().map(|(bytes, _)| bytes).sum();
        let mut times = self.converged.clone();
        times.sort();
        let [least, median, most] = [0, times.len() / 2, times.len() - 1].map(|at| times[at]);
        writeln!(f, "killed {} times amid a snapshot, at {parts:?} %,", self.amid.len())?;
        writeln!(f, "with {bytes} bytes received in all, and {} times later;", self.late)?;
        write!(f, "converged {} times, in {least:.2?} to {most:.2?}, ", times.len())?;
        write!(f, "half within {median:.2?}")
    }
}

/// Unit of the delay after the last byte: [`Kills::kill_at`] waits this times the part above 1.
const LATE: Duration = Duration::from_millis(300);
const SEED: u64 = 6;

#[test]
#[ignore = "slow"]
fn a_node_that_is_killed_while_it_receives_a_snapshot_converges() {
    kill_while_receiving(4);
}

#[test]
#[ignore = "slow"]
fn a_node_that_is_killed_twenty_times_while_it_receives_a_snapshot_converges() {
    kill_while_receiving(20);
}

fn kill_while_receiving(times: usize) {
    let mut random = StdRng::seed_from_u64(SEED);
    let mut behind = Behind::new(Cluster::start_new(3, &SLOW));
    let mut kills = Kills::default();
    loop {
        for _ in 0..random.random_range(1..=3) {
            let before = behind.load.acknowledged();
            let amid = kills.kill_at(&mut behind, random.random_range(0.0..1.2));
            assert!(behind.load.acknowledged() > before, "no load");
            if !amid {
                break; // it may have the whole snapshot now
            }
        }
        behind.cluster.start(behind.node);
        kills.converged.push(await_convergence(&behind.cluster, behind.node));
        if kills.amid.len() >= times {
            break;
        }
        behind.fall_back();
    }
    println!("seed {SEED}: {kills}");
    behind.end(kills.converged.len());
}

/// A node notices a damaged snapshot, discards it, and receives it again.
#[test]
#[ignore = "slow"]
fn a_snapshot_of_which_a_byte_changes_while_it_is_received_is_thrown_away() {
    let mut behind = Behind::new(Cluster::start_new(3, &SLOW));
    behind.cluster.start(behind.node);
    let (receiving, whole) = behind.receives(0.3).expect("it comes slowly");
    let file = OpenOptions::new().read(true).write(true).open(&receiving.path).expect("a file");
    let mut byte = [0];
    let place = receiving.bytes / 2;
    file.read_exact_at(&mut byte, place).expect("it is there");
    file.write_all_at(&[byte[0] ^ 1], place).expect("it can be written");
    let line = behind.cluster.log_where(behind.node, |line| line.contains("threw away"));
    assert!(line.ends_with("is corrupt"), "{line}");
    let took = await_convergence(&behind.cluster, behind.node);
    println!("byte {place} of {whole} changed, converged {took:.2?} after that was noticed");
    println!("{}", behind.load.check(&behind.cluster));
}

/// Cuts the links between two nodes in both directions, or restores them.
fn set_cut(cluster: &Cluster, one: usize, other: usize, cut: Option<Cut>) {
    cluster.links.set_cut(one, other, cut);
    cluster.links.set_cut(other, one, cut);
}

/// Interrupts the connections while a node receives a snapshot, and checks that it then receives
/// only the rest. Returns false if this could not be checked, since the leader sent a newer
/// snapshot.
fn resumes() -> bool {
    let mut cluster = Cluster::create(&builder(3, &SLOW).links());
    cluster.start_all();
    let mut behind = Behind::new(cluster);
    let (node, leader) = (behind.node, behind.leader);
    behind.cluster.start(node);
    behind.receives(0.3).expect("it comes slowly");
    set_cut(&behind.cluster, node, leader, Some(Cut::Refused));
    await_some("the leader does not hear it", || {
        let status = behind.cluster.status(leader);
        let lag = status["members"][node - 1]["lag_ms"].as_u64();
        (lag? > BROKEN_MILLIS).then_some(())
    });
    let broken = behind.receiving().expect("what it has stays");
    let whole = behind.whole(&broken).expect("the leader keeps it");
    assert!(broken.bytes < whole, "{broken:?} of {whole}");

    set_cut(&behind.cluster, node, leader, None);
    let mut before = broken.clone();
    let resumed = await_some("the rest", || {
        let Some(now) = behind.receiving() else { return Some(true) };
        if now.name > before.name {
            return Some(false);
        }
        assert_eq!((&now.path, &now.name), (&before.path, &before.name), "it begins again");
        assert!(now.bytes >= before.bytes, "{now:?} after {before:?}");
        before = now;
        None
    });
    let took = await_convergence(&behind.cluster, node);
    if !resumed {
        behind.end(1);
        return false;
    }
    let log = behind.cluster.log(node);
    let lines: Vec<&String> = log.iter().filter(|line| line.contains("restored a snap")).collect();
    assert_eq!(lines.len(), 1, "{lines:?}");
    assert!(lines[0].ends_with(&format!(" {whole} bytes")), "{lines:?}");
    println!("broke at {} of {whole} bytes, resumed there; converged in {took:.2?}", broken.bytes);
    behind.end(1);
    true
}

#[test]
#[ignore = "slow"]
fn a_snapshot_is_resumed_where_the_connection_broke() {
    assert!((0..10).any(|_| resumes()), "a newer one came between each time");
}
