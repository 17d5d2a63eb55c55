//! Keeps a client from applying a write twice when it resends a refused pipeline ("Refused pipelines"
//! in `docs/internals/design.md`). Must never send an error that invites a resend unless all of the
//! pipeline has had no effect, and will have none.
//!
//! The protocol does not mark the end of a pipeline. A batch *continues* the one before it if it
//! began to arrive before that was answered.

use std::future::poll_fn;
use std::io;
use std::task::Poll;

use servers::group::api::Outcome;

use super::Connection;
use crate::backend::Backend;
use crate::route_target::RouteTarget;

/// The code after which redis-py resends a pipeline, wherever it occurs.
const LOADING: &[u8] = b"-LOADING ";
/// The code that replaces it. redis-py reports it to the application.
const TRYAGAIN: &[u8] = b"-TRYAGAIN ";
/// The codes after which go-redis resends a pipeline, if they are its first reply.
const RESENT_IF_FIRST: [&[u8]; 3] = [LOADING, TRYAGAIN, b"-CLUSTERDOWN "];

/// What has become of the pipeline that the current batch belongs to.
#[derive(Default)]
pub struct Resends {
    /// Whether the batch continues an earlier one.
    is_continued: bool,
    /// Whether a write of the pipeline may have taken effect.
    may_have_applied: bool,
    /// Whether the server has refused the batch's large request, although the outcome has replies.
    pub is_large_request_refused: bool,
}

impl Resends {
    /// Notes that the pipeline began at another node, which may have applied a part of it.
    pub fn on_resumed(&mut self) {
        self.may_have_applied = true;
    }

    /// Notes the outcome of a batch, before its replies are composed.
    #[inline]
    pub fn on_outcome(&mut self, writes: bool, outcome: Option<&Outcome>) {
        self.may_have_applied |= writes
            && !self.is_large_request_refused
            && matches!(outcome, Some(Outcome::Done { .. } | Outcome::Uncertain { .. }));
    }

    /// Changes the code of the error that fills `out` from `begin` on, if a resend could repeat a
    /// write. `is_first` says whether it is the first reply of its batch.
    #[cold]
    pub fn on_error(
        &self,
        (target, outcome): (RouteTarget, Option<&Outcome>),
        (is_first, has_further_input): (bool, bool),
        (out, begin): (&mut Vec<u8>, usize),
    ) {
        // A script can return any error, and its client gets that unchanged.
        let is_servers = self.is_refused(outcome)
            || matches!(target, RouteTarget::Server(_) | RouteTarget::Denied { .. });
        if !is_servers || !(self.may_have_applied || has_further_input) {
            return;
        }
        let (codes, replacement) = match is_first && !self.is_continued {
            true => (&RESENT_IF_FIRST[..], &b"-ERR "[..]),
            false => (&[LOADING][..], TRYAGAIN),
        };
        if let Some(code) = codes.iter().find(|code| out[begin..].starts_with(code)) {
            out.splice(begin..begin + code.len(), replacement.iter().copied());
        }
    }

    /// Begins a new pipeline after an answered batch, unless more of the last one has arrived.
    #[inline]
    pub fn end_batch(&mut self, is_continued: bool) {
        let may_have_applied = is_continued && self.may_have_applied;
        *self = Resends { is_continued, may_have_applied, is_large_request_refused: false };
    }

    /// Returns whether the node has refused the batch.
    #[inline]
    pub fn is_refused(&self, outcome: Option<&Outcome>) -> bool {
        self.is_large_request_refused || !matches!(outcome, None | Some(Outcome::Done { .. }))
    }
}

impl<B: Backend> Connection<B> {
    /// Prepares the replies to a batch that has failed. Fails if the client is to be closed instead.
    pub(super) async fn on_refusal(&mut self, outcome: Option<&Outcome>) -> io::Result<()> {
        // Worker libraries exit on an error that they do not know, but reconnect and pop again.
        if matches!(outcome, Some(Outcome::Uncertain { .. }))
            && self.requests.writes_only_by_blocking()
            && !self.resends.may_have_applied
        {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        // The replies depend on whether more of the pipeline has arrived.
        match poll_fn(|cx| Poll::Ready(self.poll_read_ahead(cx, 1))).await {
            Poll::Ready(read) => read,
            Poll::Pending => Ok(()),
        }
    }

    /// Returns whether anything has arrived behind the current batch.
    #[inline]
    pub(super) fn has_further_input(&self) -> bool {
        self.input.unparsed_bytes() > 0 || self.requests.has_more_than_batch()
    }
}
