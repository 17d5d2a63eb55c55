//! Extends or shortens a batch, as subscriptions and blocked clients require.

use messages::Level;
use states::Time;
use store::arguments::Arguments;
use store::events::Key;
use store::rows::{self, Row};

use super::{Held, MAX_BYTES, MAX_REQUESTS, Pipeline, Told};
use crate::exactly_once::Once;
use crate::parser::Progress;
use crate::route_target::{Slot, classify};

/// A command for the store, which may be a part of a transaction or of `RAFT.DO`.
pub struct Stored<'a> {
    /// The index of the command's request in the batch.
    pub place: usize,
    pub row: &'static Row,
    database: u8,
    pub request: Arguments<'a>,
}

impl<'a> Stored<'a> {
    /// Iterates over the keys that the command names.
    pub fn keys(&self) -> impl Iterator<Item = Key> + use<'a> {
        let (found, database) = (rows::resolve(self.request.clone(), Level::NEWEST), self.database);
        let names = found.into_iter().flat_map(|(row, arguments)| row.keys.named(arguments));
        names.map(move |name| Key { database, name: name.into() })
    }
}

impl Pipeline {
    /// Iterates over the batch's commands for the store.
    pub fn stored(&self) -> impl Iterator<Item = Stored<'_>> {
        let mut executed = self.executed();
        self.slots().zip(self.databases()).enumerate().flat_map(move |(place, own)| {
            let transaction =
                matches!(own, ((Slot::Exec, _), _)).then(|| executed.next()).flatten();
            let queued = transaction.into_iter().flat_map(|it| it.queued().zip(it.databases()));
            queued.chain([own]).filter_map(move |((slot, request), database)| {
                let (row, request) = match slot {
                    Slot::Store(row) => (row, Arguments::again(request)),
                    Slot::Once(once @ Once::Do { command, .. }) => {
                        (command, once.command(request)?)
                    }
                    _ => return None,
                };
                Some(Stored { place, row, database, request })
            })
        })
    }

    /// Returns whether there is a batch whose replies need nothing from the node or the hub.
    pub fn is_answered_at_once(&self) -> bool {
        let is_own = |held: &Held| matches!(held.slot, Slot::Own(_)) && held.kind.is_none();
        self.batch > 0 && self.held[..self.batch].iter().all(is_own) && self.needs().is_empty()
    }

    /// Ends the batch before the request at `index`, which then begins the next batch.
    pub fn cut(&mut self, place: usize) {
        self.batch = place;
    }

    /// Returns the arrival time of a subscription change that is in the batch or directly follows
    /// it.
    #[inline]
    pub fn next_subscription(&self) -> Option<Time> {
        self.held.last().filter(|held| held.slot.changes_subscriptions()).map(|held| held.at)
    }

    /// Returns whether the request after the pending ones, which must be complete, changes
    /// subscriptions.
    pub fn is_subscription_parked(&self) -> bool {
        classify(&self.bytes[self.held_sizes().0..]).changes_subscriptions()
    }

    /// Returns whether the batch changes named subscriptions, and has room for more.
    pub fn takes_subscriptions(&self) -> bool {
        let is_open = self.parked.is_none() && self.broken.is_none();
        is_open
            && self.batch < MAX_REQUESTS
            && self.size() < MAX_BYTES
            && self.next_subscription().is_some()
            && self.for_the_hub().is_some_and(|(.., request)| request.len() > 1)
    }

    /// Parses the next request, and adds it to a batch of subscription changes if it is the same
    /// command. Any other request is parked, since whether it is allowed depends on the batch's
    /// outcome.
    pub fn read_subscription(&mut self, input: &mut &[u8], at: Time) {
        match self.parser.read(input, &mut self.bytes) {
            Ok(Progress::Request) => {
                let mut next = Arguments::again(&self.bytes[self.held_sizes().0..]);
                let is_same =
                    next.shift().eq_ignore_ascii_case(Arguments::again(&self.bytes).shift());
                if is_same && next.len() > 0 {
                    self.on_request(at, Told::NotAsked);
                    self.batch = self.held.len();
                } else {
                    self.parked = Some((None, at));
                }
            }
            Ok(Progress::Partial) => {}
            Err(error) => self.broken = Some(error),
        }
    }
}
