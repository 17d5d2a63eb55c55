//! The older API, `Node::start`: a [`StateMachine`] on bytes, with fixed members.
//!
//! It has no security, healing or tools. New programs use [`Node::builder`], and existing clusters can
//! [move to it](crate::Builder::migrate_from).

use std::path::PathBuf;
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use config::extended::Extended;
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

/// Maximum size of a command or query in bytes; well below that of a frame between nodes.
pub const MAX_COMMAND: usize = 4 << 20;

/// Configuration of a node of `Node::start`. The builder has [setters](crate::Builder) instead.
#[derive(Clone, Debug)]
pub struct Config {
    /// This node's address for its peers, `host:port`; one of `members`.
    pub listen: String,
    /// The addresses of all nodes of the cluster, in any order, the same on every node. The cluster
    /// and its nodes are identified by these addresses alone, so a data directory that was emptied
    /// is taken for that of a new cluster.
    pub members: Vec<String>,
    /// This node's data directory, created if missing. No other process may use it.
    pub data: PathBuf,
    /// Maximum time until a command or query is answered.
    pub timeout: Duration,
    /// Interval of a leader's heartbeats.
    pub heartbeat: Duration,
    /// Minimum time without a leader after which an election begins. The actual time is random, up
    /// to one and a half times this.
    pub election: Duration,
}

impl Config {
    /// Configuration of the node at `listen`, with the default times: 2.5 s, 50 ms, 300 ms.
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

/// Consistency of a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consistency {
    /// The reply reflects every command that any node had answered before the query was sent.
    Linearizable,
    /// The node replies at once from its own state, however old that is.
    Stale,
}

/// Reason why a command or query got no reply.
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
    /// The command may have been applied, or may still be, at this position if it is known. Never
    /// returned for a query.
    Unknown(Option<LogPosition>),
    /// A session's command may have been applied, or may still be. [`Session::outcome`] finds out.
    Unresolved {
        /// The session's id.
        session: u64,
        /// The command's number in the session.
        number: u64,
    },
    /// A session's command was applied once, but its reply was lost and was too long to be
    /// remembered.
    AnswerNotKept,
    /// The command or query has this size, which exceeds [`MAX_COMMAND`].
    Refused(usize),
    /// The node has stopped; the command was not applied.
    Stopped,
    /// The command, the query or its answer would not arrive as it was sent or is nested too deeply,
    /// or a version or a session's number is impossible. Nothing was applied, and repeating the call
    /// does not help.
    Invalid(String),
    /// The command was applied, but its reply cannot be serialized or read, or comes from another
    /// version of the application and lacks a field.
    UnreadableReply(String),
    /// The session has ended, and this call has applied nothing. Open another one.
    SessionEnded,
    /// The node has ended because it was [removed](crate::ErrorKind::Removed); the command was not
    /// applied.
    Removed,
    /// The node has ended because its program is [too old](crate::ErrorKind::Outdated); the command was
    /// not applied.
    Outdated,
    /// The node is a [witness](crate::Builder::witness), which refuses all commands and queries. Send
    /// them to a data node; the message names these.
    Witness(String),
    /// The term of a [`Leader`](crate::Leader) is over, so it fails all further commands. This one was
    /// not applied.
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

/// The entry point: [`Node::builder`] prepares a node, which you then use through its
/// [`Handle`](crate::Handle).
///
/// Only the [older API](crate::node) has values of this type.
#[derive(Debug)]
pub struct Node {
    inner: servers::node::start::RunningNode,
}

/// # The older API
///
/// New programs need none of these. Dropping such a node stops it and blocks meanwhile;
/// [`shutdown`](Node::shutdown) does not block.
impl Node {
    /// Starts a node that uses ZeroMQ; initializes the data directory if it is empty. Works on any
    /// async runtime, since the node has threads of its own.
    ///
    /// # Errors
    /// If the data directory is damaged, in use or belongs to another node, or the node cannot
    /// listen at its address. Also if the machine cannot restore the snapshot, or a setting cannot
    /// work; settings that are only unwise are logged as warnings.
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

    /// Starts a node that uses plain TCP, as all nodes of its cluster then must; otherwise like
    /// `Node::start`.
    ///
    /// # Errors
    /// If the data directory is damaged, in use or belongs to another node, or the node cannot
    /// listen at its address. Also if the machine cannot restore the snapshot, or a setting cannot
    /// work; settings that are only unwise are logged as warnings.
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
        run_blocking(move || open(config, &identity, machine, network))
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
    /// See [`ProposeError`], above all [`ProposeError::Unknown`].
    pub async fn propose(&self, command: impl Into<Bytes>) -> Result<Applied, ProposeError> {
        let operation = Operation::Command(command.into());
        let (reply, position) = self.route().submit(operation, false).await?;
        Ok(Applied { reply, position })
    }

    /// Opens a session, whose commands take effect once even if they are sent several times.
    ///
    /// # Errors
    /// See [`ProposeError`]; it is safe to try again after any of them.
    pub async fn session(&self) -> Result<Session, ProposeError> {
        Session::open(self.route()).await
    }

    /// Resumes a session that was opened through this or another node. `last` is the highest number
    /// used in it: a command with a number that was used before gets the reply to the first one.
    pub fn resume_session(&self, id: u64, last: u64) -> Session {
        Session::resume(self.route(), id, last)
    }

    /// Sends a query to the state machine.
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

    /// Returns the node's view of itself and its peers.
    pub fn status(&self) -> Status {
        self.inner.status()
    }

    /// Takes a snapshot of everything that the node has applied, unless there is one already, and
    /// waits until it is complete. The node also takes snapshots by itself as the log grows.
    ///
    /// # Errors
    /// If nothing was applied yet, the disk is full, the machine's chunks fail, or the node stops.
    pub async fn snapshot(&self) -> Result<Snapshot, NoSnapshot> {
        self.inner.mailbox().snapshot().await
    }

    /// Raises the log's level to the newest that this version supports. From then on, commands are
    /// applied by the rules of that level ([`StateMachine::raise_level`]). This cannot be undone.
    /// Only the leader can do it, and only when all nodes run this version. A cluster that this
    /// version has bootstrapped gets there by itself, once all its nodes have met.
    ///
    /// # Errors
    /// If this node does not lead, or another one does not respond or runs an older version; see
    /// [`NotRaised`].
    pub async fn raise_level(&self) -> Result<Level, NotRaised> {
        self.inner.mailbox().raise_level().await
    }

    /// Returns a receiver that is notified when the node's role, its term or its leader changes.
    pub fn watch_role(&self) -> watch::Receiver<Leadership> {
        self.inner.mailbox().published().leadership()
    }

    /// Resolves when the node has ended, and its port and data directory are free. Such a node is a
    /// follower without a leader, and fails all calls. The future does not borrow the node.
    ///
    /// # Errors
    /// If a write or sync has failed, or the state machine has panicked.
    pub fn ended(&self) -> impl Future<Output = Result<(), WalError>> + Send + use<> {
        let mailbox = self.mailbox().clone();
        async move { mailbox.ended().await }
    }

    /// Finishes the work in progress, syncs, and stops.
    ///
    /// # Errors
    /// As for [`ended`](Node::ended), also if the node has ended before.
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

fn open<M>(
    config: Config,
    identity: &Identity,
    machine: M,
    network: Network,
) -> Result<servers::node::start::RunningNode, StartError>
where
    M: StateMachine + 'static,
{
    let log = Options::default();
    let start = prepare_hashed(&config.data, identity, &log).map_err(StartError::Storage)?;
    let Config { data, timeout: client_timeout, heartbeat, election, .. } = config;
    let mut config = Extended::from(config::Config {
        data,
        client_timeout,
        heartbeat,
        election,
        ..Default::default()
    });
    config.rises = true;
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
