//! Environment variables that set keys. Variables that an orchestrator sets for a service called
//! raft must not be taken for settings.

use std::ffi::OsString;

use super::document::distance;
use super::local::{CONFIG_VARIABLE, PASSWORD_FILE_VARIABLE};
use super::{KEYS, Key};

/// Prefix of this program's variables.
const PREFIX: &str = "RAFT_";

/// The address of a cluster, for client commands. Not a key of the configuration file.
const AT: &str = "RAFT_AT";
/// The members in one line.
#[doc(hidden)]
pub const MEMBERS_VARIABLE: &str = "RAFT_CLUSTER_MEMBERS";
/// The password with which this program logs in to nodes.
pub const PASSWORD_VARIABLE: &str = "RAFT_PASSWORD";
/// The user as whom it does so.
pub const USER_VARIABLE: &str = "RAFT_USER";

/// Returns a variable of this process. If it is not UTF-8, the result is a value that no key
/// accepts.
pub(super) fn variable(name: &str) -> Option<String> {
    std::env::var_os(name).map(|value| value.to_string_lossy().into_owned())
}

/// Returns the value of a key's variable.
pub(super) fn value(key: &Key, environment: &impl Fn(&str) -> Option<String>) -> Option<String> {
    let name = key.variable();
    let value = environment(&name).filter(|value| !is_of_orchestrator(&name, value))?;
    unquoted(&value)
}

/// Returns a variable's value without the quotes that files of variables leave around it. An empty
/// one counts as missing.
pub fn unquoted(value: &str) -> Option<String> {
    let inner = ['"', '\''].into_iter().find_map(|quote| {
        value.trim().strip_prefix(quote).and_then(|value| value.strip_suffix(quote))
    });
    let value = inner.unwrap_or(value).to_owned();
    (!value.trim().is_empty()).then_some(value)
}

pub(super) fn has_prefix(name: &str) -> bool {
    name.get(..PREFIX.len()).is_some_and(|begin| begin.eq_ignore_ascii_case(PREFIX))
}

/// Returns a warning for each unknown variable with this program's prefix, with the most similar
/// known one.
pub fn strangers(variables: impl Iterator<Item = (OsString, OsString)>) -> Vec<String> {
    let ours = |name: &str| {
        [AT, MEMBERS_VARIABLE, PASSWORD_VARIABLE, USER_VARIABLE].contains(&name)
            || [CONFIG_VARIABLE, PASSWORD_FILE_VARIABLE].contains(&name)
            || super::tls::VARIABLES.contains(&name)
            || KEYS.iter().any(|key| key.variable() == name)
    };
    let strange = |(name, value): &(String, String)| {
        has_prefix(name) && !ours(name) && !is_of_orchestrator(name, value)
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

/// Returns whether a variable describes a service or a container whose name begins with raft.
/// Kubernetes sets `RAFT_SERVICE_HOST`, `RAFT_SERVICE_PORT_CLIENTS`,
/// `RAFT_PORT=tcp://10.0.0.1:7001` and `RAFT_PORT_7001_TCP_ADDR`. A link of Docker sets the last
/// two, too, as well as `RAFT_NAME=/one/raft` and `RAFT_ENV_PATH`.
fn is_of_orchestrator(name: &str, value: &str) -> bool {
    let words: Vec<&str> = name.split('_').collect();
    let service = |pair: &[&str]| pair[0] == "SERVICE" && ["HOST", "PORT"].contains(&pair[1]);
    let port =
        |pair: &[&str]| pair[0].parse::<u16>().is_ok() && ["TCP", "UDP", "SCTP"].contains(&pair[1]);
    words.windows(2).any(|pair| service(pair) || port(pair))
        || (name.ends_with("_PORT") && value.contains("://"))
        || (name.ends_with("_NAME") && value.starts_with('/'))
        || words[1..].contains(&"ENV")
}
