//! What a change of the members will do: who votes before and after it, and how many failures the
//! cluster survives.

use std::collections::BTreeSet;

use console::exit::{self, Failure};
use messages::NodeId;
use servers::group::health::verdict::Situation;

use crate::protocol::health::{self, Health};
use crate::protocol::status::{ClusterStatus, MemberStatus};

/// A change of the voters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    before: Vec<String>,
    after: Vec<String>,
    /// Voters that the leader does not know to be healthy.
    silent: Vec<String>,
    version: u64,
    command: Vec<String>,
}

impl Plan {
    /// Plans a subcommand of `RAFT.MEMBER`. `edit` changes the names of the voters.
    pub(crate) fn new(
        status: &ClusterStatus,
        subcommand: &str,
        arguments: &[&str],
        edit: impl FnOnce(&mut Vec<String>),
    ) -> Result<Plan, Failure> {
        let before = names(status, |member| member.voter);
        let silent = names(status, |member| member.voter && is_silent(member));
        let mut after = before.clone();
        edit(&mut after);
        after.sort();
        after.dedup();
        if after.is_empty() {
            return Err(Failure::new(exit::FAILED, "a cluster needs a voter; nothing was changed"));
        }
        let version = status.members_version.unwrap_or(0);
        let head = ["RAFT.MEMBER", subcommand, &version.to_string()];
        let command = head.iter().chain(arguments).map(|word| (*word).to_owned()).collect();
        Ok(Plan { before, after, silent, version, command })
    }

    /// Counts new voters that are silent as failed, for a change that does not wait for them.
    pub(crate) fn doubting_new_voters(mut self, status: &ClusterStatus) -> Plan {
        self.silent.extend(names(status, |it| self.after.contains(&it.name) && is_silent(it)));
        self
    }

    /// Returns the command for the leader.
    pub fn command(&self) -> &[String] {
        &self.command
    }

    /// Describes the plan in a few lines. `status` is the one for which it was made, and `health` is
    /// that leader's verdict, if it gives one.
    pub fn text(&self, status: &ClusterStatus, health: &Health) -> String {
        let half = |voters| self.half(voters, status, health);
        let mut text = format!("now:    {}\n", half(&self.before));
        if self.before == self.after {
            text.push_str("after:  the same nodes vote\n");
            return text;
        }
        text.push_str("during: needs a majority of both the old and the new voters\n");
        text.push_str(&format!("after:  {}\n", half(&self.after)));
        for node in &self.silent {
            text.push_str(&format!("node {node} is silent or behind\n"));
        }
        text.extend(health.link_problems().map(|line| line + "\n"));
        text
    }

    /// Describes the voters before or after the change.
    fn half(&self, voters: &[String], status: &ClusterStatus, health: &Health) -> String {
        // A node that is not a member yet has no row, and gets a number after the last one.
        let id = |(place, name): (usize, &String)| {
            let row = health::nodes(status, |row| row.name == *name).pop();
            row.unwrap_or(NodeId((status.members.len() + place) as u64))
        };
        let ids = voters.iter().enumerate().map(id);
        let mut situation =
            health::situation(status, &health.broken_links).with_voters(ids.clone().collect());
        let answering = ids.zip(voters).filter(|(_, name)| !self.silent.contains(name));
        situation.healthy = answering.map(|(id, _)| id).collect();
        let survives = match situation.verdict().survives {
            0 if !situation.can_commit_without(&[]) => "cannot elect a leader".to_owned(),
            ..0 => "without a majority: writes wait".to_owned(),
            0 => "survives no failure".to_owned(),
            1 => "survives 1 failure".to_owned(),
            more => format!("survives {more} failures"),
        };
        let verb = if voters.len() == 1 { "votes" } else { "vote" };
        format!("{} {verb}; {survives}", voters.join(", "))
    }

    /// Returns the addresses of the members, those that stay first, and where the leader answered.
    pub fn addresses(&self, status: &ClusterStatus) -> Vec<String> {
        let stays = |member: &&MemberStatus| self.after.contains(&member.name);
        let (stay, leave): (Vec<_>, Vec<_>) = status.members.iter().partition(stays);
        let addresses = stay.iter().chain(&leave).map(|member| member.address.as_str());
        let addresses = addresses.filter(|address| !address.is_empty());
        addresses.chain(status.leader_address.as_deref()).map(str::to_owned).collect()
    }

    /// Whether the members are as planned. Fails if the leader has rolled the change back.
    pub fn is_done(&self, status: &ClusterStatus) -> Result<bool, Failure> {
        let is_newer = status.members_version.is_some_and(|version| version > self.version);
        // Other nodes may have joined meanwhile.
        let voters = names(status, |member| member.voter);
        let has_moved = |node| {
            let votes = self.after.contains(node);
            self.before.contains(node) == votes || voters.contains(node) == votes
        };
        let is_done =
            is_newer && !status.changing && self.before.iter().chain(&self.after).all(has_moved);
        if !is_done && self.was_rolled_back(status) {
            let text = "most of the new voters did not answer, so the change was rolled back";
            return Err(Failure::new(exit::UNAVAILABLE, text));
        }
        Ok(is_done)
    }

    /// Returns how the change would lower the number of failures that the cluster survives, if it would.
    pub(crate) fn weakening(&self, status: &ClusterStatus) -> Option<String> {
        let (situation, voters) = self.situation_and_voters(status);
        let weakening = situation.weakening(&voters)?;
        Some(health::describe_weakening(&weakening, |node| name_of(status, node)))
    }

    /// Returns why the member that is to become a voter stays a learner, although it has caught up.
    pub fn promotion_problem(&self, status: &ClusterStatus) -> Option<String> {
        let new = self.new_voter(status).filter(|it| !is_silent(it) && !status.changing)?;
        let why = status.health.as_ref()?.waiting_learners.get(&new.name)?;
        Some(format!(
            "{}. It stays a learner, and is promoted when that changes. If a node is lost, use \
             `raft member replace`",
            health::promotion_problem(&new.name, why)
        ))
    }

    /// Returns the situation that a leader's status describes, and the future voters in it.
    fn situation_and_voters(&self, status: &ClusterStatus) -> (Situation, BTreeSet<NodeId>) {
        let broken_links = status.health.as_ref().map_or(&[][..], |it| &it.broken_links);
        let stays = |row: &MemberStatus| match self.before.contains(&row.name) {
            true => self.after.contains(&row.name),
            // Other nodes may have joined meanwhile.
            false => row.voter || self.after.contains(&row.name),
        };
        (
            health::situation(status, broken_links),
            health::nodes(status, stays).into_iter().collect(),
        )
    }

    /// Returns the member that is to become a voter, if there is one.
    pub fn new_voter<'a>(&self, status: &'a ClusterStatus) -> Option<&'a MemberStatus> {
        status.members.iter().find(|member| !member.voter && self.after.contains(&member.name))
    }

    /// Whether the leader has given the change up: at least two entries later, the voters are those
    /// before it, and none is to join.
    fn was_rolled_back(&self, status: &ClusterStatus) -> bool {
        let is_over = status.members_version.is_some_and(|version| version >= self.version + 2);
        let rests = !status.changing && status.members.iter().all(|member| member.change.is_none());
        is_over && rests && names(status, |member| member.voter) == self.before
    }
}

/// Describes who votes now.
pub fn describe_voters(status: &ClusterStatus) -> String {
    let voters = names(status, |member| member.voter);
    let verb = if voters.len() == 1 { "votes" } else { "vote" };
    format!("{} {verb}", voters.join(", "))
}

/// Returns the name of a member in a [situation](health::situation).
fn name_of(status: &ClusterStatus, NodeId(row): NodeId) -> String {
    status.members[row as usize].name.clone()
}

fn is_silent(member: &MemberStatus) -> bool {
    member.role.as_deref() == Some("silent") || member.replicates != Some(true)
}

fn names(status: &ClusterStatus, of: impl Fn(&MemberStatus) -> bool) -> Vec<String> {
    let members = status.members.iter().filter(|member| of(member));
    let mut names: Vec<String> = members.map(|member| member.name.clone()).collect();
    names.sort();
    names
}
