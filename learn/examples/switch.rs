//! `switch COPY PATCH...` puts seeded defects into the `states` of a copy of the workspace. Each is
//! off until its name is put into `states::BROKEN_RULE`, which only that copy has.

use std::error::Error;
use std::fs;
use std::path::PathBuf;

use switches::{Patch, Switches};

const DECLARATION: &str = "
/// The name of the seeded defect that is switched on.
pub static BROKEN_RULE: std::sync::OnceLock<String> = std::sync::OnceLock::new();
";
const CHOICE: &str = "crate::BROKEN_RULE.get().cloned().unwrap_or_default()";

fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args_os().skip(1).map(PathBuf::from);
    let copy = arguments.next().ok_or("usage: switch COPY PATCH...")?;
    let mut switches = Switches::default();
    for path in arguments {
        let name = path.file_stem().unwrap_or_default().to_string_lossy();
        switches.add(&Patch::parse(&name, &fs::read_to_string(&path)?)?.1, &copy)?;
    }
    for (file, text) in switches.sources_chosen_by(CHOICE) {
        // The copy's other directories are links to the original.
        if !file.starts_with("states/") {
            return Err(format!("{file} is not in `states`").into());
        }
        fs::write(copy.join(file), text)?;
    }
    let root = copy.join("states/src/lib.rs");
    Ok(fs::write(&root, fs::read_to_string(&root)? + DECLARATION)?)
}
