//! The items of the last minutes, numbered from 1. Must never wait for a reader: one that comes too
//! late is told how many it has lost.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use serde_json::Value;

/// Time for which an item is kept.
const KEPT: Duration = Duration::from_secs(600);

/// A bounded list of items in JSON, which readers follow at their own pace.
#[derive(Debug)]
pub struct Ring {
    items: VecDeque<(Instant, Box<str>)>,
    /// The number of the oldest item.
    first: u64,
    bytes: usize,
    most_bytes: usize,
}

impl Ring {
    /// Creates an empty list for items of this total size.
    pub fn new(most_bytes: usize) -> Ring {
        Ring { items: VecDeque::new(), first: 1, bytes: 0, most_bytes }
    }

    /// Adds an item, and drops those that are too old or too many.
    pub fn push(&mut self, item: &Value) {
        let (now, text) = (Instant::now(), item.to_string());
        self.bytes += text.len();
        self.items.push_back((now, text.into()));
        while let Some((_, oldest)) =
            self.items.pop_front_if(|(at, _)| self.bytes > self.most_bytes || now - *at > KEPT)
        {
            self.bytes -= oldest.len();
            self.first += 1;
        }
    }

    /// Returns the object `head` in JSON, and in it `items` from the number `from` on, until they
    /// have `enough` bytes. `next` is where to go on, `more` whether that is worth it at once, and
    /// `lost` how many are missing. A reader that begins with 0 has lost none.
    pub fn read(&self, mut head: Value, from: u64, enough: usize) -> String {
        let end = self.first + self.items.len() as u64;
        let (mut next, mut items) = (from.clamp(self.first, end), String::new());
        head["lost"] = if from == 0 { 0 } else { next.saturating_sub(from) }.into();
        while next < end && items.len() < enough {
            items += if items.is_empty() { "" } else { "," };
            items += &self.items[(next - self.first) as usize].1;
            next += 1;
        }
        (head["next"], head["more"]) = (next.into(), (next < end).into());
        format!("{{\"items\":[{items}],{}", &head.to_string()[1..])
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_late_reader_loses_the_oldest_items_and_is_told() {
        let mut ring = Ring::new(9);
        (100..110).for_each(|number| ring.push(&number.into()));
        let read = |from, enough| ring.read(json!({}), from, enough).parse::<Value>().unwrap();
        assert_eq!(read(3, 4), json!({"items": [107, 108], "lost": 5, "next": 10, "more": true}));
        assert_eq!(read(10, 4), json!({"items": [109], "lost": 0, "next": 11, "more": false}));
        assert_eq!(read(0, 1), json!({"items": [107], "lost": 0, "next": 9, "more": true}));
        assert_eq!(read(99, 1), json!({"items": [], "lost": 0, "next": 11, "more": false}));
    }
}
