//! `raft recover --until`: a way back in after somebody's `FLUSHALL`.

use std::process::Output;

use testbed::ports::Ports;

use crate::common::cluster::Cluster;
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
    let listed = text(&raft().args(["inspect", "--times"]).arg(cluster.data(1)).output().unwrap());
    let lines = Vec::from_iter(listed.lines());
    let flush = lines.iter().position(|line| line.ends_with("  flushall")).expect(&listed);
    let [time, position, _] = Vec::from_iter(lines[flush - 1].split("  "))[..] else {
        panic!("{listed}")
    };
    let (folder, ports) = (tempfile::tempdir().unwrap(), Ports::claim(1).unwrap());
    let recover = |until: &str, name: &str| {
        let mut command = raft();
        command.arg("recover").arg(folder.path().join(name)).arg("--from").arg(cluster.data(1));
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
        ("2027-01-31 14:05", 2, "needs its zone"),
        ("yesterday", 2, "expected a position"),
    ] {
        let output = recover(until, "none");
        assert!(text(&output).contains(cause), "{until}: {}", text(&output));
        assert_eq!(output.status.code(), Some(code), "{until}");
        assert!(!folder.path().join("none").exists());
    }
}
