//! Prepares `ACL SETUSER` for the log, which must never get a plain password: not in a rule, and
//! not as a word that was meant to be one.

use messages::Level;
use store::arguments::{self, Arguments};
use store::reply;
use store::users::rule::{self, Grant, MOST_WORDS, Rule, UNKNOWN_NAME};

use crate::catalog::missing_commands;
use crate::commands;
use crate::handlers::acl::quoting;
use crate::route_target::Slot;
use crate::server::access;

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
    let (mut words, mut count): (Vec<Vec<u8>>, usize) =
        (all.take(before).map(Vec::from).collect(), 0);
    while let Some(first) = rules.next() {
        let Some(word) = whole(first, &mut rules) else {
            let begin = "ERR Unmatched parenthesis in acl selector starting at";
            reply::error_bytes(&mut error, &quoting(begin, first, "."));
            return Err(error);
        };
        match Rule::parse(&word, Level::NEWEST).and_then(check_commands) {
            Ok(rules) => count += rules.max(1),
            Err(reason) => {
                rule::refuse(&word, reason, &mut error);
                return Err(error);
            }
        }
        // Hashes are longer than most passwords, and the request must stay small.
        if count > MOST_WORDS {
            reply::error(&mut error, &format!("ERR ACL SETUSER takes at most {MOST_WORDS} rules"));
            return Err(error);
        }
        words.push(word);
    }
    Ok(arguments::encode(words.iter().map(Vec::as_slice)))
}

/// Returns the word for the log that begins with `first`. A selector may be split into several
/// arguments; `None` if it does not end.
fn whole(first: &[u8], rest: &mut Arguments) -> Option<Vec<u8>> {
    let mut word = hashed(first);
    while word.starts_with(b"(") && !word.ends_with(b")") {
        word.push(b' ');
        word.extend_from_slice(rest.next()?);
    }
    Some(word)
}

fn hashed(word: &[u8]) -> Vec<u8> {
    match word {
        [b'>', password @ ..] => [&b"#"[..], &access::hash(password)].concat(),
        [b'<', password @ ..] => [&b"!"[..], &access::hash(password)].concat(),
        _ => word.to_vec(),
    }
}

/// Checks the commands that a word names. Returns the number of its rules.
fn check_commands(word: Rule) -> Result<usize, &'static str> {
    let rules = match word {
        Rule::Selector(rules) => rules,
        Rule::NoSelectors => Vec::new(),
        rule => vec![rule],
    };
    let count = rules.len();
    rules.into_iter().try_for_each(check_command).map(|()| count)
}

/// Checks that a rule names no command that exists neither here nor in Redis.
fn check_command(rule: Rule) -> Result<(), &'static str> {
    let Rule::Commands(Grant { allows, name, category: None }) = rule else { return Ok(()) };
    let names = || commands::runnable().map(|(name, _)| name).chain(missing_commands::of_redis());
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
