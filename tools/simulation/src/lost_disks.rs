//! Nodes that lose their disks, and start with empty ones or with older copies. What a majority has
//! promised must survive, so one node at a time loses its disk, and none while its absence leaves
//! no majority.

use rand::RngExt;

use crate::checks::Violation;
use crate::node::Node;
use crate::settings::Kind;
use crate::workload::Workload;
use crate::world::{Event, World};

impl<W: Workload> World<W> {
    pub(crate) fn schedule_lost_disk(&mut self) {
        if self.trouble.empty_every > 0 {
            let at = self.now + self.thief.random_range(1..2 * self.trouble.empty_every);
            self.schedule(at, Event::EmptyDisk);
        }
    }

    pub(crate) fn on_lost_disk(&mut self) -> Result<(), Violation> {
        self.schedule_lost_disk();
        if self.trouble.empty_every == 0 {
            return Ok(());
        }
        let ends = self.now + self.thief.random_range(10_000..self.trouble.fault_length);
        let has_older = |node: &usize| {
            let mut others = (0..self.nodes.len()).filter(|other| other != node);
            others.all(|other| self.nodes[*node].has_older_disk_for(&self.nodes[other]))
        };
        let older = (0..self.nodes.len()).find(|node| has_older(node) && self.may_lose_disk(*node));
        if let Some(node) = older {
            return self.put_older_disk_back(node, ends);
        }
        let node = self.thief.random_range(0..self.nodes.len());
        if self.trouble.older_disks {
            self.nodes.iter_mut().for_each(Node::copy_disk);
        }
        if !self.may_lose_disk(node) {
            return Ok(());
        }
        self.report.faults.add(Kind::EmptiedDisk);
        self.end_until(Kind::EmptiedDisk, node, ends)?;
        self.note(|| format!("n{} loses its disk", self.nodes[node].id));
        self.nodes[node].lose_disk(&self.cluster);
        Ok(())
    }

    /// Ends the node, and mostly all others, so that only their disks can tell that its disk is
    /// older.
    fn put_older_disk_back(&mut self, node: usize, ends: u64) -> Result<(), Violation> {
        self.report.faults.add(Kind::OlderDisk);
        let ends_all = self.thief.random_bool(0.7) && self.agree_on_members();
        for place in (0..self.nodes.len()).filter(|place| *place == node || ends_all) {
            let later = self.thief.random_range(0..self.trouble.fault_length);
            self.end_until(Kind::OlderDisk, place, ends + later)?;
        }
        self.note(|| format!("n{} gets an older disk", self.nodes[node].id));
        self.nodes[node].take_older_disk();
        Ok(())
    }

    /// Whether all nodes run, and a crash of all could not bring other members back.
    fn agree_on_members(&self) -> bool {
        let mut members = self.nodes.iter().map(|node| {
            let log = node.replica()?.log();
            (log.durable() == log.last().index).then(|| log.membership())
        });
        let first = members.next().flatten();
        first.is_some() && members.all(|other| other == first)
    }

    pub(crate) fn may_lose_disk(&self, node: usize) -> bool {
        self.nodes[node].is_up() && self.others_suffice(node)
    }

    /// Whether all others keep their promises, have some of the log, and are a majority by all
    /// logs. The node's own counts, too: it may have sent a change of the members that nobody has
    /// yet.
    pub(crate) fn others_suffice(&self, node: usize) -> bool {
        let others = || self.nodes.iter().enumerate().filter(|(place, _)| *place != node);
        let keeps = |other: &Node<_>| !other.promises().forgets() && !other.promises().is_blank();
        let places = others().fold(0, |places, (place, _)| places | 1 << place);
        let is_majority = |other: &Node<_>| {
            other.replica().is_some_and(|replica| {
                let (voters, before) = self.voters_of(replica.log());
                voters.decide(places) && before.decide(places)
            })
        };
        // A paused leader may have an order for a change that no log shows yet.
        let has_order = |other: &Node<_>| other.leads() && !other.is_awake();
        let are_majority = || self.nodes.iter().all(|each| is_majority(each) && !has_order(each));
        others().all(|(_, other)| keeps(other) && !other.is_rotten())
            && (!self.trouble.changes || are_majority())
            && self.nodes.len() >= 3
    }
}
