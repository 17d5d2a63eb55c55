//! The requests of a batch that may have to wait: blocking commands and `WAIT`. Until one finds that
//! it must, it shares its batch like any other request. No later write may overtake it.

use messages::Operation;
use store::arguments::Arguments;
use store::blocking_queries::{self, Wait};
use store::scope::Scope;

use super::{Held, Pipeline};
use crate::connection::request_kinds::{Holds, Kind};
use crate::route_target::{Slot, classify};

/// Returns whether a request may be admitted before the wait in front of it has ended. That can take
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
    // The feed never replies with nil, and `$` must become an id before other clients add entries.
    let is_for_hub = wait.is_for_feed() || (!wait.writes() && request.any(|word| word == b"$"));
    (is_for_hub, !is_for_hub)
}

impl Held {
    /// Returns whether this is a blocking write that is tried within its batch.
    pub(super) fn tries_pop(&self) -> bool {
        self.may_wait && self.kind == Some(Kind::Plain)
    }

    /// Makes the request wait in a batch of its own, if it is one that may wait.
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

    /// Ends the batch before the request at `untried`, or makes the first request the whole batch.
    /// Also ends it before a write that follows a blocking read, since only after a blocking write
    /// does the store hold later ones back.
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
