//! Groups requests by what they are likely to cost: by their command, or by the script that they
//! run.

use xxhash_rust::xxh3::xxh3_64;

use crate::protocol::arguments::Arguments;
use crate::protocol::scope::Scope;
use crate::state_machine::event_commands::SIGNED;
use crate::state_machine::transactions::Transaction;

/// Set in the kinds of scripts and functions, and in no others.
const SCRIPT: u64 = 1 << 63;

/// Returns the kind of an encoded request. The kind of a transaction is derived from the highest
/// kind among its commands, so it counts as a script if it contains one.
pub fn of(command: &[u8]) -> u64 {
    let mut request = unscoped(command);
    if let Some(mut signed) = request.strip_name(SIGNED) {
        request = unscoped(signed.nth(1).unwrap_or_default());
    }
    match Transaction::of(&request) {
        Some(all) => all.commands().map(|one| of_command(unscoped(one))).max().unwrap_or(0) ^ 1,
        None => of_command(request),
    }
}

/// Returns whether an encoded request runs a script or a function.
pub fn has_script(command: &[u8]) -> bool {
    of(command) & SCRIPT != 0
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
