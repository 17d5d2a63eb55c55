//! The per-command state of a session, packed into one buffer to save space: there are 64 command
//! numbers in each of 10,000 sessions, and there may be two copies while a snapshot is written.
//! Must never count bytes differently than before, since limits in bytes decide what a log entry
//! does.
//!
//! Each number takes one byte for its kind. A reply follows with its length (two bytes) and its
//! bytes. Snapshots hold the same bytes.

use super::MAX_REPLY_BYTES;
use super::answer::SessionAnswer;

/// Size above which a reply counts towards [`Limits::bytes`](super::Limits::bytes), in bytes.
const MAX_UNCOUNTED_REPLY_BYTES: usize = 22;

/// Step by which memory is reserved, in bytes. It is small because a copy that is made while a
/// snapshot is written begins without spare room.
const GROWTH_STEP: usize = 64;

/// Maximum number of bytes of forgotten slots that stay at the front of the buffer, so that not
/// every command has to move the remaining slots.
const MAX_STALE_PREFIX_BYTES: usize = 128;

const UNSEEN: u8 = 0;
const ANSWERED: u8 = 1;
const NOT_KEPT: u8 = 2;
const CLOSED: u8 = 3;

/// What a session remembers about one command number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Slot<'a> {
    /// The number was not used yet.
    Unseen,
    /// The command was applied, with this reply.
    Answered(&'a [u8]),
    /// The command was applied, with a reply that is too long to be remembered.
    NotKept,
    /// The command was not applied, and the number is refused forever.
    Closed,
}

impl<'a> Slot<'a> {
    /// Returns the slot for a command that was applied with this reply.
    pub fn of_answer(answer: &'a [u8]) -> Slot<'a> {
        if answer.len() > MAX_REPLY_BYTES { Slot::NotKept } else { Slot::Answered(answer) }
    }

    /// Returns the answer to a command or outcome query with this number. An unseen slot must be
    /// filled or closed first.
    pub fn answer(self) -> SessionAnswer<'a> {
        match self {
            Slot::Unseen => unreachable!("what is unseen is applied or closed before it is told"),
            Slot::Answered(bytes) => SessionAnswer::Reply(bytes),
            Slot::NotKept => SessionAnswer::NotKept,
            Slot::Closed => SessionAnswer::Closed,
        }
    }

    /// Returns the size that counts towards the limit, in bytes.
    pub fn long_bytes(self) -> usize {
        match self {
            Slot::Answered(bytes) if bytes.len() > MAX_UNCOUNTED_REPLY_BYTES => bytes.len(),
            Slot::Answered(_) | Slot::Unseen | Slot::NotKept | Slot::Closed => 0,
        }
    }

    /// Decodes the first slot in these bytes. Returns it and its size, or `None` if the bytes do
    /// not begin with a slot.
    pub fn read(bytes: &[u8]) -> Option<(Slot<'_>, usize)> {
        Some(match *bytes.first()? {
            UNSEEN => (Slot::Unseen, 1),
            ANSWERED => {
                let (length, rest) = bytes[1..].split_first_chunk()?;
                let length = usize::from(u16::from_le_bytes(*length));
                let answer = rest.get(..length).filter(|answer| answer.len() <= MAX_REPLY_BYTES)?;
                (Slot::Answered(answer), 3 + length)
            }
            NOT_KEPT => (Slot::NotKept, 1),
            CLOSED => (Slot::Closed, 1),
            _ => return None,
        })
    }
}

/// The slots of a session, in the order of their numbers.
#[derive(Clone, Debug, Default)]
pub struct Slots {
    /// The encoded slots. Forgotten ones may come before them.
    bytes: Vec<u8>,
    /// Offset of the first slot.
    first: usize,
    /// Offset of the last slot, the one that is usually needed.
    last: usize,
    count: u8,
}

impl Slots {
    /// Decodes `count` slots. Returns them and the remaining bytes, or `None` if the bytes are not
    /// slots.
    pub fn read(bytes: &[u8], count: u8) -> Option<(Slots, &[u8])> {
        let (mut last, mut end) = (0, 0);
        for _ in 0..count {
            last = end;
            end += Slot::read(&bytes[end..])?.1;
        }
        let (own, rest) = bytes.split_at(end);
        Some((Slots { bytes: own.to_vec(), first: 0, last, count }, rest))
    }

    /// Returns the encoded slots.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes[self.first..]
    }

    /// Returns the number of slots.
    pub fn len(&self) -> u8 {
        self.count
    }

    /// Iterates over the slots.
    pub fn iter(&self) -> impl Iterator<Item = Slot<'_>> {
        let mut rest = self.bytes();
        std::iter::from_fn(move || {
            let (slot, length) = Slot::read(rest)?;
            rest = &rest[length..];
            Some(slot)
        })
    }

    /// Returns the slot at this index.
    pub fn get(&self, place: usize) -> Slot<'_> {
        Slot::read(&self.bytes[self.offset_of(place)..]).expect("as it was written").0
    }

    /// Adds an unseen slot at the end.
    pub fn push_unseen(&mut self) {
        self.reserve(1);
        self.last = self.bytes.len();
        self.bytes.push(UNSEEN);
        self.count += 1;
    }

    /// Forgets the first slot, which must exist; the caller adds another at once. Returns the size
    /// of its reply, as it counts towards the limit.
    pub fn forget_first(&mut self) -> usize {
        let (slot, length) = Slot::read(self.bytes()).expect("there is one");
        let forgotten = slot.long_bytes();
        self.first += length;
        self.count -= 1;
        if self.first >= MAX_STALE_PREFIX_BYTES {
            self.bytes.drain(..self.first);
            self.first = 0;
        }
        forgotten
    }

    /// Fills the slot at this index, which must be unseen.
    pub fn fill(&mut self, place: usize, slot: Slot<'_>) {
        let begin = self.offset_of(place);
        assert_eq!(self.bytes[begin], UNSEEN, "a number is seen once");
        match slot {
            Slot::Unseen => {}
            Slot::NotKept => self.bytes[begin] = NOT_KEPT,
            Slot::Closed => self.bytes[begin] = CLOSED,
            Slot::Answered(answer) => {
                let length = u16::try_from(answer.len()).expect("it is kept").to_le_bytes();
                self.reserve(2 + answer.len());
                self.bytes[begin] = ANSWERED;
                self.bytes.extend_from_slice(&length);
                self.bytes.extend_from_slice(answer);
                self.bytes[begin + 1..].rotate_right(2 + answer.len()); // no effect for the last
                if begin < self.last {
                    self.last += 2 + answer.len();
                }
            }
        }
    }

    /// Returns the offset of the slot at this index.
    fn offset_of(&self, place: usize) -> usize {
        assert!(place < usize::from(self.count), "within the window");
        if place + 1 == usize::from(self.count) {
            return self.last;
        }
        let mut begin = self.first;
        for _ in 0..place {
            begin += Slot::read(&self.bytes[begin..]).expect("as it was written").1;
        }
        begin
    }

    /// Reserves memory for more bytes, without doubling the capacity.
    fn reserve(&mut self, more: usize) {
        if self.bytes.capacity() - self.bytes.len() < more {
            self.bytes.reserve_exact(more.next_multiple_of(GROWTH_STEP));
        }
    }
}
