//! `redis.register_function`.

use lua::{Table, Value};

use super::native::{Call, NativeError, NativeResult, fields};
use super::{Definition, Flags};
use crate::shebang::{BAD_NAME, valid_name};

#[derive(Default)]
struct Registration<'a> {
    name: Option<Vec<u8>>,
    callback: Option<Value<'a>>,
    description: Option<Vec<u8>>,
    flags: Flags,
}

/// Records a function's definition, and returns its lower-case name and its callback to Lua.
pub fn register(call: &mut Call) -> NativeResult {
    let Registration { name, callback, description, flags } = match (call.count, call.value(0)) {
        (1, Value::Table(table)) => parse_named_arguments(call, table)?,
        (1, _) => {
            return Err(NativeError::reply(
                "calling redis.register_function with a single argument is only applicable to Lua \
                 table (representing named arguments).",
            ));
        }
        (2, name) => Registration {
            name: Some(string_argument(call, name, "first argument")?),
            callback: Some(function_argument(call.value(1), "second argument")?),
            ..Registration::default()
        },
        _ => {
            return Err(NativeError::reply("wrong number of arguments to redis.register_function"));
        }
    };
    let missing =
        |what| NativeError::reply(&format!("redis.register_function must get a {what} argument"));
    let name = name.ok_or_else(|| missing("function name"))?;
    let callback = callback.ok_or_else(|| missing("callback"))?;
    let name = valid_name(&name).ok_or_else(|| NativeError::reply(BAD_NAME))?;
    let key = name.to_ascii_lowercase();
    call.settings.definition_bytes += size_of::<Definition>() + key.len();
    call.settings.definition_bytes += description.as_ref().map_or(0, Vec::len);
    call.budget.check_buffer(call.settings.definition_bytes)?;
    call.push_bytes(key.as_bytes())?;
    match call.settings.definitions.insert(key, Definition { name, description, flags }) {
        Some(_) => Err(NativeError::reply("Function already exists in the library")),
        None => call.push(callback),
    }
}

fn parse_named_arguments<'a>(
    call: &Call<'_, 'a>,
    table: Table<'a>,
) -> NativeResult<Registration<'a>> {
    let mut given = Registration::default();
    for field in fields(call.state, table, call.budget) {
        let (key, value) = field?;
        let wrong = || {
            NativeError::reply(
                "named argument key given to redis.register_function is not a string",
            )
        };
        match &call.text_of(key)?.ok_or_else(wrong)?.to_ascii_lowercase()[..] {
            b"function_name" => {
                given.name = Some(string_argument(call, value, "function_name argument given")?)
            }
            b"description" => {
                given.description =
                    Some(string_argument(call, value, "description argument given")?)
            }
            b"callback" => {
                given.callback = Some(function_argument(value, "callback argument given")?)
            }
            b"flags" => given.flags = parse_flags(call, value)?,
            _ => {
                return Err(NativeError::reply(
                    "unknown argument given to redis.register_function",
                ));
            }
        }
    }
    Ok(given)
}

fn wrong_type(argument: &str, kind: &str) -> NativeError {
    NativeError::reply(&format!("{argument} to redis.register_function must be a {kind}"))
}

fn string_argument<'a>(
    call: &Call<'_, 'a>,
    value: Value<'a>,
    argument: &str,
) -> NativeResult<Vec<u8>> {
    let text = call.text_of(value)?.ok_or_else(|| wrong_type(argument, "string"))?;
    call.budget.spend(text.len())?;
    Ok(text.to_vec())
}

fn function_argument<'a>(value: Value<'a>, argument: &str) -> NativeResult<Value<'a>> {
    if matches!(value, Value::Function(_)) {
        Ok(value)
    } else {
        Err(wrong_type(argument, "function"))
    }
}

fn parse_flags<'a>(call: &Call<'_, 'a>, list: Value<'a>) -> NativeResult<Flags> {
    let Value::Table(list) = list else {
        return Err(wrong_type("flags argument", "table representing function flags"));
    };
    list.elements().try_fold(Flags::default(), |flags, name| {
        let name = call.text_of(name)?.unwrap_or_default().to_ascii_lowercase();
        call.budget.spend_bytes(name.len())?;
        flags.with(&name).ok_or_else(|| NativeError::reply("unknown flag given"))
    })
}
