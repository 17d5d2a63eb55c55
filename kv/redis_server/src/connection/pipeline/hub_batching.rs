//! Extends or shortens a batch, as subscriptions and blocked clients require.

use messages::Level;
use states::Time;
use store::arguments::Arguments;
use store::events::Key;
use store::rows::{self, Row};

use super::{MAX_BATCH_BYTES, MAX_REQUESTS, PendingRequest, Pipeline, UsersFetch};
use crate::parser::Progress;
use crate::route_target::{RouteTarget, classify};
use crate::session_request::SessionRequest;

/// A command for the store, which may be a part of a transaction or of `RAFT.DO`.
pub struct StoreCommand<'a> {
    /// The index of the command's request in the batch.
    pub index: usize,
    pub row: &'static Row,
    database: u8,
    pub request: Arguments<'a>,
}

impl<'a> StoreCommand<'a> {
    /// Iterates over the keys that the command names.
    pub fn keys(&self) -> impl Iterator<Item = Key> + use<'a> {
        let (found, database) = (rows::resolve(self.request.clone(), Level::NEWEST), self.database);
        let names = found.into_iter().flat_map(|(row, arguments)| row.keys.named(arguments));
        names.map(move |name| Key { database, name: name.into() })
    }
}

impl Pipeline {
    /// Iterates over the batch's commands for the store.
    pub fn store_commands(&self) -> impl Iterator<Item = StoreCommand<'_>> {
        let mut executed = self.transactions_in_batch();
        self.iter_batch().zip(self.databases()).enumerate().flat_map(move |(index, own)| {
            let transaction =
                matches!(own, ((RouteTarget::Exec, _), _)).then(|| executed.next()).flatten();
            let queued = transaction.into_iter().flat_map(|it| it.queued().zip(it.databases()));
            queued.chain([own]).filter_map(move |((target, request), database)| {
                let (row, request) = match target {
                    RouteTarget::Store(row) => (row, Arguments::decode_unchecked(request)),
                    RouteTarget::Session(session_request @ SessionRequest::Do { command, .. }) => {
                        (command, session_request.command(request)?)
                    }
                    _ => return None,
                };
                Some(StoreCommand { index, row, database, request })
            })
        })
    }

    /// Returns whether there is a batch whose replies need nothing from the node or the hub.
    pub fn needs_only_server(&self) -> bool {
        let is_own = |held: &PendingRequest| {
            matches!(held.target, RouteTarget::Server(_)) && held.kind.is_none()
        };
        self.batch_len > 0
            && self.pending[..self.batch_len].iter().all(is_own)
            && self.required_fetches().is_empty()
    }

    /// Ends the batch before the request at `index`, which then begins the next batch.
    pub fn truncate_batch(&mut self, index: usize) {
        self.batch_len = index;
    }

    /// Returns the arrival time of a subscription change that is in the batch or directly follows
    /// it.
    #[inline]
    pub fn next_subscription(&self) -> Option<Time> {
        self.pending.last().filter(|held| held.target.changes_subscriptions()).map(|held| held.at)
    }

    /// Returns whether the request after the pending ones, which must be complete, changes
    /// subscriptions.
    pub fn is_subscription_parked(&self) -> bool {
        classify(&self.bytes[self.pending_sizes().0..]).changes_subscriptions()
    }

    /// Returns whether the batch changes named subscriptions, and has room for more.
    pub fn has_room_for_subscription(&self) -> bool {
        let is_open = self.parked.is_none() && self.protocol_error.is_none();
        is_open
            && self.batch_len < MAX_REQUESTS
            && self.size() < MAX_BATCH_BYTES
            && self.next_subscription().is_some()
            && self.hub_request().is_some_and(|(.., request)| request.len() > 1)
    }

    /// Parses the next request, and adds it to a batch of subscription changes if it is the same
    /// command. Any other request is parked, since whether it is allowed depends on the batch's
    /// outcome.
    pub fn read_subscription(&mut self, input: &mut &[u8], at: Time) {
        match self.parse(input) {
            Ok(Progress::Request) => {
                let mut next = Arguments::decode_unchecked(&self.bytes[self.pending_sizes().0..]);
                let is_same = next
                    .shift()
                    .eq_ignore_ascii_case(Arguments::decode_unchecked(&self.bytes).shift());
                if is_same && next.len() > 0 {
                    self.on_request(at, UsersFetch::NotAttempted);
                    self.batch_len = self.pending.len();
                } else {
                    self.parked = Some((None, at));
                }
            }
            Ok(Progress::Partial) => {}
            Err(error) => self.protocol_error = Some(error),
        }
    }
}
