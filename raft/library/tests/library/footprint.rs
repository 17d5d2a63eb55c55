//! What an application compiles when it depends on the library.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

/// Returns a line for each crate, such as `raft-states v0.3.0 (PATH)`.
fn crates(features: &str) -> BTreeSet<String> {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--frozen", "--package=raft-library", "--edges=normal,build"])
        .args(["--prefix=none", "--color=never", features])
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let tree = String::from_utf8(output.stdout).unwrap();
    tree.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

#[test]
fn the_smallest_build_has_few_crates_and_no_c() {
    let crates = crates("--no-default-features");
    assert!((1..=49).contains(&crates.len()), "{} crates: {crates:#?}", crates.len());
    for tool in ["cc ", "cmake ", "pkg-config "] {
        assert!(!crates.iter().any(|line| line.starts_with(tool)), "{tool}");
    }
}

#[test]
fn the_largest_build_has_nothing_of_the_store() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap().display();
    let crates = crates("--all-features");
    let has = |directory| crates.iter().any(|line| line.contains(&format!("({root}/{directory}")));
    assert!(has("host/tls") && !has("kv/"), "{crates:#?}");
}
