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
const RESENT_IF_FIRST: [&[u8]; 2] = [TRYAGAIN, b"-CLUSTERDOWN "];

/// What has become of the pipeline that the current batch belongs to.
#[derive(Default)]
pub struct Resends {
    /// Whether the batch continues an earlier one.
    is_continued: bool,
    /// Whether a write of the pipeline may have taken effect.
    may_have_applied: bool,
    /// Whether the server has refused the batch's large request, although the outcome has replies.
    pub is_large_request_refused: bool,
    /// Whether a reply makes clients resend the pipeline.
    is_invited: bool,
}

impl Resends {
    /// Notes the outcome of a batch, before its replies are composed.
    #[inline]
    pub fn on_outcome(&mut self, writes: bool, outcome: Option<&Outcome>) {
        self.may_have_applied |= writes
            && !self.is_large_request_refused
            && matches!(outcome, Some(Outcome::Done { .. } | Outcome::Uncertain { .. }));
    }

    /// Examines the error that fills `out` from `begin` on, and changes its code if a resend would
    /// repeat a write. `is_first` says whether it is the first reply of its batch.
    #[cold]
    pub fn on_error(
        &mut self,
        (target, outcome): (RouteTarget, Option<&Outcome>),
        is_first: bool,
        (out, begin): (&mut Vec<u8>, usize),
    ) {
        // A script can return any error, and its client gets that unchanged.
        let is_servers = self.is_large_request_refused
            || matches!(target, RouteTarget::Server(_) | RouteTarget::Denied { .. });
        if matches!(outcome, Some(Outcome::Done { .. })) && !is_servers {
            return;
        }
        let has_code = |code: &[u8]| out[begin..].starts_with(code);
        match (has_code(LOADING), self.may_have_applied) {
            (true, true) => {
                drop(out.splice(begin..begin + LOADING.len(), TRYAGAIN.iter().copied()))
            }
            (true, false) => self.is_invited = true,
            (false, true) => {}
            (false, false) => {
                self.is_invited |=
                    is_first && !self.is_continued && RESENT_IF_FIRST.into_iter().any(has_code);
            }
        }
    }

    /// Returns whether the client may resend the pipeline, so that no more of it must be applied.
    #[inline]
    pub fn is_invited(&self) -> bool {
        self.is_invited
    }
}

impl<B: Backend> Connection<B> {
    /// Begins a new pipeline after an answered batch, unless more of the last one has arrived.
    #[inline]
    pub(super) fn end_pipeline_if_complete(&mut self) {
        let is_continued = self.has_further_input();
        let may_have_applied = is_continued && self.resends.may_have_applied;
        self.resends = Resends { is_continued, may_have_applied, ..Resends::default() };
    }

    /// Closes the connection after a refusal if more of its pipeline has arrived. Refusing the rest
    /// would not do, since any pause of the client looks like the pipeline's end.
    pub(super) async fn close_if_refused_pipeline_continues(&mut self) -> io::Result<()> {
        if let Poll::Ready(read) = poll_fn(|cx| Poll::Ready(self.poll_read_ahead(cx, 1))).await {
            read?;
        }
        self.client_session.should_close |= self.has_further_input();
        Ok(())
    }

    #[inline]
    fn has_further_input(&self) -> bool {
        self.input.unparsed_bytes() > 0
            || self.requests.size() > 0
            || !self.requests.parser.is_between_requests()
    }
}
