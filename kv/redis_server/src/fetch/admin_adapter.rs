//! Presents a [`Backend`] to the dispatcher of the `RAFT.*` commands, which is shared with embedded
//! nodes.

use admin::server::audit;
use admin::server::commands::{
    AdministeredNode, MembershipRestrictions, View, dispatch_or_forward,
};
use admin::{Caller, Reply};
use messages::Level;
use servers::group::admin::levels::NotRaised;
use servers::group::admin::requests::{Done, NotDone, Order};
use servers::group::api::{Snapshot, SnapshotError};
use servers::group::health::digests::{NotVerified, Verified};
use store::arguments;

use crate::backend::Backend;
use crate::background::user_sync;
use crate::route_target::classify;
use crate::server::RedisServer;
use crate::server::login::Login;

/// Implements [`AdministeredNode`] for a node of the key-value store.
pub struct StoreNode<'a, B> {
    pub server: &'a RedisServer,
    pub backend: &'a B,
}

impl<B: Backend> StoreNode<'_, B> {
    /// Executes a client's admin request, here or at the leader.
    pub async fn execute_at_leader<'a>(
        &self,
        name: &str,
        arguments: impl IntoIterator<Item = &'a [u8]>,
        login: &Login,
    ) -> Reply {
        let (arguments, forward) = (Vec::from_iter(arguments), |words| self.forward(words, login));
        let execute = dispatch_or_forward(self, name, arguments.clone(), forward);
        audit::admin_request(login.actor(), name, &arguments, execute).await
    }

    /// Forwards an admin request to the leader. The leader trusts this node, so the client's
    /// permissions are first checked again against the leader's current users.
    async fn forward(&self, words: Vec<Vec<u8>>, login: &Login) -> Option<Reply> {
        let (guard, now) = (&self.server.guard, (self.server.settings.clock)());
        if login.caller() != Caller::KnowsSecret {
            if !user_sync::ask_if_led(guard, self.backend, now).await {
                return None;
            }
            let request = arguments::encode(Vec::from_iter(words.iter().map(Vec::as_slice)));
            if let Err(refusal) = login.check(|| classify(&request).attempts(&request)) {
                let mut error = Vec::new();
                login.note(refusal, false, now);
                guard.put_refusal(refusal, &mut error);
                return admin::protocol::resp::read(&mut &error[..]).ok();
            }
        }
        self.backend.forward(words, login.caller()).await
    }
}

impl<B: Backend> AdministeredNode for StoreNode<'_, B> {
    fn view(&self) -> View {
        self.server.view(self.backend.status())
    }

    fn membership_restrictions(&self) -> MembershipRestrictions {
        self.backend.membership_restrictions()
    }

    async fn snapshot(&self) -> Result<Snapshot, SnapshotError> {
        self.backend.snapshot().await
    }

    async fn verify(&self) -> Result<Verified, NotVerified> {
        self.backend.verify().await
    }

    async fn raise_level(&self) -> Result<Level, NotRaised> {
        self.backend.raise_level().await
    }

    async fn administer(&self, order: Order) -> Result<Done, NotDone> {
        self.backend.order(order).await
    }
}
