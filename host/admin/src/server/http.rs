//! `/metrics`, `/livez` and `/readyz`, at a port of their own. Asks for no credentials, so it must
//! never tell a machine's data, and never change anything.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use servers::net::listen::Listeners;
use tokio::time::timeout;

use crate::server::http_server::{self, Method, Request, StatusCode};
use crate::server::node::Admin;

/// Maximum time for the read by which a node shows that it is ready.
const READY_WITHIN: Duration = Duration::from_secs(1);

const HEADERS: &[(&str, &str)] =
    &[("content-type", "text/plain; version=0.0.4; charset=utf-8"), ("allow", "GET, HEAD")];

/// A node, as monitoring sees it.
pub trait Monitored {
    /// Returns the text of `/metrics`.
    fn metrics(&self) -> impl Future<Output = String>;

    /// Returns whether a linearizable read was answered. It also tells a follower how far it has
    /// to catch up.
    fn read(&self) -> impl Future<Output = bool>;

    /// Returns whether the node was asked to stop.
    fn is_stopping(&self) -> bool;

    /// Returns why the cluster cannot rely on the node.
    fn why_not_ready(&self) -> Option<String>;
}

/// Answers requests until it is dropped. Must run where local tasks can be spawned.
pub async fn serve(listeners: Listeners, node: impl Deref<Target = impl Monitored> + 'static) {
    let answer = async move |request: Request| {
        let (status, body) = match request.method {
            Method::GET | Method::HEAD => page(&*node, request.uri.path()).await,
            _ => (StatusCode::METHOD_NOT_ALLOWED, "405 Method Not Allowed\n".into()),
        };
        http_server::response(status, HEADERS, body)
    };
    http_server::serve(listeners, answer).await;
}

async fn page(node: &impl Monitored, path: &str) -> (StatusCode, String) {
    match path {
        "/metrics" => (StatusCode::OK, node.metrics().await),
        "/livez" => (StatusCode::OK, "ok\n".into()),
        "/readyz" => match why_not_ready(node).await {
            None => (StatusCode::OK, "ok\n".into()),
            Some(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
        },
        _ => (StatusCode::NOT_FOUND, "there are /metrics, /livez and /readyz\n".into()),
    }
}

async fn why_not_ready(node: &impl Monitored) -> Option<String> {
    let is_answered = timeout(READY_WITHIN, node.read()).await == Ok(true);
    if node.is_stopping() {
        return Some("the node is stopping".to_owned());
    }
    let unanswered = (!is_answered).then(|| "a read was not answered in time".to_owned());
    node.why_not_ready().or(unanswered)
}

impl Admin {
    /// Like [`serve`], for an embedded node.
    pub async fn serve_http(self: Arc<Self>, listeners: Listeners) {
        serve(listeners, self).await;
    }
}

impl Monitored for Admin {
    async fn metrics(&self) -> String {
        Admin::metrics(self).await
    }

    async fn read(&self) -> bool {
        let is_led = self.mailbox.published().leadership().borrow().leader.is_some();
        is_led && self.catch_up().await
    }

    fn is_stopping(&self) -> bool {
        self.mailbox.is_stopping()
    }

    fn why_not_ready(&self) -> Option<String> {
        Admin::why_not_ready(self)
    }
}
