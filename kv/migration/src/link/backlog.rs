//! Buffers a feeder's commands until they are known to be committed, and splits them into items. It
//! has no connection and no clock. Must end items at marks whenever possible, since clients cannot
//! read while the link is between two marks.

use std::collections::VecDeque;

use store::link::{self, Item, Status};

/// A position in the sequence of commands and marks, counted from the feeder's start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BacklogPosition {
    bytes: usize,
    marks: usize,
    /// The link's serial at this position.
    serial: u64,
    is_partial: bool,
}

impl BacklogPosition {
    fn is_after(self, other: BacklogPosition) -> bool {
        (self.bytes, self.marks) > (other.bytes, other.marks)
    }
}

/// The commands and marks that a feeder has not seen committed yet.
#[derive(Debug)]
pub struct Backlog {
    /// The encoded commands, without the first `discarded_bytes`, which are committed.
    commands: Vec<u8>,
    discarded_bytes: usize,
    /// The marks after `committed`: each with its byte offset, and its position in the source.
    marks: VecDeque<(usize, String)>,
    committed: BacklogPosition,
    position: String,
    /// Where the next item begins.
    next: BacklogPosition,
    /// The ends of all items after `committed` that were ever sent. Any of them may still take
    /// effect, even after the commands were split differently.
    sent: Vec<BacklogPosition>,
    /// Maximum size of an item, in bytes.
    max_item_bytes: usize,
}

impl Backlog {
    pub fn new(from: &Status, max_item_bytes: usize) -> Backlog {
        let start = BacklogPosition {
            serial: from.serial,
            is_partial: from.is_partial,
            ..BacklogPosition::default()
        };
        Backlog {
            commands: Vec::new(),
            discarded_bytes: 0,
            marks: VecDeque::new(),
            committed: start,
            position: from.position.clone(),
            next: start,
            sent: Vec::new(),
            max_item_bytes,
        }
    }

    fn end(&self) -> usize {
        self.discarded_bytes + self.commands.len()
    }

    pub fn push<W: AsRef<[u8]>>(&mut self, database: u8, words: &[W]) {
        link::put_command(&mut self.commands, database, words);
    }

    /// Marks the current end with a source position. A repeated mark is ignored, since two
    /// positions would otherwise have the same serial.
    pub fn mark(&mut self, position: String) {
        let mark = (self.end(), position);
        if self.marks.back() != Some(&mark) {
            self.marks.push_back(mark);
        }
    }

    /// The position of the last mark that is committed.
    pub fn position(&self) -> &str {
        &self.position
    }

    /// Returns the next item, of about `size` bytes, and the position after it. Unless `is_urgent`,
    /// returns `None` until an item would be full.
    pub fn next_item(
        &mut self,
        size: usize,
        is_urgent: bool,
    ) -> Option<(Item<'_>, BacklogPosition)> {
        let (from, unsent) = (self.next, self.end() - self.next.bytes);
        let first = from.marks - self.committed.marks;
        let to_mark = self.marks.get(first).map(|(at, _)| at - from.bytes);
        if unsent <= size && !(is_urgent && to_mark.is_some()) {
            return None;
        }
        let room = if from.is_partial { size } else { self.max_item_bytes };
        let is_whole = to_mark.unwrap_or(unsent) <= room;
        let (bytes, marks) = if is_whole {
            let fitting = self.marks.partition_point(|(at, _)| *at <= from.bytes + size);
            let marks = fitting.max(first + 1);
            (self.marks.get(marks - 1)?.0, marks)
        } else {
            (from.bytes + size, first)
        };
        let item = Item {
            serial: from.serial,
            position: marks.checked_sub(1).map_or(&self.position, |last| &self.marks[last].1),
            completes_copy: is_whole,
            commands: &self.commands
                [from.bytes - self.discarded_bytes..bytes - self.discarded_bytes],
        };
        let (marks, serial) = (self.committed.marks + marks, item.next_serial());
        self.next = BacklogPosition { bytes, marks, serial, is_partial: !is_whole };
        self.sent.push(self.next);
        Some((item, self.next))
    }

    pub fn commit(&mut self, place: BacklogPosition) {
        if let Some((_, last)) = self.marks.drain(..place.marks - self.committed.marks).next_back()
        {
            self.position = last;
        }
        self.committed = place;
        self.sent.retain(|sent| sent.is_after(place));
        let done = place.bytes - self.discarded_bytes;
        if done > self.commands.len() / 2 {
            self.commands.drain(..done);
            self.discarded_bytes = place.bytes;
        }
    }

    /// Rewinds to the position at which the link has this serial. Returns whether more was
    /// committed than was known, or `None` if no item that was sent leads to that serial.
    pub fn rewind_to(&mut self, serial: u64) -> Option<bool> {
        let known = self.committed;
        self.next = *self.sent.iter().chain([&known]).find(|place| place.serial == serial)?;
        self.commit(self.next);
        Some(self.next != known)
    }
}

#[cfg(test)]
mod tests {
    use machine::{Applied, StateMachine};
    use messages::{Level, LogIndex, LogTime};
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};
    use store::{Store, arguments};

    use super::*;

    const MOST: usize = 150;

    fn apply(store: &mut Store, index: &mut u64, words: &[impl AsRef<[u8]>]) -> Vec<u8> {
        *index += 1;
        let at = Applied { index: LogIndex(*index), place: 0, time: LogTime(*index) };
        let mut reply = Vec::new();
        store.advance(at);
        store.apply(at, &arguments::encode(words.iter().map(AsRef::as_ref)), &mut reply);
        reply
    }

    /// Items may be split differently at any moment, and any item that was sent may arrive at any
    /// later moment.
    #[test]
    fn whenever_the_data_are_whole_they_are_those_of_the_position() {
        for seed in 0..50 {
            let (mut random, mut store, index) =
                (StdRng::seed_from_u64(seed), Store::new(), &mut 0);
            store.raise_level(Level::NEWEST);
            apply(&mut store, index, &["raft.link", "begin", "old"]);
            let mut backlog = Backlog::new(store.link(), MOST);
            let has_large = seed % 2 == 0;
            let (mut text, mut network, mut was_whole) = (String::new(), Vec::new(), false);
            for step in 0.. {
                if step < 100 {
                    for _ in 0..random.random_range(0..4) {
                        let most = if has_large { 60 } else { 8 };
                        let more = format!("{step},").repeat(random.random_range(1..most));
                        backlog.push(0, &["append", "text", &more]);
                        text += &more;
                    }
                    backlog.mark(format!("id {}", text.len()));
                } else if backlog.marks.is_empty() {
                    break;
                }
                while random.random_bool(0.7)
                    && let Some((item, _)) =
                        backlog.next_item(random.random_range(1..MOST), random.random())
                {
                    assert!(item.commands.len() <= MOST);
                    network.push(item.request(1));
                }
                for _ in 0..network.len().min(8) {
                    let at = random.random_range(network.len().saturating_sub(8)..network.len());
                    apply(&mut store, index, &network[at]);
                    let link = store.link().clone();
                    assert!(has_large || !was_whole || !link.is_partial, "seed {seed}");
                    was_whole = !link.is_partial;
                    if let Some(length @ 1..) = link.offset().filter(|_| was_whole) {
                        let expected = format!("${length}\r\n{}\r\n", &text[..length as usize]);
                        let held = apply(&mut store, index, &["get", "text"]);
                        assert_eq!(String::from_utf8_lossy(&held), expected, "seed {seed}");
                    }
                }
                if random.random_bool(0.3) {
                    backlog.rewind_to(store.link().serial).expect("one of its own items");
                    assert_eq!(backlog.position(), store.link().position);
                }
            }
            assert_eq!(store.link().offset(), Some(text.len() as u64));
        }
    }
}
