//! Each of the [`KEYS`] by itself, without the checks of how values go together.

use std::path::Path;

use crate::resolution::Reading;
use crate::{KEYS, Setting, parsing};

const SECRET: &str = r#""hush""#;

/// Returns a valid value other than the default, as TOML.
fn other_value(key: &str) -> &'static str {
    match key {
        "node.name" | "client.sentinel_name" => r#""other""#,
        "node.priority" | "client.max_clients" => "7",
        "node.standalone"
        | "node.witness"
        | "node.standby"
        | "cluster.insecure"
        | "tls.client_certificates" => "true",
        "cluster.readmit" | "client.protected" => "false",
        "cluster.id" => r#""00000000000000c1""#,
        "cluster.secret" | "cluster.second_secret" | "client.password" => SECRET,
        "peer.listen" | "client.listen" | "client.sentinel" | "http.listen" => r#""[::1]:7009""#,
        "peer.transport" => r#""tcp""#,
        "client.unavailable" => r#""loading""#,
        "client.mode" => r#""cluster""#,
        "tls.clients" | "tls.peers" => r#""required""#,
        "storage.maxmemory_policy" => r#""allkeys-lru""#,
        "log.level" => r#""debug""#,
        "log.format" => r#""json""#,
        "node.data"
        | "cluster.secret_file"
        | "cluster.second_secret_file"
        | "client.password_file"
        | "tls.certificate"
        | "tls.key"
        | "tls.authority"
        | "tls.public_certificate"
        | "tls.public_certificate_key" => r#""some/path""#,
        "client.timeout"
        | "client.stall"
        | "raft.heartbeat"
        | "raft.election"
        | "raft.max_busy"
        | "storage.retention"
        | "storage.verify"
        | "cluster.auto_upgrade"
        | "witness.abandon_after" => r#""3s""#,
        "node.memory"
        | "client.max_request"
        | "client.max_waiting"
        | "raft.max_uncommitted"
        | "raft.max_in_flight"
        | "storage.maxmemory"
        | "storage.retention_size"
        | "storage.segment"
        | "storage.snapshot"
        | "storage.snapshot_rate"
        | "witness.log" => r#""3MiB""#,
        _ => panic!("add a value for {key}"),
    }
}

fn settings(text: &str) -> Vec<Setting> {
    let document = parsing::parse("n1.toml", text).expect("known keys");
    let mut reading = Reading::new(Path::new("n1.toml"), &document);
    reading.take_all(|_| true, &document, &|_| None, &[]).expect("valid values");
    reading.finish(&document).settings
}

#[test]
fn every_key_of_the_file_changes_its_own_setting_and_no_other() {
    let defaults = settings("");
    for key in KEYS {
        let value = other_value(key.name);
        let settings = settings(&format!("[{}]\n{} = {value}\n", key.section(), key.field()));
        let changed =
            settings.iter().zip(&defaults).filter(|(it, default)| it.value != default.value);
        let changed = Vec::from_iter(changed.map(|(it, _)| (it.key, it.value.as_str())));
        let shown = if value == SECRET { r#""(hidden)""# } else { value };
        assert_eq!(changed, [(key.name, shown)]);
    }
}
