//! The service for clients over the key-value store of `raft serve`, so that one client program
//! talks to both. Any node answers. Commands have the replies of the machine `strings-1`: the keys
//! that they name are read, the machine executes them on a copy, and a transaction writes the
//! result if nobody has changed these keys meanwhile. What is remembered of a client lies in a key
//! of its own for an hour.

use std::collections::BTreeSet;
use std::net::TcpListener;
use std::pin::Pin;
use std::thread;

use anyhow::Context;
use bytes::Bytes;
use messages::Operation;
use prost::Message;
use servers::group::api::{Batch, Outcome};
use servers::group::requests::pending::Placement;
use servers::lifecycle::LifecycleStatus;
use servers::machine::StateMachine;
use servers::node::mailbox::Mailbox;
use servers::os::clock;
use store::arguments::encode;
use store::transactions;
use store::users::access_policy::TlsFloor;
use store::users::mirror::UserMirror;
use tokio::sync::watch;
use tokio_stream::{Stream, StreamExt};
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status, Streaming};

use crate::LONGEST_MESSAGE;
use crate::clients::{check_commands, check_keys, failure};
use crate::digests::Digests;
use crate::machine::Strings;
use crate::proto::clients_server::{Clients, ClientsServer};
use crate::proto::command::Operation as Change;
use crate::proto::{
    Client, Command, Commands, Keys, Pair, Replies, Reply, Snapshot, StatusReply, StatusRequest,
    reply,
};

/// Prefix of the keys that hold what is remembered of clients.
const RECORD: &[u8] = b"raft:grpc:client:";
/// Time for which a client may repeat its last command, in seconds.
const REMEMBERED: &[u8] = b"3600";
/// Maximum number of attempts while others change the same keys.
const ATTEMPTS: usize = 100;

/// The service of one node.
#[derive(Clone)]
pub struct StoreClients {
    mailbox: Mailbox,
    lifecycle_status: watch::Receiver<LifecycleStatus>,
    address: String,
    is_loopback: bool,
    users: UserMirror,
}

/// Serves clients at an address until the node stops, on a thread of its own.
///
/// # Errors
/// If the address cannot be listened at.
pub fn start(
    address: &str,
    mailbox: Mailbox,
    lifecycle_status: watch::Receiver<LifecycleStatus>,
) -> anyhow::Result<()> {
    let listener = TcpListener::bind(address);
    let listener =
        listener.with_context(|| format!("cannot listen for gRPC clients at {address}"))?;
    listener.set_nonblocking(true)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let service = StoreClients {
        mailbox: mailbox.clone(),
        lifecycle_status,
        address: address.to_owned(),
        is_loopback: listener.local_addr()?.ip().is_loopback(),
        users: UserMirror::default(),
    };
    let serving = async move {
        let listener = tokio::net::TcpListener::from_std(listener).expect("in a runtime");
        let service = ClientsServer::new(service).max_decoding_message_size(LONGEST_MESSAGE);
        let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
        tokio::select! {
            result = Server::builder().add_service(service).serve_with_incoming(incoming) => {
                result.expect("a listener that stays open");
            }
            () = mailbox.stopping() => {}
        }
    };
    thread::Builder::new().name("grpc".to_owned()).spawn(move || runtime.block_on(serving))?;
    Ok(())
}

impl StoreClients {
    /// Submits operations, unless the cluster's access policy forbids this port.
    async fn submit(&self, operations: Vec<Operation>) -> Result<Vec<Bytes>, Status> {
        let query = vec![Operation::Query(self.users.users_query().into())];
        self.submit_unchecked(query).await?.iter().for_each(|it| _ = self.users.learn(it));
        let adopted = self.users.users().policy().map(|it| *it.adopted()).unwrap_or_default();
        if adopted.tls >= TlsFloor::Required || (adopted.is_protected && !self.is_loopback) {
            return Err(Status::permission_denied("the cluster requires TLS or protected mode"));
        }
        self.submit_unchecked(operations).await
    }

    async fn submit_unchecked(&self, operations: Vec<Operation>) -> Result<Vec<Bytes>, Status> {
        let batch = Batch { arrived: clock::now(), operations, stale: None };
        match self
            .mailbox
            .submit_if_serving(&self.lifecycle_status, batch, Placement::Anywhere)
            .await
        {
            Outcome::Done { replies, .. } => {
                let is_denial =
                    |reply: &Bytes| reply.starts_with(b"-NOAUTH") || reply.starts_with(b"-NOPERM");
                if replies.iter().any(is_denial) {
                    return Err(Status::permission_denied(
                        "the cluster's users forbid this without a login",
                    ));
                }
                Ok(replies)
            }
            outcome => Err(failure(&outcome)),
        }
    }

    async fn execute(&self, commands: Vec<Command>) -> Result<Vec<Reply>, Status> {
        for _ in 0..ATTEMPTS {
            if let Some(replies) = self.attempt(&commands).await? {
                return Ok(replies);
            }
        }
        Err(Status::aborted("others change these keys all the time; nothing was executed"))
    }

    /// Executes the commands, or returns `None` if somebody else has changed their keys meanwhile.
    async fn attempt(&self, commands: &[Command]) -> Result<Option<Vec<Reply>>, Status> {
        let keys: BTreeSet<&Bytes> = commands.iter().filter_map(key).collect();
        let clients: BTreeSet<u64> =
            commands.iter().map(|command| command.client).filter(|client| *client != 0).collect();
        let records: Vec<Vec<u8>> = clients.iter().map(|client| record(*client)).collect();
        let watched: Vec<&[u8]> =
            keys.iter().map(|key| &key[..]).chain(records.iter().map(|key| &key[..])).collect();

        let versions = [&b"watch"[..]].into_iter().chain(watched.iter().copied());
        let gets = watched.iter().map(|key| encode([&b"get"[..], key]));
        let queries = [encode(versions.collect::<Vec<_>>())].into_iter().chain(gets);
        let read =
            self.submit(queries.map(|query| Operation::Query(query.into())).collect()).await?;
        let versions = strings(&read[0]);
        let values: Vec<Option<Bytes>> =
            read[1..].iter().map(|reply| strings(reply).pop().flatten()).collect();

        let (of_keys, of_clients) = values.split_at(keys.len());
        let mut machine = Strings::new(Digests::default());
        let pairs = keys.iter().zip(of_keys);
        let pairs = pairs
            .filter_map(|(key, value)| Some(Pair { key: (*key).clone(), value: value.clone()? }));
        let known =
            of_clients.iter().flatten().filter_map(|record| Client::decode(record.clone()).ok());
        let state =
            Snapshot { pairs: pairs.collect(), clients: known.collect(), ..Snapshot::default() };
        machine.restore(&state.encode_to_vec()).map_err(|_| {
            Status::failed_precondition(
                "a key or a value of the store is too long for this service",
            )
        })?;
        let replies: Vec<Reply> = commands.iter().map(|command| machine.execute(command)).collect();

        let mut writes = Vec::new();
        for (key, old) in keys.iter().zip(of_keys) {
            match machine.value(key) {
                Some(new) if Some(new) == old.as_ref() => {}
                Some(new) => writes.push(encode([&b"set"[..], key, new, b"keepttl"])),
                None if old.is_some() => writes.push(encode([&b"del"[..], key])),
                None => {}
            }
        }
        for (client, key) in clients.iter().zip(&records) {
            if let Some(last) = machine.last(*client) {
                let last = last.encode_to_vec();
                writes.push(encode([&b"set"[..], key, &last, b"ex", REMEMBERED]));
            }
        }
        if writes.is_empty() {
            return Ok(Some(replies));
        }
        let versions: Vec<Bytes> = versions.into_iter().flatten().collect();
        let watched = watched.iter().zip(&versions).flat_map(|(key, version)| [*key, &version[..]]);
        let transaction =
            transactions::encode(watched.collect(), writes.iter().map(|write| &write[..]));
        let done = self.submit(vec![Operation::Command(transaction.into())]).await?;
        Ok((*done[0] != *transactions::CHANGED).then_some(replies))
    }
}

/// Returns the key that a command changes.
fn key(command: &Command) -> Option<&Bytes> {
    Some(match command.operation.as_ref()? {
        Change::Set(change) => &change.key,
        Change::Delete(change) => &change.key,
        Change::Increment(change) => &change.key,
        Change::Append(change) => &change.key,
        Change::CompareAndSet(change) => &change.key,
    })
}

fn record(client: u64) -> Vec<u8> {
    [RECORD, client.to_string().as_bytes()].concat()
}

/// Returns the strings in a reply of the store, which is one or an array of them.
fn strings(reply: &Bytes) -> Vec<Option<Bytes>> {
    let mut found = Vec::new();
    let mut at = 0;
    while let Some(length) = reply[at..].windows(2).position(|two| two == b"\r\n") {
        let line = &reply[at..at + length];
        at += length + 2;
        if let Some(size) = line.strip_prefix(b"$") {
            let size = str::from_utf8(size).ok().and_then(|size| size.parse::<usize>().ok());
            found.push(size.map(|size| reply.slice(at..at + size)));
            at += size.map_or(0, |size| size + 2);
        }
    }
    found
}

#[tonic::async_trait]
impl Clients for StoreClients {
    type PipelineStream = Pin<Box<dyn Stream<Item = Result<Replies, Status>> + Send>>;

    async fn execute(&self, request: Request<Commands>) -> Result<Response<Replies>, Status> {
        let Commands { commands } = request.into_inner();
        check_commands(&commands)?;
        let replies = self.execute(commands).await?;
        Ok(Response::new(Replies { replies, leader: String::new() }))
    }

    async fn pipeline(
        &self,
        request: Request<Streaming<Commands>>,
    ) -> Result<Response<Self::PipelineStream>, Status> {
        let service = self.clone();
        let answers = request.into_inner().then(move |commands| {
            let service = service.clone();
            async move {
                let Commands { commands } = commands?;
                check_commands(&commands)?;
                let replies = service.execute(commands).await?;
                Ok(Replies { replies, leader: String::new() })
            }
        });
        Ok(Response::new(Box::pin(answers)))
    }

    async fn query(&self, request: Request<Keys>) -> Result<Response<Replies>, Status> {
        let Keys { keys } = request.into_inner();
        check_keys(&keys)?;
        let queries = keys.iter().map(|key| Operation::Query(encode([&b"get"[..], key]).into()));
        let read = self.submit(queries.collect()).await?;
        let reply = |value: &Bytes| {
            let value = strings(value).pop().flatten();
            Reply { result: Some(value.map_or(reply::Result::Absent(true), reply::Result::Value)) }
        };
        let replies = read.iter().map(reply).collect();
        Ok(Response::new(Replies { replies, leader: String::new() }))
    }

    async fn status(&self, _: Request<StatusRequest>) -> Result<Response<StatusReply>, Status> {
        let status = self.mailbox.published().status();
        Ok(Response::new(StatusReply {
            node: self.address.clone(),
            members: vec![self.address.clone()],
            machine: "store".to_owned(),
            role: status.role.name().to_owned(),
            term: status.term.0,
            leader: String::new(),
            last: status.last.index.0,
            commit: status.commit_index.0,
            applied: status.applied_index.0,
            digest: 0,
            program: concat!("Rust, raft ", env!("CARGO_PKG_VERSION")).to_owned(),
        }))
    }
}
