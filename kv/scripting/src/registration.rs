//! `redis.register_function`.

use lua::{Table, Value};

use super::native::{Call, Failure, Outcome, fields};
use super::{Definition, Flags};
use crate::shebang::{BAD_NAME, valid_name};

#[derive(Default)]
struct Given<'a> {
    name: Option<Vec<u8>>,
    callback: Option<Value<'a>>,
    description: Option<Vec<u8>>,
    flags: Flags,
}

/// Notes the definition, and returns the name in lower case and the function.
pub fn register(call: &mut Call) -> Outcome {
    let Given { name, callback, description, flags } = match (call.count, call.value(0)) {
        (1, Value::Table(table)) => named(call, table)?,
        (1, _) => {
            return Err(Failure::reply(
                "calling redis.register_function with a single argument is only applicable to Lua \
                 table (representing named arguments).",
            ));
        }
        (2, name) => Given {
            name: Some(string(call, name, "first argument")?),
            callback: Some(function(call.value(1), "second argument")?),
            ..Given::default()
        },
        _ => return Err(Failure::reply("wrong number of arguments to redis.register_function")),
    };
    let missing =
        |what| Failure::reply(&format!("redis.register_function must get a {what} argument"));
    let name = name.ok_or_else(|| missing("function name"))?;
    let callback = callback.ok_or_else(|| missing("callback"))?;
    let name = valid_name(&name).ok_or_else(|| Failure::reply(BAD_NAME))?;
    let key = name.to_ascii_lowercase();
    call.settings.defined += size_of::<Definition>() + key.len();
    call.settings.defined += description.as_ref().map_or(0, Vec::len);
    call.budget.hold(call.settings.defined)?;
    call.push_bytes(key.as_bytes())?;
    match call.settings.definitions.insert(key, Definition { name, description, flags }) {
        Some(_) => Err(Failure::reply("Function already exists in the library")),
        None => call.push(callback),
    }
}

fn named<'a>(call: &Call<'_, 'a>, table: Table<'a>) -> Outcome<Given<'a>> {
    let mut given = Given::default();
    for field in fields(call.state, table, call.budget) {
        let (key, value) = field?;
        let wrong = || {
            Failure::reply("named argument key given to redis.register_function is not a string")
        };
        match &call.text_of(key)?.ok_or_else(wrong)?.to_ascii_lowercase()[..] {
            b"function_name" => {
                given.name = Some(string(call, value, "function_name argument given")?)
            }
            b"description" => {
                given.description = Some(string(call, value, "description argument given")?)
            }
            b"callback" => given.callback = Some(function(value, "callback argument given")?),
            b"flags" => given.flags = flags(call, value)?,
            _ => return Err(Failure::reply("unknown argument given to redis.register_function")),
        }
    }
    Ok(given)
}

fn must_be(argument: &str, kind: &str) -> Failure {
    Failure::reply(&format!("{argument} to redis.register_function must be a {kind}"))
}

fn string<'a>(call: &Call<'_, 'a>, value: Value<'a>, argument: &str) -> Outcome<Vec<u8>> {
    let text = call.text_of(value)?.ok_or_else(|| must_be(argument, "string"))?;
    call.budget.spend(text.len())?;
    Ok(text.to_vec())
}

fn function<'a>(value: Value<'a>, argument: &str) -> Outcome<Value<'a>> {
    if matches!(value, Value::Function(_)) { Ok(value) } else { Err(must_be(argument, "function")) }
}

fn flags<'a>(call: &Call<'_, 'a>, list: Value<'a>) -> Outcome<Flags> {
    let Value::Table(list) = list else {
        return Err(must_be("flags argument", "table representing function flags"));
    };
    list.elements().try_fold(Flags::default(), |flags, name| {
        let name = call.text_of(name)?.unwrap_or_default().to_ascii_lowercase();
        call.budget.spend_bytes(name.len())?;
        flags.with(&name).ok_or_else(|| Failure::reply("unknown flag given"))
    })
}
