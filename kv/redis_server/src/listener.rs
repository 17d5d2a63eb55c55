//! The accept loop of the Redis server: accepts TCP connections, and spawns one task per client.

mod proxies;

use std::rc::Rc;

use servers::net::listen::Listeners;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::timeout;

use self::proxies::Proxies;
use crate::backend::Backend;
use crate::background::{hub_driver, maintenance, parameter_sync, pulses, user_sync};
use crate::client_quota::ClientPermit;
use crate::connection::{Connection, Stream, buffer_pool, proxied};
use crate::prefetch::Prefetching;
use crate::server::client_list::Client;
use crate::server::encryption::Tls;
use crate::server::memory_pressure::MemorySample;
use crate::server::{ACCEPT_RETRY_DELAY, RedisServer, reserved_connections};

/// Accepts client connections until the server stops, and spawns a task for each. Also spawns the
/// server's background tasks: the initial fetch of ACL users, closing idle clients, sampling rates,
/// background saves, the pulses for proxies, and the hub that serves pub/sub and blocking commands.
///
/// Must run in a context that allows `tokio::task::spawn_local`.
pub async fn serve<B: Backend>(
    listeners: impl Into<Listeners>,
    server: Rc<RedisServer>,
    backend: Rc<B>,
) {
    let mut listeners = listeners.into();
    let mut has_logged_error = false;
    let (task_server, task_backend) = (Rc::clone(&server), Rc::clone(&backend));
    let (watchers, new_watchers) = mpsc::unbounded_channel();
    let proxies = Rc::new(Proxies::new(watchers));
    tokio::task::spawn_local(async move {
        let chores = async {
            tokio::join!(
                user_sync::keep_users_synced(&task_server, &*task_backend),
                parameter_sync::sync_on_witness(&task_server, &*task_backend),
                maintenance::close_stale_connections(&task_server),
                maintenance::sample_rates(&task_server),
                maintenance::log_script_flushes(&task_server, &*task_backend),
                maintenance::run_background_saves(&task_server, &*task_backend),
                pulses::send_pulses(&task_server, &*task_backend, new_watchers),
            )
        };
        tokio::select! {
            _ = chores => {}
            () = task_server.stopped() => {}
        }
    });
    tokio::task::spawn_local(hub_driver::drive_hub(Rc::clone(&server), Rc::clone(&backend)));
    loop {
        let accepted = tokio::select! {
            accepted = listeners.accept() => accepted,
            () = server.stopped() => return,
        };
        match accepted {
            Ok(stream) => spawn_client_task(stream, &server, &backend, Rc::clone(&proxies)),
            Err(error) => {
                if !has_logged_error {
                    log::warn!("cannot accept clients, retrying: {error}");
                }
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                has_logged_error = true;
                continue;
            }
        }
        has_logged_error = false;
    }
}

/// Records a new sample of the process's memory usage, and updates the memory budget for clients.
/// If memory is short, frees the pooled connection buffers, and disconnects the clients that use
/// the most memory until the others fit the budget.
pub fn on_memory_sample(server: &RedisServer, measured: MemorySample) {
    server.memory.pressure.record_sample(
        measured,
        server.connected_clients(),
        (server.settings.clock)(),
    );
    if let Some(shared_hub) = &server.shared_hub {
        shared_hub.with_hub(|hub| hub.set_budget(server.memory.client_budget()));
    }
    if server.is_short_of_memory() {
        buffer_pool::free();
        server.evict_largest_clients();
    }
}

/// Spawns the task that serves a newly accepted connection, and adds the client to the client list.
///
/// Beyond `max_clients`, a connection may still get one of a few slots that are reserved for
/// cluster members and operators. It must then send its first byte promptly, and is closed after
/// `reserved_connections::LIFETIME`. If no slot is free, the connection is rejected.
fn spawn_client_task<B: Backend>(
    stream: TcpStream,
    server: &Rc<RedisServer>,
    backend: &Rc<B>,
    proxies: Rc<Proxies>,
) {
    // All replies of a batch are written together, so Nagle's algorithm could only delay them.
    let _ = stream.set_nodelay(true);
    let Some(permit) = server.admit().or_else(|| server.admit_to_reserved_slot()) else {
        return reject_over_max_clients(&stream);
    };
    let now = (server.settings.clock)();
    let list_entry = Rc::new(Client::new(permit.id, &stream, &server.access_control, now));
    let (client, backend) = (Rc::clone(&list_entry), Rc::clone(backend));
    let task = if permit.is_reserved() {
        tokio::task::spawn_local(async move {
            match timeout(reserved_connections::FIRST_BYTE_TIMEOUT, stream.peek(&mut [0])).await {
                Ok(_) => {
                    _ = timeout(
                        reserved_connections::LIFETIME,
                        serve_client(stream, permit, client, backend, proxies),
                    )
                    .await
                }
                Err(_) => reject_over_max_clients(&stream),
            }
        })
    } else {
        tokio::task::spawn_local(Prefetching {
            future: serve_client(stream, permit, client, backend, proxies),
        })
    };
    server.clients.add(list_entry, task.abort_handle());
}

/// Performs the TLS handshake, if one is needed, and then serves the client until the connection
/// closes.
async fn serve_client<B: Backend>(
    stream: TcpStream,
    permit: ClientPermit,
    client: Rc<Client>,
    backend: Rc<B>,
    proxies: Rc<Proxies>,
) {
    let Some(mut socket) = permit.server.set_up_encryption(stream).await else { return };
    client.tls.set(Tls::of(&socket));
    client.login.on_connected(&socket);
    // A refused client gets its error without having to speak first.
    if client.login.refusal().is_none() {
        match Box::pin(proxied::read_greeting(&mut socket, &permit)).await {
            Ok(None) => {}
            Ok(Some(greeting)) => {
                return Box::pin(proxies.serve(greeting, socket, permit, backend)).await;
            }
            Err(_) => return,
        }
    }
    // A socket error affects only this client, whose connection is closed anyway.
    let _ = Connection::new(Stream::Direct(socket), permit, client, backend).serve().await;
}

/// Sends the error "max number of clients reached", if the socket accepts it without blocking. The
/// caller then closes the connection.
fn reject_over_max_clients(stream: &TcpStream) {
    let _ = stream.try_write(reserved_connections::MAX_CLIENTS_ERROR);
}
