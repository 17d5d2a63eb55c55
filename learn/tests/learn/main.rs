//! The page's lessons and solutions with all rules on, its excerpts, and random schedules.

mod excerpts;
mod schedules;
mod scripts;

use std::fs;
use std::path::{Path, PathBuf};

use learn::View;

fn directory() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn read(path: impl AsRef<Path>) -> String {
    let path = directory().join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{path:?}: {error}"))
}

fn scripts() -> Vec<PathBuf> {
    let list = |path: PathBuf| fs::read_dir(path).unwrap().map(|file| file.unwrap().path());
    let mut all = Vec::from_iter(list(directory().join("scripts")).flat_map(list));
    assert!(all.len() > 10, "scripts were overlooked");
    all.sort();
    all
}

fn count_blocks(script: &str) -> usize {
    script.lines().filter(|line| *line == "---").count()
}

fn violations(view: &View) -> Vec<&str> {
    view.properties.iter().filter_map(|property| property.violation.as_deref()).collect()
}
