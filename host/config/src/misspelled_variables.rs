//! Finds misspelt variables.

use std::ffi::OsString;

use super::KEYS;
use super::environment::{MEMBERS_VARIABLE, PASSWORD_VARIABLE, USER_VARIABLE, is_of_orchestrator};
use super::parsing::distance;
use crate::local_node::{CONFIG_VARIABLE, PASSWORD_FILE_VARIABLE};

/// Prefix of this program's variables.
const PREFIX: &str = "RAFT_";

/// The address of a cluster, for client commands. Not a key of the configuration file.
const AT: &str = "RAFT_AT";

pub(super) fn has_prefix(name: &str) -> bool {
    name.get(..PREFIX.len()).is_some_and(|begin| begin.eq_ignore_ascii_case(PREFIX))
}

/// Returns whether a node or a subcommand reads this variable.
pub(super) fn is_known(name: &str) -> bool {
    [AT, MEMBERS_VARIABLE, PASSWORD_VARIABLE, USER_VARIABLE].contains(&name)
        || [CONFIG_VARIABLE, PASSWORD_FILE_VARIABLE].contains(&name)
        || super::tls::VARIABLES.contains(&name)
        || super::key::accepted().any(|key| key.variable() == name)
}

/// Returns a warning for each unknown variable with this program's prefix, with the most similar
/// known one.
pub fn strangers(variables: impl Iterator<Item = (OsString, OsString)>) -> Vec<String> {
    let strange = |(name, value): &(String, String)| {
        has_prefix(name) && !is_known(name) && !is_of_orchestrator(name, value)
    };
    let text = |text: OsString| text.to_string_lossy().into_owned();
    let mut lines: Vec<String> = variables
        .map(|(name, value)| (text(name), text(value)))
        .filter(strange)
        .map(|(name, _)| {
            let nearest = nearest(&name);
            format!("environment {name}: unknown variable; the nearest known one is {nearest}")
        })
        .collect();
    lines.sort();
    lines
}

/// Returns the known variable that is most similar to `name`. Also compares with names made of the
/// whole key, as users may try `RAFT_RAFT_HEARTBEAT`.
fn nearest(name: &str) -> String {
    let words = |name: &str| name.to_lowercase().replace(['_', '-'], ".");
    let name = words(&name[PREFIX.len()..]);
    let keys =
        KEYS.iter().flat_map(|key| [(key.short, key.variable()), (key.name, key.variable())]);
    let known =
        keys.chain([("at", AT.to_owned()), ("cluster.members", MEMBERS_VARIABLE.to_owned())]);
    let nearest = known.min_by_key(|(variable, _)| distance(&name, &words(variable)));
    nearest.map(|(_, variable)| variable).unwrap_or_default()
}
