//! A row in a table of commands. Each file of handlers has such a table, `COMMANDS`.

use messages::Level;

use super::arguments::Arguments;
use super::categories::{self, Categories};
use super::view::View;
use super::{Store, reply};

/// A command of the store.
#[derive(Clone, Copy, Debug)]
pub struct Command {
    /// The command's name in lower case, as error replies print it.
    pub name: &'static str,
    /// Number of arguments, the name included. A negative number is the minimum.
    pub arity: i32,
    /// The arguments that are keys.
    pub keys: Keys,
    /// The function that executes the command.
    pub action: Action,
    /// The categories that follow neither from the table nor from the action.
    pub marks: Categories,
    /// The level from which on the command exists.
    pub level: Level,
    /// Names of the subcommands that `action` executes itself, in lower case.
    pub subcommands: &'static [&'static str],
    /// Subcommands with rows of their own, named `command|subcommand`, from [`Level::EIGHTH`] on.
    pub rows: &'static [Command],
}

/// A function that executes a command. It gets the arguments after the name, may rely on the arity,
/// and appends exactly one reply.
#[derive(Clone, Copy, Debug)]
pub enum Action {
    /// Changes the store, so the command enters the log.
    Write(Write),
    /// Only reads the store.
    Read(Read),
}

type Write = fn(&mut Store, &mut Arguments, &mut Vec<u8>);
type Read = fn(View<'_>, &mut Arguments, &mut Vec<u8>);

/// The result of a handler that may fail before it changes anything, with the text of an error.
pub type Handled<T = ()> = Result<T, &'static str>;
/// The same, if the text may depend on the request.
pub type Worded<T = ()> = Result<T, String>;

/// Adapts a handler that returns [`Handled`] to a row, and passes it any further arguments. An error
/// replaces what the handler has appended.
macro_rules! fallible {
    ($handler:expr $(, $more:expr)*) => {
        |store, arguments, reply| {
            let begin = reply.len();
            if let Err(text) = $handler(store, arguments, reply $(, $more)*) {
                reply.truncate(begin);
                $crate::reply::error(reply, text.as_ref());
            }
        }
    };
}
pub(crate) use fallible;

/// Parses an argument that must be an integer.
pub fn integer(argument: &[u8]) -> Handled<i64> {
    reply::parse_decimal(argument).ok_or(reply::NOT_AN_INTEGER)
}

/// Parses an argument that must be an integer of at least `least`.
pub fn at_least(least: u8, argument: &[u8], error: &'static str) -> Handled<usize> {
    let number = reply::parse_decimal(argument).filter(|number| *number >= least.into());
    number.map(|number| number as usize).ok_or(error)
}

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
    /// The first, the third and so on, each with its value behind it.
    Pairs,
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

    /// Returns the keys among the arguments after the name, whether or not the command acts on others.
    pub fn named(self, arguments: Arguments<'_>) -> impl Iterator<Item = &[u8]> {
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
            Keys::All => (0, arguments.len(), 1),
            Keys::Pairs => (0, arguments.len(), 2),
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

const fn row(name: &'static str, arity: i32, keys: Keys, action: Action) -> Command {
    Command {
        name,
        arity,
        keys,
        action,
        marks: categories::NONE,
        level: Level::FIRST,
        subcommands: &[],
        rows: &[],
    }
}

/// A row for a command that changes the store.
pub const fn write(name: &'static str, arity: i32, keys: Keys, handler: Write) -> Command {
    row(name, arity, keys, Action::Write(handler))
}

/// A row for a command that only reads the store.
pub const fn read(name: &'static str, arity: i32, keys: Keys, handler: Read) -> Command {
    row(name, arity, keys, Action::Read(handler))
}

/// A row for a command of which only the subcommands are executed.
pub const fn container(name: &'static str, rows: &'static [Command]) -> Command {
    Command {
        rows,
        ..read(name, -2, Keys::None, |_, _, out| reply::error(out, reply::SYNTAX_ERROR))
    }
}

/// Returns rows of commands that exist from a level on.
pub const fn since<const N: usize>(level: Level, mut rows: [Command; N]) -> [Command; N] {
    let mut row = 0;
    while row < N {
        rows[row].level = level;
        row += 1;
    }
    rows
}

/// Returns whether an arity, in the notation of Redis, allows `count` arguments.
pub fn takes(arity: i32, count: usize) -> bool {
    let least = arity.unsigned_abs() as usize;
    if arity < 0 { count >= least } else { count == least }
}

impl Command {
    /// Returns the row with more categories.
    pub(crate) const fn with(self, marks: Categories) -> Command {
        Command { marks: self.marks.and(marks), ..self }
    }

    /// Returns whether the command takes `count` arguments, its name included.
    pub fn takes(&self, count: usize) -> bool {
        takes(self.arity, count)
    }

    /// Returns whether the command has this subcommand; always true for commands without
    /// subcommands.
    pub fn has_subcommand(&self, name: &[u8]) -> bool {
        let is_it = |known: &&str| name.eq_ignore_ascii_case(known.as_bytes());
        self.subcommands.is_empty() || self.subcommands.iter().any(is_it)
    }

    /// Appends the error for a request with a wrong number of arguments or an unknown subcommand.
    pub fn refuse(&self, mut request: Arguments, reply: &mut Vec<u8>) {
        if self.takes(request.len()) {
            request.next();
            reply::unknown_subcommand(reply, &self.name.to_uppercase(), request.shift());
        } else {
            reply::wrong_arity(reply, self.name);
        }
    }

    /// Returns whether the command changes the store.
    pub fn is_write(&self) -> bool {
        matches!(self.action, Action::Write(_))
    }
}
