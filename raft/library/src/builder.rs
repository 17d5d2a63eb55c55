//! The builder that configures and starts a node. Its settings map to the configuration keys of
//! `raft serve`, and are validated by the `config` crate.

use std::fmt;
use std::marker::PhantomData;
#[cfg(feature = "tls")]
use std::path::Path;
use std::path::PathBuf;
use std::time::Duration;

use config::embedded::{Given, Sources, check_application};
use messages::MAX_LEASE_MICROS;
use runtime::{BoxedMachine, Embedded, Factory, RestoreSource, Running};
use servers::group::outcomes::Program;

use crate::application::codec::is_untyped;
use crate::{Application, Error, Handle, StateMachine, Untyped};

/// Configures and starts a node. Created by [`Node::builder`](crate::Node::builder).
///
/// An [`address`](Self::address) and a [`data`](Self::data) directory are required, and a
/// multi-node cluster also needs [`members`](Self::members). [`start`](Self::start) validates all
/// settings.
///
/// # Security
///
/// Anyone who can connect to an unprotected port can read and change all data. A node that listens
/// on a non-loopback address therefore requires `secret` or `certificates` (Cargo feature `tls`),
/// or an explicit opt-out with [`insecure`](Self::insecure).
#[must_use]
pub struct Builder<A> {
    application: String,
    program: Program,
    sources: Sources,
    lease: Option<Duration>,
    source: Option<RestoreSource>,
    waits_to_be_added: bool,
    factory: Factory,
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
        mut factory: impl FnMut() -> M + Send + 'static,
    ) -> Builder<A> {
        Builder {
            application: application.to_owned(),
            program: Program {
                version: A::VERSION,
                oldest_version: A::OLDEST_VERSION,
                accepts_differences: false,
            },
            sources: Sources::default(),
            lease: None,
            source: None,
            waits_to_be_added: false,
            factory: Box::new(move || BoxedMachine::new(factory())),
            typed: PhantomData,
        }
    }

    /// Sets this node's address, `HOST:PORT`, as it appears in the list of
    /// [`members`](Self::members). `PORT` is the administrative port, used by tools such as
    /// `raft status`. Replication between nodes uses `PORT` + 10000.
    pub fn address(mut self, address: impl Into<String>) -> Self {
        self.sources.address = Some(address.into());
        self
    }

    /// Sets the addresses of all nodes, including this one, each as `HOST:PORT` or
    /// `NAME=HOST:PORT`.
    ///
    /// If all nodes have empty data directories, they bootstrap a new cluster. If the others
    /// already form a cluster, a node with an empty directory joins it. If no members are set, the
    /// node runs as a single-node cluster that no other node can join.
    pub fn members(mut self, members: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        self.sources.members = Some(strings(members));
        self
    }

    /// Sets the data directory, which is created if it is missing.
    pub fn data(mut self, directory: impl Into<PathBuf>) -> Self {
        self.sources.data = Some(directory.into());
        self
    }

    /// Bootstraps a new cluster from a [backup](Handle::backup) file of this application. Every
    /// listed member must start with an empty data directory, and call this method with the same
    /// backup. The new cluster gets a new id, so nodes of the old cluster cannot join it.
    ///
    /// It is safe to leave this call in the program: a node that restarts keeps its data, and a
    /// node that has lost its directory gets the current data from its peers. The backup file is
    /// needed only while the data directory is empty.
    pub fn restore(mut self, backup: impl Into<PathBuf>) -> Self {
        self.source = Some(RestoreSource::Backup(backup.into()));
        self
    }

    /// Bootstraps a new cluster from the data directory of a stopped node, to recover from the
    /// permanent loss of a majority. Otherwise works like [`restore`](Self::restore).
    ///
    /// `directory` is not modified, and may also come from `Node::start` of 0.5.0 or earlier. Its
    /// whole log is applied, including commands that were never acknowledged. Commands that only
    /// other nodes had stored are lost.
    pub fn recover(mut self, directory: impl Into<PathBuf>) -> Self {
        self.source = Some(RestoreSource::Survivor(directory.into()));
        self
    }

    /// Disables automatic joining: a new node does not ask the running cluster to add it as a
    /// voter, but waits to be added by [`Handle::add_learner`], [`Handle::add_member`] or
    /// `raft member add`.
    pub fn wait_to_be_added(mut self) -> Self {
        self.waits_to_be_added = true;
        self
    }

    /// Lets this program continue even if it drops stored data that its types cannot hold, or if no
    /// node can reproduce the recorded results. **Acknowledged data may change.** Use it for one
    /// start, on all nodes, if the previous program cannot run any more.
    pub fn accept_differences(mut self) -> Self {
        self.program.accepts_differences = true;
        self
    }

    /// Sets the local address to which the administrative port binds, for example behind a port
    /// mapping. By default, the node listens on all interfaces, unless its
    /// [`address`](Self::address) is a loopback address.
    pub fn listen(self, address: impl Into<String>) -> Self {
        self.with("listen", "client.listen", address.into())
    }

    /// Sets the local address to which the replication (peer) port binds, as
    /// [`listen`](Self::listen) does for the administrative port.
    pub fn peer_listen(self, address: impl Into<String>) -> Self {
        self.with("peer_listen", "peer.listen", address.into())
    }

    /// Sets the shared secret that authenticates nodes and tools, and encrypts their traffic. It
    /// must have at least 20 characters, and be the same on all nodes.
    #[cfg(feature = "tls")]
    pub fn secret(self, secret: impl Into<String>) -> Self {
        self.with("secret", "cluster.secret", secret.into())
    }

    /// Sets a second shared secret that the node also accepts, for use while rotating the
    /// [`secret`](Self::secret). The value `"none"` accepts nodes that have no secret.
    #[cfg(feature = "tls")]
    pub fn second_secret(self, secret: impl Into<String>) -> Self {
        self.with("second_secret", "cluster.second_secret", secret.into())
    }

    /// Requires mutual TLS on the administrative and replication ports. The arguments are the PEM
    /// files of this node's certificate, its private key, and the CA certificate. The files are
    /// reloaded when they change.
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

    /// Allows the node to listen on a non-loopback address without a secret or certificates. Anyone
    /// who can connect to its ports can then read and change all data.
    pub fn insecure(self) -> Self {
        self.with("insecure", "cluster.insecure", true)
    }

    /// Serves `/metrics`, `/livez` and `/readyz` at this address, without authentication.
    #[cfg(feature = "http")]
    pub fn http(self, address: impl Into<String>) -> Self {
        self.with("http", "http.listen", address.into())
    }

    /// Uses the ZeroMQ protocol for replication instead of plain TCP. All nodes must use the same
    /// transport.
    #[cfg(feature = "zeromq")]
    pub fn zeromq(self) -> Self {
        self.with("zeromq", "peer.transport", "zeromq")
    }

    /// Sets this node's leadership priority. The up-to-date voter with the highest priority becomes
    /// the leader. Default: 0.
    pub fn priority(self, priority: u64) -> Self {
        self.with("priority", "node.priority", priority)
    }

    /// Makes this node a witness: a voter that stores recent commands, but has no state machine and
    /// never becomes the leader. A witness needs two or four other members, and rejects all
    /// commands and queries.
    pub fn witness(self) -> Self {
        self.with("witness", "node.witness", true)
    }

    /// Makes this node join as a standby: a non-voting replica at a second site, which the cluster
    /// never waits for. [`Handle::take_over`](crate::Handle::take_over) makes the standbys the
    /// voters.
    pub fn standby(self) -> Self {
        self.with("standby", "node.standby", true)
    }

    /// Sets the duration of the leader's read lease. For this long after a majority has confirmed
    /// its leadership, the leader serves linearizable queries without contacting the other nodes.
    /// Must be whole milliseconds and at most 100 ms; zero disables leases.
    ///
    /// Leases are safe only if the nodes' clocks run at nearly the same rate. The setting is
    /// cluster-wide: this node applies it whenever it is the leader.
    pub fn lease(mut self, lease: Duration) -> Self {
        self.lease = Some(lease);
        self
    }

    /// Sets how long a command or query may wait for its reply before it fails with a timeout.
    /// Default: 2.5 s.
    pub fn timeout(self, timeout: Duration) -> Self {
        self.with("timeout", "client.timeout", format_args!("{timeout:?}"))
    }

    /// Sets the interval between the leader's heartbeats. Default: 50 ms.
    pub fn heartbeat(self, interval: Duration) -> Self {
        self.with("heartbeat", "raft.heartbeat", format_args!("{interval:?}"))
    }

    /// Sets the election timeout, which must be at least two heartbeat intervals. Default: 300 ms.
    pub fn election(self, timeout: Duration) -> Self {
        self.with("election", "raft.election", format_args!("{timeout:?}"))
    }

    /// Sets the minimum number of bytes by which the log must grow before the node takes another
    /// snapshot. Default: 16 MiB, or less if the node has little memory.
    pub fn snapshot_after(self, bytes: u64) -> Self {
        self.with("snapshot_after", "storage.snapshot", bytes)
    }

    /// Sets how often the nodes check for corruption, by comparing the digests of their states and
    /// scrubbing their files. Zero disables these checks. Default: 10 min.
    pub fn verify_every(self, interval: Duration) -> Self {
        self.with("verify_every", "storage.verify", format_args!("{}us", interval.as_micros()))
    }

    /// Sets the memory budget, in bytes, from which the node derives the sizes of its buffers and
    /// its log. It does not limit the state machine. Default: the lowest of the cgroup limit, the
    /// `ulimit` and the physical RAM.
    pub fn memory(self, bytes: u64) -> Self {
        self.with("memory", "node.memory", bytes)
    }

    /// Sets a `raft serve` configuration key by name, such as
    /// `set("storage.snapshot_rate", "50MiB")`. All keys are supported except those for Redis and
    /// logging.
    pub fn set(self, key: &str, value: impl fmt::Display) -> Self {
        self.with("set", key, value)
    }

    /// Reads settings from a configuration file in the format of `raft serve`. The builder's
    /// setters and [environment variables](Self::environment) take precedence over the file.
    #[cfg(feature = "config")]
    pub fn config_file(mut self, file: impl Into<PathBuf>) -> Self {
        self.sources.file = Some(file.into());
        self
    }

    /// Reads settings from the `RAFT_*` environment variables, as `raft serve` does. The builder's
    /// setters take precedence over the variables.
    #[cfg(feature = "config")]
    pub fn environment(mut self) -> Self {
        self.sources.reads_environment = true;
        self
    }

    /// Starts the node on its own threads, and returns its handle. This does not wait until the
    /// node is part of a cluster; use [`Handle::ready`] for that. The log line `ready` only means
    /// that the node has started.
    ///
    /// If another node in this process is still shutting down and uses the same directory or ports,
    /// this waits for it to stop. Relative paths are resolved during this call.
    ///
    /// # Errors
    /// Fails if a setting is invalid, a port is in use, or the data directory is unusable, in use,
    /// or belongs to another node or application. [`Handle::ended`] reports later failures.
    pub async fn start(self) -> Result<Handle<A>, Error> {
        let embedded = self.configure()?;
        let (.., factory) = self.into_program();
        Ok(Handle::new(Running::launch(embedded, factory).await?))
    }

    /// Returns the application's name, its program, and the factory of its state machines.
    pub(crate) fn into_program(self) -> (String, Program, Factory) {
        let Builder { application, program, mut factory, .. } = self;
        let factory = move || {
            let mut machine = factory();
            if program.accepts_differences {
                machine.versioned_mut().into_iter().for_each(|it| it.accept_differences());
            }
            machine
        };
        (application, program, Box::new(factory))
    }

    fn configure(&self) -> Result<Embedded, Error> {
        check_application(&self.application).map_err(Error::new)?;
        let Program { version, oldest_version, .. } = self.program;
        if version > 0 && oldest_version > version {
            return Err(Error::new(format!(
                "the oldest version is {oldest_version}, but the program's is only {version}"
            )));
        }
        if version == 0 {
            let source =
                if is_untyped::<A>() { "Builder::version" } else { "Application::VERSION" };
            return Err(Error::new(format!("{source}: expected at least 1")));
        }
        if self.source.is_some() && self.sources.first_members.is_some() {
            let text = "Builder::migrate_from: cannot be combined with a restore or recovery, \
                 which creates a new cluster";
            return Err(Error::new(text));
        }
        let longest = Duration::from_micros(MAX_LEASE_MICROS);
        if self.lease.is_some_and(|it| it > longest || it.subsec_nanos() % 1_000_000 != 0) {
            let text = format!("Builder::lease: expected whole milliseconds, at most {longest:?}");
            return Err(Error::new(text));
        }
        Ok(Embedded {
            application: self.application.clone(),
            program: self.program,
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
    /// Sets the version of this program, which a typed state machine declares in
    /// [`Application::VERSION`]. Default: 1.
    ///
    /// Call [`Handle::require_version`] before you propose a command that older versions do not
    /// understand.
    pub fn version(mut self, version: u32) -> Self {
        self.program.version = version;
        self
    }

    /// Sets the oldest version in force that this program can continue from, which a typed state
    /// machine declares in [`Application::OLDEST_VERSION`]. Default: 1.
    pub fn oldest_version(mut self, version: u32) -> Self {
        self.program.oldest_version = version;
        self
    }

    /// Continues a cluster that `Node::start` or `start_over_tcp` of version 0.5.0 or earlier has
    /// created. `members` must be the addresses with which it was created.
    ///
    /// Every node of the cluster must make this call, including nodes that join later. The original
    /// members keep their ports for replication. Their administrative port is that port + 10000, or
    /// that port − 10000 if it is above 55535.
    pub fn migrate_from(mut self, members: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        self.sources.first_members = Some(strings(members));
        self
    }
}

fn absolute(source: &RestoreSource) -> std::io::Result<RestoreSource> {
    match source {
        RestoreSource::Backup(path) => std::path::absolute(path).map(RestoreSource::Backup),
        RestoreSource::Survivor(path) => std::path::absolute(path).map(RestoreSource::Survivor),
    }
}

fn strings(items: impl IntoIterator<Item = impl AsRef<str>>) -> Vec<String> {
    items.into_iter().map(|item| item.as_ref().to_owned()).collect()
}
