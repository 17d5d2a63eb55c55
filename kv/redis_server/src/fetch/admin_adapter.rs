//! Presents a [`Backend`] to the dispatcher of the `RAFT.*` commands, which is shared with embedded
//! nodes.

use admin::server::commands::{AdministeredNode, MembershipRestrictions, View};
use messages::Level;
use servers::group::admin::levels::RaiseLevelError;
use servers::group::admin::requests::{AdminError, AdminSuccess, Order};
use servers::group::api::{Snapshot, SnapshotError};
use servers::group::health::digests::{VerifyError, VerifyOutcome};

use crate::backend::Backend;
use crate::server::RedisServer;

/// Implements [`AdministeredNode`] for a node of the key-value store.
pub struct AdminAdapter<'a, B> {
    pub server: &'a RedisServer,
    pub backend: &'a B,
}

impl<B: Backend> AdministeredNode for AdminAdapter<'_, B> {
    fn view(&self) -> View {
        self.server.view(self.backend.status())
    }

    fn membership_restrictions(&self) -> MembershipRestrictions {
        self.backend.membership_restrictions()
    }

    async fn snapshot(&self) -> Result<Snapshot, SnapshotError> {
        self.backend.snapshot().await
    }

    async fn verify(&self) -> Result<VerifyOutcome, VerifyError> {
        self.backend.verify().await
    }

    async fn raise_level(&self) -> Result<Level, RaiseLevelError> {
        self.backend.raise_level().await
    }

    async fn administer(&self, order: Order) -> Result<AdminSuccess, AdminError> {
        self.backend.administer(order).await
    }
}
