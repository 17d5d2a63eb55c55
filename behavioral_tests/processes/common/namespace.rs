//! Tests that mount file systems or need a network of their own: each runs itself again in new
//! namespaces. It fails if the user may not create any.

use std::path::Path;
use std::process::Command;

/// Environment variable that is set inside the namespaces.
pub const INSIDE: &str = "RAFT_TEST_INSIDE";

/// Returns the full name of the running test, which is that of its thread.
pub fn this_test() -> String {
    let name = std::thread::current().name().expect("the thread of a test").to_owned();
    assert!(name.contains("::"), "{name} is no test: running it again would run nothing");
    name
}

/// Returns true if this process already runs in the namespaces. Otherwise runs this test
/// again in new ones, checks that it succeeds, and returns false. `kinds` are options of `unshare`
/// for namespaces in addition to those for users and mounts.
pub fn is_inside(kinds: &[&str]) -> bool {
    if std::env::var_os(INSIDE).is_some() {
        return true;
    }
    let test = this_test();
    let directory = tempfile::tempdir().expect("a folder");
    let mut command = Command::new("unshare");
    command.args(["--user", "--map-root-user", "--mount", "--kill-child", "--fork"]).args(kinds);
    command.arg("--").arg(std::env::current_exe().expect("a test"));
    command.args(["--exact", &test, "--include-ignored", "--nocapture"]);
    command.env(INSIDE, "1").env("TMPDIR", directory.path());
    let status = command.status().expect("unshare runs");
    assert!(status.success(), "{test}: {status}: it fails, or may not make user namespaces");
    false
}

/// Mounts the file `by` over another file, visible only in this namespace.
pub fn replace(file: &str, by: &Path) {
    let file = std::fs::canonicalize(file).expect("it is there");
    let mut mount = Command::new("mount");
    let status = mount.arg("--bind").arg(by).arg(file).status().expect("mount runs");
    assert!(status.success(), "mounted");
}
