//! Damages the files of a node that has stopped cleanly, so that all of its log is known to be synced.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

/// Causes one of several kinds of damage, in turn.
pub fn inflict(data: &Path, turn: usize) -> Result<()> {
    let mut paths = Vec::from_iter(fs::read_dir(data)?.flatten().map(|file| file.path()));
    paths.retain(|path| path.extension().is_some_and(|ending| ending == "log"));
    paths.sort();
    // Segments are filled with zeros before they are used.
    let newest = paths.iter().rev().find_map(|path| {
        let bytes = fs::read(path).ok()?;
        Some((path, bytes.iter().rposition(|byte| *byte != 0)?, bytes))
    });
    let (segment, last, mut bytes) = newest.context("there is no log to damage")?;
    match turn % 5 {
        0 => bytes[last / 2..=last].fill(0),
        1 => return Ok(fs::remove_file(segment)?),
        2 => bytes[last] ^= 1,
        3 => {
            let superblock = data.join("superblock");
            let inverted = Vec::from_iter(fs::read(&superblock)?.iter().map(|byte| !byte));
            return Ok(fs::write(superblock, inverted)?);
        }
        _ => bytes.truncate(last / 2),
    }
    Ok(fs::write(segment, bytes)?)
}
