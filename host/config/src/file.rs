//! Reads the small text files of a node: settings, secrets and certificates.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

/// Maximum size of such a file, in bytes. A wrong path may name a device that never ends.
const MAX_FILE: u64 = 1 << 20;

/// Reads a file in UTF-8.
///
/// # Errors
/// A message why the file cannot be read, and what to do about it.
pub fn read(file: &Path) -> Result<String, String> {
    let why = match File::open(file).and_then(|file| io::read_to_string(file.take(MAX_FILE + 1))) {
        Ok(text) if text.len() as u64 <= MAX_FILE => return Ok(text),
        Ok(_) => "longer than 1 MiB".to_owned(),
        Err(error) => match error.kind() {
            ErrorKind::InvalidData => "it is not UTF-8; save it as plain text in UTF-8".to_owned(),
            ErrorKind::PermissionDenied => {
                format!("{error}; run this as a user with read permission")
            }
            _ => error.to_string(),
        },
    };
    Err(format!("cannot be read: {why}"))
}

/// Returns the lines that are neither empty nor comments, each with its number.
#[cfg(feature = "files")]
pub(crate) fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let all = (1..).zip(text.trim_start_matches('\u{feff}').lines().map(str::trim));
    all.filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
}
