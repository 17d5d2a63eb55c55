//! A network for openraft: MessagePack frames over TCP. Entries and heartbeats have persistent
//! connections, while each vote or snapshot opens its own. There are no timeouts, since a stall
//! fails the whole measurement.

use std::io;
use std::pin::pin;

use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, Stream, StreamExt};
use openraft::BasicNode;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, StreamAppendResult, VoteRequest,
    VoteResponse,
};
use openraft::storage::Snapshot;
use openraft::type_config::alias::{SnapshotMetaOf, SnapshotOf, VoteOf};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};

use super::{Raft, Types};
use crate::workload::Map;

/// The depth of the pipeline, which is that of a follower's own queue.
const WINDOW: usize = 64;
const READ_BYTES: usize = 64 << 10;

type Append = AppendEntriesRequest<Types>;
type Rpc<T> = Result<T, RPCError<Types>>;

#[derive(Clone, Copy)]
pub enum Replication {
    /// Sends entries without waiting for earlier replies, as openraft advises.
    Pipelined,
    /// Its default: one request at a time, which makes larger batches.
    Sequential,
}

/// The first frame of a connection.
#[derive(Serialize, Deserialize)]
enum Opening {
    Appends,
    Vote(VoteRequest<Types>),
    Snapshot(VoteOf<Types>, SnapshotMetaOf<Types>, Map),
}

struct Reader(OwnedReadHalf, Vec<u8>);

impl Reader {
    /// Can be cancelled without losing bytes.
    async fn receive<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        let Reader(socket, buffer) = self;
        loop {
            if let Some((length, rest)) = buffer.split_first_chunk()
                && let Some(body) = rest.get(..u32::from_le_bytes(*length) as usize)
            {
                let (frame, end) = (rmp_serde::from_slice(body), length.len() + body.len());
                buffer.drain(..end);
                return frame.map_err(io::Error::other);
            }
            buffer.reserve(READ_BYTES);
            if socket.read_buf(buffer).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }
}

struct Writer(OwnedWriteHalf, Vec<u8>);

impl Writer {
    /// Sends all frames in one system call.
    async fn send(&mut self, frames: &[impl Serialize]) -> io::Result<()> {
        let Writer(socket, buffer) = self;
        buffer.clear();
        for frame in frames {
            let header = buffer.len()..buffer.len() + size_of::<u32>();
            buffer.resize(header.end, 0);
            rmp_serde::encode::write(buffer, frame).map_err(io::Error::other)?;
            let length = (buffer.len() - header.end) as u32;
            buffer[header].copy_from_slice(&length.to_le_bytes());
        }
        socket.write_all(buffer).await
    }
}

fn split(socket: TcpStream) -> io::Result<(Reader, Writer)> {
    socket.set_nodelay(true)?;
    let (read, write) = socket.into_split();
    Ok((Reader(read, Vec::new()), Writer(write, Vec::new())))
}

pub async fn listen(listener: TcpListener, raft: Raft) {
    loop {
        let (socket, _) = listener.accept().await.expect("accepting a connection");
        tokio::spawn(serve(socket, raft.clone()));
    }
}

async fn serve(socket: TcpStream, raft: Raft) -> anyhow::Result<()> {
    let (mut reader, mut writer) = split(socket)?;
    match reader.receive().await? {
        Opening::Vote(request) => writer.send(&[raft.vote(request).await?]).await?,
        Opening::Snapshot(vote, meta, snapshot) => {
            let reply = raft.install_full_snapshot(vote, Snapshot { meta, snapshot }).await?;
            writer.send(&[reply]).await?;
        }
        Opening::Appends => {
            let requests = stream::unfold(reader, |mut reader| async move {
                Some((reader.receive::<Append>().await.ok()?, reader))
            });
            let mut results = pin!(raft.stream_append(requests).ready_chunks(WINDOW));
            while let Some(ready) = results.next().await {
                let mut replies = Vec::<StreamAppendResult<Types>>::new();
                for result in ready {
                    replies.push(result?.map_err(Into::into));
                }
                writer.send(&replies).await?;
            }
        }
    }
    Ok(())
}

impl RaftNetworkFactory<Types> for Replication {
    type Network = Peer;

    async fn new_client(&mut self, _: u64, node: &BasicNode) -> Peer {
        Peer { address: node.addr.clone(), replication: *self, idle: None }
    }
}

pub struct Peer {
    address: String,
    replication: Replication,
    /// A call takes the connection, and puts it back only when it has read all replies.
    idle: Option<(Reader, Writer)>,
}

impl Peer {
    async fn open(&self, opening: Opening) -> io::Result<(Reader, Writer)> {
        let (reader, mut writer) = split(TcpStream::connect(&self.address).await?)?;
        writer.send(&[opening]).await?;
        Ok((reader, writer))
    }

    async fn call<T: DeserializeOwned>(&self, request: Opening) -> io::Result<T> {
        self.open(request).await?.0.receive().await
    }

    async fn connection(&mut self) -> Rpc<(Reader, Writer)> {
        match self.idle.take() {
            Some(connection) => Ok(connection),
            None => Ok(self.open(Opening::Appends).await.map_err(unreachable)?),
        }
    }
}

fn unreachable(error: io::Error) -> Unreachable<Types> {
    Unreachable::new(&error)
}

async fn append_result(reader: &mut Reader) -> Rpc<AppendResult<Types>> {
    let reply: StreamAppendResult<Types> = reader.receive().await.map_err(unreachable)?;
    Ok(reply.map_err(Into::into))
}

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = Map;

    async fn append_entries(&mut self, request: Append, _: RPCOption) -> Rpc<AppendResult<Types>> {
        let (mut reader, mut writer) = self.connection().await?;
        writer.send(&[request]).await.map_err(unreachable)?;
        let result = append_result(&mut reader).await?;
        // A follower closes the connection after a rejection.
        self.idle = result.is_ok().then_some((reader, writer));
        Ok(result)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Rpc<BoxStream<'s, Rpc<AppendResult<Types>>>>>
    where
        S: Stream<Item = Append> + Send + Unpin + 'static,
    {
        if let Replication::Sequential = self.replication {
            return stream_append_sequential(self, input, option);
        }
        let requests = input.ready_chunks(WINDOW).boxed();
        async move {
            let (reader, writer) = self.connection().await?;
            let pipeline =
                Pipeline { peer: self, reader, writer, requests, in_flight: 0, rejected: false };
            Ok(stream::try_unfold(pipeline, Pipeline::next_result).boxed())
        }
        .boxed()
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Rpc<VoteResponse<Types>> {
        Ok(self.call(Opening::Vote(request)).await.map_err(unreachable)?)
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<Types>,
        snapshot: SnapshotOf<Types, Map>,
        _: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let request = Opening::Snapshot(vote, snapshot.meta, snapshot.snapshot);
        Ok(self.call(request).await.map_err(unreachable)?)
    }
}

struct Pipeline<'a> {
    peer: &'a mut Peer,
    reader: Reader,
    writer: Writer,
    requests: BoxStream<'static, Vec<Append>>,
    in_flight: usize,
    rejected: bool,
}

impl Pipeline<'_> {
    /// Sends requests until a reply arrives.
    async fn next_result(mut self) -> Rpc<Option<(AppendResult<Types>, Self)>> {
        while !self.rejected {
            tokio::select! {
                Some(requests) = self.requests.next(), if self.in_flight < WINDOW => {
                    self.in_flight += requests.len();
                    self.writer.send(&requests).await.map_err(unreachable)?;
                }
                result = append_result(&mut self.reader), if self.in_flight > 0 => {
                    let result = result?;
                    self.in_flight -= 1;
                    self.rejected = result.is_err();
                    return Ok(Some((result, self)));
                }
                else => {
                    self.peer.idle = Some((self.reader, self.writer));
                    break;
                }
            }
        }
        Ok(None)
    }
}
