//! What all connections of a proxy share.

use std::cell::{Cell, RefCell};
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use redis_server::proxy_protocol::link::{Channel, Link};
use redis_server::proxy_protocol::{self, Kind};
use servers::net::socket::Socket;
use tls::Connector;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::sync::{Mutex, watch};
use tokio::task::spawn_local;
use tokio::time::sleep;

use crate::relay::{Lane, MAX_HELD_BYTES};

/// Size of all connections' buffers from which each keeps less for a move, in bytes. At twice that,
/// each keeps very little.
const MEMORY_BUDGET_BYTES: usize = 256 << 20;
/// Maximum number of bytes of one read. All connections share one buffer of this size.
const READ_BUFFER_BYTES: usize = 64 << 10;
/// Time after which a socket fails if its node acknowledges nothing. Pulses use a socket of their
/// own, so they go on even if a firewall has dropped the link's connection.
const UNACKNOWLEDGED_TIMEOUT: Duration = Duration::from_secs(10);
/// Time after which the files for TLS are read again.
const TLS_RENEWAL_INTERVAL: Duration = Duration::from_secs(10);

/// A node's address as it was given or learned, and as it was resolved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    pub name: Rc<str>,
    pub address: SocketAddr,
}

/// Where connections go.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// Rises when all connections must leave their node.
    pub generation: u64,
    /// Rises when the proxy turns to another cluster.
    pub cluster_generation: u64,
    /// The node to use, or why there is none.
    pub target: Result<Target, Rc<str>>,
    /// The error with which the nodes refuse this host, if they do.
    pub denial: Option<Rc<str>>,
    /// The nodes' `client.timeout`.
    pub client_timeout: Duration,
    /// The nodes' `client.stall`.
    pub stall_timeout: Duration,
    pub is_stopping: bool,
}

/// The events that the metrics count.
#[derive(Default)]
pub struct Counters {
    pub accepted: u64,
    pub rejected: u64,
    pub moves: u64,
    pub resumed: u64,
    pub lost: u64,
    pub errors: u64,
    pub uncertain: u64,
}

pub struct Shared {
    pub route: watch::Sender<Route>,
    /// The highest stamp in the pulses of the current cluster.
    pub stamp: Cell<u64>,
    /// The lanes that no connection uses.
    pub free_lanes: RefCell<Vec<Lane>>,
    pub connections: Cell<usize>,
    pub buffered_bytes: Cell<usize>,
    pub counters: RefCell<Counters>,
    pub read_buffer: RefCell<Box<[u8]>>,
    connector: RefCell<Connector>,
    /// The newest link, and the generation of its route.
    link: Mutex<Option<(u64, Link)>>,
}

impl Shared {
    pub fn new(connector: Option<Connector>) -> Shared {
        let route = Route {
            generation: 0,
            cluster_generation: 0,
            target: Err("the proxy has reached no node".into()),
            denial: None,
            // Until a node tells its own, the defaults of its configuration apply.
            client_timeout: Duration::from_millis(2_500),
            stall_timeout: Duration::from_secs(30),
            is_stopping: false,
        };
        Shared {
            route: watch::Sender::new(route),
            stamp: Cell::new(0),
            free_lanes: RefCell::default(),
            connections: Cell::new(0),
            buffered_bytes: Cell::new(0),
            counters: RefCell::default(),
            read_buffer: RefCell::new(vec![0; READ_BUFFER_BYTES].into()),
            connector: RefCell::new(connector.unwrap_or_default()),
            link: Mutex::default(),
        }
    }

    /// Returns how much a connection may keep for a move, in bytes. A few large ones that use up the
    /// budget thus take nothing from those with ordinary requests.
    pub fn max_held_bytes(&self) -> usize {
        match self.buffered_bytes.get() / MEMORY_BUDGET_BYTES {
            0 => MAX_HELD_BYTES,
            1 => 1 << 20,
            _ => 16 << 10,
        }
    }

    /// Connects to a node, over TLS if the proxy has an authority.
    pub async fn dial(&self, target: &Target, purpose: Kind) -> io::Result<Socket> {
        let stream = TcpStream::connect(target.address).await?;
        stream.set_nodelay(true)?;
        servers::os::limit_unacknowledged(&stream, UNACKNOWLEDGED_TIMEOUT)?;
        let connector = self.connector.borrow().clone();
        let mut socket = connector.connect_as_client(&target.name, stream).await?;
        socket.write_all(&proxy_protocol::greeting(purpose)).await?;
        socket.flush().await?;
        Ok(socket)
    }

    /// Opens a channel to the node of a route, on a new link unless the route has one.
    pub async fn open_channel(&self, generation: u64, target: &Target) -> io::Result<Channel> {
        let mut newest = self.link.lock().await;
        let link = newest.as_ref().filter(|(of_link, _)| *of_link == generation);
        if let Some(channel) = link.and_then(|(_, link)| link.open()) {
            return Ok(channel);
        }
        let (link, frames) = Link::new(self.dial(target, Kind::Link).await?, |_, _| {});
        spawn_local(frames);
        let (_, link) = newest.insert((generation, link));
        link.open().ok_or(io::ErrorKind::ConnectionAborted.into())
    }

    /// Reads the files for TLS again and again. Never returns.
    pub async fn keep_tls_renewed(&self, read: fn() -> Result<Option<Connector>, String>) {
        let mut has_warned = false;
        loop {
            sleep(TLS_RENEWAL_INTERVAL).await;
            let renewed = read().map(|it| self.connector.replace(it.unwrap_or_default()));
            if let (Err(why), false) = (&renewed, has_warned) {
                log::warn!("keeping the previous files for TLS: {why}");
            }
            has_warned = renewed.is_err();
        }
    }
}
