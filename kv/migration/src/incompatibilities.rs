//! What a server's own replica would take and a link does not, for the plan. No statistics tell which
//! options clients use, so these are warnings. `docs/internals/redis.md` has the same list.

use client::Client;
use console::exit::Failure;
use store::scope::DATABASES;

use crate::inventory;
use crate::source_server::{Info, Server};

/// Each warning, with the server and the first version that it is about.
const OF_VERSIONS: [(&str, (u32, u32), &str); 3] = [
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

/// Each warning, with the commands that it is about.
const OF_COMMANDS: [(&[&str], &str); 3] = [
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
    let (kind, release) = (inventory::version(info).0, inventory::release(info));
    let offered = OF_VERSIONS.iter().filter(|(of, first, _)| *of == kind && release >= *first);
    let is_used = |name: &&str| info.text(&format!("cmdstat_{name}")).is_some();
    let used = OF_COMMANDS.iter().filter(|(names, _)| names.iter().any(is_used));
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
