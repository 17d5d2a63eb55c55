//! The state that `raft restore --cluster` and `raft recover` send to all nodes, as a backup.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufReader, Seek, Write};
use std::path::Path;
use std::thread;

use console::exit::{self, Failure};
use messages::hash_words;
use servers::storage::backup;
use succession::command::HeldState;

use super::destination::{Staged, meta_for_node, write_chunks};
use crate::formats::content::{CheckedBackup, Content, KeyLocation};
use crate::output::with_unchanged_note;
use crate::storage::temporary::temporary;

/// Size of the parts in which a temporary file is read, in bytes.
const READ_BYTES: usize = 128 << 10;

/// A backup that is ready to be sent, any number of times.
pub enum Upload {
    /// The keys are in the source's own file.
    FromSource(Box<Content>),
    /// The keys were in memory, which a node on this host may need for them. So they were written
    /// to a temporary file.
    FromTemporaryFile(File),
}

impl Upload {
    /// Returns the upload for this content, and the metadata that the takeover logic needs.
    pub fn prepare(mut content: Content) -> Result<(Upload, HeldState), Failure> {
        if let Some(size) = content.file_size {
            let source = describe(&content, size);
            return Ok((Upload::FromSource(content.into()), source));
        }
        let (file, cluster) = (temporary()?, content.cluster);
        let (chunks, meta) = (content.chunks(), meta_for_node(&content, &Staged::default()));
        let (source, written) = thread::scope(|scope| {
            let writing = scope.spawn(|| write_chunks(&file, cluster, &meta, chunks));
            let source = describe(&content, 0);
            drop(content);
            (source, writing.join().expect("it does not panic"))
        });
        let size = written.map_err(|error| {
            let text = format!("cannot write the data to a file in $TMPDIR: {error}");
            with_unchanged_note(Failure::new(exit::STORAGE, text))
        })?;
        Ok((Upload::FromTemporaryFile(file), HeldState { size, ..source }))
    }

    /// Writes the whole backup.
    pub fn write_to(&mut self, out: &mut impl Write) -> io::Result<u64> {
        match self {
            Upload::FromSource(content) => {
                let meta = meta_for_node(content, &Staged::default());
                backup::write(out, content.cluster, &meta, content.chunks())
            }
            Upload::FromTemporaryFile(file) => {
                file.rewind()?;
                io::copy(&mut BufReader::with_capacity(READ_BYTES, file), out)
            }
        }
    }
}

fn describe(content: &Content, size: u64) -> HeldState {
    HeldState {
        state: state_hash(content),
        size,
        needed_capacity: content.needed_capacity(),
        archive: content.archive.clone(),
        cluster: content.cluster,
        last: content.meta.position,
        sites: content.meta.roles.hosts_by_site(&content.meta.membership),
        read_at: None,
        superseded: None,
        old_hosts: BTreeSet::new(),
    }
}

fn open(path: &Path) -> Result<(File, String), Failure> {
    let name = path.display().to_string();
    let failed = |error| Failure::new(exit::STORAGE, format!("cannot open {name}: {error}"));
    Ok((File::open(path).map_err(failed)?, name))
}

/// Checks every byte of an uploaded backup, and returns the hash that identifies its state.
pub fn check(path: &Path) -> Result<u64, Failure> {
    let (file, name) = open(path)?;
    let content =
        CheckedBackup::read(file, &name, KeyLocation::InFile)?.into_store_content(&name)?;
    Ok(state_hash(&content))
}

/// Reads an uploaded backup that has passed [`check`], unless it has changed since.
pub(super) fn read(path: &Path) -> Result<Content, Failure> {
    let (file, name) = open(path)?;
    Content::reopen(file, &name)
}

fn state_hash(content: &Content) -> u64 {
    hash_words([content.describe_fully().as_str()].into_iter())
}
