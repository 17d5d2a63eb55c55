//! Seeded defects: small patches that each break one rule. They show that the simulator and the
//! models, which always pass, are able to fail. Patches are applied to a copy, never to the sources
//! themselves.
//!
//! In reading order:
//! - [`patch`]: a defect as a file in `tools/defects`;
//! - [`detector`]: the test or simulation that must find it;
//! - [`switches`]: sources that contain all defects, each behind a switch;
//! - [`workspace`]: the copy of the sources, and building it;
//! - [`programs`]: running what was built, with a defect switched on or off;
//! - [`verdict`]: what the result of a run means;
//! - [`record`]: the seed that found each defect;
//! - [`trial`]: the runs that one defect needs;
//! - [`run`]: trying all chosen defects.

pub mod detector;
pub mod patch;
pub mod programs;
pub mod record;
pub mod run;
pub mod trial;
pub mod verdict;
pub mod workspace;

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};

pub use detector::Detector;
pub use patch::Defect;
pub use switches;

/// Directory of the patches in the workspace.
pub const DIRECTORY: &str = "tools/defects";

/// Reads all defects of the workspace at `root`, sorted by name.
///
/// # Errors
/// If a patch cannot be read, or its header is not complete.
pub fn load(root: &Path) -> Result<Vec<Defect>> {
    let directory = root.join(DIRECTORY);
    let mut defects = Vec::new();
    for file in fs::read_dir(&directory).with_context(|| directory.display().to_string())? {
        let path = file?.path();
        if path.extension().is_none_or(|extension| extension != "patch") {
            continue;
        }
        let text = fs::read_to_string(&path).with_context(|| path.display().to_string())?;
        let name = path.file_stem().and_then(|stem| stem.to_str()).context("a name in UTF-8")?;
        defects.push(Defect::parse(name, &text).with_context(|| path.display().to_string())?);
    }
    ensure!(!defects.is_empty(), "{}: no patch", directory.display());
    defects.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(defects)
}

/// Returns the defect with this name.
///
/// # Errors
/// If there is none.
pub fn named<'a>(defects: &'a [Defect], name: &str) -> Result<&'a Defect> {
    let defect = defects.iter().find(|defect| defect.name == name);
    defect.with_context(|| format!("no defect is called {name}; --list shows all"))
}
