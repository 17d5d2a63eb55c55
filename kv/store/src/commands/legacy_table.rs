//! The commands up to level 9 as version 0.1.0 shows them to users of the crate. [`Command`] can
//! get no further field, so it is a frozen copy of a [`Row`]. The store itself must never use it.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use messages::Level;

use crate::commands::row::{self, Call, Handler, Row};
use crate::commands::table;
use crate::keyspace::store::Store;
use crate::keyspace::view::View;
use crate::protocol::arguments::Arguments;
use crate::protocol::categories::Categories;
use crate::protocol::keys::Keys;
use crate::protocol::reply;
use crate::users::checks::Attempt;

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
    /// The categories that do not follow from the action.
    pub marks: Categories,
    /// The level from which on the command exists.
    pub level: Level,
    /// Names of the subcommands that `action` executes itself, in lower case.
    pub subcommands: &'static [&'static str],
    /// Subcommands with rows of their own, named `command|subcommand`, from level 9 on.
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

/// The reason why a request cannot be executed.
#[derive(Clone, Copy, Debug)]
pub enum Invalid {
    /// The store has no such command.
    Unknown,
    /// The number of arguments is wrong for this command, or it has no such subcommand.
    For(&'static Command),
}

fn is_released(row: &&Row) -> bool {
    row.level <= Level::NINTH
}

/// The commands, each followed by its subcommands.
fn rows() -> impl Iterator<Item = &'static Row> {
    table::all().flat_map(|row| std::iter::once(row).chain(row.subcommands)).filter(is_released)
}

/// Executes one of [`rows`]. An [`Action`] is a bare function, so each row needs one of its own.
fn execute(
    number: usize,
    arguments: &mut Arguments,
    reply: &mut Vec<u8>,
    run: impl FnOnce(&mut Call),
) {
    let row = rows().nth(number).expect("an action of a row");
    let mut call = Call { row, arguments: arguments.clone(), reply, find: table::find };
    run(&mut call);
    let (left, length) = (call.arguments.len(), call.arguments.length());
    *arguments = arguments.clone().behind(arguments.len() - left, length);
}

fn action<const HIGH: usize, const LOW: usize>(handler: Handler) -> Action {
    match handler {
        Handler::Write(_) => Action::Write(|store, arguments, reply| {
            execute(16 * HIGH + LOW, arguments, reply, |call| call.apply(store));
        }),
        Handler::Read(_) => Action::Read(|view, arguments, reply| {
            execute(16 * HIGH + LOW, arguments, reply, |call| call.query(view));
        }),
    }
}

type ActionOf = fn(Handler) -> Action;

macro_rules! actions {
    ($($number:literal)*) => {{
        const fn sixteen<const HIGH: usize>() -> [ActionOf; 16] {
            [$(action::<HIGH, $number>),*]
        }
        [$(sixteen::<$number>()),*]
    }};
}

static ACTIONS: [[ActionOf; 16]; 16] = actions!(0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15);

fn frozen(row: &Row) -> Command {
    let row = row.at(Level::NINTH);
    let number = rows().position(|other| other.name == row.name).expect("one of the rows");
    Command {
        name: row.name,
        arity: row.arity,
        keys: row.keys.places,
        action: ACTIONS.as_flattened()[number](row.handler),
        marks: row.stated,
        level: row.level,
        subcommands: if row.name == "function" { &["flush"] } else { &[] },
        rows: Vec::from_iter(row.subcommands.iter().filter(is_released).map(frozen)).leak(),
    }
}

/// All commands up to level 9.
pub fn all() -> &'static [Command] {
    static ALL: LazyLock<Vec<Command>> =
        LazyLock::new(|| table::all().filter(is_released).map(frozen).collect());
    &ALL
}

/// Finds one of [`all`] commands by its name, in any case.
pub fn find(name: &[u8]) -> Option<&'static Command> {
    all().iter().find(|command| name.eq_ignore_ascii_case(command.name.as_bytes()))
}

/// Returns the command or subcommand that executes a request at a level, and its arguments.
///
/// # Errors
/// If there is none.
pub fn resolve(
    request: Arguments<'_>,
    level: Level,
) -> Result<(&'static Command, Arguments<'_>), Invalid> {
    let command = |row: &Row| {
        let mut all = all().iter().flat_map(|each| std::iter::once(each).chain(each.rows));
        all.find(|command| command.name == row.name).ok_or(Invalid::Unknown)
    };
    match table::resolve(request, level) {
        Ok((row, arguments)) => Ok((command(row)?, arguments)),
        Err(row::Invalid::For(row)) => Err(Invalid::For(command(row)?)),
        Err(row::Invalid::Unknown) => Err(Invalid::Unknown),
    }
}

/// Returns all categories of a command or subcommand.
pub fn categories(command: &Command) -> Categories {
    row::completed(command.marks, command.name, command.is_write())
}

/// Returns false if both requests name keys, and none of them the same.
pub fn may_share_keys(one: &[u8], other: &[u8]) -> bool {
    let keys = |request| table::keys_of(request).map(BTreeSet::from_iter);
    let named = |request| keys(request).filter(|keys| !keys.is_empty());
    named(one).zip(named(other)).is_none_or(|(one, other)| !one.is_disjoint(&other))
}

impl Command {
    /// Returns whether the command takes `count` arguments, its name included.
    pub fn takes(&self, count: usize) -> bool {
        row::takes(self.arity, count)
    }

    /// Returns whether the command has this subcommand; always true for commands without
    /// subcommands.
    pub fn has_subcommand(&self, name: &[u8]) -> bool {
        let is_it = |known: &&str| name.eq_ignore_ascii_case(known.as_bytes());
        self.subcommands.is_empty() || self.subcommands.iter().any(is_it)
    }

    /// Appends the error for a request with a wrong number of arguments or an unknown subcommand.
    pub fn refuse(&self, request: Arguments, reply: &mut Vec<u8>) {
        row::refuse(self.name, self.arity, request, reply);
    }

    /// Returns whether the command changes the store.
    pub fn is_write(&self) -> bool {
        matches!(self.action, Action::Write(_))
    }

    /// Returns whether the command changes users.
    pub fn changes_users(&self) -> bool {
        self.name.starts_with("acl|")
    }
}

impl Invalid {
    /// Appends the error for the request.
    pub fn put(self, request: Arguments, reply: &mut Vec<u8>) {
        match self {
            Invalid::Unknown => reply::unknown_command(reply, request),
            Invalid::For(command) => command.refuse(request, reply),
        }
    }
}

impl<'a> Attempt<'a> {
    /// Describes a command of the store with the arguments after its name.
    pub fn of(command: &Command, arguments: Arguments<'a>) -> Attempt<'a> {
        let (categories, writes) = (categories(command), command.is_write());
        Attempt { name: command.name, categories, keys: command.keys, writes, arguments }
    }
}
