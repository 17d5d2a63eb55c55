//! Turns evidence into sentences. A pure function: it must never ask a node or read a clock.

use admin::archives;
use client::status::{MemberStatus, TroubleStatus};
use console::units::duration_text;
use serde_json::{Value, json};

use super::causes::{self, Finding};
use super::evidence::{Evidence, ExaminedNode, SECOND, StageHistogram, Stages, time};
use super::latency::Latency;
use crate::commands::{status, survey};

pub struct Diagnosis {
    /// What clients saw, and where their time went.
    latency: Vec<String>,
    /// Those that last come first.
    pub findings: Vec<Finding>,
    /// What else stands out, and what could not be seen.
    notes: Vec<String>,
    /// The verdict without findings, the mean times and the archives.
    summary: Vec<String>,
}

impl Diagnosis {
    pub fn lines(&self) -> Vec<String> {
        let mut lines = self.latency.clone();
        for finding in &self.findings {
            lines.push(format!("{}: {}", finding.kind, dated(finding)));
            lines.extend(finding.advice.iter().map(|line| format!("  {line}")));
        }
        [lines, self.notes.clone(), self.summary.clone()].concat()
    }

    /// Leaves out what the live page knows sooner by itself.
    pub fn for_page(&self) -> Value {
        let findings = self.findings.iter().filter(|it| it.kind != "silent");
        let findings = Vec::from_iter(findings.map(|it| json!([it.kind, dated(it), it.advice])));
        json!({ "latency": self.latency, "findings": findings, "notes": self.notes })
    }
}

fn dated(Finding { cause, period, .. }: &Finding) -> String {
    match period.is_over() {
        true => format!("(last seen {} s ago) {cause}", period.ended / SECOND),
        false => cause.clone(),
    }
}

pub fn of(evidence: &Evidence) -> Diagnosis {
    let Evidence { status, nodes, failures, .. } = evidence;
    let archives = status::archive_lines(nodes.iter().flat_map(|node| &node.measured.archives));
    let latency = Latency::of(evidence);
    if let Some(why) = &evidence.why_no_leader {
        let findings = vec![Finding::new("no-leader", "requests wait for a leader.".into(), why)];
        return Diagnosis { latency: latency.lines(), findings, notes: vec![], summary: archives };
    }
    let statuses = Vec::from_iter(nodes.iter().map(|node| &node.status));
    let mut warnings = status::warnings(Some(status), &statuses, status);
    let is_silent = |member: &&MemberStatus| {
        !nodes.iter().any(|it| it.name() == member.name)
            && !failures.iter().any(|it| it.node == member.name)
    };
    let mut findings = Vec::from_iter(status.members.iter().filter(is_silent).map(silent));
    findings.extend(nodes.iter().filter_map(full));
    let (causes, harmless) = causes::all(evidence, &latency);
    findings.extend(causes);
    warnings.extend(failures.iter().cloned());
    for warning in &warnings {
        if !is_explained(warning, &findings, &warnings) {
            findings.push(Finding::new(
                &warning.kind,
                survey::line(warning),
                advice(&warning.kind),
            ));
        }
    }
    findings.sort_by_key(|it| it.period.is_over());
    let notes = harmless.iter().map(|it| format!("Note: {}", dated(it)));
    let notes = notes.chain(nodes.iter().filter_map(blind_spot)).collect();
    let verdict = match nodes.iter().any(|node| node.measured.frames.is_empty()) {
        true => "No warning is active, but client latency could not be measured at every node."
            .to_owned(),
        false => format!("No problem found in the last {}.", duration_text(evidence.period)),
    };
    let summary = [findings.is_empty().then_some(verdict), stages(nodes)];
    let summary = summary.into_iter().flatten().chain(archives).collect();
    Diagnosis { latency: latency.lines(), findings, notes, summary }
}

fn full(node: &ExaminedNode) -> Option<Finding> {
    let clients = node.status.limits.iter().find(|it| it.name == "clients")?;
    let limit = clients.limit.filter(|limit| clients.used >= Some(*limit))?;
    let cause =
        format!("node {} refuses new clients: all its {limit} connections are taken.", node.name());
    let advice = "Use smaller connection pools, look for clients that leak connections, or raise \
                  client.max_clients and the limit of open files.";
    Some(Finding::new("max-clients", cause, advice))
}

fn silent(MemberStatus { name, address, role, .. }: &MemberStatus) -> Finding {
    let advice = match role.as_deref() {
        Some("follower" | "leader" | "witness" | "standby") => {
            "The cluster has heard from it lately. Check that it runs, and that this host can reach it."
        }
        _ => {
            "Start it, or check its host and the network. If it has exited, its server log says why."
        }
    };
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

fn advice(kind: &str) -> &'static str {
    match kind {
        "memory" | "memory-pressure" | "small-node" => {
            "`raft status --limits` and `redis-cli --memkeys` show what takes the memory."
        }
        archives::SILENT | archives::FAILING => {
            "Read the archiver's log. `raft inspect` on the archive shows what can be restored."
        }
        "disk-hangs" => "Check the disk and the kernel log.",
        "silent" | "unreached" | "no-leader" => {
            "Check firewalls and the network between the nodes."
        }
        _ => "See this kind on the manual's page \"Warnings\".",
    }
}

fn stages(nodes: &[ExaminedNode]) -> Option<String> {
    let mean = |name: &str, stage: fn(&Stages) -> &StageHistogram| {
        let all = nodes.iter().flat_map(|node| &node.measured.frames).map(|it| stage(&it.stages));
        let (sum, count) = all.fold((0, 0), |(sum, count), it| (sum + it.sum, count + it.count()));
        Some(format!("{name} {}", time(u64::checked_div(sum, count)?)))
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

fn blind_spot(node: &ExaminedNode) -> Option<String> {
    let (name, measured) = (node.name(), &node.measured);
    match &measured.refusal {
        Some(error) => Some(format!("Node {name} was not fully examined: {error}")),
        None if measured.frames.is_empty() && measured.seconds.is_empty() => {
            Some(format!("Node {name} runs an older version, so only its warnings were examined."))
        }
        None if measured.frames.iter().any(|it| it.host.is_none()) => Some(format!(
            "Node {name} runs an older version, which measures neither the wait in its sockets nor \
             CPU quotas, packet loss or large values."
        )),
        None => None,
    }
}
