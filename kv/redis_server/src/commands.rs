//! The table of the commands that the server answers itself. `store::rows` has the others.

mod admin_kinds;

use store::arguments::Arguments;
use store::categories::{
    ADMIN, BLOCKING, CONNECTION, Categories, DANGEROUS, FAST, NONE, PUBSUB, TRANSACTION,
};
use store::commands::{Keys, arity_allows};
use store::reply;
use store::rows::{KeyUses, NO_KEY, NO_KEYS, WATCHED, keys};
use store::subscriptions::SubscriptionKind::{self, Channel, Pattern, Shard};
use store::users::AccessRequest;

use self::admin_kinds::Placement::{self, Anywhere, EndsBatch, OutsideMulti};
pub use self::admin_kinds::Power;
use self::admin_kinds::Power::{Change, Digests, Export, Inspect, Maintain, StaleExport, Takeover};
use crate::connection_state::{Call, ConnectionState};
use crate::fetch::Fetch;
use crate::handlers::{
    acl, clients, cluster, durability, info, latency, memory, parameters, replication, role,
    slowlog, tracking, traffic,
};

/// A command, or a subcommand, which is named `container|subcommand`.
#[derive(Clone, Copy, Debug)]
pub struct Command {
    /// The name in lower case, as error replies print it.
    pub name: &'static str,
    /// Number of words in a request, in the notation of Redis. The container's name counts, too.
    pub arity: i32,
    /// The ACL categories, without those that are implied by others.
    pub categories: Categories,
    pub kind: Kind,
    pub handler: Handler,
}

/// The code that executes a command.
#[derive(Clone, Copy, Debug)]
pub enum Handler {
    /// Appends the reply, and may change the connection's state.
    Function(fn(&mut ConnectionState, Call)),
    /// A function of `catalog`. It reads this table, so the table does not refer to it.
    Catalog(CatalogCommand),
    /// The dispatcher in `host/admin`, whose reply is fetched before.
    Admin,
}

/// A command that asks about other commands, and is executed by `catalog`.
#[derive(Clone, Copy, Debug)]
pub enum CatalogCommand {
    Count,
    Info,
    Docs,
    List,
    Keys,
    KeysAndFlags,
    Help,
    Category,
    DryRun,
}

/// Handling that a command needs besides its reply.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// The command needs nothing besides its reply.
    Plain,
    /// The node must fetch this information first.
    Fetch(Fetch),
    /// An administrative command, which the node executes.
    Admin(Power, Placement),
    /// The command changes how later requests are executed.
    Mode,
    /// The command may change the connection's user.
    Login,
    /// The command reports on the ACL users.
    Users,
    /// The command inspects, pauses or closes client connections.
    Clients,
    /// The reply may be a thousand times as long as the request.
    LargeReply,
    /// The command has subcommands.
    Container(&'static [Command]),
    /// The command belongs to a session, and the log determines its reply.
    Session(SessionCommand),
    /// The command subscribes (`true`) or unsubscribes (`false`). The hub produces the reply.
    Subscription(SubscriptionKind, bool),
    /// The command starts or stops a stream of messages from this node, such as `MONITOR` or
    /// replication. It is not allowed in a transaction.
    MessageStream,
    // `connection::routing` applies the effects of these on transactions as soon as it reads them.
    Select,
    Multi,
    Exec,
    Discard,
    Watch,
    Unwatch,
    Reset,
    Quit,
}

/// A command for exactly-once sessions.
#[derive(Clone, Copy, Debug)]
pub enum SessionCommand {
    Open,
    Close,
    Do,
    Outcome,
}

use Kind::{Clients, Container, LargeReply, Mode, Plain, Session, Subscription};

const REPLY_OK: fn(&mut ConnectionState, Call) = ConnectionState::reply_ok;

/// The commands that the server answers itself.
pub static COMMANDS: &[Command] = &[
    command("ping", -1, CONNECTION.union(FAST), Plain, ConnectionState::ping),
    command("echo", 2, CONNECTION.union(FAST), Plain, |_, mut call| {
        reply::bulk(call.out, call.arguments.shift())
    }),
    command("time", 1, FAST, Plain, ConnectionState::time),
    command("hello", -1, CONNECTION.union(FAST), Kind::Login, ConnectionState::hello),
    command("auth", -2, CONNECTION.union(FAST), Kind::Login, ConnectionState::auth),
    command("acl", -2, NONE, Container(ACL), REPLY_OK),
    command("client", -2, NONE, Container(CLIENT), REPLY_OK),
    lookup("command", -1, CONNECTION, Container(COMMAND), CatalogCommand::Info),
    command("slowlog", -2, NONE, Container(SLOWLOG), REPLY_OK),
    command("latency", -2, NONE, Container(LATENCY), REPLY_OK),
    command("config", -2, NONE, Container(CONFIG), REPLY_OK),
    command("info", -1, DANGEROUS, Kind::Fetch(Fetch::Keyspace), info::info),
    command("memory", -2, NONE, Container(MEMORY), REPLY_OK),
    command("module", -2, NONE, Container(MODULE), REPLY_OK),
    command(
        "wait",
        3,
        CONNECTION.union(BLOCKING),
        Kind::Fetch(Fetch::ReplicationCount),
        durability::wait,
    ),
    command(
        "waitaof",
        4,
        CONNECTION.union(BLOCKING),
        Kind::Fetch(Fetch::ReplicationCount),
        durability::wait,
    ),
    command("bgsave", -1, ADMIN, Plain, durability::bgsave),
    command("lastsave", 1, ADMIN.union(FAST), Plain, durability::lastsave),
    command("role", 1, ADMIN.union(FAST), Plain, role::role),
    command("cluster", -2, NONE, Container(CLUSTER), REPLY_OK),
    command("asking", 1, CONNECTION.union(FAST), Plain, cluster::asking),
    command("readonly", 1, CONNECTION.union(FAST), Mode, ConnectionState::readonly),
    command("readwrite", 1, CONNECTION.union(FAST), Mode, ConnectionState::readwrite),
    command("select", 2, CONNECTION.union(FAST), Kind::Select, ConnectionState::select),
    command("multi", 1, TRANSACTION.union(FAST), Kind::Multi, REPLY_OK),
    command("exec", 1, TRANSACTION, Kind::Exec, REPLY_OK),
    command("discard", 1, TRANSACTION.union(FAST), Kind::Discard, REPLY_OK),
    command("watch", -2, TRANSACTION.union(FAST), Kind::Watch, REPLY_OK),
    command("unwatch", 1, TRANSACTION.union(FAST), Kind::Unwatch, REPLY_OK),
    command("reset", 1, CONNECTION.union(FAST), Kind::Reset, ConnectionState::reset),
    command("quit", -1, CONNECTION.union(FAST), Kind::Quit, ConnectionState::quit),
    command("subscribe", -2, PUBSUB, Subscription(Channel, true), REPLY_OK),
    command("unsubscribe", -1, PUBSUB, Subscription(Channel, false), REPLY_OK),
    command("psubscribe", -2, PUBSUB, Subscription(Pattern, true), REPLY_OK),
    command("punsubscribe", -1, PUBSUB, Subscription(Pattern, false), REPLY_OK),
    command("ssubscribe", -2, PUBSUB, Subscription(Shard, true), REPLY_OK),
    command("sunsubscribe", -1, PUBSUB, Subscription(Shard, false), REPLY_OK),
    command("monitor", 1, ADMIN, Kind::MessageStream, tracking::monitor),
    command("replconf", -1, ADMIN, Kind::MessageStream, replication::replconf),
    command("sync", 1, ADMIN, Kind::MessageStream, replication::sync),
    command("psync", -3, ADMIN, Kind::MessageStream, replication::sync),
    admin("raft.status", -1, Inspect, EndsBatch),
    admin("raft.history", 1, Inspect, Anywhere),
    admin("raft.record", 2, Inspect, Anywhere),
    command("raft.traffic", 2, ADMIN, Clients, traffic::traffic),
    command("raft.staleness", 2, CONNECTION.union(FAST), Mode, ConnectionState::staleness),
    command("raft.position", 1, CONNECTION.union(FAST), Plain, ConnectionState::position),
    admin("raft.log", 2, Inspect, Anywhere),
    admin("raft.snapshot", 1, Maintain, Anywhere),
    admin("raft.verify", 1, Maintain, Anywhere),
    command("raft.backup", -2, NONE, Container(BACKUP), REPLY_OK),
    admin("raft.upgrade", 1, Change, Anywhere),
    admin("raft.transfer", -1, Change, OutsideMulti),
    admin("raft.takeover", -1, Takeover, OutsideMulti),
    admin("raft.set", 3, Change, OutsideMulti),
    command("raft.member", -2, NONE, Container(MEMBER), REPLY_OK),
    command("raft.session", -2, NONE, Container(SESSION), REPLY_OK),
    command("raft.do", -4, DANGEROUS, Session(SessionCommand::Do), REPLY_OK),
    command("raft.outcome", 3, DANGEROUS, Session(SessionCommand::Outcome), REPLY_OK),
];

const ACL: &[Command] = &[
    command("acl|whoami", 2, NONE, Plain, acl::whoami),
    lookup("acl|cat", -2, NONE, Plain, CatalogCommand::Category),
    command("acl|genpass", -2, NONE, Plain, acl::genpass),
    command("acl|help", 2, NONE, Plain, |_, call| reply::lines(call.out, acl::HELP)),
    command("acl|users", 2, ADMIN, Kind::Users, acl::users),
    command("acl|list", 2, ADMIN, Kind::Users, acl::list),
    command("acl|getuser", 3, ADMIN, Kind::Users, acl::getuser),
    lookup("acl|dryrun", -4, ADMIN, Kind::Users, CatalogCommand::DryRun),
    command("acl|log", -2, ADMIN, Plain, acl::log),
    command("acl|save", 2, ADMIN, Plain, REPLY_OK),
];

const CLIENT: &[Command] = &[
    command("client|setname", 3, CONNECTION, Plain, ConnectionState::client_setname),
    command("client|getname", 2, CONNECTION, Plain, ConnectionState::client_getname),
    command("client|id", 2, CONNECTION, Plain, |state, call| {
        reply::integer(call.out, state.client.id as i64)
    }),
    command("client|setinfo", 4, CONNECTION, Plain, ConnectionState::client_setinfo),
    command("client|info", 2, CONNECTION, Clients, clients::info),
    command("client|list", -2, CONNECTION.union(ADMIN), Clients, clients::list),
    command("client|kill", -3, CONNECTION.union(ADMIN), Clients, clients::kill),
    command("client|unblock", -3, CONNECTION.union(ADMIN), Clients, clients::unblock),
    command("client|capa", -3, CONNECTION, Plain, clients::accept_capabilities),
    command("client|no-evict", 3, CONNECTION.union(ADMIN), Plain, clients::no_evict),
    command("client|no-touch", 3, CONNECTION, Mode, clients::no_touch),
    command("client|pause", -3, CONNECTION.union(ADMIN), Clients, clients::pause),
    command("client|unpause", 2, CONNECTION.union(ADMIN), Clients, clients::unpause),
    command("client|tracking", -3, CONNECTION, Kind::MessageStream, tracking::tracking),
    command("client|caching", 3, CONNECTION, Plain, tracking::caching),
    command("client|getredir", 2, CONNECTION, Plain, tracking::getredir),
    command("client|trackinginfo", 2, CONNECTION, LargeReply, tracking::trackinginfo),
    command("client|reply", 3, CONNECTION, Plain, clients::set_reply_mode),
    command("client|help", 2, CONNECTION, Plain, |_, call| reply::lines(call.out, clients::HELP)),
];

const CLUSTER: &[Command] = &[
    command("cluster|slots", 2, NONE, Kind::Fetch(Fetch::Leader), cluster::slots),
    command("cluster|shards", 2, NONE, Kind::Fetch(Fetch::Leader), cluster::shards),
    command("cluster|nodes", 2, NONE, Kind::Fetch(Fetch::Leader), cluster::nodes),
    command("cluster|replicas", 3, ADMIN, Kind::Fetch(Fetch::Leader), cluster::replicas),
    command("cluster|slaves", 3, ADMIN, Kind::Fetch(Fetch::Leader), cluster::replicas),
    command("cluster|info", 2, NONE, Kind::Fetch(Fetch::Leader), cluster::info),
    command("cluster|myid", 2, NONE, Plain, cluster::myid),
    command("cluster|myshardid", 2, NONE, Plain, cluster::myshardid),
    command("cluster|keyslot", 3, NONE, Plain, cluster::keyslot),
    command("cluster|help", 2, NONE, Plain, cluster::help),
];

const COMMAND: &[Command] = &[
    lookup("command|count", 2, CONNECTION, Plain, CatalogCommand::Count),
    lookup("command|info", -2, CONNECTION, LargeReply, CatalogCommand::Info),
    lookup("command|docs", -2, CONNECTION, LargeReply, CatalogCommand::Docs),
    lookup("command|list", -2, CONNECTION, LargeReply, CatalogCommand::List),
    lookup("command|getkeys", -4, CONNECTION, Plain, CatalogCommand::Keys),
    lookup("command|getkeysandflags", -4, CONNECTION, Plain, CatalogCommand::KeysAndFlags),
    lookup("command|help", 2, CONNECTION, Plain, CatalogCommand::Help),
];

const CONFIG: &[Command] = &[
    command("config|get", -3, ADMIN, Kind::Fetch(Fetch::ClusterConfig), parameters::config_get),
    command(
        "config|set",
        -4,
        ADMIN,
        Kind::Fetch(Fetch::ClusterConfigChange),
        parameters::config_set,
    ),
    command("config|resetstat", 2, ADMIN, Plain, parameters::config_resetstat),
    command("config|help", 2, NONE, Plain, |_, call| reply::lines(call.out, parameters::HELP)),
];

const MEMORY: &[Command] =
    &[command("memory|stats", 2, NONE, Kind::Fetch(Fetch::Keyspace), memory::stats)];

const MODULE: &[Command] = &[
    command("module|list", 2, ADMIN, Plain, |_, call| reply::array(call.out, 0)),
    command("module|help", 2, NONE, Plain, |_, call| {
        reply::lines(call.out, &["MODULE LIST", "Is empty, since this server loads no modules."])
    }),
];

const SLOWLOG: &[Command] = &[
    command("slowlog|get", -2, ADMIN, Clients, slowlog::get),
    command("slowlog|len", 2, ADMIN, Plain, slowlog::len),
    command("slowlog|reset", 2, ADMIN, Plain, slowlog::reset),
    command("slowlog|help", 2, NONE, Plain, |_, call| reply::lines(call.out, slowlog::HELP)),
];

const LATENCY: &[Command] = &[
    command("latency|latest", 2, ADMIN, Plain, latency::latest),
    command("latency|history", 3, ADMIN, LargeReply, latency::history),
    command("latency|graph", 3, ADMIN, LargeReply, latency::graph),
    command("latency|doctor", 2, ADMIN, Kind::Fetch(Fetch::Stages), latency::doctor),
    command("latency|reset", -2, ADMIN, Plain, latency::reset),
    command("latency|histogram", -2, ADMIN, LargeReply, latency::histogram),
    command("latency|help", 2, NONE, Plain, |_, call| reply::lines(call.out, latency::HELP)),
];

const BACKUP: &[Command] = &[
    admin("raft.backup|begin", -2, Export, OutsideMulti),
    admin("raft.backup|stale", 2, StaleExport, OutsideMulti),
    admin("raft.backup|digests", -2, Digests, OutsideMulti),
    admin("raft.backup|read", 2, Inspect, EndsBatch),
    admin("raft.backup|log", -2, Export, OutsideMulti),
    admin("raft.backup|report", 3, Export, OutsideMulti),
    admin("raft.backup|forget", 2, Export, OutsideMulti),
];

const SESSION: &[Command] = &[
    command("raft.session|open", 2, DANGEROUS, Session(SessionCommand::Open), REPLY_OK),
    command("raft.session|close", 3, DANGEROUS, Session(SessionCommand::Close), REPLY_OK),
];

const MEMBER: &[Command] = &[
    admin("raft.member|add", -8, Change, OutsideMulti),
    admin("raft.member|remove", -4, Change, OutsideMulti),
    admin("raft.member|promote", 4, Change, OutsideMulti),
    admin("raft.member|swap", 3, Change, OutsideMulti),
    admin("raft.member|move", 6, Change, OutsideMulti),
];

const fn command(
    name: &'static str,
    arity: i32,
    categories: Categories,
    kind: Kind,
    function: fn(&mut ConnectionState, Call),
) -> Command {
    Command { name, arity, categories, kind, handler: Handler::Function(function) }
}

/// Builds the table row of a command that `catalog` executes.
const fn lookup(
    name: &'static str,
    arity: i32,
    categories: Categories,
    kind: Kind,
    lookup: CatalogCommand,
) -> Command {
    Command { name, arity, categories, kind, handler: Handler::Catalog(lookup) }
}

/// Builds the table row of an administrative command.
const fn admin(name: &'static str, arity: i32, power: Power, placement: Placement) -> Command {
    let kind = Kind::Admin(power, placement);
    Command { name, arity, categories: ADMIN, kind, handler: Handler::Admin }
}

/// Finds a command by its name, in any case.
pub fn find(name: &[u8]) -> Option<&'static Command> {
    COMMANDS.iter().find(|command| name.eq_ignore_ascii_case(command.name.as_bytes()))
}

/// Returns the name and the ACL categories of every command and subcommand that can be executed, by
/// the server or by the store.
pub fn runnable() -> impl Iterator<Item = (&'static str, Categories)> {
    let own = COMMANDS.iter().flat_map(|command| {
        let rows = if let Container(rows) = command.kind { rows } else { &[] };
        rows.iter().chain((rows.is_empty() || arity_allows(command.arity, 1)).then_some(command))
    });
    let stored = store::rows::runnable().map(|row| (row.name, row.categories()));
    stored.chain(own.map(|command| (command.name, command.categories.with_implied())))
}

impl Command {
    pub fn keys(&self) -> KeyUses {
        match self.kind {
            Kind::Watch => WATCHED,
            Subscription(Shard, _) => keys(Keys::All, NO_KEY),
            _ => NO_KEYS,
        }
    }

    /// Returns whether a client may send the command without authenticating.
    pub fn is_allowed_without_auth(&self) -> bool {
        matches!(self.kind, Kind::Login | Kind::Reset | Kind::Quit)
    }

    /// Returns the permissions that a request needs, or `None` if it needs no authentication.
    pub fn claim<'a>(&self, request: Arguments<'a>) -> Option<AccessRequest<'a>> {
        let (categories, arguments) = (self.categories.with_implied(), self.arguments(request));
        (!self.is_allowed_without_auth())
            .then(|| AccessRequest::new(self.name, categories, &self.keys(), arguments))
    }

    /// Returns the subcommand that a request names, or else the command itself. The error is the
    /// name of an unknown subcommand.
    fn find_subcommand<'a>(
        &'static self,
        request: &Arguments<'a>,
    ) -> Result<&'static Command, &'a [u8]> {
        let Container(subcommands) = self.kind else { return Ok(self) };
        let Some(name) = request.clone().nth(1) else { return Ok(self) };
        let begin = self.name.len() + 1;
        let is_match = |each: &&Command| name.eq_ignore_ascii_case(&each.name.as_bytes()[begin..]);
        subcommands.iter().find(is_match).ok_or(name)
    }

    /// Returns the command or subcommand that executes a request, or `None` if the subcommand is
    /// unknown or the number of arguments is wrong.
    pub fn resolve(&'static self, request: &Arguments) -> Option<&'static Command> {
        self.find_subcommand(request)
            .ok()
            .filter(|command| arity_allows(command.arity, request.len()))
    }

    /// Appends the error for a request that [`resolve`](Command::resolve) does not accept.
    pub fn refuse(&'static self, request: &Arguments, out: &mut Vec<u8>) {
        match self.find_subcommand(request) {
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

    /// Returns whether a pipeline of such requests could fill the memory with replies. The only
    /// container that is ever executed itself is `COMMAND`.
    pub fn may_have_large_reply(&self) -> bool {
        matches!(self.kind, Clients | LargeReply | Container(_) | Kind::Fetch(Fetch::Leader))
    }

    /// Returns whether the command has had no effect before its reply is built, so that it can
    /// still be refused. All other commands have short replies.
    pub fn may_be_skipped(&self) -> bool {
        match self.kind {
            Kind::Fetch(fetch) => fetch != Fetch::ClusterConfigChange,
            Kind::Admin(power, _) => !matches!(power, Change | Takeover),
            kind => {
                matches!(
                    kind,
                    Plain | Kind::Login | Kind::Users | Clients | LargeReply | Container(_)
                )
            }
        }
    }

    /// Returns whether the command or one of its subcommands belongs to sessions.
    pub fn is_session_command(&self) -> bool {
        match self.kind {
            Session(_) => true,
            Container(subcommands) => subcommands.iter().any(Command::is_session_command),
            _ => false,
        }
    }

    /// Returns whether a batch must end with this command, because later requests depend on it,
    /// or because it keeps the node busy.
    pub fn ends_batch(&self) -> bool {
        let is_last = matches!(
            self.kind,
            Mode | Kind::Login
                | Kind::MessageStream
                | Kind::Reset
                | Kind::Quit
                | Kind::Admin(_, EndsBatch | OutsideMulti)
                | Kind::Fetch(Fetch::ClusterConfigChange | Fetch::ReplicationCount)
        );
        is_last || self.may_have_large_reply()
    }

    /// Returns whether an administrative command with these arguments is refused inside `MULTI`.
    pub fn is_refused_inside_multi(&self, arguments: &[Vec<u8>]) -> bool {
        match (self.name, arguments) {
            ("raft.status", [whose]) => whose.eq_ignore_ascii_case(b"leader"),
            _ => matches!(self.kind, Kind::Admin(_, OutsideMulti)),
        }
    }

    /// Returns whether the command is `WAIT` or `WAITAOF`, which wait until followers have a write.
    pub fn is_wait_command(&self) -> bool {
        matches!(self.kind, Kind::Fetch(Fetch::ReplicationCount))
    }

    /// Returns whether the command is executed during a `CLIENT PAUSE`, because other nodes and
    /// `raft status` need it, or because it ends the pause.
    pub fn ignores_pauses(&self) -> bool {
        self.is_allowed_without_auth()
            || self.name.starts_with("raft.")
            || self.name == "client|unpause"
    }

    /// Returns whether a subscriber may send the command in RESP2.
    pub fn is_allowed_for_subscribers(&self) -> bool {
        self.name == "ping" || matches!(self.kind, Subscription(..) | Kind::Reset | Kind::Quit)
    }

    /// Returns whether the command is allowed after a failed `SELECT`, when all others are refused.
    pub fn is_allowed_after_failed_select(&self) -> bool {
        matches!(self.kind, Kind::Select | Kind::Reset | Kind::Quit)
    }
}
