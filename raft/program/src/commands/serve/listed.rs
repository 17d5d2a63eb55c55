//! What `cluster.members` may list: the first members, or those of any later time. The log alone
//! says who is a member. Must never refuse a list that may be right.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use client::cluster::Cluster;
use client::status::{self, ClusterStatus};
use config::{Config, Member};
use console::exit::{self, Failure};
use messages::Payload;
use servers::storage::{self, FolderDisk, Identity};

use crate::commands::init;

/// Returns the members that the cluster at these addresses has, and the file lacks.
pub fn lacking(config: &Config, addresses: &str) -> Vec<Member> {
    let status = Cluster::new(Some(addresses)).and_then(|mut cluster| status::ask(&mut cluster));
    let status = status.inspect_err(|failure| log::warn!("--join: {failure}")).ok();
    let ours = status.filter(|status| status.cluster == format!("{:016x}", config.cluster.0));
    let members = ours.as_ref().and_then(init::members).unwrap_or_default();
    let is_new = |member: &Member| !config.members.iter().any(|known| known.name == member.name);
    members.into_iter().map(|(_, member)| member).filter(is_new).collect()
}

/// Returns the addresses of the other members, as `--join` takes them.
pub fn others(config: &Config) -> String {
    let others = config.members.iter().filter(|member| member.name != config.name);
    Vec::from_iter(others.map(|member| &*member.client)).join(", ")
}

/// Fails if the file lists other members than the first ones, though neither the folder nor those
/// that were `heard` know of a change: somebody expects that editing the file changes them.
pub fn check(config: &Config, identity: &Identity, heard: &[ClusterStatus]) -> anyhow::Result<()> {
    let listed: BTreeSet<&str> = config.members.iter().map(|member| &*member.name).collect();
    let first: BTreeSet<&str> = identity.members.values().map(String::as_str).collect();
    let knows_change = |status: &ClusterStatus| status.members_version.is_some_and(|n| n > 0);
    if listed == first || identity.joined || heard.iter().any(knows_change) || has_change(config)? {
        return Ok(());
    }
    let list = |names: BTreeSet<&str>| Vec::from_iter(names).join(", ");
    let text = format!(
        "{} was created with the members {}, but the configuration names {}; expected the same",
        config.data.display(),
        list(first),
        list(listed)
    );
    Err(Failure::new(exit::DATA, text).into())
}

/// Warns if the node listens for others elsewhere than its entry says, as after half an edit. Names
/// are not looked up, so they count as right.
pub fn warn_if_elsewhere(config: &Config) {
    let Some(Member { peer, .. }) = config.me() else { return };
    let both = [&config.peer_listen, peer].map(|address| address.parse::<SocketAddr>());
    let [Ok(listens), Ok(listed)] = both else { return };
    if listens != listed && !(listens.ip().is_unspecified() && listens.port() == listed.port()) {
        log::warn!(
            "peer.listen is {listens}, but cluster.members has this node at {listed}: unless that is \
             forwarded, no node reaches this one. Look at client.listen, too"
        );
    }
}

/// Returns whether the folder holds a change of the members, or is too damaged to tell.
fn has_change(config: &Config) -> anyhow::Result<bool> {
    let found = storage::inspect(&FolderDisk::open(&config.data)?)?;
    Ok(matches!(found.verdict, storage::Verdict::Damaged(_))
        || found.snapshot.is_some_and(|meta| meta.membership.version > 0)
        || found.entries.iter().any(|entry| matches!(entry.payload, Payload::Members(_))))
}
