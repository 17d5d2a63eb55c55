//! Access to hashes whose fields may expire. A field whose deadline has passed counts as absent,
//! even if it is not removed yet, and so does a hash that has only such fields.

use crate::events::keys::KeyEvent;
use crate::keyspace::store::Store;
use crate::keyspace::typed::{WRONG_TYPE, empty};
use crate::keyspace::view::View;
use crate::memory::collection::{Collection, Elements};
use crate::memory::deadline::{Clock, Deadline};
use crate::memory::element::Kind;
use crate::memory::expiring_fields::ExpiringHash;
use crate::protocol::error::Result;

/// The work of finding a field's deadline and changing it.
pub const FIELD_DEADLINE_WORK: usize = 4;

/// Removing a field from a small hash copies the key. So each multiple of this key length counts as
/// one more removal.
const LONG_KEY: usize = 4096;

/// The elements of a collection that have not expired.
#[derive(Clone, Copy)]
pub struct LiveElements<'a> {
    /// All elements, including the expired ones.
    pub all: &'a Collection,
    expiring: Option<&'a ExpiringHash>,
    now: Clock,
}

impl<'a> LiveElements<'a> {
    pub fn count_expired(self) -> usize {
        self.expiring.map_or(0, |hash| hash.count_expired(self.now))
    }

    pub fn len(self) -> usize {
        self.all.len() - self.count_expired()
    }

    #[inline]
    pub fn has_expired(self, member: &[u8]) -> bool {
        self.expiring.is_some_and(|hash| hash.has_expired(member, self.now))
    }

    #[inline]
    pub fn value(self, member: &[u8]) -> Option<&'a [u8]> {
        self.all.value(member).filter(|_| !self.has_expired(member))
    }

    /// Returns the value of a field with its deadline.
    pub fn field(self, field: &[u8]) -> Option<(&'a [u8], Option<Deadline>)> {
        let deadline = self.expiring.and_then(|hash| hash.deadline(field));
        let is_over = deadline.is_some_and(|deadline| deadline.is_over(self.now));
        Some((self.all.value(field).filter(|_| !is_over)?, deadline))
    }

    pub fn iter(self) -> Elements<'a> {
        match self.count_expired() {
            0 => self.all.iter(),
            _ => Box::new(self.all.iter().filter(move |each| !self.has_expired(each.member))),
        }
    }

    /// Returns a function that maps an index among the unexpired elements to the index in
    /// [`all`](Self::all).
    pub fn places(self) -> impl Fn(usize) -> usize {
        let expired = self.expiring.into_iter().flat_map(|hash| hash.expired(self.now));
        let mut gaps = Vec::from_iter(expired.filter_map(|field| self.all.place_of(field)));
        gaps.sort_unstable();
        gaps.iter_mut().enumerate().for_each(|(earlier, at)| *at -= earlier);
        move |at| at + gaps.partition_point(|gap| *gap <= at)
    }
}

impl<'a> View<'a> {
    /// Like [`collection`](View::collection), but also accepts a hash with expiring fields.
    #[inline]
    pub fn live_elements(self, key: &[u8], kind: Kind) -> Result<LiveElements<'a>> {
        let now = self.now;
        let Some(pair) = self.pair(key) else {
            return Ok(LiveElements { all: empty(kind), expiring: None, now });
        };
        let expiring = pair.expiring_hash();
        let all = pair.collection().or(expiring.map(|hash| &hash.fields));
        Ok(LiveElements {
            all: all.filter(|all| all.kind() == kind).ok_or(WRONG_TYPE)?,
            expiring,
            now,
        })
    }
}

impl Store {
    /// Changes a hash whose fields have deadlines or are about to get them. The key must not hold
    /// another type.
    pub(crate) fn edit_fields(&mut self, key: &[u8], change: impl FnOnce(&mut ExpiringHash)) {
        let (now, mut added, mut is_over) = (self.state.now, 0, false);
        self.change(key, |pair| {
            pair.edit_fields(|hash| {
                let before = hash.count_deadlines();
                change(hash);
                added = hash.count_deadlines().saturating_sub(before);
                is_over = hash.is_over(now);
            });
        });
        self.request.deadlines_set += added;
        if is_over {
            self.remove(key);
        }
    }

    /// Removes up to `most` expired fields, the same ones on every node.
    pub(crate) fn remove_expired_fields(&mut self, mut most: usize) {
        while most > 0
            && let Some((deadline, database, key)) =
                self.first_deadline_among(|it| &it.field_deadlines)
            && deadline.is_over(self.state.now)
            && !self.state.link.is_open()
        {
            let (key, weight) = (key.to_vec(), 1 + key.len() / LONG_KEY);
            let removed =
                self.in_database(database, |store| store.expire(&key, most.div_ceil(weight)));
            most = most.saturating_sub(removed.max(1) * weight);
        }
    }

    /// Removes up to `most` expired fields of a hash and returns their number. If all have expired,
    /// it removes the key instead. The key's version is unchanged, because no command with a new
    /// revision is running.
    fn expire(&mut self, key: &[u8], most: usize) -> usize {
        let (now, mut expired) = (self.state.now, Vec::new());
        self.change_keeping_version(key, |pair| {
            if !pair.is_expired(now) {
                pair.edit_fields(|hash| {
                    expired.extend(hash.expired(now).take(most).map(<[u8]>::to_vec));
                    expired.iter().for_each(|field| hash.delete(field));
                });
            }
        });
        if expired.is_empty() {
            self.remove(key);
        } else {
            self.with_event(KeyEvent::FIELDS_EXPIRED, |store| store.announce(key));
            self.replicate_fields(key, expired.iter().map(Vec::as_slice));
        }
        expired.len()
    }
}
