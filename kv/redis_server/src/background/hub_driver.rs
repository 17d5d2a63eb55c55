//! The task that drives the hub: submits its requests to the node, and disconnects the clients that
//! it has dropped.

use std::future::{pending, poll_fn};
use std::rc::Rc;
use std::time::Duration;

use hub::{Hub, HubRequest, LeaderView};

use crate::backend::Backend;
use crate::server::RedisServer;

/// Drives the hub for as long as the node runs, since blocked clients still get replies during
/// shutdown.
pub async fn drive_hub<B: Backend>(server: Rc<RedisServer>, backend: Rc<B>) {
    let Some(shared_hub) = &server.shared_hub else { return };
    let mut stopped = std::pin::pin!(async {
        server.stopped().await;
        shared_hub.with_hub(Hub::stop);
        pending::<()>().await;
    });
    loop {
        server.close_revoked_connections();
        let now = (server.settings.clock)();
        let (hub_requests, closed, deadline) = {
            let mut hub = shared_hub.hub.borrow_mut();
            hub.step(now, || LeaderView::of(backend.status()));
            (hub.take_requests(), hub.take_closed(), hub.deadline())
        };
        shared_hub.stepped.notify_waiters();
        for hub_request in hub_requests {
            tokio::task::spawn_local(submit_hub_request(
                hub_request,
                Rc::clone(&server),
                Rc::clone(&backend),
            ));
        }
        if let Some((_, reason)) = closed.first() {
            log::warn!(
                "disconnected a client, since {reason}; clients disconnected in this batch: {}",
                closed.len()
            );
        }
        for (client, _) in closed {
            server.disconnect(client);
        }
        let due = async {
            match deadline {
                Some(deadline) => {
                    tokio::time::sleep(Duration::from_micros((deadline - now).0)).await
                }
                None => pending().await,
            }
        };
        tokio::select! {
            biased;
            () = shared_hub.work.notified() => {}
            () = poll_fn(|cx| shared_hub.events.poll(cx)) => {}
            () = &mut stopped => {}
            () = due => {}
        }
    }
}

/// Submits one of the hub's requests to the node, and passes the outcome back to the hub.
async fn submit_hub_request<B: Backend>(
    HubRequest { batch, token }: HubRequest,
    server: Rc<RedisServer>,
    backend: Rc<B>,
) {
    let outcome = backend.submit(batch).await;
    if let Some(shared_hub) = &server.shared_hub {
        shared_hub.with_hub(|hub| hub.on_outcome(token, &outcome, (server.settings.clock)()));
        shared_hub.progress.notify_waiters();
    }
}
