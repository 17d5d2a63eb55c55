//! Executes the requests that the server answers itself, and counts all requests.

use states::Micros;
use store::arguments::Arguments;
use store::categories::FAST;
use store::events::command_timer::Timed;
use store::{MAX_REPLY, reply};

use crate::catalog::{self, permissions};
use crate::commands::{Command, Handler, Lookup};
use crate::connection_state::{Call, ConnectionState, NodeAccess};
use crate::route_target::Slot;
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
    let (begin, most) = (out.len(), MAX_REPLY.min(node.server.memory.for_clients() / 2));
    if (begin > MAX_REPLY && command.may_be_long())
        || (node.replied.get() > most && command.may_be_skipped())
    {
        let error =
            format!("ERR the replies before this one exceed {} MiB; not executed", most >> 20);
        return reply::error(out, &error);
    }
    let call = Call { node, arguments: command.arguments(Arguments::again(request)), out };
    let clock = node.server.settings.clock;
    let begun = (!command.marks.meets(FAST)).then(clock);
    match command.handler {
        Handler::Function(function) => function(state, call),
        Handler::Catalog(lookup) => look_up(lookup, state, call),
    }
    node.replied.update(|bytes| bytes + out.len() - begin);
    if let Some(took) = begun.map(|begun| clock() - begun)
        && took.0 >= node.server.slow_threshold()
    {
        log_slow(node.server, &state.client, (Slot::Own(command), request), took);
    }
}

/// Adds a request to the slow log, unless it was not executed: it might be a mistyped `AUTH`.
pub fn log_slow(
    server: &RedisServer,
    client: &Client,
    (slot, request): (Slot, &[u8]),
    took: Micros,
) {
    if let Some(name) = slot.name() {
        let command = Timed::new(name, Arguments::again(request), slot.harmless_words(), took.0);
        server.log_slow(command, client.sender());
    }
}

fn look_up(lookup: Lookup, state: &ConnectionState, call: Call) {
    match lookup {
        Lookup::Count => catalog::count(call),
        Lookup::Info => catalog::info(state, call),
        Lookup::Docs => catalog::docs(state, call),
        Lookup::List => catalog::list(call),
        Lookup::Keys => catalog::getkeys(call),
        Lookup::KeysAndFlags => catalog::getkeysandflags(state, call),
        Lookup::Help => reply::lines(call.out, catalog::HELP),
        Lookup::Category => permissions::cat(call),
        Lookup::DryRun => permissions::dryrun(state, call),
    }
}

/// Adds a request and its reply to the command and error statistics.
#[inline]
pub fn count(node: &NodeAccess, slot: Slot, request: &[u8], reply: &[u8]) {
    let rejected = || match slot {
        Slot::Denied { name, .. } => name,
        Slot::Invalid | Slot::Said(_) => catalog::name_of(request),
        _ => None,
    };
    node.server.statistics.borrow_mut().count(slot.name(), rejected, reply, node.took);
}
