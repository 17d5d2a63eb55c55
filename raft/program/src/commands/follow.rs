//! `raft follow`: replicates a running Redis or Valkey into the cluster, until the link is ended.

use std::path::PathBuf;

use console::logging;
use migration::follow::FollowRequest;

use super::database;
use crate::options::Follow;

/// The default directory for large temporary files. `/tmp` is unsuitable, because it is often in
/// memory.
const DEFAULT_SPOOL_DIRECTORY: &str = "/var/tmp";

pub fn follow(options: Follow) -> anyhow::Result<()> {
    let server = options.old.server()?;
    let named = || std::env::var_os("TMPDIR").filter(|path| !path.is_empty()).map(PathBuf::from);
    let spool = options.spool.or_else(named).unwrap_or_else(|| DEFAULT_SPOOL_DIRECTORY.into());
    let (at, drops, replace) = (options.at.as_deref(), &options.drops, options.replace);
    database::refuse_in_url(at, replace, "all databases are migrated together")?;
    let request = FollowRequest {
        server: &server,
        at,
        drops,
        spool: &spool,
        spool_limit: options.spool_limit,
        replace,
        allow_less_protection: options.allow_less_protection,
    };
    if options.plan {
        return migration::plan::plan(request);
    }
    migration::follow::follow(request)?;
    Ok(logging::report(format_args!(
        "The link was ended, so the cluster no longer replicates {server}. A new migration needs \
         --replace."
    ))?)
}
