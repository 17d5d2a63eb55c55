//! What a change of the members will do: who votes before and after it, and how many failures the
//! cluster survives.

use std::io::{self, IsTerminal, Write};

use client::status::{ClusterStatus, MemberStatus, more_failures};
use console::exit::{self, Failure};

/// A change of the voters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    before: Vec<String>,
    after: Vec<String>,
    /// Voters that the leader does not know to be healthy.
    silent: Vec<String>,
    version: u64,
}

impl Plan {
    /// Plans a change. `edit` changes the names of the voters.
    pub fn new(status: &ClusterStatus, edit: impl FnOnce(&mut Vec<String>)) -> Plan {
        let before = names(status, |member| member.voter);
        let is_silent = |member: &MemberStatus| {
            member.role.as_deref() == Some("silent") || member.replicates != Some(true)
        };
        let silent = names(status, |member| member.voter && is_silent(member));
        let mut after = before.clone();
        edit(&mut after);
        after.sort();
        after.dedup();
        let version = status.members_version.unwrap_or(0);
        Plan { before, after, silent, version }
    }

    /// Whether any node votes after the change.
    pub fn leaves_a_voter(&self) -> bool {
        !self.after.is_empty()
    }

    /// Describes the plan in a few lines.
    pub fn text(&self) -> String {
        let mut text = format!("now:    {}\n", self.half(&self.before));
        if self.before == self.after {
            text.push_str("after:  the same nodes vote\n");
            return text;
        }
        text.push_str("during: needs a majority of both the old and the new voters\n");
        text.push_str(&format!("after:  {}\n", self.half(&self.after)));
        for node in &self.silent {
            text.push_str(&format!("node {node} is silent or behind\n"));
        }
        text
    }

    /// Describes the voters before or after the change.
    fn half(&self, voters: &[String]) -> String {
        let alive = voters.iter().filter(|voter| !self.silent.contains(voter)).count();
        let survives = match more_failures(alive, voters.len()) {
            ..0 => "without a majority: writes wait".to_owned(),
            0 => "survives no failure".to_owned(),
            1 => "survives 1 failure".to_owned(),
            more => format!("survives {more} failures"),
        };
        let verb = if voters.len() == 1 { "votes" } else { "vote" };
        format!("{} {verb}; {survives}", voters.join(", "))
    }

    /// Returns the addresses of the members, those that stay first, and where the leader answered.
    pub fn addresses(&self, status: &ClusterStatus) -> String {
        let stays = |member: &&MemberStatus| self.after.contains(&member.name);
        let (stay, leave): (Vec<_>, Vec<_>) = status.members.iter().partition(stays);
        let addresses = stay.iter().chain(&leave).map(|member| member.address.as_str());
        addresses.chain(status.leader_address.as_deref()).collect::<Vec<_>>().join(",")
    }

    /// Whether the members are as planned.
    pub fn is_done(&self, status: &ClusterStatus) -> bool {
        let is_newer = status.members_version.is_some_and(|version| version > self.version);
        is_newer && !status.changing && names(status, |member| member.voter) == self.after
    }

    /// Whether the leader has given the change up: at least two entries later, the voters are those
    /// before it, and none is to join.
    pub fn was_taken_back(&self, status: &ClusterStatus) -> bool {
        let is_over = status.members_version.is_some_and(|version| version >= self.version + 2);
        let rests = !status.changing && status.members.iter().all(|member| member.change.is_none());
        is_over && rests && names(status, |member| member.voter) == self.before
    }
}

/// Describes who votes now.
pub fn voters(status: &ClusterStatus) -> String {
    let voters = names(status, |member| member.voter);
    let verb = if voters.len() == 1 { "votes" } else { "vote" };
    format!("{} {verb}", voters.join(", "))
}

fn names(status: &ClusterStatus, of: impl Fn(&MemberStatus) -> bool) -> Vec<String> {
    let members = status.members.iter().filter(|member| of(member));
    let mut names: Vec<String> = members.map(|member| member.name.clone()).collect();
    names.sort();
    names
}

/// Asks whether to go on.
///
/// # Errors
/// If there is nobody to ask.
pub fn confirm() -> anyhow::Result<bool> {
    if !io::stdin().is_terminal() {
        let text = "there is no terminal to confirm on: add --yes, or --plan to change nothing";
        return Err(Failure::new(exit::USAGE, text).into());
    }
    print!("continue? [y/N] ");
    io::stdout().flush()?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    Ok(matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"))
}
