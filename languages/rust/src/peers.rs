//! The streams to the other nodes, as a transport of this program's nodes. Each pair of nodes
//! shares one stream; the node whose address comes first calls the other. Must never pass an entry
//! on that has an unknown operation.

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use log::{info, warn};
use messages::frame::{self, Header};
use messages::{Boot, Content, Envelope, GroupId, Message, NodeId, SnapshotReply, Term};
use servers::storage::Identity;
use servers::transport::{Change, DropCounts, Lane, Network, SendResult, Transport};
use tokio::sync::mpsc::{self, UnboundedSender, error::TrySendError};
use tokio_stream::Stream;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Endpoint;
use tonic::{Request, Response, Status, Streaming};

use crate::convert;
use crate::digests::Digests;
use crate::proto::peer_client::PeerClient;
use crate::proto::peer_message::Kind;
use crate::proto::{self, Digest, Hello, PeerMessage};
use crate::snapshot::{Incoming, Outgoing};
use crate::{LONGEST_MESSAGE, MACHINE};

/// Maximum number of messages that wait for a peer.
const QUEUE: usize = 1_024;
/// Maximum number of frames that wait for this node before no more are read from the peers.
const FRAMES: usize = 4_096;
/// Time until a peer is called again.
const AGAIN: Duration = Duration::from_millis(100);
/// Maximum time to wait for a connection, and for the peer's hello.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Size of the data that may be on its way before the receiver confirms some, in bytes.
const WINDOW: u32 = 4 << 20;

/// The other nodes. Clones share their streams.
#[derive(Clone)]
pub struct Peers(Arc<SharedPeers>);

struct SharedPeers {
    identity: Identity,
    digests: Digests,
    /// Gets the reason why this node must end.
    fatal: UnboundedSender<String>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    arrived: VecDeque<Arrived>,
    waker: Option<Waker>,
    links: BTreeMap<NodeId, Link>,
    counts: DropCounts,
}

enum Arrived {
    Frame(Bytes),
    Change(Change),
}

/// What is known of the stream to a peer.
#[derive(Default)]
struct Link {
    /// Number of streams so far. The node takes a new stream for a new incarnation of its peer.
    streams: u64,
    sender: Option<mpsc::Sender<Result<PeerMessage, Status>>>,
    outgoing: Outgoing,
    incoming: Option<Incoming>,
}

impl Peers {
    /// Creates the state of a node without streams.
    pub fn new(identity: Identity, digests: Digests, fatal: UnboundedSender<String>) -> Peers {
        Peers(Arc::new(SharedPeers { identity, digests, fatal, state: Mutex::default() }))
    }

    /// Returns the transport over these streams.
    pub fn network(&self) -> Network {
        let peers = self.clone();
        Network::new(move |_| Ok(peers))
    }

    /// Returns the address of a member.
    pub fn address(&self, node: NodeId) -> Option<&str> {
        self.0.identity.members.get(&node).map(String::as_str)
    }

    /// Returns the addresses of all members in byte order.
    pub fn members(&self) -> Vec<String> {
        let mut members: Vec<String> = self.0.identity.members.values().cloned().collect();
        members.sort_unstable();
        members
    }

    /// Returns the digest of this node's machine.
    pub fn digest(&self) -> u64 {
        self.0.digests.latest()
    }

    /// Returns the peers that this node calls.
    pub fn called(&self) -> Vec<(NodeId, String)> {
        let own = self.0.identity.name();
        let members = self.0.identity.members.iter().filter(|(_, name)| &***name > own);
        members.map(|(id, name)| (*id, name.clone())).collect()
    }

    /// Calls a peer again and again.
    pub async fn call(self, peer: NodeId, address: String) {
        let mut said = String::new();
        loop {
            if let Err(why) = self.call_once(peer, &address).await
                && why != said
            {
                warn!("{address}: {why}");
                said = why;
            }
            tokio::time::sleep(AGAIN).await;
        }
    }

    /// Calls a peer, and reads what it sends until the stream ends. The error says what is wrong if
    /// the peer answers but does not take this node for its peer.
    async fn call_once(&self, peer: NodeId, address: &str) -> Result<(), String> {
        let endpoint = Endpoint::from_shared(format!("http://{address}"));
        let endpoint = endpoint.map_err(|error| format!("is no address: {error}"))?;
        let endpoint = endpoint
            .connect_timeout(TIMEOUT)
            .initial_stream_window_size(WINDOW)
            .initial_connection_window_size(WINDOW);
        let Ok(channel) = endpoint.connect().await else { return Ok(()) }; // it does not run
        let mut client = PeerClient::new(channel)
            .max_decoding_message_size(LONGEST_MESSAGE)
            .max_encoding_message_size(LONGEST_MESSAGE);
        let (sender, receiver) = mpsc::channel(QUEUE);
        drop(sender.try_send(Ok(self.hello()))); // it is empty
        let outgoing =
            tokio_stream::StreamExt::filter_map(ReceiverStream::new(receiver), Result::ok);
        let mut stream = match client.connect(outgoing).await {
            Ok(response) => response.into_inner(),
            Err(status) => return refusal(&status),
        };
        let first = tokio::time::timeout(TIMEOUT, stream.message()).await;
        let Ok(Ok(Some(PeerMessage { kind: Some(Kind::Hello(hello)), .. }))) = first else {
            return Err("does not begin with a hello".to_owned());
        };
        if self.check(&hello)? != peer {
            return Err(format!("says that it is {}", hello.node));
        }
        self.clone().read(peer, sender, stream).await;
        Ok(())
    }

    /// Reads what a peer sends until the stream ends.
    async fn read(
        self,
        peer: NodeId,
        sender: mpsc::Sender<Result<PeerMessage, Status>>,
        mut stream: Streaming<PeerMessage>,
    ) {
        let number = self.connected(peer, sender);
        while let Ok(Some(message)) = stream.message().await {
            if !self.receive(peer, message) {
                break;
            }
            while self.state().arrived.len() > FRAMES {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        }
        self.disconnected(peer, number);
    }

    fn connected(&self, peer: NodeId, sender: mpsc::Sender<Result<PeerMessage, Status>>) -> u64 {
        info!("connected with {}", self.address(peer).unwrap_or_default());
        let mut state = self.state();
        let link = state.links.entry(peer).or_default();
        *link = Link { streams: link.streams + 1, sender: Some(sender), ..Link::default() };
        let number = link.streams;
        state.arrive(Arrived::Change(Change::Found(peer)));
        number
    }

    fn disconnected(&self, peer: NodeId, number: u64) {
        let mut state = self.state();
        let link = state.links.entry(peer).or_default();
        if link.streams == number {
            link.sender = None;
            state.arrive(Arrived::Change(Change::Lost(peer)));
            info!("lost the connection with {}", self.address(peer).unwrap_or_default());
        }
    }

    /// Takes a message. Returns false if nothing more may be taken from this peer.
    fn receive(&self, from: NodeId, message: PeerMessage) -> bool {
        let term = Term(message.term);
        let message = match message.kind {
            Some(Kind::Digest(Digest { index, digest })) => {
                self.0.digests.hear(from, index, digest);
                return true;
            }
            Some(Kind::Snapshot(snapshot)) => {
                let (cluster, membership) = (self.0.identity.cluster, self.0.identity.membership());
                let incoming = Incoming::new(cluster, membership, term, snapshot);
                let part = incoming.part(0);
                self.state().links.entry(from).or_default().incoming = Some(incoming);
                part.into_iter().for_each(|part| self.deliver(from, part));
                return true;
            }
            Some(Kind::SnapshotReply(proto::SnapshotReply { index })) => {
                let mut state = self.state();
                let position = state.links.entry(from).or_default().outgoing.position();
                (position.index.0 == index)
                    .then_some(Message::SnapshotReply(SnapshotReply { position }))
            }
            kind => match convert::from_proto(PeerMessage { kind, ..message }) {
                Ok(message) => message,
                Err(unknown) => {
                    drop(self.0.fatal.send(unknown.to_string())); // it may be ending already
                    return false;
                }
            },
        };
        message.into_iter().for_each(|message| self.deliver(from, Content::Raft { term, message }));
        true
    }

    /// Passes a message on to this node as if its peer had sent it in a frame.
    fn deliver(&self, from: NodeId, content: Content) {
        let mut state = self.state();
        let incarnation = Boot(state.links.entry(from).or_default().streams);
        let Identity { cluster, node, .. } = self.0.identity;
        let header = Header { lane: 0, cluster, from, incarnation, to: node };
        let frame = frame::encode(&header, &[Envelope { group: GroupId(0), content }]);
        state.arrive(Arrived::Frame(frame.into()));
    }

    fn send_content(&self, to: NodeId, content: Content) -> SendResult {
        match content {
            Content::Raft { term, message } => {
                self.send_message(to, convert::to_proto(term, message))
            }
            // The reply below would make a dead node look alive.
            Content::SnapshotPart(_) if !self.is_connected(to) => SendResult::Dropped,
            Content::SnapshotPart(part) => {
                let term = part.term.0;
                let (reply, whole) = self.state().links.entry(to).or_default().outgoing.take(&part);
                self.deliver(to, reply);
                match whole {
                    Some(kind) => self.send_message(to, PeerMessage { term, kind: Some(kind) }),
                    None => SendResult::Queued,
                }
            }
            Content::SnapshotPartReply(reply) => {
                let mut state = self.state();
                let incoming = &state.links.entry(to).or_default().incoming;
                let wanted = incoming.as_ref().filter(|it| it.position() == reply.position);
                let part = wanted.and_then(|it| it.part(reply.next_offset));
                drop(state);
                part.into_iter().for_each(|part| self.deliver(to, part));
                SendResult::Queued
            }
            // Clients ask the leader themselves, and the log stays at the first level.
            Content::Forward(_)
            | Content::HandshakeRequest(_)
            | Content::HandshakeReply(_)
            | Content::OfferToLeadWithPriority(_)
            | Content::DurableIndexesRequest
            | Content::Outcomes(_)
            | Content::LinkTrial(_)
            | Content::DurableIndexesReply(_)
            | Content::DurableCommitPosition(_)
            | Content::HealthReport(_)
            | Content::ForwardReply(_)
            | Content::ForwardReplyPart(_)
            | Content::ForwardReplyAck(_) => SendResult::Dropped,
        }
    }

    fn is_connected(&self, peer: NodeId) -> bool {
        self.state().links.get(&peer).is_some_and(|link| link.sender.is_some())
    }

    fn send_message(&self, to: NodeId, message: PeerMessage) -> SendResult {
        let mut state = self.state();
        let sender = state.links.get(&to).and_then(|link| link.sender.clone());
        match sender.map(|sender| sender.try_send(Ok(message))) {
            Some(Ok(())) => SendResult::Queued,
            Some(Err(TrySendError::Full(_))) => {
                state.counts.full += 1;
                SendResult::Dropped
            }
            Some(Err(TrySendError::Closed(_))) | None => {
                state.counts.unconnected += 1;
                SendResult::Dropped
            }
        }
    }

    /// Sends this node's digests, and ends the node if a majority has other ones.
    pub async fn compare_digests(self) {
        loop {
            let members = self.0.identity.members.len();
            let (new, differing) = self.0.digests.news(members).await;
            for (index, digest) in new {
                for peer in self.0.identity.members.keys() {
                    let kind = Some(Kind::Digest(Digest { index, digest }));
                    // The next will do.
                    let _ = self.send_message(*peer, PeerMessage { term: 0, kind });
                }
            }
            if let Some(index) = differing {
                let why = format!(
                    "after entry {index} a majority of the members has other strings than this node: its \
                     data or its program is wrong"
                );
                drop(self.0.fatal.send(why)); // it may be ending already
            }
        }
    }

    fn hello(&self) -> PeerMessage {
        let node = self.0.identity.name().to_owned();
        let hello = Hello { node, members: self.members(), machine: MACHINE.to_owned() };
        PeerMessage { term: 0, kind: Some(Kind::Hello(hello)) }
    }

    /// Returns the peer that a hello names.
    fn check(&self, hello: &Hello) -> Result<NodeId, String> {
        let own = self.members();
        if hello.machine != MACHINE {
            return Err(format!("another machine: {} is not {MACHINE}", hello.machine));
        }
        if hello.members != own {
            let (theirs, own) = (hello.members.join(" "), own.join(" "));
            return Err(format!("members differ: {theirs} are not {own}"));
        }
        let peer = self.0.identity.member(&hello.node);
        let peer = peer.filter(|peer| *peer != self.0.identity.node);
        peer.ok_or_else(|| format!("not a member: {}", hello.node))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns what is wrong if a peer refuses this node. A stream that breaks is nothing to report.
fn refusal(status: &Status) -> Result<(), String> {
    match status.code() {
        tonic::Code::Unavailable | tonic::Code::Cancelled | tonic::Code::Unknown => Ok(()),
        _ => Err(format!("refuses this node: {}", status.message())),
    }
}

impl State {
    fn arrive(&mut self, arrived: Arrived) {
        self.arrived.push_back(arrived);
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}

impl Transport for Peers {
    fn send(&mut self, to: NodeId, _: Lane, frame: Vec<u8>) -> SendResult {
        let envelopes = frame::decode_envelopes(&frame.into()).expect("a frame of this node");
        let sent = envelopes.into_iter().map(|envelope| self.send_content(to, envelope.content));
        sent.max_by_key(|sent| *sent == SendResult::Dropped).unwrap_or(SendResult::Queued)
    }

    fn receive(&mut self) -> Option<Bytes> {
        let mut state = self.state();
        match state.arrived.pop_front()? {
            Arrived::Frame(frame) => Some(frame),
            change @ Arrived::Change(_) => {
                state.arrived.push_front(change);
                None
            }
        }
    }

    fn change(&mut self) -> Option<Change> {
        let mut state = self.state();
        match state.arrived.pop_front()? {
            Arrived::Change(change) => Some(change),
            frame @ Arrived::Frame(_) => {
                state.arrived.push_front(frame);
                None
            }
        }
    }

    fn flush(&mut self) -> bool {
        false
    }

    fn poll_readable(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let mut state = self.state();
        if !state.arrived.is_empty() {
            return Poll::Ready(());
        }
        state.waker = Some(context.waker().clone());
        Poll::Pending
    }

    fn counts(&self) -> DropCounts {
        self.state().counts
    }
}

#[tonic::async_trait]
impl proto::peer_server::Peer for Peers {
    type ConnectStream = Pin<Box<dyn Stream<Item = Result<PeerMessage, Status>> + Send>>;

    async fn connect(
        &self,
        request: Request<Streaming<PeerMessage>>,
    ) -> Result<Response<Self::ConnectStream>, Status> {
        let mut stream = request.into_inner();
        let first = tokio::time::timeout(TIMEOUT, stream.message()).await;
        let Ok(Ok(Some(PeerMessage { kind: Some(Kind::Hello(hello)), .. }))) = first else {
            let why = "a stream begins with a Hello";
            warn!("refuses a caller: {why}");
            return Err(Status::failed_precondition(why));
        };
        let own = self.0.identity.name();
        let peer = self.check(&hello).and_then(|peer| match hello.node.as_str() < own {
            true => Ok(peer),
            false => Err(format!("wrong caller: {own} calls {}", hello.node)),
        });
        let peer = peer.map_err(|why| {
            warn!("refuses {}: {why}", hello.node.escape_debug());
            Status::failed_precondition(why)
        })?;
        let (sender, receiver) = mpsc::channel(QUEUE);
        drop(sender.try_send(Ok(self.hello()))); // it is empty
        tokio::spawn(self.clone().read(peer, sender, stream));
        Ok(Response::new(Box::pin(ReceiverStream::new(receiver))))
    }
}
