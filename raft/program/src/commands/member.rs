//! `raft member`: shows the members of a cluster, and changes them. Each change is planned, shown,
//! ordered, and watched until it has ended. Must never order anything that was not shown.

mod progress;
mod relocation;

use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};
use std::{mem, thread};

use admin::client::members::{Newcomer, Plan, named};
use client::cluster::Cluster;
use client::login;
use client::status::{self, ClusterStatus, MemberStatus};
use comfy_table::{Table, presets};
use console::exit::{self, Failure};
use console::{print, text};
use messages::NodeKind;

use self::relocation::Move;
use crate::node::protection;
use crate::options::{Change, Member, MemberList};

/// Long enough for an election, or for a busy voter to count as healthy again.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Runs the subcommand.
pub fn member(options: Member) -> anyhow::Result<()> {
    match options {
        Member::List(options) => list(&options),
        Member::Add(options) => {
            let may_be_open = options.allow_less_protection;
            add(&options.change, &options.node, None, !options.learner, may_be_open)
        }
        Member::Replace(options) => {
            let may_be_open = options.allow_less_protection;
            add(&options.change, &options.new, Some(&options.old), true, may_be_open)
        }
        Member::Promote(options) => {
            let status = begin(&options.change)?;
            carry_out(&options.change, &status, &Plan::promote(&status, &options.node)?)
        }
        Member::Move(options) => {
            let mut to = Move::read(&options)?;
            let status = begin(&options.change)?;
            to.node.clone_from(&named(&status, &options.node)?.name);
            let plan = Plan::relocate(&status, &to.node, &to.peer, &to.client)?;
            print::line(to.check_addresses(&status)?)?;
            carry_out(&options.change, &status, &plan)
        }
        Member::Remove(options) => {
            let status = begin(&options.change)?;
            carry_out(&options.change, &status, &Plan::remove(&status, &options.nodes)?)
        }
    }
}

fn list(options: &MemberList) -> anyhow::Result<()> {
    let status = status::ask_leader(&mut Cluster::new(options.at.as_deref())?)?;
    let kinds = status.kinds();
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    table.set_header(["node", "clients at", "nodes at", "part", "entries"]);
    for member in &status.members {
        table.add_row([
            member.name.clone(),
            member.address.clone(),
            member.peer.clone().unwrap_or_default(),
            part(member, kinds.get(&member.name).copied().unwrap_or_default()),
            member.matched.map_or_else(|| "-".to_owned(), |matched| matched.to_string()),
        ]);
    }
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    table.lines().try_for_each(|line| print::line(line.trim_end()))?;
    let mut problems = status.health.iter().flat_map(|health| health.promotion_problems());
    problems.try_for_each(|line| print::line(text::plain(&line)))?;
    Ok(())
}

/// Returns what a member does in its cluster.
fn part(member: &MemberStatus, kind: NodeKind) -> String {
    let part = match (member.voter, member.change.as_deref()) {
        (true, Some("leaves")) => "votes, and leaves",
        (true, _) => "votes",
        (false, Some("joins")) => "learns, and will vote",
        (false, _) => "learns",
    };
    match kind {
        NodeKind::Data => part.to_owned(),
        NodeKind::Witness => format!("{part} (witness)"),
        NodeKind::Standby => "stands by".to_owned(),
    }
}

/// Adds the node at this address, perhaps in the place of another.
fn add(
    change: &Change,
    address: &str,
    old: Option<&str>,
    votes: bool,
    may_be_open: bool,
) -> anyhow::Result<()> {
    let mut node = Cluster::new(Some(address))?;
    let own = status::ask(&mut node).map_err(|failure| {
        if !login::is_about_password(&failure.to_string()) {
            return failure;
        }
        let advice =
            "A new node has no ACL users yet, so log in with the secret or its client.password";
        Failure::new(failure.code(), format!("{failure}. {advice}"))
    })?;
    let new = Newcomer::new(own, node.address(), || begin(change))?;
    let status = begin(change)?;
    let plan = Plan::add(&status, &new, votes, old)?;
    let lacked = protection::lacked_by(&new.address, &status).join(", nor ");
    if !lacked.is_empty() && !may_be_open {
        let text = format!(
            "the new node does not require {lacked}, as all members do, and would open the cluster. \
             Set that and restart the node, or pass --allow-less-protection"
        );
        return Err(Failure::new(exit::CONFIGURATION, text).into());
    }
    for open in protection::open_members(&status, Some((&new.member.name, &new.address))) {
        print::line(text::plain(&format!("node {} says: {}", open.node, open.text)))?;
    }
    carry_out(change, &status, &plan)
}

/// Asks the leader for the members.
pub(super) fn begin(change: &Change) -> Result<ClusterStatus, Failure> {
    status::ask_leader(&mut Cluster::new(change.at.as_deref())?)
}

/// Shows the plan, submits the admin request, and waits until the members are as planned.
pub(super) fn carry_out(
    change: &Change,
    status: &ClusterStatus,
    plan: &Plan,
) -> anyhow::Result<()> {
    // Without a verdict, the plan assumes that all links work. The leader checks the change again.
    print::text(plan.text(status, &status.health.clone().unwrap_or_default()))?;
    if !is_confirmed(change)? {
        return Ok(());
    }
    administer(change, status, plan)?;
    progress::until_it_ends(status, plan)
}

/// Submits the admin request, and repeats it while it is refused for a transient reason. It names
/// the version of the members that was shown, so no leader applies it to any other.
fn administer(change: &Change, shown: &ClusterStatus, plan: &Plan) -> anyhow::Result<()> {
    let (begun, mut leader, mut is_waiting) = (Instant::now(), shown.clone(), false);
    while let Err(refusal) = login::dialer().administer(&leader, plan.command()) {
        let is_outdated = leader.members_version > shown.members_version;
        if refusal.code() != exit::UNAVAILABLE || is_outdated || begun.elapsed() >= RETRY_TIMEOUT {
            return Err(refusal.into());
        }
        if !mem::replace(&mut is_waiting, true) {
            print::line(format!("retrying for up to {} s: {refusal}", RETRY_TIMEOUT.as_secs()))?;
        }
        thread::sleep(RETRY_INTERVAL);
        leader = begin(change).ok().filter(|now| now.cluster == shown.cluster).unwrap_or(leader);
    }
    Ok(())
}

/// Returns whether what was shown is to be done, and says so if it is not.
pub(super) fn is_confirmed(change: &Change) -> anyhow::Result<bool> {
    let is_confirmed = !change.plan && (change.yes || confirm()?);
    if !is_confirmed {
        print::line("nothing was changed")?;
    }
    Ok(is_confirmed)
}

/// Asks whether to go on.
///
/// # Errors
/// If there is nobody to ask.
pub(super) fn confirm() -> anyhow::Result<bool> {
    if !io::stdin().is_terminal() {
        let text = "there is no terminal to ask for confirmation: add --yes to proceed, or --plan \
             to only show the plan";
        return Err(Failure::new(exit::USAGE, text).into());
    }
    print!("continue? [y/N] ");
    io::stdout().flush()?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    Ok(matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"))
}
