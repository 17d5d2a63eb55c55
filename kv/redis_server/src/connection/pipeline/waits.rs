//! Handles the requests in a batch that may block: blocking commands and `WAIT`. Such a request
//! shares its batch like any other until it turns out that it must block. No later write may
//! overtake it.

use messages::Operation;
use store::arguments::Arguments;
use store::blocking_queries::{self, BlockingRequest};
use store::scope::Scope;

use super::{PendingRequest, Pipeline};
use crate::connection::request_kinds::{BatchContents, RequestKind};
use crate::route_target::{RouteTarget, classify};

/// Returns whether a request may be admitted while an earlier one is still blocked. That can last
/// hours, and only the store checks a user's permissions again when it executes a command.
pub(super) fn may_follow_blocked_request(request: &[u8]) -> bool {
    match classify(request) {
        RouteTarget::Store(_) => true,
        RouteTarget::Server(command) => command.is_wait_command(),
        _ => false,
    }
}

/// Returns whether a blocking command must go to the hub at once, and whether it may be tried in its
/// batch instead. Neither holds for one that never waits, such as `XREAD` without `BLOCK`.
pub(super) fn classify_blocking(request: &[u8]) -> (bool, bool) {
    let mut request = Arguments::decode_unchecked(request);
    let Some(wait) = BlockingRequest::within(1, Scope::default(), request.clone()) else {
        return (false, false);
    };
    // The change feed never replies with nil, and `$` must be resolved to an ID before other
    // clients add entries.
    let is_for_hub = wait.is_for_feed() || (!wait.writes() && request.any(|word| word == b"$"));
    (is_for_hub, !is_for_hub)
}

impl PendingRequest {
    /// Returns whether this is a blocking write that is tried within its batch.
    pub(super) fn attempts_blocking_write(&self) -> bool {
        self.may_wait && self.kind == Some(RequestKind::Plain)
    }

    /// If the request may block, gives it a batch of its own.
    pub(super) fn isolate_wait(&mut self) {
        if std::mem::take(&mut self.may_wait) {
            (self.kind, self.ends_batch) = (Some(RequestKind::Alone), true);
        }
    }
}

impl Pipeline {
    /// Returns whether the batch has a request that may have to wait.
    #[inline]
    pub fn has_waits(&self) -> bool {
        self.has_waits
    }

    pub fn may_wait_at(&self, index: usize) -> bool {
        self.pending[index].may_wait
    }

    /// Returns whether the batch tries a blocking write.
    pub fn attempts_blocking_write(&self) -> bool {
        self.pending[..self.batch_len].iter().any(PendingRequest::attempts_blocking_write)
    }

    /// Returns whether the batch has blocking writes, and no others.
    pub fn writes_only_by_blocking(&self) -> bool {
        let is_other_write = |held: &PendingRequest| {
            held.kind.is_some_and(|it| it != RequestKind::Read) && !held.may_wait
        };
        self.hub_request().is_some()
            || (self.attempts_blocking_write()
                && !self.pending[..self.batch_len].iter().any(is_other_write))
    }

    /// Ends the batch before the request at index `untried`; if that is 0, the first request
    /// becomes the whole batch. Also ends the batch before a write that follows a blocking read,
    /// since the store defers later writes only after a blocking write.
    pub fn limit_waits(&mut self, untried: Option<usize>) {
        if untried == Some(0) {
            return self.isolate_first_wait();
        }
        let batch = &self.pending[..untried.unwrap_or(self.batch_len)];
        let reads_and_may_wait =
            |held: &PendingRequest| held.may_wait && held.kind == Some(RequestKind::Read);
        let after = batch.iter().position(reads_and_may_wait).unwrap_or(batch.len());
        let writes =
            |held: &PendingRequest| held.kind.is_some_and(|kind| kind != RequestKind::Read);
        self.batch_len =
            batch[after..].iter().position(writes).map_or(batch.len(), |more| after + more);
    }

    pub(super) fn isolate_first_wait(&mut self) {
        self.pending[0].isolate_wait();
        (self.batch_len, self.contents, self.full) = (1, BatchContents::Nothing, true);
    }

    /// Returns the command by which the store tries a blocking write.
    pub(super) fn attempt(&self, held: &PendingRequest, request: &[u8]) -> Operation {
        let (scope, request) =
            (held.scope.unwrap_or_default(), Arguments::decode_unchecked(request));
        Operation::Command(blocking_queries::attempt_in_pipeline(self.node, scope, request).into())
    }
}
