//! `DIGEST`, and the deletions that are conditional on a string's value or digest. `SET` uses the
//! same comparisons.

use xxhash_rust::xxh3::xxh3_64;

use crate::commands::row::Price::Free;
use crate::commands::row::{Call, Row, TENTH, row};
use crate::keyspace::store::{Store, WRITTEN_BYTES_PER_STEP};
use crate::keyspace::view::View;
use crate::protocol::arguments::Arguments;
use crate::protocol::categories::{FAST, STRING};
use crate::protocol::error::{Error, Result};
use crate::protocol::key_uses::{DELETES, KeyFlags, KeyUses, READS, REMOVES, key};
use crate::protocol::reply;

#[rustfmt::skip]
pub const COMMANDS: &[Row] = &[
    row("digest", 2, TENTH, &[STRING, FAST], key(READS), Free, "K")
        .reads(digest),
    row("delex", -2, TENTH, &[STRING, FAST], DELEX_KEY_USES, Free,
        "K | K ifeq N | K ifne N | K ifdeq 65cd25028f98f158")
        .writes(delex),
    row("delifeq", 3, TENTH, &[STRING, FAST], key(REMOVES), Free, "K N")
        .writes(delifeq),
];

const DELEX_KEY_USES: KeyUses =
    KeyUses { by_options: Some(key_use_of_request), ..key(&["RW", "delete", "variable_flags"]) };

fn key_use_of_request(request: Arguments) -> KeyFlags {
    if request.skip(1).any(|word| Comparison::named(word).is_some()) { DELETES } else { REMOVES }
}

/// One of the options `IFEQ`, `IFNE`, `IFDEQ` and `IFDNE`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Comparison {
    compares_digest: bool,
    wants_equal: bool,
}

impl Comparison {
    pub fn named(option: &[u8]) -> Option<Comparison> {
        let names = ["IFNE", "IFEQ", "IFDNE", "IFDEQ"];
        let at = names.iter().position(|name| option.eq_ignore_ascii_case(name.as_bytes()))?;
        Some(Comparison { compares_digest: at >= 2, wants_equal: at % 2 == 1 })
    }

    /// Returns whether the comparison holds. A missing key is unequal to every value and digest.
    pub fn holds(self, view: View, string: Option<&[u8]>, given: &[u8]) -> Result<bool> {
        let is_equal = match string {
            Some(_) if self.compares_digest && given.len() != 16 => {
                return Err("ERR must be exactly 16 hexadecimal characters".into());
            }
            Some(string) if self.compares_digest => {
                digest_of(view, string)?.eq_ignore_ascii_case(given)
            }
            _ => string == Some(given),
        };
        Ok(is_equal == self.wants_equal)
    }
}

fn digest_of(view: View, string: &[u8]) -> Result<Vec<u8>> {
    view.try_charge(string.len() / WRITTEN_BYTES_PER_STEP)
        .map(|()| format!("{:016x}", xxh3_64(string)).into_bytes())
}

fn digest(view: View, call: &mut Call) -> Result {
    let digest = view.string(call.shift())?.map(|string| digest_of(view, string)).transpose()?;
    reply::optional_bulk(call.reply, digest.as_deref());
    Ok(())
}

fn remove_if(store: &mut Store, key: &[u8], holds: bool, reply: &mut Vec<u8>) -> Result {
    reply::boolean(reply, holds && store.remove(key).is_some());
    Ok(())
}

fn delex(store: &mut Store, call: &mut Call) -> Result {
    let key = call.shift();
    let holds = match (call.arguments.len(), store.pair(key)) {
        (0, _) | (2, None) => true,
        (2, Some(pair)) => {
            let string = pair.as_string();
            string.ok_or("ERR Key should be of string type if conditions are specified")?;
            let comparison = Comparison::named(call.shift())
                .ok_or("ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE")?;
            comparison.holds(store.view(), string, call.shift())?
        }
        _ => return Err(Error::wrong_arity(call.row.name)),
    };
    remove_if(store, key, holds, call.reply)
}

fn delifeq(store: &mut Store, call: &mut Call) -> Result {
    let (key, given) = (call.shift(), call.shift());
    remove_if(store, key, store.string(key)? == Some(given), call.reply)
}
