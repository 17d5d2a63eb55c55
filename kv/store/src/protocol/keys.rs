//! Where the keys of a request are.

use crate::protocol::arguments::Arguments;
use crate::protocol::reply;

/// The arguments after a command's name that are keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keys {
    /// None.
    None,
    /// The first.
    First,
    /// The first two.
    Two,
    /// All but the first.
    Rest,
    /// All.
    All,
    /// All but the last, which is a timeout.
    AllButLast,
    /// The first, the third and so on, each with its value behind it.
    Pairs,
    /// As many pairs of a key and its value as the first says, behind that.
    CountedPairs,
    /// The first half of those behind `STREAMS`.
    Streams,
    /// None, but the command acts on all keys of the store.
    Unnamed,
    /// As many behind the second as that says; but a script may act on any other key, too.
    Declared,
    /// As many behind the first as that says.
    Counted,
    /// The first, and as many behind the second as that says.
    FirstAndCounted,
    /// The first, and the one behind `STORE`; but patterns may name any other key, too.
    Sort,
    /// The first, and the one behind `STORE` or `STOREDIST`.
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
            place_of_target(arguments.clone(), options).map_or((0, 0, 1), |at| (at, 1, 1))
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

/// Returns the place of the key in which a result is stored, if options begin at `first`.
fn place_of_target(arguments: Arguments, first: usize) -> Option<usize> {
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
