//! `raft clients`, and what else tells an operator which clients use TLS.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use client::Client;
use serde_json::Value;
use tls::Connector;
use tls::testing::CertificateAuthority;

use super::encryption::{self, fails, succeeds, tool};
use crate::common::cluster::{Cluster, ask, await_some, ok};
use crate::common::http::metric;
use crate::common::{Ports, TIMEOUT, raft};

#[test]
fn the_clients_of_all_nodes_are_listed_and_a_user_is_disconnected_everywhere() {
    let mut cluster = Cluster::start_new(3, &[]);
    assert_eq!(cluster.ask(1, &["ACL", "SETUSER", "app", "on", ">pass", "~*", "+@all"]), ok());
    let mut apps = [1, 1, 2, 3].map(|node| cluster.client(node));
    apps.iter_mut().for_each(|app| assert_eq!(ask(app, &["AUTH", "app", "pass"]), ok()));
    let (mut other, at) = (cluster.client(2), cluster.address(2));
    let clients = |line: &str| {
        let mut command = raft();
        command.args(line.split(' ')).args(["--at", &at]);
        command
    };
    let is_done = AtomicBool::new(false);
    let json = thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                ask(&mut apps[3], &["SET", "a", "1"]);
            }
        });
        let output = clients("clients -o json").output();
        is_done.store(true, Ordering::Relaxed);
        output.unwrap().stdout
    });
    let rows: Vec<Value> = serde_json::from_slice(&json).unwrap();
    let of_app = rows.iter().filter(|row| row["user"] == "app").map(|row| {
        let is_busy = row["commands_per_second"] != 0 && row["received_bytes_per_second"] != 0;
        format!("{} {} {} {} {is_busy}", row["node"], row["host"], row["tls"], row["connections"])
    });
    let wanted = [(3, 1, true), (1, 2, false), (2, 1, false)];
    let wanted =
        wanted.map(|(node, count, busy)| format!(r#""{node}" "127.0.0.1" "no" {count} {busy}"#));
    assert_eq!(Vec::from_iter(of_app), wanted);

    let said = succeeds(&mut clients("clients --disconnect app"));
    assert!(
        said.starts_with("node 1: closed 2 connections\nnode 2: closed 1 connection\n"),
        "{said}"
    );
    assert!(apps.iter_mut().all(|app| app.call(&["PING"]).is_err()));
    assert!(other.call(&["PING"]).is_ok());
    assert_eq!(fails(&mut clients("clients --disconnect nobody"), "No such user"), Some(1));
    cluster.kill(3);
    assert_eq!(fails(&mut clients("clients"), "node 3 does not answer"), Some(69));
}

#[test]
fn applications_without_tls_stand_out_and_subcommands_do_not() {
    let (authority, ports) = (CertificateAuthority::default(), Ports::claim(1).unwrap());
    let (mut cluster, http) = (encryption::bootstrap(1, &authority), ports.address(0));
    let (address, file) = (cluster.address(1), cluster.data_directory(1).with_extension("toml"));
    let with_own_settings = || succeeds(raft().env("RAFT_CONFIG", &file).arg("status"));
    cluster.set(1, "RAFT_HTTP_LISTEN", http.to_string());
    cluster.set(1, "RAFT_TLS_CLIENTS", "preferred");
    cluster.start(1);
    with_own_settings();
    assert_eq!(metric(http, "raft_plaintext_connections_total"), 0.0);

    let connector =
        Connector::of_node(&authority.settings(authority.member("1"))).unwrap().unwrap();
    let secure = Client::open_with(&address, TIMEOUT, |_, socket| connector.connect(socket));
    let mut both = [(secure.unwrap(), "yes"), (cluster.client(1), "no")];
    for (client, tls) in &mut both {
        assert_eq!(ask(client, &["CLIENT", "SETNAME", &format!("app-{tls}")]), ok());
        let sample = format!("raft_clients_by_tls{{tls=\"{tls}\"}}");
        await_some(&sample, || (metric(http, &sample) == 1.0).then_some(()));
    }
    assert_eq!(metric(http, "raft_plaintext_connections_total"), 1.0);
    let table = succeeds(&mut tool(&cluster, 1, &authority.file(), "clients"));
    let rows = table.lines().map(|row| Vec::from_iter(row.split_whitespace().skip(4).take(2)));
    assert_eq!(Vec::from_iter(rows), [["name", "tls"], ["app-no", "no"], ["app-yes", "yes"]]);

    cluster.kill(1);
    cluster.set(1, "RAFT_TLS_CLIENTS", "required");
    cluster.start(1);
    with_own_settings();
    // A refusal of the subcommand, on the same host, would come first and silence this one.
    succeeds(&mut tool(&cluster, 1, &authority.file(), "cli set a 1"));
    assert!(!cluster.log(1).concat().contains("refused a client"));
    let mut forgotten = TcpStream::connect(&address).unwrap();
    forgotten.write_all(b"PING\r\n").unwrap();
    forgotten.read_to_end(&mut Vec::new()).unwrap();
    drop(forgotten);
    cluster.log_where(1, |line| line.contains("refused a client at 127.0.0.1"));
}
