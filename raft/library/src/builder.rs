//! The settings of a node. They are the keys of `raft serve`, and `config` checks them.

use std::fmt;
use std::marker::PhantomData;
#[cfg(feature = "tls")]
use std::path::Path;
use std::path::PathBuf;
use std::pin::Pin;
use std::time::Duration;

use config::embedded::{Given, Sources, check_application};
use messages::LONGEST_LEASE;
use runtime::{Embedded, Running, Source};

use crate::application::codec::is_untyped;
use crate::{Application, Error, Handle, StateMachine, Untyped};

type Starting = Pin<Box<dyn Future<Output = Result<Running, Error>> + Send>>;

/// The settings of a node, from [`Node::builder`](crate::Node::builder).
///
/// It needs an [`address`](Self::address) and a [`data`](Self::data) directory, and for a cluster
/// the [`members`](Self::members). [`start`](Self::start) checks all values.
///
/// # Security
///
/// Whoever reaches an unprotected port can read and change all data. So a node that listens beyond
/// loopback needs `secret` or `certificates`, which come with the Cargo feature `tls`, or else
/// [`insecure`](Self::insecure).
#[must_use]
pub struct Builder<A> {
    application: String,
    sources: Sources,
    lease: Option<Duration>,
    source: Option<Source>,
    waits_to_be_added: bool,
    launch: Box<dyn FnOnce(Embedded) -> Starting + Send>,
    typed: PhantomData<fn() -> A>,
}

impl<A> fmt::Debug for Builder<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Builder").field("application", &self.application).finish_non_exhaustive()
    }
}

impl<A: Application> Builder<A> {
    pub(crate) fn new<M: StateMachine + 'static>(
        application: &str,
        factory: impl FnMut() -> M + Send + 'static,
    ) -> Builder<A> {
        Builder {
            application: application.to_owned(),
            sources: Sources::default(),
            lease: None,
            source: None,
            waits_to_be_added: false,
            launch: Box::new(|embedded| Box::pin(Running::launch(embedded, factory))),
            typed: PhantomData,
        }
    }

    /// Sets this node's entry among the members, `HOST:PORT`. Tools such as `raft status` use that
    /// port, and replication uses the port + 10000.
    pub fn address(mut self, address: impl Into<String>) -> Self {
        self.sources.address = Some(address.into());
        self
    }

    /// Sets the addresses of all nodes, this one included, each as `HOST:PORT` or `NAME=HOST:PORT`.
    /// If all have empty directories, they bootstrap a cluster. If the others have one, an empty
    /// node joins it. Without members, the node runs alone, and lets nobody join.
    pub fn members(mut self, members: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        self.sources.members = Some(strings(members));
        self
    }

    /// Sets the data directory, which is created if it is missing.
    pub fn data(mut self, directory: impl Into<PathBuf>) -> Self {
        self.sources.data = Some(directory.into());
        self
    }

    /// Bootstraps a new cluster that begins with a [backup](Handle::backup) of this application.
    /// Every listed member needs an empty data directory, this call and the same backup. The new
    /// cluster has another id, so nodes of the old one cannot join it.
    ///
    /// The call may stay in the program: a node that restarts keeps its data, and one that has lost
    /// its directory gets the present data from the others. The file is needed only while the
    /// directory is empty.
    pub fn restore(mut self, backup: impl Into<PathBuf>) -> Self {
        self.source = Some(Source::Backup(backup.into()));
        self
    }

    /// Like [`restore`](Self::restore), from the data directory of a stopped node, also one of
    /// `Node::start`, for a cluster that has lost its majority for good. The directory is only read.
    /// Its whole log is applied, including commands that were never acknowledged; commands that only
    /// other nodes had are lost.
    pub fn recover(mut self, directory: impl Into<PathBuf>) -> Self {
        self.source = Some(Source::Survivor(directory.into()));
        self
    }

    /// Keeps a new node from asking a running cluster to make it a voter. It waits for
    /// [`Handle::add_learner`], [`Handle::add_member`] or `raft member add`.
    pub fn wait_to_be_added(mut self) -> Self {
        self.waits_to_be_added = true;
        self
    }

    /// Sets where the administrative port listens, as behind a port mapping. By default, that is
    /// every interface, unless the node's address is a loopback address.
    pub fn listen(self, address: impl Into<String>) -> Self {
        self.with("listen", "client.listen", address.into())
    }

    /// Like [`listen`](Self::listen), for replication.
    pub fn peer_listen(self, address: impl Into<String>) -> Self {
        self.with("peer_listen", "peer.listen", address.into())
    }

    /// Sets the secret that authenticates nodes and tools, and encrypts their traffic: at least 20
    /// characters, the same on all nodes.
    #[cfg(feature = "tls")]
    pub fn secret(self, secret: impl Into<String>) -> Self {
        self.with("secret", "cluster.secret", secret.into())
    }

    /// Accepts another secret during a rotation. `"none"` accepts nodes without one.
    #[cfg(feature = "tls")]
    pub fn second_secret(self, secret: impl Into<String>) -> Self {
        self.with("second_secret", "cluster.second_secret", secret.into())
    }

    /// Requires mutual TLS at both ports, with these PEM files. They are reloaded when they change.
    #[cfg(feature = "tls")]
    pub fn certificates(
        self,
        certificate: impl AsRef<Path>,
        key: impl AsRef<Path>,
        ca: impl AsRef<Path>,
    ) -> Self {
        self.with("certificates", "tls.certificate", certificate.as_ref().display())
            .with("certificates", "tls.key", key.as_ref().display())
            .with("certificates", "tls.authority", ca.as_ref().display())
            .with("certificates", "tls.peers", "required")
            .with("certificates", "tls.clients", "required")
            .with("certificates", "tls.client_certificates", true)
    }

    /// Allows the node to listen beyond loopback without a secret or certificates. Whoever reaches
    /// its ports can then read and change all data.
    pub fn insecure(mut self) -> Self {
        self.sources.is_insecure = true;
        self
    }

    /// Serves `/metrics`, `/livez` and `/readyz` at this address, without authentication.
    #[cfg(feature = "http")]
    pub fn http(self, address: impl Into<String>) -> Self {
        self.with("http", "http.listen", address.into())
    }

    /// Replicates by ZeroMQ's protocol, as `Node::start` does, instead of plain TCP. All nodes must
    /// use the same.
    #[cfg(feature = "zeromq")]
    pub fn zeromq(self) -> Self {
        self.with("zeromq", "peer.transport", "zeromq")
    }

    /// Sets the priority; the up-to-date voter with the highest one leads. Default: 0.
    pub fn priority(self, priority: u64) -> Self {
        self.with("priority", "node.priority", priority)
    }

    /// Makes this node a witness, which votes and keeps recent commands, but has no state machine and
    /// never leads. It needs two or four other members, and refuses all commands and queries.
    pub fn witness(self) -> Self {
        self.with("witness", "node.witness", true)
    }

    /// Makes this node join as a standby: a copy at a second site that never votes, and that the
    /// cluster never waits for. See [`Handle::take_over`](crate::Handle::take_over).
    pub fn standby(self) -> Self {
        self.with("standby", "node.standby", true)
    }

    /// Lets the leader answer linearizable queries by itself for this long after a majority has
    /// answered it: at most 100 ms, and zero for never. This relies on the rates of the clocks. The
    /// node sets it for the whole cluster whenever it leads.
    pub fn lease(mut self, lease: Duration) -> Self {
        self.lease = Some(lease);
        self
    }

    /// Sets the time within which a command or query is answered. Default: 2.5 s.
    pub fn timeout(self, timeout: Duration) -> Self {
        self.with("timeout", "client.timeout", format_args!("{timeout:?}"))
    }

    /// Sets the interval of a leader's heartbeats. Default: 50 ms.
    pub fn heartbeat(self, interval: Duration) -> Self {
        self.with("heartbeat", "raft.heartbeat", format_args!("{interval:?}"))
    }

    /// Sets the election timeout, of at least two heartbeats. Default: 300 ms.
    pub fn election(self, timeout: Duration) -> Self {
        self.with("election", "raft.election", format_args!("{timeout:?}"))
    }

    /// Sets by how many bytes the log grows at least between snapshots. Default: 16 MiB, or less
    /// with little memory.
    pub fn snapshot_after(self, bytes: u64) -> Self {
        self.with("snapshot_after", "storage.snapshot", bytes)
    }

    /// Sets how often replicas are compared and files are scrubbed; zero for never. Default: 10 min.
    pub fn verify_every(self, interval: Duration) -> Self {
        self.with("verify_every", "storage.verify", format_args!("{}us", interval.as_micros()))
    }

    /// Sets the memory to which the node fits its buffers and its log, in bytes. Default: the lowest
    /// of cgroup, `ulimit` and RAM. It does not limit the state machine.
    pub fn memory(self, bytes: u64) -> Self {
        self.with("memory", "node.memory", bytes)
    }

    /// Sets any key of `raft serve` that is not about Redis or logging, such as
    /// `set("storage.snapshot_rate", "50MiB")`.
    pub fn set(self, key: &str, value: impl fmt::Display) -> Self {
        self.with("set", key, value)
    }

    /// Reads a configuration file of `raft serve`. Setters and variables take precedence.
    #[cfg(feature = "config")]
    pub fn config_file(mut self, file: impl Into<PathBuf>) -> Self {
        self.sources.file = Some(file.into());
        self
    }

    /// Reads the `RAFT_*` variables of `raft serve`. Setters take precedence.
    #[cfg(feature = "config")]
    pub fn environment(mut self) -> Self {
        self.sources.reads_environment = true;
        self
    }

    /// Starts the node, on threads of its own. This does not wait for a cluster;
    /// [`Handle::ready`] does. The log line `ready` only says that the node has started.
    ///
    /// It does wait for a node of this process that is still stopping in the
    /// same directory or at the same ports. Relative paths are resolved now.
    ///
    /// # Errors
    /// If a setting is wrong, a port is taken, or the directory is unusable, in use, or belongs to
    /// another node or application. [`Handle::ended`] reports later failures.
    pub async fn start(self) -> Result<Handle<A>, Error> {
        let embedded = self.configure()?;
        Ok(Handle::new((self.launch)(embedded).await?))
    }

    fn configure(&self) -> Result<Embedded, Error> {
        check_application(&self.application).map_err(Error::new)?;
        if A::VERSION == 0 {
            return Err(Error::new("Application::VERSION: expected at least 1"));
        }
        if self.source.is_some() && self.sources.first_members.is_some() {
            let text = "Builder::migrate_from: a restored or recovered cluster is a new one";
            return Err(Error::new(text));
        }
        let longest = Duration::from_micros(LONGEST_LEASE);
        if self.lease.is_some_and(|it| it > longest || it.subsec_nanos() % 1_000_000 != 0) {
            let text = format!("Builder::lease: expected whole milliseconds, at most {longest:?}");
            return Err(Error::new(text));
        }
        Ok(Embedded {
            application: self.application.clone(),
            version: A::VERSION,
            is_untyped: is_untyped::<A>(),
            lease: self.lease,
            source: self.source.as_ref().map(absolute).transpose().map_err(Error::new)?,
            waits_to_be_added: self.waits_to_be_added,
            migrates: self.sources.first_members.is_some(),
            config: self.sources.read().map_err(Error::new)?,
        })
    }

    fn with(mut self, setter: &'static str, key: &str, value: impl fmt::Display) -> Self {
        self.sources.values.push(Given { setter, key: key.to_owned(), value: value.to_string() });
        self
    }
}

impl Builder<Untyped> {
    /// Continues the cluster that `Node::start` has created with these
    /// [`Config::members`](crate::Config::members). Every node of that cluster needs this call, also
    /// one that joins later. These members keep their ports for replication, and answer tools at
    /// the port + 10000 (− 10000 above 55535).
    pub fn migrate_from(mut self, members: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        self.sources.first_members = Some(strings(members));
        self
    }
}

fn absolute(source: &Source) -> std::io::Result<Source> {
    match source {
        Source::Backup(path) => std::path::absolute(path).map(Source::Backup),
        Source::Survivor(path) => std::path::absolute(path).map(Source::Survivor),
    }
}

fn strings(items: impl IntoIterator<Item = impl AsRef<str>>) -> Vec<String> {
    items.into_iter().map(|item| item.as_ref().to_owned()).collect()
}
