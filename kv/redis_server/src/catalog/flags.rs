//! Derives the flags that `COMMAND INFO` reports for a command.

use store::categories::{ADMIN, BLOCKING, FAST, PUBSUB, READ, SCRIPTING, WRITE};
use store::commands::arity_allows;

use super::key_specs::KeySpec;
use super::rows::CommandInfo;

/// Returns the flags in the order of Redis.
pub fn of(row: &CommandInfo, specs: &[KeySpec]) -> impl Iterator<Item = &'static str> {
    let is = |category| row.categories.intersects(category);
    let is_runnable = row.subcommands.is_empty() || arity_allows(row.arity, 1);
    let runs_script = is(SCRIPTING) && !specs.is_empty();
    let keeps_script = is(SCRIPTING) && row.grows && !is(WRITE);
    // Redis serves most commands that read no keys while it loads its data, but not these. Clients
    // send `PING` to find out whether the data is available.
    let waits_for_data =
        ["ping", "wait", "waitaof", "bgsave", "sync", "psync", "memory|stats", "module|list"];
    let needs_no_data =
        (!row.is_store_command || is(ADMIN.union(PUBSUB)) || row.name.ends_with("|help"))
            && !waits_for_data.contains(&row.name);
    let is_of_cluster =
        row.name == "asking" || (row.name.starts_with("cluster|") && !row.name.ends_with("|help"));
    let flags = [
        ("write", is(WRITE)),
        ("readonly", is(READ) || (runs_script && !row.is_write)),
        ("denyoom", is(WRITE) && row.grows),
        ("admin", is(ADMIN) && !matches!(row.name, "role" | "lastsave")),
        ("pubsub", is(PUBSUB)),
        ("noscript", !row.is_for_scripts),
        ("blocking", is(BLOCKING)),
        ("loading", needs_no_data && !is_of_cluster),
        ("stale", (needs_no_data && row.name != "asking") || runs_script || keeps_script),
        ("asking", row.name == "restore-asking"),
        ("fast", is(FAST)),
        ("no_auth", row.is_allowed_without_auth),
        ("no_mandatory_keys", runs_script),
        ("no_multi", matches!(row.name, "sync" | "psync")),
        ("movablekeys", specs.iter().any(KeySpec::is_movable)),
    ];
    flags.into_iter().filter_map(move |(flag, holds)| (holds && is_runnable).then_some(flag))
}
