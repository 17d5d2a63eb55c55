//! Serves the sockets of `raft proxy`: one for pulses, and one with a channel for each of its clients.

use std::cell::{Cell, RefCell};
use std::pin::pin;
use std::rc::Rc;

use servers::net::socket::Socket;
use tokio::sync::{mpsc, oneshot};

use crate::backend::Backend;
use crate::background::pulses::Watcher;
use crate::client_quota::ClientPermit;
use crate::connection::proxied::{self, Greeting};
use crate::connection::{Connection, Stream};
use crate::prefetch::Prefetching;
use crate::proxy_protocol::link::{Channel, Link};
use crate::server::client_list::Client;
use crate::server::encryption::Tls;
use crate::server::{RedisServer, reserved_connections};

/// What the sockets of all proxies share.
pub struct Proxies {
    watchers: mpsc::UnboundedSender<Watcher>,
    free_ports: RefCell<Vec<u16>>,
    highest_port: Cell<u16>,
}

/// The port that stands for a channel in its client's address, so that `CLIENT KILL` can tell it from
/// the others on its socket. It is as low as possible, where the system assigns none.
struct Port(u16, Rc<Proxies>);

impl Drop for Port {
    fn drop(&mut self) {
        self.1.free_ports.borrow_mut().push(self.0);
    }
}

impl Proxies {
    pub fn new(watchers: mpsc::UnboundedSender<Watcher>) -> Proxies {
        Proxies { watchers, free_ports: RefCell::default(), highest_port: Cell::new(0) }
    }

    /// Serves a socket until it closes. It is no client, but still takes one of their slots.
    pub async fn serve<B: Backend>(
        self: Rc<Self>,
        greeting: Greeting,
        mut socket: Socket,
        permit: ClientPermit,
        backend: Rc<B>,
    ) {
        let server = &permit.server;
        server.clients.remove(permit.id);
        match greeting {
            _ if permit.is_reserved() => {
                _ = socket.write_short(reserved_connections::MAX_CLIENTS_ERROR)
            }
            Greeting::Watch => {
                let (_on_close, closed) = oneshot::channel();
                drop(self.watchers.send(Watcher { socket, _on_close }));
                _ = closed.await;
            }
            Greeting::Link => {
                let (link, frames) = Link::new(socket, |channel, socket| {
                    self.spawn_stay(channel, socket, server, &backend);
                });
                let mut frames = pin!(frames);
                let retire = async {
                    server.stopped().await;
                    drop(link);
                };
                tokio::select! {
                    biased;
                    _ = &mut frames => {}
                    () = retire => drop(frames.await),
                }
            }
        }
    }

    /// Spawns the task that serves a proxy's client, and adds that to the client list.
    fn spawn_stay<B: Backend>(
        self: &Rc<Self>,
        mut channel: Channel,
        socket: &Socket,
        server: &Rc<RedisServer>,
        backend: &Rc<B>,
    ) {
        let Some(permit) = server.admit() else {
            channel.write_short(reserved_connections::MAX_CLIENTS_ERROR);
            return;
        };
        let (port, now) = (self.take_port(), (server.settings.clock)());
        let client = Client::new(permit.id, socket.tcp(), &server.access_control, now);
        let list_entry = Rc::new(client.with_port(port.0));
        list_entry.tls.set(Tls::of(socket));
        list_entry.login.on_connected(socket);
        let (client, backend) = (Rc::clone(&list_entry), Rc::clone(backend));
        let future = async move {
            let _port = port;
            if let Ok(open) = Box::pin(proxied::read_open(&mut channel, &permit)).await {
                let stream = Stream::Proxied(channel);
                _ = Connection::new(stream, permit, client, backend).serve_proxied(open).await;
            }
        };
        server
            .clients
            .add(list_entry, tokio::task::spawn_local(Prefetching { future }).abort_handle());
    }

    fn take_port(self: &Rc<Self>) -> Port {
        let port = self.free_ports.borrow_mut().pop().unwrap_or_else(|| {
            self.highest_port.update(|port| port.saturating_add(1));
            self.highest_port.get()
        });
        Port(port, Rc::clone(self))
    }
}
