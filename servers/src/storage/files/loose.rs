//! A file outside of any data folder, to be read. Must never lock, create or change anything.

use std::fs::File;
use std::io;

use crate::storage::files::disk::Source;
use crate::storage::files::folder_disk::read_part;

/// An open file and its name for people.
#[derive(Debug)]
pub struct LooseFile {
    file: File,
    title: String,
}

impl LooseFile {
    /// Takes an open file.
    pub fn new(file: File, title: String) -> LooseFile {
        LooseFile { file, title }
    }
}

impl Source for LooseFile {
    fn read_part(&self, _: &str, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        read_part(&self.file, offset, length)
    }

    fn title(&self, _: &str) -> String {
        self.title.clone()
    }
}
