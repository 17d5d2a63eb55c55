//! Checks that the old server can take the cluster's data, before it discards its own.

use anyhow::bail;
use client::Client;
use console::units::rounded_size;
use messages::Level;

use crate::access_comparison::Protection;
use crate::dry_run_store::DryRunStore;
use crate::source_server::Server;
use crate::{inventory, requests};

/// Fails if the server could not log in to this node, or could not hold what it gets.
pub fn check(server: &Server, node: &mut Client, protection: &Protection) -> anyhow::Result<()> {
    let mut old = server.connect()?;
    let (kind, _) = inventory::version(&server.info(&mut old, "server")?);
    let mut setting = |name| server.setting(&mut old, name);
    if protection.requires_password && setting("masterauth")?.is_some_and(|it| it.is_empty()) {
        bail!(
            "the cluster requires a password; set masterauth, and perhaps masteruser, at {server}"
        );
    }
    if protection.requires_tls && setting("tls-replication")?.is_none_or(|it| it == "no") {
        bail!("the cluster requires TLS; set tls-replication at {server}");
    }
    let mut limit = |name| setting(name).map(|it| it?.parse::<u64>().ok().filter(|it| *it > 0));
    if let Some((count, (last, _))) = limit("databases")?.zip(inventory::databases(node)?.pop())
        && last >= count
    {
        bail!("the cluster has keys in database {last}; raise the databases setting of {server}");
    }
    let used = requests::info(node, "memory")?.number("used_memory").unwrap_or(0);
    if limit("maxmemory")?.is_some_and(|limit| used > limit) {
        let used = rounded_size(used);
        bail!("the data uses {used}, so {server} would evict or refuse keys; raise its maxmemory");
    }
    if kind == "Redis" {
        // Like Redis, level 10 lacks Valkey's Lua variable `server`.
        let loaded = DryRunStore::at_level(Level::TENTH).load_libraries(node)?;
        let mut errors = loaded.into_iter().filter_map(Result::err);
        if let Some(error) = errors.find(|error| error.to_string().contains("variable 'server'")) {
            bail!("in Redis, {error}; use redis instead");
        }
    }
    Ok(())
}
