//! `INCREX` of Redis 8.8: increments a number within bounds, and sets its expiry in the same step.

use rustc_apfloat::Float;
use rustc_apfloat::ieee::X87DoubleExtended as LongDouble;

use crate::commands::expiry::{Form, RequestedTtl};
use crate::commands::floats;
use crate::commands::row::Price::By;
use crate::commands::row::{Call, Row, THIRTEENTH, row};
use crate::keyspace::store::{Lifetime, Store};
use crate::keyspace::view::View;
use crate::protocol::arguments::Arguments;
use crate::protocol::categories::{FAST, STRING};
use crate::protocol::error::{Error, Result};
use crate::protocol::key_uses::{CHANGES, key};
use crate::protocol::numbers::integer;
use crate::protocol::reply::{self, SYNTAX_ERROR};
use crate::protocol::scores::NOT_A_FLOAT;

#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    row("increx", -2, THIRTEENTH, &[STRING, FAST], key(CHANGES), By(floats::price),
        "counter | counter byint N ubound 100 saturate ex 100000 enx | K byfloat 0.1 lbound N persist")
        .tells("incrby").grows(increx),
];

const CROSSED_BOUNDS: &str = "ERR LBOUND can't be greater than UBOUND";

/// The options, whose numbers are not parsed yet.
#[derive(Default)]
struct Options<'a> {
    increment: Option<&'a [u8]>,
    is_float: bool,
    lower: Option<&'a [u8]>,
    upper: Option<&'a [u8]>,
    /// A result beyond a bound becomes that bound. Otherwise the command has no effect.
    saturates: bool,
    ttl: Option<RequestedTtl<'a>>,
    /// `ENX`: a key that already expires keeps its deadline.
    keeps_deadline: bool,
}

impl<'a> Options<'a> {
    /// Returns `None` for a syntax error, which includes an option that is given twice.
    fn parse(mut rest: Arguments<'a>) -> Option<Options<'a>> {
        let mut options = Options::default();
        while let Some(option) = rest.next() {
            let is_repeated = match &option.to_ascii_uppercase()[..] {
                name @ (b"BYINT" | b"BYFLOAT") => {
                    options.is_float = name == b"BYFLOAT";
                    options.increment.replace(rest.next()?).is_some()
                }
                b"LBOUND" => options.lower.replace(rest.next()?).is_some(),
                b"UBOUND" => options.upper.replace(rest.next()?).is_some(),
                b"SATURATE" => std::mem::replace(&mut options.saturates, true),
                b"ENX" => std::mem::replace(&mut options.keeps_deadline, true),
                b"PERSIST" => options.ttl.replace(RequestedTtl::Endless).is_some(),
                name => {
                    let ttl = RequestedTtl::For(Form::named(name)?, rest.next()?);
                    options.ttl.replace(ttl).is_some()
                }
            };
            if is_repeated {
                return None;
            }
        }
        (!options.keeps_deadline || options.ttl != Some(RequestedTtl::Endless)).then_some(options)
    }

    /// Returns the text of the increment and of both bounds, each with its name for an error.
    fn numbers(&self) -> [(&'static str, Option<&'a [u8]>); 3] {
        [("Increment", self.increment), ("LBOUND", self.lower), ("UBOUND", self.upper)]
    }

    /// Adds to an integer, and appends the reply. Returns the new value, unless it is out of bounds.
    fn add_integer(&self, view: View, key: &[u8], reply: &mut Vec<u8>) -> Result<Option<String>> {
        let [by, lower, upper] = self.numbers().map(|(name, text)| {
            let invalid = |_| Error::from(format!("ERR {name} is not an integer or out of range"));
            text.map(integer).transpose().map_err(invalid)
        });
        let (by, lower, upper) =
            (by?.unwrap_or(1), lower?.unwrap_or(i64::MIN), upper?.unwrap_or(i64::MAX));
        if lower > upper {
            return Err(CROSSED_BOUNDS.into());
        }
        let old = view.string(key)?.map_or(Ok(0), integer)?;
        let bounded = old.saturating_add(by).clamp(lower, upper);
        let new = Some(bounded).filter(|_| self.saturates || old.checked_add(by) == Some(bounded));
        let applied =
            new.unwrap_or(old).checked_sub(old).ok_or("ERR applied increment would overflow")?;
        reply::array(reply, 2);
        reply::integer(reply, new.unwrap_or(old));
        reply::integer(reply, applied);
        Ok(new.map(|new| new.to_string()))
    }

    /// Like [`add_integer`](Self::add_integer), with the arithmetic of `INCRBYFLOAT`.
    fn add_float(&self, view: View, key: &[u8], reply: &mut Vec<u8>) -> Result<Option<String>> {
        let [by, lower, upper] = self.numbers().map(|(name, text)| {
            let invalid = || Error::from(format!("ERR {name} is not a valid float"));
            text.map(|text| floats::read(view, text)?.ok_or_else(invalid)).transpose()
        });
        let (by, largest) = (by?.unwrap_or(LongDouble::ZERO), LongDouble::largest());
        if !by.is_finite() {
            return Err("ERR BYFLOAT increment cannot be Infinity".into());
        }
        let (lower, upper) = (lower?.unwrap_or(-largest), upper?.unwrap_or(largest));
        if lower > upper {
            return Err(CROSSED_BOUNDS.into());
        }
        let old = floats::read(view, view.string(key)?.unwrap_or(b"0"))?.ok_or(NOT_A_FLOAT)?;
        if !old.is_finite() {
            return Err("ERR value cannot be Infinity".into());
        }
        let sum = (old + by).value;
        let bounded = sum.max(lower).min(upper).max(-largest).min(largest);
        let new = Some(bounded).filter(|_| self.saturates || sum == bounded);
        let applied = (new.unwrap_or(old) - old).value;
        if !applied.is_finite() {
            return Err("ERR applied increment would be Infinity".into());
        }
        let text = floats::print(new.unwrap_or(old));
        reply::array(reply, 2);
        reply::double(reply, &text);
        reply::double(reply, &floats::print(applied));
        Ok(new.map(|_| text))
    }
}

fn increx(store: &mut Store, call: &mut Call) -> Result {
    let (key, view) = (call.shift(), store.view());
    let options = Options::parse(call.arguments.clone()).ok_or(SYNTAX_ERROR)?;
    if options.keeps_deadline && options.ttl.is_none() {
        return Err("ERR ENX flag requires an expiration".into());
    }
    let lifetime =
        options.ttl.unwrap_or(RequestedTtl::AsBefore).lifetime(view.now, call.row.name)?;
    let add = if options.is_float { Options::add_float } else { Options::add_integer };
    let Some(new) = add(&options, view, key, call.reply)? else { return Ok(()) };
    let expires =
        view.pair(key).is_some_and(|pair| !pair.is_due(view.now) && pair.deadline().is_some());
    if options.is_float {
        store.name_changes("incrbyfloat");
    }
    let sets_deadline =
        matches!(lifetime, Lifetime::Until(_)) && !(options.keeps_deadline && expires);
    store.set(key, new.as_bytes(), if sets_deadline { lifetime } else { Lifetime::AsBefore });
    if expires && matches!(lifetime, Lifetime::Endless) {
        store.set_deadline(key, None); // on its own, so that subscribers are told
    }
    Ok(())
}
