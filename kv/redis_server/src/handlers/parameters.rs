//! `CONFIG`: the few parameters that clients and load generators ask a Redis for, under their
//! names in Redis. Must never become a second list of the node's own configuration.

use std::collections::BTreeMap;

use store::arguments::Arguments;
use store::{glob, reply};

use crate::server::adjustable::Parameter;
use crate::server::settings::Settings;
use crate::state::{Call, ConnectionState, quoted};

pub(crate) const HELP: &[&str] = &[
    "CONFIG <subcommand> [<argument> ...]",
    "GET <pattern> ...: parameters under their names in Redis.",
    "SET <name> <value> ...: changes those of SLOWLOG and LATENCY, at this node until it stops.",
    "RESETSTAT: sets this node's counts of requests, errors and connections to zero.",
];

/// Parameters whose values never change.
const FIXED: [(&str, &str); 13] = [
    // Every write is on the disks of a majority before it is answered.
    ("appendfsync", "always"),
    ("appendonly", "yes"),
    ("cluster-enabled", "no"),
    ("databases", "16"),
    ("latency-tracking", "yes"),
    ("maxmemory", "0"),
    ("maxmemory-policy", "noeviction"),
    ("notify-keyspace-events", ""),
    // Followers take writes, and hand them to the leader.
    ("replica-read-only", "no"),
    ("slave-read-only", "no"),
    ("save", ""),
    // `notice_vanished` of the program sets it.
    ("tcp-keepalive", "300"),
    ("timeout", "0"),
];

fn all(settings: &Settings) -> Vec<(&'static str, String)> {
    let fixed = FIXED.iter().map(|&(name, value)| (name, value.to_string()));
    let own = [
        ("maxclients", settings.max_clients.to_string()),
        ("port", settings.port.to_string()),
        ("proto-max-bulk-len", settings.max_request.to_string()),
    ];
    fixed.chain(own).collect()
}

/// Returns the unchangeable parameters that match any of the names or patterns. One that is
/// requested by name is returned with the name as it was written, as in Redis.
pub fn get(settings: &Settings, asked: Arguments) -> BTreeMap<Vec<u8>, String> {
    matching(&all(settings), asked)
}

fn matching(all: &[(&str, String)], asked: Arguments) -> BTreeMap<Vec<u8>, String> {
    let mut found = BTreeMap::new();
    for asked in asked {
        let is_pattern = asked.iter().any(|byte| b"*?[".contains(byte));
        let lower = asked.to_ascii_lowercase();
        for (name, value) in all {
            if is_pattern && glob::matches(&lower, name.as_bytes()) {
                found.insert(name.as_bytes().to_vec(), value.clone());
            } else if lower == name.as_bytes() {
                found.insert(asked.to_vec(), value.clone());
            }
        }
    }
    found
}

/// Executes `CONFIG GET name...`.
pub(crate) fn config_get(state: &mut ConnectionState, call: Call) {
    let server = call.node.server;
    let mut all = all(&server.settings);
    all.extend(
        Parameter::all().map(|(name, each)| (name, server.adjustable.get(each).to_string())),
    );
    let found = matching(&all, call.arguments);
    state.protocol.put_map(found.len(), call.out);
    for (name, value) in found {
        reply::bulk(call.out, &name);
        reply::bulk(call.out, value.as_bytes());
    }
}

/// Executes `CONFIG SET name value...`, wholly or not at all.
pub(crate) fn config_set(_: &mut ConnectionState, call: Call) {
    let server = call.node.server;
    match changes(&server.settings, call.arguments) {
        Ok(changes) => {
            changes.into_iter().for_each(|(each, value)| server.adjustable.set(each, value));
            reply::ok(call.out);
        }
        Err(text) => reply::error(call.out, &text),
    }
}

fn changes(settings: &Settings, mut words: Arguments) -> Result<Vec<(Parameter, i64)>, String> {
    if !words.len().is_multiple_of(2) {
        return Err(reply::SYNTAX_ERROR.into());
    }
    let mut changes = Vec::new();
    while let Some(word) = words.next() {
        let is_it = |name: &str| word.eq_ignore_ascii_case(name.as_bytes());
        let name = quoted(word);
        let failed = |why: &str| {
            format!("ERR CONFIG SET failed (possibly related to argument {name}) - {why}")
        };
        if let Some((_, value)) = all(settings).iter().find(|(name, _)| is_it(name)) {
            if words.shift().eq_ignore_ascii_case(value.as_bytes()) {
                continue;
            }
            return Err(failed("can't set immutable config"));
        }
        let Some((_, parameter)) = Parameter::all().find(|(name, _)| is_it(name)) else {
            return Err(format!(
                "ERR Unknown option or number of arguments for CONFIG SET - {name}"
            ));
        };
        if changes.iter().any(|(earlier, _)| *earlier == parameter) {
            return Err(failed("duplicate parameter"));
        }
        changes.push((parameter, parameter.parse(words.shift()).map_err(|why| failed(&why))?));
    }
    Ok(changes)
}

pub(crate) fn config_resetstat(_: &mut ConnectionState, call: Call) {
    call.node.server.statistics.take();
    reply::ok(call.out);
}
