//! Backups and archives at an rclone remote on this host.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use rustix::process::Signal;

use super::within;
use crate::common::cluster::{Cluster, await_some};
use crate::common::{Process, raft};
use crate::program::output::{done, failed};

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
    archiver.log_where(|line| line.contains("stored a full backup"));
    archiver.signal(Signal::TERM);
    assert_eq!(archiver.exit_code(), Some(0));
    assert!(count_private_files(&archive) >= 2);
}

/// Returns the files below a directory.
fn files_below(path: &Path) -> Vec<PathBuf> {
    match path.is_dir() {
        true => within(path).iter().flat_map(|inner| files_below(inner)).collect(),
        false => vec![path.to_owned()],
    }
}

#[test]
#[ignore = "needs rclone"]
fn a_wrong_password_changes_nothing_and_one_damaged_backup_stops_nothing() {
    let cluster = Cluster::start_new(1, &[]);
    let obscured =
        |password| done(&Command::new("rclone").args(["obscure", password]).output().unwrap());
    let [right, wrong] = ["the right password", "the rihgt password"].map(obscured);
    for (names, place) in [
        ("off", "vault:"),
        ("obfuscate", "vault:"),
        ("obfuscate", "vault:raft/daily"),
        ("standard", "chunks:raft"),
        ("standard", "vault:raft"),
        ("standard", "shop:"),
        ("obfuscate", "shop:"),
        ("standard", "both:daily"),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let run = |password: &str, words: &str| {
            let mut command = raft();
            command.args(words.split(' ')).arg(place).env("RAFT_AT", cluster.address(1));
            command.env("RCLONE_CONFIG_VAULT_REMOTE", directory.path()).envs([
                ("RCLONE_CONFIG_VAULT_TYPE", "crypt"),
                ("RCLONE_CONFIG_VAULT_PASSWORD", password.trim()),
                ("RCLONE_CONFIG_VAULT_FILENAME_ENCRYPTION", names),
                ("RCLONE_CONFIG_CHUNKS_TYPE", "chunker"),
                ("RCLONE_CONFIG_CHUNKS_REMOTE", "vault:chunks"),
                ("RCLONE_CONFIG_SHOP_TYPE", "alias"),
                ("RCLONE_CONFIG_SHOP_REMOTE", "vault:shop"),
                ("RCLONE_CONFIG_BOTH_TYPE", "union"),
                ("RCLONE_CONFIG_BOTH_UPSTREAMS", "shop:a shop:b"),
            ]);
            command.output().unwrap()
        };
        done(&run(&right, "backup --keep 1 --to"));
        let stored = files_below(directory.path());
        for words in ["backup --keep 1 --to", "archive"] {
            failed(&run(&wrong, words), 69, "check the password");
            assert_eq!(files_below(directory.path()), stored, "{names} {place} {words}");
        }
        if place == "vault:raft" {
            let mut bytes = fs::read(&stored[0]).unwrap();
            bytes[100] ^= 1;
            fs::write(&stored[0], bytes).unwrap();
            // Within the same second, the new backup would replace the damaged one.
            let modified = stored[0].metadata().unwrap().modified().unwrap();
            await_some("the next second", || {
                (modified.elapsed().ok()?.as_secs() > 0).then_some(())
            });
            let output = run(&right, "backup --keep 1 --to");
            assert!(output.status.success(), "{output:?}");
            assert!(
                String::from_utf8_lossy(&output.stderr).contains("neither counted nor deleted")
            );
            assert_eq!(files_below(directory.path()).len(), 2);
        }
    }
}
