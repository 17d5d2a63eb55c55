//! Decides which service a restored cluster continues. A rescue and a copy can have identical
//! files, so this must never guess: where both are possible, the operator has to say which.

use std::collections::BTreeSet;

use messages::{ClusterId, Mandate};

use crate::Lineage;
use crate::command::join_names;
use crate::lineage::founding_epoch;

/// The mandate and the predecessors of a cluster whose id is not known yet. The default is that of
/// a copy, which begins a service of its own, and stops nobody.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Claim {
    /// See [`Mandate::epoch`].
    pub epoch: u64,
    /// See [`Mandate::service`].
    pub service: ClusterId,
    /// See [`Lineage::predecessors`].
    pub predecessors: BTreeSet<ClusterId>,
}

/// What a restore or a recovery replaces, and what the operator has said about that.
#[derive(Clone, Copy, Debug)]
pub struct RestoreFacts<'a> {
    /// The data directories that are replaced, beginning with the one that has the newest log.
    pub directories: &'a [Lineage],
    /// The names of the members that take no part.
    pub omitted: &'a BTreeSet<String>,
    /// Whether the operator has named those with `--without`.
    pub names_omitted: bool,
    /// For `--supersede`, the source's cluster.
    pub superseded: Option<&'a Lineage>,
    /// The time, in microseconds since 1970.
    pub clock: u64,
}

impl Claim {
    /// Returns the claim of a restore or a recovery.
    ///
    /// # Errors
    /// If it is unclear which cluster the operator wants to stop. The text offers the choices.
    pub fn of_restore(facts: RestoreFacts) -> Result<Claim, String> {
        let RestoreFacts { directories, omitted, names_omitted, superseded, clock } = facts;
        let (omits, names) = (!omitted.is_empty(), join_names(omitted));
        let is_replaced = |cluster| directories.iter().any(|it| it.cluster == cluster);
        let (continued, is_forced) = match (superseded, directories.first()) {
            (Some(source), Some(own)) if omits && !own.is_of_same_service(source) => {
                return Err(format!(
                    "the source is not from cluster {:016x} or its predecessors, so --supersede \
                     would not stop the members that take no part ({names}). To stop them, restore \
                     with --cluster and --without instead. To stop the source's cluster, restore \
                     into empty data directories",
                    own.cluster.0
                ));
            }
            (Some(source), Some(own))
                if !is_replaced(own.mandate.cluster) && !own.is_of_same_service(source) =>
            {
                return Err(format!(
                    "the source is of another service than the old data, so --supersede would stop \
                     the source's cluster {:016x}, and not cluster {:016x}, for which the old data \
                     has stopped. If you want that, restore into empty data directories",
                    source.cluster.0, own.mandate.cluster.0
                ));
            }
            (Some(source), _) => (source, true),
            (None, None) if omits => {
                return Err(format!(
                    "all nodes are empty, so none knows the cluster of {names}. To replace the \
                     source's cluster, add --supersede. To make a copy, take those hosts off \
                     cluster.members"
                ));
            }
            (None, None) => return Ok(Claim::default()),
            (None, Some(own)) if !is_replaced(own.mandate.cluster) => {
                return Err(format!(
                    "the old data is of cluster {:016x}, which has stopped for cluster {:016x}. To \
                     stop that one in turn, restore its data with --supersede. To make a copy, restore into empty \
                     data directories",
                    own.cluster.0, own.mandate.cluster.0
                ));
            }
            (None, Some(own)) if omits && !names_omitted => {
                return Err(format!(
                    "the old data is of cluster {:016x}, which has members that cluster.members \
                     lacks, or has at other addresses: {names}. To replace that cluster, list them, \
                     or add --supersede to stop them. To make a copy, restore into empty data \
                     directories",
                    own.cluster.0
                ));
            }
            (None, Some(own)) => (own, omits),
        };
        let known = directories.iter().filter(|it| it.is_of_same_service(continued));
        let latest = continued.informed_by(known.clone()).mandate;
        // A restore in place only counts, so that leftover directories outrank no forced choice.
        let epoch = latest.epoch.saturating_add(1).max(if is_forced { clock } else { 0 });
        let predecessors = known.chain([continued]).flat_map(Lineage::clusters).collect();
        Ok(Claim { epoch: founding_epoch(epoch), service: latest.service, predecessors })
    }

    /// Returns the claim with which a cluster that runs has begun.
    pub fn of_lineage(Lineage { mandate, predecessors, .. }: &Lineage) -> Claim {
        Claim { epoch: mandate.epoch, service: mandate.service, predecessors: predecessors.clone() }
    }

    /// Returns the claim of hosts that restore one cluster, each over its own directory.
    pub fn merge(claims: &[Claim]) -> Claim {
        let mut latest = claims.iter().filter(|it| it.epoch > 0).max().cloned().unwrap_or_default();
        for claim in claims.iter().filter(|it| it.service == latest.service) {
            latest.predecessors.extend(&claim.predecessors);
        }
        latest
    }

    /// Returns the mandate of the cluster that begins with this claim. A copy records none.
    pub fn mandate(&self, cluster: ClusterId) -> Mandate {
        match self.epoch {
            0 => Mandate::default(),
            epoch => Mandate { epoch, cluster, service: self.service },
        }
    }
}
