//! Where the keys of a request are.

use crate::protocol::arguments::Arguments;
use crate::protocol::reply;

/// The arguments after a command's name that are keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keys {
    /// No argument is a key.
    None,
    /// The first argument.
    First,
    /// The first two arguments.
    Two,
    /// All arguments but the first.
    Rest,
    /// All arguments.
    All,
    /// All but the last, which is a timeout.
    AllButLast,
    /// Every other argument, starting with the first. Each key is followed by its value.
    Pairs,
    /// The first argument is a count, followed by that many pairs of a key and a value.
    CountedPairs,
    /// The first half of the arguments after `STREAMS`.
    Streams,
    /// None, but the command acts on all keys of the store.
    Unnamed,
    /// The second argument is a count, followed by that many keys. A script may also access any
    /// other key.
    Declared,
    /// The first argument is a count, followed by that many keys.
    Counted,
    /// The first argument is a key. The second is a count, followed by that many more keys.
    FirstAndCounted,
    /// The first argument, and the one after `STORE`. Patterns may also refer to any other key.
    Sort,
    /// The first argument, and the one after `STORE` or `STOREDIST`.
    Radius,
}

impl Keys {
    /// Returns the keys among the arguments after the name; `None` if the command acts on keys that
    /// it does not name.
    pub fn of(self, arguments: Arguments<'_>) -> Option<impl Iterator<Item = &[u8]>> {
        (!matches!(self, Keys::Unnamed | Keys::Declared | Keys::Sort))
            .then(|| self.named(arguments))
    }

    /// Returns the keys among the arguments after the name, whether or not the command acts on
    /// others.
    pub fn named(self, arguments: Arguments<'_>) -> impl Iterator<Item = &[u8]> {
        let arguments = self.within(arguments);
        let counted = |at: usize| {
            let count = arguments.clone().nth(at).and_then(reply::parse_decimal);
            let count =
                count.filter(|count| (0..arguments.len() as i64 - at as i64).contains(count));
            (at + 1, count.unwrap_or(0) as usize, 1)
        };
        let stored = |options| {
            store_target_index(arguments.clone(), options).map_or((0, 0, 1), |at| (at, 1, 1))
        };
        let (skipped, count, step) = match self {
            Keys::None | Keys::Unnamed => (0, 0, 1),
            Keys::First => (0, 1, 1),
            Keys::Two => (0, 2, 1),
            Keys::Rest => (1, arguments.len(), 1),
            Keys::All | Keys::AllButLast | Keys::Streams => (0, arguments.len(), 1),
            Keys::Pairs | Keys::CountedPairs => (0, arguments.len(), 2),
            Keys::Counted => counted(0),
            Keys::Declared | Keys::FirstAndCounted => counted(1),
            Keys::Sort => stored(1),
            Keys::Radius => stored(4),
        };
        let has_first = matches!(self, Keys::FirstAndCounted | Keys::Sort | Keys::Radius);
        arguments
            .clone()
            .take(has_first.into())
            .chain(arguments.skip(skipped).take(count).step_by(step))
    }

    /// Narrows the arguments after the name to the list of keys, where options, a count or a
    /// timeout surround it. For other kinds of keys, returns all arguments.
    #[inline]
    pub(crate) fn within(self, mut arguments: Arguments<'_>) -> Arguments<'_> {
        match self {
            Keys::AllButLast => arguments.first(arguments.len().saturating_sub(1)),
            Keys::CountedPairs => {
                let count = reply::parse_decimal(arguments.shift());
                let count = count.filter(|count| (0..=arguments.len() as i64 / 2).contains(count));
                arguments.first(2 * count.unwrap_or(0) as usize)
            }
            Keys::Streams => {
                while let Some(option) = arguments.next() {
                    match &option.to_ascii_uppercase()[..] {
                        b"STREAMS" => break,
                        b"BLOCK" | b"COUNT" => _ = arguments.next(),
                        b"GROUP" => _ = arguments.nth(1),
                        _ => {}
                    }
                }
                arguments.first(arguments.len() / 2)
            }
            _ => arguments,
        }
    }
}

/// Returns the index of the key in which the result is stored. The options begin at the index
/// `first`.
fn store_target_index(arguments: Arguments, first: usize) -> Option<usize> {
    let (mut options, mut target) = (arguments.enumerate().skip(first), None);
    while let Some((_, option)) = options.next() {
        match &option.to_ascii_uppercase()[..] {
            b"STORE" | b"STOREDIST" => target = options.next().or(target),
            b"BY" | b"GET" => _ = options.next(),
            _ => {}
        }
    }
    target.map(|(at, _)| at)
}
