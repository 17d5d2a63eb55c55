//! Accepts clients, and starts a task for each.

use std::rc::Rc;

use servers::net::listen::Listeners;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::backend::Backend;
use crate::background::{hub_driver, maintenance, user_sync};
use crate::client_quota::ClientPermit;
use crate::connection::{Connection, buffer_pool};
use crate::prefetch::Prefetching;
use crate::server::client_list::Client;
use crate::server::memory_pressure::Measured;
use crate::server::{ACCEPT_PAUSE, RedisServer, reserved_connections};

/// Accepts clients until the server stops. Must run where local tasks can be spawned.
pub async fn serve<B: Backend>(
    listeners: impl Into<Listeners>,
    server: Rc<RedisServer>,
    backend: Rc<B>,
) {
    let mut listeners = listeners.into();
    let mut failing = false;
    let (asking, asked) = (Rc::clone(&server), Rc::clone(&backend));
    tokio::task::spawn_local(async move {
        let all = async {
            tokio::join!(
                user_sync::make_sure(&asking, &*asked),
                maintenance::close_idle(&asking),
                maintenance::sample_rates(&asking),
                maintenance::save_in_background(&asking, &*asked),
            )
        };
        tokio::select! {
            _ = all => {}
            () = asking.stopped() => {}
        }
    });
    tokio::task::spawn_local(hub_driver::drive_hub(Rc::clone(&server), Rc::clone(&backend)));
    loop {
        let accepted = tokio::select! {
            accepted = listeners.accept() => accepted,
            () = server.stopped() => return,
        };
        match accepted {
            Ok(stream) => welcome(stream, &server, &backend),
            Err(error) => {
                if !failing {
                    log::warn!("cannot accept clients, trying again: {error}");
                }
                tokio::time::sleep(ACCEPT_PAUSE).await;
                failing = true;
                continue;
            }
        }
        failing = false;
    }
}

/// Tells a server what its process uses. Under pressure, it gives up what it can.
pub fn on_measured(server: &RedisServer, measured: Measured) {
    server.memory.pressure.note(measured, server.connected(), (server.settings.clock)());
    if let Some(listeners) = &server.listeners {
        listeners.tell(|hub| hub.set_budget(server.memory.for_clients()));
    }
    if server.is_short_of_memory() {
        buffer_pool::free();
        server.shed();
    }
}

fn welcome<B: Backend>(stream: TcpStream, server: &Rc<RedisServer>, backend: &Rc<B>) {
    // All replies of a batch leave together, so Nagle's algorithm could only delay them.
    let _ = stream.set_nodelay(true);
    let Some(place) = server.admit().or_else(|| server.admit_to_reserve()) else {
        return turn_away(&stream);
    };
    let now = (server.settings.clock)();
    let listed = Rc::new(Client::new(place.id, &stream, &server.guard, now));
    let (client, backend) = (Rc::clone(&listed), Rc::clone(backend));
    let task = if place.is_reserved() {
        tokio::task::spawn_local(async move {
            match timeout(reserved_connections::FIRST_BYTE, stream.peek(&mut [0])).await {
                Ok(_) => {
                    _ = timeout(
                        reserved_connections::LIFETIME,
                        talk(stream, place, client, backend),
                    )
                    .await
                }
                Err(_) => turn_away(&stream),
            }
        })
    } else {
        tokio::task::spawn_local(Prefetching { future: talk(stream, place, client, backend) })
    };
    server.roster.add(listed, task.abort_handle());
}

async fn talk<B: Backend>(
    stream: TcpStream,
    place: ClientPermit,
    client: Rc<Client>,
    backend: Rc<B>,
) {
    if let Some(socket) = place.server.secure(stream).await {
        // An error on the socket concerns only this client, which is gone.
        let _ = Connection::new(socket, place, client, backend).serve().await;
    }
}

fn turn_away(stream: &TcpStream) {
    let _ = stream.try_write(reserved_connections::FULL);
}
