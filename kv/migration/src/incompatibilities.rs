//! Warnings for the plan about commands that the server's own replicas accept but a link does not.
//! They are only warnings, since no statistics show which options clients use.
//! `docs/migration.md` summarizes them.

use client::Client;
use console::exit::Failure;
use store::scope::DATABASES;

use crate::inventory;
use crate::source_server::{Info, Server};

/// Warnings by server kind, each with the first version to which it applies.
const VERSION_WARNINGS: [(&str, (u32, u32), &str); 3] = [
    (
        "Redis",
        (8, 2),
        "Trimming by MINID ~ with DELREF or ACKED may not be replicated, in which case raft switch \
         reports a difference. Trim without ~.",
    ),
    (
        "Redis",
        (8, 6),
        "XADD with IDMP or IDMPAUTO, XCFGSET and XIDMPRECORD stop raft follow, unless it runs with \
         --drop producers. The cluster does not deduplicate entries.",
    ),
    (
        "Valkey",
        (9, 0),
        "HSETEX with NX or XX, HEXPIRE with two conditions, and field TTLs beyond the year 4199 \
         are replicated, but clients cannot use them after the switch.",
    ),
];

/// Warnings, each with the commands whose use triggers it.
const COMMAND_WARNINGS: [(&[&str], &str); 3] = [
    (
        &["sort", "georadius", "georadiusbymember", "geosearchstore"],
        "The results stored by SORT and GEO searches may differ here when they use ALPHA, ANY or \
         STOREDIST. raft switch reports such keys, and --except skips them.",
    ),
    (
        &["georadius", "georadiusbymember", "geosearchstore"],
        "A GEO search that stores its result breaks the link if it contains a hexadecimal number.",
    ),
    (
        &[
            "sort",
            "bitop",
            "sunionstore",
            "sinterstore",
            "sdiffstore",
            "zunionstore",
            "zinterstore",
            "zdiffstore",
        ],
        "A command that combines or sorts millions of elements may exceed the cluster's limits for \
         one request, which stops raft follow.",
    ),
];

/// Returns the warnings for the server with this `INFO all`.
pub fn warnings(server: &Server, old: &mut Client, info: &Info) -> Result<Vec<String>, Failure> {
    let (kind, release) = (inventory::version(info).0, inventory::major_minor_version(info));
    let offered = VERSION_WARNINGS.iter().filter(|(of, first, _)| *of == kind && release >= *first);
    let is_used = |name: &&str| info.text(&format!("cmdstat_{name}")).is_some();
    let used = COMMAND_WARNINGS.iter().filter(|(names, _)| names.iter().any(is_used));
    let mut all = Vec::from_iter(offered.map(|it| it.2).chain(used.map(|it| it.1)));
    if server.setting(old, "databases")?.and_then(|it| it.parse().ok()) > Some(u64::from(DATABASES))
    {
        all.push(
            "MOVE, COPY or SWAPDB into a database above 15 breaks the link, even with --drop.",
        );
    }
    if server.setting(old, "lua-replicate-commands")?.as_deref() == Some("no") {
        all.push(
            "The old server replicates whole scripts, and one that fails breaks the link. Send it \
             CONFIG SET lua-replicate-commands yes.",
        );
    }
    Ok(all.into_iter().map(str::to_owned).collect())
}
