//! Partial partitions, in each of which one follower, the hub, reaches a majority in both
//! directions.

use std::time::{Duration, Instant};

use anyhow::Result;
use testbed::Cluster;

use super::{connect, cut, write};

/// Number of entries that the hub of a [`Partition::StaleBridge`] lacks.
const MISSED: usize = 20;

/// Which links are left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Partition {
    /// Only those of the hub.
    Bridge,
    /// The same, but the hub lacks entries, and the leader is cut off.
    StaleBridge,
    /// Those of the hub with just enough other nodes, and of all other pairs only one direction.
    OneWay,
    /// All but those on which the leader sends.
    MuteLeader,
    /// All but those on which the leader receives.
    DeafLeader,
}

impl Partition {
    /// Cuts the links, and returns the time until a write at the hub succeeds.
    pub(super) fn inject(
        self,
        cluster: &mut Cluster,
        leader: usize,
        hub: usize,
    ) -> Result<Duration> {
        if self == Partition::StaleBridge {
            cut(cluster, |from, to| from != hub && to != hub);
            let mut client = connect(cluster, leader)?;
            (0..MISSED).try_for_each(|_| write(&mut client))?;
        }
        let (mut client, nodes) = (connect(cluster, hub)?, cluster.nodes.len());
        let is_near = |node: usize| (node + nodes - hub) % nodes <= nodes / 2;
        let begun = Instant::now();
        cut(cluster, |from, to| {
            let is_of = |node| from == node || to == node;
            match self {
                Partition::Bridge => is_of(hub),
                Partition::StaleBridge => is_of(hub) && !is_of(leader),
                Partition::OneWay => (is_of(hub) && is_near(from) && is_near(to)) || from < to,
                Partition::MuteLeader => from != leader,
                Partition::DeafLeader => to != leader,
            }
        });
        write(&mut client).map(|()| begun.elapsed())
    }
}
