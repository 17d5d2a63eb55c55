//! Conventions that hold in every file of the workspace. The items that code may not use are listed
//! in the `clippy.toml` of `messages`, `states` and `servers`; clippy enforces them.

use std::fs;
use std::path::{Path, PathBuf};

/// Maximum number of lines in a file of the program.
const LONGEST_SOURCE: usize = 500;
/// Maximum number of lines in a file of tests. Rows of test cases are easier to read than code,
/// hence more.
const LONGEST_TEST: usize = 700;

/// The top folders with packages, from the bottom of the house to its top.
const FLOORS: [&str; 10] = [
    "messages",
    "states",
    "servers",
    "host",
    "kv",
    "tools",
    "languages",
    "raft",
    "unit_tests",
    "behavioral_tests",
];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("a workspace").to_owned()
}

/// All files with this extension in a folder and its subfolders.
fn files(folder: &Path, extension: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).unwrap_or_else(|error| panic!("{folder:?}: {error}"));
    let mut found = Vec::new();
    for path in entries.map(|entry| entry.expect("a readable folder").path()) {
        if path.is_dir() && !path.is_symlink() && path.file_name() != Some("target".as_ref()) {
            found.extend(files(&path, extension));
        } else if path.extension() == Some(extension.as_ref()) {
            found.push(path);
        }
    }
    found
}

fn sources() -> Vec<(PathBuf, String)> {
    let of = |folder: &Path| files(folder, "rs");
    let sources: Vec<PathBuf> = FLOORS.iter().flat_map(|folder| of(&root().join(folder))).collect();
    assert!(sources.len() > FLOORS.len(), "the check would see nothing");
    let text = |path: &PathBuf| fs::read_to_string(path).expect("UTF-8");
    sources.into_iter().map(|path| (path.clone(), text(&path))).collect()
}

#[test]
fn every_module_opens_with_its_purpose() {
    for (path, text) in sources() {
        assert!(text.starts_with("//!"), "{path:?} does not say what it is for");
    }
}

#[test]
fn no_file_is_too_long_to_read() {
    for (path, text) in sources() {
        let path = path.strip_prefix(root()).expect("a file of the workspace");
        let folders = ["unit_tests", "behavioral_tests", "tools/simulation", "tools/testbed"];
        let is_test = folders.iter().any(|folder| path.starts_with(folder))
            || path
                .components()
                .any(|part| ["tests", "tests.rs"].map(Some).contains(&part.as_os_str().to_str()));
        let longest = if is_test { LONGEST_TEST } else { LONGEST_SOURCE };
        let lines = text.lines().count();
        assert!(lines <= longest, "{path:?}: {lines} lines, {longest} at most");
    }
}

/// The lints forbid `unsafe` and require documentation of public items, but only in packages that
/// inherit them.
#[test]
fn every_package_takes_over_the_lints() {
    for path in files(&root(), "toml").iter().filter(|path| path.ends_with("Cargo.toml")) {
        let manifest = fs::read_to_string(path).expect("UTF-8");
        if manifest.contains("[package]") && !path.parent().expect("a folder").ends_with("fuzz") {
            assert!(manifest.contains("[lints]\nworkspace = true"), "{path:?}");
        }
    }
}

fn manifest(path: &Path) -> toml::Table {
    fs::read_to_string(path).expect("UTF-8").parse().expect("TOML")
}

/// Returns the number of the top folder that holds a file or folder.
fn floor(path: &Path) -> usize {
    let path = path.canonicalize().expect("a path that exists");
    let root = root().canonicalize().expect("a workspace");
    let floor = FLOORS.iter().position(|folder| path.starts_with(root.join(folder)));
    floor.unwrap_or_else(|| panic!("{path:?} lies on no floor"))
}

#[test]
fn no_package_depends_on_a_higher_folder() {
    let workspace = manifest(&root().join("Cargo.toml"));
    let mut arrows = 0;
    let all = FLOORS.iter().flat_map(|folder| files(&root().join(folder), "toml"));
    for path in all.filter(|path| path.ends_with("Cargo.toml")) {
        let package = manifest(&path);
        let tables = ["dependencies", "build-dependencies"].map(|name| package.get(name));
        for (name, needed) in tables.iter().flatten().filter_map(|each| each.as_table()).flatten() {
            let (base, needed) = match needed.get("workspace") {
                Some(_) => (root(), &workspace["workspace"]["dependencies"][name]),
                None => (path.with_file_name(""), needed),
            };
            if let Some(folder) = needed.get("path").and_then(|folder| folder.as_str()) {
                assert!(floor(&base.join(folder)) <= floor(&path), "{path:?} depends on {name}");
                arrows += 1;
            }
        }
    }
    assert!(arrows > FLOORS.len(), "the check would see nothing");
}
