//! The one rule by which a node stops because of another cluster: it keeps the latest mandate of
//! its service, and serves only if that names its cluster.

use std::collections::BTreeSet;

use messages::{ClusterId, Mandate, MemberRoles, Supersession};

/// The epochs of clusters that have no recorded mandate are multiples of this. They are above every
/// count of restores, and leave room for restores in place.
const DERIVED_EPOCH_STEP: u64 = 1 << 32;
/// The epochs that were taken from a clock are above this.
const LAST_DERIVED_EPOCH: u64 = 1 << 48;

/// Returns the first epoch from `lowest` on with which a cluster may begin. These are the odd ones.
pub(crate) fn founding_epoch(lowest: u64) -> u64 {
    lowest | 1
}

/// Returns the first epoch from `lowest` on with which an existing cluster may be chosen again.
pub(crate) fn resuming_epoch(lowest: u64) -> u64 {
    lowest.saturating_add(lowest % 2)
}

/// What a node knows of its cluster's place in a service, and tells other nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Lineage {
    /// The node's cluster.
    pub cluster: ClusterId,
    /// The latest mandate that the node knows.
    pub mandate: Mandate,
    /// The clusters of the service that have given way to this one. Up to version 0.6.0, these were
    /// the only record of which clusters belong together.
    pub predecessors: BTreeSet<ClusterId>,
    /// The replacements that preceded a restore by version 0.6.0. It did not record whether that
    /// made a copy, so they stop the replaced clusters, but do not make this one part of a service.
    pub inherited: BTreeSet<Supersession>,
}

impl Lineage {
    /// Returns the lineage of a cluster that has replaced none, and so begins a service.
    pub fn first(cluster: ClusterId) -> Lineage {
        Lineage::new(cluster, Mandate::default(), BTreeSet::new(), false)
    }

    /// Returns the lineage that a snapshot or a backup of `cluster` records.
    pub fn of_state(cluster: ClusterId, roles: &MemberRoles) -> Lineage {
        Lineage::new(cluster, roles.mandate, roles.predecessors(), false)
    }

    /// Returns the lineage of a cluster with a `recorded` mandate. If version 0.6.0 has recorded
    /// none, the epoch follows from the predecessors: each successor had more than the cluster that
    /// it replaced, and a cluster that `has_resumed` has as many as the one that it abandoned.
    pub(crate) fn new(
        cluster: ClusterId,
        recorded: Mandate,
        mut predecessors: BTreeSet<ClusterId>,
        has_resumed: bool,
    ) -> Lineage {
        predecessors.remove(&cluster);
        let epoch = (2 * predecessors.len() as u64 + u64::from(has_resumed)) * DERIVED_EPOCH_STEP;
        let derived = Mandate { epoch, cluster, service: cluster };
        let mandate = if recorded.epoch > 0 { recorded } else { derived };
        Lineage { cluster, mandate, predecessors, inherited: BTreeSet::new() }
    }

    /// Returns the mandate that a successor has at least, if only its id is known.
    pub(crate) fn presumed_mandate_of(&self, successor: ClusterId) -> Mandate {
        let predecessors = self.predecessors.iter().copied().chain([self.cluster]).collect();
        Lineage::new(successor, Mandate::default(), predecessors, false).mandate
    }

    /// Returns the mandate that a node with this lineage keeps after it has heard from another.
    pub fn after_hearing(&self, other: &Lineage) -> Mandate {
        if let Some(resumed) = self.undoing(other.mandate).or_else(|| other.undoing(self.mandate)) {
            return resumed;
        }
        if other.has_passed(self) {
            let next = self.mandate.epoch.saturating_add(1);
            return Mandate { epoch: other.mandate.epoch.max(next), ..other.mandate };
        }
        let is_later =
            other.mandate.epoch > 0 && other.mandate > self.mandate && !self.has_passed(other);
        if is_later && self.is_of_same_service(other) {
            return other.mandate;
        }
        // The other cluster may be a copy, whose own mandate this node must not pass on.
        let is_news = |it: &&Supersession| {
            it.old == self.cluster && !self.predecessors.contains(&it.successor)
        };
        let presumed = other.inherited.iter().filter(is_news);
        presumed.map(|it| self.presumed_mandate_of(it.successor)).fold(self.mandate, Mandate::max)
    }

    /// Returns the mandate that records a `--resume` by version 0.6.0, if that has kept this cluster,
    /// or one that it continues, in the place of the one that began with `mandate`. Such a choice has
    /// no time, but it came after the beginning of each cluster that it names.
    pub(crate) fn undoing(&self, mandate: Mandate) -> Option<Mandate> {
        let is_undone = self.mandate.epoch < LAST_DERIVED_EPOCH
            && mandate.epoch >= LAST_DERIVED_EPOCH
            && mandate.epoch == founding_epoch(mandate.epoch)
            && self.successor().is_none()
            && self.predecessors.contains(&mandate.cluster);
        let epoch = resuming_epoch(mandate.epoch);
        is_undone.then_some(Mandate { epoch, cluster: self.cluster, ..mandate })
    }

    /// Returns whether this cluster has replaced the one that `old` has chosen, although its derived
    /// epoch may be lower: backups of version 0.6.0 omit the successors that a cluster has abandoned.
    fn has_passed(&self, old: &Lineage) -> bool {
        (DERIVED_EPOCH_STEP..LAST_DERIVED_EPOCH).contains(&old.mandate.epoch)
            && self.successor().is_none()
            && self.predecessors.contains(&old.mandate.cluster)
            && old.clusters().all(|its| its != self.cluster)
            && old.clusters().any(|its| self.clusters().all(|own| own != its))
    }

    /// Returns this lineage with the latest mandate of its service among the `others`.
    #[must_use]
    pub fn informed_by<'a>(&self, others: impl IntoIterator<Item = &'a Lineage>) -> Lineage {
        let heard = others.into_iter().map(|other| self.after_hearing(other));
        Lineage { mandate: heard.max().unwrap_or(self.mandate), ..self.clone() }
    }

    /// Returns the cluster that serves in the place of this one, if there is one.
    pub fn successor(&self) -> Option<ClusterId> {
        Some(self.mandate.cluster).filter(|chosen| *chosen != self.cluster)
    }

    /// Returns whether an operator has chosen this cluster over another.
    pub fn is_chosen(&self) -> bool {
        self.mandate.epoch > 0 && self.successor().is_none()
    }

    /// Returns whether this cluster has taken the place of another, or will once it serves.
    pub fn replaces(&self, other: &Lineage) -> bool {
        self.cluster != other.cluster && other.after_hearing(self).cluster == self.cluster
    }

    /// Returns whether two clusters have a common history, so that only one of them may serve.
    pub fn is_of_same_service(&self, other: &Lineage) -> bool {
        self.clusters().any(|own| other.clusters().any(|its| its == own))
    }

    /// Returns the clusters of the service that this one knows.
    pub fn clusters(&self) -> impl Iterator<Item = ClusterId> {
        [self.cluster, self.mandate.service].into_iter().chain(self.predecessors.iter().copied())
    }
}
