//! `raft recover --until`: a way back in after somebody's `FLUSHALL`.

use std::process::Output;

use testbed::ports::Ports;

use crate::common::cluster::{Cluster, await_some};
use crate::common::raft;

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

#[test]
fn a_cluster_is_made_of_the_log_before_a_flush_that_a_snapshot_covers() {
    let mut cluster = Cluster::start_new(1, &[]);
    let commands: [&[&str]; 6] = [
        &["set", "a", "1"],
        &["raft.snapshot"],
        &["set", "b", "2"],
        &["flushall"],
        &["raft.snapshot"],
        &["set", "c", "3"],
    ];
    commands.iter().for_each(|command| drop(cluster.ask(1, command)));
    cluster.kill_all();
    let listed =
        text(&raft().args(["inspect", "--times"]).arg(cluster.data_directory(1)).output().unwrap());
    let lines = Vec::from_iter(listed.lines());
    let flush = lines.iter().position(|line| line.ends_with("  flushall")).expect(&listed);
    let [time, position, _] = Vec::from_iter(lines[flush - 1].split("  "))[..] else {
        panic!("{listed}")
    };
    let (directory, ports) = (tempfile::tempdir().unwrap(), Ports::claim(1).unwrap());
    let recover = |until: &str, name: &str| {
        let mut command = raft();
        command
            .arg("recover")
            .arg(directory.path().join(name))
            .arg("--from")
            .arg(cluster.data_directory(1));
        command.args(["--members", &format!("127.0.0.1:{}", ports.port(1)), "--until", until]);
        command.output().unwrap()
    };
    let index = position.split_once('@').unwrap().0;
    for (until, name) in [(position, "position"), (index, "index"), (time, "time")] {
        let output = recover(until, name);
        assert!(output.status.success(), "{}", text(&output));
        assert!(
            text(&output).contains(&format!(": 2 keys up to {position},")),
            "{}",
            text(&output)
        );
    }
    for (until, code, cause) in [
        ("9999", 65, "no directory has the entry"),
        (&format!("{index}@77"), 65, "no directory has the entry"),
        ("2001-01-01T00:00:00Z", 65, "it can be recovered to any point from"),
        ("2027-01-31 14:05", 2, "needs a time zone"),
        ("yesterday", 2, "expected a position"),
    ] {
        let output = recover(until, "none");
        assert!(text(&output).contains(cause), "{until}: {}", text(&output));
        assert_eq!(output.status.code(), Some(code), "{until}");
        assert!(!directory.path().join("none").exists());
    }
}

#[test]
#[ignore = "slow"]
fn a_flush_is_undone_after_backups_and_restarts_as_far_as_status_says() {
    for (budget, has_everything) in [("2 gb", true), ("5MiB", false)] {
        let settings = [("RAFT_STORAGE_SEGMENT", "1MiB"), ("RAFT_STORAGE_RETENTION_SIZE", budget)];
        let mut cluster = Cluster::start_new(1, &settings);
        let write_and_back_up = |cluster: &Cluster| {
            cluster.ask(1, &["set", "a", &"x".repeat(600_000)]);
            cluster.ask(1, &["set", "a", "1"]);
            cluster.ask(1, &["raft.backup", "begin"]);
        };
        (0..6).for_each(|_| write_and_back_up(&cluster));
        cluster.ask(1, &["set", "b", "2"]);
        let last = cluster.info(1).number("raft_last_index");
        cluster.ask(1, &["flushall"]);
        for _ in 0..4 {
            write_and_back_up(&cluster);
            cluster.kill(1);
            cluster.start(1);
        }
        let first =
            await_some("a reach", || cluster.status(1)["disk"]["recoverable_from_index"].as_u64());
        assert_eq!(first == 1, has_everything);
        let status = text(&raft().args(["status", "--at", &cluster.address(1)]).output().unwrap());
        assert!(status.contains("recovery can go back "), "{status}");
        cluster.kill(1);
        let recover = |until: u64| {
            let mut command = raft();
            command.current_dir(cluster.directory()).args(["recover", &format!("new-{until}")]);
            command.args(["--until", &until.to_string(), "--members", &cluster.address(1)]);
            text(&command.arg("--from").arg(cluster.data_directory(1)).output().unwrap())
        };
        for (until, told) in [(last, ": 2 keys up to"), (first, "to any point from")] {
            let output = recover(until);
            assert!(output.contains(&format!("{told} {until}@")), "{output}");
        }
    }
}
