//! `INFO`: the fields that Redis clients look for, and a section `Raft` about this node and its
//! cluster. Must never report anything that is not true.

use std::env::consts::{ARCH, OS};
use std::fmt::Write;
use std::net::SocketAddr;

use admin::server::metrics::process;
use config::ClientMode;
use messages::{LogIndex, NodeKind};
use servers::group::api::Status;
use states::{Micros, Space};
use store::arguments::Arguments;
use store::memory_commands::Gauge;

use super::role;
use crate::connection_state::{Call, ConnectionState, NodeAccess};
use crate::protocol::REDIS_VERSION;
use crate::server::acl_log::REASONS;
use crate::server::statistics::CommandStats;
use crate::server::topology::TopologyMember;

/// Function that appends the lines of one section.
type Section = fn(&NodeAccess, &Status, &mut String) -> std::fmt::Result;

const SECTIONS: [(&str, Section); 12] = [
    ("Server", server),
    ("Clients", clients),
    ("Memory", memory),
    ("Persistence", persistence),
    ("Stats", stats),
    ("Replication", replication),
    ("CPU", cpu),
    ("Commandstats", commandstats),
    ("Errorstats", errorstats),
    ("Cluster", cluster),
    ("Keyspace", keyspace),
    ("Raft", raft),
];

/// Executes `INFO [section...]`.
pub fn info(state: &mut ConnectionState, call: Call) {
    state.protocol.put_text(&report(call.node, call.arguments), call.out);
}

/// Returns the requested sections, each once and in the order of `SECTIONS`. As in Redis, the
/// default is all but `Commandstats`.
fn report(node: &NodeAccess, asked: Arguments) -> String {
    let status = (node.status)();
    let names = |name: &str| asked.clone().any(|asked| asked.eq_ignore_ascii_case(name.as_bytes()));
    let every = names("all") || names("everything");
    let usual = asked.len() == 0 || names("default");
    let mut text = String::new();
    for (name, section) in SECTIONS {
        if every || names(name) || (usual && name != "Commandstats") {
            let gap = if text.is_empty() { "" } else { "\r\n" };
            let written =
                write!(text, "{gap}# {name}\r\n").and_then(|()| section(node, &status, &mut text));
            written.expect("a string takes all that is written");
        }
    }
    text
}

fn server(node: &NodeAccess, _: &Status, text: &mut String) -> std::fmt::Result {
    let settings = &node.server.settings;
    let Micros(uptime) = (settings.clock)() - node.server.started;
    write!(text, "redis_version:{REDIS_VERSION}\r\n")?;
    write!(text, "raft_version:{}\r\n", env!("CARGO_PKG_VERSION"))?;
    write!(text, "redis_mode:{}\r\n", role::mode(node.server))?;
    write!(text, "os:{}{} {ARCH}\r\n", OS[..1].to_uppercase(), &OS[1..])?;
    write!(text, "arch_bits:{}\r\n", usize::BITS)?;
    write!(text, "process_id:{}\r\n", std::process::id())?;
    write!(text, "run_id:{}\r\n", node.server.run_id)?;
    write!(text, "tcp_port:{}\r\n", settings.port)?;
    write!(text, "server_time_usec:{}\r\n", (settings.wall)().0)?;
    write!(text, "uptime_in_seconds:{}\r\n", uptime / 1_000_000)?;
    write!(text, "uptime_in_days:{}\r\n", uptime / 86_400_000_000)
}

fn clients(node: &NodeAccess, _: &Status, text: &mut String) -> std::fmt::Result {
    write!(text, "connected_clients:{}\r\n", node.server.connected_clients())?;
    write!(text, "blocked_clients:{}\r\n", node.server.blocked_clients())?;
    let shared_hub = node.server.shared_hub.as_ref();
    write!(
        text,
        "tracking_clients:{}\r\n",
        shared_hub.map_or(0, |it| it.hub.borrow().tracking_client_count())
    )?;
    let subscribed = shared_hub.map_or(0, |it| it.hub.borrow().subscribed_clients());
    write!(text, "pubsub_clients:{subscribed}\r\n")?;
    write!(text, "watching_clients:{}\r\n", node.server.watching_clients.get())?;
    write!(text, "maxclients:{}\r\n", node.server.max_clients())
}

fn memory(node: &NodeAccess, status: &Status, text: &mut String) -> std::fmt::Result {
    let (resident, peak) = process::memory().unwrap_or_default();
    let gauge = node.server.memory.gauge();
    let (unevictable, Gauge { used, capacity, .. }) = (gauge.unevictable(), gauge);
    let sizes = [
        ("used_memory", used),
        ("used_memory_rss", resident),
        ("used_memory_peak", peak),
        ("maxmemory", capacity.limit().unwrap_or(0)),
    ];
    let of_host = node.server.memory.host.get().map(|host| ("total_system_memory", host.memory));
    for (name, bytes) in sizes.into_iter().chain(of_host) {
        write!(text, "{name}:{bytes}\r\n")?;
        write!(text, "{name}_human:{}\r\n", human_readable_size(bytes))?;
    }
    write!(text, "maxmemory_policy:{}\r\n", capacity.policy().name())?;
    write!(text, "used_memory_dataset:{used}\r\n")?;
    write!(text, "mem_fragmentation_ratio:{:.2}\r\n", resident as f64 / used.max(1) as f64)?;
    write!(text, "mem_fragmentation_bytes:{}\r\n", resident as i64 - used as i64)?;
    write!(text, "mem_clients_normal:{}\r\n", node.server.client_bytes.get())?;
    write!(text, "mem_replication_backlog:{}\r\n", status.log_bytes)?;
    let smallest = capacity.smallest_voter().map_or(0, |(_, host)| host.memory);
    write!(text, "raft_memory_of_smallest_voter:{smallest}\r\n")?;
    write!(text, "raft_memory_unevictable:{unevictable}\r\n")?;
    write!(text, "raft_memory_pressure:{}\r\n", capacity.under_pressure.len())?;
    let unreported = node.server.members(status).data_voters().filter(|voter| {
        status.membership.voters.contains(voter) && !capacity.hosts.contains_key(voter)
    });
    write!(text, "raft_memory_untold:{}\r\n", unreported.count())
}

/// Returns a size as Redis prints it, such as `1.50M`.
fn human_readable_size(bytes: u64) -> String {
    let units = [(40, 'T'), (30, 'G'), (20, 'M'), (10, 'K')];
    match units.into_iter().find(|(bits, _)| bytes >> bits > 0) {
        Some((bits, unit)) => format!("{:.2}{unit}", bytes as f64 / (1u64 << bits) as f64),
        None => format!("{bytes}B"),
    }
}

/// Writes the `Persistence` section. A node that answers has already loaded its log, so `loading`
/// refers only to a migration link. The log stands in for the append-only file. It is never
/// rewritten: snapshots replace its beginning.
fn persistence(node: &NodeAccess, status: &Status, text: &mut String) -> std::fmt::Result {
    let bgsave_state = &node.server.bgsave_state;
    let link = node.server.memory.gauge().link;
    write!(text, "loading:{}\r\n", u8::from(link.is_partial))?;
    write!(text, "async_loading:0\r\n")?;
    let saved = status.snapshot.map_or(0, |snapshot| snapshot.position.index.0);
    write!(
        text,
        "rdb_changes_since_last_save:{}\r\n",
        status.applied_index.0.saturating_sub(saved)
    )?;
    write!(text, "rdb_bgsave_in_progress:{}\r\n", u8::from(bgsave_state.is_running.get()))?;
    write!(text, "rdb_last_save_time:{}\r\n", bgsave_state.last.get())?;
    let verdict = |has_failed| if has_failed { "err" } else { "ok" };
    let is_failing = status.troubles.iter().any(|it| it.kind == "snapshot-failed");
    write!(
        text,
        "rdb_last_bgsave_status:{}\r\n",
        verdict(is_failing || bgsave_state.has_failed.get())
    )?;
    write!(text, "aof_enabled:1\r\naof_rewrite_in_progress:0\r\naof_rewrite_scheduled:0\r\n")?;
    write!(text, "aof_last_bgrewrite_status:{}\r\n", verdict(is_failing))?;
    write!(text, "aof_last_write_status:{}\r\n", verdict(status.space != Space::Enough))?;
    let base = status.snapshot.map_or(0, |snapshot| snapshot.bytes);
    write!(text, "aof_current_size:{}\r\n", base + status.usage.since_snapshot.used)?;
    write!(text, "aof_base_size:{base}\r\n")
}

fn stats(node: &NodeAccess, _: &Status, text: &mut String) -> std::fmt::Result {
    let statistics = node.server.statistics.borrow();
    write!(text, "total_connections_received:{}\r\n", statistics.connections)?;
    write!(text, "total_commands_processed:{}\r\n", statistics.total().count)?;
    write!(text, "total_net_input_bytes:{}\r\n", statistics.received_bytes)?;
    write!(text, "total_net_output_bytes:{}\r\n", statistics.sent_bytes)?;
    let [commands, received, sent] = statistics.rates;
    write!(text, "instantaneous_ops_per_sec:{commands}\r\n")?;
    write!(text, "instantaneous_input_kbps:{:.2}\r\n", received as f64 / 1024.0)?;
    write!(text, "instantaneous_output_kbps:{:.2}\r\n", sent as f64 / 1024.0)?;
    write!(text, "rejected_connections:{}\r\n", statistics.rejected_connections)?;
    write!(text, "evicted_keys:{}\r\n", node.server.memory.gauge().capacity.evicted)?;
    let shared_hub = node.server.shared_hub.as_ref();
    if let Some(counts) = shared_hub.map(|it| it.events.counts()) {
        write!(text, "expired_keys:{}\r\n", counts.expired.get())?;
        write!(text, "keyspace_hits:{}\r\n", counts.hits.get())?;
        write!(text, "keyspace_misses:{}\r\n", counts.misses.get())?;
    }
    let [channels, patterns, shards] =
        shared_hub.map_or([0; 3], |it| it.hub.borrow().subscribed_names());
    write!(text, "pubsub_channels:{channels}\r\npubsub_patterns:{patterns}\r\n")?;
    write!(text, "pubsubshard_channels:{shards}\r\n")?;
    let tracked = shared_hub.map_or(0, |it| it.hub.borrow().tracked_keys());
    write!(text, "tracking_total_keys:{tracked}\r\n")?;
    for ((_, reason), count) in
        REASONS.iter().zip(node.server.access_control.acl_log.borrow().counts)
    {
        write!(text, "acl_access_denied_{reason}:{count}\r\n")?;
    }
    write!(text, "total_error_replies:{}\r\n", statistics.errors)
}

/// Writes the `Replication` section. Redis replicas of this node get no `slaveN` line, since
/// clients use those lines to discover nodes.
fn replication(node: &NodeAccess, status: &Status, text: &mut String) -> std::fmt::Result {
    raft_replication(node, status, text)?;
    let (replicas, now) = (&node.server.replicas, (node.server.settings.clock)());
    write!(text, "redis_replicas:{}\r\n", replicas.all().len())?;
    for (number, replica) in replicas.all().iter().enumerate() {
        write!(text, "redis_replica{number}:{}\r\n", replica.line(now))?;
    }
    write!(text, "redis_replica_trouble:{}\r\n", replicas.problem.borrow())
}

fn raft_replication(node: &NodeAccess, status: &Status, text: &mut String) -> std::fmt::Result {
    let topology = node.server.topology(status);
    if role::is_master(node, status) {
        let followers = role::followers(node.server, status, &topology);
        write!(text, "role:master\r\nconnected_slaves:{}\r\n", followers.len())?;
        for (number, follower) in followers.iter().enumerate() {
            let TopologyMember { address: (ip, port), offset, silence, .. } = follower;
            write!(text, "slave{number}:ip={ip},port={port},state=online,")?;
            write!(text, "offset={offset},lag={}\r\n", silence.as_secs())?;
        }
        return write!(text, "master_repl_offset:{}\r\n", status.last.index);
    }
    write!(text, "role:slave\r\n")?;
    if let Some(TopologyMember { address: (host, port), .. }) = topology.leader() {
        write!(text, "master_host:{host}\r\n")?;
        write!(text, "master_port:{port}\r\n")?;
    }
    write!(text, "master_link_status:{}\r\n", if status.leader.is_some() { "up" } else { "down" })?;
    let silence = topology.leader().map_or(-1, |leader| leader.silence.as_secs() as i64);
    write!(text, "master_last_io_seconds_ago:{silence}\r\n")?;
    write!(
        text,
        "master_sync_in_progress:{}\r\n",
        u8::from(!admin::server::commands::has_data(status))
    )?;
    write!(text, "slave_repl_offset:{}\r\n", status.last.index)?;
    let may_lead = node.server.members(status).data_voters().any(|voter| voter == status.id);
    write!(text, "slave_priority:{}\r\n", if may_lead { 100 } else { 0 })?;
    write!(text, "slave_read_only:0\r\n")?;
    write!(text, "connected_slaves:0\r\nmaster_repl_offset:{}\r\n", status.last.index)
}

fn cpu(_: &NodeAccess, _: &Status, text: &mut String) -> std::fmt::Result {
    let Some((user, system)) = process::processor_time() else { return Ok(()) };
    write!(text, "used_cpu_sys:{system:.6}\r\n")?;
    write!(text, "used_cpu_user:{user:.6}\r\n")
}

fn commandstats(node: &NodeAccess, _: &Status, text: &mut String) -> std::fmt::Result {
    for (name, calls) in node.server.statistics.borrow().commands() {
        let CommandStats { count, times, rejected, failed } = calls;
        let micros = times.sum;
        let each = micros as f64 / count.max(1) as f64;
        write!(text, "cmdstat_{name}:calls={count},usec={micros},usec_per_call={each:.2},")?;
        write!(text, "rejected_calls={rejected},failed_calls={failed}\r\n")?;
    }
    Ok(())
}

fn errorstats(node: &NodeAccess, _: &Status, text: &mut String) -> std::fmt::Result {
    for (code, count) in &node.server.statistics.borrow().errors_by_code {
        write!(text, "errorstat_{code}:count={count}\r\n")?;
    }
    Ok(())
}

fn cluster(node: &NodeAccess, _: &Status, text: &mut String) -> std::fmt::Result {
    write!(text, "cluster_enabled:{}\r\n", u8::from(node.server.mode == ClientMode::Cluster))
}

fn keyspace(node: &NodeAccess, _: &Status, text: &mut String) -> std::fmt::Result {
    text.write_str(node.fetched.keyspace.as_deref().unwrap_or_default())
}

/// Appends this node's view of its cluster. Nodes are given by name. The name and address of an
/// unknown node are empty.
fn raft(node: &NodeAccess, status: &Status, text: &mut String) -> std::fmt::Result {
    let settings = &node.server.settings;
    let own = node.server.member(status, settings.node);
    let leader = status.leader.and_then(|leader| node.server.member(status, leader));
    let role = match node.server.kind() {
        NodeKind::Witness => NodeKind::Witness.name(),
        NodeKind::Data | NodeKind::Standby => status.role.name(),
    };
    write!(text, "raft_node:{}\r\n", own.as_ref().map_or("", |own| &own.name))?;
    write!(text, "raft_role:{role}\r\n")?;
    write!(text, "raft_term:{}\r\n", status.term)?;
    write!(text, "raft_level:{}\r\n", status.level)?;
    write!(text, "raft_recovering:{}\r\n", u8::from(status.forgetful))?;
    write!(text, "raft_wrong_clocks:{}\r\n", status.wrong_clocks.len())?;
    write!(text, "raft_leader:{}\r\n", leader.as_ref().map_or("", |leader| &leader.name))?;
    let address = match node.server.own_ip_for(node.local_ip) {
        Some(ip) if status.leader == Some(status.id) => {
            SocketAddr::new(ip, settings.port).to_string()
        }
        _ => leader.map(|leader| leader.client).unwrap_or_default(),
    };
    write!(text, "raft_leader_address:{address}\r\n")?;
    write!(text, "raft_commit_index:{}\r\n", status.commit_index)?;
    write!(text, "raft_applied_index:{}\r\n", status.applied_index)?;
    write!(text, "raft_last_index:{}\r\n", status.last.index)?;
    let snapshot = status.snapshot;
    let covered = snapshot.map_or(LogIndex(0), |snapshot| snapshot.position.index);
    write!(text, "raft_snapshot_index:{covered}\r\n")?;
    let bytes = snapshot.map_or(0, |snapshot| snapshot.bytes);
    write!(text, "raft_snapshot_bytes:{bytes}\r\n")?;
    write!(text, "raft_log_first_index:{}\r\n", status.log_base.index.next())?;
    write!(text, "raft_log_bytes:{}\r\n", status.log_bytes)?;
    let full = status.space != Space::Enough;
    let link = node.server.memory.gauge().link;
    write!(text, "link_phase:{}\r\n", link.phase)?;
    write!(text, "link_source:{}\r\n", link.source)?;
    write!(text, "link_position:{}\r\n", link.position)?;
    if let Some(seconds) = node.server.link.seconds_since_last_feed() {
        write!(text, "link_silence_seconds:{seconds}\r\n")?;
    }
    write!(text, "raft_disk_full:{}\r\n", u8::from(full))?;
    let usage = status.usage;
    write!(text, "raft_log_entries:{}\r\n", usage.log_entries)?;
    write!(text, "raft_log_since_snapshot:{}\r\n", usage.since_snapshot.used)?;
    write!(text, "raft_sessions:{}\r\n", usage.sessions.used)?;
    write!(text, "raft_session_bytes:{}\r\n", usage.answers.used)?;
    write!(text, "raft_waiting_bytes:{}\r\n", usage.waiting.used)?;
    write!(text, "raft_uncommitted_bytes:{}\r\n", usage.uncommitted.used)?;
    write!(text, "raft_in_flight_bytes:{}\r\n", usage.in_flight.used)?;
    write!(text, "raft_reply_bytes:{}\r\n", node.server.unsent_bytes())?;
    write!(text, "raft_members:{}\r\n", status.peers.len() + 1)?;
    write!(text, "raft_waiting_clients:{}\r\n", node.server.waiting_clients())?;
    write!(text, "raft_refused_frames:{}\r\n", status.refused_frames)?;
    write!(text, "raft_refused_requests:{}\r\n", node.server.refused_connections())?;
    // Empty unless this node leads; negative if writes wait for a majority.
    let survives = status.survives.map_or_else(String::new, |number| number.to_string());
    write!(text, "raft_survives:{survives}\r\n")?;
    write!(text, "raft_troubles:{}\r\n", status.troubles.len())?;
    for (number, warning) in status.troubles.iter().enumerate() {
        write!(text, "raft_trouble{number}:{}: {}\r\n", warning.kind, warning.text)?;
    }
    Ok(())
}
