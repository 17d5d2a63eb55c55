//! Commands on the expiry of hash fields, and the other commands that list fields after the
//! `FIELDS` keyword.

use std::collections::BTreeSet;

use messages::Level;

use crate::commands::collection_helpers::put_each;
use crate::commands::expiry::{Conditions, TimeFormat, invalid_time};
use crate::commands::hashes;
use crate::commands::row::Price::PerArgument;
use crate::commands::row::{Call, Row, TENTH, row};
use crate::keyspace::field_expiry::FIELD_DEADLINE_WORK;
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
use crate::types::expiring_hash::{DEADLINE_OVERHEAD, FIRST_DEADLINE_OVERHEAD};

#[rustfmt::skip]
pub const COMMANDS: &[Row] = &[
    row("hexpire", -6, TENTH, &[HASH, FAST], key(UPDATES), PerArgument,
        "h 100000 fields 2 N N | h N nx fields 1 N")
        .writes(|store, call| expire(store, call, TimeFormat::SECONDS)),
    row("hpexpire", -6, TENTH, &[HASH, FAST], key(UPDATES), PerArgument, "h N fields 2 N N")
        .writes(|store, call| expire(store, call, TimeFormat::MILLISECONDS)),
    row("hexpireat", -6, TENTH, &[HASH, FAST], key(UPDATES), PerArgument,
        "h T lt fields 2 N N | h N fields 1 N")
        .writes(|store, call| expire(store, call, TimeFormat::UNIX_SECONDS)),
    row("hpexpireat", -6, TENTH, &[HASH, FAST], key(UPDATES), PerArgument, "h M fields 1 N")
        .writes(|store, call| expire(store, call, TimeFormat::UNIX_MILLISECONDS)),
    row("hpersist", -5, TENTH, &[HASH, FAST], key(UPDATES), PerArgument, "h fields 2 N N")
        .writes(hpersist),
    row("hgetex", -5, TENTH, &[HASH, FAST], key(CHANGES), PerArgument,
        "h px N fields 2 N N | h persist fields 1 N")
        .writes(hgetex),
    row("hgetdel", -5, TENTH, &[HASH, FAST], key(TAKES), PerArgument, "h fields 2 N N")
        .writes(hgetdel),
    row("hsetex", -6, TENTH, &[HASH, FAST], key(UPDATES), PerArgument,
        "h px N fields 2 N N N N | h fnx exat T fields 1 N N | h fxx keepttl fields 1 N N")
        .event_name("hset").grows(hsetex),
    row("httl", -5, TENTH, &[HASH, FAST], key(READS), PerArgument, "h fields 2 N N")
        .reads(|view, call| reply_with_deadline(view, call, |moment| to_seconds_rounded_up(moment.millis_left(view.now)))),
    row("hpttl", -5, TENTH, &[HASH, FAST], key(READS), PerArgument, "h fields 2 N N")
        .reads(|view, call| reply_with_deadline(view, call, |moment| moment.millis_left(view.now))),
    row("hexpiretime", -5, TENTH, &[HASH, FAST], key(READS), PerArgument, "h fields 2 N N")
        .reads(|view, call| reply_with_deadline(view, call, |moment| to_seconds_rounded_up(moment.on_wall(view.now)))),
    row("hpexpiretime", -5, TENTH, &[HASH, FAST], key(READS), PerArgument, "h fields 2 N N")
        .reads(|view, call| reply_with_deadline(view, call, |moment| moment.on_wall(view.now))),
];

// The per-field reply codes.
const NO_FIELD: i64 = -2;
const NO_DEADLINE: i64 = -1;
const UNCHANGED: i64 = 0;
const CHANGED: i64 = 1;
const REMOVED: i64 = 2;

const TOO_FEW_ARGUMENTS: &str = "ERR wrong number of arguments";

/// The change that a command makes to each selected field.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FieldChange {
    Endless,
    Until(Deadline),
    Removed,
}

impl FieldChange {
    fn at(moment: Moment, now: Clock) -> FieldChange {
        Deadline::at(moment)
            .filter(|_| !moment.is_past(now))
            .map_or(FieldChange::Removed, FieldChange::Until)
    }

    /// Returns the state of a field with this value after the change.
    fn apply_to(self, value: &[u8]) -> Field<'_> {
        match self {
            FieldChange::Endless => Some((value, None)),
            FieldChange::Until(deadline) => Some((value, Some(deadline))),
            FieldChange::Removed => None,
        }
    }
}

/// The value and the deadline of a field, if it is there.
type Field<'a> = Option<(&'a [u8], Option<Deadline>)>;

fn parse_moment(form: TimeFormat, number: &[u8], store: &Store, name: &str) -> Result<Moment> {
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

fn to_seconds_rounded_up(millis: i64) -> i64 {
    millis.saturating_add(999) / 1000
}

/// Parses `FIELDS`, their number and the fields, for a command without options.
fn parse_fields<'a>(store: &Store, call: &Call<'a>) -> Result<Arguments<'a>> {
    let mut rest = call.arguments.clone();
    if !rest.shift().eq_ignore_ascii_case(b"FIELDS") && !store.is_lenient() {
        return Err("ERR Mandatory argument FIELDS is missing or not at the right position".into());
    }
    if at_least(1, rest.shift(), "ERR Number of fields must be a positive integer")? != rest.len() {
        return Err("ERR The `numfields` parameter must match the number of arguments".into());
    }
    Ok(rest)
}

/// The syntax of the `FIELDS` clause in a command that has options. Redis reports different errors
/// for each command.
struct FieldsSyntax {
    /// Number of arguments for each field.
    words: usize,
    invalid_count_error: &'static str,
    /// The error for `FIELDS` as the last or second-to-last argument, if the command has a specific
    /// one.
    missing_fields_error: Option<&'static str>,
}

const HEXPIRE_SYNTAX: FieldsSyntax = FieldsSyntax {
    words: 1,
    invalid_count_error: "ERR Parameter `numFields` should be greater than 0",
    missing_fields_error: Some("ERR FIELDS requires at least numfields and one field argument"),
};
const HGETEX_SYNTAX: FieldsSyntax = FieldsSyntax {
    words: 1,
    invalid_count_error: "ERR invalid number of fields",
    missing_fields_error: None,
};
const HSETEX_SYNTAX: FieldsSyntax = FieldsSyntax { words: 2, ..HGETEX_SYNTAX };

impl FieldsSyntax {
    /// Parses the arguments and returns the fields. Calls `option` with each other argument in
    /// upper case, and fails if it returns false.
    fn parse<'a>(
        &self,
        call: &mut Call<'a>,
        mut option: impl FnMut(&[u8], &mut Arguments<'a>) -> Result<bool>,
    ) -> Result<Arguments<'a>> {
        let (rest, mut fields) = (&mut call.arguments, None);
        while let Some(word) = rest.next() {
            match (&word.to_ascii_uppercase()[..], rest.len(), self.missing_fields_error) {
                (b"FIELDS", ..) if fields.is_some() => {
                    return Err("ERR FIELDS keyword specified multiple times".into());
                }
                (b"FIELDS", 0 | 1, Some(error)) => return Err(error.into()),
                (b"FIELDS", 0, None) => return Err(Error::wrong_arity(call.row.name)),
                (b"FIELDS", ..) => {
                    let count = at_least(1, rest.shift(), self.invalid_count_error)?;
                    i32::try_from(count).or(Err(self.invalid_count_error))?;
                    fields = Some(rest.first(count * self.words));
                    rest.nth(count * self.words - 1).ok_or(TOO_FEW_ARGUMENTS)?;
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

/// Parses the expiry option of `HGETEX` or `HSETEX`.
struct TimeOption {
    /// The name of the command.
    command: &'static str,
    /// The name of the option that takes no number.
    flag_name: &'static str,
    /// The parsed option: `None` if there was none, and `Some(None)` if it was `flag_name`.
    given: Option<Option<FieldChange>>,
}

impl TimeOption {
    /// Consumes the expiry option that starts with `name`. Returns false if `name` is not such an
    /// option.
    fn take(&mut self, store: &Store, name: &[u8], rest: &mut Arguments) -> Result<bool> {
        let (form, flag_name) = (TimeFormat::named(name), self.flag_name);
        if form.is_none() && name != flag_name.as_bytes() {
            return Ok(false);
        }
        if self.given.is_some() && !store.is_lenient() {
            let names = format!("EX, PX, EXAT, PXAT or {flag_name}");
            return Err(format!("ERR Only one of {names} arguments can be specified").into());
        }
        let at = |form| {
            let number = rest.next().ok_or("ERR missing expire time")?;
            parse_moment(form, number, store, self.command)
                .map(|it| FieldChange::at(it, store.state.now))
        };
        self.given = Some(form.map(at).transpose()?);
        Ok(true)
    }
}

/// Fails if there is not enough memory to give these fields deadlines.
fn check_room_for_deadlines<'a>(store: &Store, fields: impl Iterator<Item = &'a [u8]>) -> Result {
    let bytes: usize = fields.map(|field| DEADLINE_OVERHEAD + 2 * field.len()).sum();
    store.check_room(FIRST_DEADLINE_OVERHEAD + bytes)
}

/// Calls `visit` to append the reply for each field, and then applies `change` to the fields for
/// which it returned true. A field may be listed twice. Nothing changes if the reply would be too
/// long.
fn change_each(
    store: &mut Store,
    (key, fields): (&[u8], Arguments),
    change: FieldChange,
    reply: &mut Vec<u8>,
    mut visit: impl FnMut(&mut Vec<u8>, Field) -> bool,
) -> Result {
    let (view, mut changed) = (store.view(), BTreeSet::new());
    let hash = view.live_elements(key, Hash)?;
    view.try_spend(fields.len() * FIELD_DEADLINE_WORK)?;
    reply::array(reply, fields.len());
    put_each(view, reply, fields, |reply, name| {
        let field = hash.field(name);
        let after = field.and_then(|(value, _)| change.apply_to(value));
        if visit(reply, if changed.contains(name) { after } else { field }) {
            changed.insert(name);
        }
    })?;
    if changed.is_empty() {
        return Ok(());
    }
    if let FieldChange::Until(_) = change {
        check_room_for_deadlines(store, changed.iter().copied())?;
    }
    store.set_event_name(match change {
        FieldChange::Endless => "hpersist",
        FieldChange::Until(_) => "hexpire",
        FieldChange::Removed => "hdel",
    });
    store.edit_fields(key, |hash| {
        changed.iter().for_each(|field| match change {
            FieldChange::Endless => hash.set_deadline(field, None),
            FieldChange::Until(deadline) => hash.set_deadline(field, Some(deadline)),
            FieldChange::Removed => hash.delete(field),
        });
    });
    store.replicate_fields(key, changed.iter().copied());
    Ok(())
}

/// Consumes the key and checks that it holds a hash, which Redis does before it parses the other
/// arguments.
fn take_hash_key<'a>(view: View, call: &mut Call<'a>) -> Result<&'a [u8]> {
    let key = call.shift();
    view.live_elements(key, Hash).map(|_| key)
}

/// Handles `HEXPIRE`, `HPEXPIRE`, `HEXPIREAT` and `HPEXPIREAT`.
fn expire(store: &mut Store, call: &mut Call, form: TimeFormat) -> Result {
    let (key, now) = (take_hash_key(store.view(), call)?, store.state.now);
    let moment = parse_moment(form, call.shift(), store, call.row.name)?;
    let mut conditions = Conditions::default();
    let fields = HEXPIRE_SYNTAX.parse(call, |name, _| Ok(conditions.take(name)))?;
    if conditions.count() > 1 && !store.is_lenient() {
        return Err("ERR Multiple condition flags specified".into());
    }
    let change = FieldChange::at(moment, now);
    change_each(store, (key, fields), change, call.reply, |reply, field| {
        let outcome = match field {
            None => NO_FIELD,
            Some((_, old)) if !conditions.are_met(old, moment, now) => UNCHANGED,
            Some(_) if change == FieldChange::Removed => REMOVED,
            Some(_) => CHANGED,
        };
        reply::integer(reply, outcome);
        outcome >= CHANGED
    })
}

fn hpersist(store: &mut Store, call: &mut Call) -> Result {
    let named = (take_hash_key(store.view(), call)?, parse_fields(store, call)?);
    change_each(store, named, FieldChange::Endless, call.reply, |reply, field| {
        let outcome = field.map_or(NO_FIELD, |(_, old)| old.map_or(NO_DEADLINE, |_| CHANGED));
        reply::integer(reply, outcome);
        outcome == CHANGED
    })
}

fn hgetdel(store: &mut Store, call: &mut Call) -> Result {
    let named = (take_hash_key(store.view(), call)?, parse_fields(store, call)?);
    change_each(store, named, FieldChange::Removed, call.reply, |reply, field| {
        reply::optional_bulk(reply, field.map(|(value, _)| value));
        field.is_some()
    })
}

fn hgetex(store: &mut Store, call: &mut Call) -> Result {
    let key = take_hash_key(store.view(), call)?;
    let mut time = TimeOption { command: "hgetex", flag_name: "PERSIST", given: None };
    let fields = HGETEX_SYNTAX.parse(call, |name, rest| time.take(store, name, rest))?;
    let change = time.given.flatten().unwrap_or(FieldChange::Endless);
    change_each(store, (key, fields), change, call.reply, |reply, field| {
        reply::optional_bulk(reply, field.map(|(value, _)| value));
        let changes = |(_, old): (_, Option<_>)| old.is_some() || change != FieldChange::Endless;
        time.given.is_some() && field.is_some_and(changes)
    })
}

fn hsetex(store: &mut Store, call: &mut Call) -> Result {
    let (key, mut must_exist) = (call.shift(), None);
    let mut time = TimeOption { command: "hsetex", flag_name: "KEEPTTL", given: None };
    let pairs = HSETEX_SYNTAX.parse(call, |name, rest| match name {
        b"FNX" | b"FXX" if must_exist.replace(name == b"FXX").is_some() => {
            Err("ERR Only one of FXX or FNX arguments can be specified".into())
        }
        b"FNX" | b"FXX" => Ok(true),
        _ => time.take(store, name, rest),
    })?;
    let (hash, names) = (store.view().live_elements(key, Hash)?, pairs.clone().step_by(2));
    let sets =
        must_exist.is_none_or(|must| names.clone().all(|it| hash.value(it).is_some() == must));
    reply::boolean(call.reply, sets);
    let mut words = pairs.clone();
    let fields =
        std::iter::from_fn(|| Some(Element { member: words.next()?, value: words.next()? }));
    let lifetime = match time.given {
        _ if !sets => return Ok(()),
        None | Some(Some(FieldChange::Endless)) => Lifetime::Persistent,
        Some(None) => Lifetime::Keep,
        Some(Some(FieldChange::Until(deadline))) => {
            store
                .check_room(pairs.byte_len())
                .and(check_room_for_deadlines(store, names.clone()))?;
            Lifetime::Until(deadline)
        }
        Some(Some(FieldChange::Removed)) => {
            if store.state.level >= Level::FOURTEENTH {
                // As in Redis, subscribers are notified that the fields were set before they are
                // notified of the removal.
                hashes::set(store, key, fields, Lifetime::Persistent)?;
            }
            store.set_event_name("hdel");
            hashes::delete(store, key, names.clone())?;
            store.replicate_fields(key, names);
            return Ok(());
        }
    };
    hashes::set(store, key, fields, lifetime)?;
    store.replicate_fields(key, names);
    if let Lifetime::Until(_) = lifetime {
        store.notify("hexpire", key);
    }
    Ok(())
}

/// Replies with the number that `show` returns for each field's deadline.
fn reply_with_deadline(view: View, call: &mut Call, show: impl Fn(Moment) -> i64) -> Result {
    let (hash, fields) = (view.live_elements(call.shift(), Hash)?, parse_fields(view.store, call)?);
    reply::array(call.reply, fields.len());
    let number = |(_, it): (_, Option<Deadline>)| it.map_or(NO_DEADLINE, |it| show(it.moment()));
    let numbers = fields.map(|field| hash.field(field).map_or(NO_FIELD, number));
    put_each(view, call.reply, numbers, reply::integer)
}
