//! Two processes with one id: an empty host takes the name of a node whose process keeps running.
//! The new host takes the node's position in the world, and the old one moves behind all members.
//! Each peer reaches one of them, as its name lookup has it. In the end the old host is turned
//! off, but if it is fenced, its replacement must first serve beside it.

use messages::{LogIndex, NodeId};
use rand::RngExt;

use crate::checks::Violation;
use crate::coverage::SERVED_BESIDE_TWIN;
use crate::final_recovery::SETTLE_TIMEOUT;
use crate::network::LinkId;
use crate::node::Node;
use crate::profiles::Profile;
use crate::settings::Kind;
use crate::workload::Workload;
use crate::world::{Event, World};

/// The member that has two processes.
#[derive(Clone, Copy)]
pub(crate) struct Twins {
    pub member: usize,
    /// The peers whose frames go to the old host, one bit each.
    stale: u32,
    /// Whether peers also hear the twin that they do not send to.
    are_both_heard: bool,
    /// Whether the name leads to the new host everywhere, so that only standing connections lead to
    /// the old one.
    is_renamed: bool,
}

impl<W: Workload> World<W> {
    /// The position of the member that a host runs as.
    pub(crate) fn member(&self, host: usize) -> usize {
        self.twins.filter(|_| host == self.conditions.nodes).map_or(host, |twins| twins.member)
    }

    /// The hosts that run as a member.
    pub(crate) fn hosts(&self, member: usize) -> impl Iterator<Item = usize> + use<W> {
        let old = self.twins.filter(|twins| twins.member == member).map(|_| self.conditions.nodes);
        [member].into_iter().chain(old)
    }

    /// The host at which something arrives that `from` sends to a member.
    pub(crate) fn route(&self, from: usize, to: usize) -> Option<usize> {
        let Some(Twins { member, stale, are_both_heard, .. }) = self.twins else { return Some(to) };
        let twin_of =
            |peer: usize| if stale >> peer & 1 == 1 { self.conditions.nodes } else { member };
        if to == member {
            return Some(twin_of(from));
        }
        (self.member(from) != member || are_both_heard || twin_of(to) == from).then_some(to)
    }

    /// A host looks up the name of a peer again.
    pub(crate) fn look_up(&mut self, host: usize, peer: NodeId) {
        let member = self.cluster.host(peer);
        if let Some(twins) =
            self.twins.as_mut().filter(|it| it.is_renamed && Some(it.member) == member)
        {
            twins.stale &= !(1 << host);
        }
    }

    /// A process has ended, and its connections with it.
    pub(crate) fn end_stale_connections(&mut self, host: usize) {
        if let Some(twins) = self.twins.as_mut().filter(|it| it.is_renamed) {
            twins.stale &= if host == self.conditions.nodes { 0 } else { !(1 << host) };
        }
    }

    pub(crate) fn replace(&mut self, member: usize) {
        let old = self.nodes.len();
        self.nodes.iter_mut().for_each(|node| node.lose_informant(member));
        let new = self.nodes[member].replacement();
        self.nodes.push(new);
        self.nodes.swap(member, old);
        self.observed.move_host(member, old);
        self.network.set_hosts(old + 1);
        let hosts = self.events.values_mut().filter_map(Event::host);
        hosts.filter(|host| **host == member).for_each(|host| *host = old);
        self.asked.push(old);
        let stays = self.conditions.scenario.profile == Some(Profile::OldHosts);
        let (stale, are_both_heard) = match stays && self.thief.random_bool(0.5) {
            true => (0, true),
            false => (self.draw_stale(member), stays || self.thief.random_bool(0.2)),
        };
        self.twins = Some(Twins { member, stale, are_both_heard, is_renamed: false });
        self.schedule(self.now + 1, Event::Restart { node: member });
        let lasts = match self.conditions.scenario.profile {
            Some(Profile::Fences) => 2_000_000..3_000_000,
            _ => 3_000_000..7_000_000,
        };
        let ends = self.now + self.thief.random_range(lasts);
        if !stays {
            self.schedule(ends, Event::EndTwins);
        }
    }

    /// Restarts the old host, mostly during a pause of the new one, which it would otherwise notice.
    pub(crate) fn restart_twin(&mut self, at: u64) -> Result<(), Violation> {
        let Some(Twins { member, .. }) = self.twins else { return Ok(()) };
        if self.nodes[member].is_awake() && self.thief.random_bool(0.7) {
            self.pause(member);
        }
        self.take_down_until(Kind::Kill, self.conditions.nodes, at)
    }

    /// Generates the peers that still reach the old host: mostly as many followers as make a
    /// majority with it.
    fn draw_stale(&mut self, member: usize) -> u32 {
        let mut stale = self.members_where(|node| !node.is_leader()) & !(1 << member);
        while stale.count_ones() as usize > self.conditions.nodes / 2 {
            stale &= !(1 << self.thief.random_range(0..self.conditions.nodes));
        }
        if self.thief.random_bool(0.7) { stale } else { self.thief.random() }
    }

    /// Splits the network. Each twin is on the side of the peers that reach it, which may change.
    pub(crate) fn split(&mut self, victim: usize, ends: u64) {
        let Some(twins) = &mut self.twins else {
            return self.partition(Kind::Halves, victim, ends);
        };
        // An early split mostly just keeps the new twin from being admitted.
        let is_wanted = self.conditions.scenario.profile == Some(Profile::Fences);
        if !self.nodes[twins.member].is_intact() && !is_wanted && self.thief.random_bool(0.7) {
            return;
        }
        if self.thief.random_bool(0.2) {
            twins.stale = self.thief.random();
        }
        let side = twins.stale & !(1 << twins.member) | 1 << self.conditions.nodes;
        let crosses = |(from, to): &LinkId| (side >> from ^ side >> to) & 1 == 1;
        let partition = self.network.cut(self.network.all().filter(crosses).collect());
        self.trace(|| format!("the side of the old twin: {:08b}", side as u8));
        self.schedule(ends, Event::Heal { partition });
    }

    /// Lets the member's name lead to the new host everywhere. The old one stays on if it is fenced,
    /// and keeps calling the others.
    pub(crate) fn keep_fenced_twin(&mut self) -> Result<(), Violation> {
        let Some(twins) = self.twins else { return Ok(()) };
        let (member, old) = (twins.member, self.conditions.nodes);
        // A leader that keeps its connection may readmit the old host, unless the new one counts.
        let stale =
            if self.is_undisputed(member) && self.nodes[old].is_up() { twins.stale } else { 0 };
        self.twins = Some(Twins { stale, are_both_heard: true, is_renamed: true, member });
        self.events.retain(|_, event| !matches!(event, Event::EndTwins));
        self.asked.retain(|node| *node != old);
        self.nodes[old].repair_disk();
        self.resume(old)?;
        self.run_until(self.under_way_for() + self.conditions.election, |_| false)?;
        if !self.is_fenced(old) {
            return self.end_twins();
        }
        self.outlive(member, old);
        Ok(())
    }

    /// Whether a host counts, and all nodes listen to it.
    fn is_undisputed(&self, host: usize) -> bool {
        let own = &self.nodes[host];
        let accepts = |peer: &Node<_>| {
            let fence = peer.replica().map(|it| it.log().latest_fence_index(own.id));
            !peer.rejects(own) && fence <= own.replica().map(|it| it.directory_generation())
        };
        own.is_awake() && own.is_intact() && self.nodes[..self.conditions.nodes].iter().all(accepts)
    }

    /// Whether a committed fence has replaced the directory of a host.
    fn is_fenced(&self, host: usize) -> bool {
        let own = &self.nodes[host];
        let durable = own.durable_state().durable().generation();
        let generation = own.replica().map_or(durable, |it| it.directory_generation());
        self.observed.fences.iter().any(|(at, fence)| {
            (fence.node, Some(at.term)) == (own.id, self.checks.committed_term(at.index))
                && at.index > generation
        })
    }

    /// Checks that a replacement node eventually counts towards majorities and serves clients,
    /// while its fenced twin is still running.
    pub(crate) fn check_replacement_serves(&mut self) -> Result<(), Violation> {
        let Some(Twins { member, .. }) = self.twins else { return Ok(()) };
        let asked = std::mem::replace(&mut self.asked, vec![member]);
        self.observed.forget_writes(member);
        let serves = |world: &World<W>| {
            (world.observed.has_written(member) || world.is_witness(member))
                && world.nodes[member].has_recovered()
        };
        if self.catch_up_until(SETTLE_TIMEOUT, serves)? {
            self.report.coverage.add_extra(SERVED_BESIDE_TWIN);
        } else if self.must_readmit(member) {
            return Err(format!(
                "liveness: {} does not serve beside its fenced twin",
                self.nodes[member].id
            ));
        }
        self.asked = asked;
        self.end_twins()
    }

    /// Whether a host is a member, its twin is still fenced, and it needs nobody's help to count.
    fn must_readmit(&self, member: usize) -> bool {
        let is_member = self.members().is_none_or(|it| it.is_member(self.nodes[member].id));
        is_member
            && self.is_fenced(self.conditions.nodes)
            && !self.is_stranded()
            && !self.nodes[member].knows_of_damage()
    }

    /// Notes what the old host has promised in the name of the new one.
    fn outlive(&mut self, member: usize, old: usize) {
        let others = self.nodes[..old].iter().filter_map(|node| node.replica());
        let fenced = others.map(|it| it.log().latest_fence_index(self.nodes[old].id)).max();
        let promises = self.nodes[old].durable_state().clone();
        self.nodes[member].forget_replaced_host(promises, fenced.unwrap_or(LogIndex(0)));
    }

    /// Turns the old host off for good.
    pub(crate) fn end_twins(&mut self) -> Result<(), Violation> {
        let Some(Twins { member, .. }) = self.twins else { return Ok(()) };
        let host = self.conditions.nodes;
        self.trace(|| format!("the old twin of n{} is turned off", self.nodes[host].id));
        self.kill(host)?;
        self.outlive(member, host);
        self.nodes.remove(host);
        self.twins = None;
        self.network.set_hosts(host);
        self.asked.retain(|node| *node != host);
        self.events.retain(|_, event| event.host().is_none_or(|node| *node != host));
        Ok(())
    }
}
