//! A connection whose commands and replies are recorded in a history. Must never send a command
//! twice.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use client::{CallError, Client, Reply, TransactionState};
use linearizability::kv::{self, Bytes, Command};

use super::History;
use super::command_parser::{self, ParsedCommand};

/// The outcome of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CommandOutcome {
    /// The node replied, possibly with an error of the command itself.
    Answered(Reply),
    /// The command certainly had no effect; the text says why.
    Refused(String),
    /// The command may or may not have an effect; the text says why.
    Unknown(String),
}

impl CommandOutcome {
    /// Returns whether the outcome is a reply.
    pub fn is_answer(&self) -> bool {
        matches!(self, CommandOutcome::Answered(_))
    }
}

/// A connection to one node that records its commands and replies. Each connection is a process of
/// its own in the history.
#[derive(Debug)]
pub struct Connection {
    client: Client,
    process: u64,
    history: Arc<History>,
    /// Whether `READONLY` was sent: reads may then be old, and are not checked.
    stale: bool,
    /// The commands that are queued after `MULTI`.
    queued: Vec<Vec<Bytes>>,
    /// See [`Connection::with_padding`].
    padding: usize,
}

impl Connection {
    /// Connects to `HOST:PORT`. `timeout` limits the time to connect, and that of each later read
    /// and write.
    ///
    /// # Errors
    /// If the connection fails.
    pub fn open(
        history: &Arc<History>,
        address: &str,
        timeout: Duration,
    ) -> io::Result<Connection> {
        let client = Client::connect(address, timeout)?;
        let process = history.processes.fetch_add(1, Ordering::Relaxed);
        let history = Arc::clone(history);
        Ok(Connection { client, process, history, stale: false, queued: Vec::new(), padding: 0 })
    }

    /// Pads the values of pipelined `SET` commands with spaces to this number of bytes. The history
    /// holds them without padding, so no value may end with white space, and commands whose replies
    /// show the padding in another way, such as `STRLEN` or `MGET`, must not be used.
    pub fn with_padding(self, padding: usize) -> Connection {
        Connection { padding, ..self }
    }

    /// Sends commands at once and waits for all replies. Returns one outcome for each command.
    /// After an error, the connection cannot be used any more.
    pub fn pipeline(
        &mut self,
        commands: &[Command],
    ) -> (Vec<CommandOutcome>, Result<(), CallError>) {
        let noted = self.history.ask(self.process, commands);
        let mut words: Vec<Vec<Bytes>> = commands.iter().map(Command::arguments).collect();
        for (command, words) in commands.iter().zip(&mut words) {
            if let (Command::Set(..), [_, _, value]) = (command, &mut words[..]) {
                value.extend(b" ".repeat(self.padding.saturating_sub(value.len())));
            }
        }
        match self.client.send_all(&words) {
            Ok(()) => {}
            Err(CallError::NotSent(error)) => {
                noted.for_each(|number| self.history.forget(number));
                let refused = CommandOutcome::Refused("not sent".to_owned());
                return (vec![refused; commands.len()], Err(CallError::NotSent(error)));
            }
            Err(error) => return (lost(Vec::new(), commands.len()), Err(error)),
        }
        let mut outcomes = Vec::with_capacity(commands.len());
        for number in noted {
            match self.client.receive() {
                Ok(Reply::Bulk(value)) if self.padding > 0 => {
                    let value = value.trim_ascii_end().to_vec();
                    outcomes.push(self.note(number, Reply::Bulk(value)));
                }
                Ok(reply) => outcomes.push(self.note(number, reply)),
                Err(error) => {
                    return (lost(outcomes, commands.len()), Err(CallError::Unknown(error)));
                }
            }
        }
        (outcomes, Ok(()))
    }

    /// Sends any command and waits for its reply.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub fn call(&mut self, words: &[Bytes]) -> Result<Reply, CallError> {
        if self.transaction_state() == TransactionState::Queue {
            return self.call_queued(words);
        }
        match command_parser::parse_command(words) {
            ParsedCommand::Known(command) if self.stale && !command.is_write() => {
                self.client.call(words)
            }
            ParsedCommand::Known(command) => {
                let number = self.history.ask(self.process, &[command]).start;
                let called = self.client.call(words);
                match &called {
                    Ok(reply) => drop(self.note(number, reply.clone())),
                    Err(CallError::NotSent(_)) => self.history.forget(number),
                    Err(CallError::Unknown(_)) => {}
                }
                called
            }
            ParsedCommand::Nothing => self.client.call(words),
            ParsedCommand::Staleness(stale) => {
                let called = self.client.call(words);
                self.stale = if called.is_ok() { stale } else { self.stale };
                called
            }
            ParsedCommand::Unknown => {
                let called = self.client.call(words);
                if !has_no_effect(&called) {
                    self.history.leave_out(words[1..].iter().cloned());
                }
                called
            }
            ParsedCommand::Anything => {
                self.history.leave_out_all(false);
                self.client.call(words)
            }
            ParsedCommand::RemovesAll => {
                let called = self.client.call(words);
                if !has_no_effect(&called) {
                    self.history.leave_out_all(called.as_ref().is_ok_and(is_answer));
                }
                called
            }
        }
    }

    /// Returns the state that the node keeps for this connection and that would be lost with it.
    pub fn transaction_state(&self) -> TransactionState {
        self.client.transaction_state()
    }

    /// Sends a command after `MULTI`. The checker does not know transactions, so the keys that one
    /// may have changed are excluded.
    fn call_queued(&mut self, words: &[Bytes]) -> Result<Reply, CallError> {
        let called = self.client.call(words);
        if matches!(&called, Ok(Reply::Status(status)) if status == "QUEUED") {
            self.queued.push(words.to_vec());
        } else if self.transaction_state() != TransactionState::Queue || called.is_err() {
            let executes = words[0].eq_ignore_ascii_case(b"exec");
            let queued = std::mem::take(&mut self.queued);
            let done = matches!(called, Ok(Reply::Array(_)));
            let never = matches!(called, Ok(Reply::Nil)) || has_no_effect(&called);
            if executes && (done || !never) {
                queued.iter().for_each(|words| self.leave_out(words, done));
            }
        }
        called
    }

    /// Excludes the keys of a queued command. `done` says whether it has certainly been executed.
    fn leave_out(&mut self, words: &[Bytes], done: bool) {
        match command_parser::parse_command(words) {
            ParsedCommand::Nothing => {}
            ParsedCommand::Staleness(stale) => self.stale |= stale,
            ParsedCommand::Anything => self.history.leave_out_all(false),
            ParsedCommand::RemovesAll => self.history.leave_out_all(done),
            ParsedCommand::Known(_) | ParsedCommand::Unknown => {
                self.history.leave_out(words[1..].iter().cloned());
            }
        }
    }

    fn note(&self, number: u64, reply: Reply) -> CommandOutcome {
        match classify(&reply) {
            ReplyKind::Answer(answer) => {
                self.history.answer(number, answer);
                CommandOutcome::Answered(reply)
            }
            ReplyKind::NoEffect => {
                self.history.forget(number);
                CommandOutcome::Refused(text(reply))
            }
            ReplyKind::Unknown => CommandOutcome::Unknown(text(reply)),
        }
    }
}

fn has_no_effect(called: &Result<Reply, CallError>) -> bool {
    match called {
        Ok(reply) => {
            matches!(classify(reply), ReplyKind::NoEffect | ReplyKind::Answer(kv::Reply::Error))
        }
        Err(error) => matches!(error, CallError::NotSent(_)),
    }
}

fn is_answer(reply: &Reply) -> bool {
    matches!(classify(reply), ReplyKind::Answer(_))
}

/// The meaning of a reply for the checker.
pub enum ReplyKind {
    /// The command was executed, with this reply.
    Answer(kv::Reply),
    /// The command certainly has no effect.
    NoEffect,
    /// The command may or may not have an effect.
    Unknown,
}

/// Interprets a reply.
pub fn classify(reply: &Reply) -> ReplyKind {
    let answer = match reply {
        Reply::Status(status) if status == "OK" => kv::Reply::Ok,
        Reply::Nil => kv::Reply::Nil,
        Reply::Integer(number) => kv::Reply::Integer(*number),
        Reply::Bulk(value) => kv::Reply::Value(value.clone()),
        Reply::Error(error) => return classify_error(error),
        Reply::Array(values) => match values.iter().map(value).collect() {
            Some(values) => kv::Reply::Values(values),
            None => kv::Reply::Error,
        },
        // No command that is checked has such a reply, so the checker will report it.
        Reply::Status(_) => kv::Reply::Error,
    };
    ReplyKind::Answer(answer)
}

/// Interprets an error by the words whose meaning is guaranteed (docs/guarantees.md).
fn classify_error(error: &str) -> ReplyKind {
    match error.split(' ').next().unwrap_or_default() {
        "ERR" if error.starts_with("ERR max number of clients") => ReplyKind::NoEffect,
        "ERR" if error.contains("; not applied") => ReplyKind::NoEffect,
        "ERR" if error.starts_with("ERR not read, ") => ReplyKind::NoEffect,
        "ERR" | "WRONGTYPE" => ReplyKind::Answer(kv::Reply::Error),
        "CLUSTERDOWN" | "TRYAGAIN" | "LOADING" | "READONLY" | "MOVED" | "OOM" | "EXECABORT" => {
            ReplyKind::NoEffect
        }
        _ => ReplyKind::Unknown,
    }
}

fn value(reply: &Reply) -> Option<Option<Bytes>> {
    match reply {
        Reply::Bulk(value) => Some(Some(value.clone())),
        Reply::Nil => Some(None),
        _ => None,
    }
}

fn text(reply: Reply) -> String {
    match reply {
        Reply::Error(error) => error,
        other => format!("{other:?}"),
    }
}

/// Adds an unknown outcome for each command that has no reply.
fn lost(mut outcomes: Vec<CommandOutcome>, commands: usize) -> Vec<CommandOutcome> {
    outcomes.resize(commands, CommandOutcome::Unknown("no answer".to_owned()));
    outcomes
}
