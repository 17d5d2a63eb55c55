//! The older API, `Node::start`, which runs a [`StateMachine`] on raw bytes with a fixed
//! membership.
//!
//! It has no authentication or encryption, does not repair corrupted data automatically, and does
//! not work with the command-line tools. New programs should use [`Node::builder`], and existing
//! clusters can [migrate to it](crate::Builder::migrate_from).

use std::path::PathBuf;
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use messages::{Level, LogPosition, Operation};
use servers::group::api::{Snapshot, Status};
use servers::group::status::Leadership;
use servers::lifecycle::directory::prepare_hashed;
use servers::lifecycle::settings_checks;
use servers::machine::StateMachine;
use servers::node::mailbox::Mailbox;
use servers::os::log;
use servers::storage::identity::by_names;
use servers::storage::{Identity, Options};
#[cfg(feature = "zeromq")]
use servers::transport::zeromq;
use servers::transport::{Network, tcp};
use tokio::sync::{oneshot, watch};

use crate::route::Route;
use crate::session::Session;

pub use servers::group::admin::levels::NotRaised;
pub use servers::group::api::NoSnapshot;
pub use servers::node::start::StartError;
pub use servers::storage::WalError;

/// Maximum size of an encoded command or query, in bytes. It is well below the maximum size of a
/// network frame between nodes.
pub const MAX_COMMAND: usize = 4 << 20;

/// Node configuration for the older API, `Node::start`. With [`Node::builder`], use the
/// [setters of the builder](crate::Builder) instead.
#[derive(Clone, Debug)]
pub struct Config {
    /// The `host:port` address at which this node listens for its peers. Must be one of `members`.
    pub listen: String,
    /// The addresses of all nodes in the cluster, in any order. Every node must list the same ones.
    /// These addresses alone identify the cluster and its nodes, so a node cannot distinguish a
    /// wiped data directory from the first start of a new cluster.
    pub members: Vec<String>,
    /// This node's data directory, created if missing. No other process may use it.
    pub data: PathBuf,
    /// How long a command or query may wait for its reply before it fails with a timeout.
    pub timeout: Duration,
    /// The interval between the leader's heartbeats.
    pub heartbeat: Duration,
    /// The election timeout: how long a node waits without hearing from a leader before it starts
    /// an election. The actual timeout is randomized, between this value and 1.5 times this value.
    pub election: Duration,
}

impl Config {
    /// Creates the configuration for the node at `listen`, with the default request timeout
    /// (2.5 s), heartbeat interval (50 ms) and election timeout (300 ms).
    pub fn new(
        listen: impl Into<String>,
        members: impl IntoIterator<Item = impl Into<String>>,
        data: impl Into<PathBuf>,
    ) -> Config {
        Config {
            listen: listen.into(),
            members: members.into_iter().map(Into::into).collect(),
            data: data.into(),
            timeout: Duration::from_millis(2500),
            heartbeat: Duration::from_millis(50),
            election: Duration::from_millis(300),
        }
    }
}

/// Result of a command that was applied and is durable on a majority of the nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The state machine's reply.
    pub reply: Bytes,
    /// The command's position in the log; `None` if this node forwarded the command to the leader.
    pub position: Option<LogPosition>,
}

/// The consistency level of a query: linearizable, or local and possibly stale.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consistency {
    /// The reply reflects every command that any node had acknowledged before the query was sent.
    Linearizable,
    /// The node replies immediately from its local state, which may be arbitrarily out of date.
    Stale,
}

/// The error returned when a command or query fails or gets no reply.
///
/// | error | was the command applied? | what to do |
/// |---|---|---|
/// | [`NotApplied`](Self::NotApplied) | no | try again after a pause |
/// | [`Unknown`](Self::Unknown) | perhaps | query before you repeat it, or use a [session](crate::Handle::session) |
/// | [`Unresolved`](Self::Unresolved) | perhaps | ask the session for the outcome |
/// | [`UnreadableReply`](Self::UnreadableReply), [`AnswerNotKept`](Self::AnswerNotKept) | yes | do not repeat it |
/// | any other | no | repeating the same call does not help |
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ProposeError {
    /// The command was not applied and never will be, so it is safe to repeat. Contains the reason,
    /// such as no leader in time or too many waiting commands.
    NotApplied(String),
    /// The outcome is unknown: the command may have been applied, or may still be applied later.
    /// Contains the command's log position, if known. Never returned for a query.
    Unknown(Option<LogPosition>),
    /// The outcome of a command proposed in a session is not known yet: it may have been applied,
    /// or may still be applied later. Call [`Session::outcome`] to find out.
    Unresolved {
        /// The session's id.
        session: u64,
        /// The command's sequence number in the session.
        number: u64,
    },
    /// A command proposed in a session was applied exactly once, but its reply is unavailable: the
    /// original was lost, and it was too large (over 4 KiB) for the session to cache.
    AnswerNotKept,
    /// The command or query was rejected because it is larger than [`MAX_COMMAND`]. Contains its
    /// size in bytes.
    Refused(usize),
    /// The node has stopped; the command was not applied.
    Stopped,
    /// The request is invalid; contains the reason. Either the command, query or answer does not
    /// survive a serialization round trip unchanged or is nested too deeply, or an application
    /// version or a session's sequence number is out of range. Nothing was applied, and retrying
    /// does not help.
    Invalid(String),
    /// The command was applied, but its reply could not be serialized or deserialized, or was
    /// produced by another version of the application and lacks a field. Contains the reason.
    UnreadableReply(String),
    /// The session has expired or was closed, and this call applied nothing. Open a new session.
    SessionEnded,
    /// The node has stopped because it was [removed](crate::ErrorKind::Removed) from the cluster.
    /// The command was not applied.
    Removed,
    /// The node has stopped because its program version is [too old](crate::ErrorKind::Outdated)
    /// for the cluster. The command was not applied.
    Outdated,
    /// The node is a [witness](crate::Builder::witness): it votes but has no state machine, so it
    /// rejects all commands and queries. Send them to one of the data nodes named in the message.
    Witness(String),
    /// The command was proposed through a [`Leader`](crate::Leader), but the node is no longer the
    /// leader of that term. The command was not applied, and all further commands through the same
    /// `Leader` fail too.
    Deposed,
}

impl fmt::Display for ProposeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ProposeError::NotApplied(why) => write!(f, "not applied, safe to repeat: {why}"),
            ProposeError::Unknown(Some(position)) => {
                write!(f, "may or may not be applied, at {position}; query before repeating")
            }
            ProposeError::Unknown(None) => {
                write!(f, "may or may not be applied; query before repeating")
            }
            ProposeError::Unresolved { session, number } => write!(
                f,
                "number {number} of session {session} may or may not be applied; ask for its outcome"
            ),
            ProposeError::AnswerNotKept => write!(f, "applied once, but its reply was not kept"),
            ProposeError::Refused(size) => {
                write!(f, "not applied: {size} bytes exceed the maximum of {MAX_COMMAND}")
            }
            ProposeError::Stopped => write!(f, "not applied: the node has stopped"),
            ProposeError::Invalid(why) | ProposeError::Witness(why) => {
                write!(f, "not applied: {why}")
            }
            ProposeError::UnreadableReply(why) => write!(f, "applied, but without a reply: {why}"),
            ProposeError::SessionEnded => {
                write!(f, "not applied: the session has ended; open another")
            }
            ProposeError::Removed => {
                write!(f, "not applied: this node was removed from the cluster")
            }
            ProposeError::Outdated => {
                write!(f, "not applied: this program is too old for the cluster")
            }
            ProposeError::Deposed => write!(f, "not applied: this node no longer leads that term"),
        }
    }
}

impl std::error::Error for ProposeError {}

/// The library's entry point: [`Node::builder`] configures and starts a node, which you then use
/// through its [`Handle`](crate::Handle).
///
/// Only the [older API](crate::node) creates values of this type.
#[derive(Debug)]
pub struct Node {
    inner: servers::node::start::RunningNode,
}

/// # The older API
///
/// New programs do not need these methods. Dropping a `Node` stops it, and blocks the thread until
/// it has stopped; [`shutdown`](Node::shutdown) does not block.
impl Node {
    /// Starts a node that talks to its peers over ZeroMQ, and initializes the data directory if it
    /// is empty. Works on any async runtime, since the node runs on its own threads.
    ///
    /// # Errors
    /// Fails if the data directory is corrupt, in use or belongs to another node, if the node
    /// cannot listen at its address, if the state machine cannot restore the snapshot, or if a
    /// setting is invalid. Settings that are valid but inadvisable are only logged as warnings.
    #[cfg(feature = "zeromq")]
    pub async fn start<M>(config: Config, machine: M) -> Result<Node, StartError>
    where
        M: StateMachine + 'static,
    {
        check(&config)?;
        let listen = config.listen.clone();
        let peers = config.members.iter().map(|member| (member.clone(), member.clone())).collect();
        Node::start_over(config, machine, zeromq::network(listen, peers)).await
    }

    /// Like `Node::start`, but the node talks to its peers over plain TCP. All nodes of a cluster
    /// must use the same transport.
    ///
    /// # Errors
    /// Fails if the data directory is corrupt, in use or belongs to another node, if the node
    /// cannot listen at its address, if the state machine cannot restore the snapshot, or if a
    /// setting is invalid. Settings that are valid but inadvisable are only logged as warnings.
    pub async fn start_over_tcp<M>(config: Config, machine: M) -> Result<Node, StartError>
    where
        M: StateMachine + 'static,
    {
        check(&config)?;
        let listen = config.listen.clone();
        let peers = config.members.iter().map(|member| (member.clone(), member.clone())).collect();
        Node::start_over(config, machine, tcp::network(listen, peers)).await
    }

    /// Starts a node that uses any network.
    pub(crate) async fn start_over<M>(
        mut config: Config,
        machine: M,
        network: Network,
    ) -> Result<Node, StartError>
    where
        M: StateMachine + 'static,
    {
        if !config.members.contains(&config.listen) {
            return Err(StartError::NoAddress { member: config.listen });
        }
        if let Ok(data) = std::path::absolute(&config.data) {
            config.data = data; // the application may change its working directory
        }
        runtime::stopping_nodes::wait_for(&[&config.data], &[runtime::ports::port(&config.listen)])
            .await;
        let identity = by_names(&config.members, &config.listen);
        run_blocking(move || open(config, &identity, runtime::BoxedMachine::new(machine), network))
            .await
            .map_err(StartError::System)?
            .map(|inner| Node { inner })
    }

    pub(crate) fn mailbox(&self) -> &Mailbox {
        self.inner.mailbox()
    }

    pub(crate) fn route(&self) -> Route {
        Route::Direct(self.inner.mailbox().clone())
    }

    /// Proposes a command and waits until it is applied. All nodes apply the same commands in the
    /// same order. Works on every node, also on one that does not lead.
    ///
    /// # Errors
    /// See [`ProposeError`]. In particular, after [`ProposeError::Unknown`] the command may or may
    /// not have been applied.
    pub async fn propose(&self, command: impl Into<Bytes>) -> Result<Applied, ProposeError> {
        let operation = Operation::Command(command.into());
        let (reply, position) = self.route().submit(operation, false).await?;
        Ok(Applied { reply, position })
    }

    /// Opens a client session, which deduplicates commands: each takes effect only once, even if it
    /// is sent several times.
    ///
    /// # Errors
    /// See [`ProposeError`]; it is safe to try again after any of them.
    pub async fn session(&self) -> Result<Session, ProposeError> {
        Session::open(self.route()).await
    }

    /// Resumes the session `id`, which may have been opened through any node. `last` must be the
    /// highest sequence number used in the session so far. A command that reuses a sequence number
    /// is treated as a duplicate, and gets the reply to the original command.
    pub fn resume_session(&self, id: u64, last: u64) -> Session {
        Session::resume(self.route(), id, last)
    }

    /// Runs a read-only query against the state machine, at the given consistency level.
    ///
    /// # Errors
    /// See [`ProposeError`]; never [`ProposeError::Unknown`].
    pub async fn query(
        &self,
        query: impl Into<Bytes>,
        consistency: Consistency,
    ) -> Result<Bytes, ProposeError> {
        let stale = consistency == Consistency::Stale;
        let operation = Operation::Query(query.into());
        Ok(self.route().submit(operation, stale).await?.0)
    }

    /// Returns the node's current status, including what it knows about its peers.
    pub fn status(&self) -> Status {
        self.inner.status()
    }

    /// Takes a snapshot of everything that the node has applied, unless an up-to-date one exists,
    /// and waits until it is complete. The node also takes snapshots automatically as the log
    /// grows.
    ///
    /// # Errors
    /// Fails if nothing has been applied yet, the disk is full, the state machine fails to produce
    /// the snapshot's chunks, or the node stops.
    pub async fn snapshot(&self) -> Result<Snapshot, NoSnapshot> {
        self.inner.mailbox().snapshot().await
    }

    /// Raises the cluster's feature level (the version of the rules by which log entries are
    /// applied) to the highest that this library version supports, and returns that level. The
    /// state machine is notified through [`StateMachine::raise_level`]. This cannot be undone.
    ///
    /// Must be called on the leader, and all nodes must run this library version. A cluster that
    /// was bootstrapped by this version raises its level automatically, once all its nodes have
    /// connected.
    ///
    /// # Errors
    /// Fails if this node is not the leader, or if another node does not respond or runs an older
    /// version; see [`NotRaised`].
    pub async fn raise_level(&self) -> Result<Level, NotRaised> {
        self.inner.mailbox().raise_level().await
    }

    /// Returns a receiver that is notified when the node's role, its term or its leader changes.
    pub fn watch_role(&self) -> watch::Receiver<Leadership> {
        self.inner.mailbox().published().leadership()
    }

    /// Returns a future that resolves when the node has stopped and released its port and data
    /// directory. A stopped node reports itself as a follower without a leader, and fails all
    /// calls. The future does not borrow the node.
    ///
    /// # Errors
    /// Returns an error if the node stopped because a disk write or sync failed, or because the
    /// state machine panicked.
    pub fn ended(&self) -> impl Future<Output = Result<(), WalError>> + Send + use<> {
        let mailbox = self.mailbox().clone();
        async move { mailbox.ended().await }
    }

    /// Shuts the node down gracefully: finishes the work in progress, syncs to disk, and stops.
    ///
    /// # Errors
    /// Returns the same errors as [`ended`](Node::ended), even if the node had failed before this
    /// call.
    pub async fn shutdown(self) -> Result<(), WalError> {
        let ended = self.ended();
        drop(run_blocking(move || drop(self)).await); // without a thread, the node is dropped here
        ended.await
    }
}

fn check(config: &Config) -> Result<(), StartError> {
    let flaws =
        settings_checks::flaws(config.heartbeat, config.election, config.timeout, &config.members);
    if let Some(flaw) = flaws.iter().find(|flaw| flaw.is_fatal) {
        return Err(StartError::System(io::Error::new(
            io::ErrorKind::InvalidInput,
            flaw.to_string(),
        )));
    }
    flaws.iter().for_each(|flaw| log::warn!("{flaw}"));
    Ok(())
}

fn open(
    config: Config,
    identity: &Identity,
    machine: runtime::BoxedMachine,
    network: Network,
) -> Result<servers::node::start::RunningNode, StartError> {
    let log = Options::default();
    let start = prepare_hashed(&config.data, identity, &log).map_err(StartError::Storage)?;
    let Config { data, timeout: client_timeout, heartbeat, election, .. } = config;
    let config = config::Config {
        data,
        client_timeout,
        heartbeat,
        election,
        rises: true,
        ..Default::default()
    };
    let mut settings = runtime::node_settings::node_settings(&config, &start, network);
    settings.is_guest = true;
    settings.server.may_be_quarantined = false;
    servers::node::start::RunningNode::start(settings, machine, |mailbox: Mailbox| async move {
        mailbox.stopping().await;
    })
}

/// Runs blocking work on a thread of its own, so that any executor can wait for it.
pub(crate) async fn run_blocking<R: Send + 'static>(
    work: impl FnOnce() -> R + Send + 'static,
) -> io::Result<R> {
    let (sender, result) = oneshot::channel();
    let thread = std::thread::Builder::new().spawn(move || drop(sender.send(work())))?;
    let result = result.await;
    drop(thread.join()); // it has nothing left to do
    result.map_err(|_| io::Error::other("a thread has panicked"))
}
