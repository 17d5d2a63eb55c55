//! `DUMP` and `RESTORE`, in the format of Redis, so that keys can move between the two.

use messages::Level;

use crate::commands::collection_helpers::FEWER_ELEMENTS_HINT;
use crate::commands::expiry::{RequestedTtl, TimeFormat};
use crate::commands::row::Price::{By, Growth};
use crate::commands::row::{Call, NINTH, PriceInput, Row, row};
use crate::commands::strings::TOO_LONG;
use crate::keyspace::pair::Pair;
use crate::keyspace::store::{Store, WRITTEN_BYTES_PER_STEP};
use crate::keyspace::view::View;
use crate::keyspace::work_costs;
use crate::protocol::arguments::Arguments;
use crate::protocol::categories::{DANGEROUS, KEYSPACE};
use crate::protocol::error::{Error, Result};
use crate::protocol::key_uses::{READS, REPLACES, key};
use crate::protocol::limits::MAX_VALUE;
use crate::protocol::numbers::integer;
use crate::protocol::reply::{self, SYNTAX_ERROR};
use crate::types::decoder::{DecodeError, DecodeLimits, Decoder};
use crate::types::rdb;
use crate::types::value::Value;

#[rustfmt::skip]
pub const COMMANDS: &[Row] = &[
    row("dump", 2, NINTH, &[KEYSPACE], key(READS), By(price_of_dump), "K")
        .reads(dump),
    row("restore", -4, NINTH, &[KEYSPACE, DANGEROUS], key(REPLACES), Growth(4), "K 0 N")
        .event_name("").grows(restore),
    // `MIGRATE` sends this command when it runs on a Redis Cluster node.
    row("restore-asking", -4, Level::ELEVENTH, &[KEYSPACE, DANGEROUS], key(REPLACES), Growth(4),
        "K 0 N").event_name("").grows(restore),
];

fn price_of_dump(input: PriceInput) -> usize {
    input.string_lengths().sum::<usize>() / 2
}

fn dump(view: View, call: &mut Call) -> Result {
    let Some(value) = view.pair(call.shift()).map(Pair::value) else {
        reply::null(call.reply);
        return Ok(());
    };
    view.check_reply(value.size(), FEWER_ELEMENTS_HINT)?;
    view.spend(work_costs::of(value));
    let mut payload = Vec::new();
    value.dump(view.now, &mut payload);
    reply::bulk(call.reply, &rdb::with_footer(payload));
    Ok(())
}

fn restore(store: &mut Store, call: &mut Call) -> Result {
    let (key, time, payload) = (call.shift(), call.shift(), call.shift());
    let (replaces, form) = options(&mut call.arguments)?;
    if !replaces && store.contains(key) {
        return Err("BUSYKEY Target key name already exists.".into());
    }
    let requested_ttl = match integer(time)? {
        ..0 => return Err("ERR Invalid TTL value, must be >= 0".into()),
        0 => RequestedTtl::Endless,
        _ => RequestedTtl::For(form, time),
    };
    let value = decode(store, key, payload)?;
    store.check_room(value.as_type().memory())?;
    if value.as_type().size() > MAX_VALUE {
        return Err(Error::over_limit(TOO_LONG));
    }
    store.view().charge(value.as_type().size() / WRITTEN_BYTES_PER_STEP);
    store.set(key, b"", requested_ttl.lifetime(store.state.now, "restore")?);
    // The key now exists with its deadline, unless that deadline has already passed.
    if let Some(pair) = store.pair(key) {
        store.put(key, Pair::from_value(value.normalized(), pair.deadline()));
        store.notify("restore", key);
    }
    reply::ok(call.reply);
    Ok(())
}

/// Decodes a payload and charges for the work. From level 10 on, an invalid payload is charged for
/// the part that was read.
fn decode(store: &Store, key: &[u8], payload: &[u8]) -> Result<Value> {
    const INVALID: &str = "ERR Bad data format";
    let (view, level, room) = (store.view(), store.state.level, store.available_memory());
    let (mut typed, version) = rdb::verify_footer(payload, level).ok_or(rdb::DAMAGED)?;
    let work = view.steps_left() / work_costs::STEPS_PER_UNIT;
    let mut decoder = Decoder::of_payload(&mut typed, DecodeLimits { level, room, work });
    (decoder.version, decoder.now) = (version, store.state.now);
    let value = decoder.take().and_then(|[form]| Value::of_rdb(key, form, &mut decoder));
    if !store.is_metered() {
        return Ok(value
            .or(Err(INVALID))
            .inspect(|it| view.spend(work_costs::of(it.as_type())))?);
    }
    view.spend(decoder.work().min(work));
    value.map_err(|flaw| match flaw {
        DecodeError::NoRoom => store.out_of_memory_error(),
        DecodeError::TooMuchWork => view.out_of_steps(),
        DecodeError::TooLong => Error::over_limit(TOO_LONG),
        DecodeError::Producers => {
            format!("{INVALID}: streams keep no ids of XADD IDMP here").into()
        }
        DecodeError::UnknownType(form) => {
            format!("{INVALID}: there is no type {form} here, and no module").into()
        }
        DecodeError::Truncated
        | DecodeError::Unreadable(_)
        | DecodeError::Invalid(_)
        | DecodeError::Empty => INVALID.into(),
    })
}

/// Parses the options of `RESTORE`. Returns whether an existing key may be replaced, and the format
/// of the TTL. `IDLETIME` and `FREQ` are validated but ignored.
fn options(arguments: &mut Arguments) -> Result<(bool, TimeFormat)> {
    let (mut replaces, mut form) = (false, TimeFormat::MILLISECONDS);
    let (mut idle, mut frequency) = (None, None);
    while let Some(option) = arguments.next() {
        let mut number = || integer(arguments.next().ok_or(SYNTAX_ERROR)?);
        match &option.to_ascii_uppercase()[..] {
            b"REPLACE" => replaces = true,
            b"ABSTTL" => form = TimeFormat::UNIX_MILLISECONDS,
            b"IDLETIME" if frequency.is_none() => {
                let error = "ERR Invalid IDLETIME value, must be >= 0";
                idle = Some(u64::try_from(number()?).or(Err(error))?);
            }
            b"FREQ" if idle.is_none() => {
                let error = "ERR Invalid FREQ value, must be >= 0 and <= 255";
                frequency = Some(u8::try_from(number()?).or(Err(error))?);
            }
            _ => return Err(SYNTAX_ERROR.into()),
        }
    }
    Ok((replaces, form))
}
