//! Turns evidence into sentences. A pure function: it must never ask a node or read a clock.

use admin::protocol::health::Health;
use client::status::{MemberStatus, TroubleStatus};
use console::units::duration_text;
use serde_json::{Value, json};

use super::advice;
use super::causes::{self, Finding};
use super::evidence::{Evidence, ExaminedNode, SECOND, StageHistogram, Stages, format_micros};
use super::latency::Latency;
use super::settings;
use crate::diagnosis::{summary, survey};

pub struct Diagnosis {
    /// Lines about the latency that clients saw, and where the time was spent.
    latency: Vec<String>,
    /// The problems found, with ongoing ones first.
    pub findings: Vec<Finding>,
    /// Notes on other anomalies, and on nodes that could not be examined.
    notes: Vec<String>,
    /// The verdict on the cluster's health, and what it assumes.
    health: Vec<String>,
    /// The conclusion if there are no findings, followed by the mean stage times and the archives.
    summary: Vec<String>,
}

impl Diagnosis {
    pub fn lines(&self) -> Vec<String> {
        let mut lines = self.latency.clone();
        for finding in &self.findings {
            lines.push(format!("{}: {}", finding.kind, cause_with_age(finding)));
            lines.extend(finding.advice.iter().map(|line| format!("  {line}")));
        }
        [lines, self.notes.clone(), self.health.clone(), self.summary.clone()].concat()
    }

    /// Returns the diagnosis as JSON for the live page. Omits the mean times and the archives, for
    /// which the page has its own views.
    pub fn for_page(&self) -> Value {
        let findings =
            self.findings.iter().map(|it| json!([it.kind, cause_with_age(it), it.advice]));
        json!({
            "findings": Vec::from_iter(findings),
            "conclusion": self.summary.first().filter(|_| self.findings.is_empty()),
            "notes": ([&self.latency[..], &self.notes, &self.health].concat()),
        })
    }
}

fn cause_with_age(Finding { cause, period, .. }: &Finding) -> String {
    match period.is_over() {
        true => format!("(last seen {} s ago) {cause}", period.ended / SECOND),
        false => cause.clone(),
    }
}

pub fn of(evidence: &Evidence) -> Diagnosis {
    let Evidence { status, nodes, failures, .. } = evidence;
    let archives = summary::archive_lines(nodes.iter().flat_map(|node| &node.status.archives));
    let latency = Latency::of(evidence);
    if let Some(why) = &evidence.why_no_leader {
        let findings = vec![Finding::new("no-leader", "requests wait for a leader.".into(), why)];
        return Diagnosis {
            latency: latency.lines(),
            findings,
            notes: vec![],
            health: vec![],
            summary: archives,
        };
    }
    let statuses = Vec::from_iter(nodes.iter().map(|node| &node.status));
    let mut warnings = summary::warnings(Some(status), &statuses, status);
    let is_silent = |member: &&MemberStatus| evidence.is_silent(&member.name);
    let mut findings = Vec::from_iter(
        status.members.iter().filter(is_silent).map(|it| silent_node_finding(it, evidence)),
    );
    findings.extend(nodes.iter().filter_map(client_limit_finding));
    let (causes, harmless) = causes::all(evidence, &latency);
    findings.extend(causes);
    warnings.extend(failures.iter().cloned());
    for warning in &warnings {
        if !is_explained(warning, &findings, &warnings) {
            findings.push(Finding::new(
                &warning.kind,
                survey::line(warning),
                &advice::for_warning(warning, evidence),
            ));
        }
    }
    if let Some(health) = &evidence.health {
        findings.extend(health_findings(health, &findings, &warnings, evidence));
    }
    if let Some(problem) = summary::level_problem(status)
        && findings.iter().all(|it| it.kind != "level-too-low")
    {
        findings.push(Finding::new("level-too-low", problem + ".", "Run `raft upgrade`."));
    }
    findings.extend(settings::differences(evidence));
    findings.sort_by_key(|it| it.period.is_over());
    let notes = harmless.iter().map(|it| format!("Note: {}", cause_with_age(it)));
    let notes = notes.chain(nodes.iter().filter_map(unexamined_note)).collect();
    let verdict = match nodes.iter().any(|node| node.measured.frames.is_empty()) {
        true => "No warning is active, but client latency could not be measured at every node."
            .to_owned(),
        false => format!("No problem found in the last {}.", duration_text(evidence.period)),
    };
    let summary = [findings.is_empty().then_some(verdict), mean_stage_times(nodes)];
    let summary = summary.into_iter().flatten().chain(archives).collect();
    let health = evidence.health.iter().flat_map(health_lines).collect();
    Diagnosis { latency: latency.lines(), findings, notes, health, summary }
}

fn health_lines(health: &Health) -> impl Iterator<Item = String> {
    let line = format!("Cluster: {}.", health.summary());
    [line].into_iter().chain(health.caveat().map(|caveat| format!("Note: {caveat}.")))
}

/// Returns findings for the problems in the health verdict that nothing else has reported.
fn health_findings(
    health: &Health,
    findings: &[Finding],
    warnings: &[TroubleStatus],
    evidence: &Evidence,
) -> Vec<Finding> {
    let is_reported = |(from, to): &(String, String)| {
        let ends = [from, to];
        let is_about_link = |it: &TroubleStatus| {
            it.kind == "unreached" && it.node == *from && it.about.as_ref() == Some(to)
        };
        // A node that stalls sends no reports, which looks like a broken link.
        let stalls = |it: &Finding| {
            !it.period.is_over() && it.delayed.iter().any(|node| ends.contains(&node))
        };
        warnings.iter().any(is_about_link) || findings.iter().any(stalls)
    };
    let links = health.broken_links.iter().zip(health.link_problems());
    let mut found = Vec::from_iter(links.filter(|(link, _)| !is_reported(link)).map(
        |((from, to), problem)| {
            Finding::new("broken-link", problem + ".", &advice::for_link(from, to, "", evidence))
        },
    ));
    if let Some(reason) = &health.reason
        && findings.iter().all(|it| it.period.is_over())
    {
        let remedy = advice::for_obstacle(health.obstacle(), evidence);
        found.push(Finding::new("no-writes", format!("{reason}."), &remedy));
    }
    found
}

fn client_limit_finding(node: &ExaminedNode) -> Option<Finding> {
    let clients = node.status.limits.iter().find(|it| it.name == "clients")?;
    let limit = clients.limit.filter(|limit| clients.used >= Some(*limit))?;
    let cause = format!(
        "node {} refuses new clients: all of its {limit} connections are in use.",
        node.name()
    );
    let advice = "Use smaller connection pools, look for leaks with `raft clients`, or raise the \
         limit with CONFIG SET maxclients, and the open file limit with it.";
    Some(Finding::new("max-clients", cause, advice))
}

fn silent_node_finding(
    member @ MemberStatus { name, address, .. }: &MemberStatus,
    evidence: &Evidence,
) -> Finding {
    let advice = &advice::for_silent_node(member, evidence);
    let cause = format!("node {name} does not answer at {address}.");
    Finding { delayed: vec![name.clone()], ..Finding::new("silent", cause, advice) }
}

/// Returns whether a warning only repeats, or follows from, something else that is reported.
fn is_explained(warning: &TroubleStatus, findings: &[Finding], all: &[TroubleStatus]) -> bool {
    let subject = warning.about.as_ref().unwrap_or(&warning.node);
    let mut delays = findings.iter().filter(|it| it.delayed.contains(subject));
    let has = |kinds: &[&str]| {
        all.iter().any(|it| {
            kinds.contains(&&*it.kind) && it.about.as_ref().unwrap_or(&it.node) == subject
        })
    };
    match &*warning.kind {
        "behind" if warning.text.contains("disk is full") => has(&["disk-full"]),
        "snapshot-failed" => has(&["disk-low", "disk-full"]),
        "behind" | "restless" => {
            delays.any(|it| !it.period.is_over()) || has(&["disk-hangs", "slow-disk", "silent"])
        }
        "silent" | "unreached" => delays.any(|it| it.kind == "silent") || has(&["error"]),
        "no-leader" => has(&["silent"]),
        "slow-disk" => delays.any(|it| it.kind == "slow-disk") || has(&["disk-hangs"]),
        "small-node" => has(&["memory-pressure"]),
        "memory" => findings.iter().any(|it| it.kind == "memory"),
        _ => false,
    }
}

fn mean_stage_times(nodes: &[ExaminedNode]) -> Option<String> {
    let mean = |name: &str, stage: fn(&Stages) -> &StageHistogram| {
        let all = nodes.iter().flat_map(|node| &node.measured.frames).map(|it| stage(&it.stages));
        let (sum, count) = all.fold((0, 0), |(sum, count), it| (sum + it.sum, count + it.count()));
        Some(format!("{name} {}", format_micros(u64::checked_div(sum, count)?)))
    };
    let means = [
        mean("queue", |it| &it.queue),
        mean("sync", |it| &it.sync),
        mean("replication", |it| &it.replication),
        mean("apply", |it| &it.apply),
    ];
    let means = Vec::from_iter(means.into_iter().flatten()).join(", ");
    (!means.is_empty()).then(|| format!("Mean times: {means}."))
}

fn unexamined_note(node: &ExaminedNode) -> Option<String> {
    let (name, measured) = (node.name(), &node.measured);
    match &measured.refusal {
        Some(error) => Some(format!("Node {name} was not fully examined: {error}")),
        None if measured.frames.is_empty() && measured.seconds.is_empty() => Some(format!(
            "Node {name} has no measurements yet, so only its warnings were examined."
        )),
        None => None,
    }
}
