//! Sends many commands in one round trip. They must take effect in their order, so a write that has
//! not been applied must never be sent again after a later one that may have been.

use std::time::Instant;

use servers::group::apply::sessions::WINDOW;
use store::categories::{READ, SCRIPTING, WRITE};

use super::{Session, SessionClient, command_of, is_uncertain, uncertain_reply};
use crate::Reply;

/// Maximum number of commands in a pipeline.
pub const MAX_PIPELINE: usize = WINDOW as usize;

/// What all commands of a pipeline do. The two are not mixed, since a node may answer a read before
/// an earlier write that has timed out is applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PipelineKind {
    /// They only read.
    Reads,
    /// They write.
    Writes,
}

impl PipelineKind {
    /// Returns the kind of pipeline that a command may be part of, if it leaves the connection as
    /// it is, answers at once, and has no effect if it fails.
    pub fn of<W: AsRef<[u8]>>(words: &[W]) -> Option<PipelineKind> {
        let row = command_of(words).filter(|row| !row.may_block())?;
        let categories = row.categories();
        (categories.intersects(READ.union(WRITE)) && !categories.intersects(SCRIPTING))
            .then_some(if row.is_write() { PipelineKind::Writes } else { PipelineKind::Reads })
    }
}

impl SessionClient {
    /// Sends commands of one kind, and returns the replies to the first ones, perhaps to none. The
    /// others have had no effect, and are left to [`call`](Self::call), which connects, opens
    /// sessions and retries.
    pub fn pipeline(&mut self, kind: PipelineKind, commands: &[Vec<Vec<u8>>]) -> Vec<Reply> {
        match (kind, self.session.filter(Session::is_usable)) {
            (PipelineKind::Reads, _) => {
                let replies = self.cluster.pipeline(commands).into_iter().flatten();
                replies.take_while(|reply| !matches!(reply, Reply::Error(_))).collect()
            }
            (PipelineKind::Writes, Some(session)) => self.write_all(session, commands),
            (PipelineKind::Writes, None) => Vec::new(),
        }
    }

    fn write_all(&mut self, mut session: Session, commands: &[Vec<Vec<u8>>]) -> Vec<Reply> {
        let numbers = Vec::from_iter(
            (session.number + 1..=session.last_logged + WINDOW as i64).take(commands.len()),
        );
        let requests = Vec::from_iter(numbers.iter().zip(commands).map(|(number, words)| {
            let prefix = ["RAFT.DO".to_owned(), session.id.to_string(), number.to_string()];
            [&prefix.map(String::into_bytes)[..], words].concat()
        }));
        let Some(received) = self.cluster.pipeline(&requests) else { return Vec::new() };
        (session.number, session.last_used) =
            (session.number + numbers.len() as i64, Instant::now());
        let (mut replies, mut is_answering) = (Vec::new(), true);
        // The last comes first, since asking for an outcome prevents the write. So no write that is
        // still on its way can follow a prevented one.
        for (place, number) in numbers.into_iter().enumerate().rev() {
            let reply = match received.get(place) {
                Some(reply) if !is_uncertain(reply) => reply.clone(),
                _ if is_answering => self.query_outcome(Session { number, ..session }),
                _ => uncertain_reply(session.id, number),
            };
            if is_uncertain(&reply) {
                (is_answering, session.has_unknown_outcome) = (false, true);
            } else if !matches!(reply, Reply::Error(_)) {
                session.last_logged = session.last_logged.max(number);
            }
            // The failed writes at the end can run again: the pipeline or its node may be the cause.
            if !replies.is_empty() || may_have_effect(&reply) {
                replies.push(reply);
            }
        }
        self.session = Some(session);
        replies.reverse();
        replies
    }
}

fn may_have_effect(reply: &Reply) -> bool {
    let Reply::Error(text) = reply else { return true };
    is_uncertain(reply) || text.starts_with("APPLIED")
}
