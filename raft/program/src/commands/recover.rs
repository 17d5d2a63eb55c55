//! `raft recover`: creates a cluster of what is left of one whose majority is lost for good. Must
//! never change the folders that it reads, and never make a node that could join the old cluster.

use std::path::Path;

use console::exit::{self, Failure};
use console::print;
use messages::{ClusterId, LogPosition};
use servers::node::survivor;
use servers::storage::{self, FolderDisk, Identity, OpenError};
use store::Store;

use super::backup::content::Content;
use super::{init, restore};
use crate::options;

/// A folder of the old cluster.
struct Left<'a> {
    folder: &'a Path,
    identity: Identity,
    last: LogPosition,
}

/// Runs the subcommand.
pub fn recover(options: options::Recover) -> anyhow::Result<()> {
    let mut left: Vec<Left> =
        options.from.iter().map(|path| look(path).map_err(advise)).collect::<Result<_, _>>()?;
    // As voters compare logs: the later term first, then the longer log (paper, section 5.4.1).
    left.sort_by_key(|node| std::cmp::Reverse(node.last));
    let newest = &left[0];
    let cluster = newest.identity.cluster;
    if let Some(other) = left.iter().find(|node| node.identity.cluster != cluster) {
        let (one, two) = (newest.folder.display(), other.folder.display());
        let text = format!("{one} and {two} belong to different clusters; nothing was changed");
        return Err(Failure::new(exit::DATA, text).into());
    }
    print::text(describe(&left))?;
    if options.plan {
        return Ok(print::line("nothing was changed")?);
    }
    let transport = options.transport.unwrap_or_default();
    let ([folder], members) =
        init::paths_and_members("recover", [options.folder], options.members)?;
    let content = content(newest.folder, cluster)?;
    let done = format!("recovered {}", newest.folder.display());
    restore::begin(content, &done, &folder, &members, transport)
}

fn look(folder: &Path) -> Result<Left<'_>, OpenError> {
    let found = storage::inspect(&FolderDisk::open_read_only(folder)?)?;
    let covered = found.snapshot.map_or(LogPosition::ZERO, |meta| meta.position);
    let last = found.entries.last().map_or(covered, |entry| entry.position);
    Ok(Left { folder, identity: found.superblock?.identity, last })
}

/// Replaces the advice for a missing folder, which is meant for a node that starts.
fn advise(error: OpenError) -> Failure {
    let OpenError::Empty { file } = error else { return error.into() };
    let text = format!(
        "{file} does not exist: --from expects the data folders of nodes that are left; nothing was \
         changed"
    );
    Failure::new(exit::DATA, text)
}

fn content(folder: &Path, cluster: ClusterId) -> anyhow::Result<Content> {
    let found = survivor::read(&FolderDisk::open_read_only(folder)?, Store::new())?;
    Ok(Content { cluster, meta: found.meta, replicated: found.state })
}

fn describe(left: &[Left]) -> String {
    let line = |node: &Left| {
        let (folder, name) = (node.folder.display(), node.identity.name());
        format!("{folder}: node {name}, everything up to {}\n", node.last)
    };
    let mut text: String = left.iter().map(line).collect();
    text.push_str(&format!(
        "{} has most. Gone is what only lost nodes had after {}; its own last writes may never have \
         been answered\n",
        left[0].folder.display(),
        left[0].last
    ));
    text
}
