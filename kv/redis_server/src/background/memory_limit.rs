//! Maintains the cluster's memory limit: reports this node's memory and recently read keys through
//! the log, and changes the limit. The cluster's other parameters are read and reported along with
//! it. Must never append to the log while nothing changes.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use console::units::rounded_size;
use messages::Operation;
use servers::group::api::{ANY_STALENESS, Batch, Outcome, Status};
use servers::os::lazy_timer;
use states::{Micros, Role};
use store::capacity::{Capacity, Setting};
use store::memory_commands::{self, Gauge};
use store::parameter_commands;

use crate::backend::Backend;
use crate::server::RedisServer;

/// Polling interval while there is nothing to report.
const IDLE_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Polling interval while there may be something to report.
const BUSY_POLL_INTERVAL: Duration = Duration::from_millis(25);

async fn submit(
    operation: Operation,
    stale: Option<Micros>,
    server: &RedisServer,
    backend: &impl Backend,
) -> Outcome {
    backend
        .submit(Batch { arrived: (server.settings.clock)(), operations: vec![operation], stale })
        .await
}

/// Runs a query and returns its reply. `stale` bounds the reply's age; `None` makes it
/// linearizable.
pub async fn run_query(
    query: &'static [u8],
    stale: Option<Micros>,
    server: &RedisServer,
    backend: &impl Backend,
) -> Option<Bytes> {
    match submit(Operation::Query(query.into()), stale, server, backend).await {
        Outcome::Done { mut replies, .. } => replies.pop(),
        _ => None,
    }
}

/// Updates the server's cached gauge, parameters and link state from this node's own store, which
/// may be behind the leader.
pub async fn refresh_local_gauge(server: &RedisServer, backend: &impl Backend) {
    let reply = run_query(memory_commands::GAUGE_QUERY, Some(ANY_STALENESS), server, backend).await;
    if let Some(gauge) = reply.and_then(|reply| Gauge::decode(&reply)) {
        server.apply_cluster_parameters(&gauge.parameters);
        server.link.update(&gauge, (server.settings.clock)(), (server.settings.wall)());
        server.memory.update_gauge(gauge, (server.settings.clock)());
    }
}

/// Reads the gauge linearizably. Returns `None` if no leader is known, or it does not answer.
pub async fn read_gauge_if_leader_known(
    server: &RedisServer,
    backend: &impl Backend,
) -> Option<Gauge> {
    backend.status().leader?;
    read_gauge(server, backend).await.ok()
}

/// Like [`read_gauge_if_leader_known`], but waits for a leader as any request does.
pub async fn read_gauge(server: &RedisServer, backend: &impl Backend) -> Result<Gauge, Outcome> {
    let outcome =
        submit(Operation::Query(memory_commands::GAUGE_QUERY.into()), None, server, backend).await;
    let Outcome::Done { replies, .. } = &outcome else { return Err(outcome) };
    let gauge = replies.first().and_then(|reply| Gauge::decode(reply)).ok_or(Outcome::Busy)?;
    server.apply_cluster_parameters(&gauge.parameters);
    Ok(gauge)
}

/// Changes the limit, or other parameters of the whole cluster, in one entry.
pub async fn submit_commands(
    commands: Vec<Vec<u8>>,
    server: &RedisServer,
    backend: &impl Backend,
) -> Outcome {
    let operations = commands.into_iter().map(|each| Operation::Command(each.into())).collect();
    backend.submit(Batch { arrived: (server.settings.clock)(), operations, stale: None }).await
}

/// Keeps this node's reports of its memory, parameters and reads up to date in the log, until the
/// server stops. Must run where local tasks can be spawned.
pub async fn keep_memory_limit<B: Backend>(server: Rc<RedisServer>, backend: Rc<B>) {
    let (server, backend) = (&*server, &*backend);
    let is_replacement = backend.status().forgetful;
    while !server.stopping.get() {
        refresh_local_gauge(server, backend).await;
        let (status, Gauge { capacity, .. }) = (backend.status(), server.memory.gauge());
        server.memory.update_shortfall(status.id, (server.settings.clock)());
        let follows_reads = capacity.policy().needs_read_tracking();
        if status.leader.is_some() {
            let memory_report =
                match voter_report_update(server, backend, &status, is_replacement).await {
                    None => member_memory_update(server, backend, &status).await,
                    memory_report => memory_report,
                };
            let mut memory_report =
                memory_report.or_else(|| departed_node_cleanup(&status, &capacity));
            let report = parameter_report_update(
                server,
                backend,
                &status,
                is_replacement,
                memory_report.is_some(),
            );
            if let Some(report) = report.await {
                submit_commands(
                    [report].into_iter().chain(memory_report.take()).collect(),
                    server,
                    backend,
                )
                .await;
            }
            let mut commands = Vec::from_iter(
                pressure_update(server, &status, &capacity)
                    .into_iter()
                    .chain(memory_report)
                    .map(Bytes::from),
            );
            if follows_reads {
                commands.extend(
                    run_query(memory_commands::READS, Some(ANY_STALENESS), server, backend).await,
                );
            }
            // Failures can be ignored, since the next iteration reports the current state again.
            for command in commands.into_iter().filter(|command| !command.is_empty()) {
                submit(Operation::Command(command), None, server, backend).await;
            }
        }
        let is_limit_unknown = status.leader.is_some() && capacity.limit().is_none();
        let is_busy = follows_reads || is_limit_unknown || !capacity.under_pressure.is_empty();
        tokio::select! {
            biased;
            () = server.memory.pressure.changed.notified() => {}
            () = lazy_timer::sleep(if is_busy { BUSY_POLL_INTERVAL } else { IDLE_POLL_INTERVAL }) => {}
        }
    }
}

/// Returns the command that updates this voter's memory report in the log, if the report is out of
/// date and the update would not lower the limit below the size of the data.
async fn voter_report_update(
    server: &RedisServer,
    backend: &impl Backend,
    status: &Status,
    is_replacement: bool,
) -> Option<Vec<u8>> {
    let (node, own) = (status.id, server.memory.host.get());
    let is_outdated = |Gauge { capacity, used, .. }: &Gauge| {
        capacity.hosts.get(&node).copied() != own
            && own.is_none_or(|host| capacity.unintended_lower_limit(node, host, *used).is_none())
    };
    if !status.membership.is_voter(node) || !is_outdated(&server.memory.gauge()) {
        return None;
    }
    // Check again with a linearizable read, since a node that is catching up has only part of the
    // data.
    let Gauge { capacity, used, .. } =
        read_gauge_if_leader_known(server, backend).await.filter(is_outdated)?;
    // `maxmemory` had no effect before level 10. The leader raises the level automatically, and
    // that must neither evict keys nor stop writes. The setting made here takes precedence over a
    // node's first report.
    if server.memory.predates_limits.get()
        && (capacity.limit(), capacity.setting.bytes) == (None, None)
        && let Some(bytes) = own.and_then(|host| host.configured.bytes).filter(|it| *it <= used)
    {
        let [limit, used] = [bytes, used].map(rounded_size);
        log::warn!(
            "maxmemory ({limit}) is not applied, because the cluster already held {used} when its \
             upgrade introduced the limit. To apply it anyway, use CONFIG SET maxmemory"
        );
        return Some(memory_commands::set(Setting { bytes: Some(0), policy: None }));
    }
    // A replacement host with a smaller `maxmemory` must not be treated as an edit of the old
    // host's setting. Once the log has forgotten the old host, this one counts as a new node, also
    // after a restart.
    let is_too_small = |host| is_replacement && capacity.lowered_limit(node, host, used).is_some();
    Some(memory_commands::report_host(node, own.filter(|host| !is_too_small(*host))))
}

/// Returns the command that updates the memory size from which this member's request size limit is
/// derived. Needed only if [`voter_report_update`] returns nothing.
async fn member_memory_update(
    server: &RedisServer,
    backend: &impl Backend,
    status: &Status,
) -> Option<Vec<u8>> {
    let memory = Some(server.memory.host.get()?.memory);
    let is_outdated = |gauge: &Gauge| gauge.capacity.memory_of(status.id) != memory;
    let may_report = status.membership.is_member(status.id);
    (may_report
        && is_outdated(&server.memory.gauge())
        && is_outdated(&read_gauge_if_leader_known(server, backend).await?))
    .then(|| memory_commands::report_memory(status.id, memory))
}

/// Returns the command that updates the log's record of this member's configured parameters. A new
/// member has a memory report to send (`has_report`) before its store knows the level, and one
/// entry carries both.
async fn parameter_report_update(
    server: &RedisServer,
    backend: &impl Backend,
    status: &Status,
    is_replacement: bool,
    has_report: bool,
) -> Option<Vec<u8>> {
    let (node, own) = (status.id, server.configured_parameters());
    let is_outdated = |gauge: Gauge| gauge.parameters.configured.get(&node) != Some(&own);
    let may_be_outdated =
        status.membership.is_member(node) && (has_report || is_outdated(server.memory.gauge()));
    (may_be_outdated && is_outdated(read_gauge_if_leader_known(server, backend).await?)).then(
        || {
            parameter_commands::report(
                node,
                &own,
                is_replacement,
                &status.membership.all().collect(),
            )
        },
    )
}

/// Returns the command that updates whether this voter is under memory pressure. A leader also
/// clears the pressure of nodes that cannot do so themselves, because they are unreachable or no
/// longer vote.
fn pressure_update(server: &RedisServer, status: &Status, capacity: &Capacity) -> Option<Vec<u8>> {
    let is_voter = |node| status.membership.is_voter(node);
    let is_short = server.is_short_of_memory() && is_voter(status.id);
    if is_short != capacity.under_pressure.contains(&status.id) {
        return Some(memory_commands::pressure(status.id, is_short));
    }
    let is_heard =
        |node| node == status.id || server.reachable_peers(&status.peers).any(|it| it.id == node);
    let gone =
        capacity.under_pressure.iter().find(|node| !(is_voter(**node) && is_heard(**node)))?;
    (status.role == Role::Leader).then(|| memory_commands::pressure(*gone, false))
}

/// At the leader, returns the command that forgets the memory of a former voter or member.
fn departed_node_cleanup(status: &Status, capacity: &Capacity) -> Option<Vec<u8>> {
    let voter = capacity.hosts.keys().find(|node| !status.membership.is_voter(**node));
    let member = capacity.uncounted.keys().find(|node| !status.membership.is_member(**node));
    voter
        .map(|node| memory_commands::report_host(*node, None))
        .or_else(|| member.map(|node| memory_commands::report_memory(*node, None)))
        .filter(|_| status.role == Role::Leader)
}
