//! Rejects client requests while the node's lifecycle does not allow it to serve.

use tokio::sync::watch;

use crate::group::api::{Batch, NodeRefusal, Outcome};
use crate::group::requests::pending::Placement;
use crate::lifecycle::{LifecycleStatus, ServiceState};
use crate::node::mailbox::Mailbox;

impl Mailbox {
    /// Submits a client's batch, or refuses it, as soon as the node knows whether it serves.
    pub async fn submit_if_serving(
        &self,
        lifecycle_status: &watch::Receiver<LifecycleStatus>,
        batch: Batch,
        placement: Placement,
    ) -> Outcome {
        match self.refusal(lifecycle_status).await {
            Some(refusal) => refusal,
            None => self.submit_at(batch, placement).await,
        }
    }

    /// Waits until the node knows whether it serves. If it does not, returns the outcome with which
    /// every batch is refused.
    pub async fn refusal(
        &self,
        lifecycle_status: &watch::Receiver<LifecycleStatus>,
    ) -> Option<Outcome> {
        let mut service = lifecycle_status.borrow().service;
        if service == ServiceState::Pending {
            service = Box::pin(self.decided_service(lifecycle_status.clone())).await;
        }
        match service {
            ServiceState::Open => None,
            ServiceState::Pending => Some(Outcome::Stopped),
            ServiceState::Removed => Some(Outcome::Refused(NodeRefusal::NotAMember)),
            ServiceState::OtherCluster => Some(Outcome::Refused(NodeRefusal::OtherCluster)),
            ServiceState::Superseded => Some(Outcome::Refused(NodeRefusal::Superseded)),
        }
    }

    async fn decided_service(
        &self,
        mut lifecycle_status: watch::Receiver<LifecycleStatus>,
    ) -> ServiceState {
        tokio::select! {
            Ok(decided) = lifecycle_status.wait_for(|it| it.service != ServiceState::Pending) => decided.service,
            () = self.stopping() => ServiceState::Pending,
        }
    }
}
