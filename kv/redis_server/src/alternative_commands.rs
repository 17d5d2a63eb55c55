//! Commands of Redis that this server lacks because the same is done in another way here. Their
//! errors name that way. Must never accept one.

use store::reply;

/// The commands in lower case, and what to do instead.
const COUNTERPARTS: [(&[&str], &str); 6] = [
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

/// Appends the error for a command that has a counterpart. Returns whether it has one.
pub fn refuse(name: &[u8], out: &mut Vec<u8>) -> bool {
    let is_it = |known: &&str| name.eq_ignore_ascii_case(known.as_bytes());
    let Some((_, instead)) = COUNTERPARTS.iter().find(|(names, _)| names.iter().any(is_it)) else {
        return false;
    };
    // Clients recognize the error by its first words.
    let name = String::from_utf8_lossy(name);
    reply::error(out, &format!("ERR unknown command '{name}': {instead}"));
    true
}
