//! Redis commands that this server does not implement because it offers another way to do the same.
//! Their error replies name the alternative. Must never accept such a command.

use store::reply;

/// Command names in lower case, each with the advice that its error reply gives.
const ALTERNATIVES: [(&[&str], &str); 6] = [
    (&["save"], "every acknowledged write is on disk already; `raft backup FILE` makes a copy"),
    (&["bgrewriteaof"], "the log is compacted automatically; `raft snapshot` does it now"),
    (&["migrate"], "`raft backup FILE --keys PATTERN --format redis` copies keys"),
    (&["shutdown"], "SIGTERM stops a node cleanly, as `systemctl stop` sends it"),
    (
        &["replicaof", "slaveof"],
        "`raft member add` adds a node, and `raft transfer` transfers leadership",
    ),
    (&["failover"], "`raft transfer` transfers leadership"),
];

/// If the command has an alternative, appends the error that names it and returns true.
pub fn put_error_with_alternative(name: &[u8], out: &mut Vec<u8>) -> bool {
    let is_match = |known: &&str| name.eq_ignore_ascii_case(known.as_bytes());
    let Some((_, instead)) = ALTERNATIVES.iter().find(|(names, _)| names.iter().any(is_match))
    else {
        return false;
    };
    // Clients recognize the error by its first words.
    let name = String::from_utf8_lossy(name);
    reply::error(out, &format!("ERR unknown command '{name}': {instead}"));
    true
}
