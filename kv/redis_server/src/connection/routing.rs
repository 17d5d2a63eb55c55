//! Routes a request to the part of the server that answers it, taking the connection's transaction
//! into account, and updates the transaction state.

use store::arguments::Arguments;
use store::databases;
use store::scope::Scope;

use super::transactions::{NO_DATABASE, Transactions};
use crate::commands::{self, Command, Kind};
use crate::route_target::RouteTarget;

const NESTED_MULTI: &[u8] = b"-ERR MULTI calls can not be nested\r\n";
const WATCH_INSIDE_MULTI: &[u8] = b"-ERR WATCH inside MULTI is not allowed\r\n";
const SESSION_INSIDE_MULTI: &[u8] =
    b"-ERR RAFT.DO, RAFT.SESSION and RAFT.OUTCOME are not allowed inside MULTI\r\n";
const NOT_ALLOWED_INSIDE_MULTI: &[u8] = b"-ERR Command not allowed inside a transaction\r\n";
const DISCARD_WITHOUT_MULTI: &[u8] = b"-ERR DISCARD without MULTI\r\n";
const ABORTED_BY_ARITY: &[u8] = b"-EXECABORT Transaction discarded because of: \
    wrong number of arguments for 'exec' command\r\n";

/// Returns the final route target of a request that was classified as `target`. Applies the
/// request's effect on the transaction state at once.
pub fn route(transactions: &mut Transactions, target: RouteTarget, request: &[u8]) -> RouteTarget {
    let mut arguments = Arguments::decode_unchecked(request);
    let name = arguments.shift();
    if transactions.has_invalid_database
        && !commands::find(name).is_some_and(Command::is_allowed_after_failed_select)
    {
        return RouteTarget::FixedReply(NO_DATABASE);
    }
    let is_open = transactions.is_open();
    if let RouteTarget::Store(_) = target {
        return transactions.queue(request, target);
    }
    let Some(command) = commands::find(name) else {
        return transactions.queue(request, RouteTarget::Invalid);
    };
    let is_invalid = matches!(target, RouteTarget::Invalid);
    match command.kind {
        // A session remembers one reply for each command, but a command in a transaction has no
        // reply of its own.
        _ if is_open && command.is_session_command() => {
            transactions.queue(request, RouteTarget::Invalid);
            return RouteTarget::FixedReply(SESSION_INSIDE_MULTI);
        }
        _ if is_open
            && matches!(
                target,
                RouteTarget::Server(Command {
                    kind: Kind::Subscription(..) | Kind::MessageStream,
                    ..
                })
            ) =>
        {
            transactions.queue(request, RouteTarget::Invalid);
            return RouteTarget::FixedReply(NOT_ALLOWED_INSIDE_MULTI);
        }
        Kind::Select => {
            let number =
                databases::parse_database_number(arguments.shift()).ok().filter(|_| !is_invalid);
            return transactions.select(request, target, number);
        }
        Kind::Exec if is_invalid => {
            transactions.discard();
            return RouteTarget::FixedReply(ABORTED_BY_ARITY);
        }
        _ if is_invalid => return transactions.queue(request, target),
        Kind::Multi if is_open => return RouteTarget::FixedReply(NESTED_MULTI),
        Kind::Multi => transactions.open(),
        Kind::Exec => return transactions.exec(),
        Kind::Discard if !is_open => return RouteTarget::FixedReply(DISCARD_WITHOUT_MULTI),
        Kind::Watch if is_open => return RouteTarget::FixedReply(WATCH_INSIDE_MULTI),
        Kind::Watch => return transactions.watch(arguments),
        Kind::Unwatch if is_open => return transactions.queue(request, target),
        Kind::Discard | Kind::Unwatch => transactions.discard(),
        Kind::Reset => {
            transactions.discard();
            (transactions.scope, transactions.has_invalid_database) = (Scope::default(), false);
        }
        Kind::Quit | Kind::Subscription(..) | Kind::MessageStream => {}
        Kind::Plain
        | Kind::Fetch(_)
        | Kind::Admin(..)
        | Kind::Mode
        | Kind::Login
        | Kind::Users
        | Kind::LargeReply
        | Kind::Clients
        | Kind::Container(_)
        | Kind::Session(_) => {
            return transactions.queue(request, target);
        }
    }
    target
}

/// Updates the transaction state for a request that was denied, and adapts its error reply if it is
/// an `EXEC`.
pub fn deny(
    transactions: &mut Transactions,
    target: RouteTarget,
    request: &[u8],
    is_unauthenticated: bool,
    error: &mut Vec<u8>,
) {
    transactions.queue(request, RouteTarget::Invalid);
    let RouteTarget::Server(command) = target else { return };
    match command.kind {
        Kind::Exec => {
            transactions.discard();
            error.splice(..1, *b"-EXECABORT Transaction discarded because of: ");
        }
        _ if is_unauthenticated || transactions.is_open() => {}
        Kind::Watch => transactions.invalidate_watches(),
        Kind::Select => {
            let wanted = databases::parse_database_number(
                command.arguments(Arguments::decode_unchecked(request)).shift(),
            );
            transactions.has_invalid_database = wanted != Ok(transactions.scope.database);
        }
        _ => {}
    }
}
