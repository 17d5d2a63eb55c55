//! What the checks are written with: the kit plays the members A and B, sends their messages, and
//! expects the node's. Everything waits here, so only here does anything happen in the background.

use std::collections::VecDeque;
use std::pin::pin;
use std::rc::Rc;
use std::time::{Duration, Instant};

use prost::Message;
use tokio::runtime::Runtime;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::sync::watch;
use tonic::Status;
use tonic::transport::Channel;

use super::log::{Log, Position, at};
use super::streams::{Event, Line, News, Wire};
use super::words::{heartbeat_reply, name, pre_vote_reply, shown, vote_reply};
use crate::proto::clients_client::ClientsClient;
use crate::proto::peer_message::Kind;
use crate::proto::{
    Command, Commands, Keys, PeerMessage, Replies, SnapshotReply, StatusReply, StatusRequest,
};

/// A member that the kit plays.
pub const A: usize = 0;
/// The other member that the kit plays.
pub const B: usize = 1;
/// Maximum time to wait for anything: three election timeouts.
pub const TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of messages that are shown when a check fails.
const MOST_SHOWN: usize = 12;

/// Why a check failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wrong {
    /// The expected behaviour.
    pub expected: String,
    /// The observed behaviour.
    pub came: String,
}

/// The result of a check.
pub type Checked = Result<(), Wrong>;

/// Fails a check.
pub fn wrong<T>(expected: impl Into<String>, came: impl Into<String>) -> Result<T, Wrong> {
    Err(Wrong { expected: expected.into(), came: came.into() })
}

/// What a played member answers by itself, beside what the script of a check sends.
#[derive(Clone, Copy, Debug, Default)]
pub struct Answers {
    /// Whether it grants pre-votes. `None`: it is silent.
    pub pre_votes: Option<bool>,
    /// Whether it votes for the node.
    pub votes: Option<bool>,
    /// Whether it repeats heartbeats.
    pub heartbeats: bool,
    /// Whether it takes messages without entries, by which a leader finds out where the logs match.
    pub probes: bool,
    /// Whether it takes entries and snapshots.
    pub entries: bool,
}

impl Answers {
    /// Those of a good follower.
    pub const ALL: Answers = Answers {
        pre_votes: Some(true),
        votes: Some(true),
        heartbeats: true,
        probes: true,
        entries: true,
    };
}

/// A member that the kit plays.
#[derive(Default)]
pub struct Played {
    /// Its address.
    pub address: String,
    /// The member's automatic answers.
    pub answers: Answers,
    /// Its log. That of B is always the node's, as far as the kit knows.
    pub log: Log,
    /// What the node sent, since the check began.
    pub inbox: VecDeque<PeerMessage>,
    /// The member's first message on a new stream.
    pub greeting: watch::Sender<Wire>,
    /// The first message of the newest stream.
    pub hello: Option<PeerMessage>,
    /// The newest stream, unless it is broken.
    pub line: Option<Line>,
    pub(super) stream: u64,
}

/// The node's process, if the kit may end it. The errors say why something failed.
pub trait Process {
    /// Ends the node as `kill -9` does, if it runs.
    fn kill(&mut self);

    /// Starts the node. It need not listen yet when this returns.
    ///
    /// # Errors
    /// If it cannot be started.
    fn start(&mut self) -> Result<(), String>;

    /// Returns why the node does not run, if it has ended by itself.
    fn ended(&mut self) -> Option<String>;
}

/// The kit.
pub struct Kit {
    /// The node's address.
    pub node: String,
    /// The played members.
    pub played: [Played; 2],
    /// The highest term so far.
    pub term: u64,
    /// A term that the node is known to have: what it sent in an older one comes late.
    pub confirmed: u64,
    /// The node's process, if the kit may end it.
    pub process: Option<Box<dyn Process>>,
    /// The stream to the node by which checks call it themselves.
    pub channel: Channel,
    pub(super) runtime: Rc<Runtime>,
    pub(super) events: UnboundedReceiver<Event>,
    pub(super) exchanged: VecDeque<String>,
}

impl Kit {
    /// Begins a check: nobody answers by himself, and what came before is forgotten.
    pub fn begin(&mut self) {
        self.wait(Duration::ZERO, |_| None::<()>);
        for played in &mut self.played {
            played.answers = Answers::default();
            played.inbox.clear();
        }
        self.exchanged.clear();
    }

    /// Returns the last messages of this check, in the order in which the kit saw them.
    pub fn exchanged(&self) -> Vec<String> {
        self.exchanged.iter().cloned().collect()
    }

    /// Sends a message from a played member.
    pub fn send(&mut self, from: usize, term: u64, kind: Kind) {
        let message = PeerMessage { term, kind: Some(kind) };
        self.send_bytes(from, message.encode_to_vec(), &shown(&message));
    }

    /// Sends any bytes from a played member.
    pub fn send_bytes(&mut self, from: usize, bytes: Vec<u8>, what: &str) {
        self.note(format!("{} -> node: {what}", self.played[from].address));
        if let Some(line) = &self.played[from].line {
            // What is sent on a broken stream is lost, as the protocol has it.
            drop(line.sender.send(Wire(bytes)));
        }
    }

    /// Expects this message as the next one of its kind.
    pub fn expect(&mut self, to: usize, term: u64, kind: Kind) -> Checked {
        let expected = PeerMessage { term, kind: Some(kind) };
        let came = self.next(to, &shown(&expected), name(&expected), &[])?;
        match came == expected {
            true => Ok(()),
            false => wrong(shown(&expected), shown(&came)),
        }
    }

    /// Waits for the next message of a kind. One of the `unwanted` kinds must not come before it.
    pub fn next(
        &mut self,
        to: usize,
        expected: &str,
        wanted: &str,
        unwanted: &[&str],
    ) -> Result<PeerMessage, Wrong> {
        let found = self.wait(TIMEOUT, |kit| {
            let inbox = &mut kit.played[to].inbox;
            let sought = |it: &PeerMessage| {
                (it.term >= kit.confirmed || it.term == 0)
                    && (name(it) == wanted || unwanted.contains(&name(it)))
            };
            inbox.iter().position(sought).and_then(|place| inbox.remove(place))
        });
        match found {
            Some(message) if name(&message) == wanted => Ok(plain(message)),
            Some(message) => wrong(expected, shown(&message)),
            None => wrong(expected, format!("no {wanted} within {TIMEOUT:?}")),
        }
    }

    /// Asks the node for its status.
    pub fn status(&mut self) -> Result<StatusReply, Wrong> {
        let mut client = ClientsClient::new(self.channel.clone());
        let status = self.during(async move { client.status(StatusRequest {}).await });
        match status {
            Ok(status) => Ok(status.into_inner()),
            Err(status) => wrong("an answer to Status", said(&status)),
        }
    }

    /// Asks for the status until it is as expected.
    pub fn status_with(
        &mut self,
        expected: &str,
        is_so: impl Fn(&StatusReply) -> bool,
    ) -> Result<StatusReply, Wrong> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let status = self.status()?;
            if is_so(&status) {
                return Ok(status);
            }
            if Instant::now() > deadline {
                let StatusReply { role, term, leader, last, commit, applied, digest, .. } = status;
                let came = format!(
                    "role {role}, term {term}, leader '{leader}', last {last}, commit {commit}, \
                     applied {applied}, digest {digest:016x}"
                );
                return wrong(format!("a Status with {expected}"), came);
            }
            self.pause(Duration::from_millis(10));
        }
    }

    /// Executes commands as a client.
    pub fn execute(&mut self, commands: Vec<Command>) -> Result<Replies, Status> {
        let mut client = ClientsClient::new(self.channel.clone());
        let call = async move { client.execute(Commands { commands }).await };
        self.during(call).map(tonic::Response::into_inner)
    }

    /// Reads keys as a client.
    pub fn query(&mut self, keys: Vec<bytes::Bytes>) -> Result<Replies, Status> {
        let mut client = ClientsClient::new(self.channel.clone());
        self.during(async move { client.query(Keys { keys }).await })
            .map(tonic::Response::into_inner)
    }

    /// Lets time pass. The played members go on answering.
    pub fn pause(&mut self, time: Duration) {
        self.wait(time, |_| None::<()>);
    }

    /// Waits until `look` finds something.
    pub fn wait<T>(
        &mut self,
        timeout: Duration,
        mut look: impl FnMut(&mut Kit) -> Option<T>,
    ) -> Option<T> {
        let runtime = self.runtime.clone();
        runtime.block_on(async {
            let deadline = tokio::time::Instant::now() + timeout;
            loop {
                if let Some(found) = look(self) {
                    return Some(found);
                }
                let event = tokio::time::timeout_at(deadline, self.events.recv()).await;
                self.take(event.ok()??);
            }
        })
    }

    /// Waits for a call to the node. The played members go on answering.
    pub fn during<T>(
        &mut self,
        call: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        let runtime = self.runtime.clone();
        runtime.block_on(async {
            let mut call = pin!(tokio::time::timeout(TIMEOUT * 5, call));
            loop {
                tokio::select! {
                    result = &mut call => {
                        return result.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer")));
                    }
                    Some(event) = self.events.recv() => self.take(event),
                }
            }
        })
    }

    fn take(&mut self, Event { member, stream, news }: Event) {
        let played = &mut self.played[member];
        match news {
            News::Begun(hello, line) => {
                (played.stream, played.hello, played.line) = (stream, Some(hello), Some(line));
            }
            News::Ended if played.stream == stream => played.line = None,
            News::Message(message) if played.stream == stream => {
                self.note_received(member, &message);
                self.answer(member, &message);
                self.played[member].inbox.push_back(message);
            }
            News::Ended | News::Message(_) => {}
        }
    }

    /// Answers as the member does by itself.
    fn answer(&mut self, member: usize, PeerMessage { term, kind }: &PeerMessage) {
        self.term = self.term.max(*term);
        let Played { answers, log, .. } = &mut self.played[member];
        let reply = match kind {
            Some(Kind::PreVote(it)) => {
                answers.pre_votes.map(|yes| pre_vote_reply(it.proposed_term, it.round, yes))
            }
            Some(Kind::RequestVote(_)) => answers.votes.map(|yes| vote_reply(*term, yes)),
            Some(Kind::Heartbeat(it)) => answers.heartbeats.then(|| heartbeat_reply(it.round)),
            Some(Kind::AppendEntries(it)) => {
                let takes = if it.entries.is_empty() { answers.probes } else { answers.entries };
                takes.then(|| Kind::AppendEntriesReply(log.take(it)))
            }
            Some(Kind::Snapshot(it)) if answers.entries => {
                *log = Log::behind(at(it.index, it.term));
                Some(Kind::SnapshotReply(SnapshotReply { index: it.index }))
            }
            _ => None,
        };
        match reply {
            Some(reply @ Kind::HeartbeatReply(_)) => {
                // There are too many to show them.
                let bytes = PeerMessage { term: *term, kind: Some(reply) }.encode_to_vec();
                if let Some(line) = &self.played[member].line {
                    drop(line.sender.send(Wire(bytes))); // lost if the stream is broken
                }
            }
            Some(reply) => self.send(member, *term, reply),
            None => {}
        }
    }

    /// Notes a message of the node. Of heartbeats and of repeated pre-votes there are too many.
    fn note_received(&mut self, member: usize, message: &PeerMessage) {
        let way = format!("node -> {}: ", self.played[member].address);
        let is_repeated = match message.kind {
            Some(Kind::Heartbeat(_)) => true,
            Some(Kind::PreVote(_)) => {
                let begin = format!("{way}PreVote ");
                self.exchanged.iter().any(|line| line.starts_with(&begin))
            }
            _ => false,
        };
        if !is_repeated {
            self.note(way + &shown(message));
        }
    }

    fn note(&mut self, line: String) {
        if self.exchanged.len() == MOST_SHOWN {
            self.exchanged.pop_front();
        }
        self.exchanged.push_back(line);
    }

    /// Returns the addresses of all members, in byte order.
    pub fn members(&self) -> Vec<String> {
        let played = self.played.iter().map(|it| it.address.clone());
        let mut members: Vec<String> = played.chain([self.node.clone()]).collect();
        members.sort_unstable();
        members
    }

    /// Returns the position of the last entry in the node's log.
    pub fn last(&self) -> Position {
        self.played[B].log.last()
    }
}

/// Returns a message without what its receiver must not look at.
fn plain(mut message: PeerMessage) -> PeerMessage {
    if let Some(Kind::AppendEntriesReply(reply)) = &mut message.kind
        && reply.matched
    {
        (reply.try_index, reply.try_term) = (0, 0);
    }
    message
}

/// Returns a failed call's status as text.
pub fn said(status: &Status) -> String {
    format!("{:?}: {}", status.code(), status.message())
}
