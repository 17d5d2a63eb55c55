//! A snapshot as a file of its own, outside of any data directory: a backup. It has the same format
//! as in a node's directory. Only a new cluster may begin with it.
//!
//! The backup of an embedded application has a label before those bytes:
//!
//! ```text
//! 0 magic "RAPP" · 4 CRC32C from byte 8 on, little-endian · 8 length u8 · 9 the application's name
//! ```

use std::io::{self, Write};
use std::sync::Arc;

use crc32c::crc32c;
use messages::{ClusterId, Contact, SnapshotMeta};

use crate::machine::Chunks;
use crate::storage::files::disk::FileSource;
use crate::storage::format::snapshot::{self, Encoder, Reader};
use crate::storage::{Damage, OpenError, WalError};

pub use crate::storage::files::standalone_file::GrowingSize;
pub use crate::storage::files::standalone_file::StandaloneFile;

const LABEL: &[u8] = b"RAPP";
/// Size of a label without the name, in bytes.
const LABEL_HEAD: usize = 9;

/// Returns the label for the backups of an application.
pub fn label(application: &str) -> Vec<u8> {
    let length = u8::try_from(application.len()).expect("it is part of a file's name");
    let name = [&[length], application.as_bytes()].concat();
    [LABEL, &crc32c(&name).to_le_bytes(), &name].concat()
}

/// Returns the application that a backup's label names. Later reads begin after the label.
///
/// # Errors
/// If the file cannot be read, or its label was changed.
pub fn take_label(file: &mut StandaloneFile) -> Result<Option<String>, OpenError> {
    let head = beginning(file, LABEL_HEAD + usize::from(u8::MAX));
    let head = head.map_err(|error| WalError::new(file.display_path(""), "read", error))?;
    if !head.starts_with(LABEL) {
        return Ok(None);
    }
    let name = head
        .get(LABEL_HEAD - 1)
        .and_then(|length| str::from_utf8(head[LABEL_HEAD..].get(..usize::from(*length))?).ok());
    let Some(name) = name.filter(|name| head.starts_with(&label(name))) else {
        let what = "the backup's label is corrupt";
        return Err(Damage { file: file.display_path(""), offset: 0, what }.into());
    };
    file.skip((LABEL_HEAD + name.len()) as u64);
    Ok(Some(name.to_owned()))
}

/// Returns a reader for the backup of any cluster.
///
/// # Errors
/// If the file cannot be read, is not a snapshot, or has an unknown version or level.
pub fn read(file: &StandaloneFile) -> Result<Reader<'_, StandaloneFile>, OpenError> {
    let reader = Reader::open_of(file, "", None)?;
    if reader.is_checkpoint() {
        let why = io::Error::other("it is a checkpoint, which does not contain the database");
        return Err(WalError::new(file.display_path(""), "restore", why).into());
    }
    Ok(reader)
}

/// Returns the first bytes of a file, at most `length`.
///
/// # Errors
/// If the file cannot be read.
pub fn beginning(file: &StandaloneFile, length: usize) -> io::Result<Vec<u8>> {
    file.read_part("", 0, length)
}

/// Records the members' names and addresses in the first bytes of a backup, unless its log has
/// stated them. A restore needs them to find the old cluster. Does nothing if the bytes hold no
/// intact head.
pub fn add_contacts(first_bytes: &mut Vec<u8>, known: &[Contact]) {
    let Some((length, cluster, mut meta)) = snapshot::head_of(first_bytes) else { return };
    if meta.membership.contacts.is_empty() {
        let members = Arc::make_mut(&mut meta.membership);
        members.contacts = known.iter().filter(|it| members.is_member(it.node)).cloned().collect();
        first_bytes.splice(..length, Encoder::default().head(cluster, &meta));
    }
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
