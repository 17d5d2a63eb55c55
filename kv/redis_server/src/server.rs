//! The state that all connections of a node share: settings, access control, the client list and
//! statistics.

pub mod access;
pub mod acl_log;
mod bgsave;
pub mod client_list;
pub mod encryption;
mod latency_spikes;
mod leadership;
mod link;
pub mod login;
mod memory;
pub mod memory_pressure;
mod protocol_warnings;
pub mod replicas;
pub mod reserved_connections;
pub mod runtime_config;
pub mod settings;
pub mod shared_hub;
pub mod shared_parameters;
pub mod slowlog;
pub mod statistics;
pub mod topology;
pub mod tracking;
pub mod traffic;
mod write_refusals;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use admin::Present;
use admin::protocol::status::Name;
use admin::server::commands::{self, View};
use admin::server::record::ClientLatency;
use config::ClientMode;
use config::limits::{self, Files};
use hub::Hub;
use messages::health::RefusedClients;
use messages::{Contact, Level, Membership, NodeId};
use servers::group::api::{Batch, Filled, Outcome, PeerStatus, Status, Trouble};
use servers::monitoring::failure_detector::Presence;
use states::{Micros, Time, WallTime};
use store::arguments::Arguments;
use store::capacity::VoterReport;
use store::categories::Categories;
use store::events::Events;
use store::rows::NO_KEYS;
use store::users::AccessRequest;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use access::AccessControl;
use bgsave::BgsaveState;
use client_list::{Client, ClientList, Pause};
use latency_spikes::LatencySpikes;
use memory::Memory;
use protocol_warnings::ProtocolWarnings;
use replicas::Replicas;
use runtime_config::{LATENCY_THRESHOLD, RuntimeConfig};
use settings::{Member, Settings};
use shared_hub::SharedHub;
use shared_parameters::SharedParameters;
use slowlog::SlowLog;
use statistics::Statistics;
use topology::Topology;

/// Maximum number of bytes of one read. All connections share one buffer of this size.
const READ_BUFFER_BYTES: usize = 64 << 10;

/// Pause after a connection could not be accepted, for example because no file descriptor is free.
pub const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// State that all connections share.
pub struct RedisServer {
    pub(crate) settings: Settings,
    pub(crate) mode: ClientMode,
    /// Number of hosts that the configuration lists, members or not.
    pub(crate) listed: usize,
    /// The node is standalone and listens at all addresses, so it has no one address for clients.
    lacks_address: bool,
    /// The other members' liveness and kinds. Empty if the node does not provide them.
    pub(crate) presence: watch::Receiver<Presence>,
    pub(crate) access_control: Rc<AccessControl>,
    pub(crate) started: Time,
    pub(crate) started_at: WallTime,
    /// A random ID that differs after each restart, so that tools can detect restarts.
    pub(crate) run_id: String,
    pub(crate) clients: ClientList,
    pub(crate) replicas: Replicas,
    pub(crate) runtime_config: RuntimeConfig,
    shared: SharedParameters,
    pub(crate) statistics: RefCell<Statistics>,
    slowlog: RefCell<SlowLog>,
    pub(crate) traffic: RefCell<traffic::Samples>,
    pub(crate) spikes: RefCell<LatencySpikes>,
    pub(crate) client_latency: RefCell<ClientLatency>,
    /// The latest time at which the thread should next poll its sockets.
    pub(crate) poll_due: Cell<Time>,
    large: RefCell<Option<traffic::LargeTraffic>>,
    pub(crate) bgsave_state: BgsaveState,
    /// The last `CLIENT PAUSE`, until a connection finds it ended.
    pub(crate) pause: Cell<Option<Pause>>,
    /// Wakes the connections that are suspended by a pause or in `WAIT`.
    pub(crate) resume_suspended: Notify,
    pub(crate) connected: Cell<usize>,
    pub(crate) reserved_slots: reserved_connections::ReservedSlots,
    /// Number of connections that wait for the outcome of a batch.
    pub(crate) batches_in_flight: Cell<usize>,
    pub(crate) unsent_reply_bytes: Cell<usize>,
    /// Number of connections that are suspended by a pause or in `WAIT`.
    pub(crate) suspended_clients: Cell<usize>,
    /// Number of connections that watch keys.
    pub(crate) watching_clients: Cell<usize>,
    /// The memory charged to all connections, in bytes.
    pub(crate) client_bytes: Cell<usize>,
    /// The part of `client_bytes` that is charged to unauthenticated clients.
    pub(crate) unauthenticated_client_bytes: Cell<usize>,
    pub(crate) memory: Memory,
    pub(crate) link: link::LinkMonitor,
    /// `None` if the server does not get the events of its node's store.
    pub(crate) shared_hub: Option<SharedHub>,
    /// The ID of the most recently accepted client.
    pub(crate) last_client_id: Cell<u64>,
    /// The version of the users when the connections were last checked for revoked passwords.
    pub(crate) swept_users_generation: Cell<u64>,
    refused: Cell<u64>,
    pub(crate) protocol_warnings: ProtocolWarnings,
    refused_hosts: encryption::RefusedHosts,
    /// Time since which no leader is known; `None` while one is known.
    leaderless_since: Cell<Option<Time>>,
    /// The last known leader was another node.
    pub(crate) is_replica: Cell<bool>,
    /// Whether the node was seen to [have data](RedisServer::has_data).
    had_data: Cell<bool>,
    /// Wakes the requests that wait for a leader.
    leader_elected: Notify,
    /// When those requests stop waiting. Set by the first one that finds no leader, so that a node
    /// that stays leaderless delays no request after that.
    election_wait_deadline: Cell<Option<Instant>>,
    pub(crate) stopping: Cell<bool>,
    stop: Notify,
    /// The buffer that all connections use for reading from their sockets.
    pub(crate) read_buffer: RefCell<Box<[u8]>>,
    pub(crate) explain: Box<ExplainRefusal>,
}

/// A callback that returns the node's detailed explanation of a refusal.
type ExplainRefusal = dyn Fn(&Outcome) -> Option<String>;

/// Returns 40 random hex digits, the format of Redis's run IDs and replication IDs.
pub fn random_id() -> String {
    (0..40).map(|_| char::from(access::hex_digit(rand::random()))).collect()
}

impl RedisServer {
    /// Creates a server without connections.
    pub fn new(settings: impl Into<Settings>) -> RedisServer {
        let settings: Settings = settings.into();
        RedisServer {
            access_control: Rc::new(AccessControl::new(settings.node, &settings.access)),
            mode: ClientMode::default(),
            listed: settings.members.len(),
            lacks_address: false,
            presence: watch::channel(Presence::new()).1,
            started: (settings.clock)(),
            started_at: (settings.wall)(),
            run_id: random_id(),
            clients: ClientList::default(),
            replicas: Replicas::default(),
            runtime_config: RuntimeConfig::default(),
            shared: SharedParameters::new(settings.max_clients),
            statistics: RefCell::default(),
            slowlog: RefCell::default(),
            traffic: RefCell::default(),
            spikes: RefCell::default(),
            client_latency: RefCell::default(),
            poll_due: Cell::new(Time(u64::MAX)),
            large: RefCell::default(),
            bgsave_state: BgsaveState {
                last: Cell::new(((settings.wall)().0 / 1_000_000) as i64),
                ..BgsaveState::default()
            },
            pause: Cell::new(None),
            resume_suspended: Notify::new(),
            settings,
            connected: Cell::new(0),
            reserved_slots: reserved_connections::ReservedSlots::default(),
            batches_in_flight: Cell::new(0),
            unsent_reply_bytes: Cell::new(0),
            suspended_clients: Cell::new(0),
            watching_clients: Cell::new(0),
            client_bytes: Cell::new(0),
            unauthenticated_client_bytes: Cell::new(0),
            memory: Memory::default(),
            link: link::LinkMonitor::default(),
            shared_hub: None,
            last_client_id: Cell::new(0),
            swept_users_generation: Cell::new(0),
            refused: Cell::new(0),
            protocol_warnings: ProtocolWarnings::default(),
            refused_hosts: encryption::RefusedHosts::default(),
            leaderless_since: Cell::new(None),
            is_replica: Cell::new(false),
            had_data: Cell::new(false),
            leader_elected: Notify::new(),
            election_wait_deadline: Cell::new(None),
            stopping: Cell::new(false),
            stop: Notify::new(),
            read_buffer: RefCell::new(vec![0; READ_BUFFER_BYTES].into_boxed_slice()),
            explain: Box::new(|_| None),
        }
    }

    /// Sets the callback with which the node explains refusals in more detail.
    #[must_use]
    pub fn with_refusal_explainer(
        self,
        explain: impl Fn(&Outcome) -> Option<String> + 'static,
    ) -> RedisServer {
        RedisServer { explain: Box::new(explain), ..self }
    }

    /// Returns whether a batch is the server's own read of the users, which logins need.
    pub fn asks_for_users(&self, batch: &Batch) -> bool {
        batch.operations == self.access_control.users_query(batch.arrived).operations
    }

    /// Sets this node's memory size and configured memory limit.
    #[must_use]
    pub fn with_host_memory(self, host: VoterReport) -> RedisServer {
        self.memory.host.set(Some(host));
        self
    }

    /// Tells the server the level at which its data directory was created.
    #[must_use]
    pub fn with_initial_level(self, level: Level) -> RedisServer {
        self.memory.predates_limits.set(level < Level::TENTH);
        self
    }

    /// Tells the server how many hosts the configuration lists.
    #[must_use]
    pub fn with_listed_host_count(self, listed: usize) -> RedisServer {
        RedisServer { listed, ..self }
    }

    /// Starts the client IDs at a random multiple of a million, so that a `CLIENT TRACKING
    /// REDIRECT` ID from another node or an earlier incarnation does not match an unrelated client.
    #[must_use]
    pub fn with_unique_ids(self) -> RedisServer {
        self.last_client_id.set(rand::random_range(1..1_000_000) * 1_000_000);
        self
    }

    /// Connects the server to the events of its node's store, which blocking commands and
    /// subscriptions need.
    #[must_use]
    pub fn with_events(mut self, events: Events) -> RedisServer {
        let (node, most) = (self.settings.node, self.memory.client_budget());
        let timeout = Micros::from(self.settings.client_timeout);
        let hub = Hub::new(node, events.clone(), timeout, most, rand::random());
        self.shared_hub = Some(SharedHub::new(hub, events));
        self
    }

    /// Sets how the node presents itself to clients, and the source of the members' liveness.
    #[must_use]
    pub fn with_presentation(
        self,
        mode: ClientMode,
        presence: watch::Receiver<Presence>,
    ) -> RedisServer {
        RedisServer { mode, presence, ..self }
    }

    /// Returns the number of clients that are in a blocking command, a pause or a `WAIT`.
    pub(crate) fn blocked_clients(&self) -> usize {
        self.suspended_clients.get()
            + self.shared_hub.as_ref().map_or(0, |it| it.hub.borrow().sleeping_client_count())
    }

    /// Makes the hub disconnect a client as soon as its user may no longer run `command`.
    pub(crate) fn require_permission(
        &self,
        client: &Client,
        command: &'static str,
        categories: Categories,
    ) {
        let claim =
            AccessRequest::new(command, categories.with_implied(), &NO_KEYS, Arguments::none());
        if let Some(shared_hub) = &self.shared_hub {
            shared_hub.with_hub(|hub| {
                hub.require_permission(&client.inbox, claim, (self.settings.clock)());
                hub.set_user(
                    &client.inbox,
                    client.login.user_id(),
                    &self.access_control.mirror.users(),
                );
            });
        }
    }

    /// Removes a client's blocking command, subscriptions, tracking and monitoring from the hub.
    pub(crate) fn leave_hub(&self, client: u64) {
        self.shared_hub
            .iter()
            .for_each(|shared_hub| shared_hub.with_hub(|hub| hub.remove_client(client)));
    }

    /// Returns which clients this node refuses although its cluster admits them. Until the cluster has
    /// an access policy, also judges the other members, since those with version 0.6.0 do not say.
    pub fn refused_clients(&self, members: &Membership) -> BTreeMap<NodeId, RefusedClients> {
        let (access_control, presence) = (&self.access_control, self.presence.borrow());
        let mut refused = access_control.compare_members(self.settings.cluster, members, &presence);
        let own = refused.entry(self.settings.node).or_default();
        *own = access_control.refused_clients().max(*own);
        refused
    }

    /// Returns why this node admits no clients. Settings that merely differ from the cluster's do not
    /// count, because a rolling restart that changes them would wait for the node forever.
    pub(crate) fn why_closed(&self) -> Option<String> {
        let access_control = &self.access_control;
        let is_closed = access_control.refused_clients() == RefusedClients::All
            || !(access_control.is_settled.get() || access_control.is_witness);
        let warning = || access_control.warning.borrow().clone();
        is_closed.then(|| warning().unwrap_or_else(|| "the access policy is not known yet".into()))
    }

    pub(crate) fn data_voters(&self, status: &Status) -> BTreeSet<NodeId> {
        let voters = status.membership.all().filter(|node| status.membership.is_voter(*node));
        voters.filter(|node| self.kind_of(*node).holds_data()).collect()
    }

    /// Explains why the cluster has no access policy.
    pub(crate) fn access_conflict(&self, status: &Status) -> Option<String> {
        let name = |node| self.member(status, node).map_or(node.0.to_string(), |it| it.name);
        self.access_control.conflict(&self.data_voters(status), name)
    }

    /// Returns the warnings about memory, an open link and the node's access settings.
    pub fn warnings(&self) -> [Option<Trouble>; 5] {
        let (memory, now) = (&self.memory, (self.settings.clock)());
        let link = self.link.warning(|| memory.gauge().link, now);
        let shortfall = memory.shortfall_warning(now);
        [
            memory.pressure.warning(now),
            memory.warning(now),
            shortfall,
            link,
            self.access_control.warning.borrow().clone().map(|text| Trouble {
                kind: "access-settings",
                about: None,
                lasts: 0,
                text,
            }),
        ]
    }

    /// Returns a node's name and addresses: as the log states them, or as configured.
    pub fn member(&self, status: &Status, node: NodeId) -> Option<Member> {
        match status.membership.contact(node) {
            Some(Contact { name, client, peer, .. }) => {
                let (name, client, peer) = (name.clone(), client.clone(), peer.clone());
                Some(Member { name, client, peer })
            }
            None => self.settings.members.get(&node).cloned(),
        }
    }

    /// Returns the cluster's topology as it is presented to Redis clients.
    pub(crate) fn topology(&self, status: &Status) -> Topology {
        let is_silent = |node| {
            status.leader == Some(status.id)
                && node != status.id
                && !self.reachable_peers(&status.peers).any(|peer| peer.id == node)
        };
        Topology::new(
            status,
            self.mode,
            &self.presence.borrow(),
            |node| self.member(status, node),
            is_silent,
        )
    }

    /// Returns the number of open connections.
    pub fn connected_clients(&self) -> usize {
        self.connected.get()
    }

    pub(crate) fn has_room_for_client(&self) -> bool {
        self.connected.get() < self.max_clients().min(self.memory.pressure.max_clients())
    }

    /// Returns the number of connections that wait for the outcome of a batch.
    pub fn waiting_clients(&self) -> usize {
        self.batches_in_flight.get()
    }

    /// Returns the size of all replies that are being sent, in bytes.
    pub(crate) fn unsent_bytes(&self) -> usize {
        self.unsent_reply_bytes.get()
    }

    /// Returns the number of connections that were closed because they violated the protocol or a
    /// limit.
    pub fn refused_connections(&self) -> u64 {
        self.refused.get()
    }

    /// Iterates over the peers that this node has recently heard from.
    pub(crate) fn reachable_peers<'a>(
        &self,
        peers: &'a [PeerStatus],
    ) -> impl Iterator<Item = &'a PeerStatus> {
        let silence = Micros::from(self.settings.silent_after);
        peers.iter().filter(move |peer| peer.heard_ago.is_some_and(|ago| Micros(ago) < silence))
    }

    /// Returns whether this node was seen to [have data](commands::has_data).
    pub(crate) fn has_data(&self, status: impl FnOnce() -> Status) -> bool {
        if !self.had_data.get() {
            self.had_data.set(commands::has_data(&status()));
        }
        self.had_data.get()
    }

    /// Returns the error for a request that needs data which this node has not received yet.
    pub(crate) fn not_caught_up_error(&self) -> String {
        commands::not_caught_up(self.settings.unavailable)
    }

    /// Returns the node's state as the admin commands see it.
    pub(crate) fn view(&self, status: Status) -> View {
        let name = |(id, Member { name, client, peer })| Name { id, name, client, peer };
        let configured = self.settings.members.clone().into_iter().map(name).collect();
        let has_data = self.has_data(|| status.clone());
        View { status, configured, unavailable: self.settings.unavailable, has_data }
    }

    /// Adds what only this server knows to the node's status. `segment` is the maximum size of a
    /// file of the log.
    pub fn present(&self, status: Status, files: Option<Files>, segment: u64) -> Present {
        let (used, limit) = (self.connected_clients() as u64, self.max_clients() as u64);
        let clients = limits::Clients {
            connected: Filled { used, limit },
            unsent: self.unsent_bytes() as u64,
            stall: self.settings.write_stall_timeout,
        };
        let mut limits = limits::limits(&status, files, segment, clients);
        limits.extend(self.memory_limits());
        Present {
            status,
            limits,
            obstacle: self.obstacle(),
            needed_capacity: self.memory.needed_capacity(),
            is_locked_by_log: self.access_control.is_locked_by_log(),
        }
    }

    /// Accepts no more connections, and closes each one as soon as its batch in flight is answered.
    pub fn stop(&self) {
        self.stopping.set(true);
        self.stop.notify_waiters();
    }

    /// Waits until the server stops.
    pub(crate) async fn stopped(&self) {
        let notified = self.stop.notified();
        if !self.stopping.get() {
            notified.await;
        }
    }

    pub(crate) fn unix_seconds(&self) -> i64 {
        ((self.settings.wall)().0 / 1_000_000) as i64
    }

    /// Records a batch's latency if it reaches `latency-monitor-threshold`.
    pub(crate) fn record_latency_spike(&self, took: Micros) {
        let took = (took.0 / 1_000) as i64;
        if (1..=took).contains(&self.runtime_config.get(LATENCY_THRESHOLD)) {
            self.spikes.borrow_mut().add(self.unix_seconds(), took);
        }
    }

    pub(crate) fn count_refused(&self) {
        self.refused.set(self.refused.get() + 1);
    }
}
