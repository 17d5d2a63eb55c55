//! `raft member`: shows the members of a cluster, and changes them. Each change is planned, shown,
//! ordered, and watched until it has ended. Must never order anything that was not shown.

mod moving;
mod plan;
mod watch;

use client::cluster::Cluster;
use client::status::{self, ClusterStatus, MemberStatus};
use comfy_table::{Table, presets};
use config::Address;
use console::exit::{self, Failure};
use console::{print, text};
use messages::Level;

use self::moving::Move;
use self::plan::Plan;
use super::{leading, protection};
use crate::options::{Change, Member, MemberList};

/// Runs the subcommand.
pub fn member(options: Member) -> anyhow::Result<()> {
    match options {
        Member::List(options) => list(&options),
        Member::Add(options) => add(&options.change, &options.node, None, !options.learner),
        Member::Replace(options) => add(&options.change, &options.new, Some(&options.old), true),
        Member::Promote(options) => {
            let status = begin(&options.change)?;
            let node = named(&status, &options.node)?.name.clone();
            let plan = plan(&status, |voters| voters.push(node.clone()))?;
            let order = ["RAFT.MEMBER", "PROMOTE", &version(&status), &node];
            carry_out(&options.change, &status, &plan, &order)
        }
        Member::Move(options) => {
            let mut to = Move::read(&options)?;
            let status = begin(&options.change)?;
            to.node.clone_from(&named(&status, &options.node)?.name);
            let plan = plan(&status, |_| {})?;
            print::line(to.check(&status)?)?;
            let (client, peer) = (to.client.to_string(), to.peer.to_string());
            let order = ["RAFT.MEMBER", "MOVE", &version(&status), &to.node, &peer, &client];
            carry_out(&options.change, &status, &plan, &order)
        }
        Member::Remove(options) => {
            let status = begin(&options.change)?;
            let names =
                options.nodes.iter().map(|node| named(&status, node).map(|it| it.name.clone()));
            let nodes = names.collect::<Result<Vec<_>, _>>()?;
            let plan = plan(&status, |voters| voters.retain(|voter| !nodes.contains(voter)))?;
            let version = version(&status);
            let mut order = vec!["RAFT.MEMBER", "REMOVE", &version];
            order.extend(nodes.iter().map(String::as_str));
            carry_out(&options.change, &status, &plan, &order)
        }
    }
}

fn list(options: &MemberList) -> anyhow::Result<()> {
    let status = leading::status(&mut Cluster::new(options.at.as_deref())?)?;
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    table.set_header(["node", "clients at", "nodes at", "part", "entries"]);
    for member in &status.members {
        table.add_row([
            member.name.clone(),
            member.address.clone(),
            member.peer.clone().unwrap_or_default(),
            part(member).to_owned(),
            member.matched.map_or_else(|| "-".to_owned(), |matched| matched.to_string()),
        ]);
    }
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    table.lines().try_for_each(|line| print::line(line.trim_end()))?;
    Ok(())
}

/// Returns what a member does in its cluster.
fn part(member: &MemberStatus) -> &'static str {
    match (member.voter, member.change.as_deref()) {
        (true, Some("leaves")) => "votes, and leaves",
        (true, _) => "votes",
        (false, Some("joins")) => "learns, and will vote",
        (false, _) => "learns",
    }
}

/// Returns the member with this name, or else the only one at this host or address.
pub fn named<'a>(status: &'a ClusterStatus, name: &str) -> Result<&'a MemberStatus, Failure> {
    let is_there = |member: &&MemberStatus| {
        Address::read(&member.address).is_ok_and(|own| {
            Address::read_at(name, own.port()).is_ok_and(|given| given.is_same(&own))
        })
    };
    let mut there = status.members.iter().filter(is_there);
    let only_there = there.next().filter(|_| there.next().is_none());
    status.members.iter().find(|member| member.name == name).or(only_there).ok_or_else(|| {
        Failure::new(exit::FAILED, format!("there is no member called {}", text::plain(name)))
    })
}

/// Asks a cluster to add the node at the address `own`, unless that is a member.
pub fn join(cluster: String, own: &str) -> anyhow::Result<()> {
    let change = &Change { at: Some(cluster), plan: false, yes: true };
    let (new, status) = (Newcomer::ask(change, own)?, begin(change)?);
    if !status.members.iter().any(|member| member.id == new.member.id) {
        leading::call(&status, &new.order(&status, true, None)?)?;
    }
    Ok(())
}

/// A node that is to be added.
struct Newcomer {
    address: String,
    cluster: String,
    member: MemberStatus,
}

impl Newcomer {
    fn ask(change: &Change, address: &str) -> Result<Newcomer, Failure> {
        let mut node = Cluster::new(Some(address))?;
        let status = status::ask(&mut node)?;
        let (address, cluster) = (node.address().to_owned(), status.cluster);
        let is_own = |member: &MemberStatus| member.name == status.node;
        let present = || leading::status(&mut Cluster::new(change.at.as_deref())?);
        let text = match status.members.into_iter().find(is_own) {
            Some(member) if member.peer.is_some() => {
                return Ok(Newcomer { address, cluster, member });
            }
            Some(_) => format!("the node at {address} runs an older version; start this one there"),
            // On its way through the log, a new member passes the members before it.
            None if present()?.members.iter().any(is_own) => {
                format!("the node at {address} is being added or removed; see `raft member list`")
            }
            None => format!(
                "the node at {address} runs on the directory of a node that was removed: stop \
                 it, and start it with an empty data directory. If `raft init` created it, \
                 delete its file and directory, and use `raft init --join`"
            ),
        };
        Err(Failure::new(exit::FAILED, text))
    }

    /// Returns the words of the order to add the node, perhaps in the place of another.
    fn order(
        &self,
        status: &ClusterStatus,
        votes: bool,
        old: Option<&str>,
    ) -> Result<Vec<String>, Failure> {
        if self.cluster != status.cluster {
            let text = format!(
                "the node at {} belongs to cluster {}, not to {}; see \"Add a node\" in \
                 docs/members.md",
                self.address,
                text::plain(&self.cluster),
                status.cluster
            );
            return Err(Failure::new(exit::FAILED, text));
        }
        let MemberStatus { id, name, address, peer, .. } = &self.member;
        let (version, how) = (version(status), if votes { "votes" } else { "learns" });
        let peer = peer.as_deref().unwrap_or_default();
        let words = ["RAFT.MEMBER", "ADD", &version, id, name, peer, address, how];
        Ok(words.into_iter().chain(old).map(str::to_owned).collect())
    }
}

/// Adds the node at this address, perhaps in the place of another.
fn add(change: &Change, address: &str, old: Option<&str>, votes: bool) -> anyhow::Result<()> {
    let new = Newcomer::ask(change, address)?;
    let status = begin(change)?;
    let old = old.map(|old| named(&status, old)).transpose()?.map(|member| &*member.name);
    let plan = plan(&status, |voters| {
        voters.retain(|voter| Some(voter.as_str()) != old);
        voters.extend(votes.then(|| new.member.name.clone()));
    })?;
    for open in protection::open_members(&status, Some((&new.member.name, &new.address))) {
        print::line(text::plain(&format!("node {} says: {}", open.node, open.text)))?;
    }
    carry_out(change, &status, &plan, &new.order(&status, votes, old)?)
}

/// Asks the leader for the members.
fn begin(change: &Change) -> Result<ClusterStatus, Failure> {
    let status = leading::status(&mut Cluster::new(change.at.as_deref())?)?;
    if status.level.is_none_or(|level| level < Level::NINTH.0) {
        let text =
            "the cluster's level is too low: run this version on all nodes, then `raft upgrade`";
        return Err(Failure::new(exit::FAILED, text));
    }
    Ok(status)
}

/// Plans a change of the voters.
fn plan(status: &ClusterStatus, edit: impl FnOnce(&mut Vec<String>)) -> Result<Plan, Failure> {
    let plan = Plan::new(status, edit);
    if !plan.leaves_a_voter() {
        return Err(Failure::new(exit::FAILED, "a cluster needs a voter; nothing was changed"));
    }
    Ok(plan)
}

fn version(status: &ClusterStatus) -> String {
    status.members_version.unwrap_or(0).to_string()
}

/// Shows the plan, gives the order, and waits until the members are as planned.
fn carry_out(
    change: &Change,
    status: &ClusterStatus,
    plan: &Plan,
    order: &[impl AsRef<[u8]>],
) -> anyhow::Result<()> {
    print::text(plan.text())?;
    if change.plan || !(change.yes || plan::confirm()?) {
        return Ok(print::line("nothing was changed")?);
    }
    leading::call(status, order)?;
    watch::until_it_ends(status, plan)
}
