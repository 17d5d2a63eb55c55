//! Connections between simulated nodes. A frame needs an address and a connection. A process that
//! ends closes its own, and a connection may be lost for a moment with nothing else wrong.

use messages::{MAX_LEASE_MICROS, NodeId};
use rand::RngExt;
use servers::transport::{Change, Lane};

use crate::checks::Violation;
use crate::counters::Named;
use crate::coverage::Mark;
use crate::network::LinkId;
use crate::node::Node;
use crate::settings::Kind;
use crate::workload::Workload;
use crate::world::{Event, World};

/// Longest time until a peer notices a closed connection, microseconds.
const LONGEST_NEWS: u64 = 5_000;

/// Number of times that clients ask while a leader that was cut off may hold a lease.
const ASKS: usize = 40;

/// Maximum number of elections after a flap at a majority. The first fails in about one case of a
/// hundred, and each later one may end in a split vote.
const MOST_ELECTIONS: u64 = 6;

impl<W: Workload> World<W> {
    /// The host that a node reaches at its address for another, if it has one.
    pub(crate) fn dial(&self, from: usize, to: NodeId) -> Option<usize> {
        self.route(from, self.cluster.host_at(self.nodes[from].address_of(to)?)?)
    }

    /// Opens the connection of a lane, if there is none. No running process may lose its own by
    /// that: it would reconnect, and the two would evict each other for ever.
    pub(crate) fn connect(&mut self, (from, to): LinkId, lane: Lane) -> Result<(), Violation> {
        let caller = self.nodes[from].process_id();
        match self.nodes[to].accept(caller, lane, self.now) {
            None => Ok(()),
            Some(_) => Err(format!(
                "connections: two processes of {} evict each other at {}",
                caller.0, self.nodes[to].id
            )),
        }
    }

    /// A process has ended. A peer that is linked with it may learn that the connection is closed,
    /// in most cases after the last frame that came over it.
    pub(crate) fn close_connections(&mut self, node: usize) {
        let ended = self.nodes[node].process_id();
        self.nodes.iter_mut().for_each(|peer| peer.hang_up(ended));
        self.end_stale_connections(node);
        if self.conditions.scenario.bandwidth.is_some() {
            // Seconds of data wait in these connections, and end with them.
            self.events.retain(|_, event| !matches!(event, Event::Frame { to, .. } if *to == node));
            self.network.clear_lanes_to(node);
        }
        for peer in 0..self.nodes.len() {
            if !self.nodes[peer].is_up()
                || self.route(peer, self.member(node)) != Some(node)
                || self.network.is_cut((node, peer))
                || !self.occurs_with_chance(self.conditions.told)
            {
                continue;
            }
            let soon = self.now + self.random.random_range(100..LONGEST_NEWS);
            let at = match self.random.random_bool(0.8) {
                true => soon.max(self.network.last_arrival((node, peer)) + 1),
                false => soon,
            };
            self.report.faults.add(Kind::Closed);
            self.tell(at, peer, Change::Lost(self.nodes[node].id));
        }
    }

    /// A node has started: the others soon learn that they are connected with it.
    pub(crate) fn open_connections(&mut self, node: usize) {
        for peer in 0..self.nodes.len() {
            if self.member(peer) == self.member(node) {
                continue;
            }
            let at = self.now + self.random.random_range(1_000..100_000);
            self.tell(at, peer, Change::Found(self.nodes[node].id));
            if self.conditions.scenario.profile.is_some() && self.nodes[peer].is_up() {
                self.tell(at, node, Change::Found(self.nodes[peer].id));
            }
        }
    }

    /// A node loses the connection to another for a moment, and nothing else is wrong.
    pub(crate) fn flap(&mut self, node: usize, peer: usize) {
        let id = self.nodes[peer].id;
        let lost = self.now + self.random.random_range(0..2_000);
        let found = lost + self.random.random_range(1..200_000);
        self.tell(lost, node, Change::Lost(id));
        self.tell(found, node, Change::Found(id));
    }

    /// One node, or most of them, lose the connection to this one for a moment.
    pub(crate) fn flap_at(&mut self, kind: Kind, peer: usize) {
        let others: Vec<usize> = (0..self.nodes.len()).filter(|node| *node != peer).collect();
        if kind == Kind::FlapAtOne && !others.is_empty() {
            let one = others[self.random.random_range(0..others.len())];
            return self.flap(one, peer);
        }
        for node in others {
            if self.random.random_bool(0.8) {
                self.flap(node, peer);
            }
        }
    }

    /// Cuts the leader off, and lets the others notice at once: they elect another while it may
    /// hold a lease. `is_deaf` says that only the way to the leader is cut.
    pub fn cut_leader_off(&mut self, is_deaf: bool) {
        let Some(leader) = self.nodes.iter().position(Node::is_leader) else { return };
        self.report.faults.add(Kind::CutOff);
        let is_cut = |&(from, to): &LinkId| to == leader || (from == leader && !is_deaf);
        let partition = self.network.cut(self.network.all().filter(is_cut).collect());
        let ends = self.now + self.operator.random_range(20_000..400_000);
        self.schedule(ends, Event::Heal { partition });
        let id = self.nodes[leader].id;
        for peer in (0..self.nodes.len()).filter(|peer| *peer != leader) {
            let lost = self.now + self.operator.random_range(0..2_000);
            self.tell(lost, peer, Change::Lost(id));
            self.tell(ends, peer, Change::Found(id));
        }
        for client in (0..self.conditions.clients).cycle().take(ASKS) {
            let at = self.now + self.operator.random_range(0..MAX_LEASE_MICROS);
            self.schedule(at, Event::Ask { client });
        }
    }

    fn tell(&mut self, at: u64, node: usize, change: Change) {
        let run = self.nodes[node].start_count();
        self.schedule(at, Event::Connection { node, run, change });
    }

    /// A node learns that a connection was lost or made. With a profile it greets the peer, like
    /// the real driver. Ordinary seeds omit the greeting, to simulate its loss.
    pub(crate) fn on_connection(
        &mut self,
        node: usize,
        run: u32,
        change: Change,
    ) -> Result<(), Violation> {
        if !self.nodes[node].receive_connection_change(run, change) {
            return Ok(());
        }
        self.trace(|| format!("n{}: {change:?}", self.nodes[node].id));
        self.wake(node);
        if let Change::Lost(peer) = change {
            let nodes = &self.nodes;
            self.traffic.forget(|(from, to)| from == node && nodes[to].id == peer);
        }
        match (change, self.conditions.scenario.profile) {
            (Change::Found(peer), Some(_)) => self.send(node, (peer, Lane::Control, Vec::new())),
            _ => Ok(()),
        }
    }

    /// Lets connections to the leader of a quiet cluster flap. At one follower that must change
    /// neither leader nor term. At a majority one election follows as a rule, and more if the
    /// leader is heard again in the middle of it or appends an entry meanwhile.
    pub(crate) fn run_flap_scenario(&mut self) -> Result<(), Violation> {
        let at_many = self.random.random_bool(0.4);
        let mark = if at_many { Mark::FlapAtMany } else { Mark::FlapAtOne };
        // Slow frames and syncs of the time with faults might depose a leader.
        self.run_until(self.under_way_for(), |_| false)?;
        self.run_until(2 * self.conditions.election, |_| false)?;
        self.await_leader()?;
        if !self.run_until(5_000_000, |world| world.followed().is_some())? {
            return Err("liveness: five quiet seconds, and some follow nobody".to_string());
        }
        let Some((leader, term)) = self.followed() else { return Ok(()) };
        let others: Vec<usize> = (0..self.nodes.len()).filter(|node| *node != leader).collect();
        let one = others[self.random.random_range(0..others.len())];
        let times = if at_many { 1 } else { self.random.random_range(1..6) };
        for _ in 0..times {
            let nodes = if at_many { &others[..] } else { &[one] };
            nodes.iter().for_each(|node| self.flap(*node, leader));
            let pause = self.random.random_range(1_000..2 * self.conditions.election);
            self.run_until(pause, |_| false)?;
        }
        self.run_until(2 * self.conditions.election, |_| false)?;
        let most = if at_many { term + MOST_ELECTIONS } else { term };
        let terms = self.nodes.iter().filter_map(Node::replica).map(|replica| replica.term().0);
        let last = terms.max().unwrap_or(term);
        if last > most {
            let what = mark.name();
            return Err(format!(
                "flap: not {what:?}: after {times}, terms rose from {term} to {last}"
            ));
        }
        if !at_many && self.followed() != Some((leader, term)) {
            return Err("flap: one follower lost a connection, and the leader is another".into());
        }
        if last <= term + 1 {
            self.report.coverage.add(mark);
        }
        Ok(())
    }

    /// Position and term of the leader, if all nodes follow it.
    fn followed(&self) -> Option<(usize, u64)> {
        let leader = self.nodes.iter().position(Node::is_leader)?;
        let own = self.nodes[leader].server()?.leadership();
        let follows = |node: &Node<_>| {
            node.server().is_some_and(|server| {
                let leadership = server.leadership();
                (leadership.leader, leadership.term) == (own.leader, own.term)
            })
        };
        self.nodes.iter().all(follows).then_some((leader, own.term.0))
    }
}
