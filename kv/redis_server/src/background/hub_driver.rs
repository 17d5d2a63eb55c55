//! The task that drives the hub: submits its requests to the node, and disconnects the clients that
//! it has dropped.

use std::future::{pending, poll_fn};
use std::rc::Rc;
use std::time::Duration;

use hub::{Errand, Hub, Lead};

use crate::backend::Backend;
use crate::server::RedisServer;

/// Drives the hub for as long as the node runs, since blocked clients still get replies during
/// shutdown.
pub async fn drive_hub<B: Backend>(server: Rc<RedisServer>, backend: Rc<B>) {
    let Some(listeners) = &server.listeners else { return };
    let mut stopped = std::pin::pin!(async {
        server.stopped().await;
        listeners.tell(Hub::stop);
        pending::<()>().await;
    });
    loop {
        let now = (server.settings.clock)();
        let (errands, closed, deadline) = {
            let mut hub = listeners.hub.borrow_mut();
            hub.step(now, || Lead::of(backend.status()));
            (hub.take_errands(), hub.take_closed(), hub.deadline())
        };
        listeners.stepped.notify_waiters();
        for errand in errands {
            tokio::task::spawn_local(run(errand, Rc::clone(&server), Rc::clone(&backend)));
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
            () = listeners.work.notified() => {}
            () = poll_fn(|cx| listeners.events.poll(cx)) => {}
            () = &mut stopped => {}
            () = due => {}
        }
    }
}

async fn run<B: Backend>(
    Errand { batch, purpose }: Errand,
    server: Rc<RedisServer>,
    backend: Rc<B>,
) {
    let outcome = backend.submit(batch).await;
    if let Some(listeners) = &server.listeners {
        listeners.tell(|hub| hub.on_outcome(purpose, &outcome, (server.settings.clock)()));
        listeners.progress.notify_waiters();
    }
}
