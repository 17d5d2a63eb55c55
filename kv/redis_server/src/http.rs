//! `/metrics`, `/livez` and `/readyz`, at a port of their own. Asks for no password, so it must
//! never tell a key or a value, and never change anything.

mod exposition;
mod metrics;

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use servers::group::status::Leadership;
use servers::net::listen::Listeners;
use tokio::sync::watch;
use tokio::time::timeout;
use web::{Method, Request, Response, StatusCode};

use crate::backend::Backend;
use crate::fetch::{Fetch, Fetched, users};
use crate::server::RedisServer;

/// Maximum time for the read by which a node shows that it is ready.
const READY_WITHIN: Duration = Duration::from_secs(1);

const HEADERS: &[(&str, &str)] =
    &[("content-type", "text/plain; version=0.0.4; charset=utf-8"), ("allow", "GET, HEAD")];

/// The server for monitoring.
pub struct Http<B> {
    server: Rc<RedisServer>,
    backend: Rc<B>,
    leaders_seen: Cell<u64>,
}

impl<B: Backend> Http<B> {
    /// Creates a server that tells of this server for clients and of its node.
    pub fn new(server: Rc<RedisServer>, backend: Rc<B>) -> Http<B> {
        Http { server, backend, leaders_seen: Cell::new(0) }
    }

    /// Answers requests until it is dropped. Must run where local tasks can be spawned.
    pub async fn serve(self, listeners: Listeners, leadership: watch::Receiver<Leadership>) {
        let http = Rc::new(self);
        let answering = Rc::clone(&http);
        let serving = web::serve(listeners, async move |request| answering.answer(request).await);
        tokio::join!(serving, http.count_leaders(leadership));
    }

    async fn count_leaders(&self, mut leadership: watch::Receiver<Leadership>) {
        let mut counted = None;
        while let Ok(now) =
            leadership.wait_for(|now| now.leader.is_some() && Some(now.term) != counted).await
        {
            counted = Some(now.term);
            self.leaders_seen.update(|seen| seen + 1);
        }
    }

    async fn answer(&self, request: Request) -> Response {
        let (status, body) = match request.method {
            Method::GET | Method::HEAD => self.page(request.uri.path()).await,
            _ => (StatusCode::METHOD_NOT_ALLOWED, "405 Method Not Allowed\n".into()),
        };
        web::response(status, HEADERS, body)
    }

    async fn page(&self, path: &str) -> (StatusCode, String) {
        match path {
            "/metrics" => {
                let needs = [Fetch::Keyspace, Fetch::Files];
                let fetched = Fetched::new(&needs, &*self.backend, &self.server, None).await;
                let status = self.backend.status();
                let (seen, ends) = (self.leaders_seen.get(), self.backend.certificate_ends());
                (StatusCode::OK, metrics::page(&self.server, &status, &fetched, seen, ends))
            }
            "/livez" => (StatusCode::OK, "ok\n".into()),
            "/readyz" => match self.why_not_ready().await {
                None => (StatusCode::OK, "ok\n".into()),
                Some(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
            },
            _ => (StatusCode::NOT_FOUND, "there are /metrics, /livez and /readyz\n".into()),
        }
    }

    async fn why_not_ready(&self) -> Option<String> {
        // The question for the users is the one linearizable read that needs no rights. It also
        // tells a follower how far it has to catch up.
        let read =
            users::ask_if_led(&self.server.guard, &*self.backend, (self.server.settings.clock)());
        let is_answered = timeout(READY_WITHIN, read).await == Ok(true);
        if self.server.stopping.get() {
            return Some("the node is stopping".to_owned());
        }
        let unanswered = (!is_answered).then(|| "a read was not answered in time".to_owned());
        self.backend.why_not_ready().or(unanswered)
    }
}
