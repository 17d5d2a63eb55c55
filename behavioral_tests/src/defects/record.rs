//! The record of the seed that found each defect. It only saves time: a missing or outdated entry
//! must never change a verdict.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use super::DIRECTORY;

/// File in [`DIRECTORY`] that holds the record.
const FILE: &str = "seeds.toml";
const HEADER: &str =
    "# The seed that found each defect, which is tried first. Written by `mutations --record`.\n\n";

/// The seed of each defect, by its name.
pub type Record = BTreeMap<String, u64>;

/// Reads the record of the workspace at `root`.
///
/// # Errors
/// If the file cannot be read, or a value is not a seed.
pub fn read(root: &Path) -> Result<Record> {
    let path = root.join(DIRECTORY).join(FILE);
    let text = fs::read_to_string(&path).with_context(|| path.display().to_string())?;
    toml::from_str(&text).with_context(|| path.display().to_string())
}

/// Replaces the record of the workspace at `root`.
///
/// # Errors
/// If the file cannot be written.
pub fn write(root: &Path, record: &Record) -> Result<()> {
    let path = root.join(DIRECTORY).join(FILE);
    let text = format!("{HEADER}{}", toml::to_string(record)?);
    fs::write(&path, text).with_context(|| path.display().to_string())
}
