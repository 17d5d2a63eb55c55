//! Listens to the pulses of all data nodes, learns the members from them, and publishes the route.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use redis_server::proxy_protocol::{self, HEADER_BYTES, Header, Kind, Pulse};
use servers::net::dns;
use servers::net::socket::Socket;
use succession::Lineage;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::task::{AbortHandle, spawn_local};
use tokio::time::{Instant, sleep, timeout};

use crate::choice::{self, Candidate, Situation};
use crate::shared::{Route, Shared, Target};

/// Time without a pulse after which a node counts as failed.
const SILENCE: Duration = Duration::from_millis(350);
/// Further time after which the connection to a silent node is opened again. A node that is only busy
/// could not accept a new one.
const REDIAL_AFTER: Duration = Duration::from_secs(5);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Maximum length of a node's refusal, in bytes.
const MAX_REFUSAL_BYTES: u64 = 1 << 10;
/// Time without an answer after which a seed's node may have moved to the address that the others name.
const SEED_PATIENCE: Duration = Duration::from_secs(3);

/// What the proxy knows of the node at one address.
struct Node {
    /// The last pulse, or why there is none.
    state: Result<(Pulse, Target), String>,
    /// When it became ready, or ceased to be.
    changed_at: Instant,
    /// Its ID, once it has sent a pulse.
    id: Option<u64>,
    is_seed: bool,
    is_trusted: bool,
    /// Whether it has ever been in the proxy's service.
    was_own: bool,
    /// Number of the connections on which it has sent pulses. With each, it may be a new process.
    sessions: u64,
    /// The failure that was logged last.
    logged: String,
    task: AbortHandle,
}

struct State {
    nodes: BTreeMap<Rc<str>, Node>,
    /// The address that connections go to, and its node's session.
    current: Option<(Rc<str>, u64)>,
    cluster: Option<Lineage>,
    started_at: Instant,
}

/// The nodes that a proxy watches.
pub struct Nodes {
    shared: Rc<Shared>,
    state: RefCell<State>,
}

/// The state of one address, for the metrics.
pub struct Summary {
    pub address: Rc<str>,
    pub is_ready: bool,
    pub is_current: bool,
}

impl Nodes {
    /// Starts to watch the nodes at these addresses.
    pub fn watch(shared: &Rc<Shared>, seeds: Vec<String>) -> Rc<Nodes> {
        let state = State {
            nodes: BTreeMap::new(),
            current: None,
            cluster: None,
            started_at: Instant::now(),
        };
        let nodes = Rc::new(Nodes { shared: Rc::clone(shared), state: RefCell::new(state) });
        for seed in seeds {
            nodes.add(&mut nodes.state.borrow_mut(), seed.into(), true);
        }
        nodes
    }

    pub fn summaries(&self) -> Vec<Summary> {
        let state = self.state.borrow();
        let summary = |(address, node): (&Rc<str>, &Node)| Summary {
            address: Rc::clone(address),
            is_ready: node.pulse().is_some_and(|it| it.is_ready),
            is_current: state.is_current(address),
        };
        state.nodes.iter().map(summary).collect()
    }

    fn add(self: &Rc<Self>, state: &mut State, address: Rc<str>, is_seed: bool) {
        state.nodes.entry(Rc::clone(&address)).or_insert_with(|| Node {
            state: Err("has not answered".to_owned()),
            changed_at: Instant::now(),
            id: None,
            is_seed,
            is_trusted: is_seed,
            was_own: false,
            sessions: 0,
            logged: String::new(),
            task: spawn_local(Rc::clone(self).follow(address)).abort_handle(),
        });
    }

    async fn follow(self: Rc<Self>, address: Rc<str>) {
        loop {
            let Err(error) = self.read_pulses(&address).await;
            let why = match error.kind() {
                io::ErrorKind::UnexpectedEof if self.has_pulsed(&address) => {
                    "closed the connection".into()
                }
                io::ErrorKind::UnexpectedEof => {
                    "sends no pulses; does it run 0.7.0 or later?".into()
                }
                _ => admin::protocol::resp::reason(&error),
            };
            self.report(&address, Err(why), false);
            sleep(RETRY_DELAY).await;
        }
    }

    fn has_pulsed(&self, address: &str) -> bool {
        self.state.borrow().nodes.get(address).is_some_and(|node| node.sessions > 0)
    }

    async fn read_pulses(self: &Rc<Self>, name: &Rc<str>) -> io::Result<std::convert::Infallible> {
        let (socket, target) = self.connect(name).await?;
        let (mut socket, mut is_first) = (BufReader::new(socket), true);
        loop {
            let mut next = pin!(read_pulse(&mut socket));
            let pulse = match timeout(SILENCE, &mut next).await {
                Ok(pulse) => pulse?,
                Err(_) => {
                    self.report(name, Err("is silent".to_owned()), false);
                    timeout(REDIAL_AFTER, next).await??
                }
            };
            self.report(name, Ok((pulse, target.clone())), std::mem::take(&mut is_first));
        }
    }

    async fn connect(&self, name: &Rc<str>) -> io::Result<(Socket, Target)> {
        let mut result = Err(dns::timeout_error());
        for address in dns::resolve_async(name).await.map_err(io::Error::other)?? {
            let target = Target { name: Rc::clone(name), address };
            let dialed = timeout(CONNECT_TIMEOUT, self.shared.dial(&target, Kind::Watch)).await;
            result = dialed.unwrap_or_else(|late| Err(late.into())).map(|socket| (socket, target));
            if result.is_ok() {
                break;
            }
        }
        result
    }

    /// Takes a node's pulse or failure, and decides again where connections go.
    fn report(
        self: &Rc<Self>,
        address: &Rc<str>,
        new: Result<(Pulse, Target), String>,
        is_new_session: bool,
    ) {
        let (state, now) = (&mut *self.state.borrow_mut(), Instant::now());
        // Before the first choice, the seeds name the cluster. The only one may be a witness.
        let seeds = state.nodes.values().filter(|node| node.is_seed);
        let cluster = state.cluster_id();
        let expected =
            cluster.or_else(|| seeds.filter_map(Node::pulse).map(|it| it.cluster).next());
        let Some(node) = state.nodes.get_mut(address) else { return };
        let was_ready = node.pulse().map(|it| it.is_ready);
        node.state = new;
        node.sessions += u64::from(is_new_session);
        if node.pulse().map(|it| it.is_ready) != was_ready {
            node.changed_at = now;
        }
        match &node.state {
            Ok((pulse, _)) => {
                node.id = Some(pulse.node);
                node.logged.clear();
                node.is_trusted |= expected == Some(pulse.cluster);
                if cluster == Some(pulse.cluster) {
                    self.shared.stamp.update(|stamp| stamp.max(pulse.stamp));
                }
            }
            Err(why) if node.logged != *why => {
                log::warn!("node at {address}: {why}");
                node.logged.clone_from(why);
            }
            Err(_) => {}
        }
        self.learn_members(state);
        self.update_route(state, now);
    }

    /// Watches the members that the nodes name, unless a seed leads to them. Forgets other addresses.
    fn learn_members(self: &Rc<Self>, state: &mut State) {
        // A seed that has not been tried yet may be a tunnel to one of the members.
        if !state.has_tried_seeds() {
            return;
        }
        let is_ours = |it: &&Pulse| state.cluster_id().is_none_or(|cluster| cluster == it.cluster);
        let trusted = state.nodes.values().filter(|node| node.is_trusted);
        let pulses = Vec::from_iter(trusted.filter_map(Node::pulse).filter(is_ours));
        let is_gone = |it: &Node| it.state.is_err() && it.changed_at.elapsed() >= SEED_PATIENCE;
        let seeds = || state.nodes.values().filter(|node| node.is_seed && !is_gone(node));
        let is_seed = |id| seeds().any(|node| node.id == Some(id));
        let members = pulses.iter().flat_map(|it| &it.members).filter(|(id, _)| !is_seed(*id));
        let wanted = Vec::from_iter(members.map(|(_, address)| Rc::<str>::from(&address[..])));
        if pulses.iter().any(|it| it.is_ready) {
            let current = state.current.as_ref().map(|(address, _)| address);
            let is_unwanted = |address: &Rc<str>, node: &mut Node| {
                !node.is_seed && !wanted.contains(address) && Some(address) != current
            };
            state.nodes.extract_if(.., is_unwanted).for_each(|(_, node)| node.task.abort());
        }
        wanted.into_iter().for_each(|address| self.add(state, address, false));
    }

    fn update_route(&self, state: &mut State, now: Instant) {
        for node in state.nodes.values_mut().filter(|node| !node.was_own) {
            let known = node.pulse().zip(state.cluster.as_ref());
            node.was_own =
                known.is_some_and(|(pulse, own)| pulse.lineage().is_of_same_service(own));
        }
        let alive = state.nodes.iter().filter_map(|(address, node)| {
            let (pulse, target) = node.state.as_ref().ok()?;
            let (is_current, is_trusted) = (state.is_current(address), node.is_trusted);
            let (unchanged_for, is_stranger) =
                (now - node.changed_at, node.is_seed && !node.was_own);
            Some((
                Candidate { pulse, unchanged_for, is_current, is_trusted, is_stranger },
                (target, node.sessions),
            ))
        });
        let (candidates, targets): (Vec<_>, Vec<_>) = alive.unzip();
        let has_clients = self.shared.connections.get() > 0;
        let situation = Situation {
            cluster: state.cluster.as_ref(),
            age: now - state.started_at,
            has_tried_seeds: state.has_tried_seeds(),
            own_seeds: state.nodes.values().filter(|it| it.is_seed && it.was_own).count(),
            hears_all: state.nodes.values().all(|it| !it.is_trusted || it.state.is_ok()),
            has_clients,
        };
        let mut route = self.shared.route.borrow().clone();
        // This lasts, or the wrong cluster would be chosen whenever the right one is briefly silent.
        if route.target.as_ref().is_err_and(|why| **why == *choice::SEVERAL_SERVICES) {
            return;
        }
        match choice::choose(&candidates, situation) {
            Ok(chosen) => {
                let (pulse, (target, session)) = (candidates[chosen].pulse, targets[chosen]);
                let before = state.cluster.replace(pulse.lineage()).map(|it| it.cluster.0);
                if let Some(before) = before.filter(|it| *it != pulse.cluster) {
                    log::warn!("cluster {before:016x} is gone: closing all connections to it");
                    route.cluster_generation += 1;
                    self.shared.stamp.set(0);
                }
                self.shared.stamp.update(|stamp| stamp.max(pulse.stamp));
                let current = Some((Rc::clone(&target.name), session));
                if current != state.current {
                    route.generation += 1;
                    self.log_move(state.current.is_some() && has_clients, target);
                }
                let Pulse { client_timeout, stall_timeout, .. } = *pulse;
                route = Route {
                    target: Ok(target.clone()),
                    denial: None,
                    client_timeout,
                    stall_timeout,
                    ..route
                };
                state.current = current;
            }
            Err(why) => {
                if why != choice::NO_NODE
                    && route.target.as_ref().err().is_none_or(|it| **it != *why)
                {
                    let describe = |(it, (target, _)): (&Candidate, &(&Target, _))| {
                        format!("{} is in cluster {:016x}", target.name, it.pulse.cluster)
                    };
                    let all = Vec::from_iter(candidates.iter().zip(&targets).map(describe));
                    log::error!("{why}: {}", all.join(", "));
                    // The connections leave their node, and wait.
                    route.generation += u64::from(state.current.take().is_some());
                }
                let mut failures =
                    state.nodes.values().filter_map(|node| node.state.as_ref().err());
                route.denial =
                    failures.find(|why| why.starts_with("DENIED ")).map(|why| why[..].into());
                route.target = Err(why.into());
            }
        }
        self.shared.route.send_if_modified(|old| std::mem::replace(old, route.clone()) != route);
    }

    fn log_move(&self, has_connections: bool, Target { name, .. }: &Target) {
        self.shared.counters.borrow_mut().moves += u64::from(has_connections);
        log::info!("using the node at {name}");
        if self.shared.stamp.get() == 0 {
            log::warn!(
                "the cluster is below level 15, so connections are closed whenever the proxy moves, \
                 and clients may repeat writes; run `raft upgrade`"
            );
        }
    }
}

impl State {
    fn cluster_id(&self) -> Option<u64> {
        self.cluster.as_ref().map(|it| it.cluster.0)
    }

    fn has_tried_seeds(&self) -> bool {
        self.nodes.values().all(|it| !it.is_seed || it.id.is_some() || !it.logged.is_empty())
    }

    fn is_current(&self, address: &Rc<str>) -> bool {
        self.current.as_ref().is_some_and(|(current, _)| current == address)
    }
}

impl Node {
    fn pulse(&self) -> Option<&Pulse> {
        self.state.as_ref().ok().map(|(pulse, _)| pulse)
    }
}

/// Reads the next pulse. The error has the text of the node's refusal, if it sends one.
async fn read_pulse(socket: &mut BufReader<Socket>) -> io::Result<Pulse> {
    if socket.fill_buf().await?.starts_with(b"-") {
        let mut line = String::new();
        socket.take(MAX_REFUSAL_BYTES).read_line(&mut line).await?;
        return Err(io::Error::other(line[1..].trim_end()));
    }
    let mut head = [0; HEADER_BYTES];
    socket.read_exact(&mut head).await?;
    let header = Header::decode(&head).ok().filter(|it| it.kind == Kind::Pulse);
    let mut payload = vec![0; header.ok_or_else(proxy_protocol::violation)?.length];
    socket.read_exact(&mut payload).await?;
    proxy_protocol::decode_message(&payload)
}
