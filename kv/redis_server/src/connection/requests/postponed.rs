//! The requests that are put off: because their batch had taken too much, or because eviction is
//! behind.

use bytes::Bytes;
use store::{BATCH_IS_SPENT, EVICTION_IS_BEHIND};

use super::Pipeline;
use crate::connection::batch_sharing::Kind;

/// The error of a transaction ends with that of its command.
fn awaits_eviction(reply: &[u8]) -> bool {
    reply.starts_with(b"-") && reply.trim_ascii_end().ends_with(EVICTION_IS_BEHIND.as_bytes())
}

/// Returns whether a reply says that the requests before it have used up the batch's limits.
#[inline]
pub fn is_spent(reply: &[u8]) -> bool {
    matches!(reply, [b'-', text @ ..] if text.starts_with(BATCH_IS_SPENT.as_bytes()))
}

fn is_put_off(reply: &Bytes) -> bool {
    is_spent(reply) || awaits_eviction(reply)
}

impl Pipeline {
    /// Returns the place of the first request that was put off, if it can be sent again with all that
    /// follow. Not if a later write has run, nor in a session, which remembers the refusal.
    fn first_put_off(&self, replies: &[Bytes]) -> Option<usize> {
        let first = replies.iter().position(is_put_off)?;
        let asked = self.held[..self.batch]
            .iter()
            .enumerate()
            .filter_map(|(at, held)| Some((at, held.kind?)));
        let mut rest = asked.zip(replies).skip(first).peekable();
        let &((at, _), _) = rest.peek()?;
        let had_no_effect =
            |((_, kind), reply)| kind == Kind::Read || (kind == Kind::Plain && is_put_off(reply));
        rest.all(had_no_effect).then_some(at)
    }

    /// Returns whether the batch has more than one request, and each is a query of the store.
    #[inline]
    pub fn are_several_reads(&self) -> bool {
        self.batch > 1 && !self.writes() && self.are_for_the_store()
    }

    /// Leaves to the next batch what was put off, or has got no reply yet.
    pub fn keep_put_off(&mut self, replies: &[Bytes]) {
        if replies.len() < self.batch && self.are_several_reads() {
            self.batch = replies.len();
        }
        if let Some(at @ 1..) = self.first_put_off(replies) {
            self.batch = at;
        }
    }

    /// Returns whether the whole batch can be sent again once eviction has caught up.
    #[inline]
    pub fn awaits_eviction(&self, replies: &[Bytes]) -> bool {
        replies.first().is_some_and(|it| awaits_eviction(it))
            && self.first_put_off(replies) == Some(0)
    }
}
