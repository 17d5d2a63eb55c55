//! A defect as a file: what is wrong, the rule that it breaks, what finds it, and a unified diff.
//! If the lines of the diff have changed in the sources, the patch is an error.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result, anyhow, ensure};

use super::Detector;

/// Directories with production sources, the only ones that a defect may change.
const SOURCES: [&str; 6] = ["messages/src/", "states/src/", "servers/", "host/", "kv/", "raft/"];

/// A seeded defect.
#[derive(Clone, Debug)]
pub struct Defect {
    /// Name of the patch file without its extension.
    pub name: String,
    /// What the program does wrong.
    pub summary: String,
    /// Where the rule that the defect breaks is written.
    pub rule: String,
    /// The test or simulation that must find the defect.
    pub detector: Detector,
    /// The diff of each changed file, by the path of the file in the workspace.
    diffs: BTreeMap<String, String>,
}

impl Defect {
    /// Parses a patch file: a summary, a line `Rule: …`, a line `Found by: …`, and a unified diff.
    ///
    /// # Errors
    /// If any of these is missing or cannot be understood, or the diff changes anything but
    /// production sources.
    pub fn parse(name: &str, text: &str) -> Result<Defect> {
        let start = text.find("--- a/").context("no diff: a line that begins with `--- a/`")?;
        let (header, body) = text.split_at(start);
        let mut summary = Vec::new();
        let (mut rule, mut detector) = (None, None);
        for line in header.lines().filter(|line| !line.is_empty()) {
            if let Some(value) = line.strip_prefix("Rule: ") {
                ensure!(rule.replace(value).is_none(), "two lines `Rule:`");
            } else if let Some(value) = line.strip_prefix("Found by: ") {
                ensure!(detector.replace(value).is_none(), "two lines `Found by:`");
            } else {
                ensure!(rule.is_none() && detector.is_none(), "what is {line:?}?");
                summary.push(line.trim());
            }
        }
        ensure!(!summary.is_empty(), "no line that says what is wrong");
        Ok(Defect {
            name: name.to_owned(),
            summary: summary.join(" "),
            rule: rule.context("no line `Rule: …`")?.to_owned(),
            detector: detector.context("no line `Found by: …`")?.parse()?,
            diffs: split(body)?,
        })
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
