//! Commands on the times to live of a hash's fields, and the others that name fields behind
//! `FIELDS`.

use std::collections::BTreeSet;

use messages::Level;

use crate::commands::collection_helpers::put_each;
use crate::commands::expiry::{Conditions, Form, invalid_time};
use crate::commands::hashes;
use crate::commands::row::Price::PerArgument;
use crate::commands::row::{Call, Row, TENTH, row};
use crate::keyspace::field_expiry::OF_FIELD;
use crate::keyspace::store::{Lifetime, Store};
use crate::keyspace::view::View;
use crate::memory::deadline::{Clock, Deadline, Moment};
use crate::memory::element::Element;
use crate::memory::element::Kind::Hash;
use crate::memory::expiring_fields::{LATEST, LATEST_STORED};
use crate::protocol::arguments::Arguments;
use crate::protocol::categories::{FAST, HASH};
use crate::protocol::error::{Error, Result};
use crate::protocol::key_uses::{CHANGES, READS, TAKES, UPDATES, key};
use crate::protocol::numbers::{at_least, integer};
use crate::protocol::reply;
use crate::types::expiring_hash::{OF_DEADLINE, OF_FIRST_DEADLINE};

#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    row("hexpire", -6, TENTH, &[HASH, FAST], key(UPDATES), PerArgument,
        "h 100000 fields 2 N N | h N nx fields 1 N")
        .writes(|store, call| expire(store, call, Form::SECONDS)),
    row("hpexpire", -6, TENTH, &[HASH, FAST], key(UPDATES), PerArgument, "h N fields 2 N N")
        .writes(|store, call| expire(store, call, Form::MILLISECONDS)),
    row("hexpireat", -6, TENTH, &[HASH, FAST], key(UPDATES), PerArgument,
        "h T lt fields 2 N N | h N fields 1 N")
        .writes(|store, call| expire(store, call, Form::UNIX_SECONDS)),
    row("hpexpireat", -6, TENTH, &[HASH, FAST], key(UPDATES), PerArgument, "h M fields 1 N")
        .writes(|store, call| expire(store, call, Form::UNIX_MILLISECONDS)),
    row("hpersist", -5, TENTH, &[HASH, FAST], key(UPDATES), PerArgument, "h fields 2 N N")
        .writes(hpersist),
    row("hgetex", -5, TENTH, &[HASH, FAST], key(CHANGES), PerArgument,
        "h px N fields 2 N N | h persist fields 1 N")
        .writes(hgetex),
    row("hgetdel", -5, TENTH, &[HASH, FAST], key(TAKES), PerArgument, "h fields 2 N N")
        .writes(hgetdel),
    row("hsetex", -6, TENTH, &[HASH, FAST], key(UPDATES), PerArgument,
        "h px N fields 2 N N N N | h fnx exat T fields 1 N N | h fxx keepttl fields 1 N N")
        .tells("hset").grows(hsetex),
    row("httl", -5, TENTH, &[HASH, FAST], key(READS), PerArgument, "h fields 2 N N")
        .reads(|view, call| show(view, call, |moment| rounded_up(moment.left(view.now)))),
    row("hpttl", -5, TENTH, &[HASH, FAST], key(READS), PerArgument, "h fields 2 N N")
        .reads(|view, call| show(view, call, |moment| moment.left(view.now))),
    row("hexpiretime", -5, TENTH, &[HASH, FAST], key(READS), PerArgument, "h fields 2 N N")
        .reads(|view, call| show(view, call, |moment| rounded_up(moment.on_wall(view.now)))),
    row("hpexpiretime", -5, TENTH, &[HASH, FAST], key(READS), PerArgument, "h fields 2 N N")
        .reads(|view, call| show(view, call, |moment| moment.on_wall(view.now))),
];

// What is replied for a field.
const NO_FIELD: i64 = -2;
const NO_DEADLINE: i64 = -1;
const UNCHANGED: i64 = 0;
const CHANGED: i64 = 1;
const REMOVED: i64 = 2;

const TOO_FEW: &str = "ERR wrong number of arguments";

/// What a command does to fields.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    Endless,
    Until(Deadline),
    Removed,
}

impl Fate {
    fn at(moment: Moment, now: Clock) -> Fate {
        Deadline::at(moment).filter(|_| !moment.is_past(now)).map_or(Fate::Removed, Fate::Until)
    }

    /// Returns what becomes of a field with this value.
    fn of(self, value: &[u8]) -> Field<'_> {
        match self {
            Fate::Endless => Some((value, None)),
            Fate::Until(deadline) => Some((value, Some(deadline))),
            Fate::Removed => None,
        }
    }
}

/// The value and the deadline of a field, if it is there.
type Field<'a> = Option<(&'a [u8], Option<Deadline>)>;

fn moment(form: Form, number: &[u8], store: &Store, name: &str) -> Result<Moment> {
    let (number, now) = (integer(number)?, store.state.now);
    match form.moment(number, now) {
        _ if number < 0 => Err("ERR invalid expire time, must be >= 0".into()),
        Some(moment) if moment.on_wall(now) <= LATEST => Ok(moment),
        Some(Moment { millis, scale }) if store.is_lenient() => {
            Ok(Moment { millis: millis.min(LATEST_STORED), scale })
        }
        _ => Err(invalid_time(name)),
    }
}

fn rounded_up(millis: i64) -> i64 {
    millis.saturating_add(999) / 1000
}

/// Parses `FIELDS`, their number and the fields, for a command without options.
fn only_fields<'a>(store: &Store, call: &Call<'a>) -> Result<Arguments<'a>> {
    let mut rest = call.arguments.clone();
    if !rest.shift().eq_ignore_ascii_case(b"FIELDS") && !store.is_lenient() {
        return Err("ERR Mandatory argument FIELDS is missing or not at the right position".into());
    }
    if at_least(1, rest.shift(), "ERR Number of fields must be a positive integer")? != rest.len() {
        return Err("ERR The `numfields` parameter must match the number of arguments".into());
    }
    Ok(rest)
}

/// How a command with options reads what follows `FIELDS`. Redis has other errors for each.
struct Syntax {
    /// Number of arguments for each field.
    words: usize,
    no_number: &'static str,
    /// The error if `FIELDS` is the last word or the last but one, if that has its own.
    too_late: Option<&'static str>,
}

const OF_HEXPIRE: Syntax = Syntax {
    words: 1,
    no_number: "ERR Parameter `numFields` should be greater than 0",
    too_late: Some("ERR FIELDS requires at least numfields and one field argument"),
};
const OF_HGETEX: Syntax =
    Syntax { words: 1, no_number: "ERR invalid number of fields", too_late: None };
const OF_HSETEX: Syntax = Syntax { words: 2, ..OF_HGETEX };

impl Syntax {
    /// Returns the fields. `option` gets each word before and behind them, in upper case, and
    /// returns whether it knows it.
    fn parse<'a>(
        &self,
        call: &mut Call<'a>,
        mut option: impl FnMut(&[u8], &mut Arguments<'a>) -> Result<bool>,
    ) -> Result<Arguments<'a>> {
        let (rest, mut fields) = (&mut call.arguments, None);
        while let Some(word) = rest.next() {
            match (&word.to_ascii_uppercase()[..], rest.len(), self.too_late) {
                (b"FIELDS", ..) if fields.is_some() => {
                    return Err("ERR FIELDS keyword specified multiple times".into());
                }
                (b"FIELDS", 0 | 1, Some(error)) => return Err(error.into()),
                (b"FIELDS", 0, None) => return Err(Error::wrong_arity(call.row.name)),
                (b"FIELDS", ..) => {
                    let count = at_least(1, rest.shift(), self.no_number)?;
                    i32::try_from(count).or(Err(self.no_number))?;
                    fields = Some(rest.first(count * self.words));
                    rest.nth(count * self.words - 1).ok_or(TOO_FEW)?;
                }
                (name, ..) if option(name, rest)? => {}
                _ => {
                    return Err([b"ERR unknown argument: ", reply::quotable(word, 128)]
                        .concat()
                        .into());
                }
            }
        }
        Ok(fields.ok_or("ERR missing FIELDS argument")?)
    }
}

/// The option of `HGETEX` or `HSETEX` that is about time.
struct TimeOption {
    /// The name of the command.
    command: &'static str,
    /// The name of the option that takes no number.
    plain: &'static str,
    /// `Some(None)` after the plain option.
    given: Option<Option<Fate>>,
}

impl TimeOption {
    /// Takes an option, and returns whether `name` begins one.
    fn take(&mut self, store: &Store, name: &[u8], rest: &mut Arguments) -> Result<bool> {
        let (form, plain) = (Form::named(name), self.plain);
        if form.is_none() && name != plain.as_bytes() {
            return Ok(false);
        }
        if self.given.is_some() && !store.is_lenient() {
            let names = format!("EX, PX, EXAT, PXAT or {plain}");
            return Err(format!("ERR Only one of {names} arguments can be specified").into());
        }
        let at = |form| {
            let number = rest.next().ok_or("ERR missing expire time")?;
            moment(form, number, store, self.command).map(|it| Fate::at(it, store.state.now))
        };
        self.given = Some(form.map(at).transpose()?);
        Ok(true)
    }
}

/// Refuses to give these fields deadlines if there is no room for them.
fn check_deadlines<'a>(store: &Store, fields: impl Iterator<Item = &'a [u8]>) -> Result {
    let bytes: usize = fields.map(|field| OF_DEADLINE + 2 * field.len()).sum();
    store.check_room(OF_FIRST_DEADLINE + bytes)
}

/// Replies with what `visit` appends for each field, and then lets those meet their fate for which
/// it has returned true. A field may be named twice. If the reply is too long, all stay.
fn change_each(
    store: &mut Store,
    (key, fields): (&[u8], Arguments),
    fate: Fate,
    reply: &mut Vec<u8>,
    mut visit: impl FnMut(&mut Vec<u8>, Field) -> bool,
) -> Result {
    let (view, mut changed) = (store.view(), BTreeSet::new());
    let hash = view.present(key, Hash)?;
    view.afford(fields.len() * OF_FIELD)?;
    reply::array(reply, fields.len());
    put_each(view, reply, fields, |reply, name| {
        let field = hash.field(name);
        let after = field.and_then(|(value, _)| fate.of(value));
        if visit(reply, if changed.contains(name) { after } else { field }) {
            changed.insert(name);
        }
    })?;
    if changed.is_empty() {
        return Ok(());
    }
    if let Fate::Until(_) = fate {
        check_deadlines(store, changed.iter().copied())?;
    }
    store.name_changes(match fate {
        Fate::Endless => "hpersist",
        Fate::Until(_) => "hexpire",
        Fate::Removed => "hdel",
    });
    store.edit_fields(key, |hash| {
        changed.iter().for_each(|field| match fate {
            Fate::Endless => hash.set_deadline(field, None),
            Fate::Until(deadline) => hash.set_deadline(field, Some(deadline)),
            Fate::Removed => hash.delete(field),
        });
    });
    store.state_fields(key, changed.iter().copied());
    Ok(())
}

/// Takes the key. Redis checks its type before the other arguments.
fn key_of_hash<'a>(view: View, call: &mut Call<'a>) -> Result<&'a [u8]> {
    let key = call.shift();
    view.present(key, Hash).map(|_| key)
}

/// `HEXPIRE` and its relatives.
fn expire(store: &mut Store, call: &mut Call, form: Form) -> Result {
    let (key, now) = (key_of_hash(store.view(), call)?, store.state.now);
    let moment = moment(form, call.shift(), store, call.row.name)?;
    let mut conditions = Conditions::default();
    let fields = OF_HEXPIRE.parse(call, |name, _| Ok(conditions.take(name)))?;
    if conditions.count() > 1 && !store.is_lenient() {
        return Err("ERR Multiple condition flags specified".into());
    }
    let fate = Fate::at(moment, now);
    change_each(store, (key, fields), fate, call.reply, |reply, field| {
        let outcome = match field {
            None => NO_FIELD,
            Some((_, old)) if !conditions.hold(old, moment, now) => UNCHANGED,
            Some(_) if fate == Fate::Removed => REMOVED,
            Some(_) => CHANGED,
        };
        reply::integer(reply, outcome);
        outcome >= CHANGED
    })
}

fn hpersist(store: &mut Store, call: &mut Call) -> Result {
    let named = (key_of_hash(store.view(), call)?, only_fields(store, call)?);
    change_each(store, named, Fate::Endless, call.reply, |reply, field| {
        let outcome = field.map_or(NO_FIELD, |(_, old)| old.map_or(NO_DEADLINE, |_| CHANGED));
        reply::integer(reply, outcome);
        outcome == CHANGED
    })
}

fn hgetdel(store: &mut Store, call: &mut Call) -> Result {
    let named = (key_of_hash(store.view(), call)?, only_fields(store, call)?);
    change_each(store, named, Fate::Removed, call.reply, |reply, field| {
        reply::optional_bulk(reply, field.map(|(value, _)| value));
        field.is_some()
    })
}

fn hgetex(store: &mut Store, call: &mut Call) -> Result {
    let key = key_of_hash(store.view(), call)?;
    let mut time = TimeOption { command: "hgetex", plain: "PERSIST", given: None };
    let fields = OF_HGETEX.parse(call, |name, rest| time.take(store, name, rest))?;
    let fate = time.given.flatten().unwrap_or(Fate::Endless);
    change_each(store, (key, fields), fate, call.reply, |reply, field| {
        reply::optional_bulk(reply, field.map(|(value, _)| value));
        let changes = |(_, old): (_, Option<_>)| old.is_some() || fate != Fate::Endless;
        time.given.is_some() && field.is_some_and(changes)
    })
}

fn hsetex(store: &mut Store, call: &mut Call) -> Result {
    let (key, mut must_exist) = (call.shift(), None);
    let mut time = TimeOption { command: "hsetex", plain: "KEEPTTL", given: None };
    let pairs = OF_HSETEX.parse(call, |name, rest| match name {
        b"FNX" | b"FXX" if must_exist.replace(name == b"FXX").is_some() => {
            Err("ERR Only one of FXX or FNX arguments can be specified".into())
        }
        b"FNX" | b"FXX" => Ok(true),
        _ => time.take(store, name, rest),
    })?;
    let (hash, names) = (store.view().present(key, Hash)?, pairs.clone().step_by(2));
    let sets =
        must_exist.is_none_or(|must| names.clone().all(|it| hash.value(it).is_some() == must));
    reply::boolean(call.reply, sets);
    let mut words = pairs.clone();
    let fields =
        std::iter::from_fn(|| Some(Element { member: words.next()?, value: words.next()? }));
    let lifetime = match time.given {
        _ if !sets => return Ok(()),
        None | Some(Some(Fate::Endless)) => Lifetime::Endless,
        Some(None) => Lifetime::AsBefore,
        Some(Some(Fate::Until(deadline))) => {
            store.check_room(pairs.length()).and(check_deadlines(store, names.clone()))?;
            Lifetime::Until(deadline)
        }
        Some(Some(Fate::Removed)) => {
            if store.state.level >= Level::FOURTEENTH {
                // As in Redis, subscribers hear of the fields before their removal.
                hashes::set(store, key, fields, Lifetime::Endless)?;
            }
            store.name_changes("hdel");
            hashes::delete(store, key, names.clone())?;
            store.state_fields(key, names);
            return Ok(());
        }
    };
    hashes::set(store, key, fields, lifetime)?;
    store.state_fields(key, names);
    if let Lifetime::Until(_) = lifetime {
        store.notify("hexpire", key);
    }
    Ok(())
}

/// Replies with the number that `show` returns for each field's deadline.
fn show(view: View, call: &mut Call, show: impl Fn(Moment) -> i64) -> Result {
    let (hash, fields) = (view.present(call.shift(), Hash)?, only_fields(view.store, call)?);
    reply::array(call.reply, fields.len());
    let number = |(_, it): (_, Option<Deadline>)| it.map_or(NO_DEADLINE, |it| show(it.moment()));
    let numbers = fields.map(|field| hash.field(field).map_or(NO_FIELD, number));
    put_each(view, call.reply, numbers, reply::integer)
}
