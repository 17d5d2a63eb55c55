//! Serves `/metrics`, `/livez` and `/readyz` on a separate port. Requires no password, so it must
//! never reveal a key or a value, and never change anything.

mod metrics;

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

use admin::Admin;
use admin::server::http::{self, Monitored};
use admin::server::metrics::count_leaders;
use servers::group::status::Leadership;
use servers::net::listen::Listeners;
use tokio::sync::watch;

use crate::backend::Backend;
use crate::background::user_sync;
use crate::fetch::{Fetch, Fetched};
use crate::server::RedisServer;

/// The HTTP server for monitoring.
pub struct Http<B> {
    server: Rc<RedisServer>,
    backend: Rc<B>,
    admin: Arc<Admin>,
    leaders_seen: Cell<u64>,
}

impl<B: Backend> Http<B> {
    /// Creates an HTTP server that reports on this Redis server and its node.
    pub fn new(server: Rc<RedisServer>, backend: Rc<B>, admin: Arc<Admin>) -> Http<B> {
        Http { server, backend, admin, leaders_seen: Cell::new(0) }
    }

    /// Answers requests until it is dropped. Must run where local tasks can be spawned.
    pub async fn serve(self, listeners: Listeners, leadership: watch::Receiver<Leadership>) {
        let http = Rc::new(self);
        let counting = count_leaders(leadership, || http.leaders_seen.update(|seen| seen + 1));
        tokio::join!(http::serve(listeners, Rc::clone(&http)), counting);
    }
}

impl<B: Backend> Monitored for Http<B> {
    async fn metrics(&self) -> String {
        let (server, admin, files) = (&self.server, &self.admin, self.admin.files().await);
        let fetched = Fetched::new(&[Fetch::Keyspace, Fetch::Stages], &*self.backend, server).await;
        let (seen, ends) = (self.leaders_seen.get(), (admin.settings.certificates)().ends);
        metrics::page(server, self.backend.status(), &fetched, files, seen, ends)
            + &admin::protocol::disk::metrics(admin.mailbox.published().disk_usage())
            + &admin.health_metrics(server.obstacle())
            + &admin.archive_metrics()
            + &admin.witness_metrics()
            + &admin.standby_metrics()
    }

    /// Performs a linearizable read. Fetching the users is the only one that needs no permissions.
    async fn read(&self) -> bool {
        user_sync::fetch_if_leader_known(
            &self.server.access_control,
            &*self.backend,
            (self.server.settings.clock)(),
        )
        .await
    }

    fn is_stopping(&self) -> bool {
        self.server.stopping.get()
    }

    fn why_not_ready(&self) -> Option<String> {
        self.admin.why_not_ready().or_else(|| self.server.why_closed())
    }
}
