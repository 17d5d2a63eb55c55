//! Executes the requests that the server answers itself, and counts all requests.

use states::Micros;
use store::arguments::Arguments;
use store::categories::FAST;
use store::events::command_timer::SlowCommand;
use store::{MAX_REPLY, reply};

use crate::catalog::{self, permissions};
use crate::commands::{CatalogCommand, Command, Handler};
use crate::connection_state::{Call, ConnectionState, NodeAccess};
use crate::route_target::RouteTarget;
use crate::server::RedisServer;
use crate::server::client_list::Client;

/// Executes a request that was accepted, and appends the reply.
pub fn run(
    command: &'static Command,
    state: &mut ConnectionState,
    node: &NodeAccess,
    request: &[u8],
    out: &mut Vec<u8>,
) {
    let (begin, most) = (out.len(), max_reply_bytes(node.server));
    if (begin > MAX_REPLY && command.may_have_large_reply())
        || (node.server_reply_bytes.get() > most && command.may_be_skipped())
    {
        return put_skipped(node.server, out);
    }
    let call =
        Call { node, arguments: command.arguments(Arguments::decode_unchecked(request)), out };
    let clock = node.server.settings.clock;
    let begun = (!command.categories.intersects(FAST)).then(clock);
    let mut busy_before = Micros(0);
    match command.handler {
        Handler::Function(function) => function(state, call),
        Handler::Catalog(lookup) => run_catalog_command(lookup, state, call),
        Handler::Admin => busy_before = put_admin_reply(command, state, call),
    }
    node.server_reply_bytes.update(|bytes| bytes + out.len() - begin);
    if let Some(took) = begun.map(|begun| Micros((clock() - begun).0 + busy_before.0))
        && took.0 >= node.server.slow_threshold()
    {
        log_slow(node.server, &state.client, (RouteTarget::Server(command), request), took);
    }
}

/// Returns the size of the server's own replies to a batch from which it skips commands, in bytes.
pub fn max_reply_bytes(server: &RedisServer) -> usize {
    MAX_REPLY.min(server.memory.client_budget() / 2)
}

fn put_skipped(server: &RedisServer, out: &mut Vec<u8>) {
    let most = max_reply_bytes(server) >> 20;
    reply::error(out, &format!("ERR the replies before this one exceed {most} MiB; not executed"));
}

/// Appends the fetched reply to an administrative command, and returns the time that it took.
fn put_admin_reply(command: &Command, state: &mut ConnectionState, call: Call) -> Micros {
    let (fetched, arguments) = (call.node.fetched, call.arguments.map(Vec::from).collect());
    let Some(reply) = fetched.admin_replies.get(&(command.name, arguments)) else {
        put_skipped(call.node.server, call.out);
        return Micros(0);
    };
    // Only now, since a backup must not advance past a part that the client does not get.
    if command.name.starts_with("raft.backup|") {
        state.backup.clone_from(&fetched.backup);
    }
    call.out.extend_from_slice(&reply.encoded);
    reply.busy
}

/// Adds a request to the slow log, unless it was not executed: it might be a mistyped `AUTH`.
pub fn log_slow(
    server: &RedisServer,
    client: &Client,
    (target, request): (RouteTarget, &[u8]),
    took: Micros,
) {
    if let Some(name) = target.name() {
        let command = SlowCommand::new(
            name,
            Arguments::decode_unchecked(request),
            target.non_secret_word_count(),
            took.0,
        );
        server.log_slow(command, client.sender());
    }
}

fn run_catalog_command(lookup: CatalogCommand, state: &ConnectionState, call: Call) {
    match lookup {
        CatalogCommand::Count => catalog::count(call),
        CatalogCommand::Info => catalog::info(state, call),
        CatalogCommand::Docs => catalog::docs(state, call),
        CatalogCommand::List => catalog::list(call),
        CatalogCommand::Keys => catalog::getkeys(call),
        CatalogCommand::KeysAndFlags => catalog::getkeysandflags(state, call),
        CatalogCommand::Help => reply::lines(call.out, catalog::HELP),
        CatalogCommand::Category => permissions::cat(call),
        CatalogCommand::DryRun => permissions::dryrun(state, call),
    }
}

/// Adds a request and its reply to the command and error statistics.
#[inline]
pub fn count(node: &NodeAccess, target: RouteTarget, request: &[u8], reply: &[u8]) {
    let rejected = || match target {
        RouteTarget::Denied { name, .. } => name,
        RouteTarget::Invalid | RouteTarget::FixedReply(_) => catalog::name_of(request),
        _ => None,
    };
    node.server.statistics.borrow_mut().count(target.name(), rejected, reply, node.took);
}
