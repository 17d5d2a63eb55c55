//! Writes restored data to its destination: a backup file, or the directories of a new cluster.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::lchown;
use std::path::Path;
use std::sync::Arc;

use admin::backup_file::Target;
use admin::protocol::archives::{self, ArchiveStatus};
use config::create::{self, Created, Protection};
use config::{Address, Transport};
use console::exit::Failure;
use console::logging;
use console::progress::Progress;
use messages::{ClusterId, SnapshotMeta};
use servers::lifecycle::creation::Origin;
use servers::machine::Chunks;
use servers::storage::backup;
use succession::{Claim, Lineage};

use super::state::now;
use crate::formats::content::Content;
use crate::storage::temporary::temporary;

/// Writes the content that `read` returns to a new backup file, or to standard output if `path` is
/// `None`. The file is created first, so that a wrong path fails early. Returns the report from
/// `read`.
pub fn save(
    path: Option<&Path>,
    read: impl FnOnce() -> anyhow::Result<(Content, String)>,
) -> anyhow::Result<String> {
    let target = match path {
        Some(path) => Target::create(path)?,
        None => Target::piped(temporary()?)?,
    };
    let (mut content, report) = read()?;
    let chunks = content.backup_chunks();
    write_chunks(target.file(), content.cluster, &content.meta, chunks)
        .map_err(|error| target.failed(&error))?;
    std::mem::forget(content);
    target.finish()?;
    Ok(report)
}

/// Creates the files of all nodes of a cluster that begins with this content.
pub fn create_cluster(
    mut content: Content,
    directory: &Path,
    members: &[Address],
    transport: Transport,
    protection: &Protection,
) -> Result<Created, Failure> {
    content.replicated.0.restart_feed(now().as_millis() as u64);
    content.replicated.0.end_link_if_complete();
    if content.replicated.0.link().is_partial {
        logging::say("raft: the data are half loaded, so the new cluster will not serve them");
    }
    let mut progress = Progress::default();
    progress.begin("writing the nodes' data");
    let origin = Origin { meta: content.meta.clone(), chunks: &mut || content.chunks() };
    let cluster = create::create_cluster(Some(origin), directory, members, transport, protection)?;
    drop(progress);
    cluster
        .nodes
        .iter()
        .for_each(|node| expect_archiver(content.archive.as_deref(), &node.data, None));
    std::mem::forget(content); // to free millions of keys one by one would take seconds
    Ok(cluster)
}

/// What a staged restore is to replace. The staged backup has it in the place of the source's lineage.
#[derive(Clone, Debug, Default)]
pub struct Staged {
    /// What this host claims for the restored cluster.
    pub claim: Claim,
    /// Whether the operator has passed `--supersede`.
    pub supersedes: bool,
}

impl Staged {
    /// Stands for the restored cluster's id, which is not known yet, and marks `--supersede`.
    const SUPERSEDING: ClusterId = ClusterId(1);

    pub(crate) fn of(Content { meta, cluster, .. }: &Content) -> Staged {
        let has_claim = meta.roles.mandate.epoch > 0;
        // Version 0.6.0 has marked the flag by listing the source's own cluster as superseded.
        let was_marked = !has_claim && meta.roles.superseded.contains(cluster);
        let claim = Claim::of_lineage(&Lineage::of_state(ClusterId::default(), &meta.roles));
        let supersedes = was_marked || meta.roles.mandate.cluster == Staged::SUPERSEDING;
        Staged { claim: if has_claim || was_marked { claim } else { Claim::default() }, supersedes }
    }
}

/// Writes a backup for a node, and returns its size.
pub(crate) fn write(content: &mut Content, file: &File, staged: &Staged) -> io::Result<u64> {
    let (chunks, meta) = (content.chunks(), meta_for_node(content, staged));
    write_chunks(file, content.cluster, &meta, chunks)
}

/// Returns the metadata of a backup for a node.
pub(super) fn meta_for_node(content: &Content, staged: &Staged) -> SnapshotMeta {
    let mut meta = content.meta.clone();
    let roles = Arc::make_mut(&mut meta.roles);
    let mark = if staged.supersedes { Staged::SUPERSEDING } else { ClusterId::default() };
    roles.mandate = staged.claim.mandate(mark);
    roles.superseded.clone_from(&staged.claim.predecessors);
    roles.inherit_from(&content.meta.roles);
    meta
}

pub(super) fn write_chunks(
    file: &File,
    cluster: ClusterId,
    meta: &SnapshotMeta,
    chunks: Box<dyn Chunks>,
) -> io::Result<u64> {
    let (mut out, mut progress) = (BufWriter::new(file), Progress::default());
    progress.begin("writing the data");
    let size = backup::write(&mut out, cluster, meta, chunks)?;
    out.flush().map(|()| size)
}

/// Makes a restored node warn until an archiver reports, if the old cluster had an archive. `owner` is the
/// user and group of the node's files, if they are not this process's.
pub(crate) fn expect_archiver(archive: Option<&str>, data: &Path, owner: Option<(u32, u32)>) {
    let Some(place) = archive else { return };
    let (user, group) = owner.unzip();
    let noted = ArchiveStatus::expect_in(data, place)
        .and_then(|()| lchown(data.join(archives::FILE), user, group));
    if let Err(error) = noted {
        let data = data.display();
        logging::say(&format!(
            "raft: warning: the node in {data} will not warn if its archiver is not running: \
             {error}"
        ));
    }
}
