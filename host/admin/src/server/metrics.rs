//! The metrics that every node has. One that means the same as in etcd has etcd's name.

pub mod process;

use std::collections::BTreeMap;

use config::limits::Files;
use servers::group::api::{Filled, PeerStatus, Status};
use servers::group::status::Leadership;
use servers::histogram::Histogram;
use servers::monitoring::observer::StageDurations;
use states::{Role, Space, WallTime};
use tokio::sync::watch;

use crate::protocol::exposition::{Page, seconds};
use crate::server::commands::View;

/// Begins a page with the metrics of consensus, members and storage.
pub fn node(view: &View, leaders_seen: u64, listed: usize, files: Option<Files>) -> Page {
    let mut page = Page::default();
    consensus(&mut page, &view.status, leaders_seen);
    members(&mut page, view, listed);
    storage(&mut page, &view.status, files);
    page
}

/// Calls `count` for each term in which the node knows a leader.
pub async fn count_leaders(mut leadership: watch::Receiver<Leadership>, count: impl Fn()) {
    let mut counted = None;
    while let Ok(now) =
        leadership.wait_for(|now| now.leader.is_some() && Some(now.term) != counted).await
    {
        counted = Some(now.term);
        count();
    }
}

fn consensus(page: &mut Page, status: &Status, leaders_seen: u64) {
    let Status { id, membership, commit_index, .. } = status;
    page.gauge("etcd_server_has_leader", "1 if this node knows a leader.")
        .is(u8::from(status.leader.is_some()));
    page.gauge("etcd_server_is_leader", "1 if this node leads.")
        .is(u8::from(status.role == Role::Leader));
    page.gauge("etcd_server_is_learner", "1 if this node is a member without a vote.")
        .is(u8::from(membership.is_member(*id) && !membership.is_voter(*id)));
    page.counter("etcd_server_leader_changes_seen_total", "Terms in which it knew a leader.")
        .is(leaders_seen);
    page.counter("etcd_server_proposals_committed_total", "The last committed index.")
        .is(commit_index);
    page.counter("etcd_server_proposals_applied_total", "The last applied index.")
        .is(status.applied_index);
    page.gauge("etcd_server_proposals_pending", "Entries that are not known to be committed.")
        .is(status.last.index.0.saturating_sub(commit_index.0));
    page.gauge("raft_term", "The term.").is(status.term);
    page.gauge("raft_level", "The level of the log.").is(status.level);
    let mut warnings = BTreeMap::<_, u64>::new();
    status.troubles.iter().for_each(|warning| *warnings.entry(warning.kind).or_default() += 1);
    page.gauge("raft_troubles", "Present warnings.").by("kind", warnings);
}

fn members(page: &mut Page, view: &View, listed: usize) {
    let (status, name) = (&view.status, |id| view.name(id));
    let labels = [("node", &*name(status.id)), ("version", env!("CARGO_PKG_VERSION"))];
    page.gauge("raft_node_info", "The node's name and version.").sample("", &labels, 1);
    page.gauge("raft_members", "Members of the cluster.").is(status.membership.all().count());
    page.gauge("raft_members_listed", "Hosts in this node's cluster.members.").is(listed);
    if let Some(survives) = status.survives {
        page.gauge("raft_survives", "Further nodes that may fail.").is(survives);
    }
    let silence = |peer: &PeerStatus| Some((name(peer.id), seconds(peer.heard_ago?)));
    page.gauge("raft_peer_silence_seconds", "Time since another node was heard.")
        .by("peer", status.peers.iter().filter_map(silence));
    let last = status.last.index.0;
    let lag = |peer: &PeerStatus| Some((name(peer.id), last.saturating_sub(peer.matched?.0)));
    page.gauge("raft_peer_lag_entries", "Entries that a follower has not acknowledged.")
        .by("peer", status.peers.iter().filter_map(lag));
    page.counter("raft_refused_frames_total", "Frames of other nodes that were dropped.")
        .is(status.refused_frames);
}

fn storage(page: &mut Page, status: &Status, files: Option<Files>) {
    if let Some(files) = files {
        let snapshot = status.snapshot.map_or(0, |snapshot| snapshot.bytes);
        page.gauge("etcd_mvcc_db_total_size_in_bytes", "The log's files and the newest snapshot.")
            .is(files.log + snapshot);
    }
    page.gauge("raft_snapshot_index", "The last index that the newest snapshot covers.")
        .is(status.snapshot.map_or(0, |snapshot| snapshot.position.index.0));
    page.gauge("raft_disk_full", "1 if the disk has no space for the log.")
        .is(u8::from(status.space != Space::Enough));
}

/// Adds the limited resources: `more`, and those of every node.
pub fn limits(page: &mut Page, Status { usage, .. }: &Status, more: &[(&str, Filled)]) {
    let limited = [
        ("log", usage.log),
        ("since_snapshot", usage.since_snapshot),
        ("session_replies", usage.answers),
        ("waiting", usage.waiting),
        ("uncommitted", usage.uncommitted),
        ("in_flight", usage.in_flight),
    ];
    page.gauge("raft_used_bytes", "Usage of a limited resource.")
        .by("of", more.iter().chain(&limited).map(|(name, filled)| (name, filled.used)));
    page.gauge("raft_limit_bytes", "The limit of raft_used_bytes.")
        .by("of", more.iter().chain(&limited).map(|(name, filled)| (name, filled.limit)));
    page.gauge("raft_sessions", "Open sessions.").is(usage.sessions.used);
}

/// Adds the histograms of where the time of requests goes.
pub fn stages(page: &mut Page, stages: &StageDurations) {
    page.begin("histogram", "raft_stage_duration_seconds", "Time in one stage of requests.");
    for (name, times) in stages.named() {
        histogram(page, &[("stage", name)], times);
    }
    page.counter("raft_busy_seconds_total", "Time spent on consensus and commands.")
        .is(seconds(stages.busy));
}

/// Adds the samples of a histogram.
pub fn histogram(page: &mut Page, labels: &[(&str, &str)], times: &Histogram) {
    let shown = times.cumulative().filter(|(bound, _)| (64..10_000_000).contains(bound));
    let bounded = shown.map(|(bound, count)| (seconds(bound).to_string(), count));
    for (bound, count) in bounded.chain([("+Inf".to_owned(), times.count())]) {
        page.sample("_bucket", &[labels, &[("le", &bound)]].concat(), count);
    }
    page.sample("_sum", labels, seconds(times.sum));
    page.sample("_count", labels, times.count());
}

/// Adds the numbers of batches that have failed.
pub fn failures(page: &mut Page, proposals: u64, reads: u64) {
    page.counter("etcd_server_proposals_failed_total", "Refused or uncertain batches of writes.")
        .is(proposals);
    page.counter("etcd_server_read_indexes_failed_total", "Refused batches of reads.").is(reads);
}

/// Adds the metrics of the process and its certificates.
pub fn resources(page: &mut Page, started_at: WallTime, certificate_ends: Vec<(&str, u64)>) {
    if let Some((resident, _)) = process::memory() {
        page.gauge("process_resident_memory_bytes", "Resident memory.").is(resident);
    }
    if let Some((user, system)) = process::processor_time() {
        page.counter("process_cpu_seconds_total", "Processor time.").is(user + system);
    }
    page.gauge("process_start_time_seconds", "Unix time when the node began to serve.")
        .is(seconds(started_at.0));
    page.gauge("raft_certificate_expiry_seconds", "Unix time when a file's certificates expire.")
        .by("of", certificate_ends);
}
