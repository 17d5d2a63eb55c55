//! The unified diff of a defect. If its lines have changed in the sources, the patch is an error.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result, anyhow, ensure};

/// Directories with production sources, the only ones that a defect may change.
const SOURCES: [&str; 6] = ["messages/src/", "states/src/", "servers/", "host/", "kv/", "raft/"];

/// The changes that one defect makes.
#[derive(Clone, Debug)]
pub struct Patch {
    pub(crate) name: String,
    /// The diff of each changed file, by the path of the file in the workspace.
    diffs: BTreeMap<String, String>,
}

impl Patch {
    /// Returns the header of a patch file, and the patch that follows it.
    ///
    /// # Errors
    /// If there is no diff, or it changes anything but production sources.
    pub fn parse<'a>(name: &str, text: &'a str) -> Result<(&'a str, Patch)> {
        let start = text.find("--- a/").context("no diff: a line that begins with `--- a/`")?;
        let (header, body) = text.split_at(start);
        Ok((header, Patch { name: name.to_owned(), diffs: split(body)? }))
    }

    /// Returns the changed files with the defect, made from those below `root`. Writes nothing.
    ///
    /// # Errors
    /// If the patch no longer applies.
    pub fn applied(&self, root: &Path) -> Result<BTreeMap<String, String>> {
        self.diffs
            .iter()
            .map(|(file, diff)| {
                let before = std::fs::read_to_string(root.join(file))
                    .with_context(|| format!("{}: cannot read {file}", self.name))?;
                let after = apply_diff(&before, diff).with_context(|| {
                    format!("{}: the patch no longer applies to {file}: write it anew", self.name)
                })?;
                Ok((file.clone(), after))
            })
            .collect()
    }
}

fn apply_diff(before: &str, diff: &str) -> Result<String> {
    let patch = diffy::Patch::from_str(diff).map_err(|error| anyhow!("{error}"))?;
    let after = diffy::apply(before, &patch).map_err(|error| anyhow!("{error}"))?;
    ensure!(before != after, "it changes nothing");
    Ok(after)
}

/// Splits a unified diff into one for each file.
fn split(body: &str) -> Result<BTreeMap<String, String>> {
    let mut diffs: BTreeMap<String, String> = BTreeMap::new();
    let mut file = String::new();
    for line in body.split_inclusive('\n') {
        if let Some(path) = line.strip_prefix("--- a/") {
            file = path.trim_end().to_owned();
            let is_source = SOURCES.iter().any(|directory| file.starts_with(directory));
            ensure!(is_source && !file.contains(".."), "{file} is no production source");
            ensure!(!diffs.contains_key(&file), "two diffs of {file}");
        }
        diffs.entry(file.clone()).or_default().push_str(line);
    }
    Ok(diffs)
}
