//! A standby site that joins a running cluster, and stays up whatever the test does to the voters.

use std::thread;

use tempfile::TempDir;

use super::{Shape, Variables};
use crate::common::application::serve;
use crate::common::cluster::{CALM, await_some};
use crate::common::{Ports, Process, raft};

/// Two are enough for code that confuses standbys with voters to miscount a majority.
pub const NAMES: [&str; 2] = ["s1", "s2"];
pub const SECRET: &str = "the secret of both sites";

pub struct Standbys {
    nodes: Vec<Process>,
    _ports: Ports,
    _directory: TempDir,
}

impl Standbys {
    /// Starts the standbys one after the other, and waits until the voters list them.
    pub fn join(voters: &[(String, String)], settings: &Variables) -> Standbys {
        let ports = Ports::claim(NAMES.len() as u16).expect("free ports");
        let directory = tempfile::tempdir().expect("a folder");
        let own = NAMES.iter().zip(0..).map(|(name, at)| format!("{name}={}", ports.address(at)));
        let members = voters.iter().map(|(name, address)| format!("{name}={address}")).chain(own);
        let members = Vec::from_iter(members).join(",");
        let at = Vec::from_iter(voters.iter().map(|(_, address)| address.as_str())).join(",");
        let mut nodes = Vec::new();
        for name in NAMES {
            let variables = [
                ("RAFT_CLUSTER_MEMBERS", &*members),
                ("RAFT_STANDBY", "true"),
                ("RAFT_NAME", name),
                ("RAFT_DATA", name),
            ];
            let [mut node, mut list] = [serve(), raft()];
            for command in [&mut node, &mut list] {
                command.current_dir(&directory).envs(CALM).envs(variables);
                command.envs(Shape::Standby.node_variables(name)).envs(settings.clone());
            }
            let mut node = Process::start(&mut node);
            node.log_where(|line| line.contains(" ready: "));
            nodes.push(node);
            list.args(["member", "list", "--at", &at]);
            await_some("a standby among the members", || {
                let listed = String::from_utf8(list.output().expect("it runs").stdout).ok()?;
                (listed.matches("stands by").count() == nodes.len()).then_some(())
            });
        }
        Standbys { nodes, _ports: ports, _directory: directory }
    }
}

/// Fails the test if a standby has ended by itself, and prints the logs of a failed test.
impl Drop for Standbys {
    fn drop(&mut self) {
        let has_ended = self.nodes.iter_mut().any(Process::has_ended);
        if has_ended || thread::panicking() {
            for (name, node) in NAMES.iter().zip(&mut self.nodes) {
                let log = node.log_so_far();
                eprintln!("standby {name}:\n{}", log[log.len().saturating_sub(20)..].join("\n"));
            }
        }
        assert!(!has_ended || thread::panicking(), "a standby has ended by itself");
    }
}
