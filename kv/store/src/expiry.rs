//! Commands on times to live. They use no clock but the log's, so that all nodes agree.

use messages::Level;

use super::arguments::Arguments;
use super::categories::{FAST, STRING};
use super::command::{Command, Keys, read, write};
use super::deadline::{Clock, Deadline, Moment, Scale};
use super::pair::Pair;
use super::reply::{self, NOT_AN_INTEGER, SYNTAX_ERROR};
use super::view::View;
use super::{Lifetime, Store};

pub const COMMANDS: &[Command] = &[
    write("expire", -3, Keys::First, expire).with(FAST),
    write("pexpire", -3, Keys::First, pexpire).with(FAST),
    write("expireat", -3, Keys::First, expireat).with(FAST),
    write("pexpireat", -3, Keys::First, pexpireat).with(FAST),
    write("persist", 2, Keys::First, persist).with(FAST),
    write("getex", -2, Keys::First, getex).with(STRING.and(FAST)),
    read("ttl", 2, Keys::First, ttl).with(FAST),
    read("pttl", 2, Keys::First, pttl).with(FAST),
    read("expiretime", 2, Keys::First, expiretime).with(FAST),
    read("pexpiretime", 2, Keys::First, pexpiretime).with(FAST),
];

/// The form in which a command gives a time: its unit, and whether it counts from now or from the
/// UNIX epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Form {
    in_seconds: bool,
    since_epoch: bool,
}

impl Form {
    /// Seconds from now.
    pub const SECONDS: Form = Form { in_seconds: true, since_epoch: false };
    /// Milliseconds from now.
    pub const MILLISECONDS: Form = Form { in_seconds: false, since_epoch: false };
    /// Seconds since the UNIX epoch.
    const UNIX_SECONDS: Form = Form { in_seconds: true, since_epoch: true };
    /// Milliseconds since the UNIX epoch.
    pub const UNIX_MILLISECONDS: Form = Form { in_seconds: false, since_epoch: true };

    /// Returns the form of a time that follows this option of `SET` and `GETEX`.
    pub fn named(option: &[u8]) -> Option<Form> {
        let forms = [
            (&b"EX"[..], Form::SECONDS),
            (b"PX", Form::MILLISECONDS),
            (b"EXAT", Form::UNIX_SECONDS),
            (b"PXAT", Form::UNIX_MILLISECONDS),
        ];
        forms.into_iter().find(|(name, _)| option.eq_ignore_ascii_case(name)).map(|(_, form)| form)
    }

    /// Returns the moment that a number in this form means; `None` if its milliseconds do not fit
    /// in an `i64`.
    fn moment(self, number: i64, now: Clock) -> Option<Moment> {
        let span = if self.in_seconds { number.checked_mul(1000)? } else { number };
        Some(match self.since_epoch {
            true => Moment { millis: span, scale: now.scale_of_moments() },
            false => {
                let millis = span.checked_add(now.millis(Scale::Log))?;
                Moment { millis, scale: Scale::Log }
            }
        })
    }
}

fn invalid_time(reply: &mut Vec<u8>, name: &str) {
    reply::error(reply, &format!("ERR invalid expire time in '{name}' command"));
}

/// The time to live that the options of `SET` and `GETEX` ask for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestedTtl<'a> {
    /// There is no such option.
    Unsaid,
    /// `KEEPTTL`.
    AsBefore,
    /// `PERSIST`.
    Endless,
    /// A time, whose number is not parsed yet.
    For(Form, &'a [u8]),
}

impl<'a> RequestedTtl<'a> {
    /// Combines this with a further option; `None` if they exclude each other. An option may be
    /// repeated, and then the last number counts.
    pub fn and(self, other: RequestedTtl<'a>) -> Option<RequestedTtl<'a>> {
        let together = match (self, other) {
            (RequestedTtl::Unsaid, _) => true,
            (RequestedTtl::For(one, _), RequestedTtl::For(other, _)) => one == other,
            (one, other) => one == other,
        };
        together.then_some(other)
    }

    /// Returns the lifetime of a key that is set now. Appends an error and returns `None` if the
    /// number is not positive, not a number, or too large.
    pub fn lifetime(self, now: Clock, name: &str, reply: &mut Vec<u8>) -> Option<Lifetime> {
        match self {
            RequestedTtl::Unsaid | RequestedTtl::Endless => Some(Lifetime::Endless),
            RequestedTtl::AsBefore => Some(Lifetime::AsBefore),
            RequestedTtl::For(form, number) => {
                let Some(number) = reply::parse_decimal(number) else {
                    reply::error(reply, NOT_AN_INTEGER);
                    return None;
                };
                let moment = if number > 0 { form.moment(number, now) } else { None };
                let deadline = moment.and_then(Deadline::at);
                if deadline.is_none() {
                    invalid_time(reply, name);
                }
                deadline.map(Lifetime::Until)
            }
        }
    }
}

fn expire(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) {
    set_deadline(store, arguments, reply, "expire", Form::SECONDS);
}

fn pexpire(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) {
    set_deadline(store, arguments, reply, "pexpire", Form::MILLISECONDS);
}

fn expireat(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) {
    set_deadline(store, arguments, reply, "expireat", Form::UNIX_SECONDS);
}

fn pexpireat(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) {
    set_deadline(store, arguments, reply, "pexpireat", Form::UNIX_MILLISECONDS);
}

fn set_deadline(
    store: &mut Store,
    arguments: &mut Arguments,
    reply: &mut Vec<u8>,
    name: &str,
    form: Form,
) {
    let (key, number) = (arguments.shift(), arguments.shift());
    let Some(conditions) = Conditions::read(arguments, reply) else { return };
    let Some(number) = reply::parse_decimal(number) else {
        return reply::error(reply, NOT_AN_INTEGER);
    };
    let Some(moment) = form.moment(number, store.now) else {
        return invalid_time(reply, name);
    };
    if !store.pair(key).is_some_and(|pair| conditions.hold(pair.deadline(), moment, store.now)) {
        return reply::boolean(reply, false);
    }
    match Deadline::at(moment).filter(|_| !moment.is_past(store.now)) {
        Some(deadline) => store.change(key, |pair| pair.set_deadline(Some(deadline))),
        None => drop(store.remove(key)),
    }
    reply::boolean(reply, true);
}

/// Conditions under which `EXPIRE` and similar commands take effect.
#[derive(Clone, Copy, Debug, Default)]
struct Conditions {
    if_none: bool,
    if_some: bool,
    if_later: bool,
    if_earlier: bool,
}

impl Conditions {
    /// Parses all options. Appends an error and returns `None` if one is unknown or some exclude
    /// each other.
    fn read(options: &mut Arguments, reply: &mut Vec<u8>) -> Option<Conditions> {
        let mut read = Conditions::default();
        for option in options {
            let is = |name: &[u8]| option.eq_ignore_ascii_case(name);
            if is(b"NX") {
                read.if_none = true;
            } else if is(b"XX") {
                read.if_some = true;
            } else if is(b"GT") {
                read.if_later = true;
            } else if is(b"LT") {
                read.if_earlier = true;
            } else {
                let quoted = reply::quotable(option, option.len());
                reply::error_bytes(reply, &[b"ERR Unsupported option ", quoted].concat());
                return None;
            }
        }
        if read.if_none && (read.if_some || read.if_later || read.if_earlier) {
            let text = "ERR NX and XX, GT or LT options at the same time are not compatible";
            reply::error(reply, text);
            return None;
        }
        if read.if_later && read.if_earlier {
            reply::error(reply, "ERR GT and LT options at the same time are not compatible");
            return None;
        }
        Some(read)
    }

    /// Returns whether the conditions allow a change of the deadline. No deadline counts as later
    /// than any other.
    fn hold(self, old: Option<Deadline>, new: Moment, now: Clock) -> bool {
        let old = old.map(|old| old.moment().on_wall(now));
        let new = new.on_wall(now);
        (!self.if_none || old.is_none())
            && (!self.if_some || old.is_some())
            && (!self.if_later || old.is_some_and(|old| new > old))
            && (!self.if_earlier || old.is_none_or(|old| new < old))
    }
}

fn persist(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) {
    let key = arguments.shift();
    let had_one = store.pair(key).is_some_and(|pair| pair.deadline().is_some());
    if had_one {
        store.change(key, |pair| pair.set_deadline(None));
    }
    reply::boolean(reply, had_one);
}

/// Parses the options of `GETEX`; `None` is a syntax error.
fn getex_options<'a>(options: &mut Arguments<'a>) -> Option<RequestedTtl<'a>> {
    let mut read = RequestedTtl::Unsaid;
    while let Some(option) = options.next() {
        read = read.and(match option.eq_ignore_ascii_case(b"PERSIST") {
            true => RequestedTtl::Endless,
            false => RequestedTtl::For(Form::named(option)?, options.next()?),
        })?;
    }
    Some(if read == RequestedTtl::Unsaid { RequestedTtl::AsBefore } else { read })
}

fn getex(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) {
    let key = arguments.shift();
    let Some(lasting) = getex_options(arguments) else {
        return reply::error(reply, SYNTAX_ERROR);
    };
    let Some(pair) = store.pair(key) else {
        return reply::null(reply);
    };
    if let Err(text) = store.string(key) {
        return reply::error(reply, text);
    }
    let has_deadline = pair.deadline().is_some();
    let Some(lifetime) = lasting.lifetime(store.now, "getex", reply) else { return };
    reply::bulk(reply, pair.string());
    match lifetime {
        Lifetime::Until(deadline) if deadline.moment().is_past(store.now) => {
            store.remove(key);
        }
        Lifetime::Until(deadline) => store.change(key, |pair| pair.set_deadline(Some(deadline))),
        // At the first level, the key counts as changed for `WATCH` in any case.
        Lifetime::Endless if has_deadline || store.level < Level::SECOND => {
            store.change(key, |pair| pair.set_deadline(None));
        }
        Lifetime::Endless | Lifetime::AsBefore => {}
    }
}

/// Replies with the number that `show` returns for the key's deadline, with -1 if the key has none,
/// or with -2 if there is no such key.
fn show(
    view: View,
    arguments: &mut Arguments,
    reply: &mut Vec<u8>,
    show: impl FnOnce(Moment) -> i64,
) {
    let deadline = |pair: &Pair| pair.deadline().map_or(-1, |deadline| show(deadline.moment()));
    reply::integer(reply, view.pair(arguments.shift()).map_or(-2, deadline));
}

/// Converts milliseconds to seconds, rounded to the nearest.
fn rounded(millis: i64) -> i64 {
    millis.saturating_add(500) / 1000
}

fn ttl(view: View, arguments: &mut Arguments, reply: &mut Vec<u8>) {
    show(view, arguments, reply, |deadline| rounded(deadline.left(view.now)));
}

fn pttl(view: View, arguments: &mut Arguments, reply: &mut Vec<u8>) {
    show(view, arguments, reply, |deadline| deadline.left(view.now));
}

fn expiretime(view: View, arguments: &mut Arguments, reply: &mut Vec<u8>) {
    show(view, arguments, reply, |deadline| rounded(deadline.on_wall(view.now)));
}

fn pexpiretime(view: View, arguments: &mut Arguments, reply: &mut Vec<u8>) {
    show(view, arguments, reply, |deadline| deadline.on_wall(view.now));
}
