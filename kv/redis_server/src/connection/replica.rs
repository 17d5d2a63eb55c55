//! Serves a Redis replica after `SYNC` or `PSYNC`: sends a full copy of the store, and then the
//! effects of all later requests. Must never build the copy on the node thread, and never continue
//! after a gap in the changes.

// Design notes:
//
// - Why does `PSYNC` write an entry? The node freezes its store when it applies that entry, and
//   collects effects from there on. So copy and effects meet without a hole, and the copy has all
//   that any node has answered. The entry changes nothing.
// - Why effects, and not the log's commands? Redis would pick other members, read another clock,
//   and end its blocks of streams elsewhere. It also hides no expired key from its master's
//   commands, so each removal is sent before the key is used again.
// - Why is the copy made twice? Its size must come first, unless the replica takes a mark at the
//   end, which not every tool does. Counting takes time on another thread, but neither a file nor
//   memory.
// - Why no partial copies? They need a backlog at every node, with the same offsets, which every
//   write would pay for.

use std::cell::Cell;
use std::convert::Infallible;
use std::future::poll_fn;
use std::rc::Rc;
use std::time::Duration;
use std::{io, iter};

use messages::Operation;
use servers::group::api::{Batch, Outcome};
use servers::machine::headroom::Ceiling;
use servers::os::threads::{named, refusal};
use store::arguments::Arguments;
use store::categories::ADMIN;
use store::export::{self, CloseReason, Parts, ReplicaOptions, Target};
use store::reply;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::Connection;
use crate::backend::Backend;
use crate::connection_state::ReplicaHandshake;
use crate::fetch::catch_up::catch_up;
use crate::parser::{Parser, Progress};
use crate::server::RedisServer;
use crate::server::client_list::Client;
use crate::server::replicas::{MAX_REPLICAS, Replica, ReplicaStage};
use crate::server::runtime_config::{REPLICA_DROPS, REPLICA_TARGET};

/// Maximum time until this node has applied the entry at which the copy is made.
const COPY_TIMEOUT: Duration = Duration::from_secs(10);

/// Interval between keep-alive messages, without which a replica times out.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(1);
const PING: &[u8] = b"*1\r\n$4\r\nPING\r\n";

/// Time between two checks of the memory while a copy is sent.
const MEMORY_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Number of chunks of a full copy that are encoded ahead of the socket.
const BUFFERED_CHUNKS: usize = 4;

/// Maximum size of a replica's request, in bytes. A replica sends only acknowledgements.
const MAX_REQUEST_BYTES: usize = 1 << 10;

impl<B: Backend> Connection<B> {
    /// Serves the replica until either side ends the link.
    pub(super) async fn serve_replica(
        &mut self,
        handshake: Box<ReplicaHandshake>,
    ) -> io::Result<()> {
        let (server, client) =
            (Rc::clone(&self.permit.server), Rc::clone(&self.client_session.client));
        let begun = match server.kind().holds_data() {
            true => self.start_replication(&handshake).await,
            false => Err(admin::protocol::witness::HAS_NO_DATA.into()),
        };
        let (replica, copy) = match begun {
            Ok(begun) => begun,
            Err(why) => {
                server.replicas.record_problem(&client.address, &why);
                reply::error(&mut self.output.buffer, &format!("ERR no copy: {why}"));
                self.write().await?;
                return self.linger().await;
            }
        };
        client.replica.replace(Rc::downgrade(&replica));
        log::info!(
            "sending a full copy in the format of {} to replica {}",
            replica.outlet.terms.target,
            client.address
        );
        if handshake.command == Some("psync") {
            reply::status(&mut self.output.buffer, &format!("FULLRESYNC {} 0", replica.id));
            self.write().await?;
        }
        if handshake.wants_only_copy {
            replica.outlet.close(CloseReason::Left);
            send_copy(&mut self.stream, copy, &server, &client).await?;
            drop(replica);
            return self.linger().await;
        }
        let (reading, mut writing) = tokio::io::split(&mut self.stream);
        let sending = async {
            send_copy(&mut writing, copy, &server, &client).await?;
            replica.stage.set(ReplicaStage::Loading);
            // A replica reads nothing while it loads, so here the outlet's size is the only limit.
            loop {
                let effects = poll_fn(|cx| replica.outlet.poll_effects(cx)).await;
                if !is_permitted(&server, &client) {
                    return Ok(());
                }
                send(&mut writing, &effects, Duration::MAX, &server, &client).await?;
            }
        };
        let why = tokio::select! {
            failed = sending => return failed,
            ended = read_acknowledgements(reading, &replica, &server) => return ended,
            () = server.stopped() => return Ok(()),
            closed = poll_fn(|cx| replica.outlet.poll_closed(cx)) => {
                describe_close_reason(&closed, &replica)
            }
            never = send_keep_alives(&replica) => match never {},
        };
        server.replicas.record_problem(&client.address, &why);
        Ok(())
    }

    /// Makes the store take a full copy at a new log entry, so that the copy includes every write
    /// that any node has acknowledged. The error says why there is no copy.
    async fn start_replication(
        &mut self,
        handshake: &ReplicaHandshake,
    ) -> Result<(Rc<Replica>, mpsc::Receiver<Vec<u8>>), String> {
        let server = Rc::clone(&self.permit.server);
        let shared_hub =
            server.shared_hub.as_ref().ok_or("this server gets no events of its store")?;
        if server.replicas.all().len() >= MAX_REPLICAS {
            return Err(format!("this node serves {MAX_REPLICAS} replicas already; ask another"));
        }
        let configured = Target::ALL[server.runtime_config.get(REPLICA_TARGET) as usize];
        let terms = ReplicaOptions {
            ticket: rand::random(),
            target: handshake.target.unwrap_or(configured),
            skips_unsupported: server.runtime_config.get(REPLICA_DROPS) > 0,
            max_buffered_bytes: server.memory.replica_budget(),
        };
        let (now, peer) = ((server.settings.clock)(), self.client_session.login.peer_address);
        let host = handshake.host.clone().or(peer.map(|peer| peer.ip().to_string()));
        let replica = Rc::new(Replica {
            outlet: shared_hub.events.open_replica_output(terms),
            id: crate::server::random_id(),
            address: (host.unwrap_or_default(), handshake.port),
            stage: Cell::new(ReplicaStage::Copying),
            acknowledged: Cell::new(0),
            heard: Cell::new(now),
        });
        server.replicas.add(&replica);
        server.require_permission(
            &self.client_session.client,
            handshake.command.unwrap_or("sync"),
            ADMIN,
        );
        let operations = vec![Operation::Command(export::copy(terms.ticket).into())];
        match self.backend.submit(Batch { arrived: now, operations, stale: None }).await {
            Outcome::Done { replies, .. } if replies[0].starts_with(b"+") => {}
            Outcome::Full | Outcome::Busy if self.copy_without_entry(terms.ticket).await => {}
            _ => return Err("the cluster accepts no writes at the moment".into()),
        }
        let copies = timeout(COPY_TIMEOUT, poll_fn(|cx| replica.outlet.poll_copies(cx))).await;
        let copies = copies.or(Err("this node is behind the leader; ask another"))?;
        let copies = copies.map_err(|closed| describe_close_reason(&closed, &replica))?;
        // Check permissions only now, when this node has applied all user changes up to the copy.
        if !is_permitted(&server, &self.client_session.client) {
            return Err("its user may no longer replicate".into());
        }
        let copy = spawn_encoder(copies).map_err(|error| refusal(&error))?;
        Ok((replica, copy))
    }

    /// Takes the copy without a log entry, for when the log cannot grow. Returns whether it
    /// succeeded.
    async fn copy_without_entry(&self, ticket: u64) -> bool {
        catch_up(&*self.backend, &self.permit.server).await.is_ok()
            && self.backend.act_locally(export::copy(ticket)).await
    }
}

/// Returns whether the client's user may replicate, according to everything that this node has
/// applied.
fn is_permitted(server: &RedisServer, client: &Client) -> bool {
    if let Some(shared_hub) = server.shared_hub.as_ref().filter(|it| !it.events.is_empty()) {
        shared_hub.with_hub(|hub| hub.take_events((server.settings.clock)()));
    }
    client.inbox.is_open()
}

fn describe_close_reason(closed: &CloseReason, replica: &Replica) -> String {
    let ReplicaOptions { target, max_buffered_bytes: most, .. } = replica.outlet.terms;
    match closed {
        CloseReason::Left => "it has disconnected".into(),
        CloseReason::Full => format!("more than {} MiB of changes wait for it", most >> 20),
        CloseReason::Gap => "this node has skipped changes, since it got a snapshot".into(),
        CloseReason::ClocksMoved => "the clocks have moved, so its times to live are off".into(),
        CloseReason::Loading => "the cluster is loading another server's data".into(),
        CloseReason::Unsupported(what) => format!(
            "{target} cannot hold {what}; at this node, name a later version with CONFIG SET \
             replica-target, or allow the loss with CONFIG SET replica-drop-unsupported yes"
        ),
    }
}

/// Spawns the thread that encodes a copy. It makes one pass to compute the size, and then sends the
/// size followed by the data. The thread ends when the receiver is dropped.
fn spawn_encoder([counted, sent]: [Parts; 2]) -> io::Result<mpsc::Receiver<Vec<u8>>> {
    let (sender, receiver) = mpsc::channel(BUFFERED_CHUNKS);
    named("copy").spawn(move || {
        let size: usize = counted.take_while(|_| !sender.is_closed()).map(|it| it.len()).sum();
        let mut parts = iter::once(format!("${size}\r\n").into()).chain(sent);
        parts.try_for_each(|part| sender.blocking_send(part))
    })?;
    Ok(receiver)
}

/// Sends the full copy. Fails if it pins too much memory as the data changes meanwhile, since
/// writes never wait for a replica.
async fn send_copy(
    stream: &mut (impl AsyncWrite + Unpin),
    parts: mpsc::Receiver<Vec<u8>>,
    server: &RedisServer,
    client: &Client,
) -> io::Result<()> {
    let ceiling = Ceiling::now();
    let watching = async {
        while !ceiling.is_reached() {
            sleep(MEMORY_POLL_INTERVAL).await;
        }
        server
            .replicas
            .record_problem(&client.address, "this node has too little memory for the copy");
        Err(io::ErrorKind::OutOfMemory.into())
    };
    tokio::select! {
        sent = send_chunks(stream, parts, server, client) => sent,
        failed = watching => failed,
    }
}

async fn send_chunks(
    stream: &mut (impl AsyncWrite + Unpin),
    mut parts: mpsc::Receiver<Vec<u8>>,
    server: &RedisServer,
    client: &Client,
) -> io::Result<()> {
    let stall = server.settings.write_stall_timeout;
    let mut next = loop {
        match timeout(KEEP_ALIVE_INTERVAL, parts.recv()).await {
            Ok(first) => break first,
            Err(_) => send(stream, b"\n", stall, server, client).await?,
        }
    };
    while let Some(part) = next.filter(|_| !server.stopping.get()) {
        send(stream, &part, stall, server, client).await?;
        next = parts.recv().await;
    }
    Ok(())
}

/// Writes `bytes` to the replica. Fails if the replica accepts no byte for the duration `stall`.
async fn send(
    stream: &mut (impl AsyncWrite + Unpin),
    mut bytes: &[u8],
    stall: Duration,
    server: &RedisServer,
    client: &Client,
) -> io::Result<()> {
    server.statistics.borrow_mut().sent_bytes += bytes.len() as u64;
    client.traffic.borrow_mut().sent += bytes.len() as u64;
    while !bytes.is_empty() {
        if timeout(stall, stream.write_buf(&mut bytes)).await?? == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
    }
    timeout(stall, stream.flush()).await?
}

/// Sends the replica a `PING` at every keep-alive interval.
async fn send_keep_alives(replica: &Replica) -> Infallible {
    loop {
        sleep(KEEP_ALIVE_INTERVAL).await;
        replica.outlet.push(&[PING]);
    }
}

/// Reads `REPLCONF ACK` requests until the replica closes the connection. They must never get a
/// reply.
async fn read_acknowledgements(
    mut stream: impl AsyncRead + Unpin,
    replica: &Replica,
    server: &RedisServer,
) -> io::Result<()> {
    let (mut parser, mut request, mut buffer) =
        (Parser::new(MAX_REQUEST_BYTES), Vec::new(), [0; 256]);
    while let count @ 1.. = stream.read(&mut buffer).await? {
        let mut input = &buffer[..count];
        while !input.is_empty() {
            let read = parser.read(&mut input, &mut request).or(Err(io::ErrorKind::InvalidData))?;
            if !matches!(read, Progress::Request) {
                continue;
            }
            let mut words = Arguments::decode_unchecked(&request).skip(1);
            let is_ack = words.next().is_some_and(|word| word.eq_ignore_ascii_case(b"ack"));
            if let Some(offset @ 0..) =
                words.next().and_then(reply::parse_decimal).filter(|_| is_ack)
            {
                replica.acknowledged.set(offset.unsigned_abs());
                replica.heard.set((server.settings.clock)());
                if replica.stage.replace(ReplicaStage::Online) != ReplicaStage::Online {
                    server.replicas.problem.take();
                }
            }
            request.clear();
        }
    }
    Ok(())
}
