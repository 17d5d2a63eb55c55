//! Finds the lists, dicts and records of an encoded state, so that they can be read in any order.

use rmp::{Marker, decode};

use super::{
    DATACLASS, FROZENSET, MAX_STATE_DEPTH, RECORD, REFERENCE, SET, TUPLE, extension, skip_header,
};

/// Size up to which a container is [small](Container::is_small), in bytes.
const MAX_SMALL: usize = 1 << 10;
/// What a collection adds to the size of its elements. This also limits a small one's nesting.
const HEADER_SIZE: usize = 8;

#[derive(Clone, Copy)]
pub(super) struct Container<'a> {
    /// The rest of the state, from the container's first byte.
    pub start: &'a [u8],
    /// The rest of the state after the container.
    pub end: &'a [u8],
    /// The size with a copy in place of each reference. It is the maximum for a cycle, and for a
    /// record, whose size depends on the program.
    size: usize,
}

impl Container<'_> {
    /// Returns whether the container is cheap to read again, along with all that it refers to.
    pub fn is_small(self) -> bool {
        self.size <= MAX_SMALL
    }
}

/// The containers of a state, in the order of their numbers.
#[derive(Default)]
pub(super) struct Containers<'a>(Vec<Container<'a>>);

impl<'a> Containers<'a> {
    /// Returns the containers of a state, or none of them if it has no references.
    pub fn of_state(mut state: &'a [u8]) -> Option<Containers<'a>> {
        let (mut containers, mut rest) = (Containers::default(), state);
        if std::iter::from_fn(|| skip_header(&mut rest)).any(|kind| kind == REFERENCE) {
            containers.scan(&mut state, MAX_STATE_DEPTH + 2)?;
        }
        Some(containers)
    }

    /// Returns the container for the data of a [`REFERENCE`].
    pub fn numbered(&self, number: &[u8]) -> Option<Container<'a>> {
        self.0.get(u32::from_be_bytes(number.try_into().ok()?) as usize).copied()
    }

    /// Returns the container with which this rest of the state begins.
    pub fn starting_at(&self, rest: &[u8]) -> Option<Container<'a>> {
        let number = self.0.binary_search_by(|it| rest.len().cmp(&it.start.len())).ok()?;
        Some(self.0[number])
    }

    /// Skips a value, records its containers, and returns its [size](Container::size).
    fn scan(&mut self, rest: &mut &'a [u8], depth: usize) -> Option<usize> {
        use Marker::*;
        let (start, depth) = (*rest, depth.checked_sub(1)?);
        let (length, is_record) = match Marker::from_u8(*start.first()?) {
            FixMap(_) | Map16 | Map32 => (2 * u64::from(decode::read_map_len(rest).ok()?), false),
            FixArray(_) | Array16 | Array32 => {
                let length = u64::from(decode::read_array_len(rest).ok()?);
                let mut items = *rest;
                match extension(&mut items).filter(|_| length > 0) {
                    Some((TUPLE | SET | FROZENSET, _)) => {
                        return self.scan_all(rest, length, depth);
                    }
                    Some((DATACLASS | RECORD, _)) => {
                        *rest = items;
                        let marks =
                            if length == 3 { decode::read_array_len(rest).ok()? } else { 0 };
                        self.scan_all(rest, marks.into(), depth)?;
                        (2 * u64::from(decode::read_map_len(rest).ok()?), true)
                    }
                    _ => (length, false),
                }
            }
            _ if skip_header(rest)? == REFERENCE => {
                return Some(self.numbered(extension(&mut { start })?.1)?.size);
            }
            _ => return Some(start.len() - rest.len()),
        };
        let number = self.0.len();
        self.0.push(Container { start, end: start, size: usize::MAX });
        let size = self.scan_all(rest, length, depth)?;
        let size = if is_record { usize::MAX } else { size };
        self.0[number] = Container { start, end: rest, size };
        Some(size)
    }

    fn scan_all(&mut self, rest: &mut &'a [u8], length: u64, depth: usize) -> Option<usize> {
        (0..length)
            .try_fold(HEADER_SIZE, |sum, _| Some(sum.saturating_add(self.scan(rest, depth)?)))
    }
}
