//! A snapshot as a file of its own, outside of any data folder: a backup. It has the same bytes as
//! in a node's folder. Only a new cluster may begin with it.

use std::io::{self, Write};

use messages::{ClusterId, SnapshotMeta};

use crate::machine::Chunks;
use crate::storage::OpenError;
use crate::storage::files::disk::Source;
use crate::storage::format::snapshot::{Encoder, Reader};

#[doc(hidden)]
pub use crate::storage::files::loose::Growth;
pub use crate::storage::files::loose::LooseFile;

/// Returns a reader for the backup of any cluster.
///
/// # Errors
/// If the file cannot be read, is no snapshot, or has an unknown version or level.
pub fn read(file: &LooseFile) -> Result<Reader<'_, LooseFile>, OpenError> {
    Reader::open_of(file, "", None)
}

/// Returns the first bytes of a file, at most `length`.
///
/// # Errors
/// If the file cannot be read.
pub fn beginning(file: &LooseFile, length: usize) -> io::Result<Vec<u8>> {
    file.read_part("", 0, length)
}

/// Writes a backup. Returns its size in bytes.
///
/// # Errors
/// If `out` or the chunks fail. What was written then lacks its end, and is no valid backup.
pub fn write(
    out: &mut impl Write,
    cluster: ClusterId,
    meta: &SnapshotMeta,
    mut chunks: Box<dyn Chunks>,
) -> io::Result<u64> {
    let mut encoder = Encoder::default();
    let mut bytes = encoder.head(cluster, meta);
    let mut size = 0;
    while let Some(chunk) = chunks.next() {
        encoder.chunk(&chunk, &mut bytes);
        out.write_all(&bytes)?;
        size += bytes.len() as u64;
        bytes.clear();
    }
    chunks.take_read_error().map_or(Ok(()), Err)?;
    encoder.end(&mut bytes);
    out.write_all(&bytes)?;
    Ok(size + bytes.len() as u64)
}
