//! Routes a request to the part of the server that answers it, taking the connection's transaction
//! into account, and updates the transaction state.

use store::arguments::Arguments;
use store::databases;
use store::scope::Scope;

use super::transactions::{NO_DATABASE, Transactions};
use crate::commands::{self, Command, Kind};
use crate::route_target::Slot;

const NESTED: &[u8] = b"-ERR MULTI calls can not be nested\r\n";
const WATCH_INSIDE: &[u8] = b"-ERR WATCH inside MULTI is not allowed\r\n";
const ONCE_INSIDE: &[u8] =
    b"-ERR RAFT.DO, RAFT.SESSION and RAFT.OUTCOME are not allowed inside MULTI\r\n";
const LISTEN_INSIDE: &[u8] = b"-ERR Command not allowed inside a transaction\r\n";
const DISCARD_ALONE: &[u8] = b"-ERR DISCARD without MULTI\r\n";
const ABORTED_BY_ARITY: &[u8] = b"-EXECABORT Transaction discarded because of: \
    wrong number of arguments for 'exec' command\r\n";

/// Returns the final route target of a request that was classified as `target`. Applies the
/// request's effect on the transaction state at once.
pub fn route(transactions: &mut Transactions, slot: Slot, request: &[u8]) -> Slot {
    let mut arguments = Arguments::again(request);
    let name = arguments.shift();
    if transactions.elsewhere && !commands::find(name).is_some_and(Command::leaves_database) {
        return Slot::Said(NO_DATABASE);
    }
    let is_open = transactions.is_open();
    if let Slot::Store(_) = slot {
        return transactions.queue(request, slot);
    }
    let Some(command) = commands::find(name) else {
        return transactions.queue(request, Slot::Invalid);
    };
    let is_invalid = matches!(slot, Slot::Invalid);
    match command.kind {
        // A session remembers one reply for each command, but a command in a transaction has no
        // reply of its own.
        _ if is_open && command.is_of_sessions() => {
            transactions.queue(request, Slot::Invalid);
            return Slot::Said(ONCE_INSIDE);
        }
        _ if is_open
            && matches!(slot, Slot::Own(Command { kind: Kind::Listen(..) | Kind::Flow, .. })) =>
        {
            transactions.queue(request, Slot::Invalid);
            return Slot::Said(LISTEN_INSIDE);
        }
        Kind::Select => {
            let number = databases::number(arguments.shift()).ok().filter(|_| !is_invalid);
            return transactions.select(request, slot, number);
        }
        Kind::Exec if is_invalid => {
            transactions.forget();
            return Slot::Said(ABORTED_BY_ARITY);
        }
        _ if is_invalid => return transactions.queue(request, slot),
        Kind::Multi if is_open => return Slot::Said(NESTED),
        Kind::Multi => transactions.open(),
        Kind::Exec => return transactions.exec(),
        Kind::Discard if !is_open => return Slot::Said(DISCARD_ALONE),
        Kind::Watch if is_open => return Slot::Said(WATCH_INSIDE),
        Kind::Watch => return transactions.watch(arguments),
        Kind::Unwatch if is_open => return transactions.queue(request, slot),
        Kind::Discard | Kind::Unwatch => transactions.forget(),
        Kind::Reset => {
            transactions.forget();
            (transactions.scope, transactions.elsewhere) = (Scope::default(), false);
        }
        Kind::Quit | Kind::Listen(..) | Kind::Flow => {}
        Kind::Plain
        | Kind::Fetch(_)
        | Kind::Mode
        | Kind::Login
        | Kind::Users
        | Kind::Report
        | Kind::Others
        | Kind::Container(_)
        | Kind::Session(_) => {
            return transactions.queue(request, slot);
        }
    }
    slot
}

/// Updates the transaction state for a request that was denied, and adapts its error reply if it is
/// an `EXEC`.
pub fn deny(
    transactions: &mut Transactions,
    slot: Slot,
    request: &[u8],
    is_stranger: bool,
    error: &mut Vec<u8>,
) {
    transactions.queue(request, Slot::Invalid);
    let Slot::Own(command) = slot else { return };
    match command.kind {
        Kind::Exec => {
            transactions.forget();
            error.splice(..1, *b"-EXECABORT Transaction discarded because of: ");
        }
        _ if is_stranger || transactions.is_open() => {}
        Kind::Watch => transactions.lose_watched(),
        Kind::Select => {
            let wanted = databases::number(command.arguments(Arguments::again(request)).shift());
            transactions.elsewhere = wanted != Ok(transactions.scope.database);
        }
        _ => {}
    }
}
