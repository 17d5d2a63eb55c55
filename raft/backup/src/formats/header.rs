//! The header of a stored backup, which can be read without downloading the whole file.

use console::exit::Failure;
use messages::ClusterId;
use servers::storage::backup::{self, LooseFile};

use super::timeline::Cursor;
use crate::storage::place::Place;
use crate::storage::temporary::spool;

/// Enough bytes for the longest label and the longest header.
const LONGEST: u64 = 66 << 10;

/// What a header says. Its checksum was verified, but not the rest of the file.
#[derive(Clone, Copy)]
pub struct Header {
    pub cluster: ClusterId,
    /// The last entry that the backup covers.
    pub last: Cursor,
}

impl Header {
    /// Reads the header of a file that was listed with this size. The exit code of a failure is `DATA`
    /// only if the bytes have arrived, which they do not with a wrong password.
    pub fn read(file: &Place, size: u64) -> Result<Header, Failure> {
        let name = file.to_string();
        let bytes = file.read_start(size.min(LONGEST))?;
        let mut start = LooseFile::new(spool(&bytes[..], &name)?, name);
        backup::take_label(&mut start)?;
        let reader = backup::read(&start)?;
        Ok(Header { cluster: reader.cluster(), last: Cursor::after(reader.meta()) })
    }
}
