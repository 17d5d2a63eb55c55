//! The member list of each host, and the reports that follow from it. Reports for other hosts pass
//! through the production reply to `RAFT.STATUS`.

use std::collections::BTreeMap;
use std::time::Duration;

use admin::protocol::report;
use admin::protocol::status::{Names, cluster_status};
use messages::{Contact, Membership};
use rand::RngExt;
use servers::group::health::verdict::Situation;
use servers::lifecycle::{LifecycleSettings, Report};
use servers::peers::addresses::ConfiguredAddresses;
use servers::storage::Identity;

use crate::checks::Violation;
use crate::settings::Kind;
use crate::workload::Workload;
use crate::world::World;

/// The hosts that each host's file omits, one bit each.
pub(crate) type Omissions = [u32; u32::BITS as usize];

/// Returns what a process knows of the members without its log. A host's address is its name.
pub(super) fn names(identity: &Identity, settings: &LifecycleSettings) -> Names {
    let listed = settings.others.iter().map(|host| &host.name).chain([&settings.name]);
    let member = |name: &String| config::Member {
        name: name.clone(),
        client: name.clone(),
        peer: name.clone(),
    };
    Names {
        cluster: identity.cluster,
        members: admin::client::members::known(identity, &Vec::from_iter(listed.map(member))),
        silent_after: Duration::from_micros(settings.election.0 * 3 / 2),
        transport: String::new(),
    }
}

impl<W: Workload> World<W> {
    /// Returns the configuration of a host's next process.
    pub(super) fn configuration(&self, node: usize) -> LifecycleSettings {
        let mut settings = self.nodes[node].configuration(&self.cluster, &self.conditions);
        let omitted = self.omissions[self.member(node)];
        for host in (0..self.conditions.nodes).filter(|host| omitted >> host & 1 == 1) {
            settings.others.retain(|listed| listed.address != self.cluster.address(host));
        }
        settings
    }

    /// Returns the addresses in a host's file, by name.
    pub(crate) fn listed_addresses(&self, node: usize) -> BTreeMap<String, ConfiguredAddresses> {
        let omitted = self.omissions[self.member(node)];
        let listed = (0..self.conditions.nodes).filter(|host| omitted >> host & 1 == 0);
        let entry =
            |name: String| (name.clone(), ConfiguredAddresses { peer: name.clone(), client: name });
        listed.map(|host| entry(self.cluster.address(host))).collect()
    }

    /// Restarts a node with a list that omits a random minority of the hosts, or none.
    pub(crate) fn edit_list(&mut self, node: usize, restart: u64) -> Result<(), Violation> {
        let mut omitted = 0;
        for _ in 0..self.thief.random_range(0..=self.conditions.nodes / 2) {
            omitted |= 1 << self.thief.random_range(0..self.conditions.nodes);
        }
        omitted &= !(1 << node);
        if !self.risks_second_cluster(omitted) {
            self.omissions[node] = omitted;
        }
        self.take_down_until(Kind::Kill, node, restart)
    }

    /// Completes all files. Processes keep the lists with which they started, unless two omit each
    /// other: neither could call the other.
    pub(crate) fn correct_lists(&mut self) -> Result<(), Violation> {
        for node in 0..self.conditions.nodes {
            let omits = |one: usize, other: usize| self.omissions[one] >> other & 1 == 1;
            if (0..node).any(|other| omits(node, other) && omits(other, node)) {
                self.kill(node)?;
            }
        }
        self.omissions = Omissions::default();
        Ok(())
    }

    /// Adds the contacts that `raft member` logs: those of new members, and those in the leader's
    /// list.
    pub(crate) fn add_contacts(&self, leader: usize, wanted: &mut Membership) {
        let Some(present) = self.nodes[leader].replica().map(|it| it.membership()) else { return };
        let omitted = self.omissions[self.member(leader)];
        let is_listed = |node| self.cluster.host(node).is_some_and(|host| omitted >> host & 1 == 0);
        let known = wanted.all().filter(|node| is_listed(*node) || !present.is_member(*node));
        for node in Vec::from_iter(known) {
            let name = self.cluster.name(node);
            wanted.contacts.insert(Contact {
                node,
                client: name.clone(),
                peer: name.clone(),
                name,
            });
        }
    }

    /// Returns the report that a running node's own lifecycle gets.
    pub(super) fn own_report(&self, node: usize) -> Option<Report> {
        let (server, names) = (self.nodes[node].server()?, self.names_of(node)?);
        Some(report::own(names, &server.status(), server.self_check(), &Default::default()))
    }

    /// Returns a running node's reply to `RAFT.STATUS`, as another host parses it.
    pub(super) fn report_for_others(&self, node: usize) -> Option<Report> {
        let (server, names) = (self.nodes[node].server()?, self.names_of(node)?);
        let (mut status, check) = (server.status(), server.self_check());
        status.survives = Situation::of(&status, server.evidence()).map(|it| it.verdict().survives);
        let named = cluster_status(&status, names);
        let lineage = succession::Lineage::first(names.cluster);
        let takeover = (Default::default(), lineage, Default::default());
        let json = report::write(named, (&status, &check), takeover, 0);
        Some(report::read(json.as_bytes()).expect("a node reads the replies of others"))
    }

    fn names_of(&self, node: usize) -> Option<&Names> {
        self.nodes[node].process.as_ref()?.names.as_ref()
    }
}
