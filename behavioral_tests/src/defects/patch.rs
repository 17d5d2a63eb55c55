//! A defect as a file: what is wrong, the rule that it breaks, what finds it, and a unified diff.

use anyhow::{Context, Result, ensure};
use switches::Patch;

use super::Detector;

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
    /// The changes to the sources.
    pub patch: Patch,
}

impl Defect {
    /// Parses a patch file: a summary, a line `Rule: …`, a line `Found by: …`, and a unified diff.
    ///
    /// # Errors
    /// If any of these is missing or cannot be understood, or the diff changes anything but
    /// production sources.
    pub fn parse(name: &str, text: &str) -> Result<Defect> {
        let (header, patch) = Patch::parse(name, text)?;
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
            patch,
        })
    }
}
