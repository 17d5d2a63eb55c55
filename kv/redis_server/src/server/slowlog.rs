//! The latest requests that took long at this node.

use std::collections::VecDeque;

use store::reply;

#[derive(Default)]
pub struct SlowLog {
    /// Encoded as replies, newest first.
    pub entries: VecDeque<Vec<u8>>,
    next_id: i64,
}

impl SlowLog {
    /// Adds an entry, and keeps `most` at most. `put_fields` appends the five fields after its id.
    pub fn add(&mut self, most: usize, put_fields: impl FnOnce(&mut Vec<u8>)) {
        let oldest = if self.entries.len() >= most { self.entries.pop_back() } else { None };
        let mut entry = oldest.unwrap_or_default();
        entry.clear();
        reply::array(&mut entry, 6);
        reply::integer(&mut entry, self.next_id);
        put_fields(&mut entry);
        self.next_id += 1;
        self.entries.push_front(entry);
        self.entries.truncate(most);
    }
}
