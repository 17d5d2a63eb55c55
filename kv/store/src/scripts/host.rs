//! Executes the commands that a script calls, in the scope of the script's request.

use scripting::{Budget, Exhausted, Host, Words};

use super::prices;
use crate::arguments::{self, Arguments};
use crate::categories::{CONNECTION, FAST};
use crate::command::{Command, Keys};
use crate::commands::{self, Invalid};
use crate::users::{Attempt, Denial};
use crate::view::View;
use crate::{Store, databases, reply};

/// The commands that scripts may not call: those that run scripts, and those of a connection or a node.
const FORBIDDEN: &[&str] = &[
    "eval",
    "evalsha",
    "eval_ro",
    "evalsha_ro",
    "fcall",
    "fcall_ro",
    "script",
    "function",
    "acl",
    "auth",
    "hello",
    "client",
    "quit",
    "reset",
    "multi",
    "exec",
    "discard",
    "watch",
    "unwatch",
    "readonly",
    "readwrite",
    "config",
    "info",
    "role",
    "command",
];

/// The commands that scripts may call although the store does not have them.
const EMULATED: &[&str] = &["ping", "echo", "time", "select"];

const WRONG_ARITY: &str = "ERR Wrong number of args calling Redis command from script";

/// The store, as a command or as a query has it.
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
pub struct Caller<'a> {
    pub access: Access<'a>,
    /// The database that the script has selected.
    database: u8,
    may_write: bool,
    /// Memory for the next request.
    encoded: Vec<u8>,
}

/// Returns the one of `names` that a request begins with.
#[inline]
fn listed(names: &[&'static str], request: &Arguments) -> Option<&'static str> {
    let given = request.clone().shift();
    let initial = given.first()?.to_ascii_lowercase();
    let mut alike = names.iter().copied().filter(|name| name.as_bytes()[0] == initial);
    alike.find(|name| name.as_bytes().eq_ignore_ascii_case(given))
}

impl<'s> Caller<'s> {
    pub fn new(access: Access<'s>, may_write: bool) -> Caller<'s> {
        Caller { database: access.view().scope.database, access, may_write, encoded: Vec::new() }
    }

    fn view(&self) -> View<'_> {
        self.access.view().of_database(self.database)
    }

    /// Returns the command that a script may run, with its arguments, or the text of an error.
    fn admit<'a>(
        &self,
        request: Arguments<'a>,
    ) -> Result<(&'static Command, Arguments<'a>), &'static str> {
        if listed(FORBIDDEN, &request).is_some() {
            return Err("ERR This Redis command is not allowed from script");
        }
        let count = request.len();
        match commands::resolve(request, self.view().store.level) {
            Ok((command, _)) if command.is_write() && !self.may_write => {
                Err("ERR Write commands are not allowed from read-only scripts.")
            }
            Ok(resolved) => Ok(resolved),
            Err(Invalid::For(command)) if !command.takes(count) => Err(WRONG_ARITY),
            Err(_) => Err("ERR Unknown Redis command called from script"),
        }
    }

    /// Checks the rights of the script's user; `None` if scripts have no such command.
    fn check<'a>(&self, mut request: Arguments<'a>) -> Option<Result<(), Denial<'a>>> {
        let View { store, scope, .. } = self.view();
        let attempt = if let Some(name) = listed(EMULATED, &request) {
            let categories = if name == "time" { FAST } else { FAST.and(CONNECTION) };
            request.next();
            Attempt { name, categories, keys: Keys::None, writes: false, arguments: request }
        } else {
            match commands::resolve(request.clone(), store.level) {
                Ok((command, arguments)) => Attempt::of(command, arguments),
                Err(Invalid::For(command)) => {
                    request.next();
                    Attempt::of(command, request)
                }
                Err(Invalid::Unknown) => return None,
            }
        };
        Some(store.users.check(scope.user, attempt))
    }

    fn emulate(&mut self, name: &str, arguments: &[&[u8]], reply: &mut Vec<u8>) {
        match (name, arguments) {
            ("ping", []) => reply::status(reply, "PONG"),
            ("ping" | "echo", [text]) => reply::bulk(reply, text),
            ("ping", _) => reply::wrong_arity(reply, name),
            // On the scale of `EXPIREAT`, to which scripts pass it.
            ("time", []) => {
                let now = self.view().now;
                let micros = now.time.0.saturating_add_signed(now.ahead.unwrap_or(0));
                reply::array(reply, 2);
                for part in [micros / 1_000_000, micros % 1_000_000] {
                    reply::bulk(reply, part.to_string().as_bytes());
                }
            }
            ("select", [number]) => match databases::number(number) {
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
        if !self.view().store.users.are_initial()
            && let Some(Err(denial)) = self.check(request.clone())
        {
            let what = match denial {
                Denial::Key(_) => {
                    "access at least one of the keys mentioned in the command arguments"
                }
                Denial::Command(_) | Denial::Stranger => "run this command or subcommand",
            };
            reply::error(reply, &format!("ERR The user executing the script can't {what}"));
            return Ok(());
        }
        if let Some(name) = listed(EMULATED, &request) {
            self.emulate(name, &request.skip(1).collect::<Vec<_>>(), reply);
            return Ok(());
        }
        let admitted = self.admit(request).map_err(|text| reply::error(reply, text));
        let Ok((command, arguments)) = admitted else { return Ok(()) };
        budget.spend(prices::of_work(self.view(), command, arguments.clone()))?;
        let before = prices::of_growing(self.view(), command, arguments.clone());
        self.view().take_spent(); // by earlier commands, or by queries of this node alone
        match &mut self.access {
            Access::Write(store) => store.in_database(self.database, |store| {
                store.run(command, &mut arguments.clone(), reply)
            }),
            Access::Read(view) => {
                view.of_database(self.database).run(command, &mut arguments.clone(), reply)
            }
        }
        budget.spend(self.view().take_spent().saturating_mul(prices::OF_UNIT))?;
        budget.spend(prices::of_growing(self.view(), command, arguments).saturating_sub(before))
    }
}

impl Host for Caller<'_> {
    fn call(
        &mut self,
        words: &Words,
        budget: &Budget,
        reply: &mut Vec<u8>,
    ) -> Result<(), Exhausted> {
        let mut encoded = std::mem::take(&mut self.encoded);
        encoded.clear();
        arguments::encode_into(words.iter(), &mut encoded);
        let executed = self.execute(Arguments::again(&encoded), budget, reply);
        self.encoded = encoded;
        executed
    }

    fn permits(&self, words: &Words) -> Option<bool> {
        let encoded = arguments::encode(words.iter());
        let request = Arguments::again(&encoded);
        if listed(FORBIDDEN, &request).is_some() {
            return Some(false);
        }
        self.check(request).map(|checked| checked.is_ok())
    }
}
