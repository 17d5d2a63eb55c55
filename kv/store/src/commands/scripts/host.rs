//! Executes the commands that a script calls, in the scope of the script's request.

use scripting::{Budget, CommandBuffer, Exhausted, ScriptHost};

use crate::commands::databases;
use crate::commands::row::{self, Call, CommandLookup, Price, PriceInput, ResolveError, Row};
use crate::keyspace::meter::OUT_OF_MEMORY;
use crate::keyspace::store::Store;
use crate::keyspace::view::View;
use crate::keyspace::work_costs::STEPS_PER_UNIT;
use crate::protocol::arguments::{self, Arguments};
use crate::protocol::categories::{CONNECTION, FAST};
use crate::protocol::key_uses::NO_KEYS;
use crate::protocol::reply;
use crate::users::checks::{AccessRequest, Refusal};

/// Commands that the server handles instead of the store. A script that calls one is told that it
/// is not allowed, rather than unknown.
const SERVER_COMMANDS: &[&str] = &[
    "auth",
    "client",
    "command",
    "config",
    "discard",
    "exec",
    "hello",
    "info",
    "multi",
    "quit",
    "readonly",
    "readwrite",
    "reset",
    "role",
    "unwatch",
    "watch",
];

/// Commands that are treated like [`SERVER_COMMANDS`] from level 10 on.
const SUBSCRIBER_COMMANDS: &[&str] =
    &["psubscribe", "punsubscribe", "ssubscribe", "subscribe", "sunsubscribe", "unsubscribe"];

/// The commands that scripts may call although the store does not have them.
pub const EMULATED_COMMANDS: &[&str] = &["ping", "echo", "time", "select"];

const WRONG_ARITY: &str = "ERR Wrong number of args calling Redis command from script";

/// A script's command is in memory twice: as separate arguments, and encoded.
const COPIES_OF_CALL: usize = 2;

/// The maximum capacity that the encoding buffer retains for the next command.
const MAX_RETAINED_BUFFER_BYTES: usize = 64 << 10;

/// Access to the store: mutable for a log entry, or read-only for a query.
pub enum Access<'a> {
    Write(&'a mut Store),
    Read(View<'a>),
}

impl Access<'_> {
    pub fn view(&self) -> View<'_> {
        match self {
            Access::Write(store) => store.view(),
            Access::Read(view) => *view,
        }
    }
}

/// A running script, as a client of the store.
pub struct ScriptClient<'a> {
    pub access: Access<'a>,
    /// The database that the script has selected.
    database: u8,
    may_write: bool,
    /// Whether the store is at its memory limit, and the script has not written yet.
    is_full: bool,
    is_traced: bool,
    find: CommandLookup,
    /// A reused buffer for encoding requests.
    encoded: Vec<u8>,
}

/// Returns the entry of `names` that matches the request's command name, if any.
#[inline]
fn match_command_name(names: &[&'static str], request: &Arguments) -> Option<&'static str> {
    let given = request.clone().shift();
    let initial = given.first()?.to_ascii_lowercase();
    let mut alike = names.iter().copied().filter(|name| name.as_bytes()[0] == initial);
    alike.find(|name| name.as_bytes().eq_ignore_ascii_case(given))
}

impl<'s> ScriptClient<'s> {
    pub fn new(
        access: Access<'s>,
        may_write: bool,
        is_full: bool,
        find: CommandLookup,
    ) -> ScriptClient<'s> {
        let database = access.view().scope.database;
        let is_traced = access.view().store.request.tracer.is_on();
        ScriptClient { access, database, may_write, is_full, is_traced, find, encoded: Vec::new() }
    }

    fn view(&self) -> View<'_> {
        self.access.view().of_database(self.database)
    }

    fn trace(&self, request: &Arguments) {
        if self.is_traced {
            self.view().store.request.tracer.note(self.database, request);
        }
    }

    fn is_forbidden(&self, request: &Arguments) -> bool {
        let store = self.view().store;
        match (self.find)(request.clone().shift()).filter(|row| row.level <= store.state.level) {
            Some(row) => !row.is_allowed_in_scripts(),
            None if store.is_metered()
                && match_command_name(SUBSCRIBER_COMMANDS, request).is_some() =>
            {
                true
            }
            None => match_command_name(SERVER_COMMANDS, request).is_some(),
        }
    }

    /// Returns the command that a script may run, with its arguments, or the text of an error.
    fn admit<'a>(
        &self,
        request: Arguments<'a>,
    ) -> Result<(&'static Row, Arguments<'a>), &'static str> {
        match row::resolve(self.find, request.clone(), self.view().store.state.level) {
            Ok((row, _)) if self.is_full && row.is_allowed_in_scripts() && row.needs_memory() => {
                Err(OUT_OF_MEMORY)
            }
            Ok((row, arguments))
                if row.is_allowed_in_scripts() && (self.may_write || !row.is_write()) =>
            {
                Ok((row, arguments))
            }
            _ if self.is_forbidden(&request) => {
                Err("ERR This Redis command is not allowed from script")
            }
            Ok(_) => Err("ERR Write commands are not allowed from read-only scripts."),
            Err(ResolveError::For(row)) if !row::arity_allows(row.arity, request.len()) => {
                Err(WRONG_ARITY)
            }
            Err(_) => Err("ERR Unknown Redis command called from script"),
        }
    }

    /// Checks the permissions of the script's user; `None` if scripts have no such command.
    fn check<'a>(&self, mut request: Arguments<'a>) -> Option<Result<(), Refusal<'a>>> {
        let View { store, scope, .. } = self.view();
        let claim = if let Some(name) = match_command_name(EMULATED_COMMANDS, &request) {
            let categories = if name == "time" { FAST } else { FAST.union(CONNECTION) };
            request.next();
            AccessRequest::new(name, categories, &NO_KEYS, request)
        } else {
            match row::resolve(self.find, request.clone(), store.state.level) {
                Ok((row, arguments)) => row.claim(arguments, store.state.level),
                Err(ResolveError::For(row)) => {
                    request.next();
                    row.claim(request, store.state.level)
                }
                Err(ResolveError::Unknown) => return None,
            }
        };
        Some(store.authorize(scope, claim))
    }

    fn emulate(&mut self, name: &str, arguments: &[&[u8]], reply: &mut Vec<u8>) {
        match (name, arguments) {
            ("ping", []) => reply::status(reply, "PONG"),
            ("ping" | "echo", [text]) => reply::bulk(reply, text),
            ("ping", _) => reply::wrong_arity(reply, name),
            // Use the same clock as `EXPIREAT`, because scripts pass the result to it.
            ("time", []) => {
                let now = self.view().now;
                let micros = now.time.0.saturating_add_signed(now.wall_offset.unwrap_or(0));
                reply::array(reply, 2);
                for part in [micros / 1_000_000, micros % 1_000_000] {
                    reply::bulk(reply, part.to_string().as_bytes());
                }
            }
            ("select", [number]) => match databases::parse_database_number(number) {
                Ok(number) => {
                    self.database = number;
                    reply::ok(reply);
                }
                Err(text) => reply::error(reply, text),
            },
            _ => reply::error(reply, WRONG_ARITY),
        }
    }

    fn execute(
        &mut self,
        request: Arguments,
        budget: &Budget,
        reply: &mut Vec<u8>,
    ) -> Result<(), Exhausted> {
        if !self.view().store.state.users.are_initial()
            && !self.view().store.is_replaying_source()
            && let Some(Err(denial)) = self.check(request.clone())
        {
            let what = match denial {
                Refusal::Key(_) => {
                    "access at least one of the keys mentioned in the command arguments"
                }
                Refusal::Channel(_) => "publish to the channel mentioned in the command",
                Refusal::Command(_) | Refusal::Unauthenticated => "run this command or subcommand",
            };
            reply::error(reply, &format!("ERR The user executing the script can't {what}"));
            return Ok(());
        }
        if let Some(name) = match_command_name(EMULATED_COMMANDS, &request) {
            self.trace(&request);
            self.emulate(name, &request.skip(1).collect::<Vec<_>>(), reply);
            return Ok(());
        }
        let admitted = self.admit(request.clone()).map_err(|text| reply::error(reply, text));
        let Ok((row, arguments)) = admitted else { return Ok(()) };
        self.trace(&request);
        self.is_full &= !row.is_write();
        let call = Call { row, arguments, reply, find: self.find };
        if !self.view().store.is_metered() {
            return self.run_at_level_9(call, budget);
        }
        // Bring the request's meter up to date with the steps and memory that Lua has used so far.
        let store = self.view().store;
        let before = (store.state.limits.steps - budget.steps_left()) as usize;
        store.meter().set_steps(before);
        let run_bytes = store.state.limits.scratch.saturating_sub(budget.bytes_left());
        store.meter().hold(run_bytes + COPIES_OF_CALL * request.byte_len());
        self.run(call);
        let meter = self.view().store.meter();
        budget.spend(meter.steps() - before)?;
        if meter.has_refused() { budget.abort() } else { Ok(()) }
    }

    fn run_at_level_9(&mut self, call: Call, budget: &Budget) -> Result<(), Exhausted> {
        let (row, arguments) = (call.row, call.arguments.clone());
        let grown = matches!(row.price, Price::Growth(_)).then(|| arguments.clone().shift());
        budget.spend(PriceInput { view: self.view(), row, arguments }.price())?;
        let string_steps =
            |view: View| grown.and_then(|key| view.get(key)).map_or(0, <[u8]>::len) / 8;
        let before = string_steps(self.view());
        // Discard the work counted for earlier commands, or for queries that ran only on this node.
        self.view().take_spent();
        self.run(call);
        budget.spend(self.view().take_spent().saturating_mul(STEPS_PER_UNIT))?;
        budget.spend(string_steps(self.view()).saturating_sub(before))
    }

    fn run(&mut self, mut call: Call) {
        match &mut self.access {
            Access::Write(store) => store.in_database(self.database, |store| call.apply(store)),
            Access::Read(view) => call.query(view.of_database(self.database)),
        }
    }
}

impl ScriptHost for ScriptClient<'_> {
    fn call(
        &mut self,
        words: &CommandBuffer,
        budget: &Budget,
        reply: &mut Vec<u8>,
    ) -> Result<(), Exhausted> {
        let mut encoded = std::mem::take(&mut self.encoded);
        arguments::encode_into(words.iter(), &mut encoded);
        let executed = self.execute(Arguments::decode_unchecked(&encoded), budget, reply);
        encoded.clear();
        encoded.shrink_to(MAX_RETAINED_BUFFER_BYTES);
        self.encoded = encoded;
        executed
    }

    fn permits(&self, words: &CommandBuffer) -> Option<bool> {
        let encoded = arguments::encode(words.iter());
        let request = Arguments::decode_unchecked(&encoded);
        if self.is_forbidden(&request) {
            return Some(false);
        }
        self.check(request).map(|checked| checked.is_ok())
    }
}
