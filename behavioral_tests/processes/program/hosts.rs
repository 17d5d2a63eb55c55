//! First attempts on a host: with the package's settings, and with names that have IPv6 addresses.

use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use super::encryption::{fails, succeeds};
use crate::common::cluster::await_some;
use crate::common::{Process, namespace, raft};

const SECRET: &str = "5f1c0e7a9b3d48e2a6c47d10b8f3e95c";

/// Returns whether the test runs with a network and an `/etc` of its own.
fn is_on_own_host(hosts: &str) -> bool {
    let is_inside = namespace::is_inside(&["--net"]);
    if is_inside {
        let script = "ip link set lo up && mount -t tmpfs etc /etc && mkdir /etc/raft";
        succeeds(Command::new("sh").args(["-c", script]));
        fs::write("/etc/nsswitch.conf", "hosts: files\n").expect("a file");
        fs::write("/etc/host.conf", "multi on\n").expect("a file");
        fs::write("/etc/hosts", hosts).expect("a file");
    }
    is_inside
}

fn tool(line: &str) -> Command {
    let mut command = raft();
    command.args(line.split(' '));
    command
}

fn serve(data: &Path, variables: &[(&str, &str)]) -> Process {
    Process::start(tool("serve --data").arg(data).envs(variables.iter().copied()))
}

#[test]
#[ignore = "needs the right to mount"]
fn a_setting_that_the_service_would_lose_is_an_error() {
    if !is_on_own_host("") {
        return;
    }
    let text = "RAFT_STANDALONE=yes\nexport RAFT_CLIENT_PASSWORD=hush\n";
    fs::write("/etc/raft/raft.env", text).expect("a file");
    for line in ["check-config raft.env", "check-config --systemd raft.env"] {
        let said = "raft.env:2: systemd would ignore RAFT_CLIENT_PASSWORD: remove `export`";
        fails(tool(line).current_dir("/etc/raft"), said);
    }
}

#[test]
#[ignore = "needs the right to mount"]
fn subcommands_find_the_settings_of_the_package() {
    if !is_on_own_host("") {
        return;
    }
    let file = "/etc/raft/raft.toml";
    let settings =
        "[node]\nstandalone = true\n[client]\nlisten = \"127.0.0.1:7005\"\npassword = \"hush\"";
    fs::write(file, settings).expect("a file");
    let data = tempfile::tempdir().expect("a folder");
    let _node = serve(data.path(), &[("RAFT_CONFIG", file)]);
    let own = "RAFT_STANDALONE=yes\nRAFT_CLIENT_LISTEN=127.0.0.1:7005\nRAFT_CLIENT_PASSWORD=hush";
    for variables in [own, "RAFT_CONFIG=/etc/raft/raft.toml"] {
        fs::write("/etc/raft/raft.env", variables).expect("a file");
        await_some("a status", || tool("status").output().ok().filter(|it| it.status.success()));
        fails(&mut tool("status --at 127.0.0.1:7005"), "NOAUTH"); // it might be another cluster
    }
    fs::write("/etc/raft/raft.env", "RAFT_CONFIG=/etc/raft/missing").expect("a file");
    fails(&mut tool("status --at 127.0.0.1:7005"), "/etc/raft/missing: cannot be read");
    succeeds(tool("status --at 127.0.0.1:7005").env("RAFT_PASSWORD", "hush"));
}

#[test]
#[ignore = "needs the right to mount"]
fn a_node_listens_on_ipv6_unless_all_names_are_known_to_have_none() {
    if !is_on_own_host("2001:db8::1 six both\n192.0.2.1 four both\n127.0.1.1 debian\n") {
        return;
    }
    fs::write("/proc/sys/net/ipv6/bindv6only", "1").expect("a setting of this network");
    for (own, other, is_ipv6) in [
        ("six", "four", true),
        ("debian", "six", true),
        ("unknown", "four", true),
        ("four", "unknown", true),
        ("four", "both", true),
        ("debian", "four", false),
    ] {
        let (data, members) = (tempfile::tempdir().expect("a folder"), format!("{own},{other}"));
        let variables = [
            ("RAFT_NAME", own),
            ("RAFT_CLUSTER_MEMBERS", &members),
            ("RAFT_CLUSTER_SECRET", SECRET),
        ];
        let _node = serve(data.path(), &variables);
        await_some("its port", || TcpStream::connect("127.0.0.1:7001").ok());
        assert_eq!(TcpStream::connect("[::1]:7001").is_ok(), is_ipv6, "{members}");
    }
}
