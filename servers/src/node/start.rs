//! Starting a node: opens its directory and transport, and runs its server on a thread of its own,
//! together with the clients' connections that the caller provides. Must never create a data
//! directory: one that is not this node's is an error.

use std::collections::BTreeMap;
use std::future::Future;
use std::path::PathBuf;
use std::sync::mpsc;
use std::thread::JoinHandle;
use std::time::Duration;
use std::{fmt, io};

use messages::{Boot, LogIndex, LogPosition};
use rand::Rng;
use states::Config;
use tokio::runtime::{self, LocalOptions, LocalRuntime};

use crate::background::worker::Worker;
use crate::group::api::Status;
use crate::group::apply::sessions::Sessions;
use crate::group::server::ServerSettings;
use crate::machine::StateMachine;
use crate::machine::typed::thread_for;
use crate::node::driver::{Driver, DriverParts, OnLeadership};
use crate::node::keep_alive::{EventLoopActivity, KeepAlive, SharedTransport};
use crate::node::mailbox::Mailbox;
use crate::node::server_setup::{LoadedServer, Preloaded, load_preloaded};
use crate::node::shutdown::LAST_REPLIES_TIMEOUT;
use crate::os::clock::{now, wall};
use crate::os::log::{error, info, warn};
use crate::os::panics::{catch, catch_async};
use crate::os::threads::{
    Interrupt, poll_outside, spawn_scoped_when_possible, spawn_when_possible,
};
use crate::peers::addresses::ConfiguredAddresses;
use crate::storage::format::snapshot;
use crate::storage::retention::Policy;
use crate::storage::{
    self, DirectoryDisk, Disk, ExpectedOwner, Identity, OpenedDirectory, OutcomeFile, WalError,
    Writer,
};
use crate::transport::{self, Network};

/// The default of [`ServerSettings::verify_every`].
pub const VERIFY_EVERY: Duration = Duration::from_secs(600);

/// Maximum size of a log segment for a state machine on disk or a witness, whose log stays short.
const SHORT_SEGMENT: u64 = 16 << 20;

/// Maximum size of the applied entries that a witness keeps in memory, in bytes.
const WITNESS_RESIDENT_BYTES: usize = 4 << 20;

/// A snapshot of at least this many segments' size is restored while the log is being read. Reading
/// holds a segment in memory, which must be small compared with the data.
const MIN_PRELOAD_SEGMENTS: u64 = 4;

/// Settings of a node.
pub struct NodeSettings {
    /// The data directory, which must have been created before.
    pub directory: PathBuf,
    /// The node that the directory must belong to.
    pub expected: ExpectedOwner,
    /// The highest generation at which the directory is an outdated copy, if other members know a
    /// later incarnation of the node. The node then does not vote until it has caught up.
    pub outdated_up_to: Option<LogIndex>,
    /// The node's incarnation must be above this one.
    pub above: Boot,
    /// The layout of the log on disk.
    pub log: storage::Options,
    /// The connections to other nodes.
    pub network: Network,
    /// The members that the configuration lists, by name, if they may differ from those that the
    /// directory was created with, or have other addresses than the log records. Otherwise empty.
    pub configured: BTreeMap<String, ConfiguredAddresses>,
    /// Configuration of the Raft core.
    pub config: Config,
    /// Settings of the server. Opening the data directory fills in those that it determines.
    pub server: ServerSettings,
    /// Called on the node's thread when the node starts, and then with each change of role, term or
    /// leader before it is logged.
    pub on_leadership: OnLeadership,
    /// The node runs in an application's process. Its state machine may then block on a runtime of
    /// its own, and no thread outlives the node.
    pub is_guest: bool,
    /// Aborts a start that is restoring a snapshot. The node raises it when it exits.
    pub interrupt: Interrupt,
}

/// A running node. Stops when dropped.
#[derive(Debug)]
pub struct RunningNode {
    mailbox: Mailbox,
    identity: Identity,
    incarnation: Boot,
    thread: Option<JoinHandle<()>>,
}

/// Reason why a node did not start.
#[derive(Debug)]
pub enum StartError {
    /// The data directory cannot be opened.
    Storage(storage::OpenError),
    /// The transport cannot be opened.
    Transport(transport::OpenError),
    /// A member has no address.
    NoAddress {
        /// The member's name.
        member: String,
    },
    /// The system refused a runtime, the state machine has panicked, or a setting cannot
    /// work ([`io::ErrorKind::InvalidInput`]).
    System(io::Error),
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StartError::Storage(error) => error.fmt(f),
            StartError::Transport(error) => error.fmt(f),
            StartError::NoAddress { member } => {
                write!(f, "the configuration gives no peer address for member {member}; add it")
            }
            StartError::System(error) => write!(f, "cannot start the node: {error}"),
        }
    }
}

impl std::error::Error for StartError {}

impl From<transport::OpenError> for StartError {
    fn from(error: transport::OpenError) -> StartError {
        match error {
            transport::OpenError::NoAddress { member } => StartError::NoAddress { member },
            error => StartError::Transport(error),
        }
    }
}

impl RunningNode {
    /// Opens directory and transport and starts the node. Blocks while the log is read. `serve` is
    /// called on the node's thread, in a `LocalRuntime`, and serves the clients: the future that it
    /// returns runs there beside the server, and should end soon after [`Mailbox::stopping`]
    /// resolves.
    ///
    /// # Errors
    /// If the directory or the transport is not available. Then nothing runs.
    pub fn start<M, D, F>(
        settings: NodeSettings,
        machine: M,
        serve: D,
    ) -> Result<RunningNode, StartError>
    where
        M: StateMachine + 'static,
        D: FnOnce(Mailbox) -> F + Send + 'static,
        F: Future<Output = ()> + 'static,
    {
        let (started, start) = mpsc::channel();
        let run = move || {
            let mut running = None;
            let on_started = |node: Started| {
                running = Some(node.0.clone());
                drop(started.send(Ok(node)));
            };
            let result = match catch(|| open_and_run(settings, machine, serve, on_started)) {
                Ok(Err(error)) => return drop(started.send(Err(error))),
                Ok(Ok(result)) => result,
                Err(panic) => Err(WalError::from(panic)),
            };
            if let Some(mailbox) = running {
                if let Err(error) = &result {
                    // The panic may have come from the logger.
                    drop(catch(|| error!("this node has stopped: {error}")));
                }
                mailbox.publish_exit(result);
            } else if let Err(panic) = result {
                drop(started.send(Err(StartError::System(io::Error::other(panic.error)))));
            }
        };
        let thread = spawn_when_possible(|| thread_for::<M>("node"), run);
        let lost = || StartError::System(io::Error::other("the node's thread has panicked"));
        let (mailbox, identity, incarnation) = start.recv().unwrap_or_else(|_| Err(lost()))?;
        Ok(RunningNode { mailbox, identity, incarnation, thread: Some(thread) })
    }

    /// Returns the queue for requests.
    pub fn mailbox(&self) -> &Mailbox {
        &self.mailbox
    }

    /// Returns the node's identity.
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// Returns the node's incarnation, which identifies this run of the data directory.
    pub fn incarnation(&self) -> Boot {
        self.incarnation
    }

    /// Returns the node's status after its last turn.
    pub fn status(&self) -> Status {
        self.mailbox.published().status()
    }

    /// Asks the node to stop: see [`Mailbox::stop`].
    pub fn stop(&self) {
        self.mailbox.stop();
    }

    /// Resolves when the node has ended: see [`Mailbox::ended`].
    pub async fn ended(&mut self) -> Result<(), WalError> {
        let result = self.mailbox.ended().await;
        self.join_thread();
        result
    }

    /// Stops the node and waits until it has ended. Returns the same as [`Mailbox::ended`].
    pub fn shutdown(mut self) -> Result<(), WalError> {
        self.stop();
        self.join_thread();
        self.mailbox.result()
    }

    fn join_thread(&mut self) {
        if let Some(thread) = self.thread.take() {
            drop(thread.join()); // a panic in it was printed
        }
    }
}

impl Drop for RunningNode {
    fn drop(&mut self) {
        self.stop();
        self.join_thread();
    }
}

/// The state machine, and the snapshot that it holds already.
type Starting<M> = (M, Option<Preloaded>);

type Started = (Mailbox, Identity, Boot);

/// Runs the node's thread from opening the directory to the end.
fn open_and_run<M, D, F>(
    mut settings: NodeSettings,
    mut machine: M,
    serve: D,
    on_started: impl FnOnce(Started),
) -> Result<Result<(), WalError>, StartError>
where
    M: StateMachine + 'static,
    D: FnOnce(Mailbox) -> F,
    F: Future<Output = ()> + 'static,
{
    let _kernel_files = crate::os::polled_file::KeepOpen::new();
    let activity = EventLoopActivity::default();
    let (sleeping, waking) = (activity.clone(), activity.clone());
    let runtime = runtime::Builder::new_current_thread()
        .on_thread_park(move || sleeping.sleep())
        .on_thread_unpark(move || waking.beat())
        .enable_io()
        .enable_time()
        .event_interval(1_024) // tasks that run before the runtime looks for new input
        .build_local(LocalOptions::default())
        .map_err(StartError::System)?;
    let _entered = runtime.enter(); // creating sockets requires a runtime
    let kind = settings.server.kind;
    if machine.hosting_mut().on_disk().is_some() || !kind.holds_data() {
        settings.log.segment = settings.log.segment.min(SHORT_SEGMENT);
    }
    settings.log.resident = settings.config.pinned_bytes / 2;
    if !kind.holds_data() {
        settings.log.resident = settings.log.resident.min(WITNESS_RESIDENT_BYTES);
        (settings.log.retention, settings.log.kind) = (Policy::NONE, kind);
    }
    settings.server.resident_bytes = settings.log.resident;
    let mut disk = DirectoryDisk::open(&settings.directory).map_err(StartError::Storage)?;
    disk.interrupt = settings.interrupt.clone();
    let (opened, machine) = open(disk, &settings, machine)?;
    let opened = OpenedDirectory { outdated_up_to: settings.outdated_up_to, ..opened };
    run_opened((&runtime, activity), settings, opened, machine, serve, on_started)
}

/// Opens the data directory. That reads and checks the log and the newest snapshot, so a large
/// snapshot is restored meanwhile.
fn open<M: StateMachine>(
    disk: DirectoryDisk,
    settings: &NodeSettings,
    mut machine: M,
) -> Result<(OpenedDirectory<DirectoryDisk>, Starting<M>), StartError> {
    let NodeSettings { above, expected, log, .. } = settings;
    let (files, seed) = (disk.another(), rand::rng().next_u64());
    let open = move || storage::open_at(*above, disk, expected, log, seed);
    let is_large = |position: &LogPosition| {
        files
            .size(&snapshot::name(*position))
            .is_ok_and(|size| size >= MIN_PRELOAD_SEGMENTS * log.segment)
    };
    let newest = snapshot::all(&files).unwrap_or_default().pop();
    let is_in_memory =
        machine.hosting_mut().on_disk().is_none() && settings.server.kind.holds_data();
    let Some(position) = newest.filter(|it| is_in_memory && is_large(it)) else {
        return Ok((open().map_err(StartError::Storage)?, (machine, None)));
    };
    std::thread::scope(|scope| {
        let opening = spawn_scoped_when_possible(scope, "recovery", open);
        let empty = (machine, Sessions::new(settings.server.sessions));
        let (machine, preloaded) = Preloaded::restore(&files, (expected.cluster, position), empty);
        let opened = opening.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        Ok((opened.map_err(StartError::Storage)?, (machine, Some(preloaded))))
    })
}

/// Runs the server and the clients' connections until the node ends.
fn run_opened<M, D, F>(
    (runtime, activity): (&LocalRuntime, EventLoopActivity),
    settings: NodeSettings,
    opened: OpenedDirectory<DirectoryDisk>,
    machine: Starting<M>,
    serve: D,
    on_started: impl FnOnce(Started),
) -> Result<Result<(), WalError>, StartError>
where
    M: StateMachine + 'static,
    D: FnOnce(Mailbox) -> F,
    F: Future<Output = ()> + 'static,
{
    let (configured, mut called) = (settings.configured, opened.identity.members.clone());
    called.retain(|_, name| configured.is_empty() || configured.contains_key(name));
    let transport = settings.network.open(opened.identity.node, &called)?;
    if let Some(cut) = &opened.recovered.truncated_tail {
        warn!("{cut}");
    }
    let term = opened.recovered.hard_state.term;
    let entries = opened.recovered.evicted.count() + opened.recovered.entries.len();
    let seed = rand::rng().next_u64();
    let moment = (now(), wall());
    let lost = opened.recovered.damaged_snapshots.clone();
    let snapshot = opened.recovered.snapshot.clone();
    let ServerSettings { max_busy, client_timeout, log_bytes, .. } = settings.server;
    let loaded =
        load_preloaded(opened, settings.server, configured, settings.config, seed, machine, moment);
    let LoadedServer { server, gate, incarnation, wal, identity } =
        loaded.map_err(StartError::Storage)?;
    server.applier().check().map_err(|error| StartError::Storage(error.into()))?;
    let mut on_leadership = settings.on_leadership;
    on_leadership(server.leadership()); // before the first line is logged
    for what in lost {
        warn!("{what}; an older snapshot and the log are used instead");
    }
    match snapshot {
        Some(meta) => {
            let position = meta.position;
            info!("starts with term {term}, a snapshot up to {position} and {entries} entries");
        }
        None => info!("starts with term {term} and {entries} entries"),
    }
    let mailbox = Mailbox::new(server.status(), server.self_check(), server.leadership());
    let (waker, other_waker) = (mailbox.clone(), mailbox.clone());
    mailbox.feed().limit(log_bytes);
    let mut background_worker = Worker::start(wal.snapshot_files(), move || other_waker.wake());
    background_worker.is_guest = settings.is_guest;
    let (transport, config) = (SharedTransport::new(transport), &server.replica().config);
    let keep_alive_thread = KeepAlive::start(
        transport.clone(),
        activity,
        config,
        (max_busy, client_timeout),
        server.applier().end_turn_flag().clone(),
    );
    let driver = Driver::new(DriverParts {
        server,
        transport,
        keep_alive_thread,
        frame_codec: gate,
        writer: Writer::start(wal, move || waker.wake()),
        outcome_file: OutcomeFile::new(&settings.directory),
        background_worker,
        mailbox: mailbox.clone(),
        on_leadership,
    });
    on_started((mailbox.clone(), identity, incarnation));
    let serving = serve(mailbox.clone());
    let serve = runtime.spawn_local(async move {
        let served = catch_async(serving).await.inspect_err(|_| mailbox.stop());
        mailbox.note_clients_left();
        served
    });
    let ended = match settings.is_guest {
        true => poll_outside(driver.run(), |wait| runtime.block_on(wait)),
        false => runtime.block_on(runtime.spawn_local(driver.run())).expect("its task lives"),
    };
    Ok(runtime.block_on(async move {
        let Ok(Ok(served)) = tokio::time::timeout(LAST_REPLIES_TIMEOUT, serve).await else {
            warn!("stopped before all replies were delivered");
            return ended;
        };
        ended.and(served.map_err(WalError::from))
    }))
}
