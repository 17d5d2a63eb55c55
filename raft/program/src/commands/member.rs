//! `raft member`: shows the members of a cluster, and changes them. Each change is planned, shown,
//! ordered, and watched until it has ended. Must never order anything that was not shown.

mod plan;
mod watch;

use std::thread;
use std::time::Duration;

use client::cluster::Cluster;
use client::status::{self, ClusterStatus, MemberStatus};
use comfy_table::{Table, presets};
use config::Address;
use config::create::PEER_PORT_OFFSET;
use console::exit::{self, Failure};
use console::{print, text};
use messages::Level;

use self::plan::Plan;
use super::leading;
use crate::options::{self, Change, Member, MemberList, MemberMove};

/// Interval at which a node asks to be added.
const ASK_AGAIN: Duration = Duration::from_millis(500);

/// Runs the subcommand.
pub fn member(options: Member) -> anyhow::Result<()> {
    match options {
        Member::List(options) => list(&options),
        Member::Add(options) => add(&options.change, &options.node, None, !options.learner),
        Member::Replace(options) => add(&options.change, &options.new, Some(&options.old), true),
        Member::Promote(options) => {
            let node = options.node;
            let (status, plan) = begin(&options.change, |voters| voters.push(node.clone()))?;
            let order = ["RAFT.MEMBER", "PROMOTE", &version(&status), &node];
            carry_out(&options.change, &status, &plan, &order)
        }
        Member::Move(options) => {
            let (client, peer) = addresses(&options)?;
            let (status, plan) = begin(&options.change, |_| {})?;
            let order = ["RAFT.MEMBER", "MOVE", &version(&status), &options.node, &peer, &client];
            carry_out(&options.change, &status, &plan, &order)
        }
        Member::Remove(options) => {
            let nodes = options.nodes;
            let stays = |voter: &String| !nodes.contains(voter);
            let (status, plan) = begin(&options.change, |voters| voters.retain(stays))?;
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

/// Returns the new addresses of a member, for clients and for the other nodes.
fn addresses(options: &MemberMove) -> Result<(String, String), Failure> {
    let wrong = |why: String| Failure::new(exit::USAGE, why);
    let client = Address::read(&options.client).map_err(wrong)?;
    let peer = match &options.peer {
        Some(peer) => Address::read(peer).map_err(wrong)?,
        None => {
            let port = options::client_port(&client.port().to_string()).map_err(wrong)?;
            client.with_port(port + PEER_PORT_OFFSET)
        }
    };
    Ok((client.to_string(), peer.to_string()))
}

/// Has the node at this address added to a cluster, as soon as the leader does that, unless it is a
/// member.
pub fn join(cluster: &str, own: &str) {
    let change = Change { at: Some(cluster.to_owned()), plan: false, yes: true };
    let mut told = String::new();
    while let Err(error) = ask_to_join(&change, own) {
        if error.to_string() != told {
            told = error.to_string();
            log::warn!("not a member yet, and asks again: {told}");
        }
        thread::sleep(ASK_AGAIN);
    }
}

fn ask_to_join(change: &Change, own: &str) -> anyhow::Result<()> {
    let (new, (status, _)) = (Newcomer::ask(own)?, begin(change, |_| {})?);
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
    fn ask(address: &str) -> Result<Newcomer, Failure> {
        let status = status::ask(&mut Cluster::new(Some(address))?)?;
        let (address, cluster) = (address.to_owned(), status.cluster);
        let own = status.members.into_iter().find(|member| member.name == status.node);
        match own.filter(|member| member.peer.is_some()) {
            Some(member) => Ok(Newcomer { address, cluster, member }),
            None => {
                let text = format!(
                    "the node at {address} does not know who it is: is it of this version?"
                );
                Err(Failure::new(exit::FAILED, text))
            }
        }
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
                "the node at {} is of cluster {}, not of {}; create one with `raft init --join`",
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
    let new = Newcomer::ask(address)?;
    let (status, plan) = begin(change, |voters| {
        voters.retain(|voter| Some(voter.as_str()) != old);
        voters.extend(votes.then(|| new.member.name.clone()));
    })?;
    carry_out(change, &status, &plan, &new.order(&status, votes, old)?)
}

/// Asks the leader for the members, and plans a change of the voters.
fn begin(
    change: &Change,
    edit: impl FnOnce(&mut Vec<String>),
) -> Result<(ClusterStatus, Plan), Failure> {
    let status = leading::status(&mut Cluster::new(change.at.as_deref())?)?;
    if status.level.is_none_or(|level| level < Level::NINTH.0) {
        let text =
            "the cluster's level is too low: run this version on all nodes, then `raft upgrade`";
        return Err(Failure::new(exit::FAILED, text));
    }
    let plan = Plan::new(&status, edit);
    if !plan.leaves_a_voter() {
        return Err(Failure::new(exit::FAILED, "a cluster needs a voter; nothing was changed"));
    }
    Ok((status, plan))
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
