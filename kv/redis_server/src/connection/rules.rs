//! Prepares `ACL SETUSER` for the log, which must never get a plain password: not in a rule, and
//! not as a word that was meant to be one.

use store::arguments::{self, Arguments};
use store::reply;
use store::users::rule::{self, Grant, Rule, UNKNOWN_NAME};

use crate::commands;
use crate::server::access;
use crate::slot::Slot;

/// Maximum number of rules in one request.
const MOST_WORDS: usize = 1024;

/// Commands of Redis 7.0 that rules may name even without a row, as rules that were written for
/// Redis do.
const ABSENT: &str = "acl|load asking bgrewriteaof bgsave client|caching client|getredir \
    client|pause client|tracking client|trackinginfo client|unpause cluster config|rewrite debug \
    failover lastsave lolwut memory|doctor memory|malloc-stats memory|purge memory|stats migrate \
    module monitor pfdebug pfselftest psync replconf replicaof restore-asking save shutdown slaveof \
    sync wait";

/// Returns a request that changes users with its passwords hashed. The error is the reply.
pub fn for_the_log(slot: Slot, request: &[u8]) -> Result<Vec<u8>, Vec<u8>> {
    let Some(setuser) = slot.attempts(request).find(|attempt| attempt.name == "acl|setuser") else {
        return Ok(request.to_vec());
    };
    let (all, mut rules, mut error) = (Arguments::again(request), setuser.arguments, Vec::new());
    if let Err(text) = rule::check_name(rules.shift()) {
        reply::error(&mut error, text);
        return Err(error);
    }
    let before = all.len() - rules.len();
    let mut words: Vec<Vec<u8>> = all.take(before).map(Vec::from).collect();
    for word in rules.map(hashed) {
        if let Err(reason) = Rule::parse(&word).and_then(check_command) {
            rule::refuse(&word, reason, &mut error);
            return Err(error);
        }
        // Hashes are longer than most passwords, and the request must stay small.
        if words.len() - before == MOST_WORDS {
            reply::error(&mut error, &format!("ERR ACL SETUSER takes at most {MOST_WORDS} rules"));
            return Err(error);
        }
        words.push(word);
    }
    Ok(arguments::encode(words.iter().map(Vec::as_slice)))
}

fn hashed(word: &[u8]) -> Vec<u8> {
    match word {
        [b'>', password @ ..] => [&b"#"[..], &access::hash(password)].concat(),
        [b'<', password @ ..] => [&b"!"[..], &access::hash(password)].concat(),
        _ => word.to_vec(),
    }
}

/// Checks that a rule names no command that exists neither here nor in Redis.
fn check_command(rule: Rule) -> Result<(), &'static str> {
    let Rule::Commands(Grant { allows, name, category: None }) = rule else { return Ok(()) };
    let names = || commands::runnable().map(|(name, _)| name).chain(ABSENT.split(' '));
    let exists = |name: &str| names().any(|known| known == name);
    let is_container = |name: &str| {
        names().any(|known| known.split_once('|').is_some_and(|(outer, _)| outer == name))
    };
    match name.rsplit_once('|') {
        _ if exists(&name) || is_container(&name) => Ok(()),
        Some((command, _)) if !allows || !exists(command) || is_container(command) => {
            Err(UNKNOWN_NAME)
        }
        Some((command, _)) if command.contains('|') => {
            Err("Allowing first-arg of a subcommand is not supported")
        }
        Some((_, "")) => Err("Syntax error"),
        Some(_) => Ok(()),
        None => Err(UNKNOWN_NAME),
    }
}
