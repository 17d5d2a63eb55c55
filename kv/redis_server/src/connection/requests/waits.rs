//! Handles the requests in a batch that may block: blocking commands and `WAIT`. Such a request
//! shares its batch like any other until it turns out that it must block. No later write may
//! overtake it.

use messages::Operation;
use store::arguments::Arguments;
use store::blocking_queries::{self, Wait};
use store::scope::Scope;

use super::{Held, Pipeline};
use crate::connection::request_kinds::{Holds, Kind};
use crate::route_target::{Slot, classify};

/// Returns whether a request may be admitted while an earlier one is still blocked. That can last
/// hours, and only the store checks a user's permissions again when it executes a command.
pub(super) fn may_follow_a_wait(request: &[u8]) -> bool {
    match classify(request) {
        Slot::Store(_) => true,
        Slot::Own(command) => command.awaits_holders(),
        _ => false,
    }
}

/// Returns whether a blocking command must go to the hub at once, and whether it may be tried in its
/// batch instead. Neither holds for one that never waits, such as `XREAD` without `BLOCK`.
pub(super) fn classify_blocking(request: &[u8]) -> (bool, bool) {
    let mut request = Arguments::again(request);
    let Some(wait) = Wait::within(1, Scope::default(), request.clone()) else {
        return (false, false);
    };
    // The change feed never replies with nil, and `$` must be resolved to an ID before other
    // clients add entries.
    let is_for_hub = wait.is_for_feed() || (!wait.writes() && request.any(|word| word == b"$"));
    (is_for_hub, !is_for_hub)
}

impl Held {
    /// Returns whether this is a blocking write that is tried within its batch.
    pub(super) fn tries_pop(&self) -> bool {
        self.may_wait && self.kind == Some(Kind::Plain)
    }

    /// If the request may block, gives it a batch of its own.
    pub(super) fn isolate_wait(&mut self) {
        if std::mem::take(&mut self.may_wait) {
            (self.kind, self.ends_batch) = (Some(Kind::Alone), true);
        }
    }
}

impl Pipeline {
    /// Returns whether the batch has a request that may have to wait.
    #[inline]
    pub fn has_waits(&self) -> bool {
        self.has_waits
    }

    pub fn may_wait_at(&self, place: usize) -> bool {
        self.held[place].may_wait
    }

    /// Returns whether the batch tries a blocking write.
    pub fn tries_pop(&self) -> bool {
        self.held[..self.batch].iter().any(Held::tries_pop)
    }

    /// Ends the batch before the request at index `untried`; if that is 0, the first request
    /// becomes the whole batch. Also ends the batch before a write that follows a blocking read,
    /// since the store defers later writes only after a blocking write.
    pub fn limit_waits(&mut self, untried: Option<usize>) {
        if untried == Some(0) {
            return self.isolate_first_wait();
        }
        let batch = &self.held[..untried.unwrap_or(self.batch)];
        let reads_and_may_wait = |held: &Held| held.may_wait && held.kind == Some(Kind::Read);
        let after = batch.iter().position(reads_and_may_wait).unwrap_or(batch.len());
        let writes = |held: &Held| held.kind.is_some_and(|kind| kind != Kind::Read);
        self.batch =
            batch[after..].iter().position(writes).map_or(batch.len(), |more| after + more);
    }

    pub(super) fn isolate_first_wait(&mut self) {
        self.held[0].isolate_wait();
        (self.batch, self.holds, self.full) = (1, Holds::Nothing, true);
    }

    /// Returns the command by which the store tries a blocking write.
    pub(super) fn attempt(&self, held: &Held, request: &[u8]) -> Operation {
        let (scope, request) = (held.scope.unwrap_or_default(), Arguments::again(request));
        Operation::Command(blocking_queries::attempt_in_pipeline(self.node, scope, request).into())
    }
}
