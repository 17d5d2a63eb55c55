//! Creates a simulated node, and starts it on what its disk holds.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use messages::{Boot, Entry, Level, LogPosition, NodeId, NodeKind};
use servers::group::peers::HeardPeer;
use servers::group::server::{ServerSettings, WITNESS_LOG};
use servers::lifecycle::{
    self, CreateParameters, Directory, ListedHost, Origin, StartParameters, creation, directory,
};
use servers::machine::StateMachine;
use servers::node::server_setup::{LoadedServer, load_server};
use servers::peers::addresses::ConfiguredAddresses;
use servers::storage::{
    self, Disk, ExpectedOwner, Fetcher, Identity, OpenError, OpenedDirectory, Options, Recovered,
};
use states::random::SplitMix64;
use states::{Config, EvictedEntries, Micros};

use super::health::Flips;
use super::{Cluster, Node, Up};
use crate::checks::Violation;
use crate::disk::SimulatedDisk;
use crate::durable_state::{Change, DurableState};
use crate::offline_damage::{DamageTrial, DamageVerdict};
use crate::profiles::Fault;
use crate::recording_machine::Recorder;
use crate::recording_machine::work_clock;
use crate::settings::{Conditions, Kind};
use crate::small_mtu::LARGE_FRAME;
use crate::write_history::WriteHistory;

/// Small segments, so that runs cross many of them.
pub(super) const OPTIONS: Options =
    Options { first_segment: 16 << 10, segment: 64 << 10, ..Options::DEFAULT };

/// Result of a start.
#[derive(Debug)]
pub enum StartResult {
    /// The node runs.
    Started {
        /// Whether a torn tail of its log was cut off.
        cut: bool,
        /// Whether its disk had a snapshot.
        snapshot: bool,
    },
    /// The disk failed, as the simulator had planned.
    Failed(String),
    /// Its files are damaged, as the simulator had planned.
    Damaged(Box<Directory>),
}

fn config(conditions: &Conditions) -> Config {
    Config {
        heartbeat: Micros(conditions.election / 6),
        election: Micros(conditions.election),
        append_bytes: conditions.append_bytes,
        window_messages: conditions.window,
        uncommitted_bytes: conditions.waiting_bytes,
        kept_bytes: conditions.kept_bytes,
        pinned_bytes: conditions.pinned_bytes,
        min_level: conditions.min_level,
        ..Config::default()
    }
}

fn identity(cluster: &Cluster, node: NodeId) -> Identity {
    Identity { cluster: cluster.id, node, members: cluster.initial_members.clone(), joined: false }
}

/// The disk that a node is deployed with. It is empty if the node creates its own directory.
pub(super) fn initial_disk(
    cluster: &Cluster,
    conditions: &Conditions,
    id: NodeId,
) -> SimulatedDisk {
    let mut disk = SimulatedDisk::new();
    if !conditions.scenario.starts_empty() {
        creation::create_at(
            conditions.first_level,
            &mut disk,
            &identity(cluster, id),
            &OPTIONS,
            id.0,
        )
        .expect("a healthy disk");
    }
    disk
}

impl<M: StateMachine> Node<M> {
    /// Creates a node, with its initial files and not yet started.
    pub fn bootstrap(
        cluster: &Cluster,
        conditions: &Conditions,
        id: NodeId,
        drift: u32,
    ) -> Node<M> {
        let disk = initial_disk(cluster, conditions, id);
        if conditions.damage > 0 || conditions.scenario.faults.contains(&Fault::Corrupt) {
            disk.watch();
        }
        let mut node = Node::with_disk(disk, id, drift);
        node.write_history = (conditions.damage > 0).then(WriteHistory::default);
        if conditions.scenario.starts_empty() {
            node.lose_disk(); // it cannot tell its first start from that
        }
        node
    }

    pub(super) fn with_disk(disk: SimulatedDisk, id: NodeId, drift: u32) -> Node<M> {
        Node {
            id,
            process: None,
            disk,
            run: 0,
            promises: DurableState::default(),
            change: Change::default(),
            older: None,
            informants: None,
            write_history: None,
            flips: Flips::default(),
            incarnation: Boot(0),
            highest_incarnation: Boot(0),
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

    /// The configuration of its processes.
    pub fn configuration(
        &self,
        cluster: &Cluster,
        conditions: &Conditions,
    ) -> lifecycle::LifecycleSettings {
        let (scenario, name) = (&conditions.scenario, cluster.name(self.id));
        let asks = scenario.asks_peers;
        let host =
            |host| ListedHost { name: cluster.address(host), address: cluster.address(host) };
        let listed = (0..conditions.nodes + scenario.foreign_hosts).map(host);
        let Config { heartbeat, election, .. } = config(conditions);
        lifecycle::LifecycleSettings {
            directory: "its directory".to_owned(),
            kind: match scenario.witness {
                Some(witness) if cluster.host(self.id) == Some(witness.host) => NodeKind::Witness,
                Some(_) | None => NodeKind::Data,
            },
            has_secret: false,
            has_peer_tls: false,
            takeover_state: Default::default(),
            others: listed.filter(|host| asks && host.name != name).collect(),
            name,
            origin: match asks {
                true if scenario.bootstraps || scenario.foreign_hosts > 0 => {
                    Origin::Bootstrap(scenario.is_pinned.then_some(cluster.id))
                }
                true => Origin::Created(cluster.id),
                false => Origin::Hashed(identity(cluster, self.id)),
            },
            readmits: asks,
            joins: false,
            capacity: u64::MAX,
            is_standalone: false,
            replacement_interval: Micros(scenario.replacement_interval),
            heartbeat,
            election,
        }
    }

    /// Looks at its directory, which may be called damaged only if it is.
    pub fn inspect(
        &mut self,
        settings: &lifecycle::LifecycleSettings,
        ticket: u64,
    ) -> Result<Directory, Violation> {
        match directory::inspect(&mut self.disk, settings, ticket) {
            Ok(found @ Directory::Damaged { .. }) if self.has_corrupt_file() => Ok(found),
            Ok(Directory::Damaged { error, .. }) | Err(error) => {
                Err(format!("node {} cannot start: {error}", self.id))
            }
            Ok(found) => Ok(found),
        }
    }

    /// Fills its empty directory. The inner error is a failure that the simulator had planned.
    pub fn create(
        &mut self,
        new: &CreateParameters,
        seed: u64,
    ) -> Result<Result<(), String>, Violation> {
        if self.has_corrupt_file() {
            if let Err(error) = directory::create(&mut self.disk.fork(), new, &OPTIONS, seed) {
                return Ok(Err(error.to_string()));
            }
            if !self.promises.has_no_entries() {
                return Err(format!(
                    "damage: {} takes its damaged directory for an empty one",
                    self.id
                ));
            }
            self.lose_disk(); // the damage has left nothing of it
        }
        match directory::create(&mut self.disk, new, &OPTIONS, seed) {
            Err(error) if !self.has_disk_fault() => {
                Err(format!("node {} cannot start: {error}", self.id))
            }
            created => Ok(created.map_err(|error| error.to_string())),
        }
    }

    /// Starts the node, and checks that it finds on its disk what must be there.
    pub fn start(
        &mut self,
        start: &StartParameters,
        listed: BTreeMap<String, ConfiguredAddresses>,
        conditions: &Conditions,
        machine: M,
        seed: u64,
        now: u64,
    ) -> Result<StartResult, Violation> {
        self.run += 1;
        let expected = start.identity.expected();
        self.spare_last_writes(&expected);
        let mut options = Options { resident: conditions.resident_bytes, ..OPTIONS };
        if let Some(retention) = conditions.scenario.retention {
            options = Options { segment: 2 << 10, retention, ..options };
        }
        if conditions.scenario.faults.contains(&Fault::TornWrites) {
            options.segment = 8 << 10; // reused within a short run, and longer than a page
        }
        let opened = storage::open_at(start.above, self.disk.clone(), &expected, &options, seed);
        let opened = match opened {
            Ok(opened) => OpenedDirectory { outdated_up_to: start.outdated_up_to, ..opened },
            Err(error) => return self.fail_to_start(error, &expected),
        };
        let recovered = &self.with_all_entries(&opened.recovered)?;
        self.change = self.promises.on_recovered(self.id, recovered)?;
        if let Some(write_history) = &mut self.write_history {
            write_history.on_recovered(recovered.hard_state, &recovered.entries);
            self.disk.take_writes();
        }
        if opened.incarnation <= self.incarnation {
            return Err(format!(
                "boot: {} starts as {} after {}",
                self.id, opened.incarnation, self.incarnation
            ));
        }
        self.incarnation = opened.incarnation;
        self.promises.looks_stale |=
            self.incarnation < self.highest_incarnation && conditions.first_level < Level::ELEVENTH;
        if !recovered.damaged_snapshots.is_empty() && !self.flips.in_files {
            return Err(format!("storage: {} lost {:?}", self.id, recovered.damaged_snapshots));
        }
        let (cut, snapshot) = (recovered.truncated_tail.is_some(), recovered.snapshot.is_some());
        let keeps_log = conditions.scenario.has_long_logs && self.id.0 % 2 == 1;
        let witness = conditions.scenario.witness;
        let settings = ServerSettings {
            witness_log: witness.map_or(WITNESS_LOG, |it| it.budget),
            abandon_after: witness.and_then(|it| it.abandon_after),
            apply_budget: conditions.apply_budget,
            sessions: conditions.session_limits,
            waiting_bytes: conditions.waiting_bytes,
            snapshot_bytes: if keeps_log { u64::MAX } else { conditions.snapshot_bytes },
            resident_bytes: conditions.resident_bytes,
            unloads_from: conditions.unloads_from,
            snapshot_rate: conditions.snapshot_rate,
            snapshot_part: conditions.snapshot_part,
            reply_part: conditions.snapshot_part as usize,
            forward_window_bytes: conditions.scenario.forward_window.unwrap_or(usize::MAX),
            first_probe_bytes: LARGE_FRAME as u64,
            verify_every: Micros(conditions.verify_every),
            may_be_quarantined: conditions.scenario.asks_peers,
            auto_upgrade: conditions.auto_upgrade,
            priority: if conditions.scenario.has_priorities { self.id.0 % 3 } else { 0 },
            ..ServerSettings::default()
        };
        let machine = Recorder::on_disk(&self.disk, machine);
        let moment = self.moment(now);
        let started =
            load_server(opened, settings, listed, config(conditions), seed, machine, moment);
        let LoadedServer { mut server, mut gate, wal, .. } = match started {
            Ok(started) => started,
            Err(error) => return self.fail_to_start(error, &expected),
        };
        for named in start.members.iter().filter(|it| !it.peer.is_empty()) {
            let (node, addresses) = (named.node, std::slice::from_ref(&named.peer));
            gate.directory.addresses.on_peer_heard(HeardPeer {
                node,
                addresses,
                is_needed: false,
                is_deaf: false,
            });
        }
        self.disk.heal();
        // An older copy of a database is as good as any if the log reaches back to it.
        (self.disk_fails, self.flips.is_unreadable) = (false, false);
        server.set_stopwatch(Arc::new(work_clock));
        let committed = server.replica().commit_index();
        self.up = Some(Up {
            server,
            was_busy: false,
            gate,
            snapshot_files: wal.snapshot_files(),
            found: self.disk.list().unwrap_or_default(),
            tasks: VecDeque::new(),
            keeping: false,
            history: Default::default(),
            rounds: storage::GroupCommit::new(wal),
            heard: BTreeMap::new(),
            inbound: Vec::new(),
            redials_at: 0,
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
        if conditions.older_disks {
            self.copy_disk();
        }
        Ok(StartResult::Started { cut, snapshot })
    }

    /// Adds the entries that a start has left on disk, so that they are checked, too.
    fn with_all_entries(&self, recovered: &Recovered) -> Result<Recovered, Violation> {
        let mut entries = Vec::new();
        let keep = |entry: &Entry| {
            entries.push(entry.clone());
            Ok::<_, OpenError>(())
        };
        Fetcher::default()
            .visit(&self.disk.fork(), &recovered.evicted, &recovered.entries, keep)
            .map_err(|error| format!("storage: the log of {}: {error}", self.id))?;
        Ok(Recovered { evicted: EvictedEntries::default(), entries, ..recovered.clone() })
    }

    /// A start may fail only by a fault that the simulator has planned.
    fn fail_to_start(
        &mut self,
        error: OpenError,
        expected: &ExpectedOwner,
    ) -> Result<StartResult, Violation> {
        let may_fail = self.has_disk_fault();
        self.disk.heal();
        self.disk_fails = false;
        match error {
            OpenError::Io(error) if may_fail && !error.is_unreadable() => {
                Ok(StartResult::Failed(error.to_string()))
            }
            OpenError::Damaged(_) if self.has_corrupt_file() => {
                let cluster = Some(expected.cluster);
                Ok(StartResult::Damaged(Box::new(Directory::Damaged { cluster, error })))
            }
            error => Err(format!("node {} cannot start: {error}", self.id)),
        }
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

    pub(super) fn expected(&self, cluster: &Cluster) -> ExpectedOwner {
        ExpectedOwner { cluster: cluster.id, name: cluster.name(self.id) }
    }

    /// Damages a copy of the disk and starts on that. Returns `None` if the node has no write
    /// history, or there was one fault too many.
    pub fn try_damage(
        &self,
        cluster: &Cluster,
        kind: Kind,
        random: &mut SplitMix64,
    ) -> Result<Option<DamageVerdict>, Violation> {
        let Some(write_history) = &self.write_history else { return Ok(None) };
        let expected = &self.expected(cluster);
        let (disk, newest) = (&self.disk, self.incarnation);
        let trial = DamageTrial { disk, write_history, newest, expected, options: &OPTIONS };
        trial.run(kind, random).map_err(|what| format!("{what}, on {}", self.id))
    }
}
