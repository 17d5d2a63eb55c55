//! Supplements `cluster.members`, which may list the initial members or those of any later time.
//! Only the log determines who is a member.

use client::cluster::Cluster;
use client::status;
use config::{Config, Member};
use servers::storage;

use crate::commands::init;

/// Returns the members of the cluster at `addresses` that the configuration does not list. Returns
/// none if the node has data files, since it then knows the members from its log.
pub fn unlisted_members(config: &Config, addresses: &str) -> Vec<Member> {
    let mut files = config.data.read_dir().into_iter().flatten().flatten();
    if files.any(|file| storage::is_ours(&file.file_name().to_string_lossy())) {
        return Vec::new();
    }
    let status = Cluster::new(Some(addresses)).and_then(|mut cluster| status::ask(&mut cluster));
    let status = status.inspect_err(|failure| log::warn!("--join: {failure}")).ok();
    let ours = status.filter(|status| status.cluster == format!("{:016x}", config.cluster.0));
    let members = ours.as_ref().and_then(init::members).unwrap_or_default();
    let is_new = |member: &Member| !config.members.iter().any(|known| known.name == member.name);
    members.into_iter().map(|(_, member)| member).filter(is_new).collect()
}

/// Returns the addresses in the value of `--join`. An invalid address is reported later, when the
/// node connects to it.
pub fn addresses(cluster: &str) -> Vec<String> {
    Cluster::new(Some(cluster))
        .map_or_else(|_| vec![cluster.to_owned()], |it| it.addresses().to_vec())
}
