//! A restore host by host. The bootstrap is one step, since it has a model of its own.

use std::collections::BTreeSet;

use messages::{ClusterId, LogPosition};
use succession::command::Role;
use succession::{Claim, RestoreFacts, TakeoverState, restored_index};

use super::node::{Files, HOSTS, NAMES, Node, bits};
use super::world::World;

impl World {
    /// Restores the backup on these hosts, which list only each other, unless one of them refuses.
    pub fn restore_by_host(&mut self, hosts: &[usize], supersedes: bool) {
        let backup = self.backup.clone().expect("the scenario takes one");
        let source = backup.lineage(&TakeoverState::default());
        let claim_of = |host: &usize| {
            let Node { files, takeover_state, .. } = &self.nodes[*host];
            let is_omitted = |other: &usize| {
                !hosts.contains(other)
                    && files.as_ref().is_some_and(|it| it.members[*other].is_some())
            };
            Claim::of_restore(RestoreFacts {
                directories: files.as_ref().map(|files| files.lineage(takeover_state)).as_slice(),
                omitted: &BTreeSet::from_iter(
                    HOSTS.filter(is_omitted).map(|it| NAMES[it].to_owned()),
                ),
                names_omitted: false,
                superseded: supersedes.then_some(&source),
                clock: self.clock(),
            })
        };
        let Ok(claims) = hosts.iter().map(claim_of).collect::<Result<Vec<_>, _>>() else { return };
        let (claim, cluster) = (Claim::merge(&claims), ClusterId(1_000 + self.past as u64));
        let files = Files {
            cluster,
            last: LogPosition { index: restored_index(backup.last.index, cluster), ..backup.last },
            members: [0, 1, 2, 3].map(|host| hosts.contains(&host).then_some(Role::Voter)),
            superseded: claim.predecessors.clone(),
            mandate: claim.mandate(cluster),
            sites: Default::default(),
            ..backup
        };
        self.established.insert(cluster);
        for host in hosts {
            self.nodes[*host] = Node {
                is_up: true,
                files: Some(files.clone()),
                takeover_state: TakeoverState::default().with_claim(cluster, &claim),
                unlisted: bits(HOSTS) & !bits(hosts.iter().copied()),
                ..Node::default()
            };
        }
    }
}
