//! `raft restore`: creates a cluster that begins with a backup. Must never write anything before
//! the whole backup was read, and never make a node that could join the cluster it was made of.

use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use config::create::restore_cluster;
use config::{Address, Transport};
use console::print;
use servers::group::snapshots::all_chunks;
use servers::node::creation::Origin;

use super::backup::content::Content;
use super::backup::progress::Progress;
use super::{init, listen};
use crate::options;

/// Runs the subcommand.
pub fn restore(options: options::Restore) -> anyhow::Result<()> {
    let transport = options.transport.unwrap_or_default();
    let (paths, members) =
        init::paths_and_members("restore", [options.file, options.folder], options.members)?;
    let [file, folder] = paths;
    let (mut content, shown) = Content::open(&file)?;
    if let Some(pattern) = &options.keys {
        content.keep_only(pattern.as_bytes());
    }
    begin(content, &format!("restored {shown}"), &folder, &members, transport)
}

/// Creates a cluster that begins with this content, and reports it. `done` says what was done.
pub fn begin(
    mut content: Content,
    done: &str,
    folder: &Path,
    members: &[Address],
    transport: Transport,
) -> anyhow::Result<()> {
    let described = content.describe();
    let meta = content.meta.clone();
    let (mut progress, mut nodes) = (Progress::default(), 0);
    let mut chunks = || {
        nodes += 1;
        progress.begin(&format!("writing the data of node {nodes} of {}", members.len()));
        all_chunks(&mut content.replicated)
    };
    let origin = Origin { meta, chunks: &mut chunks };
    let cluster = restore_cluster(origin, folder, members, transport)?;
    drop(progress);
    print::text(format_args!("{done}: {described}\n{}", init::report(folder, &cluster)))?;
    listen::warn_of_outgoing_ports(&cluster.nodes);
    Ok(())
}
