//! `raft member`: shows and changes the members of a cluster. Each change is planned, shown,
//! submitted, and watched until it is complete. Must never submit a change that was not shown.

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

use self::relocation::Relocation;
use crate::node::protection;
use crate::options::{Change, Member, MemberList};

/// How long to retry a refused change: long enough for an election, or for a busy voter to count as
/// healthy again.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Runs the subcommand.
pub fn member(options: Member) -> anyhow::Result<()> {
    match options {
        Member::List(options) => list(&options),
        Member::Add(options) => {
            let allow_less_protection = options.allow_less_protection;
            add(&options.change, &options.node, None, !options.learner, allow_less_protection)
        }
        Member::Replace(options) => {
            let allow_less_protection = options.allow_less_protection;
            add(&options.change, &options.new, Some(&options.old), true, allow_less_protection)
        }
        Member::Promote(options) => {
            let status = leader_status(&options.change)?;
            carry_out(&options.change, &status, &Plan::promote(&status, &options.node)?)
        }
        Member::Move(options) => {
            let mut to = Relocation::read(&options)?;
            let status = leader_status(&options.change)?;
            to.node.clone_from(&named(&status, &options.node)?.name);
            let plan = Plan::relocate(&status, &to.node, &to.peer, &to.client)?;
            print::line(to.check_addresses(&status)?)?;
            carry_out(&options.change, &status, &plan)
        }
        Member::Remove(options) => {
            let status = leader_status(&options.change)?;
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
            describe_role(member, kinds.get(&member.name).copied().unwrap_or_default()),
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

/// Describes a member's role for the member list.
fn describe_role(member: &MemberStatus, kind: NodeKind) -> String {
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

/// Adds the node at `address`, replacing the member `old` if one is given.
fn add(
    change: &Change,
    address: &str,
    old: Option<&str>,
    votes: bool,
    allow_less_protection: bool,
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
    let new = Newcomer::new(own, node.address(), || leader_status(change))?;
    let status = leader_status(change)?;
    let plan = Plan::add(&status, &new, votes, old)?;
    let lacked = protection::missing_at(&new.address, &status).join(", nor ");
    if !lacked.is_empty() && !allow_less_protection {
        let text = format!(
            "the new node does not require {lacked}, as all members do, and would open the cluster. \
             Set that and restart the node, or pass --allow-less-protection"
        );
        return Err(Failure::new(exit::CONFIGURATION, text).into());
    }
    for open in protection::unprotected_members(&status, Some((&new.member.name, &new.address))) {
        print::line(text::plain(&format!("node {} says: {}", open.node, open.text)))?;
    }
    carry_out(change, &status, &plan)
}

/// Returns the leader's status, which lists the members.
pub(super) fn leader_status(change: &Change) -> Result<ClusterStatus, Failure> {
    status::ask_leader(&mut Cluster::new(change.at.as_deref())?)
}

/// Shows the plan, submits the admin request, and waits until the members are as planned.
pub(super) fn carry_out(
    change: &Change,
    status: &ClusterStatus,
    plan: &Plan,
) -> anyhow::Result<()> {
    // Without a health report, the plan assumes that all links work. The leader checks the change
    // again.
    print::text(plan.text(status, &status.health.clone().unwrap_or_default()))?;
    if !is_confirmed(change)? {
        return Ok(());
    }
    administer(change, status, plan)?;
    progress::wait_until_done(status, plan)
}

/// Submits the admin request, and retries it while it is refused for a transient reason. The
/// request names the membership version that was shown, so no leader applies it to a different
/// membership.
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
        leader =
            leader_status(change).ok().filter(|now| now.cluster == shown.cluster).unwrap_or(leader);
    }
    Ok(())
}

/// Returns whether to carry out the plan, asking the user if necessary. Prints a message if not.
pub(super) fn is_confirmed(change: &Change) -> anyhow::Result<bool> {
    let is_confirmed = !change.plan && (change.yes || confirm()?);
    if !is_confirmed {
        print::line("nothing was changed")?;
    }
    Ok(is_confirmed)
}

/// Asks the user for confirmation on the terminal.
///
/// # Errors
/// Fails if stdin is not a terminal.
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
