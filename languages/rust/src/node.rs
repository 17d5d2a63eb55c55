//! A whole node: directory, streams, and the service for clients, at one address.

use std::io::{Error, ErrorKind};
use std::net::TcpListener;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use config::Config;
use messages::{Level, NodeId};
use runtime::node_settings::node_settings;
use servers::group::status::Leadership;
use servers::lifecycle::{StartParameters, creation};
use servers::node::mailbox::Mailbox;
use servers::node::start::RunningNode;
use servers::storage::Options;
use servers::storage::identity::by_names;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::task::JoinSet;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;

use crate::LONGEST_MESSAGE;
use crate::clients::Clients;
use crate::digests::Digests;
use crate::machine::Strings;
use crate::peers::Peers;
use crate::proto::clients_server::ClientsServer;
use crate::proto::peer_server::PeerServer;

/// Time between two heartbeats, and the minimum election timeout, as `languages/raft.proto` has
/// them.
const HEARTBEAT: Duration = Duration::from_millis(100);
const ELECTION: Duration = Duration::from_millis(500);
/// Maximum time from the arrival of a call to its answer.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(2);

/// What a node needs to know.
#[derive(Clone, Debug)]
pub struct GrpcSettings {
    /// The node's address, `HOST:PORT`.
    pub own: String,
    /// The addresses of the other members.
    pub peers: Vec<String>,
    /// The data directory; created if it does not exist.
    pub data: PathBuf,
}

/// A running node. Stops when dropped.
pub struct Running {
    node: RunningNode,
    fatal: UnboundedReceiver<String>,
}

/// Starts a node. `on_leadership` gets each change of the role or the leader, with the leader's
/// address.
///
/// # Errors
/// If the directory belongs to another node or cannot be read, or the port is taken.
pub fn start(
    settings: &GrpcSettings,
    on_leadership: impl Fn(Leadership, Option<&str>) + Send + 'static,
) -> anyhow::Result<Running> {
    let GrpcSettings { own, peers, data } = settings;
    let names: Vec<String> = [own].into_iter().chain(peers).cloned().collect();
    let identity = by_names(&names, own);
    creation::create_if_new(data, &identity, &Options::default(), creation::seed())?;
    let listener = TcpListener::bind(own).map_err(|error| taken(own, error))?;
    listener.set_nonblocking(true)?;
    let (fatal_sender, fatal) = unbounded_channel();
    let digests = Digests::default();
    let peers = Peers::new(identity.clone(), digests.clone(), fatal_sender);
    let members = identity.members.clone();
    let address = move |leader: NodeId| members.get(&leader).cloned();
    let config = Config {
        data: data.clone(),
        heartbeat: HEARTBEAT,
        election: ELECTION,
        client_timeout: CLIENT_TIMEOUT,
        snapshot_rate: 64 << 20,
        max_busy: Duration::ZERO, // the protocol has no reply without a call
        ..Config::default()
    };
    let start = StartParameters {
        identity,
        above: creation::current_incarnation(),
        outdated_up_to: None,
        is_detached: false,
        members: Vec::new(),
    };
    let mut node = node_settings(&config, &start, peers.network());
    node.config.min_level = Level::FIRST; // the plain protocol of `languages/raft.proto`
    node.on_leadership = Box::new(move |now| {
        on_leadership(now, now.leader.and_then(&address).as_deref());
    });
    let serve = move |mailbox| serve(listener, peers, mailbox);
    let node = RunningNode::start(node, Strings::new(digests), serve)?;
    Ok(Running { node, fatal })
}

fn taken(own: &str, error: Error) -> anyhow::Error {
    match error.kind() {
        ErrorKind::AddrInUse => anyhow::anyhow!("cannot listen at {own}: the port is in use"),
        _ => anyhow::Error::new(error).context(format!("cannot listen at {own}")),
    }
}

/// Serves peers and clients until the node stops.
async fn serve(listener: TcpListener, peers: Peers, mailbox: Mailbox) {
    let mut tasks = JoinSet::new();
    for (peer, address) in peers.called() {
        tasks.spawn(peers.clone().call(peer, address));
    }
    tasks.spawn(peers.clone().compare_digests());
    let listener = tokio::net::TcpListener::from_std(listener).expect("in the node's runtime");
    let of_peers = PeerServer::new(peers.clone())
        .max_decoding_message_size(LONGEST_MESSAGE)
        .max_encoding_message_size(LONGEST_MESSAGE);
    let of_clients = ClientsServer::new(Clients::new(mailbox.clone(), peers));
    let serving = Server::builder()
        .add_service(of_peers)
        .add_service(of_clients.max_decoding_message_size(LONGEST_MESSAGE))
        .serve_with_incoming(TcpIncoming::from(listener).with_nodelay(Some(true)));
    tokio::select! {
        result = serving => result.expect("a listener that stays open"),
        () = mailbox.stopping() => {}
    }
}

impl Running {
    /// Returns the node.
    pub fn node(&self) -> &RunningNode {
        &self.node
    }

    /// Runs until `stop` resolves, the disk fails, or the node may not take part any more.
    ///
    /// # Errors
    /// If it was not `stop` that ended the node.
    pub async fn until(mut self, stop: impl Future<Output = ()>) -> anyhow::Result<()> {
        let mailbox = self.node.mailbox().clone();
        let ended = self.node.ended();
        tokio::pin!(ended);
        let why = tokio::select! {
            () = stop => None,
            why = self.fatal.recv() => why,
            result = &mut ended => return result.context("the node's disk"),
        };
        mailbox.stop();
        ended.await?;
        why.map_or(Ok(()), |why| Err(anyhow::anyhow!(why)))
    }
}
