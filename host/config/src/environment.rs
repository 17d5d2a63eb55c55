//! Environment variables that set keys. Variables that an orchestrator sets for a service called
//! raft must not be taken for settings.

use super::Key;

/// The members in one line.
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

/// Returns whether a variable describes a service or a container whose name begins with raft.
/// Kubernetes sets `RAFT_SERVICE_HOST`, `RAFT_SERVICE_PORT_CLIENTS`,
/// `RAFT_PORT=tcp://10.0.0.1:7001` and `RAFT_PORT_7001_TCP_ADDR`. A link of Docker sets the last
/// two, too, as well as `RAFT_NAME=/one/raft` and `RAFT_ENV_PATH`.
pub(super) fn is_of_orchestrator(name: &str, value: &str) -> bool {
    let words: Vec<&str> = name.split('_').collect();
    let service = |pair: &[&str]| pair[0] == "SERVICE" && ["HOST", "PORT"].contains(&pair[1]);
    let port =
        |pair: &[&str]| pair[0].parse::<u16>().is_ok() && ["TCP", "UDP", "SCTP"].contains(&pair[1]);
    words.windows(2).any(|pair| service(pair) || port(pair))
        || (name.ends_with("_PORT") && value.contains("://"))
        || (name.ends_with("_NAME") && value.starts_with('/'))
        || words[1..].contains(&"ENV")
}
