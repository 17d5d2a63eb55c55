//! The metrics of a node. One that means the same as in etcd has etcd's name.

use std::collections::BTreeMap;

use servers::group::api::{Filled, PeerStatus, Status};
use states::{Role, Space};
use store::link::Phase;

use super::exposition::Page;
use crate::fetch::Fetched;
use crate::server::statistics::Statistics;
use crate::server::{RedisServer, process};

/// Returns the text of `/metrics`.
pub fn page(
    server: &RedisServer,
    status: &Status,
    fetched: &Fetched,
    leaders_seen: u64,
    certificate_ends: Vec<(&str, u64)>,
) -> String {
    let mut page = Page::default();
    consensus(&mut page, status, leaders_seen);
    members(&mut page, server, status);
    data(&mut page, server, status, fetched);
    limits(&mut page, server, status);
    clients(&mut page, server);
    requests(&mut page, &server.statistics.borrow());
    resources(&mut page, server);
    page.gauge("raft_certificate_expiry_seconds", "Unix time when a file's certificates expire.")
        .by("of", certificate_ends);
    page.text
}

fn seconds(micros: u64) -> f64 {
    micros as f64 / 1e6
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
    let mut troubles = BTreeMap::<_, u64>::new();
    status.troubles.iter().for_each(|trouble| *troubles.entry(trouble.kind).or_default() += 1);
    page.gauge("raft_troubles", "Present warnings.").by("kind", troubles);
}

fn members(page: &mut Page, server: &RedisServer, status: &Status) {
    let name = |id| server.member(status, id).map_or_else(|| id.to_string(), |member| member.name);
    let labels = [("node", &*name(status.id)), ("version", env!("CARGO_PKG_VERSION"))];
    page.gauge("raft_node_info", "The node's name and version.").sample("", &labels, 1);
    page.gauge("raft_members", "Members of the cluster.").is(status.membership.all().count());
    page.gauge("raft_members_listed", "Hosts in this node's cluster.members.").is(server.listed);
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

fn data(page: &mut Page, server: &RedisServer, status: &Status, fetched: &Fetched) {
    if let Some(keyspace) = &fetched.keyspace {
        let counts = keyspace.lines().filter_map(|line| {
            let (database, fields) = line.strip_prefix("db")?.split_once(":keys=")?;
            Some((database, fields.split(',').next()?))
        });
        page.gauge("raft_keys", "Keys in a database.").by("db", counts);
    }
    if let Some(files) = fetched.files {
        let snapshot = status.snapshot.map_or(0, |snapshot| snapshot.bytes);
        page.gauge("etcd_mvcc_db_total_size_in_bytes", "The log's files and the newest snapshot.")
            .is(files.log + snapshot);
    }
    page.gauge("raft_snapshot_index", "The last index that the newest snapshot covers.")
        .is(status.snapshot.map_or(0, |snapshot| snapshot.position.index.0));
    let phase = server.memory.gauge().link.phase;
    page.gauge("raft_link", "1 for the phase of the link to another server.")
        .by("phase", Phase::NAMES.map(|(name, each)| (name, u8::from(each == phase))));
    page.gauge("raft_disk_full", "1 if the disk has no space for the log.")
        .is(u8::from(status.space != Space::Enough));
}

fn limits(page: &mut Page, server: &RedisServer, Status { usage, .. }: &Status) {
    let [data, clients] = server
        .memory_limits()
        .map(|row| Filled { used: row.used.unwrap_or(0), limit: row.limit.unwrap_or(0) });
    page.counter("raft_evicted_keys_total", "Keys that were evicted at the memory limit.")
        .is(server.memory.gauge().capacity.evicted);
    let limited = [
        ("data", data),
        ("buffers_of_clients", clients),
        ("log", usage.log),
        ("since_snapshot", usage.since_snapshot),
        ("session_replies", usage.answers),
        ("waiting", usage.waiting),
        ("uncommitted", usage.uncommitted),
        ("in_flight", usage.in_flight),
    ];
    page.gauge("raft_used_bytes", "Usage of a limited resource.")
        .by("of", limited.map(|(name, filled)| (name, filled.used)));
    page.gauge("raft_limit_bytes", "The limit of raft_used_bytes.")
        .by("of", limited.map(|(name, filled)| (name, filled.limit)));
    page.gauge("raft_sessions", "Open sessions.").is(usage.sessions.used);
}

fn clients(page: &mut Page, server: &RedisServer) {
    let statistics = server.statistics.borrow();
    page.gauge("raft_clients", "Open connections of clients.").is(server.connected());
    page.gauge("raft_clients_limit", "The limit of raft_clients.").is(server.settings.max_clients);
    page.gauge("raft_clients_waiting", "Clients that wait for the cluster.").is(server.waiting());
    page.gauge("raft_clients_blocked", "Clients that wait for an element.").is(server.blocked());
    page.counter("raft_client_received_bytes_total", "Bytes from clients.")
        .is(statistics.received_bytes);
    page.counter("raft_client_sent_bytes_total", "Bytes to clients.").is(statistics.sent_bytes);
}

fn requests(page: &mut Page, statistics: &Statistics) {
    page.counter("etcd_server_proposals_failed_total", "Refused or uncertain batches of writes.")
        .is(statistics.failed_proposals);
    page.counter("etcd_server_read_indexes_failed_total", "Refused batches of reads.")
        .is(statistics.failed_reads);
    let (commands, total) = (statistics.commands(), statistics.total());
    page.counter("raft_commands_total", "Requests that were answered.")
        .by("command", commands.iter().map(|(name, calls)| (name, calls.count)));
    page.counter("raft_command_seconds_total", "Their times from arrival to reply.")
        .by("command", commands.iter().map(|(name, calls)| (name, seconds(calls.micros))));
    page.counter("raft_errors_total", "Replies that are errors.")
        .by("code", &statistics.errors_by_code);
    page.begin("histogram", "raft_request_duration_seconds", "Time from arrival to reply.");
    for (bound, count) in total.histogram().filter(|(bound, _)| (64..10_000_000).contains(bound)) {
        page.sample("_bucket", &[("le", &seconds(bound).to_string())], count);
    }
    page.sample("_bucket", &[("le", "+Inf")], total.count);
    page.sample("_sum", &[], seconds(total.micros));
    page.sample("_count", &[], total.count);
}

fn resources(page: &mut Page, server: &RedisServer) {
    if let Some((resident, _)) = process::memory() {
        page.gauge("process_resident_memory_bytes", "Resident memory.").is(resident);
    }
    if let Some((user, system)) = process::processor_time() {
        page.counter("process_cpu_seconds_total", "Processor time.").is(user + system);
    }
    page.gauge("process_start_time_seconds", "Unix time when the node began to serve.")
        .is(seconds(server.started_at.0));
}
