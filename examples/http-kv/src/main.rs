//! A replicated key-value service over HTTP. Every node accepts every request.

mod store;

use std::convert::Infallible;
use std::time::{Duration, SystemTime};

use axum::extract::{self, Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response, Sse, sse};
use axum::{Router, routing};
use raft::Consistency::{Linearizable, Stale};
use raft::{Event, Handle, Leader, Node, ProposeError};
use store::{Command, Query, Store};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    env_logger::init_from_env(env_logger::Env::new().default_filter_or("warn"));
    let [_, http, data, address, members @ ..] = &Vec::from_iter(std::env::args())[..] else {
        return Err("usage: http-kv HTTP_ADDRESS DIRECTORY ADDRESS MEMBER...".into());
    };
    let listener = tokio::net::TcpListener::bind(http).await;
    let listener = listener.map_err(|error| format!("cannot listen at {http}: {error}"))?;
    let builder = Node::builder("http-kv", Store::default);
    let node = builder.data(data).address(address).members(members).start().await?;
    node.ready().await?;
    println!("ready at http://{http}");

    let routes = Router::new()
        .route("/keys/{*key}", routing::get(get).put(put).delete(delete))
        .route("/watch", routing::get(watch));
    tokio::select! {
        result = axum::serve(listener, routes.with_state(node.clone())) => result?,
        result = tokio::signal::ctrl_c() => result?,
        // Returns if the node fails, and `shutdown` then reports why.
        _ = node.while_leading(|leader| expire_keys(&node, leader)) => {}
    }
    Ok(node.shutdown().await?)
}

async fn get(node: State<Handle<Store>>, Path(key): Path<String>) -> Result<Response, Failure> {
    let value = node.query(Query::Value { key }, Linearizable).await?.pop();
    Ok(value.ok_or(StatusCode::NOT_FOUND).into_response())
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct PutOptions {
    /// Seconds until the key expires.
    ttl: Option<u32>,
}

async fn put(
    node: State<Handle<Store>>,
    Path(key): Path<String>,
    options: extract::Query<PutOptions>,
    value: String,
) -> Result<StatusCode, Failure> {
    let expires = options.ttl.map(|ttl| SystemTime::now() + Duration::from_secs(ttl.into()));
    let existed = node.propose(Command::Put { key, value, expires }).await?;
    Ok(if existed { StatusCode::NO_CONTENT } else { StatusCode::CREATED })
}

async fn delete(
    node: State<Handle<Store>>,
    Path(key): Path<String>,
) -> Result<StatusCode, Failure> {
    let existed = node.propose(Command::Delete { key }).await?;
    Ok(if existed { StatusCode::NO_CONTENT } else { StatusCode::NOT_FOUND })
}

/// Tells a cache which keys to drop, as server-sent events.
async fn watch(node: State<Handle<Store>>) -> impl IntoResponse {
    let events = futures_util::stream::unfold(node.events(), |mut events| async {
        let event = sse::Event::default();
        let event = match events.next().await? {
            Event::Applied { command, .. } => event.event("invalidate").data(command.key()),
            _ => event.event("reset").data("all keys"),
        };
        Some((Ok::<_, Infallible>(event), events))
    });
    Sse::new(events).keep_alive(sse::KeepAlive::default())
}

/// Runs on the leader only. Whatever fails here is tried again in the next round.
async fn expire_keys(node: &Handle<Store>, leader: Leader<Store>) {
    loop {
        let now = SystemTime::now();
        for key in node.query(Query::ExpiredKeys { now }, Stale).await.unwrap_or_default() {
            if leader.propose(Command::Expire { key, now }).await.is_err() {
                break;
            }
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

struct Failure(ProposeError);

impl From<ProposeError> for Failure {
    fn from(error: ProposeError) -> Failure {
        Failure(error)
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let status = match self.0 {
            ProposeError::NotApplied(_) | ProposeError::Stopped | ProposeError::Witness(_) => {
                StatusCode::SERVICE_UNAVAILABLE
            }
            ProposeError::Refused(_) => StatusCode::PAYLOAD_TOO_LARGE,
            // The write may have been applied, or may still be.
            _ => StatusCode::GATEWAY_TIMEOUT,
        };
        (status, self.0.to_string()).into_response()
    }
}

#[test]
fn only_a_request_that_is_safe_to_repeat_gets_503() {
    let status = |error| Failure(error).into_response().status();
    assert_eq!(status(ProposeError::NotApplied("no leader".into())), 503);
    assert_eq!(status(ProposeError::Unknown(None)), 504);
}
