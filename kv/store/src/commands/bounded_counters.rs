//! `INCREX` of Redis 8.8: increments a number within bounds, and sets its expiry in the same step.

use messages::Level;
use rustc_apfloat::Float;
use rustc_apfloat::ieee::X87DoubleExtended as LongDouble;

use crate::commands::expiry::{RequestedTtl, TimeFormat};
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
pub const COMMANDS: &[Row] = &[
    row("increx", -2, THIRTEENTH, &[STRING, FAST], key(CHANGES), By(floats::price),
        "counter | counter byint N ubound 100 saturate ex 100000 enx | K byfloat 0.1 lbound N persist")
        .event_name("incrby").grows(increx),
];

const CROSSED_BOUNDS: &str = "ERR LBOUND can't be greater than UBOUND";

/// An increment, and the bounds of the result.
enum Increment {
    Integer { by: i64, lower: i64, upper: i64 },
    Float { by: LongDouble, lower: LongDouble, upper: LongDouble },
}

/// The arguments after the key.
struct Options<'a> {
    change: Increment,
    /// A result beyond a bound becomes that bound. Otherwise the command has no effect.
    saturates: bool,
    ttl: Option<RequestedTtl<'a>>,
    /// `ENX`: a key that already expires keeps its deadline.
    keeps_deadline: bool,
}

fn parse_integer(name: &str, text: &[u8]) -> Result<i64> {
    integer(text).map_err(|_| format!("ERR {name} is not an integer or out of range").into())
}

fn parse_float(view: View, name: &str, text: &[u8]) -> Result<LongDouble> {
    floats::parse_metered(view, text)?
        .ok_or_else(|| Error::from(format!("ERR {name} is not a valid float")))
}

impl Increment {
    fn by_integer(by: i64) -> Increment {
        Increment::Integer { by, lower: i64::MIN, upper: i64::MAX }
    }

    fn by_float(by: LongDouble) -> Result<Increment> {
        if !by.is_finite() {
            return Err("ERR BYFLOAT increment cannot be Infinity".into());
        }
        Ok(Increment::Float { by, lower: -LongDouble::largest(), upper: LongDouble::largest() })
    }

    /// Sets the bounds that are given. They have the type of the increment.
    fn set_bounds(&mut self, view: View, [low, high]: [Option<&[u8]>; 2]) -> Result {
        let are_crossed = match self {
            Increment::Integer { lower, upper, .. } => {
                *lower = low.map_or(Ok(*lower), |text| parse_integer("LBOUND", text))?;
                *upper = high.map_or(Ok(*upper), |text| parse_integer("UBOUND", text))?;
                lower > upper
            }
            Increment::Float { lower, upper, .. } => {
                *lower = low.map_or(Ok(*lower), |text| parse_float(view, "LBOUND", text))?;
                *upper = high.map_or(Ok(*upper), |text| parse_float(view, "UBOUND", text))?;
                lower > upper
            }
        };
        if are_crossed { Err(CROSSED_BOUNDS.into()) } else { Ok(()) }
    }
}

impl<'a> Options<'a> {
    /// Finds errors in the order in which Redis does. No option may be given twice.
    fn parse(view: View, mut rest: Arguments<'a>) -> Result<Options<'a>> {
        let (mut change, mut bounds, mut ttl) = (None, [None; 2], None);
        let (mut saturates, mut keeps_deadline) = (false, false);
        while let Some(option) = rest.next() {
            let persists = ttl == Some(RequestedTtl::Endless);
            match (&option.to_ascii_uppercase()[..], rest.len()) {
                (b"BYINT", 1..) if change.is_none() => {
                    change = Some(Increment::by_integer(parse_integer("Increment", rest.shift())?));
                }
                (b"BYFLOAT", 1..) if change.is_none() => {
                    change =
                        Some(Increment::by_float(parse_float(view, "Increment", rest.shift())?)?);
                }
                (b"LBOUND", 1..) if bounds[0].is_none() => bounds[0] = Some(rest.shift()),
                (b"UBOUND", 1..) if bounds[1].is_none() => bounds[1] = Some(rest.shift()),
                (b"SATURATE", _) if !saturates => saturates = true,
                (b"ENX", _) if !keeps_deadline && !persists => keeps_deadline = true,
                (b"PERSIST", _) if ttl.is_none() && !keeps_deadline => {
                    ttl = Some(RequestedTtl::Endless)
                }
                (name, 1..) if ttl.is_none() => {
                    ttl = Some(RequestedTtl::For(
                        TimeFormat::named(name).ok_or(SYNTAX_ERROR)?,
                        rest.shift(),
                    ));
                }
                _ => return Err(SYNTAX_ERROR.into()),
            }
        }
        let mut change = change.unwrap_or(Increment::by_integer(1));
        change.set_bounds(view, bounds)?;
        if keeps_deadline && ttl.is_none() {
            return Err("ERR ENX flag requires an expiration".into());
        }
        Ok(Options { change, saturates, ttl, keeps_deadline })
    }

    /// Adds to a value, and appends the reply. Returns the new value, unless it is out of bounds.
    fn add(&self, view: View, old: &[u8], reply: &mut Vec<u8>) -> Result<Option<String>> {
        reply::array(reply, 2);
        match self.change {
            Increment::Integer { by, lower, upper } => {
                let old = integer(old)?;
                let bounded = old.saturating_add(by).clamp(lower, upper);
                let new =
                    (self.saturates || old.checked_add(by) == Some(bounded)).then_some(bounded);
                let applied = new.unwrap_or(old).checked_sub(old);
                reply::integer(reply, new.unwrap_or(old));
                reply::integer(reply, applied.ok_or("ERR applied increment would overflow")?);
                Ok(new.map(|new| new.to_string()))
            }
            Increment::Float { by, lower, upper } => {
                let old = floats::parse_metered(view, old)?.ok_or(NOT_A_FLOAT)?;
                if !old.is_finite() {
                    return Err("ERR value cannot be Infinity".into());
                }
                let (sum, largest) = ((old + by).value, LongDouble::largest());
                let bounded = sum.max(lower).min(upper).max(-largest).min(largest);
                let new = (self.saturates || sum == bounded).then_some(bounded);
                let applied = (new.unwrap_or(old) - old).value;
                if !applied.is_finite() {
                    return Err("ERR applied increment would be Infinity".into());
                }
                let text = floats::print(new.unwrap_or(old));
                reply::double(reply, &text);
                reply::double(reply, &floats::print(applied));
                Ok(new.map(|_| text))
            }
        }
    }
}

fn increx(store: &mut Store, call: &mut Call) -> Result {
    let (key, view) = (call.shift(), store.view());
    let options = Options::parse(view, call.arguments.clone())?;
    let lifetime =
        options.ttl.unwrap_or(RequestedTtl::AsBefore).lifetime(view.now, call.row.name)?;
    let old = view.string(key)?.unwrap_or(b"0");
    let Some(new) = options.add(view, old, call.reply)? else { return Ok(()) };
    let expires =
        view.pair(key).is_some_and(|pair| !pair.is_expired(view.now) && pair.deadline().is_some());
    if matches!(options.change, Increment::Float { .. }) {
        store.set_event_name("incrbyfloat");
    }
    let sets_deadline =
        matches!(lifetime, Lifetime::Until(_)) && !(options.keeps_deadline && expires);
    let is_over =
        matches!(lifetime, Lifetime::Until(deadline) if deadline.is_over(store.state.now));
    if sets_deadline && is_over && store.state.level >= Level::FOURTEENTH {
        store.remove(key); // subscribers are not notified of the increment
        return Ok(());
    }
    store.set(key, new.as_bytes(), if sets_deadline { lifetime } else { Lifetime::Keep });
    if expires && matches!(lifetime, Lifetime::Persistent) {
        store.set_deadline(key, None); // a separate step, so that subscribers are notified
    }
    Ok(())
}
