//! The administrative port of an embedded node. With a secret, it must tell nothing to those who
//! have not proved it. Certificates are checked before, by the port's encryption.

use std::sync::Arc;
use std::time::Duration;

use config::limits::Files;
use servers::net::listen::Listeners;
use servers::net::socket::Encryption;

use crate::protocol::protection;
use crate::protocol::resp::Reply;
use crate::server::audit::{Actor, User};
use crate::server::commands::View;
use crate::server::forwarding::Caller;
use crate::server::frontend::{Forwarding, Frontend, NotCaughtUp};
use crate::server::metrics;
use crate::server::node::{Admin, Present};
use crate::server::resp_server::{self, Connection};

/// Maximum size of a request, in bytes. The longest has the names and addresses of two sites.
const MAX_REQUEST: usize = 16 << 10;

const DENIED: &str =
    "DENIED this node answers only those who know its secret. Set $RAFT_CLUSTER_SECRET";

impl Admin {
    /// Answers at an embedded node's administrative port, and keeps its record, until it stops.
    pub async fn serve(
        self: Arc<Self>,
        listeners: Listeners,
        encryption: Option<Arc<dyn Encryption>>,
    ) {
        let shared = Arc::clone(&self);
        let answer = move |connection| Arc::clone(&shared).answer(connection);
        let take_client_latency = || std::mem::take(&mut self.counters().client_latency);
        let count_leader = || self.counters().leaders_seen += 1;
        // An application's requests are timed from its own thread, so they include this one's lag.
        let record = self.record_frames(|| self.present(None), take_client_latency, drop);
        tokio::select! {
            () = resp_server::serve(listeners, encryption, answer) => {}
            () = record => {}
            () = metrics::count_leaders(self.mailbox.published().leadership(), count_leader) => {}
            () = self.mailbox.stopping() => {}
        }
    }

    /// Sets the cluster's lease, as `RAFT.SET` does. Returns whether that was done.
    pub async fn set_lease(&self, lease: Duration) -> bool {
        let (frontend, millis) =
            (EmbeddedFrontend::of_application(self), lease.as_millis().to_string());
        let reply = self.order(&frontend, "raft.set", &[b"lease", millis.as_bytes()]).await;
        !matches!(reply, Reply::Error(_))
    }

    async fn answer(self: Arc<Self>, mut connection: Connection) -> Option<()> {
        connection.max_request = MAX_REQUEST;
        let mut backup = None;
        loop {
            let words = connection.request().await?;
            if self.settings.locks[protection::SECRET] && !connection.knows_secret() {
                return connection.reply(&Reply::Error(DENIED.into())).await;
            }
            let words = Vec::from_iter(words.iter().map(Vec::as_slice));
            let frontend = EmbeddedFrontend { admin: &self, actor: connection.actor() };
            if words.is_empty() {
                return connection.reply(&self.refuse_invalid()).await;
            }
            connection.admit(MAX_REQUEST);
            let reply = match words[..] {
                [name] if name.eq_ignore_ascii_case(b"ping") => Reply::Status("PONG".into()),
                _ => self.dispatch(&frontend, &words, &mut backup).await,
            };
            connection.reply(&reply).await?;
        }
    }
}

/// An embedded node and one of its clients. It has no users, so whoever gets in may do everything.
pub(crate) struct EmbeddedFrontend<'a> {
    admin: &'a Admin,
    actor: Actor,
}

impl EmbeddedFrontend<'_> {
    /// Returns the frontend for requests of the node's own application.
    pub fn of_application(admin: &Admin) -> EmbeddedFrontend<'_> {
        EmbeddedFrontend { admin, actor: Actor { user: User::Local, address: None } }
    }
}

impl Frontend for EmbeddedFrontend<'_> {
    fn view(&self) -> View {
        self.admin.view()
    }

    fn present(&self, files: Option<Files>, _: u64) -> Present {
        self.admin.present(files)
    }

    async fn catch_up(&self) -> Result<(), NotCaughtUp> {
        if let Some(refusal) = self.admin.refusal_of_witness() {
            return Err(NotCaughtUp { error: Reply::Error(refusal), is_witness: true });
        }
        let text = "TRYAGAIN no backup: no leader for this node to catch up with; ask another";
        let failed = || NotCaughtUp { error: Reply::Error(text.into()), is_witness: false };
        self.admin.catch_up().await.ok_or_else(failed)
    }

    fn export_users(&self) -> Option<Vec<u8>> {
        None
    }

    fn actor(&self) -> Actor {
        self.actor.clone()
    }

    fn caller(&self) -> Caller {
        match self.actor.user {
            User::Secret => Caller::KnowsSecret,
            _ => Caller::DefaultUser,
        }
    }

    async fn check_forwarding(&self, _: &[Vec<u8>]) -> Forwarding {
        Forwarding::Allowed
    }
}
