//! Finds the requests of a batch that the node or the store has left for later.

use bytes::Bytes;
use store::Deferral;
use store::categories::SCRIPTING;

use super::{Held, Pipeline};
use crate::connection::request_kinds::Kind;
use crate::route_target::Slot;

impl Pipeline {
    /// Returns whether the batch has more than one request, and each is a query of the store.
    #[inline]
    pub fn are_several_reads(&self) -> bool {
        self.batch > 1 && !self.writes() && self.are_for_the_store()
    }

    /// Ends the batch before the first request that was deferred or has got no reply, so that the
    /// next batch begins with it. If that would leave nothing to answer, keeps the batch, and
    /// returns why it must be submitted again.
    #[inline]
    pub fn cut_at_deferral(&mut self, replies: &[Bytes]) -> Option<Deferral> {
        if replies.len() < self.batch && self.are_several_reads() {
            self.batch = replies.len();
        }
        if !replies.iter().any(|reply| reply.starts_with(b"-")) {
            return None;
        }
        let (place, deferral) = self.first_deferred(replies)?;
        if place == 0 {
            return Some(deferral);
        }
        self.batch = place;
        None
    }

    /// Returns the place of the first deferred request, unless a later write has been applied.
    fn first_deferred(&self, replies: &[Bytes]) -> Option<(usize, Deferral)> {
        let asked = self.held[..self.batch].iter().enumerate().filter(|(_, it)| it.kind.is_some());
        let mut results =
            asked.zip(replies).map(|((place, held), reply)| (place, held, held.deferral(reply)));
        let (place, first, deferral) = results.find(|(.., deferral)| deferral.is_some())?;
        // Once the store has deferred a write, it defers all later ones.
        let is_overtaken = !first.writes()
            && results.find(|(_, held, _)| held.writes()).is_some_and(|(.., it)| it.is_none());
        deferral.filter(|_| !is_overtaken).map(|deferral| (place, deferral))
    }
}

impl Held {
    fn writes(&self) -> bool {
        self.kind != Some(Kind::Read)
    }

    /// A session remembers a deferral as the command's outcome, and the hub repeats its own
    /// requests, so for those every reply is final.
    fn deferral(&self, reply: &[u8]) -> Option<Deferral> {
        self.kind.filter(|kind| matches!(kind, Kind::Plain | Kind::Read))?;
        // In a transaction, what a script returns is an element of the reply.
        let is_script = matches!(self.slot, Slot::Store(row) if row.stated.meets(SCRIPTING));
        Deferral::of(reply, is_script)
    }
}
