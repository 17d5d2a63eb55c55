//! Creates a simulated node, and starts it on what its disk holds.

use std::collections::{BTreeMap, VecDeque};

use messages::{Boot, Entry, Level, LogPosition, NodeId};
use servers::group::server::Settings;
use servers::machine::StateMachine;
use servers::node::creation;
use servers::node::turn::{self, Started};
use servers::storage::{self, Disk, Expected, Identity, OpenError, Options, Superblock};
use states::random::SplitMix64;
use states::{Config, Micros};

use super::health::Flips;
use super::{Cluster, Node, OlderDisk, Up};
use crate::checks::Violation;
use crate::damage::{Trial, Verdict};
use crate::disk::SimulatedDisk;
use crate::durable_state::{Change, Kept, Promises};
use crate::ledger::Ledger;
use crate::settings::{Kind, Trouble};
use crate::witness::Witness;

/// Small segments, so that runs cross many of them.
const OPTIONS: Options = Options { first_segment: 16 << 10, segment: 64 << 10 };

/// Result of a start.
#[derive(Debug)]
pub enum Beginning {
    /// The node runs. `cut`: a torn tail of its log was cut off. `snapshot`: its disk had a
    /// snapshot.
    Started { cut: bool, snapshot: bool },
    /// The disk failed, as the simulator had planned.
    Failed(String),
}

fn config(trouble: &Trouble) -> Config {
    Config {
        heartbeat: Micros(trouble.election / 6),
        election: Micros(trouble.election),
        append_bytes: trouble.append_bytes,
        window_messages: trouble.window,
        uncommitted_bytes: trouble.waiting_bytes,
        kept_bytes: trouble.kept_bytes,
        pinned_bytes: trouble.pinned_bytes,
        ..Config::default()
    }
}

fn identity(cluster: &Cluster, node: NodeId) -> Identity {
    let members = cluster.ids().map(|id| (id, id.to_string())).collect();
    Identity { cluster: cluster.id, node, members, joined: false }
}

impl<M: StateMachine> Node<M> {
    /// Creates a node, with its initial files and not yet started.
    pub fn found(cluster: &Cluster, trouble: &Trouble, id: NodeId, drift: u32) -> Node<M> {
        let mut disk = SimulatedDisk::new();
        let identity = identity(cluster, id);
        let created =
            creation::create_at(trouble.first_level, &mut disk, &identity, &OPTIONS, id.0);
        created.expect("a healthy disk");
        let watched = trouble.damage > 0;
        if watched {
            disk.watch();
        }
        Node {
            id,
            disk,
            run: 0,
            promises: Promises::default(),
            change: Change::default(),
            older: None,
            ledger: watched.then(Ledger::default),
            flips: Flips::default(),
            boot: Boot(0),
            drift,
            behind: 0,
            paused: None,
            woken: None,
            disk_fails: false,
            waited_for_room: false,
            gray_until: 0,
            wall: 0,
            up: None,
        }
    }

    /// Gives the node, which must not run, an empty disk instead of its own.
    pub fn lose_disk(&mut self, cluster: &Cluster) {
        self.disk = SimulatedDisk::new();
        self.flips = Flips::default();
        self.promises.on_lost(Kept::default());
        self.change = Change::default();
        self.older = None;
        self.boot = Boot(((self.boot.0 >> 32) + 1) << 32);
        let identity = identity(cluster, self.id);
        creation::remake(&mut self.disk, &identity, &OPTIONS, self.boot.0, self.boot)
            .expect("a healthy disk");
    }

    /// Gives the node, which must not run, an older copy of its disk.
    pub fn take_older_disk(&mut self) {
        let OlderDisk { disk, held, .. } = self.older.take().expect("there is one");
        self.disk = disk;
        self.promises.on_lost(held);
        self.change = Change::default();
    }

    /// Whether there is an older copy of its disk, and another node, whose disk is this, can tell.
    pub fn has_older_disk_for(&self, other: &Node<M>) -> bool {
        let Some(older) = &self.older else { return false };
        Superblock::read(&other.disk).is_ok_and(|superblock| {
            let known = superblock.lineage.of(self.id);
            known.boot == self.boot && (known.boot != older.boot || known.kept.index > older.last)
        })
    }

    /// Copies the disk while nothing is being written, unless there is a copy, or a node that
    /// starts with it would ask nobody.
    pub fn copy_disk(&mut self) {
        let Some(up) = self.up.as_ref().filter(|_| self.older.is_none()) else { return };
        let (replica, log) = (up.server.replica(), up.server.replica().log());
        let is_alone = replica.membership().others(self.id).next().is_none();
        let rests = !up.syncing && up.queued.is_empty() && up.undone.is_empty();
        if rests && log.level() >= Level::NINTH && !is_alone && !self.promises.forgets() {
            let (disk, held) = (self.disk.fork(), self.promises.durable());
            self.older = Some(OlderDisk { disk, held, boot: self.boot, last: log.last().index });
        }
    }

    /// Starts the node, and checks that it finds on its disk what must be there.
    pub fn start(
        &mut self,
        cluster: &Cluster,
        trouble: &Trouble,
        machine: M,
        seed: u64,
        now: u64,
    ) -> Result<Beginning, Violation> {
        self.run += 1;
        let expected = self.expected(cluster);
        // Only a disk that does not know the last boot needs a clock to count on.
        let counted = if self.promises.forgets() { (self.boot.0 >> 32) + 1 } else { 0 };
        let present = Boot(counted << 32);
        let opened = match storage::open_at(present, self.disk.clone(), &expected, &OPTIONS, seed) {
            Ok(opened) => opened,
            Err(OpenError::Io(error)) if self.disk_fails() => {
                self.disk.heal();
                self.disk_fails = false;
                return Ok(Beginning::Failed(error.to_string()));
            }
            Err(error) => return Err(format!("node {} cannot start: {error}", self.id)),
        };
        self.disk.heal();
        self.disk_fails = false;
        let recovered = &opened.recovered;
        self.change = self.promises.on_recovered(self.id, recovered)?;
        if let Some(ledger) = &mut self.ledger {
            ledger.on_recovered(recovered.hard_state, &recovered.entries);
            self.disk.take_writes();
        }
        if opened.boot <= self.boot {
            return Err(format!("boot: {} starts as {} after {}", self.id, opened.boot, self.boot));
        }
        self.boot = opened.boot;
        if !recovered.lost.is_empty() {
            return Err(format!("storage: {} lost {:?}", self.id, recovered.lost));
        }
        let (cut, snapshot) = (recovered.cut.is_some(), recovered.snapshot.is_some());
        let settings = Settings {
            apply_budget: trouble.apply_budget,
            sessions: trouble.session_limits,
            waiting_bytes: trouble.waiting_bytes,
            snapshot_bytes: trouble.snapshot_bytes,
            resident_bytes: trouble.resident_bytes,
            vacates_from: trouble.vacates_from,
            snapshot_rate: trouble.snapshot_rate,
            snapshot_part: trouble.snapshot_part,
            reply_part: trouble.snapshot_part as usize,
            verify_every: Micros(trouble.verify_every),
            ..Settings::default()
        };
        let machine = Witness::new(machine);
        let moment = self.moment(now);
        let started = turn::start(opened, settings, config(trouble), seed, machine, moment);
        let Started { server, gate, boot, wal, .. } =
            started.map_err(|error| format!("node {} cannot start: {error}", self.id))?;
        let committed = server.replica().commit_index();
        self.up = Some(Up {
            boot,
            server,
            gate,
            snapshot_files: wal.snapshot_files(),
            found: self.disk.list().unwrap_or_default(),
            tasks: VecDeque::new(),
            keeping: false,
            rounds: storage::GroupCommit::new(wal),
            heard: BTreeMap::new(),
            mailbox: Vec::new(),
            newest: 0,
            changes: VecDeque::new(),
            gathered: None,
            undone: VecDeque::new(),
            queued: VecDeque::new(),
            stalled: false,
            syncing: false,
            sync_waits: false,
            turn_at: None,
            waiting: BTreeMap::new(),
            next_token: 0,
            committed,
        });
        if trouble.older_disks {
            self.copy_disk();
        }
        Ok(Beginning::Started { cut, snapshot })
    }

    /// Reads the disk as a start would, and checks that it holds what it must. Returns where the
    /// log begins, and its entries.
    pub fn read_back(&self, cluster: &Cluster) -> Result<(LogPosition, Vec<Entry>), Violation> {
        let recovered = storage::open(self.disk.fork(), &self.expected(cluster), &OPTIONS, 1)
            .map_err(|error| format!("storage: the disk of {} at rest: {error}", self.id))?
            .recovered;
        if !self.promises.is_kept_by(&recovered) {
            return Err(format!("storage: the disk of {} does not hold what it owes", self.id));
        }
        let base = recovered.snapshot.map_or(LogPosition::ZERO, |meta| meta.position);
        Ok((base, recovered.entries))
    }

    fn expected(&self, cluster: &Cluster) -> Expected {
        Expected { cluster: cluster.id, name: self.id.to_string() }
    }

    /// Damages a copy of the disk and starts on that. Returns `None` if the node has no ledger, or
    /// there was one fault too many.
    pub fn try_damage(
        &self,
        cluster: &Cluster,
        kind: Kind,
        random: &mut SplitMix64,
    ) -> Result<Option<Verdict>, Violation> {
        let Some(ledger) = &self.ledger else { return Ok(None) };
        let expected = &self.expected(cluster);
        let (disk, newest) = (&self.disk, self.boot);
        let trial = Trial { disk, ledger, newest, expected, options: &OPTIONS };
        trial.run(kind, random).map_err(|what| format!("{what}, on {}", self.id))
    }
}
