//! Finds the requests of a batch that the node or the store has left for later.

use bytes::Bytes;
use store::{Deferral, blocking_queries};

use super::{PendingRequest, Pipeline};
use crate::connection::request_kinds::RequestKind;

/// Why a request in a batch has had no effect, and must be submitted again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Postponed {
    Deferred(Deferral),
    /// The request is a blocking command that found nothing.
    MustWait,
}

impl Pipeline {
    /// Returns whether the batch has more than one request, and each is a query of the store.
    #[inline]
    pub fn are_several_reads(&self) -> bool {
        self.batch_len > 1 && !self.writes() && self.has_only_store_commands()
    }

    /// Ends the batch before the first request that was deferred, must wait, or has got no reply, so
    /// that the next batch begins with it. If that would leave nothing to answer, returns why the
    /// batch must be submitted again.
    #[inline]
    pub fn cut_at_deferral(&mut self, replies: &[Bytes]) -> Option<Postponed> {
        if replies.len() < self.batch_len && self.are_several_reads() {
            self.batch_len = replies.len();
        }
        if !replies.iter().any(|reply| reply.starts_with(b"-")) && !self.has_waits() {
            return None;
        }
        let (index, reason) = self.first_postponed(replies)?;
        if reason == Postponed::MustWait {
            // Give each remaining blocking command its own batch. Otherwise the rest of the
            // pipeline would be resent after each wait, up to a thousand times.
            self.pending[index..].iter_mut().for_each(PendingRequest::isolate_wait);
        }
        match (index, reason) {
            (0, Postponed::MustWait) => self.isolate_first_wait(),
            (0, Postponed::Deferred(_)) => {}
            _ => self.batch_len = index,
        }
        (index == 0).then_some(reason)
    }

    /// Returns the index of the first postponed request and the reason. Skips the reads that a
    /// later write has overtaken, since they would see that write if they ran again.
    fn first_postponed(&self, replies: &[Bytes]) -> Option<(usize, Postponed)> {
        let asked =
            self.pending[..self.batch_len].iter().enumerate().filter(|(_, it)| it.kind.is_some());
        let mut first = None;
        for ((index, held), reply) in asked.zip(replies) {
            let postponed = held.postponed(reply).map(|reason| (index, reason));
            match postponed {
                // Once the store has deferred a write, it defers all later ones.
                Some(_) if held.writes() => return first.or(postponed),
                Some(_) => first = first.or(postponed),
                None if held.writes() => first = None,
                None => {}
            }
        }
        first
    }
}

impl PendingRequest {
    fn writes(&self) -> bool {
        self.kind != Some(RequestKind::Read)
    }

    /// Returns why this request must be submitted again, given its reply. Replies to session
    /// commands and hub requests are always final: a session records a deferral as the command's
    /// outcome, and the hub retries its own requests.
    fn postponed(&self, reply: &[u8]) -> Option<Postponed> {
        self.kind.filter(|kind| matches!(kind, RequestKind::Plain | RequestKind::Read))?;
        if self.may_wait && blocking_queries::is_nil(reply) {
            return Some(Postponed::MustWait);
        }
        Deferral::of(reply).map(Postponed::Deferred)
    }
}
