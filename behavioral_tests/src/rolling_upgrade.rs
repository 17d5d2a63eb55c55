//! Moves a cluster from an older release to the current program node by node, under a load of all
//! commands. After each step all nodes must hold the same data, and `raft status` must name the
//! version of each. If the release has a lower level, `raft upgrade` must fail until the last node is
//! moved; else it must have nothing to do.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use client::cluster::Cluster as Addresses;
use client::status;
use library::Level;
use testbed::Cluster;
use testbed::history::History;
use testbed::load::Load;
use testbed::node::Node;

use crate::cluster_options::TIMEOUT;
use crate::operator::{Operator, run_to_end};
use crate::{every_command, same_data};

/// How long the load continues after each change.
const UNDER_LOAD: Duration = Duration::from_secs(2);

/// Upgrades a running cluster to the operator's program.
///
/// # Errors
/// If a check fails.
pub fn run(cluster: &mut Cluster, operator: Operator) -> Result<()> {
    Move { operator, cluster, load: 0 }.upgrade_all()
}

/// A cluster that is being moved from one program to another.
struct Move<'a> {
    /// Has the new program.
    operator: Operator,
    cluster: &'a mut Cluster,
    /// Number of loads so far. It is the seed of each, so that each draws other commands.
    load: u64,
}

impl Move<'_> {
    fn upgrade_all(&mut self) -> Result<()> {
        self.under_load("the old program everywhere", |_| Ok(()))?;
        let has_newest_level = self.level()? == Level::NEWEST;
        for node in 1..=self.cluster.nodes.len() {
            if has_newest_level {
                let said = self.upgrade()?;
                ensure!(said.contains("nothing to do"), "the level is the newest, and: {said}");
            } else {
                let refused = run_to_end(&mut self.operator.raft("upgrade"));
                ensure!(refused.is_err(), "node {node} is old, and the level raised");
            }
            self.under_load(&format!("node {node} moved"), |moving| moving.replace(node))?;
        }
        if has_newest_level {
            return Ok(());
        }
        self.under_load("the level raised", |moving| moving.upgrade().map(drop))?;
        self.under_load("at the new level", |_| Ok(()))
    }

    fn level(&self) -> Result<Level> {
        let status = status::ask(&mut Addresses::new(Some(&self.operator.addresses.join(",")))?)?;
        Ok(status.level.map_or(Level::FIRST, Level))
    }

    /// Stops a node as a service manager would, and starts it with the new program.
    fn replace(&mut self, node: usize) -> Result<()> {
        self.cluster.node(node).stop()?;
        self.cluster.node(node).program = self.operator.program.clone();
        self.cluster.start_node(node)
    }

    fn upgrade(&self) -> Result<String> {
        self.operator.insist("upgrade")
    }

    /// Checks that `raft status` names the version of each node's program, and returns these.
    fn versions(&self) -> Result<Vec<String>> {
        let programs = self.cluster.nodes.iter().map(|node| version(&node.program));
        let running: Vec<String> = programs.collect::<Result<_>>()?;
        let start = Instant::now();
        // A busy node may answer too late to be shown.
        loop {
            let json = self.operator.raft("status").args(["-o", "json"]).output()?.stdout;
            let status: serde_json::Value = serde_json::from_slice(&json)?;
            let is_shown = |(node, version): (&Node, &String)| {
                let mut members = status["members"].as_array().into_iter().flatten();
                members.any(|member| member["name"] == node.name && member["version"] == *version)
            };
            if self.cluster.nodes.iter().zip(&running).all(is_shown) {
                return Ok(running);
            }
            ensure!(start.elapsed() < TIMEOUT, "{running:?} run, and the status is {status}");
        }
    }

    /// Makes a change while clients send all kinds of commands to all nodes, then checks that all
    /// nodes hold the same data.
    fn under_load(
        &mut self,
        what: &str,
        change: impl FnOnce(&mut Self) -> Result<()>,
    ) -> Result<()> {
        self.load += 1;
        let plan = every_command::plan(self.operator.addresses.len(), self.load);
        let load = Load::start(&History::new(), self.operator.addresses.clone(), plan);
        let changed = change(self);
        std::thread::sleep(UNDER_LOAD);
        let commands = load.stop().outcomes.into_values().sum::<u64>();
        changed?;
        self.cluster.wait_for_leader(Instant::now())?;
        let keys = same_data::check(&self.operator.addresses)?;
        let versions = self.versions()?.join(" ");
        println!("{what:27} {versions}, {commands:6} commands, {keys} keys, the same everywhere");
        Ok(())
    }
}

fn version(program: &Path) -> Result<String> {
    let said = String::from_utf8(Command::new(program).arg("--version").output()?.stdout)?;
    let version = said.split_whitespace().nth(1);
    Ok(version.with_context(|| format!("{} names no version", program.display()))?.to_owned())
}
