//! The table of the commands that the server answers itself. `store::commands` has the others.

use messages::Level;
use store::arguments::Arguments;
use store::commands::{Invalid, Keys, takes};
use store::reply;

use super::fetch::Fetch;
use super::state::{Call, ConnectionState, Node};
use super::{backup, info, members, own, parameters, role};

/// A command, or a subcommand, which is named `container|subcommand`.
#[derive(Clone, Copy, Debug)]
pub struct Command {
    /// The name in lower case, as error replies print it.
    pub name: &'static str,
    /// Number of words in a request, in the notation of Redis. The container's name counts, too.
    arity: i32,
    pub kind: Kind,
    /// Appends the reply, and may change the connection's state.
    handler: Handler,
}

type Handler = fn(&mut ConnectionState, Call);

/// Handling that a command needs besides its reply.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// The command needs nothing besides its reply.
    Plain,
    /// The node must fetch this information first.
    Fetch(Fetch),
    /// The command changes how later requests are executed.
    Mode,
    /// The command has subcommands.
    Container(&'static [Command]),
    /// The command belongs to a session, and the log determines its reply.
    Session(SessionCommand),
    // `routing` applies the effects of these on transactions as soon as it reads them.
    Select,
    Multi,
    Exec,
    Discard,
    Watch,
    Unwatch,
    Reset,
    Quit,
}

/// A command of sessions.
#[derive(Clone, Copy, Debug)]
pub enum SessionCommand {
    Open,
    Close,
    Do,
    Outcome,
}

use Kind::{Container, Mode, Plain, Session};

/// The commands that the server answers itself.
pub static COMMANDS: &[Command] = &[
    command("ping", -1, Plain, ConnectionState::ping),
    command("echo", 2, Plain, |_, mut call| reply::bulk(call.out, call.arguments.shift())),
    command("time", 1, Plain, ConnectionState::time),
    command("hello", -1, Plain, ConnectionState::hello),
    command("auth", -2, Plain, ConnectionState::auth),
    command("client", -2, Container(CLIENT), ConnectionState::done),
    // Without a subcommand, Redis lists all commands with their flags. Clients do not need that.
    command("command", -1, Container(COMMAND), |_, call| reply::array(call.out, 0)),
    command("config", -2, Container(CONFIG), ConnectionState::done),
    command("info", -1, Kind::Fetch(Fetch::Keyspace), info::info),
    command("role", 1, Plain, role::role),
    command("readonly", 1, Mode, ConnectionState::readonly),
    command("readwrite", 1, Mode, ConnectionState::readwrite),
    command("select", 2, Kind::Select, ConnectionState::select),
    command("multi", 1, Kind::Multi, ConnectionState::done),
    command("exec", 1, Kind::Exec, ConnectionState::done),
    command("discard", 1, Kind::Discard, ConnectionState::done),
    command("watch", -2, Kind::Watch, ConnectionState::done),
    command("unwatch", 1, Kind::Unwatch, ConnectionState::done),
    command("reset", 1, Kind::Reset, ConnectionState::reset),
    command("quit", -1, Kind::Quit, ConnectionState::quit),
    command("raft.status", 1, Kind::Fetch(Fetch::Files), own::status),
    command("raft.history", 1, Plain, own::history),
    command("raft.staleness", 2, Mode, ConnectionState::staleness),
    command("raft.position", 1, Plain, own::position),
    command("raft.log", 2, Kind::Fetch(Fetch::Log), own::log),
    command("raft.snapshot", 1, Kind::Fetch(Fetch::Snapshot), own::snapshot),
    command("raft.backup", -2, Container(BACKUP), ConnectionState::done),
    command("raft.upgrade", 1, Kind::Fetch(Fetch::Level), own::upgrade),
    command("raft.transfer", -1, Kind::Fetch(Fetch::Order), members::carried_out),
    command("raft.set", 3, Kind::Fetch(Fetch::Order), members::carried_out),
    command("raft.member", -2, Container(MEMBER), ConnectionState::done),
    command("raft.session", -2, Container(SESSION), ConnectionState::done),
    command("raft.do", -4, Session(SessionCommand::Do), ConnectionState::done),
    command("raft.outcome", 3, Session(SessionCommand::Outcome), ConnectionState::done),
];

const CLIENT: &[Command] = &[
    command("client|setname", 3, Plain, ConnectionState::client_setname),
    command("client|getname", 2, Plain, ConnectionState::client_getname),
    command("client|id", 2, Plain, |state, call| reply::integer(call.out, state.id as i64)),
    command("client|setinfo", 4, Plain, ConnectionState::client_setinfo),
];

const COMMAND: &[Command] = &[
    command("command|count", 2, Plain, command_count),
    command("command|docs", -2, Plain, |state, call| state.protocol.put_map(0, call.out)),
    command("command|getkeys", -4, Plain, command_getkeys),
];

const CONFIG: &[Command] = &[command("config|get", -3, Plain, parameters::config_get)];

const BACKUP: &[Command] = &[
    command("raft.backup|begin", 2, Kind::Fetch(Fetch::Backup), backup::on_begin),
    command("raft.backup|read", 2, Kind::Fetch(Fetch::Part), backup::on_read),
];

const SESSION: &[Command] = &[
    command("raft.session|open", 2, Session(SessionCommand::Open), ConnectionState::done),
    command("raft.session|close", 3, Session(SessionCommand::Close), ConnectionState::done),
];

const MEMBER: &[Command] = &[
    command("raft.member|add", -8, Kind::Fetch(Fetch::Order), members::carried_out),
    command("raft.member|remove", -4, Kind::Fetch(Fetch::Order), members::carried_out),
    command("raft.member|promote", 4, Kind::Fetch(Fetch::Order), members::carried_out),
    command("raft.member|move", 6, Kind::Fetch(Fetch::Order), members::carried_out),
];

const fn command(name: &'static str, arity: i32, kind: Kind, handler: Handler) -> Command {
    Command { name, arity, kind, handler }
}

fn command_count(_: &mut ConnectionState, call: Call) {
    reply::count(call.out, store::commands::all().len() + COMMANDS.len());
}

/// Replies with the keys in a request. `WATCH` is the only command with keys that the store does not
/// execute.
fn command_getkeys(_: &mut ConnectionState, call: Call) {
    let Call { mut arguments, out, .. } = call;
    let count = arguments.len();
    let resolved = store::commands::resolve(arguments.clone(), Level::NEWEST);
    let name = arguments.shift();
    let (stored, arguments) = match resolved {
        Ok((command, arguments)) => (Some(command), arguments),
        Err(Invalid::For(command)) => (Some(command), arguments),
        Err(Invalid::Unknown) => (None, arguments),
    };
    let (keys, arity) = match (stored, find(name)) {
        (Some(command), _) => (command.keys, command.arity),
        (None, Some(command)) if command.name == "watch" => (Keys::All, command.arity),
        (None, Some(command)) => (Keys::None, command.arity),
        (None, None) => return reply::error(out, "ERR Invalid command specified"),
    };
    if matches!(keys, Keys::None | Keys::Unnamed) {
        return reply::error(out, "ERR The command has no key arguments");
    }
    if !takes(arity, count) {
        let error = "ERR Invalid number of arguments specified for command";
        return reply::error(out, error);
    }
    let keys: Vec<&[u8]> = keys.of(arguments).into_iter().flatten().collect();
    reply::array(out, keys.len());
    keys.iter().for_each(|key| reply::bulk(out, key));
}

/// Finds a command by its name, in any case.
pub fn find(name: &[u8]) -> Option<&'static Command> {
    COMMANDS.iter().find(|command| name.eq_ignore_ascii_case(command.name.as_bytes()))
}

impl Command {
    /// Returns the subcommand that a request names, or else the command itself. The error is the
    /// name of an unknown subcommand.
    fn named<'a>(&'static self, request: &Arguments<'a>) -> Result<&'static Command, &'a [u8]> {
        let Container(subcommands) = self.kind else { return Ok(self) };
        let Some(name) = request.clone().nth(1) else { return Ok(self) };
        let begin = self.name.len() + 1;
        let is_it = |each: &&Command| name.eq_ignore_ascii_case(&each.name.as_bytes()[begin..]);
        subcommands.iter().find(is_it).ok_or(name)
    }

    /// Returns the command or subcommand that executes a request, or `None` if the subcommand is
    /// unknown or the number of arguments is wrong.
    pub fn resolve(&'static self, request: &Arguments) -> Option<&'static Command> {
        self.named(request).ok().filter(|command| takes(command.arity, request.len()))
    }

    /// Appends the error for a request that [`resolve`](Command::resolve) does not accept.
    pub fn refuse(&'static self, request: &Arguments, out: &mut Vec<u8>) {
        match self.named(request) {
            Ok(command) => reply::wrong_arity(out, command.name),
            Err(name) => reply::unknown_subcommand(out, &self.name.to_uppercase(), name),
        }
    }

    /// Returns the arguments after the name and the subcommand.
    pub fn arguments<'a>(&self, mut request: Arguments<'a>) -> Arguments<'a> {
        for _ in self.name.split('|') {
            request.next();
        }
        request
    }

    /// Executes a request that was accepted, and appends the reply.
    pub fn run(&self, state: &mut ConnectionState, node: &Node, request: &[u8], out: &mut Vec<u8>) {
        let arguments = self.arguments(Arguments::again(request));
        (self.handler)(state, Call { node, arguments, out });
    }

    /// Returns whether the command or one of its subcommands belongs to sessions.
    pub fn is_of_sessions(&self) -> bool {
        match self.kind {
            Session(_) => true,
            Container(subcommands) => subcommands.iter().any(Command::is_of_sessions),
            _ => false,
        }
    }

    /// Returns whether a batch must end with this command, because later requests depend on it.
    pub fn ends_batch(&self) -> bool {
        let is_last = matches!(
            self.kind,
            Mode | Kind::Reset | Kind::Quit | Kind::Fetch(Fetch::Backup | Fetch::Part)
        );
        is_last || self.is_order()
    }

    /// Returns whether the command or its subcommands are orders to the leader.
    pub fn is_order(&self) -> bool {
        match self.kind {
            Kind::Fetch(fetch) => fetch == Fetch::Order,
            Container(subcommands) => subcommands.iter().any(Command::is_order),
            _ => false,
        }
    }

    /// Returns whether the command is executed even while a database that does not exist is
    /// selected.
    pub fn leaves_database(&self) -> bool {
        matches!(self.kind, Kind::Select | Kind::Reset | Kind::Quit)
    }
}
