//! Adds the metrics of the store and its clients to those that every node has.

use admin::protocol::exposition::Page;
use admin::protocol::exposition::seconds;
use admin::server::metrics;
use config::limits::Files;
use servers::group::api::{Filled, Status};
use store::link::Phase;

use crate::fetch::Fetched;
use crate::server::RedisServer;
use crate::server::encryption::Tls;
use crate::server::login::PasswordAge;
use crate::server::statistics::Statistics;

/// Returns the text of `/metrics`.
pub fn page(
    server: &RedisServer,
    status: Status,
    fetched: &Fetched,
    files: Option<Files>,
    leaders_seen: u64,
    certificate_ends: Vec<(&str, u64)>,
) -> String {
    let view = server.view(status);
    let mut page = metrics::node(&view, leaders_seen, server.listed, files);
    add_data_metrics(&mut page, server, fetched);
    add_limit_metrics(&mut page, server, &view.status);
    add_client_metrics(&mut page, server);
    add_request_metrics(&mut page, &server.statistics.borrow());
    fetched.stages.iter().for_each(|stages| metrics::stages(&mut page, stages));
    metrics::resources(&mut page, server.started_at, certificate_ends);
    page.text
}

fn add_data_metrics(page: &mut Page, server: &RedisServer, fetched: &Fetched) {
    if let Some(keyspace) = &fetched.keyspace {
        let counts = keyspace.lines().filter_map(|line| {
            let (database, fields) = line.strip_prefix("db")?.split_once(":keys=")?;
            Some((database, fields.split(',').next()?))
        });
        page.gauge("raft_keys", "Keys in a database.").by("db", counts);
    }
    if let Some(counts) = server.shared_hub.as_ref().map(|it| it.events.counts()) {
        page.counter("raft_keyspace_hits_total", "Keys that reads found.").is(counts.hits.get());
        page.counter("raft_keyspace_misses_total", "Keys that reads did not find.")
            .is(counts.misses.get());
    }
    let phase = server.memory.gauge().link.phase;
    page.gauge("raft_link", "1 for the phase of the link to another server.")
        .by("phase", Phase::NAMES.map(|(name, each)| (name, u8::from(each == phase))));
    if let Some(silence) = server.link.seconds_since_last_feed() {
        page.gauge("raft_link_silence_seconds", "Time since the link was last fed.").is(silence);
    }
}

fn add_limit_metrics(page: &mut Page, server: &RedisServer, status: &Status) {
    let [data, clients] = server
        .memory_limits()
        .map(|row| Filled { used: row.used.unwrap_or(0), limit: row.limit.unwrap_or(0) });
    page.counter("raft_evicted_keys_total", "Keys that were evicted at the memory limit.")
        .is(server.memory.gauge().capacity.evicted);
    page.gauge("raft_unevictable_bytes", "The part of the data that the policy cannot evict.")
        .is(server.memory.gauge().unevictable());
    metrics::limits(page, status, &[("data", data), ("buffers_of_clients", clients)]);
}

fn add_client_metrics(page: &mut Page, server: &RedisServer) {
    let statistics = server.statistics.borrow();
    page.gauge("raft_clients", "Open connections of clients.").is(server.connected_clients());
    page.gauge("raft_clients_limit", "The limit of raft_clients.").is(server.max_clients());
    let all = server.clients.all();
    let count = |tls: Tls| (tls.name(), all.iter().filter(|it| it.tls.get() == tls).count());
    page.gauge("raft_clients_by_tls", "Open connections of clients, by their encryption.")
        .by("tls", Tls::ALL.map(count));
    page.counter("raft_plaintext_connections_total", "Connections that were accepted without TLS.")
        .is(statistics.plaintext_connections);
    let ages = Vec::from_iter(all.iter().map(|it| it.login.password_age()));
    let count = |age: PasswordAge| (age.name(), ages.iter().filter(|it| **it == age).count());
    page.gauge("raft_clients_by_password", "Open connections, by the password of their login.")
        .by("password", PasswordAge::ALL.map(count));
    page.counter("raft_older_password_logins_total", "Logins without the user's newest password.")
        .is(statistics.older_password_logins);
    page.gauge("raft_clients_waiting", "Clients that wait for the cluster.")
        .is(server.waiting_clients());
    page.gauge("raft_clients_blocked", "Clients that wait for an element.")
        .is(server.blocked_clients());
    page.counter("raft_client_received_bytes_total", "Bytes from clients.")
        .is(statistics.received_bytes);
    page.counter("raft_client_sent_bytes_total", "Bytes to clients.").is(statistics.sent_bytes);
}

fn add_request_metrics(page: &mut Page, statistics: &Statistics) {
    metrics::failures(page, statistics.failed_proposals, statistics.failed_reads);
    let (commands, total) = (statistics.commands(), statistics.total());
    page.counter("raft_commands_total", "Requests that were answered.")
        .by("command", commands.iter().map(|(name, calls)| (name, calls.count)));
    page.counter("raft_command_seconds_total", "Their times from arrival to reply.")
        .by("command", commands.iter().map(|(name, calls)| (name, seconds(calls.times.sum))));
    page.counter("raft_errors_total", "Replies that are errors.")
        .by("code", &statistics.errors_by_code);
    page.begin("histogram", "raft_request_duration_seconds", "Time from arrival to reply.");
    metrics::histogram(page, &[], &total.times);
}
