//! Two processes with one id: an empty host takes the name of a node whose process keeps running.
//! The new host takes the node's position in the world, and the old one moves behind all members.
//! Each peer reaches one of them, as its name lookup has it. In the end the old host is turned off.

use rand::RngExt;

use crate::checks::Violation;
use crate::network::LinkId;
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
        let Some(Twins { member, stale, are_both_heard }) = self.twins else { return Some(to) };
        let twin_of =
            |peer: usize| if stale >> peer & 1 == 1 { self.conditions.nodes } else { member };
        if to == member {
            return Some(twin_of(from));
        }
        (self.member(from) != member || are_both_heard || twin_of(to) == from).then_some(to)
    }

    pub(crate) fn replace(&mut self, member: usize) {
        let old = self.nodes.len();
        self.nodes.iter_mut().for_each(|node| node.lose_witness(member));
        let new = self.nodes[member].replacement();
        self.nodes.push(new);
        self.nodes.swap(member, old);
        self.observed.move_host(member, old);
        self.network.set_hosts(old + 1);
        let hosts = self.events.values_mut().filter_map(Event::host);
        hosts.filter(|host| **host == member).for_each(|host| *host = old);
        self.asked.push(old);
        let (stale, are_both_heard) = (self.draw_stale(member), self.thief.random_bool(0.2));
        self.twins = Some(Twins { member, stale, are_both_heard });
        self.schedule(self.now + 1, Event::Restart { node: member });
        let lasts = match self.conditions.scenario.profile {
            Some(Profile::Fences) => 2_000_000..3_000_000,
            _ => 3_000_000..7_000_000,
        };
        let ends = self.now + self.thief.random_range(lasts);
        self.schedule(ends, Event::EndTwins);
    }

    /// Draws the peers that still reach the old host: mostly as many followers as make a majority
    /// with it.
    fn draw_stale(&mut self, member: usize) -> u32 {
        let mut stale = self.members_that(|node| !node.leads()) & !(1 << member);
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
        self.note(|| format!("the side of the old twin: {:08b}", side as u8));
        self.schedule(ends, Event::Heal { partition });
    }

    /// Turns the old host off for good.
    pub(crate) fn end_twins(&mut self) -> Result<(), Violation> {
        let Some(Twins { member, .. }) = self.twins else { return Ok(()) };
        let host = self.conditions.nodes;
        self.note(|| format!("the old twin of n{} is turned off", self.nodes[host].id));
        self.kill(host)?;
        let old = self.nodes.remove(host);
        let logs = self.nodes.iter().filter_map(|node| node.replica()).map(|it| it.log());
        let fenced = logs.map(|log| log.fence(old.id)).max().unwrap_or_default();
        self.nodes[member].outlive(old, fenced);
        self.twins = None;
        self.network.set_hosts(host);
        self.asked.retain(|node| *node != host);
        self.events.retain(|_, event| event.host().is_none_or(|node| *node != host));
        Ok(())
    }
}
