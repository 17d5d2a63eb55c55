//! A [`Builder`] with all options of a cluster.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, ensure};
use config::create;
use config::{Address, Transport};

use crate::cluster::Cluster;
use crate::configuration;

/// The timing of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Timing {
    /// The timing of the configuration that `raft init` writes.
    Usual,
    /// Timing that is slow enough to watch: heartbeat 1 s, election 3 s, client time-out 15 s.
    Slow,
}

impl Timing {
    /// Returns the settings that differ from the configuration file.
    pub fn settings(self) -> Settings {
        match self {
            Timing::Usual => &[],
            Timing::Slow => {
                &[("RAFT_HEARTBEAT", "1s"), ("RAFT_ELECTION", "3s"), ("RAFT_CLIENT_TIMEOUT", "15s")]
            }
        }
    }

    /// Returns the maximum time to wait for a leader, or for a state that the nodes reach once they
    /// have one. It is enough for several elections.
    pub fn timeout(self) -> Duration {
        match self {
            Timing::Usual => Duration::from_secs(15),
            Timing::Slow => Duration::from_secs(60),
        }
    }

    /// Returns the maximum time that a client waits for a reply. It is longer than the nodes'
    /// client time-out, within which they reply.
    pub fn client_timeout(self) -> Duration {
        match self {
            Timing::Usual => Duration::from_millis(4_500),
            Timing::Slow => Duration::from_secs(20),
        }
    }
}

/// Settings that override the configuration file: environment variables and their values.
pub type Settings = &'static [(&'static str, &'static str)];

/// The options of a cluster that is to be created.
#[derive(Clone, Debug)]
pub struct Builder {
    pub(crate) nodes: u16,
    pub(crate) absent: u16,
    pub(crate) room: u16,
    pub(crate) program: Option<PathBuf>,
    pub(crate) directory: Option<PathBuf>,
    pub(crate) within: Option<PathBuf>,
    pub(crate) pace: Timing,
    pub(crate) timeout: Duration,
    pub(crate) has_links: bool,
    pub(crate) has_witness: bool,
    pub(crate) settings: BTreeMap<&'static str, OsString>,
    transport: Transport,
}

impl Builder {
    /// Creates options for a cluster of `nodes` nodes that run the current program, talk to each
    /// other directly, and keep their files in a temporary directory.
    pub fn new(nodes: u16) -> Builder {
        Builder {
            nodes,
            absent: 0,
            room: 0,
            program: None,
            directory: None,
            within: None,
            pace: Timing::Usual,
            timeout: Timing::Usual.timeout(),
            has_links: false,
            has_witness: false,
            settings: BTreeMap::new(),
            transport: Transport::default(),
        }
    }

    /// Sets another program `raft`, which runs the nodes and also creates the cluster.
    pub fn program(self, program: &Path) -> Builder {
        Builder { program: Some(program.to_owned()), ..self }
    }

    /// Sets a permanent directory for configuration, data and logs.
    pub fn directory(self, directory: &Path) -> Builder {
        Builder { directory: Some(directory.to_owned()), ..self }
    }

    /// Sets the directory in which the temporary directory is created, instead of the system's.
    pub fn temporary_parent(self, directory: &Path) -> Builder {
        Builder { within: Some(directory.to_owned()), ..self }
    }

    /// Sets the timing, and the matching time to wait for the cluster.
    pub fn timing(self, pace: Timing) -> Builder {
        Builder { pace, timeout: pace.timeout(), ..self }.settings(pace.settings())
    }

    /// Sets the maximum time to wait for a leader, or for a state that the nodes reach once they
    /// have one.
    pub fn timeout(self, timeout: Duration) -> Builder {
        Builder { timeout, ..self }
    }

    /// Sets the transport between the nodes.
    pub fn transport(self, transport: Transport) -> Builder {
        Builder { transport, ..self }
    }

    /// Puts links between the nodes that can be cut, delayed and throttled.
    pub fn links(self) -> Builder {
        Builder { has_links: true, ..self }
    }

    /// Sets whether the last node is a witness.
    pub fn witness(self, has_witness: bool) -> Builder {
        Builder { has_witness, ..self }
    }

    /// Returns the number of nodes that the cluster begins with.
    pub fn size(&self) -> u16 {
        self.nodes
    }

    /// Sets the number of nodes that the cluster begins with.
    pub fn resize(self, nodes: u16) -> Builder {
        Builder { nodes, ..self }
    }

    /// Sets how many nodes [`start`](Builder::start) does not start: the last ones.
    pub fn unstarted_nodes(self, absent: u16) -> Builder {
        Builder { absent, ..self }
    }

    /// Sets how many nodes can [`join`](Cluster::join) later, for which ports are kept free.
    pub fn spare_nodes(self, room: u16) -> Builder {
        Builder { room, ..self }
    }

    /// Adds settings for all nodes.
    pub fn settings(mut self, settings: &[(&'static str, &'static str)]) -> Builder {
        self.settings.extend(settings.iter().map(|(name, value)| (*name, value.into())));
        self
    }

    /// Creates the cluster without starting any node.
    pub fn create(&self) -> anyhow::Result<Cluster> {
        Cluster::create(self)
    }

    /// Creates the cluster, starts its nodes, and waits until all follow a leader.
    pub fn start(&self) -> anyhow::Result<Cluster> {
        let mut cluster = self.create()?;
        for number in 1..=usize::from(self.nodes - self.absent) {
            cluster.start_node(number)?;
        }
        cluster.wait_until_all_follow()?;
        Ok(cluster)
    }

    /// Writes the nodes' configuration files and data directories `n1`, `n2`, ... into a directory.
    pub(crate) fn init(&self, directory: &Path, addresses: &[Address]) -> anyhow::Result<()> {
        let Some(program) = &self.program else {
            create::create_cluster(
                None,
                directory,
                addresses,
                self.transport,
                &Default::default(),
            )?;
            return Ok(());
        };
        let members: Vec<String> = addresses.iter().map(Address::to_string).collect();
        let mut init = Command::new(program);
        init.arg("init").arg(directory).args(["--members", &members.join(",")]);
        if self.transport != Transport::default() {
            init.args(["--transport", &self.transport.to_string()]);
        }
        run_init(&mut init)?;
        configuration::remove_secret(directory, addresses.len())
    }
}

/// Runs `raft init`, and returns what it prints.
pub(crate) fn run_init(init: &mut Command) -> anyhow::Result<String> {
    let output = init.output();
    let program = init.get_program().display();
    let output = output.with_context(|| format!("cannot run {program}"))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "raft init failed: {}", errors.trim());
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// The options that `raft bench` sets in a [`Builder`].
#[derive(Clone, Copy, Debug)]
pub struct Setup {
    /// Number of nodes.
    pub nodes: u16,
    /// Number of nodes that are not started: the last ones.
    pub absent: u16,
    /// The cluster's timing.
    pub pace: Timing,
    /// The transport between the nodes.
    pub transport: Transport,
    /// Whether there are links between the nodes that can be cut; otherwise nodes talk directly.
    pub has_links: bool,
    /// Further settings that override the configuration file.
    pub settings: Settings,
}

impl From<Setup> for Builder {
    fn from(setup: Setup) -> Builder {
        let Setup { nodes, absent, pace, transport, has_links, settings } = setup;
        let builder = Builder::new(nodes).unstarted_nodes(absent).timing(pace).transport(transport);
        Builder { has_links, ..builder }.settings(settings)
    }
}
