//! The handle of a node that the builder has started.

mod admin;
mod events;
mod leader;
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
pub use self::session::TypedSession;
use crate::application::codec;
use crate::route::{self, Route};
use crate::{
    Application, Consistency, Error, ErrorKind, Leadership, ProposeError, Snapshot, Status,
};

/// A running node. A handle works on any async runtime, and stays valid while its node heals.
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
/// Clones share the node. Dropping the last one stops it in the background; await
/// [`shutdown`](Self::shutdown) before the process exits or the directory is touched.
///
/// Every future may be dropped at any point. That cancels nothing which was sent: a command may still
/// be applied.
pub struct Handle<A> {
    pub(crate) running: Running,
    application: PhantomData<fn() -> A>,
}

/// The result of [`Handle::read_barrier`].
#[derive(Clone, Debug)]
pub struct Barrier {
    directory: Option<PathBuf>,
}

impl Barrier {
    /// Returns the directory of a [`DiskMachine`](crate::DiskMachine). It changes when the node gets
    /// a snapshot, so reopen connections to any other.
    pub fn directory(&self) -> Option<&Path> {
        self.directory.as_deref()
    }
}

impl<A> Clone for Handle<A> {
    fn clone(&self) -> Handle<A> {
        Handle::new(self.running.clone())
    }
}

impl<A> fmt::Debug for Handle<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Handle").field(&self.running.application()).finish()
    }
}

impl<A: Application> Handle<A> {
    /// Applies a command once a majority has stored it, and returns the reply. Works on any node.
    /// Concurrent commands may share a log entry, so tell them apart by
    /// [`At::revision`](crate::At::revision).
    ///
    /// # Errors
    /// See [`ProposeError`], above all [`ProposeError::Unknown`]. In a [`session`](Self::session),
    /// the outcome can be found out.
    pub async fn propose(&self, command: A::Command) -> Result<A::Reply, ProposeError> {
        self.propose_at(command, Placement::Anywhere).await
    }

    async fn propose_at(
        &self,
        command: A::Command,
        placement: Placement,
    ) -> Result<A::Reply, ProposeError> {
        let command = self.admit(command).await?;
        // A machine that was written for `Node::start` may rely on an index for each command.
        let shares = !codec::is_untyped::<A>();
        match route::propose(&self.running, command, placement, shares).await? {
            (reply, None) => Self::foreign_reply(&reply), // the leader has made it
            (reply, Some(_)) => {
                codec::decode::<A, _>(&reply).map_err(ProposeError::UnreadableReply)
            }
        }
    }

    /// Asks the state machine a question. A typed machine answers on this node, so the answer is that
    /// of this version of your program. A linearizable query waits until the node has caught up.
    ///
    /// # Errors
    /// See [`ProposeError`]; never [`ProposeError::Unknown`].
    pub async fn query(
        &self,
        query: A::Query,
        consistency: Consistency,
    ) -> Result<A::Answer, ProposeError> {
        let query = Operation::Query(codec::query::<A>(query).map_err(ProposeError::Invalid)?);
        // The leader may run another program, with other types for queries and answers.
        let placement =
            if codec::is_untyped::<A>() { Placement::Anywhere } else { Placement::Here };
        let (answer, _) =
            self.route(placement).submit(query, consistency == Consistency::Stale).await?;
        codec::decode::<A, _>(&answer).map_err(ProposeError::Invalid)
    }

    /// Encodes a command, if all nodes know it.
    async fn admit(&self, command: A::Command) -> Result<Bytes, ProposeError> {
        let needed = A::version_of(&command);
        if needed > A::VERSION {
            return Err(ProposeError::Invalid(format!(
                "`version_of` gives {needed} for the command, but `VERSION` is only {}",
                A::VERSION
            )));
        }
        if needed > 1 && self.version() < Some(needed) {
            Box::pin(self.await_version(needed)).await?;
        }
        let command = codec::command::<A>(command).map_err(ProposeError::Invalid)?;
        let is_too_new = || self.status().is_none_or(|status| status.level < codec::LEVEL);
        if codec::is_exact::<A>(&command) && is_too_new() {
            let node = Box::pin(self.caught_up()).await?;
            if node.published().status().level < codec::LEVEL {
                return Err(ProposeError::Invalid(codec::needs_upgrade::<A::Command>()));
            }
        }
        Ok(command)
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

    fn foreign_reply(bytes: &[u8]) -> Result<A::Reply, ProposeError> {
        codec::foreign_reply::<A>(bytes).map_err(ProposeError::UnreadableReply)
    }
}

impl<A> Handle<A> {
    pub(crate) fn new(running: Running) -> Handle<A> {
        Handle { running, application: PhantomData }
    }

    pub(crate) fn route(&self, placement: Placement) -> Route {
        Route::Runtime(self.running.clone(), placement)
    }

    /// Waits until this node has applied every command that any node had answered before the call.
    /// Afterwards, local reads are linearizable: stale queries, or connections of your own to a
    /// [`DiskMachine`](crate::DiskMachine).
    ///
    /// # Errors
    /// If there is no leader, or this node does not catch up in time.
    pub async fn read_barrier(&self) -> Result<Barrier, ProposeError> {
        Ok(Barrier { directory: self.caught_up().await?.published().machine_directory() })
    }

    async fn caught_up(&self) -> Result<Mailbox, ProposeError> {
        loop {
            let before = self.mailbox();
            self.route(Placement::Here).barrier().await?;
            // A node that has healed meanwhile begins with an empty state.
            if let Some(mailbox) = before.filter(|mailbox| !mailbox.is_stopping()) {
                return Ok(mailbox);
            }
        }
    }

    /// Waits, without a time limit, until the node is a member of a cluster and has caught up.
    ///
    /// # Errors
    /// If the node ends before that, as when it was [removed](ErrorKind::Removed).
    pub async fn ready(&self) -> Result<(), Error> {
        self.running.ready().await
    }

    /// Returns the node's view of itself and its peers; `None` while it has no cluster or heals, and
    /// after its end.
    pub fn status(&self) -> Option<Status> {
        Some(self.mailbox()?.published().status())
    }

    /// Returns a receiver that is notified when the node's role, its term or its leader changes.
    /// [`members`](Self::members) has the leader's address. While there is no [`status`](Self::status),
    /// the node is a follower without a leader. The channel closes when the node has ended.
    pub fn watch_role(&self) -> watch::Receiver<Leadership> {
        self.running.leadership()
    }

    /// Returns the [version](Application::VERSION) that the cluster has reached, as far as this node
    /// has applied the log; `None` while there is no [`status`](Self::status).
    pub fn version(&self) -> Option<u32> {
        Some(self.mailbox()?.published().versions().applied)
    }

    /// Takes a snapshot, or a checkpoint of a machine on disk, and waits until it is complete. The
    /// node also does so by itself as its log grows.
    ///
    /// # Errors
    /// If nothing was applied yet, the snapshot fails, or the node stops.
    pub async fn snapshot(&self) -> Result<Snapshot, Error> {
        let node =
            self.running.node().await.ok_or_else(|| Error::new("the node is not running"))?;
        node.checkpoint().await.map_err(Error::new)
    }

    /// Waits until the node has ended. It has then given up its role, and all calls fail.
    ///
    /// # Errors
    /// The reason, unless it was shut down: for example a failed disk, a panic of the machine, or
    /// one of the [`ErrorKind`]s.
    pub async fn ended(&self) -> Result<(), Error> {
        self.running.ended().await
    }

    /// Transfers the leadership, finishes the work in progress, and stops the node for all clones.
    /// Afterwards its threads have ended, and its ports and files are closed.
    ///
    /// # Errors
    /// If the node has failed, now or before. A removal is no failure.
    pub async fn shutdown(&self) -> Result<(), Error> {
        self.running.stop();
        match self.ended().await {
            Err(error) if error.kind() == ErrorKind::Removed => Ok(()),
            result => result,
        }
    }

    fn mailbox(&self) -> Option<Mailbox> {
        Some(self.running.admin()?.mailbox.clone())
    }
}
