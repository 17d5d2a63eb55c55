//! Rewrites `ACL SETUSER` for the log, which must never contain a plaintext password, neither in a
//! rule nor in a malformed word that was meant to be one.

use messages::Level;
use store::arguments::{self, Arguments};
use store::reply;
use store::users::DEFAULT_NAME;
use store::users::node_passwords::{FORGET, KEEP, REVOKE};
use store::users::rule::{self, Grant, MAX_RULE_WORDS, Rule, UNKNOWN_NAME};

use crate::catalog::missing_commands;
use crate::commands;
use crate::handlers::acl::error_with_quoted;
use crate::route_target::RouteTarget;
use crate::server::access::{self, AccessControl};

/// Hashes the passwords in a request that changes users, and appends its effect on the password of
/// the node with this `access_control`. The error is the encoded reply.
pub fn rewrite_for_log(
    target: RouteTarget,
    request: &[u8],
    access_control: Option<&AccessControl>,
) -> Result<Vec<u8>, Vec<u8>> {
    let Some(setuser) =
        target.required_claims(request).find(|attempt| attempt.name == "acl|setuser")
    else {
        return Ok(request.to_vec());
    };
    let (all, mut rules, mut error) =
        (Arguments::decode_unchecked(request), setuser.arguments, Vec::new());
    let name = rules.shift();
    let access_control = access_control.filter(|_| name == DEFAULT_NAME);
    let mut keeps = false;
    if let Err(text) = rule::check_name(name) {
        reply::error(&mut error, text);
        return Err(error);
    }
    let before = all.len() - rules.len();
    let (mut words, mut count): (Vec<Vec<u8>>, usize) =
        (all.take(before).map(Vec::from).collect(), 0);
    while let Some(first) = rules.next() {
        if first.eq_ignore_ascii_case(KEEP) {
            keeps = true;
            continue;
        }
        let Some(word) = take_rule(first, &mut rules) else {
            let begin = "ERR Unmatched parenthesis in acl selector starting at";
            reply::error_bytes(&mut error, &error_with_quoted(begin, first, "."));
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
        if count > MAX_RULE_WORDS {
            reply::error(
                &mut error,
                &format!("ERR ACL SETUSER takes at most {MAX_RULE_WORDS} rules"),
            );
            return Err(error);
        }
        words.push(word);
    }
    let mut rules = words.split_off(before);
    let addition = match access_control {
        Some(it) if it.mirror.users().agreed_policy().is_some() => keeps.then_some(KEEP),
        Some(it) if !keeps => effect_on_node_passwords(&mut rules, it),
        _ => None,
    };
    let words = words.iter().chain(&rules).map(Vec::as_slice).chain(addition);
    Ok(arguments::encode(Vec::from_iter(words)))
}

/// Returns the extra word that tells a store without an access policy how rules for `default` affect
/// the nodes' passwords. Also rewrites a removal of this node's password so that the store, which does not know
/// that password, accepts it.
fn effect_on_node_passwords(
    rules: &mut Vec<Vec<u8>>,
    access_control: &AccessControl,
) -> Option<&'static [u8]> {
    let users = access_control.mirror.users();
    let recorded = users.node_passwords();
    let mut effect = None;
    for word in std::mem::take(rules) {
        match Rule::parse(&word, Level::NEWEST) {
            Ok(Rule::AnyPassword(true)) => effect = Some(FORGET),
            Ok(Rule::Reset | Rule::AnyPassword(false)) => effect = Some(REVOKE),
            Ok(Rule::AddPassword(_)) if effect.is_some() => effect = Some(REVOKE),
            Ok(Rule::RemovePassword(hash)) if access_control.is_own_password(&hash) => {
                if effect.is_none() && !recorded.are_revoked {
                    rules.push([&b"#"[..], &hash].concat());
                }
                effect = Some(REVOKE);
            }
            _ => {}
        }
        rules.push(word);
    }
    // A cluster that uses no node passwords records nothing, so that later ones are unaffected.
    effect
        .filter(|word| recorded.are_in_use() || (*word == REVOKE && access_control.has_password()))
}

/// Returns the rule that begins with `first`, with its password hashed. A selector may span several
/// arguments, which are joined; returns `None` if its parenthesis is never closed.
fn take_rule(first: &[u8], rest: &mut Arguments) -> Option<Vec<u8>> {
    let mut word = hash_password_rule(first);
    while word.starts_with(b"(") && !word.ends_with(b")") {
        word.push(b' ');
        word.extend_from_slice(rest.next()?);
    }
    Some(word)
}

/// Replaces the password in a `>` or `<` rule by its hash. Returns any other rule unchanged.
fn hash_password_rule(word: &[u8]) -> Vec<u8> {
    match word {
        [b'>', password @ ..] => [&b"#"[..], &access::hash_password(password)].concat(),
        [b'<', password @ ..] => [&b"!"[..], &access::hash_password(password)].concat(),
        _ => word.to_vec(),
    }
}

/// Checks the command names in a rule or selector. Returns the number of rules that it contains.
fn check_commands(word: Rule) -> Result<usize, &'static str> {
    let rules = match word {
        Rule::Selector(rules) => rules,
        Rule::NoSelectors => Vec::new(),
        rule => vec![rule],
    };
    let count = rules.len();
    rules.into_iter().try_for_each(check_command).map(|()| count)
}

/// Fails if a rule names a command that exists neither here nor in Redis.
fn check_command(rule: Rule) -> Result<(), &'static str> {
    let Rule::Commands(Grant { allows, name, category: None }) = rule else { return Ok(()) };
    let names = || {
        commands::runnable().map(|(name, _)| name).chain(missing_commands::redis_command_names())
    };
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
