//! The header of a stored backup, which can be read without downloading the whole file.

use console::exit::Failure;
use messages::ClusterId;
use servers::storage::backup::{self, StandaloneFile};

use super::timeline::Cursor;
use crate::storage::place::Place;
use crate::storage::temporary::spool;

/// Number of bytes to read, which is enough for the longest label and the longest header.
const MAX_HEADER_BYTES: u64 = 66 << 10;

/// The header of a backup. Its checksum has been verified, but the rest of the file has not.
#[derive(Clone, Copy)]
pub struct Header {
    pub cluster: ClusterId,
    /// The last entry that the backup covers.
    pub last: Cursor,
}

impl Header {
    /// Reads the header of a file that was listed with this size. A failure has the exit code
    /// `DATA` only if the bytes were received, which is not the case with a wrong password.
    pub fn read(file: &Place, size: u64) -> Result<Header, Failure> {
        let name = file.to_string();
        let bytes = file.read_start(size.min(MAX_HEADER_BYTES))?;
        let mut start = StandaloneFile::new(spool(&bytes[..], &name)?, name);
        backup::take_label(&mut start)?;
        let reader = backup::read(&start)?;
        Ok(Header { cluster: reader.cluster(), last: Cursor::after(reader.meta()) })
    }
}
