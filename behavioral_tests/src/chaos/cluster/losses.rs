//! Lost disks, damaged files and replaced members. Their repair goes on under all other faults. Only
//! one node lacks its data at a time, so that the cluster must always recover by itself.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use client::info::Info;
use client::status::ClusterStatus;
use client::{Client, Reply, login};
use testbed::faults::FaultTarget;

use super::{Condition, FaultyCluster};
use crate::chaos::damage;
use crate::chaos::kinds::{DAMAGE, DISK_LOST, MEMBERS};

/// Time between two steps of a repair, and the longest wait for a reply. Other faults wait meanwhile.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Time after which no other fault begins until the repair is done, so that a run has many losses.
const UNDER_FAULTS: Duration = Duration::from_secs(8);
/// Maximum time of a repair.
const LIMIT: Duration = Duration::from_secs(45);

/// The losses of a run.
#[derive(Debug, Default)]
pub struct Losses {
    present: Option<Loss>,
    /// The nodes that were readmitted under their present ids, which happens only once an hour.
    readmitted: BTreeSet<usize>,
    /// Selects the next kind of damage.
    turn: usize,
}

#[derive(Clone, Debug)]
struct Loss {
    node: usize,
    stage: Stage,
    begun: Instant,
    polled: Instant,
}

#[derive(Clone, Debug)]
enum Stage {
    Leaving,
    /// With the id of the new node.
    Joining(String),
    Refilling,
    /// It votes, and has yet to apply the log up to here.
    CatchingUp(u64),
}

impl Losses {
    pub fn needs_calm(&self) -> bool {
        self.present.as_ref().is_some_and(|loss| loss.begun.elapsed() >= UNDER_FAULTS)
    }

    pub fn affects(&self, node: usize) -> bool {
        self.present.as_ref().is_some_and(|loss| loss.node == node)
    }
}

impl FaultyCluster {
    /// Returns whether a loss is not repaired yet.
    pub fn has_loss(&self) -> bool {
        self.losses.present.is_some()
    }

    /// Returns whether most nodes are awake, have their data and a sound disk, and reach each other.
    pub(super) fn has_healthy_majority(&self) -> bool {
        let is_healthy = |node: &usize| {
            let Condition { strace, small_disk, .. } = &self.conditions[node - 1];
            let is_whole = strace.is_none() && small_disk.is_none() && !self.losses.affects(*node);
            is_whole && self.cluster.nodes[node - 1].is_awake()
        };
        let healthy = Vec::from_iter((1..=self.nodes()).filter(is_healthy));
        let reached =
            |one| healthy.iter().filter(move |other| self.links().are_connected(one, **other));
        healthy.iter().any(|one| 2 * reached(*one).count() > self.nodes())
    }

    /// Returns whether a node can suffer this kind of loss now.
    pub(super) fn can_lose(&self, kind: &str, node: usize) -> bool {
        let Losses { present, readmitted, .. } = &self.losses;
        let leaves_one_data_node =
            self.nodes() == 3 && node != 3 && self.cluster.nodes[2].is_witness();
        present.is_none()
            && !(kind == MEMBERS && leaves_one_data_node)
            // A new id lets a readmitted node lose its data again.
            && (readmitted.is_empty() || readmitted.contains(&node) == (kind == MEMBERS))
            // Only a node that has opened its log records the end of it when it stops.
            && (kind != DAMAGE || self.number(node, "raft_recovering") == Some(0))
    }

    pub(super) fn lose(&mut self, kind: &str, node: usize) -> Result<()> {
        match kind {
            DISK_LOST => {
                self.kill(&[node])?;
                self.set_disk_aside(node)?;
            }
            DAMAGE => {
                self.stop(node)?;
                self.losses.turn += 1;
                damage::inflict(&self.cluster.data_directory(node), self.losses.turn)?;
            }
            _ => {}
        }
        let stage = if kind == MEMBERS { Stage::Leaving } else { Stage::Refilling };
        self.losses.readmitted.insert(node);
        self.losses.present =
            Some(Loss { node, stage, begun: Instant::now(), polled: Instant::now() });
        Ok(())
    }

    /// Takes the next step of the repair, if a leader allows one.
    pub(super) fn repair(&mut self) -> Result<()> {
        let due =
            self.losses.present.as_ref().filter(|loss| loss.polled.elapsed() >= POLL_INTERVAL);
        let Some(Loss { node, stage, begun, .. }) = due.cloned() else {
            return Ok(());
        };
        ensure!(begun.elapsed() < LIMIT, "node {node} is not back after {LIMIT:?}: {stage:?}");
        let next = match self.status_of_leader().filter(|(_, status)| !status.changing) {
            Some((leader, status)) => self.advance(node, stage, leader, &status)?,
            None => Some(stage),
        };
        self.ends.refilled += u64::from(next.is_none());
        self.losses.present = next.map(|stage| Loss { node, stage, begun, polled: Instant::now() });
        Ok(())
    }

    fn advance(
        &mut self,
        node: usize,
        stage: Stage,
        leader: usize,
        status: &ClusterStatus,
    ) -> Result<Option<Stage>> {
        let (name, version) = (node.to_string(), status.members_version.unwrap_or(0).to_string());
        let row = |name: &str| status.members.iter().find(|member| member.name == name);
        match (&stage, row(&name)) {
            (Stage::Leaving, Some(_)) => self.administer(leader, &["REMOVE", &version, &name]),
            (Stage::Leaving, None) if self.commits(leader) => {
                return self.recreate(node, leader).map(Some);
            }
            (Stage::Joining(id), None) => {
                let peer = self.links().address(leader, node).to_string();
                let address = &self.cluster.nodes[node - 1].address;
                self.administer(leader, &["ADD", &version, id, &name, &peer, address, "votes"]);
            }
            (Stage::Joining(id), Some(member)) if member.id == *id && member.voter => {
                return Ok(Some(Stage::Refilling));
            }
            (Stage::Refilling, _) if self.number(node, "raft_recovering") == Some(0) => {
                let last = row(&status.node).and_then(|leader| leader.last).unwrap_or(0);
                return Ok(Some(Stage::CatchingUp(last)));
            }
            (Stage::CatchingUp(index), Some(member))
                if member.matched >= Some(*index)
                    && self.number(node, "raft_applied_index") >= Some(*index) =>
            {
                return Ok(None);
            }
            _ => {}
        }
        Ok(Some(stage))
    }

    /// Starts a new node in the place of one that was removed.
    fn recreate(&mut self, node: usize, leader: usize) -> Result<Stage> {
        let (directory, data) =
            (tempfile::tempdir_in(&self.directory)?, self.cluster.data_directory(node));
        let (own, leader) = (&self.cluster.nodes[node - 1], &self.cluster.nodes[leader - 1]);
        let mut init = Command::new(&own.program);
        init.arg("init").arg(directory.path()).args(["--join", &leader.address]);
        let output = init.envs(&own.settings).args(["--member", &own.address]).output()?;
        let created = directory.path().join(format!("n{node}"));
        if !output.status.success() || !created.exists() {
            return Ok(Stage::Leaving); // the leader has failed meanwhile, or the removal was undone
        }
        self.kill(&[node])?;
        fs::remove_dir_all(&data)?;
        fs::rename(created, &data)?;
        self.losses.readmitted.remove(&node);
        Ok(Stage::Joining(format!("{:016x}", self.start_new(node)?.0)))
    }

    fn status_of_leader(&mut self) -> Option<(usize, ClusterStatus)> {
        let leader = self.leader()?;
        let json =
            login::dialer().status(&self.cluster.node(leader).address, POLL_INTERVAL).ok()?;
        let status: ClusterStatus = serde_json::from_slice(&json).ok()?;
        (status.role == "leader").then_some((leader, status))
    }

    /// The next status shows the outcome, and the version in the request makes it safe to repeat.
    fn administer(&self, leader: usize, words: &[&str]) {
        if let Some(mut client) = self.client(leader) {
            let _ = client.call(&[&["RAFT.MEMBER"], words].concat());
        }
    }

    /// Returns whether a leader commits a write, and with it the members that it has stated.
    fn commits(&self, leader: usize) -> bool {
        let reply = self.client(leader).and_then(|mut client| client.call(&["DEL", "none"]).ok());
        matches!(reply, Some(Reply::Integer(_)))
    }

    fn client(&self, node: usize) -> Option<Client> {
        let node = Some(&self.cluster.nodes[node - 1]).filter(|node| node.is_awake())?;
        Client::connect(&node.address, POLL_INTERVAL).ok()
    }

    /// Returns a field of a node's `INFO raft`.
    fn number(&self, node: usize, field: &str) -> Option<u64> {
        Info::ask(&mut self.client(node)?, "raft").ok()??.number(field)
    }
}
