//! `raft check-config` with the files of a Redis, a Sentinel and systemd.

use std::fs;
use std::process::Output;

use super::output::{done, failed};
use crate::common::raft;

/// Checks the first of these files.
fn check(files: &[(&str, &str)]) -> Output {
    let directory = tempfile::tempdir().expect("a folder");
    for (name, text) in files {
        fs::write(directory.path().join(name), text).expect("a file");
    }
    raft().current_dir(&directory).args(["check-config", files[0].0]).output().expect("it runs")
}

fn keys(text: &str) -> Vec<String> {
    let told = done(&check(&[("redis.conf", text)]));
    let keys = told.lines().filter_map(|line| line.split_once("  #")).map(|(key, _)| key);
    keys.filter(|key| !key.starts_with('#')).map(str::to_owned).collect()
}

#[test]
fn directives_become_keys_with_the_meaning_that_they_have_in_redis() {
    for (text, expected) in [
        ("port 7000\nprotected-mode no\ntls-key-file unused", &["client.protected = false"][..]),
        ("\u{feff}BIND -::1 127.0.0.1\r\n\r\nprotected-mode no", &["client.protected = true"]),
        (
            "port 5000\nrequirepass own\nSENTINEL MONITOR shop a 6380 2\nsentinel monitor b b 1 2\nsentinel auth-pass b hush",
            &[r#"client.sentinel = "0.0.0.0:5000""#, r#"client.sentinel_name = "shop""#],
        ),
        ("port 0\nprotected-mode no", &["client.protected = true"]),
        ("user default on >hush\nprotected-mode no", &["client.protected = true"]),
        ("maxmemory 1gb\n\tmaxmemory 2G", &[r#"storage.maxmemory = "1953125KiB""#]),
        ("loglevel warning\ntls-auth-clients yes", &[r#"log.level = "warn""#]),
        (
            "port 0\ntls-port 6380\ntls-key-file '/a b/k\"ey'",
            &[
                "tls.client_certificates = true",
                r#"tls.clients = "required""#,
                r#"tls.key = '/a b/k"ey'"#,
            ],
        ),
    ] {
        assert_eq!(keys(text), expected, "{text}");
    }
}

#[test]
fn a_node_takes_the_advice_and_keeps_the_port() {
    let tls = "tls-cert-file c\ntls-key-file k\ntls-ca-cert-file a\ntls-replication yes";
    for text in [
        format!("bind 127.0.0.1\nport 6380\n{tls}"),
        format!("port 6379\ntls-port 6380\n{tls}"),
        format!("port 0\ntls-port 6380\n{tls}"),
        "sentinel monitor shop a 6380 2".to_owned(),
    ] {
        let advice = done(&check(&[("redis.conf", &text)]))
            .replace("#   cluster.members", "cluster.members");
        let file = format!(
            "node = {{ name = 'a', data = 'd' }}\ncluster.secret = '0123456789abcdef0123'\n{advice}"
        );
        let config = config::read("f".as_ref(), &file, |_| None, &[]).expect(&file).config;
        assert!(config.client_listen.ends_with(":6380"), "{}", config.client_listen);
        assert_eq!(config.members[0].client, "a.example:6380");
    }
}

#[test]
fn an_env_file_is_checked_on_any_host() {
    let text = "RAFT_CLUSTER_MEMBERS=a=192.0.2.201,b=192.0.2.202\nRAFT_CLUSTER_SECRET=0123456789abcdef0123\n\
                RAFT_MEMROY=1\nRAFT_CLIENT_LISTEN=0.0.0.0:6379\nRAFT_PEER_LISTEN=localhost:17001\n\
                RAFT_PASSWORD=abcdef";
    let output = check(&[("raft.env", text)]);
    assert!(output.status.success(), "{output:?}");
    let said = String::from_utf8([output.stdout, output.stderr].concat()).expect("text");
    for line in [
        "# raft.env:4",
        "known one is RAFT_MEMORY",
        "this host is not one of",
        "$RAFT_PASSWORD is only used to log in",
        "client.listen is 0.0.0.0:6379, but",
        "localhost:17001, a loopback address",
    ] {
        assert!(said.contains(line) && !said.contains("abcdef"), "no {line}: {said}");
    }
}

#[test]
fn an_env_file_is_checked_together_with_the_file_that_it_names() {
    let variables = "RAFT_CONFIG=raft.toml\nRAFT_CLIENT_MAX_CLIENTS=7\nRAFT_PRIORTY=3";
    let file = "node.standalone = true\nclient = { password = 'hush', max_clients = 9 }";
    let output = check(&[("raft.env", variables), ("raft.toml", file)]);
    assert!(output.status.success(), "{output:?}");
    let said = String::from_utf8([output.stdout, output.stderr].concat()).expect("text");
    for line in [
        "client.password = \"(hidden)\"",
        "client.max_clients = 7 ",
        "node.data = \"/var/lib/raft\"",
        "raft.env: environment RAFT_PRIORTY: unknown variable",
    ] {
        assert!(said.contains(line), "no {line}: {said}");
    }
}

#[test]
fn every_directive_is_answered_and_no_password_is_shown() {
    let main = "requirepass hush\nmasterauth hush\nuser a on >hush\ninclude more.conf\ninclude gone.conf\n\
        databases 16\nproto-max-bulk-len 512mb\nsave 60 1\nloadmodule a.so\nloadmodule b.so\nflux 1";
    let more = "notify-keyspace-events Ex\nmaxclients 7";
    let told = done(&check(&[("redis.conf", main), ("more.conf", more)]));
    for line in [
        "client.password = ",
        "client.max_clients = 7  # RAFT_CLIENT_MAX_CLIENTS, from more.conf:2",
        "config set notify-keyspace-events \"Ex\"",
        "redis.conf:3: user: users are kept",
        "redis.conf:5: include: the file was not found",
        "already the behavior here: databases",
        "redis.conf:7: proto-max-bulk-len: client.max_request takes a size from",
        "before it is acknowledged: save",
        "redis.conf:9: loadmodule: modules are not supported",
        "redis.conf:10: loadmodule: modules are not supported",
        "redis.conf:11: flux: there is no equivalent",
    ] {
        assert!(told.contains(line), "no {line}: {told}");
    }
    assert!(!told.contains("hush"), "{told}");
}

#[test]
fn a_file_that_redis_would_refuse_is_refused_with_its_line() {
    failed(&check(&[("r", "port 1\nrequirepass \"hush")]), 64, "r:2: a closing quote is missing");
    failed(&check(&[("r", "include r")]), 64, "more than 100 files");
    failed(&check(&[("n1.toml", "[client]\ntimeout 5s")]), 64, "n1.toml:2");
}
