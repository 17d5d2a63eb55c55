//! Runs a node with its server for Redis clients, for `raft run` and `raft serve`. Must never
//! initialize a data directory, and must take addresses and limits only from the configuration.

mod backend;
mod stored_users;

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use admin::protocol::status::Name;
use admin::server::takeover::Requests;
use config::tls::Mode;
use config::{Config, OFF};
use console::logging;
use messages::Level;
use redis_server::http::Http;
use redis_server::sentinel::Sentinel;
use redis_server::{Access, RedisServer};
use runtime::memory_limit::Allowance;
use runtime::node_settings::{self, silent_after};
use runtime::{NotStarted, Security, ports};
use rustix::net::sockopt;
use servers::group::api::Trouble;
use servers::group::integrity::local_state::Dispute;
use servers::lifecycle::{LifecycleStatus, StartParameters};
use servers::machine::StateMachine;
use servers::net::listen::BoundAddress;
use servers::node::mailbox::Mailbox;
use servers::node::start::RunningNode;
use servers::os::clock;
use servers::storage::application::Application;
use servers::storage::{self, DirectoryDisk, Identity, Superblock};
use states::Role;
use store::Store;
use store::capacity::{Policy, Setting, VoterReport};
use store::users::access_policy::TlsFloor;
use store::users::mirror::UserMirror;
use tokio::sync::watch;

use self::backend::NodeBackend;
use self::stored_users::StoredUsers;
use super::{defrag, listen, memory_trimming, memory_watch};
use crate::os::ram;

/// Idle time after which TCP keepalive probes are sent to a client. They also keep the connection
/// alive in load balancers, some of which drop it after 240 s.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(60);
/// Number of unanswered keepalive probes after which the system closes a client's connection.
const KEEPALIVE_PROBES: u32 = 3;
/// Interval between keepalive probes to a silent client.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(100);
/// Interval at which a stopping node checks whether the last clients have their replies.
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Starts the node that the configuration describes, whose data directory must already be
/// initialized. It listens for clients before other nodes can learn of it. `warning` is reported
/// for as long as the node runs. `machine` may wrap the store.
pub fn start_store<M: StateMachine + 'static>(
    config: Config,
    start: &StartParameters,
    lifecycle_status: watch::Receiver<LifecycleStatus>,
    security: &Security,
    warning: Option<Trouble>,
    takeover: Option<Requests>,
    machine: impl FnOnce(Store) -> M,
) -> Result<RunningNode, NotStarted> {
    let allowance = Allowance::of(&config);
    let (config, identity) = (&config.fitted(allowance.memory(ram())), &start.identity);
    let users = UserMirror::default();
    let stored_users = (!config.kind().holds_data())
        .then(|| StoredUsers::load(&config.data, identity.cluster, &users));
    let store = Store::with_user_mirror(users.clone());
    let (events, machine) = (store.events(), machine(store));
    let mut server = server_settings(config, identity, users, security);
    let listener = ports::for_clients(config, enable_keepalive)?;
    if let Some(system) = storage::needs_room_to_overwrite(&config.data) {
        log::warn!(
            "{} is on {system}, which needs free space even to overwrite data: if it fills up, \
             this node exits. Keep space free with a reservation, or with quotas for other users",
            config.data.display()
        );
    }
    let sentinel = listen::for_sentinel(config);
    let told = if sentinel.is_some() { config.sentinel_for_others() } else { OFF.to_owned() };
    let sentinel = sentinel.map(|claimed| (claimed, config.sentinel_name.clone()));
    let http = listen::for_http(&config.http_listen)?;
    let (host, mode) = (voter_report(config), config.mode);
    let (listed, client_timeout) = (config.members.len(), config.client_timeout);
    let process = redis_server::ProcessHooks {
        log_level: config.log_level,
        set_log_level: logging::set_level,
        fit_clients: listen::reserve_descriptors,
    };
    // If the directory cannot be read, the node fails to start below, and says why.
    let disk = DirectoryDisk::open_read_only(&config.data).ok();
    let superblock = disk.and_then(|disk| Superblock::read(&disk).ok());
    let first_level = superblock.map_or(Level::NEWEST, |superblock| superblock.first_level);
    server.access.predates_policy = first_level < Level::FIFTEENTH;
    let port_settings = server.access.port_settings(identity.cluster);
    let is_wildcard =
        config.client_listen.parse().is_ok_and(|at: SocketAddr| at.ip().is_unspecified());
    let lacks_address = config.is_standalone && is_wildcard;
    // Only a node that is run by the lifecycle driver can be restarted, and only that driver
    // accepts takeover requests.
    let first_dispute_stage = if takeover.is_some() { Dispute::Found } else { Dispute::Lasting };
    let admin =
        node_settings::admin_settings(config, identity, security, &Application::Store, takeover);
    let serve = move |mailbox: Mailbox| {
        let server = RedisServer::new(server).with_host_memory(host).with_events(events);
        let server = server.with_initial_level(first_level).with_process_hooks(process);
        let server = server
            .with_listed_host_count(listed)
            .with_wildcard_address(lacks_address)
            .with_unique_ids();
        let server = server.with_presentation(mode, mailbox.published().presence());
        let admin = admin::Admin::new(admin, mailbox, lifecycle_status);
        let explaining = Arc::clone(&admin);
        let server =
            Rc::new(server.with_refusal_explainer(move |outcome| explaining.explain(outcome)));
        let warning = warning.map(|warning| (warning, clock::now()));
        let backend = NodeBackend { admin, server, client_timeout, stored_users, warning };
        serve_clients(listener, sentinel, http, backend, allowance)
    };
    let mut settings = node_settings::node_settings(
        config,
        start,
        node_settings::network(config, start, security),
    );
    settings.on_leadership = Box::new(|now| logging::stands(now.term, now.role));
    settings.server.sentinel = Some(told);
    settings.server.port_settings = port_settings;
    settings.server.first_dispute_stage = first_dispute_stage;
    settings.log.retention = storage::retention::Policy {
        period: config.retention.into(),
        bytes: config.retention_size,
    };
    Ok(RunningNode::start(settings, machine, serve)?)
}

/// Returns how many bytes of data the node's memory allows.
pub fn capacity(allowance: Allowance) -> u64 {
    VoterReport { memory: allowance.memory(ram()), configured: Setting::default() }.safe_limit()
}

/// Returns the memory settings that the node reports to the cluster. Settings at their defaults are
/// omitted.
fn voter_report(config: &Config) -> VoterReport {
    let bytes = Some(config.maxmemory).filter(|bytes| *bytes > 0);
    let policy = Policy::named(config.maxmemory_policy.as_bytes()).filter(|policy| policy.evicts());
    VoterReport { memory: config.memory, configured: Setting { bytes, policy } }
}

fn server_settings(
    config: &Config,
    identity: &Identity,
    users: UserMirror,
    security: &Security,
) -> redis_server::Settings {
    let member =
        |Name { id, name, client, peer }| (id, redis_server::Member { name, client, peer });
    let members =
        admin::client::members::known(identity, &config.members).into_iter().map(member).collect();
    redis_server::Settings {
        cluster: identity.cluster,
        node: identity.node,
        members,
        port: ports::port(&config.client_listen),
        max_request: usize::try_from(config.max_request).unwrap_or(usize::MAX),
        max_clients: usize::try_from(config.max_clients).unwrap_or(usize::MAX),
        client_timeout: config.client_timeout,
        write_stall_timeout: config.stall,
        max_busy: config.max_busy,
        access: Access {
            password: config.password.clone(),
            protected: config.protected,
            tls: match config.tls.clients {
                _ if config.tls.client_certificates => TlsFloor::ClientCertificates,
                Mode::Required => TlsFloor::Required,
                Mode::Allowed | Mode::Preferred => TlsFloor::Offered,
                Mode::Off => TlsFloor::Off,
            },
            predates_policy: false,
            is_self_formed: config.pinned().is_none(),
            is_witness: !config.kind().holds_data(),
            encryption: security.clients.clone(),
            users: Some(users),
        },
        unavailable: config.unavailable,
        silent_after: silent_after(config),
        clock: clock::now,
        wall: clock::wall,
    }
}

/// Enables TCP keepalive, so that connections to clients whose host has vanished are closed.
/// Accepted connections inherit these options from the listener, except for the idle time on macOS.
pub fn enable_keepalive(listener: &TcpListener) -> io::Result<()> {
    sockopt::set_socket_keepalive(listener, true)?;
    sockopt::set_tcp_keepidle(listener, KEEPALIVE_IDLE)?;
    sockopt::set_tcp_keepintvl(listener, KEEPALIVE_INTERVAL)?;
    sockopt::set_tcp_keepcnt(listener, KEEPALIVE_PROBES)?;
    Ok(())
}

/// Accepts clients until the node stops, then waits until the last ones have their replies.
async fn serve_clients(
    claimed: BoundAddress,
    sentinel: Option<(BoundAddress, String)>,
    http: Option<BoundAddress>,
    backend: NodeBackend,
    allowance: Allowance,
) {
    let mailbox = backend.admin.mailbox.clone();
    let listeners = match claimed.listen() {
        Ok(listeners) => listeners,
        Err(error) => {
            log::error!("cannot accept clients, stopping: {error}");
            return mailbox.stop();
        }
    };
    let server = Rc::clone(&backend.server);
    let stopping = async {
        mailbox.stopping().await;
        server.stop();
    };
    let backend = Rc::new(backend);
    if let Some((claimed, name)) = sentinel
        && let Ok(listeners) = claimed.listen()
    {
        let sentinel =
            Sentinel::new(name, Rc::clone(&server), Rc::clone(&backend), mailbox.clone());
        tokio::task::spawn_local(sentinel.serve(listeners, mailbox.published().leadership()));
    }
    tokio::task::spawn_local(memory_trimming::trim_when_calm(mailbox.clone()));
    tokio::task::spawn_local(memory_trimming::collect_in_steps());
    tokio::task::spawn_local(defrag::keep_heap_dense(mailbox.clone(), Rc::clone(&server)));
    tokio::task::spawn_local(memory_watch::watch(allowance, Rc::clone(&server)));
    tokio::task::spawn_local(Rc::clone(&backend).record_frames());
    tokio::task::spawn_local(Rc::clone(&backend).report_to_node());
    if backend.admin.settings.kind.holds_data() {
        tokio::task::spawn_local(redis_server::keep_memory_limit(
            Rc::clone(&server),
            Rc::clone(&backend),
        ));
    }
    match http.map(BoundAddress::listen) {
        Some(Ok(listeners)) => {
            let http =
                Http::new(Rc::clone(&server), Rc::clone(&backend), Arc::clone(&backend.admin));
            tokio::task::spawn_local(http.serve(listeners, mailbox.published().leadership()));
        }
        Some(Err(error)) => log::error!("cannot serve HTTP at http.listen: {error}"),
        None => {}
    }
    let serving = redis_server::serve(listeners, Rc::clone(&server), backend);
    tokio::join!(serving, stopping, forward_leadership_changes(&mailbox, &server));
    while server.connected_clients() > 0 {
        tokio::time::sleep(DRAIN_POLL_INTERVAL).await;
    }
}

/// Keeps the server informed whether a leader is known, until the node stops.
async fn forward_leadership_changes(mailbox: &Mailbox, server: &RedisServer) {
    let mut leadership = mailbox.published().leadership();
    let following = async {
        loop {
            let now = *leadership.borrow_and_update();
            server.set_leader_known(now.leader.is_some());
            if now.leader.is_some() {
                server.set_replica(now.role != Role::Leader);
            }
            if leadership.changed().await.is_err() {
                return;
            }
        }
    };
    tokio::select! {
        () = following => {}
        () = mailbox.stopping() => {}
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpStream;

    use super::*;

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs sockets that inherit the keep-alive time")]
    fn clients_whose_host_vanished_are_noticed() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        enable_keepalive(&listener).expect("Linux has them");
        let _client =
            TcpStream::connect(listener.local_addr().expect("bound")).expect("it listens");
        let (accepted, _) = listener.accept().expect("a client");
        assert_eq!(sockopt::socket_keepalive(&accepted), Ok(true));
        assert_eq!(sockopt::tcp_keepidle(&accepted), Ok(KEEPALIVE_IDLE));
        assert_eq!(sockopt::tcp_keepintvl(&accepted), Ok(KEEPALIVE_INTERVAL));
        assert_eq!(sockopt::tcp_keepcnt(&accepted), Ok(KEEPALIVE_PROBES));
    }
}
