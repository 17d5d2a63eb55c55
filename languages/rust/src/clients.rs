//! The service for clients. Must never say that a command was not executed if it may still be.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use messages::Operation;
use prost::Message;
use servers::group::api::{Batch, Outcome};
use servers::node::mailbox::Mailbox;
use servers::os::clock;
use states::Role;
use tokio_stream::{Stream, StreamExt};
use tonic::{Request, Response, Status, Streaming};

use crate::MACHINE;
use crate::peers::Peers;
use crate::proto::{
    Command, Commands, Keys, Replies, Reply, StatusReply, StatusRequest, clients_server,
};

/// Maximum number of commands in a call, and their size in bytes.
const MOST_COMMANDS: usize = 1_024;
const MOST_BYTES: usize = 4 << 20;

/// The service of one node.
#[derive(Clone)]
pub struct Clients {
    mailbox: Mailbox,
    peers: Peers,
}

impl Clients {
    /// Creates the service over a node's mailbox.
    pub fn new(mailbox: Mailbox, peers: Peers) -> Clients {
        Clients { mailbox, peers }
    }

    async fn execute(&self, commands: Commands) -> Result<Replies, Status> {
        let Commands { commands } = commands;
        check_commands(&commands)?;
        let operations = commands.iter().map(|it| Operation::Command(it.encode_to_vec().into()));
        let operations: Vec<Operation> = operations.collect();
        self.submit(operations).await
    }

    async fn submit(&self, operations: Vec<Operation>) -> Result<Replies, Status> {
        if self.mailbox.published().leadership().borrow().role != Role::Leader {
            return Ok(self.not_leader());
        }
        let batch = Batch { arrived: clock::now(), operations, stale: None };
        match self.mailbox.submit(batch).await {
            Outcome::Done { replies, .. } => {
                let reply = |bytes: Bytes| Reply::decode(bytes).expect("a reply of the machine");
                let replies = replies.into_iter().map(reply).collect();
                Ok(Replies { replies, leader: String::new() })
            }
            Outcome::NoLeader { .. } | Outcome::Refused(_) | Outcome::Stopped => {
                Ok(self.not_leader())
            }
            outcome => Err(failure(&outcome)),
        }
    }

    fn not_leader(&self) -> Replies {
        let leader = self.mailbox.published().leadership().borrow().leader;
        let leader = leader.and_then(|leader| self.peers.address(leader));
        Replies { replies: Vec::new(), leader: leader.unwrap_or_default().to_owned() }
    }
}

/// Refuses commands that no node appends.
pub(crate) fn check_commands(commands: &[Command]) -> Result<(), Status> {
    let why = if commands.is_empty() || commands.len() > MOST_COMMANDS {
        "1 to 1,024 commands at a time"
    } else if commands.iter().any(|command| command.operation.is_none()) {
        "an operation that this node does not know"
    } else if commands.iter().any(|command| command.client != 0 && command.number == 0) {
        "clients number their commands from 1"
    } else if commands.iter().map(Message::encoded_len).sum::<usize>() > MOST_BYTES {
        "at most 4 MiB of commands at a time"
    } else {
        return Ok(());
    };
    Err(Status::invalid_argument(why))
}

/// Refuses a query for no key, or for too many.
pub(crate) fn check_keys(keys: &[Bytes]) -> Result<(), Status> {
    match keys.len() {
        1..=MOST_COMMANDS => Ok(()),
        _ => Err(Status::invalid_argument("1 to 1,024 keys at a time")),
    }
}

/// Returns the status for a batch that was not executed, or perhaps not.
pub(crate) fn failure(outcome: &Outcome) -> Status {
    match outcome {
        Outcome::Busy => Status::resource_exhausted("too much waits; nothing was executed"),
        Outcome::Full => Status::resource_exhausted("a disk is full; nothing was executed"),
        Outcome::NoLeader { .. } | Outcome::Refused(_) | Outcome::Stopped => {
            Status::unavailable("there is no leader; nothing was executed")
        }
        Outcome::Uncertain { .. } | Outcome::Done { .. } => {
            Status::unavailable("the leader has changed; the commands may yet be executed")
        }
    }
}

#[tonic::async_trait]
impl clients_server::Clients for Clients {
    type PipelineStream = Pin<Box<dyn Stream<Item = Result<Replies, Status>> + Send>>;

    async fn execute(&self, request: Request<Commands>) -> Result<Response<Replies>, Status> {
        self.execute(request.into_inner()).await.map(Response::new)
    }

    async fn pipeline(
        &self,
        request: Request<Streaming<Commands>>,
    ) -> Result<Response<Self::PipelineStream>, Status> {
        let clients = self.clone();
        let led = Arc::new(AtomicBool::new(true));
        let answers = request.into_inner().then(move |commands| {
            let (clients, led) = (clients.clone(), Arc::clone(&led));
            async move {
                if !led.load(Ordering::Relaxed) {
                    return Ok(clients.not_leader());
                }
                let answer = clients.execute(commands?).await;
                led.store(
                    answer.as_ref().is_ok_and(|it| !it.replies.is_empty()),
                    Ordering::Relaxed,
                );
                answer
            }
        });
        Ok(Response::new(Box::pin(answers)))
    }

    async fn query(&self, request: Request<Keys>) -> Result<Response<Replies>, Status> {
        let Keys { keys } = request.into_inner();
        check_keys(&keys)?;
        self.submit(keys.into_iter().map(Operation::Query).collect()).await.map(Response::new)
    }

    async fn status(&self, _: Request<StatusRequest>) -> Result<Response<StatusReply>, Status> {
        let status = self.mailbox.published().status();
        let address = |node| self.peers.address(node).unwrap_or_default().to_owned();
        Ok(Response::new(StatusReply {
            node: address(status.id),
            members: self.peers.members(),
            machine: MACHINE.to_owned(),
            role: status.role.name().to_owned(),
            term: status.term.0,
            leader: status.leader.map(address).unwrap_or_default(),
            last: status.last.index.0,
            commit: status.commit_index.0,
            applied: status.applied_index.0,
            digest: self.peers.digest(),
            program: concat!("Rust, raft ", env!("CARGO_PKG_VERSION")).to_owned(),
        }))
    }
}
