//! Finds out which member this host is, for a node without `node.name`. The name in the data
//! directory only decides between members on this host, since the directory may be a clone of
//! another host's.

use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr, UdpSocket};

use servers::storage::{DirectoryDisk, Superblock};

use super::line;
use crate::{Config, ConfigError, Member};

/// Returns the name of this node among the members.
pub(crate) type Identify = fn(&Config) -> Result<String, Unidentified>;

/// Where a member's address leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Location {
    Here,
    Elsewhere,
    Unresolved,
}

/// Why this host is not known to be one particular member.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Unidentified {
    /// It has the addresses of these members, and the data directory belongs to none of them.
    Several(Vec<String>),
    /// It has no member's address, as far as is known without the names of these members.
    Unlisted { unresolved: Vec<String> },
    /// The data directory belongs to this member, whose address is another host's.
    OwnerIsElsewhere(Member),
    /// The data directory belongs to this member, whose name does not resolve.
    OwnerIsUnresolved(Member),
}

/// Returns the member that is called as this host is, or else the one whose address it has.
pub(crate) fn identify(config: &Config) -> Result<String, Unidentified> {
    let host = line::short(&servers::os::host_name());
    let mut namesakes = config.members.iter().filter(|it| it.name.eq_ignore_ascii_case(&host));
    if let (Some(only), None) = (namesakes.next(), namesakes.next()) {
        return Ok(only.name.clone());
    }
    let location = |found: Vec<SocketAddr>| match found.iter().any(is_own) {
        true => Location::Here,
        false if found.is_empty() => Location::Unresolved,
        false => Location::Elsewhere,
    };
    let found = line::resolve_all(config.members.iter().map(|member| &*member.client));
    let located = Vec::from_iter(config.members.iter().zip(found.map(location)));
    let stored = Superblock::read(&DirectoryDisk::of_running_node(&config.data)).ok();
    choose(&located, stored.as_ref().map(|superblock| superblock.identity.name()))
}

/// Decides by the members' locations, and by the name of the data directory's owner.
pub(crate) fn choose(
    members: &[(&Member, Location)],
    owner: Option<&str>,
) -> Result<String, Unidentified> {
    let names = |wanted: Location| {
        let fitting = members.iter().filter(|(_, location)| *location == wanted);
        Vec::from_iter(fitting.map(|(member, _)| member.name.clone()))
    };
    let owner = members.iter().find(|(member, _)| Some(&*member.name) == owner).copied();
    match (&names(Location::Here)[..], owner) {
        (_, Some((owner, Location::Here))) => Ok(owner.name.clone()),
        (_, Some((owner, Location::Unresolved))) => {
            Err(Unidentified::OwnerIsUnresolved(owner.clone()))
        }
        ([only], _) => Ok(only.clone()),
        (_, Some((owner, Location::Elsewhere))) => {
            Err(Unidentified::OwnerIsElsewhere(owner.clone()))
        }
        ([], None) => Err(Unidentified::Unlisted { unresolved: names(Location::Unresolved) }),
        (several, None) => Err(Unidentified::Several(several.to_vec())),
    }
}

/// Returns whether this host has an address. Binding it is no proof, since `ip_nonlocal_bind` allows
/// any. But IPv4 has no route from a foreign address, and IPv6 chooses an own destination as the
/// source. Connecting a UDP socket sends nothing.
fn is_own(address: &SocketAddr) -> bool {
    let source = || {
        let bound = if address.is_ipv4() { address.ip() } else { Ipv6Addr::UNSPECIFIED.into() };
        let socket = UdpSocket::bind((bound, 0))?;
        socket.connect(address)?;
        io::Result::<IpAddr>::Ok(socket.local_addr()?.ip())
    };
    source().is_ok_and(|source| source == address.ip())
}

impl Unidentified {
    /// Returns the error for a configuration with these members.
    pub fn error(&self, file: &str, members: &[Member]) -> ConfigError {
        let why = match self {
            Unidentified::Several(names) => format!(
                "this host has the addresses of several members; set RAFT_NAME to one of {}",
                names.join(", ")
            ),
            Unidentified::Unlisted { unresolved } => {
                let names = Vec::from_iter(members.iter().map(|member| &*member.name));
                let unknown = match unresolved.is_empty() {
                    true => String::new(),
                    false => format!(" (cannot resolve the host of {})", unresolved.join(", ")),
                };
                format!(
                    "neither this host's name nor its addresses identify a member{unknown}. If the \
                     host is new, add it to cluster.members; otherwise set RAFT_NAME to one of {}",
                    names.join(", ")
                )
            }
            Unidentified::OwnerIsElsewhere(Member { name, client, .. }) => format!(
                "the data directory belongs to node {name}, but {client} is not an address of this \
                 host. If the disk is a clone, empty the directory and add this host to \
                 cluster.members; if this host is that node, set RAFT_NAME={name}"
            ),
            Unidentified::OwnerIsUnresolved(Member { name, client, .. }) => format!(
                "the data directory belongs to node {name}, but {client} does not resolve, so the \
                 disk may be a clone. If this host is that node, set RAFT_NAME={name}"
            ),
        };
        let is_temporary = matches!(self, Unidentified::OwnerIsUnresolved(_));
        let error = ConfigError::new(file, format!("node.name is missing, and {why}"));
        ConfigError { is_temporary, ..error }
    }
}
