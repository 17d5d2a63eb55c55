//! The library `redis`.

use lua::{Scalar, Stack, Value};

use super::native::{Call, Library, NativeError, NativeResult, new_buffer};
use super::{Budget, CommandBuffer, Exhausted, ScriptHost, numbers, replies, sha};
use crate::float_format;

pub const REDIS: Library = &[
    ("sha1hex", sha1hex),
    ("status_reply", |call| reply_table(call, "ok", <[u8]>::to_vec)),
    ("error_reply", |call| reply_table(call, "err", error_text)),
    ("setresp", setresp),
    ("set_repl", set_repl),
    ("log", log),
];

/// The functions that call the host, with the request numbers that `sandbox/run.lua` uses.
pub const REQUESTS: [(&str, u8); 3] = [("call", 1), ("pcall", PCALL), ("acl_check_cmd", ACL_CHECK)];
const PCALL: u8 = 2;
const ACL_CHECK: u8 = 3;

/// The price of a command, without its bytes.
const COMMAND_PRICE: usize = 40;

/// The initial capacity of the command and reply buffers, which few commands exceed.
const INITIAL_BUFFER_BYTES: usize = 256;

/// The maximum capacity that a buffer retains for the next command.
const MAX_RETAINED_BUFFER_BYTES: usize = 64 << 10;

/// The host used while a library's top level runs, where no commands can be called.
pub struct NoHost;

impl ScriptHost for NoHost {
    fn call(
        &mut self,
        _: &CommandBuffer,
        budget: &Budget,
        _: &mut Vec<u8>,
    ) -> Result<(), Exhausted> {
        budget.abort()
    }

    fn permits(&self, _: &CommandBuffer) -> Option<bool> {
        None
    }
}

/// Sends a script's commands to the host, reusing the command and reply buffers.
pub struct CommandExecutor<'a> {
    host: &'a mut dyn ScriptHost,
    words: CommandBuffer,
    reply: Vec<u8>,
    /// Whether the shortcut has executed the command, so that only the reply is left to convert.
    is_executed: bool,
}

impl<'a> CommandExecutor<'a> {
    pub fn new(host: &'a mut dyn ScriptHost) -> CommandExecutor<'a> {
        CommandExecutor {
            host,
            words: CommandBuffer::with_capacity(INITIAL_BUFFER_BYTES),
            reply: Vec::with_capacity(INITIAL_BUFFER_BYTES),
            is_executed: false,
        }
    }

    /// `redis.call`, `redis.pcall` and `redis.acl_check_cmd`.
    pub fn handle_request(&mut self, call: &mut Call, request: u8) -> NativeResult {
        if request == ACL_CHECK {
            self.collect_arguments(call)?;
            let unknown = || NativeError::reply("Invalid command passed to redis.acl_check_cmd()");
            return call.push(Value::Boolean(self.host.permits(&self.words).ok_or_else(unknown)?));
        }
        let executed = self.execute(call);
        self.release_reply(call.budget);
        match executed {
            Err(NativeError::Reply(text)) if request == PCALL => {
                call.push(replies::tagged_table(call.state, "err", call.new_string(&text)?))
            }
            result => call.push(result?),
        }
    }

    /// The fast path that is tried before each `redis.call` and `redis.pcall`, from level 11 on.
    pub fn shortcut(
        &mut self,
        stack: &mut Stack,
        budget: &Budget,
        is_resp3: bool,
        is_discarded: bool,
    ) -> Option<()> {
        self.is_executed = false;
        if stack.arguments().len() == 0 {
            return None;
        }
        budget.spend(COMMAND_PRICE).ok()?;
        self.words.clear();
        for argument in stack.arguments() {
            match argument? {
                Scalar::String(word) => budget.append(&mut self.words.bytes, word).ok()?,
                Scalar::Number(number) => self.append_number(number, budget).ok()?,
                _ => return None,
            }
            self.words.end_argument();
        }
        self.send(budget).ok()?;
        self.is_executed = true;
        match self.reply[..] {
            _ if is_resp3 => None,
            [b'+' | b':' | b'$', ..] if is_discarded => budget.spend_bytes(self.reply.len()).ok(),
            _ => replies::push(stack, budget, &mut &self.reply[..]),
        }?;
        self.release_reply(budget);
        Some(())
    }

    fn release_reply(&mut self, budget: &Budget) {
        self.reply.clear();
        self.reply.shrink_to(MAX_RETAINED_BUFFER_BYTES);
        budget.set_reply_bytes(0);
    }

    fn append_number(&mut self, number: f64, budget: &Budget) -> NativeResult {
        let text = match budget.is_strict() {
            true => float_format::print(number, budget),
            false => numbers::print(number, numbers::ROUND_TRIP_DIGITS, budget),
        };
        self.words.bytes.extend(text?.as_bytes());
        Ok(())
    }

    fn send(&mut self, budget: &Budget) -> NativeResult {
        self.reply.clear();
        self.host.call(&self.words, budget, &mut self.reply)?;
        self.words.clear();
        self.words.bytes.shrink_to(MAX_RETAINED_BUFFER_BYTES);
        budget.set_reply_bytes(self.reply.len());
        Ok(())
    }

    fn execute<'v>(&mut self, call: &Call<'_, 'v>) -> NativeResult<Value<'v>> {
        if !self.is_executed {
            call.budget.spend(COMMAND_PRICE)?;
            self.collect_arguments(call)?;
            self.send(call.budget)?;
        }
        if self.reply.starts_with(b"-") {
            return Err(NativeError::Reply(error_text(&self.reply)));
        }
        replies::read(call, &mut &self.reply[..])
    }

    fn collect_arguments(&mut self, call: &Call) -> NativeResult {
        let none = "Please specify at least one argument for this redis lib call";
        require(call.count > 0, none)?;
        self.words.clear();
        for at in 0..call.count {
            match call.value(at) {
                Value::Number(number) => self.append_number(number, call.budget)?,
                Value::String(word) => call.append(&mut self.words.bytes, word.bytes())?,
                _ => {
                    let wrong = "Lua redis lib command arguments must be strings or integers";
                    return Err(NativeError::reply(wrong));
                }
            }
            self.words.end_argument();
        }
        Ok(())
    }
}

/// Normalizes an error message so that it begins with an error code.
fn error_text(given: &[u8]) -> Vec<u8> {
    let text = replies::until_nul(given.strip_prefix(b"-").unwrap_or(given));
    let code: &[u8] = if text.contains(&b' ') { b"" } else { b"ERR " };
    [code, replies::without_line_end(text)].concat()
}

fn reply_table(call: &mut Call, tag: &str, text: fn(&[u8]) -> Vec<u8>) -> NativeResult {
    let (tag, text) = match call.value(0) {
        Value::String(given) if call.count == 1 => {
            call.budget.spend(given.bytes().len())?;
            (tag, text(given.bytes()))
        }
        _ => ("err", b"ERR wrong number or type of arguments".to_vec()),
    };
    call.push(replies::tagged_table(call.state, tag, call.new_string(&text)?))
}

fn require(holds: bool, otherwise: &str) -> NativeResult {
    if holds { Ok(()) } else { Err(NativeError::reply(otherwise)) }
}

fn sha1hex(call: &mut Call) -> NativeResult {
    require(call.count == 1, "wrong number of arguments")?;
    let text = call.text_of(call.value(0))?.unwrap_or_default();
    call.budget.spend(32 + text.len() / 2)?;
    call.push_bytes(&sha(text))
}

fn setresp(call: &mut Call) -> NativeResult {
    require(call.count == 1, "redis.setresp() requires one argument.")?;
    let version = call.integer(0).unwrap_or(0);
    require(matches!(version, 2 | 3), "RESP version must be 2 or 3.")?;
    call.settings.is_resp3 = version == 3;
    Ok(())
}

/// Has no effect: every write is replicated.
fn set_repl(call: &mut Call) -> NativeResult {
    require(call.count == 1, "redis.set_repl() requires two arguments.")?;
    let invalid = "Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.";
    require(matches!(call.integer(0).unwrap_or(0), 0..=3), invalid)
}

/// Implements `redis.log`. Always logs at the `debug` level, because every node runs the script,
/// and runs it again when replaying the log.
fn log(call: &mut Call) -> NativeResult {
    require(call.count >= 2, "redis.log() requires two arguments or more.")?;
    let level = call.integer(0);
    require(level.is_ok(), "First argument must be a number (log level).")?;
    require(matches!(level?, 0..=3), "Invalid debug level.")?;
    let mut line = new_buffer();
    for at in 1..call.count {
        if let Some(text) = call.text_of(call.value(at))? {
            line.push(b' ');
            call.append(&mut line, text)?;
        }
    }
    call.budget.spend(line.len())?;
    log::debug!("script:{}", line.escape_ascii());
    Ok(())
}
