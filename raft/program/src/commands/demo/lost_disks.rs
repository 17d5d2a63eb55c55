//! The demo command `wipe`, and what follows from it: a node that has lost its disk does not vote
//! until a leader has readmitted it.

use admin::protocol::health::list;
use anyhow::{bail, ensure};
use client::Client;
use client::info::Info;

use super::parser::Target;
use super::session::Session;

impl Session {
    pub(super) fn wipe(&mut self, target: Target) -> anyhow::Result<String> {
        let (number, _) = self.resolve(target)?;
        if self.cluster.nodes.len() < 3 {
            bail!("a cluster of fewer than three nodes does not survive that; see --nodes");
        }
        let killed = self.cluster.node(number).pid().map(|_| self.kill(Target::Node(number)));
        let killed = killed.transpose()?.map(|text| text + "\n").unwrap_or_default();
        let directory = self.cluster.data_directory(number);
        if directory.exists() {
            std::fs::remove_dir_all(directory)?;
        }
        self.wiped.insert(number);
        self.recovering.insert(number);
        self.report_wiped();
        Ok(format!("{killed}removed the data of node {number}; 'restart {number}' starts it empty"))
    }

    /// Fails if the buttons of the page could not repair the cluster after this node's disk is lost.
    pub(super) fn require_harmless_wipe(&mut self, number: usize) -> anyhow::Result<()> {
        ensure!(
            !self.wiped.contains(&number),
            "node {number} has already lost its disk, and a cluster readmits an empty node only once \
             an hour; choose another node"
        );
        self.note_recovered_nodes();
        let intact = self.cluster.nodes.len() - self.recovering.len() - 1;
        ensure!(
            self.recovering.is_empty() || intact >= self.cluster.majority(),
            "that would leave no majority with data, which only `raft recover` repairs; first let {} \
             restart and catch up",
            self.recovering_names()
        );
        Ok(())
    }

    /// Asks the running nodes that have lost their disks whether they vote again.
    pub(super) fn note_recovered_nodes(&mut self) {
        let (nodes, timeout) = (&self.cluster.nodes, self.cluster.pace.client_timeout());
        let votes = |number: usize| {
            let node = Some(&nodes[number - 1]).filter(|node| node.is_awake())?;
            let mut client = Client::connect(&node.address, timeout).ok()?;
            Some(Info::ask(&mut client, "raft").ok()??.number("raft_recovering")? == 0)
        };
        self.recovering.retain(|number| votes(*number) != Some(true));
    }

    /// Returns why no leader can be elected, if too few nodes are awake, connected and able to vote.
    pub(super) fn why_no_leader_is_possible(&self) -> Option<String> {
        self.cluster.why_no_majority().or_else(|| {
            let connected = self.cluster.nodes_with_majority();
            let voters = connected.iter().filter(|it| !self.recovering.contains(it)).count();
            let needed = self.cluster.majority();
            (!self.recovering.is_empty() && voters < needed).then(|| {
                format!(
                    "no leader is possible: {} cannot vote after a lost disk, which leaves {voters} \
                     of the {needed} votes needed",
                    self.recovering_names()
                )
            })
        })
    }

    fn recovering_names(&self) -> String {
        list(&Vec::from_iter(self.recovering.iter().map(usize::to_string)))
    }
}
