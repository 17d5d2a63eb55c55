//! The handle through which an application uses a running node.

mod admin;
mod events;
mod leader;
mod query_time;
mod session;

use std::fmt;
use std::marker::PhantomData;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use messages::Operation;
use runtime::Running;
use servers::group::requests::pending::Placement;
use servers::node::mailbox::Mailbox;
use servers::os::clock::now;
use tokio::sync::watch;

pub use self::admin::Member;
pub use self::events::{Event, Events};
pub use self::leader::Leader;
use self::query_time::LastTick;
pub use self::session::TypedSession;
use crate::application::{codec, commands};
use crate::batteries::UndoTasks;
use crate::monitoring::{Leadership, Snapshot, Status};
use crate::route::{self, Route};
use crate::{Application, Consistency, Error, ErrorKind, ProposeError};

/// A handle to a running node, used to propose commands, run queries and administer the cluster. It
/// works on any async runtime, and stays valid while the node heals (replaces corrupted data with a
/// copy from the cluster).
///
/// | to | call |
/// |---|---|
/// | wait until the node can serve | [`ready`](Self::ready) |
/// | write and read | [`propose`](Self::propose), [`query`](Self::query) |
/// | find out whether a command that timed out was applied | [`session`](Self::session) |
/// | react to changes | [`events`](Self::events), [`while_leading`](Self::while_leading) |
/// | see the node's state and warnings | [`status`](Self::status), [`version`](Self::version), [`members`](Self::members) |
/// | administer the cluster | [`snapshot`](Self::snapshot), [`backup`](Self::backup), [`add_member`](Self::add_member), [`remove_member`](Self::remove_member) |
/// | stop the node, or learn of its failure | [`shutdown`](Self::shutdown), [`ended`](Self::ended) |
///
/// Clones refer to the same node. Dropping the last clone stops the node in the background, so
/// await [`shutdown`](Self::shutdown) before you exit the process or touch the data directory.
///
/// Any future returned by a handle may be dropped at any point. Dropping it does not cancel a
/// request that was already sent, so a command may still be applied.
pub struct Handle<A> {
    pub(crate) running: Running,
    pub(crate) undos: UndoTasks,
    last_tick: LastTick,
    application: PhantomData<fn() -> A>,
}

/// Returned by [`Handle::read_barrier`] once the node has caught up. Tells where to read the files
/// of an on-disk state machine.
#[derive(Clone, Debug)]
pub struct Barrier {
    directory: Option<PathBuf>,
}

impl Barrier {
    /// Returns the directory that currently holds the [`DiskMachine`](crate::DiskMachine)'s files,
    /// or `None` for an in-memory state machine. The directory changes when the node installs a
    /// snapshot, so reopen any connections that you have to a different directory.
    pub fn directory(&self) -> Option<&Path> {
        self.directory.as_deref()
    }
}

impl<A> Clone for Handle<A> {
    fn clone(&self) -> Handle<A> {
        Handle {
            running: self.running.clone(),
            undos: self.undos.clone(),
            last_tick: self.last_tick.clone(),
            application: PhantomData,
        }
    }
}

impl<A> fmt::Debug for Handle<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Handle").field(&self.running.application()).finish()
    }
}

impl<A: Application> Handle<A> {
    /// Proposes a command, waits until a majority has stored it and it has been applied, and
    /// returns the reply. Works on any node, not only the leader. Concurrent commands may be
    /// batched into one log entry, so identify a command by [`At::revision`](crate::At::revision),
    /// not by its log index.
    ///
    /// # Errors
    /// See [`ProposeError`]. In particular, after [`ProposeError::Unknown`] the command may or may
    /// not have been applied. Use a [`session`](Self::session) if you need to find out.
    pub async fn propose(&self, command: A::Command) -> Result<A::Reply, ProposeError> {
        self.propose_at(command, Placement::Anywhere).await
    }

    async fn propose_at(
        &self,
        command: A::Command,
        placement: Placement,
    ) -> Result<A::Reply, ProposeError> {
        let command = self.check_and_encode(command).await?;
        // A machine that works on bytes may rely on an index for each command.
        let may_share_entry = !codec::is_untyped::<A>();
        let reply = route::propose(&self.running, command, placement, may_share_entry).await?;
        Self::decode_reply(&reply)
    }

    /// Runs a read-only query against the state machine. A linearizable query first waits until the
    /// node has caught up. A typed state machine always answers on this node, so during a rolling
    /// upgrade the answer comes from this node's version of your program.
    ///
    /// # Errors
    /// See [`ProposeError`]; never [`ProposeError::Unknown`].
    pub async fn query(
        &self,
        query: A::Query,
        consistency: Consistency,
    ) -> Result<A::Answer, ProposeError> {
        let query = codec::encode_query::<A>(query).map_err(ProposeError::Invalid)?;
        let is_stale = consistency == Consistency::Stale;
        let answer = match codec::is_untyped::<A>() {
            true => {
                self.route(Placement::Anywhere).submit(Operation::Query(query), is_stale).await?.0
            }
            // Answer locally: the leader may run another version, with different types for queries
            // and answers.
            false if is_stale => {
                self.route(Placement::Here).submit(Operation::Query(query), true).await?.0
            }
            false => self.query_at_logged_time(query).await?,
        };
        codec::decode::<A, _>(&answer).map_err(ProposeError::Invalid)
    }

    /// Encodes a command, after checking that the cluster's application version supports it.
    async fn check_and_encode(&self, command: A::Command) -> Result<Bytes, ProposeError> {
        let needed = A::version_of(&command);
        if needed > A::VERSION {
            return Err(ProposeError::Invalid(format!(
                "`version_of` gives {needed} for the command, but `VERSION` is only {}",
                A::VERSION
            )));
        }
        self.require_version(needed).await?;
        codec::encode_command::<A>(command).map_err(ProposeError::Invalid)
    }

    /// Succeeds if the cluster has reached this application version, so that every member
    /// understands its commands. If all members run it already, this waits until the leader has
    /// recorded that. Typed commands are checked automatically, see [`Application::version_of`].
    ///
    /// # Errors
    /// Returns [`ProposeError::NotApplied`] while a member runs an older version, or if the cluster
    /// is unavailable.
    pub async fn require_version(&self, version: u32) -> Result<(), ProposeError> {
        if version > 1 && self.version() < Some(version) {
            Box::pin(self.await_version(version)).await?;
        }
        Ok(())
    }

    /// Waits for the leader to raise the version, unless a member is known to hold it back.
    async fn await_version(&self, needed: u32) -> Result<(), ProposeError> {
        let until = now() + self.running.config().client_timeout.into();
        let mailbox = self.caught_up().await?;
        loop {
            let (status, check) = mailbox.published().checked_status();
            let (applied, lowest) = (check.versions.applied, check.versions.lowest);
            if applied >= needed {
                return Ok(());
            }
            if lowest < needed || now() >= until || mailbox.is_stopping() {
                return Err(ProposeError::NotApplied(format!(
                    "the command needs version {needed} of the application, and the cluster stays \
                     at version {applied} until all members run that"
                )));
            }
            mailbox.applied_beyond(status.applied_index, until).await;
        }
    }

    fn decode_reply(bytes: &[u8]) -> Result<A::Reply, ProposeError> {
        match commands::refusal::<A>(bytes) {
            Some(why) => Err(ProposeError::NotApplied(why)),
            None => codec::decode::<A, _>(bytes).map_err(ProposeError::UnreadableReply),
        }
    }
}

impl<A> Handle<A> {
    pub(crate) fn new(running: Running) -> Handle<A> {
        Handle {
            running,
            undos: UndoTasks::default(),
            last_tick: LastTick::default(),
            application: PhantomData,
        }
    }

    pub(crate) fn route(&self, placement: Placement) -> Route {
        Route { running: self.running.clone(), placement }
    }

    /// Waits until this node has applied every command that any node had acknowledged before the
    /// call. Local reads made afterwards are linearizable, whether they are
    /// [stale](Consistency::Stale) queries or use your own connections to a
    /// [`DiskMachine`](crate::DiskMachine)'s database.
    ///
    /// # Errors
    /// Fails if there is no leader, or if this node does not catch up before the timeout.
    pub async fn read_barrier(&self) -> Result<Barrier, ProposeError> {
        Ok(Barrier { directory: self.caught_up().await?.published().machine_directory() })
    }

    async fn caught_up(&self) -> Result<Mailbox, ProposeError> {
        loop {
            let before = self.mailbox();
            self.route(Placement::Here).barrier().await?;
            // Retry if the node was healed in the meantime, since it then restarts with an empty
            // state.
            if let Some(mailbox) = before.filter(|mailbox| !mailbox.is_stopping()) {
                return Ok(mailbox);
            }
        }
    }

    /// Waits, without a time limit, until the node is a member of a cluster and has caught up.
    ///
    /// # Errors
    /// Fails if the node stops first, for example because it was [removed](ErrorKind::Removed) from
    /// the cluster. Also fails if this program cannot reproduce the recorded results, and no other
    /// node can provide them. The node then keeps voting until it is shut down.
    pub async fn ready(&self) -> Result<(), Error> {
        self.running.ready().await
    }

    /// Explains why the node is not [`ready`](Self::ready), for example by naming the members that
    /// it waits for. Returns `None` if it is ready. The text is meant for people, and may change.
    pub fn why_not_ready(&self) -> Option<String> {
        self.running.why_not_ready()
    }

    /// Returns the absolute path of the node's data directory.
    pub fn data_directory(&self) -> &Path {
        &self.running.config().data
    }

    /// Returns the TCP ports that the node listens on: for administration, for replication and, if
    /// it is enabled, for HTTP.
    pub fn ports(&self) -> Vec<u16> {
        self.running.ports()
    }

    /// Returns the node's current status, including what it knows about its peers. Returns `None`
    /// before the node is part of a cluster, while it is replacing corrupted data, and after it has
    /// stopped.
    pub fn status(&self) -> Option<Status> {
        Some(self.mailbox()?.published().status())
    }

    /// Returns a receiver that is notified when the node's role, its term or its leader changes.
    /// Use [`members`](Self::members) to look up the leader's address. While
    /// [`status`](Self::status) returns `None`, the node is reported as a follower without a
    /// leader. The channel closes when the node has stopped.
    pub fn watch_role(&self) -> watch::Receiver<Leadership> {
        self.running.leadership()
    }

    /// Returns the cluster's current [application version](Application::VERSION), according to the
    /// log entries that this node has applied. Returns `None` whenever [`status`](Self::status)
    /// does.
    pub fn version(&self) -> Option<u32> {
        Some(self.mailbox()?.published().versions().applied)
    }

    /// Takes a snapshot (for an on-disk state machine, a checkpoint), and waits until it is
    /// complete. The node also does this automatically as its log grows. A follower first compares
    /// a state in memory with the leader's, so after recent writes it waits until there is a leader.
    ///
    /// # Errors
    /// Fails if nothing has been applied yet, the snapshot cannot be taken, or the node stops.
    pub async fn snapshot(&self) -> Result<Snapshot, Error> {
        let node =
            self.running.node().await.ok_or_else(|| Error::new("the node is not running"))?;
        node.checkpoint().await.map_err(Error::new)
    }

    /// Waits until the node has stopped, by a shutdown or a failure. A stopped node has given up
    /// its role in the cluster, and fails all calls.
    ///
    /// # Errors
    /// Returns the cause if the node stopped for any reason other than a shutdown: for example a
    /// disk failure, a panic in the state machine, or one of the [`ErrorKind`]s.
    pub async fn ended(&self) -> Result<(), Error> {
        self.running.ended().await
    }

    /// Shuts the node down gracefully, for all clones of this handle: transfers leadership if the
    /// node is the leader, finishes the work in progress, takes a snapshot, and stops. When this returns, the node's
    /// threads have exited, and its ports and files are closed.
    ///
    /// It first waits, up to the request timeout, until the [batteries](crate::batteries) have given
    /// back the items and locks that cancelled calls had taken.
    ///
    /// # Errors
    /// Returns an error if the node failed before or during the shutdown. Having been removed from
    /// the cluster does not count as a failure.
    ///
    /// Also returns an error if the snapshot has failed, or if no other node could confirm the state.
    /// The node has then stopped, and no data is lost, but the next start is as after a crash.
    pub async fn shutdown(&self) -> Result<(), Error> {
        self.undos.wait(None, &self.running, self.running.config().client_timeout).await;
        let mailbox = self.mailbox();
        self.running.stop();
        match self.ended().await {
            Err(error) if error.kind() == ErrorKind::Removed => Ok(()),
            Err(error) => Err(error),
            Ok(()) => mailbox
                .and_then(|it| it.published().stop_failure())
                .map(Error::new)
                .map_or(Ok(()), Err),
        }
    }

    fn mailbox(&self) -> Option<Mailbox> {
        Some(self.running.admin()?.mailbox.clone())
    }
}
