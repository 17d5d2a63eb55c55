//! The manual's configuration of HAProxy, for nodes that require TLS and a password.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use tls::testing::CertificateAuthority;

use super::encryption::{self, succeeds};
use super::full_ports::PASSWORD;
use crate::common::{Ports, Process, raft};

/// Returns the manual's recipe, and its addition for TLS.
fn recipe() -> (String, String) {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/clients.md");
    let page = fs::read_to_string(page).unwrap();
    let mut blocks =
        page.split("```haproxy\n").skip(1).map(|rest| rest.split("```").next().unwrap());
    (blocks.next().unwrap().to_owned(), blocks.next().unwrap().to_owned())
}

#[test]
#[ignore = "needs haproxy"]
fn clients_outlast_a_node_behind_haproxy_with_tls() {
    let (authority, ports) = (CertificateAuthority::default(), Ports::claim(5).unwrap());
    let mut cluster = encryption::bootstrap(3, &authority);
    let (mut recipe, addition) = recipe();
    let addition = addition.replace("/etc/raft/ca.crt", authority.file().to_str().unwrap());
    for (node, host) in [(1, "a"), (2, "b"), (3, "c")] {
        cluster.set(node, PASSWORD.0, PASSWORD.1);
        let http = ports.address(node as u16 + 1);
        cluster.set(node, "RAFT_HTTP_LISTEN", http.to_string());
        let server = format!("{} port {}", cluster.address(node), http.port());
        recipe = recipe.replace(&format!("{host}.example:7001"), &server);
    }
    cluster.start_all();
    let [passing, encrypting] = [0, 1].map(|place| ports.address(place).to_string());
    let cli = |proxy: &str, line: &str| {
        let mut command = raft();
        command
            .env("RAFT_PASSWORD", PASSWORD.1)
            .envs((proxy == passing).then(|| ("RAFT_CACERT", authority.file())));
        succeeds(command.args(["cli", "--at", proxy]).args(line.split(' ')))
    };
    succeeds(
        encryption::tool(&cluster, 1, &authority.file(), "cli set a 1")
            .env("RAFT_PASSWORD", PASSWORD.1),
    );

    let second = recipe.replace("listen raft", "listen encrypting");
    let second = second.replacen("    server ", &format!("{addition}    server "), 1);
    let both =
        recipe.replace("127.0.0.1:6379", &passing) + &second.replace("127.0.0.1:6379", &encrypting);
    let file = cluster.directory().join("haproxy.cfg");
    fs::write(&file, format!("global\n    maxconn 100\n{both}")).unwrap();
    let mut haproxy = Command::new("/usr/sbin/haproxy");
    let mut haproxy =
        Process::start(haproxy.arg("-f").arg(file).stdout(Stdio::piped()).stderr(Stdio::piped()));
    for proxy in [&passing, &encrypting] {
        assert_eq!(cli(proxy, "get a"), "1\n");
    }
    // HAProxy trusts a node until its first check, so only an outage shows that the checks pass.
    cluster.kill(1);
    haproxy.log_where(|line| line.contains("raft/n1 is DOWN"));
    cluster.start(1);
    haproxy.log_where(|line| line.contains("raft/n1 is UP"));
    cluster.kill(2);
    for proxy in [&passing, &encrypting] {
        assert_eq!(cli(proxy, "set a 2"), "OK\n");
    }
}
