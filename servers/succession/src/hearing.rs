//! What a node tells others of its [`Lineage`], and what it stores when it hears of theirs. Must
//! only be given what a host with the cluster's credentials has said.

use messages::{ClusterId, Mandate, MemberRoles};

use crate::{Claim, Lineage, Stop, TakeoverState};

impl TakeoverState {
    /// Returns the lineage of a node of `cluster`, whose log has these roles.
    pub fn lineage(&self, cluster: ClusterId, roles: &MemberRoles) -> Lineage {
        let plan = self.plan.as_ref().filter(|plan| plan.to == cluster);
        // The plan's mandate is not stored by itself, since the node may yet go back.
        let planned = plan.and_then(|plan| plan.mandate).unwrap_or_default();
        let mut predecessors = roles.predecessors();
        predecessors.extend(plan.into_iter().flat_map(|plan| plan.predecessors()));
        predecessors.extend(self.abandoned_for(cluster));
        let has_resumed = self.abandoned_for(cluster).next().is_some();
        let recorded = self.mandate.max(roles.mandate).max(planned);
        let mut lineage = Lineage::new(cluster, recorded, predecessors, has_resumed);
        lineage.inherited.clone_from(&roles.inherited);
        // A stop of version 0.6.0, or one after a failed move, names only the successor.
        if let Some(successor) = self.successor_of(cluster).filter(|it| *it != recorded.cluster) {
            let presumed = lineage.presumed_mandate_of(successor);
            let epoch = presumed.epoch.max(lineage.mandate.epoch.saturating_add(1));
            lineage.mandate = Mandate { epoch, cluster: successor, ..lineage.mandate };
        }
        lineage
    }

    /// Returns the state of a node with the lineage `own`, after it has heard the `others`.
    pub fn after_hearing<'a>(
        &self,
        own: &Lineage,
        others: impl IntoIterator<Item = &'a Lineage>,
    ) -> TakeoverState {
        self.after_notice(own, own.informed_by(others).mandate)
    }

    /// Returns the state after a host has proved a mandate of this node's service. One without an
    /// epoch comes from version 0.6.0, which names only the successor.
    pub fn after_notice(&self, own: &Lineage, mut mandate: Mandate) -> TakeoverState {
        let (cluster, mut next) = (own.cluster, self.clone());
        if mandate.epoch == 0 && own.clusters().all(|known| known != mandate.cluster) {
            mandate = own.presumed_mandate_of(mandate.cluster);
        }
        if mandate.epoch == 0 || mandate <= own.mandate {
            return next;
        }
        let mandate = own.undoing(mandate).unwrap_or(mandate);
        let plan = self.accepted_plan(cluster);
        // A node that enters the successor of its plan, and then goes back, must not stay stopped.
        if plan.is_none_or(|plan| plan.to != mandate.cluster) {
            next.mandate = mandate;
        }
        let accepted = plan.map_or(0, |plan| plan.epoch());
        if mandate.cluster != cluster {
            next.stop = Some(Stop { cluster, successor: Some(mandate.cluster) });
        } else if mandate.epoch > accepted.max(self.withdrawn_epoch) {
            // An operator has kept this cluster while the node was away.
            next.withdraw(cluster);
            next.stop = None;
        } else {
            next.stop = self.stop_of(cluster).map(|stop| Stop { successor: None, ..stop });
        }
        next
    }

    /// Returns the state of a node that creates its directory in `cluster`, which has this claim.
    /// What the node knew before may be of another service.
    #[must_use]
    pub fn with_claim(&self, cluster: ClusterId, claim: &Claim) -> TakeoverState {
        let mut next = TakeoverState { mandate: claim.mandate(cluster), ..self.clone() };
        next.abandoned.extend(claim.predecessors.iter().map(|other| (cluster, *other)));
        next.stop.take_if(|stop| stop.successor.is_some());
        next
    }
}
