//! A cluster client whose writes take effect exactly once. Each write gets a number in a session.
//! If the connection is lost, the write is sent again with the same number, to the next address. A
//! write must not get another number while it may still be applied under the first one.

mod pipelines;

use std::time::{Duration, Instant};

use messages::Level;
use servers::group::apply::sessions::WINDOW;
use store::arguments::{self, Arguments};
use store::rows::{self, Row};

pub use self::pipelines::{MAX_PIPELINE, PipelineKind};
use crate::cluster::{Cluster, ClusterError};
use crate::{Reply, TRANSACTION_LOST, TransactionState};

/// Idle time after which a session is not reused, since the cluster may be about to expire it.
const MAX_SESSION_IDLE: Duration = Duration::from_secs(1_800);

/// Beginning of the error for a user who may not use sessions.
const SESSIONS_FORBIDDEN: &str = "NOPERM this user has no permissions to run the 'raft.";

/// A cluster client with exactly-once writes. Its session is opened before the first write.
#[derive(Debug)]
pub struct SessionClient {
    cluster: Cluster,
    session: Option<Session>,
    /// The server does not support sessions, so it is not a node of this program.
    lacks_sessions: bool,
}

#[derive(Clone, Copy, Debug)]
struct Session {
    id: i64,
    /// The number of the last write.
    number: i64,
    /// The last number that has certainly reached the log.
    last_logged: i64,
    last_used: Instant,
    /// Whether the outcome of some write is unknown, so that the user may still ask for it.
    has_unknown_outcome: bool,
}

/// Result of opening a session.
enum OpenResult {
    Session(Session),
    /// The server does not support sessions, or not for this user.
    Unsupported,
    /// The cluster's refusal.
    Refused(Reply),
}

impl Session {
    /// Returns whether the session can take another write. The cluster refuses numbers far above
    /// those that it has seen, and the number of a failed write is never reused: the error may be
    /// the command's own reply, which the session keeps. An unknown outcome may mean that the
    /// session is gone, as after a restore.
    fn is_usable(&self) -> bool {
        !self.has_unknown_outcome
            && self.last_used.elapsed() < MAX_SESSION_IDLE
            && self.number.abs_diff(self.last_logged) < WINDOW
    }
}

impl SessionClient {
    /// Creates the client, without connecting yet.
    pub fn new(cluster: Cluster) -> SessionClient {
        SessionClient { cluster, session: None, lacks_sessions: false }
    }

    /// Returns the address to which the next command is sent first.
    pub fn address(&self) -> &str {
        self.cluster.address()
    }

    /// Sends a command to the first address that takes it, and waits for its reply. A write gets
    /// the next number of the session, unless it is queued for an `EXEC`. If the outcome of a write
    /// cannot be found out, the reply is an error `UNCERTAIN` with session and number.
    ///
    /// # Errors
    /// If no address answers before anything was sent, or a connection breaks during a command that
    /// is not a write.
    pub fn call<W: AsRef<[u8]>>(&mut self, words: &[W]) -> Result<Reply, ClusterError> {
        if let Some(wait) = crate::blocking_timeout(words)
            .filter(|_| self.cluster.transaction_state() != TransactionState::Queue)
        {
            // A blocking command does not block inside a session, so send it without one.
            return self.cluster.call_blocking(words, wait);
        }
        if self.lacks_sessions
            || !command_of(words).is_some_and(Row::is_write)
            || self.cluster.transaction_state() == TransactionState::Queue
        {
            return self.cluster.call(words);
        }
        let session = match self.session.filter(Session::is_usable) {
            Some(session) => session,
            None => match self.open()? {
                OpenResult::Session(session) => session,
                OpenResult::Unsupported => return self.cluster.call(words),
                OpenResult::Refused(reply) => return Ok(reply),
            },
        };
        let session = Session { number: session.number + 1, last_used: Instant::now(), ..session };
        self.session = Some(session);
        let written = self.write(session, words);
        if let Some(session) = &mut self.session {
            match &written {
                Err(_) => session.number -= 1,
                Ok(Reply::Error(text)) if text == TRANSACTION_LOST => session.number -= 1,
                Ok(Reply::Error(text)) if text.starts_with(SESSIONS_FORBIDDEN) => {
                    self.session = None;
                    return self.cluster.call(words);
                }
                Ok(error @ Reply::Error(_)) => session.has_unknown_outcome |= is_uncertain(error),
                Ok(_) => session.last_logged = session.number,
            }
        }
        written
    }

    /// Waits for the next message, after a subscription.
    ///
    /// # Errors
    /// If the connection ends.
    pub fn next_message(&mut self) -> Result<Reply, ClusterError> {
        self.cluster.next_message()
    }

    /// Ends the session, so that the cluster can forget it, unless the outcome of one of its
    /// numbers may still be asked for. Does not connect for this: without a connection, the session
    /// ends by itself later.
    pub fn close(&mut self) {
        let Some(session) = self.session.take() else { return };
        if session.has_unknown_outcome || !self.cluster.is_connected() {
            return;
        }
        if self.cluster.transaction_state() == TransactionState::Queue {
            let _ = self.cluster.call(&["DISCARD"]); // no EXEC will follow
        }
        let _ = self.cluster.call(&["RAFT.SESSION", "CLOSE", &session.id.to_string()]);
    }

    /// Opens a session. If a reply is lost, it opens another one, and the first one stays unused.
    fn open(&mut self) -> Result<OpenResult, ClusterError> {
        for last in self.attempts() {
            match self.cluster.call(&["RAFT.SESSION", "OPEN"]) {
                Ok(Reply::Integer(id)) => {
                    let last_used = Instant::now();
                    let session = Session {
                        id,
                        number: 0,
                        last_logged: 0,
                        last_used,
                        has_unknown_outcome: false,
                    };
                    return Ok(OpenResult::Session(session));
                }
                Ok(Reply::Error(text)) if text.starts_with("ERR unknown command") => {
                    self.lacks_sessions = true;
                    return Ok(OpenResult::Unsupported);
                }
                Ok(Reply::Error(text)) if text.starts_with(SESSIONS_FORBIDDEN) => {
                    return Ok(OpenResult::Unsupported);
                }
                Ok(reply) if last || !is_uncertain(&reply) => {
                    return Ok(OpenResult::Refused(reply));
                }
                Err(ClusterError::Unknown(..)) if !last => {}
                Err(error) => return Err(error),
                Ok(_) => {}
            }
        }
        unreachable!("there is a last attempt")
    }

    /// Sends a numbered write, and retries it until its outcome is known or the attempts run out.
    fn write<W: AsRef<[u8]>>(
        &mut self,
        session: Session,
        words: &[W],
    ) -> Result<Reply, ClusterError> {
        let [id, number] = [session.id, session.number].map(|number| number.to_string());
        let mut session_client: Vec<&[u8]> = vec![b"RAFT.DO", id.as_bytes(), number.as_bytes()];
        session_client.extend(words.iter().map(AsRef::as_ref));
        let mut may_still_apply = false;
        for _ in self.attempts() {
            match self.cluster.call(&session_client) {
                Ok(reply) if is_uncertain(&reply) => may_still_apply = true,
                // Only this attempt was refused. An earlier one that was lost may still be applied.
                Ok(reply) if is_refused(&reply) => {
                    if !may_still_apply {
                        return Ok(reply);
                    }
                }
                Ok(reply) => return Ok(reply),
                Err(ClusterError::Unknown(..)) => may_still_apply = true,
                Err(_) if may_still_apply => {}
                Err(error) => return Err(error),
            }
        }
        Ok(self.query_outcome(session))
    }

    /// Asks for the outcome of a write that got no definite reply. If it has not been applied yet,
    /// asking ensures that it never will be.
    fn query_outcome(&mut self, Session { id, number, .. }: Session) -> Reply {
        let words = ["RAFT.OUTCOME".to_owned(), id.to_string(), number.to_string()];
        for _ in self.attempts() {
            let Ok(Reply::Array(answer)) = self.cluster.call(&words) else { continue };
            let mut answer = answer.into_iter();
            let word = answer.next();
            return match (word, answer.next()) {
                (Some(Reply::Status(word)), Some(reply)) if word == "applied" => reply,
                (Some(Reply::Status(word)), None) if word == "applied" => {
                    Reply::Error(format!("APPLIED as number {number} of session {id}, once"))
                }
                (Some(Reply::Status(word)), _) if word == "not-applied" => {
                    Reply::Error("CLUSTERDOWN not applied, safe to repeat".into())
                }
                _ => uncertain_reply(id, number),
            };
        }
        uncertain_reply(id, number)
    }

    /// Iterates over the attempts to make, one more than there are addresses. Yields true for the
    /// last.
    fn attempts(&self) -> impl Iterator<Item = bool> + use<> {
        let more = self.cluster.addresses().len();
        (0..=more).map(move |attempt| attempt == more)
    }
}

/// Returns the store's description of a command, unless the store would refuse it.
fn command_of<W: AsRef<[u8]>>(words: &[W]) -> Option<&'static Row> {
    let request = arguments::encode(words.iter().map(AsRef::as_ref));
    rows::resolve(Arguments::decode_unchecked(&request), Level::NEWEST).ok().map(|(row, _)| row)
}

fn is_uncertain(reply: &Reply) -> bool {
    matches!(reply, Reply::Error(text) if text.starts_with("UNCERTAIN"))
}

fn is_refused(reply: &Reply) -> bool {
    // The last two errors may come before the number is looked at: the connection was lost with a
    // transaction, or has selected a database that does not exist.
    let words =
        ["TRYAGAIN", "NOAUTH", "NOPERM", "READONLY", "MOVED", "OOM", "EXECABORT", "ERR DB index"];
    let Reply::Error(text) = reply else { return false };
    reply.is_unavailable() || words.iter().any(|word| text.starts_with(word))
}

fn uncertain_reply(id: i64, number: i64) -> Reply {
    Reply::Error(format!(
        "UNCERTAIN number {number} of session {id} may or may not be applied; ask RAFT.OUTCOME {id} \
         {number}"
    ))
}
