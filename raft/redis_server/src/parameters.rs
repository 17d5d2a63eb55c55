//! `CONFIG GET`: the few parameters that clients and load generators ask a Redis for, under their
//! names in Redis. Must never become a second list of the node's own configuration.

use std::collections::BTreeMap;

use store::arguments::Arguments;
use store::{glob, reply};

use super::Settings;
use super::state::{Call, ConnectionState};

/// Parameters whose values never change.
const FIXED: [(&str, &str); 9] = [
    // Every write is on the disks of a majority before it is answered.
    ("appendfsync", "always"),
    ("appendonly", "yes"),
    ("cluster-enabled", "no"),
    ("databases", "16"),
    ("maxmemory", "0"),
    ("maxmemory-policy", "noeviction"),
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

/// Returns the parameters that match any of the names or patterns. A parameter that is requested by
/// name is returned with the name as it was written, as in Redis.
pub fn get(settings: &Settings, asked: Arguments) -> BTreeMap<Vec<u8>, String> {
    let all = all(settings);
    let mut found = BTreeMap::new();
    for asked in asked {
        let is_pattern = asked.iter().any(|byte| b"*?[".contains(byte));
        let lower = asked.to_ascii_lowercase();
        for (name, value) in &all {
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
pub(super) fn config_get(state: &mut ConnectionState, call: Call) {
    let found = get(&call.node.server.settings, call.arguments);
    state.protocol.put_map(found.len(), call.out);
    for (name, value) in found {
        reply::bulk(call.out, &name);
        reply::bulk(call.out, value.as_bytes());
    }
}
