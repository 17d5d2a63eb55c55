//! Every packaged service writes its log in the format that the node's settings choose.

use serde_json::Value;

use super::encryption::outcome;
use crate::common::cluster::Cluster;
use crate::common::{Ports, Process, raft};

const JSON: [(&str, &str); 1] = [("RAFT_LOG_FORMAT", "json")];

fn level(line: &str) -> String {
    let object: Value = serde_json::from_str(line).unwrap_or_else(|_| panic!("not JSON: {line}"));
    object["level"].as_str().unwrap().to_owned()
}

#[test]
fn all_services_write_json_including_their_results_and_errors() {
    let (cluster, directory) = (Cluster::start_new(1, &[]), tempfile::tempdir().unwrap());
    let unused = Ports::claim(1).unwrap();
    let service = |line: &str| {
        let mut command = raft();
        command.envs(JSON).env("RAFT_AT", cluster.address(1)).current_dir(&directory);
        command.args(line.split(' '));
        command
    };
    let place = directory.path().display();
    for (line, last) in [
        (format!("backup --to {place}/backups"), "info"),
        (format!("restore {place}/backups --drill"), "info"),
        (format!("restore {place}/none --drill"), "error"),
        (format!("follow redis://{}", unused.address(0)), "error"),
        ("serve --config none.toml".to_owned(), "error"),
    ] {
        let levels = Vec::from_iter(outcome(&mut service(&line)).1.lines().map(level));
        assert_eq!(levels.last().map(String::as_str), Some(last), "{line}");
    }
    let mut archiver = Process::start(&mut service(&format!("archive {place}/archive")));
    archiver.log_where(|line| level(line) == "info" && line.contains("archiving to"));
    assert_eq!(outcome(&mut service("cli ping")).1, "PONG\n");
}
