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
pub const OF_FIELD: usize = 4;

/// Each removal from a small hash copies its key, and counts once more for this many bytes of that.
const LONG_KEY: usize = 4096;

/// The elements of a collection that have not expired.
#[derive(Clone, Copy)]
pub struct Present<'a> {
    /// Also has those that have.
    pub all: &'a Collection,
    expiring: Option<&'a ExpiringHash>,
    now: Clock,
}

impl<'a> Present<'a> {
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

    /// Returns a function from places below [`len`](Self::len) to those in [`all`](Self::all).
    pub fn places(self) -> impl Fn(usize) -> usize {
        let expired = self.expiring.into_iter().flat_map(|hash| hash.expired(self.now));
        let mut gaps = Vec::from_iter(expired.filter_map(|field| self.all.place_of(field)));
        gaps.sort_unstable();
        gaps.iter_mut().enumerate().for_each(|(earlier, at)| *at -= earlier);
        move |at| at + gaps.partition_point(|gap| *gap <= at)
    }
}

impl<'a> View<'a> {
    /// Like [`collection`](View::collection), and also takes a hash whose fields expire.
    #[inline]
    pub fn present(self, key: &[u8], kind: Kind) -> Result<Present<'a>> {
        let now = self.now;
        let Some(pair) = self.pair(key) else {
            return Ok(Present { all: empty(kind), expiring: None, now });
        };
        let expiring = pair.expiring_hash();
        let all = pair.collection().or(expiring.map(|hash| &hash.fields));
        Ok(Present { all: all.filter(|all| all.kind() == kind).ok_or(WRONG_TYPE)?, expiring, now })
    }
}

impl Store {
    /// Changes a hash whose fields have deadlines, or get them. The key must hold no other type.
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
            && let Some((deadline, database, key)) = self.first_among(|it| &it.field_deadlines)
            && deadline.is_over(self.state.now)
            && !self.state.link.is_open()
        {
            let (key, weight) = (key.to_vec(), 1 + key.len() / LONG_KEY);
            let removed =
                self.in_database(database, |store| store.expire(&key, most.div_ceil(weight)));
            most = most.saturating_sub(removed.max(1) * weight);
        }
    }

    /// Removes some expired fields of a hash and returns their number, or removes the key. The
    /// version stays, since no command runs whose revision it could get.
    fn expire(&mut self, key: &[u8], most: usize) -> usize {
        let (now, mut expired) = (self.state.now, Vec::new());
        self.amend(key, |pair| {
            if !pair.is_due(now) {
                pair.edit_fields(|hash| {
                    expired.extend(hash.expired(now).take(most).map(<[u8]>::to_vec));
                    expired.iter().for_each(|field| hash.delete(field));
                });
            }
        });
        if expired.is_empty() {
            self.remove(key);
        } else {
            self.telling(KeyEvent::FIELDS_EXPIRED, |store| store.announce(key));
            self.state_fields(key, expired.iter().map(Vec::as_slice));
        }
        expired.len()
    }
}
