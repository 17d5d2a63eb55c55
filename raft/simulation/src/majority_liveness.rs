//! The first check of liveness at the end of a run: an intact majority must serve while a random
//! minority stays down. Restarts and further elections would end many a wait that is otherwise endless.

use rand::RngExt;
use servers::group::server::ServerSettings;
use states::Replica;
use states::random::SplitMix64;

use crate::checks::Violation;
use crate::coverage::SERVED_BY_MAJORITY;
use crate::node::Node;
use crate::settings::{Conditions, Kind, QUICK_SYNC};
use crate::workload::Workload;
use crate::world::{Event, World};

/// Number of writes that the majority must answer before they time out.
const WRITES: u64 = 5;

impl Conditions {
    /// Generates syncs that outlast the election timeout, at all nodes or at all but one.
    pub(crate) fn draw_slow_disks(&mut self, random: &mut SplitMix64) {
        self.scenario.slow_disks = Some(if random.random_bool(0.7) { u32::MAX } else { !1 });
        (self.sync, self.scenario.interval) = (random.random_range(300_000..900_000), 6_000_000);
        (self.loss, self.window, self.append_bytes) = (0, 16, 64 << 10);
        (self.snapshot_bytes, self.snapshot_part) = (20_000, 256 << 10);
    }
}

impl<W: Workload> World<W> {
    /// Chooses the nodes that stay down, one bit each, and stops those that still run.
    pub(crate) fn stop_minority(&mut self) -> Result<u32, Violation> {
        let mut absent = 0;
        let first = self.thief.random_range(0..self.conditions.nodes);
        for node in (first..self.conditions.nodes).chain(0..first) {
            let chance = if self.nodes[node].is_up() { 0.2 } else { 0.7 };
            if self.thief.random_bool(chance) && self.must_serve_without(absent | 1 << node) {
                absent |= 1 << node;
                self.trace(|| format!("n{} stays down", self.nodes[node].id));
                self.take_down_until(Kind::Kill, node, self.now)?;
            }
        }
        let is_absent = |node: &usize| absent >> node & 1 == 1;
        self.events.retain(|_, event| !matches!(event, Event::Restart { node } if is_absent(node)));
        Ok(absent)
    }

    /// Checks that writes succeed without the absent nodes, and then starts those. Disks are still as
    /// slow as the seed generated them, since that must not prevent an election.
    pub(crate) fn serve_without(&mut self, absent: u32) -> Result<(), Violation> {
        let has_faults =
            absent != 0 || !self.small_mtus.is_empty() || self.conditions.sync > QUICK_SYNC;
        if has_faults && self.check_majority_serves(absent)? {
            self.report.coverage.add_extra(SERVED_BY_MAJORITY);
        }
        self.small_mtus.clear();
        self.conditions.sync = self.conditions.sync.min(QUICK_SYNC);
        let mut absent = (0..self.nodes.len()).filter(|node| absent >> node & 1 == 1);
        absent.try_for_each(|node| self.restart(node))
    }

    /// Checks that writes succeed without the help of the excluded nodes, one bit each. Returns false
    /// if the other nodes are no intact majority.
    pub(crate) fn check_majority_serves(&mut self, excluded: u32) -> Result<bool, Violation> {
        if !self.must_serve_without(excluded) {
            return Ok(false);
        }
        let asked = self.asked.clone();
        self.ask_members(excluded);
        // Commands from the time with faults prove nothing.
        self.run_until(self.under_way_for(), |_| false)?;
        self.ask_members(excluded);
        let wanted = self.served_writes() + WRITES;
        let has_served = |world: &World<W>| {
            world.served_writes() >= wanted || world.must_refuse_writes(excluded)
        };
        let served = loop {
            let before = self.served_writes();
            let served = self.await_progress(has_served)?
                || (self.ask_members(excluded) && self.await_progress(has_served)?);
            // "The leader is slow, but makes progress" in `docs/internals/failures.md`: each write
            // then gets the whole time.
            if served || self.served_writes() == before || !self.has_slow_leader() {
                break served;
            }
        };
        if !served && self.must_serve_without(excluded) {
            return Err("liveness: an intact majority runs, and answers too few writes".to_owned());
        }
        self.asked = asked;
        Ok(served)
    }

    /// Returns the number of answered writes. If two syncs may outlast a request's timeout by the fastest
    /// clock, no node could answer in time, so committed entries count instead.
    fn served_writes(&self) -> u64 {
        let Conditions { sync, clock_drift, .. } = self.conditions;
        let two_syncs = 2 * sync * (10_000 + u64::from(clock_drift)) / 10_000;
        match two_syncs < ServerSettings::default().client_timeout.0 {
            true => self.clients.answered_writes,
            false => self.checks.committed(),
        }
    }

    /// Returns a leader that is cut off from all of these hosts but a witness. Its own clients then
    /// have to do, as "Limits of availability" in `docs/guarantees.md` states.
    fn leader_out_of_reach(&self, hosts: &[usize]) -> Option<usize> {
        let is_out_of_reach =
            |leader: &usize| !hosts.iter().any(|host| self.can_forward(*host, *leader));
        (0..self.nodes.len()).filter(|node| self.nodes[*node].is_leader()).find(is_out_of_reach)
    }

    fn can_forward(&self, host: usize, leader: usize) -> bool {
        let is_cut = self.network.is_cut((host, leader)) || self.network.is_cut((leader, host));
        !self.is_witness(host) && !is_cut
    }

    /// Sends clients to the intact hosts that are members by the newest log. Returns whether those
    /// have changed, as they do if a membership change was under way.
    fn ask_members(&mut self, absent: u32) -> bool {
        let present = self.members_where(Node::is_intact) & !absent;
        let mut hosts = Vec::from_iter((0..self.nodes.len()).filter(|it| present >> it & 1 == 1));
        let logs = hosts.iter().filter_map(|node| Some(self.nodes[*node].replica()?.log()));
        if let Some(newest) = logs.max_by_key(|log| log.last()) {
            hosts.retain(|node| newest.membership().is_member(self.nodes[*node].id));
        }
        if let Some(leader) = self.leader_out_of_reach(&hosts) {
            hosts.push(leader);
        } else if let Some(leader) = self.nodes.iter().position(Node::is_leader) {
            // Clients leave a node that is cut off from the leader, since it rejects their requests.
            hosts.retain(|host| self.is_witness(*host) || self.can_forward(*host, leader));
        }
        hosts != std::mem::replace(&mut self.asked, hosts.clone())
    }

    /// Whether the intact members that are neither absent nor behind a small MTU are a majority, by
    /// the logs of all running nodes that have not missed a committed change.
    pub(crate) fn must_serve_without(&self, absent: u32) -> bool {
        let faulty = self.small_mtus.iter().fold(0, |bits, mtu| bits | 1 << mtu.host);
        let present = self.members_where(Node::is_intact) & !absent & !faulty;
        let replicas = || self.nodes.iter().filter_map(Node::replica);
        let has_committed = |it: &&Replica| it.log().membership_index() <= it.commit_index();
        let committed = replicas().filter(has_committed).map(|it| it.membership().version).max();
        let mut current =
            replicas().filter(|it| Some(it.membership().version) >= committed).peekable();
        current.peek().is_some() && current.all(|it| self.are_majority(present, it.log()))
    }
}
