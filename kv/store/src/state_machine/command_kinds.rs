//! Groups requests by what they are likely to cost: by their command, or by the script that they
//! run.

use xxhash_rust::xxh3::xxh3_64;

use crate::commands::row::Row;
use crate::commands::table;
use crate::keyspace::view::View;
use crate::protocol::arguments::Arguments;
use crate::protocol::categories::{ADMIN, FAST, STRING};
use crate::protocol::deferral::Deferral;
use crate::protocol::scope::Scope;
use crate::state_machine::event_commands::SIGNED;
use crate::state_machine::transactions::Transaction;

/// Set in the kinds of scripts and functions, and in no others.
const SCRIPT: u64 = 1 << 63;

/// Returns the kind of an encoded request. That of a transaction is derived from one of its
/// scripts, or else from the set of its commands.
pub fn of(command: &[u8]) -> u64 {
    let mut request = unscoped(command);
    if let Some(mut signed) = request.strip_name(SIGNED) {
        request = unscoped(signed.nth(1).unwrap_or_default());
    }
    match Transaction::of(&request) {
        Some(all) => of_transaction(all.commands().map(|one| of_command(unscoped(one)))),
        None => of_command(request),
    }
}

/// Returns whether an encoded request runs a script or a function.
pub fn has_script(command: &[u8]) -> bool {
    of(command) & SCRIPT != 0
}

/// Returns whether a request did not run, although its kind may be slow. Other refusals count as
/// quick runs, or a full store would admit them only one at a time.
#[inline]
pub fn hides_cost(command: &[u8], reply: &[u8]) -> bool {
    const ERRORS: [&str; 5] = ["NOSCRIPT", "ERR Function not found", "OOM", "NOPERM", "EXECABORT"];
    reply.strip_prefix(b"-").is_some_and(|error| match Deferral::of(reply) {
        Some(Deferral::Overloaded) => true,
        Some(_) => has_script(command),
        None => ERRORS.iter().any(|it| error.starts_with(it.as_bytes())) && has_script(command),
    })
}

/// Returns whether a client's request may take far longer than its size suggests. The internal
/// commands of the nodes and those of their operator never count as slow.
#[cold]
pub fn may_be_slow(view: View, request: &Arguments) -> bool {
    let exempt = match view.store.state.backlog.exempts_quick_requests() {
        true => FAST.union(STRING).union(ADMIN),
        false => ADMIN,
    };
    let is_slow = |row: &Row| !row.listed_categories.intersects(exempt);
    match Transaction::of(request) {
        Some(all) => all.calls(view).any(|(_, row, _)| is_slow(row)),
        None => table::resolve(request.clone(), view.store.state.level)
            .is_ok_and(|(row, _)| is_slow(row)),
    }
}

/// Combines the kinds of a transaction's commands, whatever their order and number.
fn of_transaction(kinds: impl Iterator<Item = u64>) -> u64 {
    let (mut highest, mut set) = (0, 0_u64);
    for kind in kinds {
        // A Bloom filter, with three bits for each kind.
        let [a, b, c, ..] = xxh3_64(&kind.to_le_bytes()).to_le_bytes().map(|it| 1_u64 << (it % 63));
        (highest, set) = (highest.max(kind), set | a | b | c);
    }
    if highest & SCRIPT != 0 { highest ^ 1 } else { set }
}

fn unscoped(command: &[u8]) -> Arguments<'_> {
    let mut request = Arguments::decode_unchecked(command);
    Scope::take(&mut request);
    request
}

fn of_command(mut request: Arguments) -> u64 {
    const EVAL: u64 = of_name(b"eval");
    const EVALSHA: u64 = of_name(b"evalsha");
    const FCALL: u64 = of_name(b"fcall");
    match of_name(request.next().unwrap_or_default()) {
        EVAL | EVALSHA | FCALL => xxh3_64(request.next().unwrap_or_default()) | SCRIPT,
        kind => kind,
    }
}

/// Hashes a command name, ignoring case.
const fn of_name(mut name: &[u8]) -> u64 {
    let mut kind = 0_u64;
    while let [byte, rest @ ..] = name {
        (kind, name) = (kind.rotate_left(7) ^ (*byte | 0x20) as u64, rest);
    }
    kind & !SCRIPT
}
