//! The port for clients of a node that has no cluster yet. Whatever they ask, nodes get its offer
//! (`docs/internals/wire.md`), and clients an error that says why it waits. Must never show the offer to one who
//! has not proved the secret.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::Context;
use config::extended::Extended;
use console::text;
use messages::{ClusterId, Level, NodeId};
use redis_server::parser::{Parser, Progress};
use serde::{Deserialize, Serialize};
use servers::net::listen::Claimed;
use servers::net::socket::Encryption;
use servers::node::founding::Offer;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::runtime;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::commands::listen;

/// Maximum number of connections, and the time that each lasts at most.
const CONNECTIONS: (usize, Duration) = (512, Duration::from_secs(5));
/// Maximum size of a request, in bytes.
const MAX_REQUEST: usize = 64 << 10;
/// Pause after a connection could not be accepted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// An [`Offer`] in JSON.
#[derive(Deserialize, Serialize)]
struct Written {
    name: String,
    members: BTreeSet<String>,
    level: u64,
    ticket: u64,
    seen: Option<u64>,
    objection: Option<String>,
}

/// Returns the offer that a node has answered, if that is one.
pub fn offer_in(json: &[u8]) -> Option<Offer> {
    let Written { name, members, level, ticket, seen, objection } =
        serde_json::from_slice(json).ok()?;
    let (level, ticket, seen) = (Level(level), NodeId(ticket), seen.map(ClusterId));
    Some(Offer { name, members, level, ticket, seen, objection })
}

struct Replies {
    for_nodes: String,
    for_clients: String,
}

impl Replies {
    fn new(offer: &Offer, why: &str) -> Replies {
        let Offer { name, members, level, ticket, seen, objection } = offer.clone();
        let (level, ticket, seen) = (level.0, ticket.0, seen.map(|cluster| cluster.0));
        let json =
            serde_json::to_string(&Written { name, members, level, ticket, seen, objection });
        let json = json.expect("strings and numbers only");
        Replies {
            for_nodes: format!("${}\r\n{json}\r\n", json.len()),
            for_clients: format!("-LOADING {}\r\n", text::plain(why)),
        }
    }
}

/// Answers at the port until it is dropped.
pub struct Lobby {
    replies: watch::Sender<Replies>,
    /// After `replies`, whose end ends it.
    _thread: Joined,
}

struct Joined(Option<JoinHandle<()>>);

impl Drop for Joined {
    fn drop(&mut self) {
        self.0.take().map(JoinHandle::join); // the node needs the port
    }
}

impl Lobby {
    /// Begins to answer, on a thread of its own.
    pub fn open(
        config: &Extended,
        tls: Option<&tls::Node>,
        offer: &Offer,
        why: &str,
    ) -> anyhow::Result<Lobby> {
        let claimed = listen::for_clients(config, |_| Ok(()))?;
        let encryption = tls.and_then(tls::Node::for_clients).context("there is no secret")?;
        let (replies, shown) = watch::channel(Replies::new(offer, why));
        let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
        let thread = thread::Builder::new().name("lobby".to_owned()).spawn(move || {
            if let Err(error) = runtime.block_on(serve(claimed, encryption, shown)) {
                log::error!("cannot answer the other members: {error}");
            }
        })?;
        Ok(Lobby { replies, _thread: Joined(Some(thread)) })
    }

    /// Sets the offer, and the reason why this node waits.
    pub fn show(&self, offer: &Offer, why: &str) {
        self.replies.send_replace(Replies::new(offer, why));
    }
}

async fn serve(
    claimed: Claimed,
    encryption: Arc<dyn Encryption>,
    mut replies: watch::Receiver<Replies>,
) -> io::Result<()> {
    let (mut listeners, mut connections) = (claimed.listen()?, JoinSet::new());
    loop {
        tokio::select! {
            accepted = listeners.accept(), if connections.len() < CONNECTIONS.0 => match accepted {
                Ok(stream) => {
                    let answering = answer(stream, Arc::clone(&encryption), replies.clone());
                    connections.spawn(tokio::time::timeout(CONNECTIONS.1, answering));
                }
                Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
            },
            Some(_) = connections.join_next() => {}
            changed = replies.changed() => if changed.is_err() {
                return Ok(());
            },
        }
    }
}

async fn answer(
    stream: TcpStream,
    encryption: Arc<dyn Encryption>,
    replies: watch::Receiver<Replies>,
) -> Option<()> {
    stream.set_nodelay(true).ok()?;
    let mut socket = encryption.accept(stream).await.ok()?;
    let (mut parser, mut request, mut buffer) = (Parser::new(MAX_REQUEST), Vec::new(), [0; 1024]);
    loop {
        let read = socket.read(&mut buffer).await.ok().filter(|read| *read > 0)?;
        let mut input = &buffer[..read];
        while parser.read(&mut input, &mut request).ok()? == Progress::Request {
            request.clear();
            let reply = match socket.knows_secret() {
                true => replies.borrow().for_nodes.clone(),
                false => replies.borrow().for_clients.clone(),
            };
            socket.write_all(reply.as_bytes()).await.ok()?;
        }
        socket.flush().await.ok()?;
    }
}
