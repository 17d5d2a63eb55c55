//! Runs a production [`Server`] on virtual time, without threads or sockets. A [`Driver`] is one
//! node on a simulated disk, and a [`Cluster`] is several of them with a network.
//!
//! A node starts and takes its turns in the order of a real one. The work of its other threads
//! waits until the test asks for it: [`Driver::sync`] for the log, [`Driver::perform`] for
//! background tasks.

mod cluster;
pub mod peer;

use std::mem::take;

use messages::{Boot, Content, Envelope, GroupId, NodeId, Operation};
use servers::background::tasks;
use servers::group::api::{Batch, Outcome, Token};
use servers::group::apply::sessions::Sessions;
use servers::group::background::{BackgroundEvent, BackgroundTask};
use servers::group::outbox::{Job, Parcel, Split};
use servers::group::server::{Event, Server, ServerSettings};
use servers::group::snapshots::all_chunks;
use servers::lifecycle::creation;
use servers::machine::StateMachine;
use servers::node::server_setup::{LoadedServer, load_server};
use servers::storage::snapshot_files::SnapshotFiles;
use servers::storage::{self, Disk, FileUpdate, GroupCommit, Identity, OUTCOMES};
use simulation::{Fate, SimulatedDisk};
use states::{Config, Decision, Micros, Time, WallTime};

pub use self::cluster::Cluster;
use crate::snapshot_files::{self, Directory, OWNER, TINY};

/// The virtual time at the start, above zero so that a test can use earlier times.
pub const START: Time = Time(10_000_000);

/// Returns what a correct wall clock shows at this time.
pub fn wall_at(now: Time) -> WallTime {
    WallTime(1_700_000_000_000_000 + now.0)
}

/// The configuration of a node. Except for `skew`, a change takes effect at the next start.
#[derive(Clone, Debug)]
pub struct Setup {
    /// The node's id.
    pub id: u64,
    /// Number of nodes in the cluster; their ids count from one.
    pub size: u64,
    /// Seed of the node's random numbers. The incarnation in `settings` is added to it.
    pub seed: u64,
    /// How far the node's wall clock is ahead, in microseconds.
    pub skew: i64,
    /// The configuration of the rules.
    pub config: Config,
    /// The server's settings. An incarnation other than zero replaces the one that the data
    /// directory counts. The known incarnations replace those on the disk, so a node performs no
    /// handshake unless a test adds one.
    pub settings: ServerSettings,
    /// Keeps the known incarnations of the disk instead, as a real node does.
    pub reads_known_incarnations: bool,
}

impl Setup {
    /// Node 1 of a cluster of this size.
    pub fn new(size: u64, settings: ServerSettings) -> Setup {
        Setup {
            id: 1,
            size,
            seed: 1,
            skew: 0,
            config: Config::default(),
            settings,
            reads_known_incarnations: false,
        }
    }

    /// Returns a disk with an empty data directory for this node.
    pub fn empty_disk(&self) -> SimulatedDisk {
        let mut disk = SimulatedDisk::new();
        creation::create_at(self.config.first_level, &mut disk, &self.identity(), &TINY, 1)
            .expect("a healthy disk");
        disk
    }

    fn identity(&self) -> Identity {
        let members = (1..=self.size).map(|node| (NodeId(node), format!("n{node}"))).collect();
        Identity { cluster: OWNER.cluster, node: NodeId(self.id), members, joined: false }
    }

    fn wall(&self, now: Time) -> WallTime {
        WallTime(wall_at(now).0.saturating_add_signed(self.skew))
    }
}

/// What a turn has produced.
#[derive(Default)]
pub struct Output {
    /// Messages that leave at once, including those that the transport has refused.
    pub sends: Vec<Parcel>,
    /// Copies of the jobs that were queued for the disk, with the messages that wait for them.
    pub jobs: Vec<Job>,
    /// Outcomes for clients.
    pub replies: Vec<(Token, Outcome)>,
    /// Shared batches that are handed back.
    pub splits: Vec<Split>,
    /// The decisions of the rules.
    pub decisions: Vec<Decision>,
}

/// One node: a server with its disk, its background tasks and its clock.
pub struct Driver<M> {
    /// The node's configuration.
    pub setup: Setup,
    /// The server.
    pub server: Server<M>,
    /// The node's clock. Only the test advances it.
    pub now: Time,
    /// The events for the next turn.
    pub inbox: Vec<Event>,
    /// Background tasks that wait to be performed.
    pub tasks: Vec<BackgroundTask>,
    /// The files that background tasks work on.
    pub files: SnapshotFiles<SimulatedDisk>,
    /// The disk on which the node restarts.
    pub disk: SimulatedDisk,
    /// The file of outcomes, which a restart keeps whole, as the page cache does for a killed process.
    pub outcome_file: Vec<u8>,
    writer: GroupCommit<SimulatedDisk>,
    jobs: Vec<Job>,
}

impl<M: StateMachine + Default> Driver<M> {
    /// Starts a node with an empty data directory.
    pub fn new(setup: Setup) -> Driver<M> {
        Driver::start(setup.empty_disk(), setup, START)
    }

    /// Starts node 1 of three, whose log is a snapshot of an empty state machine up to this index
    /// of term 1.
    pub fn with_snapshot(index: u64, settings: ServerSettings) -> Driver<M> {
        let setup = Setup::new(3, settings);
        let mut directory = Directory::on(setup.empty_disk());
        directory.append(1, 1, index);
        let mut chunks = all_chunks(&mut (M::default(), Sessions::default()));
        let chunks = std::iter::from_fn(|| chunks.next()).collect();
        directory.keep_snapshot(snapshot_files::at(index, 1), chunks);
        Driver::start(directory.disk, setup, START)
    }

    /// Starts a node from the data directory on this disk.
    pub fn start(disk: SimulatedDisk, setup: Setup, now: Time) -> Driver<M> {
        let settings = setup.settings.clone();
        let seed = setup.seed + settings.incarnation.0;
        let mut opened = storage::open(disk.clone(), &setup.identity().expected(), &TINY, seed)
            .expect("a healthy log");
        if settings.incarnation != Boot(0) {
            opened.incarnation = settings.incarnation;
        }
        opened.kind = settings.kind.data_directory_kind();
        if !setup.reads_known_incarnations {
            opened.known_incarnations = settings.known_incarnations.clone();
            if opened.known_incarnations.introduction().is_some() {
                opened.known_incarnations.add(opened.incarnation);
            }
        }
        let moment = (now, setup.wall(now));
        let LoadedServer { server, wal, .. } = load_server(
            opened,
            settings,
            [].into(),
            setup.config.clone(),
            seed,
            M::default(),
            moment,
        )
        .expect("a readable snapshot");
        Driver {
            setup,
            server,
            now,
            inbox: Vec::new(),
            tasks: Vec::new(),
            files: wal.snapshot_files(),
            disk,
            outcome_file: Vec::new(),
            writer: GroupCommit::new(wal),
            jobs: Vec::new(),
        }
    }

    /// Cuts the power and starts the node again. `fate` decides about each change on the disk that
    /// was not synced.
    pub fn restart(&mut self, fate: impl FnMut() -> Fate) {
        self.disk.crash(fate);
        if !self.outcome_file.is_empty() {
            self.disk.remove(OUTCOMES).ok();
            self.disk.create(OUTCOMES, self.outcome_file.len() as u64).expect("a healthy disk");
            self.disk.write_at(OUTCOMES, 0, &self.outcome_file).expect("a healthy disk");
            self.disk.sync(OUTCOMES).and_then(|()| self.disk.sync_dir()).expect("a healthy disk");
        }
        *self = Driver::start(self.disk.clone(), self.setup.clone(), self.now);
    }

    /// Returns what the node's wall clock shows.
    pub fn wall(&self) -> WallTime {
        self.setup.wall(self.now)
    }

    /// Queues a client's batch for the next turn. With `stale`, it may read local data of that age.
    pub fn submit(&mut self, token: Token, operations: Vec<Operation>, stale: Option<Micros>) {
        self.inbox.push(Event::batch(token, Batch { arrived: self.now, operations, stale }));
    }

    /// Queues a frame of this incarnation of a peer for the next turn.
    pub fn deliver(&mut self, from: NodeId, incarnation: Boot, contents: Vec<Content>) {
        let envelopes = contents.into_iter().map(envelope).collect();
        self.inbox.push(Event::Envelopes { from, incarnation, envelopes });
    }

    /// Executes a turn with all events in the inbox.
    pub fn turn(&mut self) -> Output {
        self.turn_with(&|_| false, &|_| {})
    }

    /// Like [`Driver::turn`], with a transport that refuses the frames for some peers, and with
    /// something that happens before entries are applied.
    pub fn turn_with(
        &mut self,
        is_refused: &dyn Fn(NodeId) -> bool,
        meanwhile: &dyn Fn(&Server<M>),
    ) -> Output {
        let mut output = Output::default();
        self.server.receive(self.now, self.wall(), take(&mut self.inbox));
        self.empty_outbox(is_refused, &mut output);
        meanwhile(&self.server);
        self.server.apply();
        self.empty_outbox(is_refused, &mut output);
        self.jobs.extend_from_slice(&output.jobs);
        output
    }

    fn empty_outbox(&mut self, is_refused: &dyn Fn(NodeId) -> bool, output: &mut Output) {
        let sends = self.server.outbox().sends.take();
        for (to, _, envelopes) in sends.iter().filter(|(to, ..)| is_refused(*to)) {
            self.server.on_send_failed(*to, envelopes);
        }
        let outbox = self.server.outbox();
        for FileUpdate { replaces, bytes } in outbox.outcome_updates.drain(..) {
            self.outcome_file.truncate(if replaces { 0 } else { usize::MAX });
            self.outcome_file.extend(bytes);
        }
        self.tasks.append(&mut outbox.tasks);
        output.sends.extend(sends);
        output.jobs.append(&mut outbox.jobs);
        output.replies.append(&mut outbox.replies);
        output.splits.append(&mut outbox.splits);
        output.decisions.append(&mut outbox.decisions);
    }

    /// Writes the queued jobs to the disk, each as a batch of its own, without waiting for a sync.
    pub fn write(&mut self) {
        for job in take(&mut self.jobs) {
            assert_eq!(
                self.writer.stage_or_return_if_disk_full(job).expect("a healthy disk"),
                None,
                "there is room"
            );
            self.writer.write().expect("a healthy disk");
        }
    }

    /// Makes all jobs durable; the server learns of that in its next turn. Returns the messages
    /// that have waited for them.
    pub fn sync(&mut self) -> Vec<Parcel> {
        self.write();
        let done = self.writer.sync().expect("a healthy disk");
        self.inbox.extend(done.last_durable_write.map(Event::Written));
        self.inbox.extend(
            done.installed_snapshots
                .into_iter()
                .map(BackgroundEvent::InstalledSnapshot)
                .map(Event::Background),
        );
        done.messages_ready_to_send
    }

    /// Performs a background task. Returns its result, which is queued for the next turn.
    pub fn perform(&mut self, task: BackgroundTask) -> Option<&Event> {
        let result = match task {
            BackgroundTask::Restore(whole) => {
                let restored =
                    tasks::restore_snapshot(&mut self.files, &whole, self.server.empty_state());
                if let Some(restored) = restored.expect("a healthy disk") {
                    self.server.set_restored_state(whole.meta, restored);
                }
                BackgroundEvent::Restored
            }
            BackgroundTask::SelfCheck(check) => {
                self.server.on_self_check_result(check.run(&self.files, self.server.empty_state()));
                return None;
            }
            task => tasks::perform(&mut self.files, task).expect("a healthy disk")?,
        };
        self.inbox.push(Event::Background(result));
        self.inbox.last()
    }

    /// Returns whether [`Driver::work`] has anything to do.
    pub fn has_work(&self) -> bool {
        !self.tasks.is_empty() || self.files.is_taking()
    }

    /// Performs the next background task, or else writes a chunk of a snapshot.
    pub fn work(&mut self) {
        if self.tasks.is_empty() {
            let taken = self.files.write_next_chunk().expect("a healthy disk");
            self.inbox.extend(taken.map(BackgroundEvent::Taken).map(Event::Background));
        } else {
            let task = self.tasks.remove(0);
            self.perform(task);
        }
        drop(self.server.take_replaced());
    }
}

/// Puts a message into an envelope for the only group.
pub fn envelope(content: Content) -> Envelope {
    Envelope { group: GroupId(0), content }
}
