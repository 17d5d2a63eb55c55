//! Sends many commands in one round trip. They must take effect in their order, so a write that has
//! not been applied must never be sent again after a later one that may have been.

use std::time::Instant;

use servers::group::apply::sessions::WINDOW;
use store::categories::{READ, SCRIPTING, WRITE};

use super::{Session, SessionClient, command_of, is_uncertain, uncertain_reply};
use crate::Reply;

/// Maximum number of commands in a pipeline.
pub const MAX_PIPELINE: usize = WINDOW as usize;

const LOST_READ: &str = "TRYAGAIN the connection was lost before this read was answered";

/// Returns whether a command may be part of a pipeline: it leaves the connection as it is, answers
/// at once, and has no effect if it fails.
pub fn may_be_pipelined<W: AsRef<[u8]>>(words: &[W]) -> bool {
    command_of(words).is_some_and(|row| {
        let categories = row.categories();
        (categories.intersects(READ) || categories.intersects(WRITE))
            && !categories.intersects(SCRIPTING)
            && !row.may_block()
    })
}

impl SessionClient {
    /// Sends commands that [may be pipelined](may_be_pipelined), and returns the replies to the
    /// first ones, perhaps to none. The others have had no effect, and are left to
    /// [`call`](Self::call), which connects, opens sessions and retries.
    pub fn pipeline<W: AsRef<[u8]>>(&mut self, commands: &[Vec<W>]) -> Vec<Reply> {
        let (numbers, before) = (self.number_writes(commands), self.session);
        let id = before.map_or(0, |session| session.id);
        let texts =
            Vec::from_iter(numbers.iter().map(|it| Some([id, (*it)?].map(|it| it.to_string()))));
        let requests = Vec::from_iter(texts.iter().zip(commands).map(|(texts, words)| {
            let prefix = texts.iter().flat_map(|[id, number]| ["RAFT.DO", id, number]);
            Vec::from_iter(prefix.map(str::as_bytes).chain(words.iter().map(AsRef::as_ref)))
        }));
        let Some(received) = self.cluster.pipeline(&requests) else { return Vec::new() };
        let mut replies = Vec::from_iter(received.into_iter().map(Some));
        replies.resize(numbers.len(), None);
        if let (Some(session), Some(&number)) = (before, numbers.iter().flatten().last()) {
            let session = Session { number, last_used: Instant::now(), ..session };
            self.session = Some(self.resolve_writes(session, &numbers, &mut replies));
        }
        let replies = replies.into_iter().map(|it| it.unwrap_or(Reply::Error(LOST_READ.into())));
        let mut replies = Vec::from_iter(replies);
        replies.truncate(count_final(&replies, &numbers));
        replies
    }

    /// Returns the number in the session for each write, and `None` for each read. Ends before the
    /// first write for which the session has no number.
    fn number_writes<W: AsRef<[u8]>>(&self, commands: &[Vec<W>]) -> Vec<Option<i64>> {
        let mut session = self.session;
        Vec::from_iter(commands.iter().map_while(|words| {
            if !command_of(words)?.is_write() {
                return Some(None);
            }
            let session = session.as_mut().filter(|session| session.is_usable())?;
            session.number += 1;
            Some(Some(session.number))
        }))
    }

    /// Asks for the outcome of each write without a definite reply. The last comes first, since
    /// asking prevents a write: so none that is still on its way can follow a prevented one.
    fn resolve_writes(
        &mut self,
        mut session: Session,
        numbers: &[Option<i64>],
        replies: &mut [Option<Reply>],
    ) -> Session {
        let mut is_answering = true;
        for (number, reply) in numbers.iter().zip(replies).rev() {
            let Some(number) = *number else { continue };
            let reply = match reply {
                Some(reply) if !is_uncertain(reply) => reply,
                _ if is_answering => {
                    reply.insert(self.query_outcome(Session { number, ..session }))
                }
                _ => reply.insert(uncertain_reply(session.id, number)),
            };
            if is_uncertain(reply) {
                (is_answering, session.has_unknown_outcome) = (false, true);
            } else if !matches!(reply, Reply::Error(_)) {
                session.last_logged = session.last_logged.max(number);
            }
        }
        session
    }
}

/// Returns how many of the first replies are final. After the last write that may have had an
/// effect, the commands from the first error on can run again: the error may be due to the pipeline
/// or to its node.
fn count_final(replies: &[Reply], numbers: &[Option<i64>]) -> usize {
    let may_have_effect = |(reply, number): (&Reply, &Option<i64>)| match reply {
        Reply::Error(text) => {
            number.is_some() && (is_uncertain(reply) || text.starts_with("APPLIED"))
        }
        _ => number.is_some(),
    };
    let ordered = replies.iter().zip(numbers).rposition(may_have_effect).map_or(0, |last| last + 1);
    ordered + replies[ordered..].iter().take_while(|it| !matches!(it, Reply::Error(_))).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Capitals are writes. Each has succeeded (`w`, `r`), failed (`e`), an unknown outcome (`u`),
    /// or was applied without its reply being kept (`a`).
    #[test]
    fn no_command_runs_again_before_a_write_that_may_have_had_an_effect() {
        for (pipeline, expected) in [
            ("WWr", 3),
            ("WEE", 1),
            ("EWE", 2),
            ("WrerE", 2),
            ("eWe", 2),
            ("EUE", 2),
            ("EAr", 3),
            ("er", 0),
        ] {
            let replies = Vec::from_iter(pipeline.to_lowercase().chars().map(|it| match it {
                'e' => Reply::Error("CLUSTERDOWN not applied".into()),
                'u' => uncertain_reply(1, 1),
                'a' => Reply::Error("APPLIED as number 1 of session 1, once".into()),
                _ => Reply::Integer(1),
            }));
            let numbers = Vec::from_iter(pipeline.chars().map(|it| it.is_uppercase().then_some(1)));
            assert_eq!(count_final(&replies, &numbers), expected, "{pipeline}");
        }
    }

    #[test]
    fn only_commands_on_data_that_answer_at_once_are_pipelined() {
        for line in ["SET k v", "get k", "del k", "flushall", "xadd s * f v", "dbsize"] {
            assert!(may_be_pipelined(&Vec::from_iter(line.split(' '))), "{line}");
        }
        let others = ["select 1", "multi", "watch k", "blpop k 0", "eval return 0", "auth x"];
        for line in
            others.into_iter().chain(["subscribe c", "wait 1 0", "quit", "get", "fcall f 0"])
        {
            assert!(!may_be_pipelined(&Vec::from_iter(line.split(' '))), "{line}");
        }
    }
}
