//! Presents the verdict on the cluster's health: the last lines of `raft status`, the headline of
//! the live page, and the answer to `raft status --can-stop`.

use std::thread;
use std::time::{Duration, Instant};

use admin::client::members::named;
use admin::protocol::health::{Health, Obstacle, list};
use client::status::{ClusterStatus, MemberStatus};
use console::exit::{self, Failure};
use console::{print, text};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::diagnosis::summary::level_problem;

/// Interval between status requests while waiting until the leader has heard from all healthy
/// voters again.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum time to wait until the leader has heard from all healthy voters again.
const FRESH_VIEW_TIMEOUT: Duration = Duration::from_secs(30);

/// A cluster's status, and the verdict if its leader has answered.
type View = (ClusterStatus, Option<Health>);

/// Returns the lines that explain a degraded or uncertain verdict. A healthy cluster has none.
pub fn details(status: &ClusterStatus, health: &Health) -> Vec<String> {
    let mut lines = Vec::from_iter(health.link_problems());
    let voters = || status.members.iter().filter(|member| member.voter);
    let is_degraded =
        !lines.is_empty() || status.members.iter().any(|it| it.replicates == Some(false));
    if is_degraded && health.writes {
        let copies = if health.copies == 1 { "copy" } else { "copies" };
        let mut line = format!("new writes are stored in {} {copies}", health.copies);
        let essential = voters().map(|it| &it.name).filter(|it| !health.dispensable.contains(it));
        let essential = Vec::from_iter(essential);
        if !essential.is_empty() {
            line += &format!(", and {} must keep running", list(&essential));
        }
        lines.push(line);
    }
    lines.extend(health.promotion_problems());
    lines.extend(health.caveat());
    lines.iter().map(|line| text::plain(line)).collect()
}

/// Returns the leader and the verdict in one line. `health` is `None` if no leader has answered.
pub fn summary(term: u64, leader: Option<&str>, health: Option<&Health>) -> String {
    let Some(leader) = leader else { return format!("term {term}, {}", Obstacle::NoLeader.text()) };
    let verdict = health.map_or_else(
        || "only the leader knows how many failures the cluster survives".to_owned(),
        |health| text::plain(&health.summary()),
    );
    format!("term {term}, leader {leader}; {verdict}")
}

/// Returns the summary, the details and a severity for the live page, which colours them by
/// severity.
pub fn for_page(status: &ClusterStatus, health: Option<&Health>) -> Value {
    let details = health.map(|health| details(status, health)).unwrap_or_default();
    page_verdict(status.term, status.leader.as_deref(), health, &details)
}

/// Like [`for_page`], from one node's frame or step. It serves for the time before the page was
/// started.
pub fn for_record(item: &Value) -> Value {
    let (stand, health) = (&item["stand"], Health::deserialize(&item["health"]).ok());
    let details = Vec::from_iter(health.iter().flat_map(Health::link_problems));
    let term = stand["term"].as_u64().unwrap_or_default();
    page_verdict(term, stand["leader"].as_str(), health.as_ref(), &details)
}

fn page_verdict(
    term: u64,
    leader: Option<&str>,
    health: Option<&Health>,
    details: &[String],
) -> Value {
    let severity = match health {
        None if leader.is_some() => "unknown",
        None | Some(Health { writes: false, .. }) => "unavailable",
        Some(health) if health.survives > 0 && details.is_empty() => "healthy",
        Some(_) => "degraded",
    };
    json!({ "severity": severity, "summary": summary(term, leader, health), "details": details })
}

/// Checks that a node can be stopped without making the cluster unavailable, and prints the result.
///
/// # Errors
/// Fails if the node must keep running, or if no leader has answered.
pub fn check_stop(node: &str, ask: impl FnMut() -> Result<View, Failure>) -> anyhow::Result<()> {
    let ((status, health), committed) = fresh_view(ask)?;
    let member = named(&status, node)?;
    let name = text::plain(&member.name);
    let refuse = |why: &str| {
        let text = format!("node {name} must keep running: {why}; see `raft status`");
        Err(Failure::new(exit::UNAVAILABLE, text).into())
    };
    let Some(health) = health else { return refuse("no leader answers") };
    // A node that neither the leader nor this command can reach is always safe to stop.
    let is_silent = member.role.as_deref() == Some("silent");
    if !is_silent && let Some(problem) = level_problem(&status) {
        return refuse(&format!("{problem}, so run `raft upgrade` first"));
    }
    if !is_silent
        && let Some(other) =
            voters_still_applying(&status, committed).find(|it| it.name != member.name)
    {
        return refuse(&format!("node {} is still applying its log", text::plain(&other.name)));
    }
    if health.dispensable.contains(&member.name) || is_silent {
        health.caveat().iter().try_for_each(|line| print::line(text::plain(line)))?;
        return Ok(print::line(format_args!("node {name} can be stopped"))?);
    }
    match health.link_problems().next() {
        Some(problem) => refuse(&text::plain(&problem)),
        None if status.troubles.iter().any(|it| it.kind == "access-settings") => {
            refuse("the other healthy voters that admit the cluster's clients are not a majority")
        }
        None => refuse("the other healthy voters are not a majority"),
    }
}

/// Returns a view in which the leader has heard from every healthy voter since this call began. A
/// node that the caller has just stopped would otherwise count as healthy for about another
/// election timeout. Also returns the initial commit index, and gives the voters time to apply it.
fn fresh_view(mut ask: impl FnMut() -> Result<View, Failure>) -> Result<(View, u64), Failure> {
    let (began, (first, _)) = (Instant::now(), ask()?);
    let committed = first.members.iter().filter_map(|it| it.commit).max().unwrap_or(0);
    let is_unheard = |row: &MemberStatus| {
        let is_unchanged = |old: &MemberStatus| old.name == row.name && old.frames == row.frames;
        row.frames.is_some() && first.members.iter().any(is_unchanged)
    };
    loop {
        thread::sleep(POLL_INTERVAL);
        let (status, health) = ask()?;
        let is_fresh = !healthy_voters(&status).any(is_unheard)
            && voters_still_applying(&status, committed).next().is_none();
        if is_fresh || began.elapsed() >= FRESH_VIEW_TIMEOUT {
            return Ok(((status, health), committed));
        }
    }
}

fn healthy_voters(status: &ClusterStatus) -> impl Iterator<Item = &MemberStatus> {
    status.members.iter().filter(|it| it.voter && it.replicates == Some(true))
}

/// Returns the healthy voters that have not applied `index` yet. After a restart that can take
/// minutes, and such a node cannot serve clients if it becomes the leader.
fn voters_still_applying(
    status: &ClusterStatus,
    index: u64,
) -> impl Iterator<Item = &MemberStatus> {
    healthy_voters(status).filter(move |it| it.applied.is_some_and(|applied| applied < index))
}
