//! Commands on key expiry. They only use the time recorded in the log, so that all nodes agree.

use messages::Level;

use crate::commands::row::Price::Free;
use crate::commands::row::{Call, FIRST, Row, row};
use crate::keyspace::pair::Pair;
use crate::keyspace::store::{Lifetime, Store};
use crate::keyspace::view::View;
use crate::memory::deadline::{Clock, Deadline, Moment, TimeBase};
use crate::protocol::arguments::Arguments;
use crate::protocol::categories::{FAST, KEYSPACE, STRING};
use crate::protocol::error::{Error, Result};
use crate::protocol::key_uses::{CHANGES, READS, UPDATES, key};
use crate::protocol::numbers::integer;
use crate::protocol::reply::{self, SYNTAX_ERROR};

#[rustfmt::skip]
pub const COMMANDS: &[Row] = &[
    row("expire", -3, FIRST, &[KEYSPACE, FAST], key(UPDATES), Free, "K 100000 | K N nx")
        .writes(|store, call| expire(store, call, TimeFormat::SECONDS)),
    row("pexpire", -3, FIRST, &[KEYSPACE, FAST], key(UPDATES), Free, "K 100000000 | K N")
        .writes(|store, call| expire(store, call, TimeFormat::MILLISECONDS)),
    row("expireat", -3, FIRST, &[KEYSPACE, FAST], key(UPDATES), Free, "K T | K T gt")
        .writes(|store, call| expire(store, call, TimeFormat::UNIX_SECONDS)),
    row("pexpireat", -3, FIRST, &[KEYSPACE, FAST], key(UPDATES), Free, "K M")
        .writes(|store, call| expire(store, call, TimeFormat::UNIX_MILLISECONDS)),
    row("persist", 2, FIRST, &[KEYSPACE, FAST], key(UPDATES), Free, "K")
        .writes(persist),
    row("getex", -2, FIRST, &[STRING, FAST], key(CHANGES), Free, "K persist | K px N | K exat T")
        .writes(getex),
    row("ttl", 2, FIRST, &[KEYSPACE, FAST], key(READS), Free, "K")
        .reads(|view, call| reply_with_deadline(view, call, |moment| to_rounded_seconds(moment.millis_left(view.now)))),
    row("pttl", 2, FIRST, &[KEYSPACE, FAST], key(READS), Free, "K")
        .reads(|view, call| reply_with_deadline(view, call, |moment| moment.millis_left(view.now))),
    row("expiretime", 2, FIRST, &[KEYSPACE, FAST], key(READS), Free, "K")
        .reads(|view, call| reply_with_deadline(view, call, |moment| to_rounded_seconds(moment.on_wall(view.now)))),
    row("pexpiretime", 2, FIRST, &[KEYSPACE, FAST], key(READS), Free, "K")
        .reads(|view, call| reply_with_deadline(view, call, |moment| moment.on_wall(view.now))),
];

/// The format of a time argument: its unit, and whether it is relative to now or to the UNIX epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeFormat {
    in_seconds: bool,
    since_epoch: bool,
}

impl TimeFormat {
    /// Seconds from now.
    pub const SECONDS: TimeFormat = TimeFormat { in_seconds: true, since_epoch: false };
    /// Milliseconds from now.
    pub const MILLISECONDS: TimeFormat = TimeFormat { in_seconds: false, since_epoch: false };
    /// Seconds since the UNIX epoch.
    pub const UNIX_SECONDS: TimeFormat = TimeFormat { in_seconds: true, since_epoch: true };
    /// Milliseconds since the UNIX epoch.
    pub const UNIX_MILLISECONDS: TimeFormat = TimeFormat { in_seconds: false, since_epoch: true };

    /// Returns the time format for an expiry option of `SET` or `GETEX`, such as `EX`.
    pub fn named(option: &[u8]) -> Option<TimeFormat> {
        let forms = [
            (&b"EX"[..], TimeFormat::SECONDS),
            (b"PX", TimeFormat::MILLISECONDS),
            (b"EXAT", TimeFormat::UNIX_SECONDS),
            (b"PXAT", TimeFormat::UNIX_MILLISECONDS),
        ];
        forms.into_iter().find(|(name, _)| option.eq_ignore_ascii_case(name)).map(|(_, form)| form)
    }

    /// Converts a number in this format to a point in time. Returns `None` if the milliseconds do
    /// not fit in an `i64`.
    pub fn moment(self, number: i64, now: Clock) -> Option<Moment> {
        let span = if self.in_seconds { number.checked_mul(1000)? } else { number };
        Some(match self.since_epoch {
            true => Moment { millis: span, scale: now.absolute_time_base() },
            false => {
                let millis = span.checked_add(now.millis(TimeBase::Log))?;
                Moment { millis, scale: TimeBase::Log }
            }
        })
    }
}

pub fn invalid_time(name: &str) -> Error {
    format!("ERR invalid expire time in '{name}' command").into()
}

/// The time to live that the options of `SET` and `GETEX` ask for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestedTtl<'a> {
    /// No expiry option was given.
    Unstated,
    /// `KEEPTTL`.
    AsBefore,
    /// `PERSIST`.
    Endless,
    /// A time, whose number is not parsed yet.
    For(TimeFormat, &'a [u8]),
}

impl<'a> RequestedTtl<'a> {
    /// Combines this option with a later one, or returns `None` if they conflict. An option may be
    /// repeated, in which case its last value is used.
    pub fn and(self, other: RequestedTtl<'a>) -> Option<RequestedTtl<'a>> {
        let together = match (self, other) {
            (RequestedTtl::Unstated, _) => true,
            (RequestedTtl::For(one, _), RequestedTtl::For(other, _)) => one == other,
            (one, other) => one == other,
        };
        together.then_some(other)
    }

    /// Returns the lifetime of a key that the command `name` sets now. Fails if the number is not
    /// positive, not a number, or too large.
    pub fn lifetime(self, now: Clock, name: &str) -> Result<Lifetime> {
        match self {
            RequestedTtl::Unstated | RequestedTtl::Endless => Ok(Lifetime::Persistent),
            RequestedTtl::AsBefore => Ok(Lifetime::Keep),
            RequestedTtl::For(form, number) => {
                let number = integer(number)?;
                let moment = if number > 0 { form.moment(number, now) } else { None };
                moment.and_then(Deadline::at).map(Lifetime::Until).ok_or_else(|| invalid_time(name))
            }
        }
    }
}

/// Handles `EXPIRE`, `PEXPIRE`, `EXPIREAT` and `PEXPIREAT`.
fn expire(store: &mut Store, call: &mut Call, form: TimeFormat) -> Result {
    let (key, number) = (call.shift(), call.shift());
    let conditions = Conditions::read(&mut call.arguments)?;
    let moment = form.moment(integer(number)?, store.state.now);
    let moment = moment.ok_or_else(|| invalid_time(call.row.name))?;
    let sets = store
        .pair(key)
        .is_some_and(|pair| conditions.are_met(pair.deadline(), moment, store.state.now));
    match Deadline::at(moment).filter(|_| !moment.is_past(store.state.now)) {
        _ if !sets => {}
        Some(deadline) => store.set_deadline(key, Some(deadline)),
        None => drop(store.remove(key)),
    }
    reply::boolean(call.reply, sets);
    Ok(())
}

/// Conditions under which `EXPIRE` and similar commands take effect.
#[derive(Clone, Copy, Debug, Default)]
pub struct Conditions {
    if_none: bool,
    if_some: bool,
    if_later: bool,
    if_earlier: bool,
}

impl Conditions {
    /// Sets the condition that `option` names. Returns false if it names none.
    pub fn take(&mut self, option: &[u8]) -> bool {
        let Conditions { if_none, if_some, if_later, if_earlier } = self;
        let all = [(b"NX", if_none), (b"XX", if_some), (b"GT", if_later), (b"LT", if_earlier)];
        let named = all.into_iter().find(|(name, _)| option.eq_ignore_ascii_case(*name));
        named.map(|(_, is_set)| *is_set = true).is_some()
    }

    pub fn count(self) -> usize {
        [self.if_none, self.if_some, self.if_later, self.if_earlier].map(usize::from).iter().sum()
    }

    /// Parses all options. Fails if one is unknown or some exclude each other.
    fn read(options: &mut Arguments) -> Result<Conditions> {
        let mut read = Conditions::default();
        for option in options {
            if !read.take(option) {
                let quoted = reply::quotable(option, option.len());
                return Err([b"ERR Unsupported option ", quoted].concat().into());
            }
        }
        if read.if_none && (read.if_some || read.if_later || read.if_earlier) {
            return Err(
                "ERR NX and XX, GT or LT options at the same time are not compatible".into()
            );
        }
        if read.if_later && read.if_earlier {
            return Err("ERR GT and LT options at the same time are not compatible".into());
        }
        Ok(read)
    }

    /// Returns whether the conditions allow a change of the deadline. No deadline counts as later
    /// than any other.
    pub fn are_met(self, old: Option<Deadline>, new: Moment, now: Clock) -> bool {
        let old = old.map(|old| old.moment().on_wall(now));
        let new = new.on_wall(now);
        (!self.if_none || old.is_none())
            && (!self.if_some || old.is_some())
            && (!self.if_later || old.is_some_and(|old| new > old))
            && (!self.if_earlier || old.is_none_or(|old| new < old))
    }
}

fn persist(store: &mut Store, call: &mut Call) -> Result {
    let key = call.shift();
    let had_one = store.pair(key).is_some_and(|pair| pair.deadline().is_some());
    if had_one {
        store.set_deadline(key, None);
    }
    reply::boolean(call.reply, had_one);
    Ok(())
}

/// Parses the options of `GETEX`; `None` is a syntax error.
fn getex_options<'a>(options: &mut Arguments<'a>) -> Option<RequestedTtl<'a>> {
    let mut read = RequestedTtl::Unstated;
    while let Some(option) = options.next() {
        read = read.and(match option.eq_ignore_ascii_case(b"PERSIST") {
            true => RequestedTtl::Endless,
            false => RequestedTtl::For(TimeFormat::named(option)?, options.next()?),
        })?;
    }
    Some(if read == RequestedTtl::Unstated { RequestedTtl::AsBefore } else { read })
}

fn getex(store: &mut Store, call: &mut Call) -> Result {
    let key = call.shift();
    let requested_ttl = getex_options(&mut call.arguments).ok_or(SYNTAX_ERROR)?;
    reply::optional_bulk(call.reply, store.string(key)?);
    let Some(pair) = store.pair(key) else { return Ok(()) };
    let has_deadline = pair.deadline().is_some();
    match requested_ttl.lifetime(store.state.now, "getex")? {
        Lifetime::Until(deadline) if deadline.moment().is_past(store.state.now) => {
            store.remove(key);
        }
        Lifetime::Until(deadline) => store.set_deadline(key, Some(deadline)),
        // Below level 9, the key counts as modified for `WATCH` even if it had no deadline.
        Lifetime::Persistent if has_deadline || store.state.level < Level::NINTH => {
            store.set_deadline(key, None);
        }
        Lifetime::Persistent | Lifetime::Keep => {}
    }
    Ok(())
}

/// Replies with the number that `show` returns for the key's deadline, with -1 if the key has none,
/// or with -2 if there is no such key.
fn reply_with_deadline(view: View, call: &mut Call, show: impl FnOnce(Moment) -> i64) -> Result {
    let deadline = |pair: &Pair| pair.deadline().map_or(-1, |deadline| show(deadline.moment()));
    reply::integer(call.reply, view.pair(call.arguments.shift()).map_or(-2, deadline));
    Ok(())
}

/// Converts milliseconds to seconds, rounded to the nearest.
fn to_rounded_seconds(millis: i64) -> i64 {
    millis.saturating_add(500) / 1000
}
