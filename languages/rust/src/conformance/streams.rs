//! The streams between the node and the members that the kit plays. Messages leave as bytes, so
//! that a check can send what `raft.proto` does not know.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Buf, BufMut};
use prost::encoding::{DecodeContext, WireType};
use prost::{DecodeError, Message};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tokio_stream::{Stream, StreamExt};
use tonic::codegen::{BoxFuture, Service, StdError, http};
use tonic::server::{NamedService, StreamingService};
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};
use tonic_prost::ProstCodec;

use crate::LONGEST_MESSAGE;
use crate::proto::PeerMessage;

const METHOD: &str = "/raft.v1.Peer/Connect";
/// Time until the node is called again.
const AGAIN: Duration = Duration::from_millis(100);

/// A message as bytes. Only sent, never received.
#[derive(Clone, Debug, Default)]
pub struct Wire(pub Vec<u8>);

impl Message for Wire {
    fn encode_raw(&self, buffer: &mut impl BufMut) {
        buffer.put_slice(&self.0);
    }

    fn merge_field(
        &mut self,
        _: u32,
        _: WireType,
        _: &mut impl Buf,
        _: DecodeContext,
    ) -> Result<(), DecodeError> {
        unreachable!("the node's messages have a type")
    }

    fn encoded_len(&self) -> usize {
        self.0.len()
    }

    fn clear(&mut self) {
        self.0.clear();
    }
}

/// What happens on a member's streams.
pub struct Event {
    /// The member, as an index.
    pub member: usize,
    /// The number of the stream: a late message of an old one must not count.
    pub stream: u64,
    /// The event on the stream.
    pub news: News,
}

/// What happens on a stream.
pub enum News {
    /// The stream began with this message of the node.
    Begun(PeerMessage, Line),
    /// The node sent a message.
    Message(PeerMessage),
    /// The stream broke.
    Ended,
}

/// A stream, as long as it is kept.
pub struct Line {
    /// Takes what is for the node.
    pub sender: UnboundedSender<Wire>,
    /// Whether it was the node that called.
    pub called_by_node: bool,
    reader: JoinHandle<()>,
}

impl Drop for Line {
    fn drop(&mut self) {
        self.reader.abort();
    }
}

/// One member's side of its streams.
#[derive(Clone)]
pub struct Side {
    /// The member, as an index.
    pub member: usize,
    /// The member's first message.
    pub hello: watch::Receiver<Wire>,
    /// Gets what happens.
    pub events: UnboundedSender<Event>,
}

impl Side {
    /// Calls the node again and again.
    pub async fn call(self, node: Channel) {
        loop {
            let (sender, receiver) = unbounded_channel();
            drop(sender.send(self.hello.borrow().clone())); // the receiver is here
            if let Ok(mut stream) = call(node.clone(), UnboundedReceiverStream::new(receiver)).await
                && let Ok(Some(first)) = stream.message().await
            {
                let ended = self.begin(first, sender, stream, false);
                drop(ended.await); // it is never sent, only dropped
            }
            tokio::time::sleep(AGAIN).await;
        }
    }

    /// Begins to read a stream. What it returns resolves when the stream has ended.
    fn begin(
        &self,
        first: PeerMessage,
        sender: UnboundedSender<Wire>,
        mut messages: Streaming<PeerMessage>,
        called_by_node: bool,
    ) -> oneshot::Receiver<()> {
        static STREAMS: AtomicU64 = AtomicU64::new(1);
        let stream = STREAMS.fetch_add(1, Ordering::Relaxed);
        let (member, events) = (self.member, self.events.clone());
        // The kit may have ended. Then nobody needs the news.
        let tell = move |news| drop(events.send(Event { member, stream, news }));
        let telling = tell.clone();
        let (reads, ended) = oneshot::channel();
        let reader = tokio::spawn(async move {
            let _reads = reads; // until this task ends or is aborted
            while let Ok(Some(message)) = messages.message().await {
                telling(News::Message(message));
            }
            telling(News::Ended);
        });
        tell(News::Begun(first, Line { sender, called_by_node, reader }));
        ended
    }
}

/// Opens a stream to the node.
pub async fn call(
    node: Channel,
    messages: impl Stream<Item = Wire> + Send + 'static,
) -> Result<Streaming<PeerMessage>, Status> {
    let mut client = tonic::client::Grpc::new(node).max_decoding_message_size(LONGEST_MESSAGE);
    client.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
    let path = http::uri::PathAndQuery::from_static(METHOD);
    let codec = ProstCodec::<Wire, PeerMessage>::default();
    Ok(client.streaming(Request::new(messages), path, codec).await?.into_inner())
}

/// Takes the node's calls. It is the generated service, but for the type of what it sends.
impl<B> Service<http::Request<B>> for Side
where
    B: tonic::codegen::Body + Send + 'static,
    B::Error: Into<StdError> + Send + 'static,
{
    type Response = http::Response<tonic::body::Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Self::Error>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<B>) -> Self::Future {
        let side = self.clone();
        Box::pin(async move {
            if request.uri().path() != METHOD {
                return Ok(Status::unimplemented("the kit only plays a peer").into_http());
            }
            let codec = ProstCodec::<Wire, PeerMessage>::default();
            let server = tonic::server::Grpc::new(codec);
            Ok(server.max_decoding_message_size(LONGEST_MESSAGE).streaming(side, request).await)
        })
    }
}

impl NamedService for Side {
    const NAME: &'static str = "raft.v1.Peer";
}

impl StreamingService<PeerMessage> for Side {
    type Response = Wire;
    type ResponseStream = Pin<Box<dyn Stream<Item = Result<Wire, Status>> + Send>>;
    type Future = BoxFuture<Response<Self::ResponseStream>, Status>;

    fn call(&mut self, request: Request<Streaming<PeerMessage>>) -> Self::Future {
        let side = self.clone();
        Box::pin(async move {
            let mut stream = request.into_inner();
            let Some(first) = stream.message().await? else {
                return Err(Status::invalid_argument("a stream begins with a hello"));
            };
            let (sender, receiver) = unbounded_channel();
            drop(sender.send(side.hello.borrow().clone())); // the receiver is here
            drop(side.begin(first, sender, stream, true));
            let messages = UnboundedReceiverStream::new(receiver).map(Ok);
            Ok(Response::new(Box::pin(messages) as Self::ResponseStream))
        })
    }
}
