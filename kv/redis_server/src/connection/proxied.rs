//! The part of a connection that comes through `raft proxy`, and may continue at another node ("The
//! proxy" in `docs/internals/design.md`). Its time at this node is a *stay*.
//!
//! Must never log a write before the proxy has acknowledged all earlier replies, since the store
//! records only the last batch.

mod greeting;
mod resumption;
mod setup;

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use messages::LogIndex;
use servers::group::api::{Batch, Outcome};
use states::Micros;
use store::blocking_queries::BlockingRequest;
use store::lane_commands::{FENCED, LaneId, Ticket};
use store::staging::INTERRUPTED;
use tokio::time::timeout;

pub use self::greeting::{Greeting, read_greeting, read_open};
use super::{Connection, Stream};
use crate::backend::Backend;
use crate::proxy_protocol::{self, End, HEADER_BYTES, Header, Kind, Open, Setup, WINDOW_BYTES};
use crate::replies::Replies;

/// The state of a proxied connection at this node.
pub struct Stay {
    lane: LaneId,
    epoch: u64,
    /// The offset up to which requests have replies.
    answered: u64,
    /// The offset up to which the proxy was allowed to send.
    limit: u64,
    /// Whether the connection has state that cannot move, so that its writes are not recorded.
    is_pinned: bool,
    setup: Setup,
    /// Whether the proxy has commands for the setup that this node was sent only as input.
    is_setup_partial: bool,
    is_setup_unsent: bool,
    /// Set until the connection's state has been recreated.
    opening: Option<Open>,
    /// The unanswered requests that an earlier stay has applied, by offset, with their replies.
    applied: BTreeMap<u64, Option<Bytes>>,
    /// How long the first request has waited in earlier stays.
    waited: Duration,
    /// Why the stay ends, until the proxy is told.
    end: Option<End>,
    has_ended: bool,
}

impl Stay {
    /// Makes the connection close if its node fails before the next reply.
    pub fn pin(&mut self) {
        self.is_pinned = true;
    }

    /// Returns the memory of the state that a proxy has sent, in bytes.
    pub fn memory_bytes(&self) -> usize {
        let watched = self.setup.watched.iter().map(|(_, key, version)| key.len() + version.len());
        self.setup.commands.len() + size_of_val(&self.setup.watched[..]) + watched.sum::<usize>()
    }

    /// Returns whether no unanswered request can have taken effect in an earlier stay.
    fn is_settled(&self) -> bool {
        self.opening.is_none() && self.applied.is_empty()
    }

    /// Returns the error that leaves the request loop, after which the proxy gets `end`.
    fn end_with(&mut self, end: End) -> io::Error {
        self.end = Some(end);
        io::ErrorKind::ConnectionAborted.into()
    }

    /// Turns the replies in `out` into frames. The parser has reached the offset `parsed`.
    pub fn frame(&mut self, parsed: u64, out: &mut Vec<u8>) {
        if self.opening.is_some() {
            return out.clear();
        }
        let mut head = Vec::with_capacity(HEADER_BYTES);
        if std::mem::take(&mut self.is_setup_unsent) {
            proxy_protocol::put_message(Kind::Setup, &self.setup, &mut head);
        }
        self.limit = parsed + WINDOW_BYTES;
        let kind = if self.is_pinned { Kind::PinnedReplies } else { Kind::Replies };
        Header { offset: self.answered, number: self.limit, ..Header::new(kind, out.len()) }
            .encode(&mut head);
        out.splice(..0, head);
    }

    /// Returns the last frame, unless it was sent. `usual` is the reason if none has been noted.
    pub fn last_frame(&mut self, usual: End) -> Option<Vec<u8>> {
        let mut frame = Vec::new();
        let end = self.end.take().unwrap_or(usual);
        proxy_protocol::put_message(Kind::End, &end, &mut frame);
        (!std::mem::replace(&mut self.has_ended, true)).then_some(frame)
    }
}

impl<B: Backend> Connection<B> {
    /// Serves a client of a proxy, and tells the proxy why its stay has ended.
    pub async fn serve_proxied(&mut self, open: Open) -> io::Result<()> {
        let served = match Box::pin(self.begin_stay(open)).await {
            Ok(()) => self.serve().await,
            failed => failed,
        };
        let Some(stay) = self.stay.as_mut().filter(|it| !it.has_ended) else { return served };
        stay.end.get_or_insert(match served {
            _ if self.permit.server.stopping.get() => End::Interrupted,
            Ok(()) => End::Finished,
            Err(_) => End::Killed,
        });
        self.linger().await
    }

    /// Returns whether the connection must attend to its proxy before it waits for more input.
    #[inline]
    pub(super) fn has_work_for_proxy(&self) -> bool {
        self.stay.as_ref().is_some_and(|stay| match stay.opening {
            Some(_) => self.requests.parsed >= stay.answered,
            None => stay.limit < self.requests.parsed + WINDOW_BYTES / 2,
        })
    }

    /// Completes the setup if it is still open, and lets the proxy send more.
    pub(super) async fn attend_to_proxy(&mut self) -> io::Result<()> {
        self.finish_setup().await?;
        self.write().await.map(drop)
    }

    /// Returns the ticket for the connection's writes, if they are recorded.
    fn ticket(&self) -> Option<Ticket> {
        let stay = self.stay.as_ref().filter(|it| !it.is_pinned)?;
        let stamp = LogIndex(self.input.proxy()?.stamp.checked_sub(1)?);
        Some(Ticket { lane: stay.lane, epoch: stay.epoch, stamp })
    }

    /// Waits until the proxy has all earlier replies, and returns how long that took.
    pub(super) async fn wait_for_acknowledgement(&mut self) -> io::Result<Micros> {
        let answered = self.stay.as_ref().map_or(0, |it| it.answered);
        let is_behind = |it: &Self| it.input.proxy().is_some_and(|it| it.acknowledged < answered);
        if !is_behind(self) {
            return Ok(Micros(0));
        }
        let settings = &self.permit.server.settings;
        let (clock, stall) = (settings.clock, settings.write_stall_timeout);
        let began = clock();
        if !self.output.buffer.is_empty() {
            self.write().await?;
        }
        self.expect_change(None);
        // While a slow client makes progress, its proxy sends empty frames.
        while is_behind(self) {
            let read = poll_fn(|cx| {
                let (server, client) = (&*self.permit.server, &*self.client_session.client);
                self.input.poll_read(cx, &mut self.stream, (server, client), |_, _| {})
            });
            if timeout(stall, read).await?? == 0
                || self.input.unparsed_bytes() as u64 > WINDOW_BYTES
            {
                return Err(proxy_protocol::violation());
            }
        }
        Ok(clock() - began)
    }

    /// Has the store record the replies to a batch that writes.
    pub(super) fn request_record(&self, batch: &mut Batch) {
        if let Some(ticket) = self.ticket() {
            ticket.record(&mut batch.operations, self.requests.operation_offsets());
        }
    }

    /// Prepares a blocking command for the hub.
    pub(super) async fn prepare_wait(&mut self, wait: &mut BlockingRequest) -> io::Result<()> {
        let Some(stay) = &mut self.stay else { return Ok(()) };
        wait.timeout = wait.timeout.map(|timeout| timeout.saturating_sub(stay.waited));
        if wait.after.contains(&None) {
            // Another node would resolve `$` to a later entry, and skip those in between.
            stay.pin();
            self.write().await?;
        } else if wait.writes() {
            self.wait_for_acknowledgement().await?;
            wait.lane_header = self.ticket().map(|it| it.header(self.requests.batch_end()));
        }
        Ok(())
    }

    /// Ends the stay if another one may avoid the error that `outcome` would give the client.
    pub(super) fn leave_after_failure(&mut self, outcome: &Outcome) -> io::Result<()> {
        let (is_recorded, server) = (self.ticket().is_some(), &self.permit.server);
        let (has_timed_out, is_blocked) =
            (self.has_timed_out(), self.requests.hub_request().is_some());
        let Some(stay) = self.stay.as_mut().filter(|it| is_recorded || !it.is_settled()) else {
            return Ok(());
        };
        let is_unapplied = |reply: &Bytes| {
            reply == FENCED || (self.resends.is_large_request_refused && reply == INTERRUPTED)
        };
        let end = match outcome {
            Outcome::Done { replies, .. } if !replies.first().is_some_and(is_unapplied) => {
                return Ok(());
            }
            _ if !stay.is_settled() => End::Interrupted,
            Outcome::Uncertain { .. } if has_timed_out => End::TimedOut,
            Outcome::Uncertain { .. } => End::Interrupted,
            Outcome::Busy | Outcome::Full => return Ok(()),
            // No other node has had a leader either, or the proxy would have moved.
            Outcome::NoLeader { .. } if !is_blocked => return Ok(()),
            _ => {
                let mut error = Vec::new();
                Replies::of(Some(outcome), server).take(&mut error);
                let error = String::from_utf8_lossy(&error);
                let reason = error.split([';', '\r']).next().and_then(|it| it.split_once(' '));
                End::Refused(reason.map_or("the node has not taken it", |(_, it)| it).to_owned())
            }
        };
        Err(stay.end_with(end))
    }
}

impl<B> Connection<B> {
    /// Tells the proxy if another task has disconnected the client, which aborts this one.
    pub(super) fn report_kill(&mut self) {
        if let (Some(stay), Stream::Proxied(channel)) = (&mut self.stay, &mut self.stream)
            && self.permit.server.clients.get(self.permit.id).is_none()
            && self.output.is_between_frames()
            && let Some(frame) = stay.last_frame(End::Killed)
        {
            channel.write_short(&frame);
        }
    }
}
