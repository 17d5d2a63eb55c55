//! Hashes of which some fields have deadlines, from level 10 on.

pub mod serialized;

use std::sync::Arc;

use crate::memory::collection::Collection;
use crate::memory::deadline::{Clock, Deadline};
use crate::memory::element::{Element, Kind};
use crate::memory::expiring_fields::{ExpiringHash, LATEST};
use crate::types::decoder::{Decoded, Decoder};
use crate::types::traits::{Construct, Record, Tag, ValueType};

const TYPE_TAG: u8 = 5;

/// The additional memory for the first field deadline of a hash: a leaf of the map, and the entries
/// in the database's deadline index.
pub const FIRST_DEADLINE_OVERHEAD: usize = 896;

/// Bytes that a deadline takes besides two copies of its field.
pub const DEADLINE_OVERHEAD: usize = 66;

fn memory(hash: &ExpiringHash) -> usize {
    FIRST_DEADLINE_OVERHEAD + hash.fields.key().len() + hash.fields.memory() + hash.map.memory()
}

/// Returns a deadline in milliseconds since the UNIX epoch, clamped to the range that Redis
/// accepts.
pub fn on_wall(deadline: Deadline, now: Clock) -> i64 {
    deadline.moment().on_wall(now).clamp(1, LATEST)
}

impl ValueType for Arc<ExpiringHash> {
    fn key(&self) -> &[u8] {
        self.fields.key()
    }

    fn name(&self) -> &'static str {
        "hash"
    }

    fn encoding(&self) -> &'static str {
        if self.fields.is_large() { "hashtable" } else { "listpackex" }
    }

    fn size(&self) -> usize {
        self.fields.size() + self.count_deadlines() * size_of::<Deadline>()
    }

    fn memory(&self) -> usize {
        memory(self)
    }

    fn element_count(&self) -> Option<usize> {
        Some(self.fields.len() + self.map.len())
    }

    fn digest(&self) -> u64 {
        self.map.digest(self.fields.digest())
    }

    fn spans(&self) -> [&[u8]; 2] {
        self.fields.spans()
    }

    /// The bytes are one element, made of encoded fields and encoded deadlines. Deadlines begin
    /// only after the last field. Otherwise a partly restored hash could count as expired.
    fn record(&self, from: usize, room: usize) -> Record<'_> {
        let len = self.fields.len();
        let Record { bytes: fields, next, .. } = self.fields.record(from.min(len), room);
        let (mut end, mut deadlines) = (next.unwrap_or(from.max(len)), Vec::new());
        if next.is_none() {
            let mut left = self.deadlines(end - len);
            while deadlines.len() < room
                && let Some((member, deadline)) = left.next()
            {
                Element { member, value: &deadline.number().to_le_bytes() }.encode(&mut deadlines);
                end += 1;
            }
        }
        let mut bytes = Vec::new();
        Element { member: &fields, value: &deadlines }.encode(&mut bytes);
        let next = (end < len + self.count_deadlines()).then_some(end);
        Record { tag: Some([TYPE_TAG, self.fields.is_large().into()]), bytes: bytes.into(), next }
    }

    fn dump(&self, now: Clock, payload: &mut Vec<u8>) {
        serialized::put(self, now, payload);
    }

    fn requests(
        &self,
        room: usize,
        now: Clock,
        until: &mut Option<String>,
        put: &mut dyn FnMut(&[&[u8]]),
    ) {
        self.fields.requests(room, now, until, put);
        for (field, deadline) in self.deadlines(0) {
            let time = on_wall(deadline, now).to_string();
            put(&[b"HPEXPIREAT", self.key(), time.as_bytes(), b"FIELDS", b"1", field]);
        }
    }
}

impl Construct for Arc<ExpiringHash> {
    fn renamed(self, key: &[u8]) -> Self {
        Arc::new(ExpiringHash {
            fields: Collection::renamed(&self.fields, key),
            map: self.map.clone(),
            ..*self
        })
    }

    fn copied(&self, key: &[u8]) -> Self {
        Arc::new(ExpiringHash { fields: self.fields.copied(key), map: self.map.copied(), ..**self })
    }

    fn of_rdb(key: &[u8], form: u8, decoder: &mut Decoder) -> Option<Decoded<Self>> {
        Some(serialized::read(key, form, decoder)?.map(Arc::new))
    }

    fn of_record(key: &[u8], tag: Tag, mut bytes: &[u8], earlier: Option<Self>) -> Option<Self> {
        let [TYPE_TAG, is_large] = tag else { return None };
        let Element { member: fields, value: mut deadlines } = Element::take(&mut bytes)?;
        let mut hash = match earlier.map(Arc::unwrap_or_clone) {
            Some(hash) if fields.is_empty() => hash,
            Some(hash) if hash.count_deadlines() > 0 => return None,
            earlier => {
                let (tag, earlier) = ([Kind::Hash as u8, is_large], earlier.map(|it| it.fields));
                ExpiringHash::of(Collection::of_record(key, tag, fields, earlier)?)
            }
        };
        while !deadlines.is_empty() {
            let Element { member, value } = Element::take(&mut deadlines)?;
            let deadline = Deadline::of_number(u64::from_le_bytes(value.try_into().ok()?))?;
            hash.fields.contains(member).then(|| hash.set_deadline(member, Some(deadline)))?;
        }
        Some(Arc::new(hash))
    }
}
