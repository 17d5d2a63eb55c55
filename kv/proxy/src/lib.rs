//! `raft proxy`: carries Redis clients' connections to one healthy node, and moves them when that
//! fails ("The proxy" in `docs/internals/design.md`). Runs on one thread. Must never prove the
//! cluster's secret, and never log in for a client.
//!
//! - [`choice`]: which node to use; [`relay`]: the state of one connection. Neither has sockets;
//! - `shared`: what all connections share; `nodes`: watches the nodes' pulses;
//! - `connection`: one client's socket and channel; `monitoring`: metrics and probes.

pub mod choice;
mod connection;
mod monitoring;
mod nodes;
pub mod relay;
mod shared;

use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use servers::net::listen::{BoundAddress, Listeners};
use tokio::runtime::{Builder, LocalOptions};
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout};

use crate::connection::Connection;
use crate::nodes::Nodes;
use crate::shared::Shared;

/// Pause after a connection could not be accepted, as for lack of descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);
/// Maximum time for which a stopping proxy waits for the replies to requests in flight.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The settings of a proxy.
pub struct Settings {
    /// The port for clients.
    pub clients: BoundAddress,
    /// The port for metrics and probes.
    pub http: Option<BoundAddress>,
    /// Addresses of nodes. The proxy learns the other members from them.
    pub seeds: Vec<String>,
    /// Maximum number of clients.
    pub max_clients: usize,
    /// Reads the files for TLS. It is called again from time to time, since they may be renewed.
    pub read_tls: fn() -> Result<Option<tls::Connector>, String>,
}

/// Runs a proxy until `stop` completes. Calls `on_listening` with its address, once clients can connect.
///
/// # Errors
/// If the proxy cannot listen, or cannot use the files for TLS.
pub fn run(
    settings: Settings,
    on_listening: impl FnOnce(SocketAddr),
    stop: impl Future<Output = ()>,
) -> io::Result<()> {
    let Settings { clients, http, seeds, max_clients, read_tls } = settings;
    let runtime = Builder::new_current_thread().enable_all().build_local(LocalOptions::default())?;
    runtime.block_on(async {
        let shared = Rc::new(Shared::new(read_tls().map_err(io::Error::other)?));
        let (listeners, nodes) = (clients.listen()?, Nodes::watch(&shared, seeds));
        if let Some(http) = http {
            let monitor = Rc::new(monitoring::Monitor { shared: Rc::clone(&shared), nodes });
            spawn_local(admin::server::http::serve(http.listen()?, monitor));
        }
        on_listening(listeners.local_address()?);
        tokio::select! {
            _ = spawn_local(accept(listeners, Rc::clone(&shared), max_clients)) => {}
            () = shared.keep_tls_renewed(read_tls) => {}
            () = stop => {}
        }
        shared.route.send_modify(|route| route.is_stopping = true);
        let drained = async {
            while shared.connections.get() > 0 {
                sleep(DRAIN_POLL_INTERVAL).await;
            }
        };
        _ = timeout(DRAIN_TIMEOUT, drained).await;
        Ok(())
    })
}

async fn accept(mut listeners: Listeners, shared: Rc<Shared>, max_clients: usize) {
    let mut route = shared.route.subscribe();
    loop {
        let accepted = tokio::select! {
            accepted = listeners.accept() => accepted,
            _ = route.wait_for(|it| it.is_stopping) => return,
        };
        match accepted {
            Ok(client) if shared.connections.get() >= max_clients => {
                shared.counters.borrow_mut().rejected += 1;
                if let Ok(mut client) = client.into_std() {
                    _ = io::Write::write(&mut client, tls::FULL.as_bytes());
                }
            }
            Ok(client) => {
                if let Ok(mut connection) = Connection::new(client, Rc::clone(&shared)) {
                    spawn_local(async move { connection.serve().await });
                }
            }
            Err(_) => sleep(ACCEPT_RETRY_DELAY).await,
        }
    }
}
