//! The demo commands `partition`, `isolate`, `unplug`, `cut`, `slow` and `heal`, which change the
//! links between nodes. Must never stop or signal a node.

use std::time::{Duration, Instant};

use anyhow::bail;
use testbed::links::Cut;

use super::formatting;
use super::parser::Target;
use super::session::Session;

impl Session {
    /// Cuts all links between groups, and restores all links within a group. A node that is in no
    /// group is isolated.
    pub(super) fn partition(&mut self, groups: &[Vec<usize>]) -> anyhow::Result<String> {
        self.require_links()?;
        let group = |node: usize| groups.iter().position(|group| group.contains(&node));
        let apart = |one, other| group(one).is_none() || group(one) != group(other);
        let led = self.cluster.leader().map(|(number, _)| number);
        let start = Instant::now();
        let links: Vec<_> = self.cluster.links.all().collect();
        for (from, to) in links {
            let cut = apart(from, to).then_some(Cut::Silent);
            self.cluster.links.set_cut(from, to, cut);
        }
        let mut shown: Vec<String> = groups.iter().map(|group| format_group(group)).collect();
        let alone = (1..=self.cluster.nodes.len()).filter(|node| group(*node).is_none());
        shown.extend(alone.map(|node| node.to_string()));
        self.describe_cut(&format!("partitioned {}", shown.join(" | ")), led, start)
    }

    /// Cuts all links of a node, and leaves the other links as they are.
    pub(super) fn isolate(&mut self, target: Target, cut: Cut) -> anyhow::Result<String> {
        self.require_links()?;
        let (number, led) = self.resolve(target)?;
        let start = Instant::now();
        for (from, to) in self.links_of(number) {
            self.cluster.links.cut(from, to, cut);
        }
        let done = if cut == Cut::Silent { "isolated" } else { "unplugged" };
        let role = if led == Some(number) { " (leader)" } else { "" };
        self.describe_cut(&format!("{done} node {number}{role}"), led, start)
    }

    /// Cuts one direction of a link.
    pub(super) fn cut(&mut self, from: usize, to: usize) -> String {
        self.cluster.links.cut(from, to, Cut::Silent);
        format!("all messages from node {from} to node {to} are dropped")
    }

    /// Delays all messages to and from a node. A delay of zero ends this.
    pub(super) fn slow(&mut self, target: Target, delay: Duration) -> anyhow::Result<String> {
        self.require_links()?;
        let (number, _) = self.resolve(target)?;
        for (from, to) in self.links_of(number) {
            self.cluster.links.delay(from, to, delay);
        }
        Ok(match delay {
            Duration::ZERO => format!("node {number} is no longer slow"),
            _ => {
                let delay = formatting::duration(delay);
                format!("all traffic of node {number} is delayed by {delay}")
            }
        })
    }

    /// Removes all cuts and delays, and waits until all running nodes are up to date. Does not wait
    /// if they are not a majority.
    pub(super) fn heal(&mut self) -> anyhow::Result<String> {
        let committed = self.cluster.highest_commit_index();
        self.cluster.links.heal();
        if let Some(lack) = self.why_no_leader_is_possible() {
            return Ok(format!("healed all links; {lack}"));
        }
        self.cluster.wait_until_all_follow()?;
        self.cluster.wait_until_applied(committed)?;
        Ok(format!("healed all links; all running nodes have applied entry {committed}"))
    }

    /// Returns `first`, followed by a line that names the majority's leader and says how long there
    /// was none. `led` is the leader before the cut, and `start` is the time of the cut.
    fn describe_cut(
        &mut self,
        first: &str,
        led: Option<usize>,
        start: Instant,
    ) -> anyhow::Result<String> {
        let stays = led.is_some_and(|leader| self.cluster.nodes_with_majority().contains(&leader));
        Ok(format!("{first}\n{}", self.describe_leader_change(start, stays)?))
    }

    fn links_of(&self, number: usize) -> Vec<(usize, usize)> {
        let all = self.cluster.links.all();
        all.filter(|(from, to)| *from == number || *to == number).collect()
    }

    fn require_links(&self) -> anyhow::Result<()> {
        match self.cluster.nodes.len() {
            1 => bail!("a single node has no links; see --nodes"),
            _ => Ok(()),
        }
    }
}

fn format_group(group: &[usize]) -> String {
    let names: Vec<String> = group.iter().map(usize::to_string).collect();
    names.join(",")
}
