//! Backups and archives at an rclone remote on this host.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};

use rustix::process::Signal;

use super::within;
use crate::common::cluster::Cluster;
use crate::common::{Process, raft};
use crate::program::output::done;

/// Returns the program with the remote `disk:`, and with a umask that hides nothing.
fn raft_with_open_umask(cluster: &Cluster) -> Command {
    let (raft, mut shell) = (raft(), Command::new("sh"));
    shell
        .args(["-c", "umask 0 && exec \"$@\"", "sh"])
        .arg(raft.get_program())
        .args(raft.get_args());
    shell.envs(raft.get_envs().filter_map(|(name, value)| Some((name, value?))));
    shell.env("RCLONE_CONFIG_DISK_TYPE", "local").env("RAFT_AT", cluster.address(1));
    shell.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    shell
}

/// Checks that only the owner can access a directory tree. Returns the number of its files.
fn count_private_files(path: &Path) -> usize {
    let mode = path.metadata().unwrap().permissions().mode();
    assert_eq!(mode & 0o077, 0, "{} has the mode {mode:o}", path.display());
    if path.is_dir() { within(path).iter().map(|it| count_private_files(it)).sum() } else { 1 }
}

#[test]
#[ignore = "needs rclone"]
fn only_the_owner_can_read_backups_and_archives() {
    let (cluster, directory) = (Cluster::start_new(1, &[]), tempfile::tempdir().unwrap());
    let [backups, archive] = ["backups", "archive"].map(|name| directory.path().join(name));
    let remote = |path: &Path| format!("disk:{}", path.display());
    let mut backup = raft_with_open_umask(&cluster);
    done(&backup.args(["backup", "--to", &remote(&backups)]).output().unwrap());
    assert!(count_private_files(&backups) >= 1);

    let mut archiver =
        Process::start(raft_with_open_umask(&cluster).args(["archive", &remote(&archive)]));
    archiver.log_where(|line| line.contains("archiving to"));
    archiver.signal(Signal::TERM);
    assert_eq!(archiver.exit_code(), Some(0));
    assert!(count_private_files(&archive) >= 2);
}
