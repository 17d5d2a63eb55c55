//! Rejects client requests while the node's lifecycle does not allow it to serve.

use tokio::sync::watch;

use crate::group::api::{Batch, NodeRefusal, Outcome};
use crate::group::requests::pending::Placement;
use crate::lifecycle::{Service, Standing};
use crate::node::mailbox::Mailbox;

impl Mailbox {
    /// Submits a client's batch, or refuses it, as soon as the node knows whether it serves.
    pub async fn submit_if_serving(
        &self,
        standing: &watch::Receiver<Standing>,
        batch: Batch,
        placement: Placement,
    ) -> Outcome {
        match self.refusal(standing).await {
            Some(refusal) => refusal,
            None => self.submit_at(batch, placement).await,
        }
    }

    /// Waits until the node knows whether it serves. If it does not, returns the outcome with which
    /// every batch is refused.
    pub async fn refusal(&self, standing: &watch::Receiver<Standing>) -> Option<Outcome> {
        let mut service = standing.borrow().service;
        if service == Service::Pending {
            service = Box::pin(self.decided_service(standing.clone())).await;
        }
        match service {
            Service::Open => None,
            Service::Pending => Some(Outcome::Stopped),
            Service::Removed => Some(Outcome::Refused(NodeRefusal::NotAMember)),
            Service::OtherCluster => Some(Outcome::Refused(NodeRefusal::OtherCluster)),
        }
    }

    async fn decided_service(&self, mut standing: watch::Receiver<Standing>) -> Service {
        tokio::select! {
            Ok(decided) = standing.wait_for(|it| it.service != Service::Pending) => decided.service,
            () = self.stopping() => Service::Pending,
        }
    }
}
