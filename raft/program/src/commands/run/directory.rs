//! The data directory of `raft run`, which is emptied on request, and refused if it was created
//! with other ports. Without `--fresh`, must never remove data, even if the directory's identity is
//! lost. Must never remove anything while another process uses the directory.

use std::path::Path;

use anyhow::Context;
use backup::ownership;
use console::exit::{self, Failure};
use servers::lifecycle::creation;
use servers::storage::{DirectoryDisk, Identity, OpenError, Superblock};

/// Checks that the directory belongs to this node. With `fresh`, empties it instead, provided that
/// it was created by `raft run`.
pub fn claim(directory: &Path, identity: &Identity, fresh: bool) -> anyhow::Result<()> {
    ownership::require_directory(directory)?;
    let mut disk = DirectoryDisk::create(directory)?;
    let found = match Superblock::read(&disk) {
        Ok(superblock) => Some(superblock.identity),
        Err(OpenError::Empty { .. }) => None,
        Err(error) => return Err(error.into()),
    };
    match &found {
        Some(found) if !is_demonstration(found) => Err(not_a_demo_error(directory, found).into()),
        Some(found) if !fresh && found != identity => {
            Err(other_ports_error(directory, found, identity).into())
        }
        _ if fresh => creation::clear(&mut disk)
            .with_context(|| format!("cannot empty {}", directory.display())),
        _ => Ok(()),
    }
}

/// Returns whether an identity was created by `raft run`, which derives identities from the ports
/// alone.
fn is_demonstration(identity: &Identity) -> bool {
    let ports: Result<Vec<u16>, _> = identity.members.values().map(|name| name.parse()).collect();
    let (Ok(ports), Ok(own)) = (ports, identity.name().parse()) else { return false };
    ports.contains(&own) && creation::demo_identity(&ports, own) == *identity
}

fn not_a_demo_error(directory: &Path, found: &Identity) -> Failure {
    let text = format!(
        "{} belongs to {found}, which raft serve runs; choose another directory with --data",
        directory.display()
    );
    Failure::new(exit::DATA, text)
}

fn other_ports_error(directory: &Path, found: &Identity, expected: &Identity) -> Failure {
    let text = format!(
        "{} holds the data of raft run {}, not of raft run {}; start it with the same ports, \
         choose another directory with --data, or start over with --fresh on all nodes",
        directory.display(),
        ports(found),
        ports(expected)
    );
    Failure::new(exit::DATA, text)
}

/// Returns the ports as on the command line: the node's own first, then the others in order.
fn ports(identity: &Identity) -> String {
    let own = identity.name();
    let mut others: Vec<&str> =
        identity.members.values().map(String::as_str).filter(|name| *name != own).collect();
    others.sort_by_key(|name| (name.len(), *name));
    [&[own], &others[..]].concat().join(" ")
}
