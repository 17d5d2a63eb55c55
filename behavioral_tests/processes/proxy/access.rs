//! The proxy adds no way in.

use std::net::{SocketAddr, TcpStream};

use rustix::net::{AddressFamily, SocketType, bind, connect, socket};
use tls::testing::CertificateAuthority;

use super::{Proxy, Talk, codes};
use crate::common::cluster::{Cluster, await_some, bulk, ok};
use crate::common::raft;
use crate::program::encryption::{self, fails, succeeds};

/// Connects from an address that does not count as loopback.
fn connect_from_afar(proxy: &Proxy) -> Talk {
    let socket = socket(AddressFamily::INET, SocketType::STREAM, None).unwrap();
    bind(&socket, &SocketAddr::from(([127, 0, 0, 2], 0))).unwrap();
    connect(&socket, &proxy.ports.address(0)).unwrap();
    Talk::over(TcpStream::from(socket))
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs the address 127.0.0.2")]
fn protected_mode_and_passwords_apply_even_on_a_nodes_own_host() {
    let secret = [("RAFT_CLUSTER_SECRET", "5f0c9e1b7a3d48c2b6e49d07f1a8c35e")];
    let cluster = Cluster::start_new(1, &secret);
    let own_settings = || {
        let mut command = raft();
        command
            .envs(secret)
            .env("RAFT_CONFIG", &cluster.nodes[0].config)
            .env("RAFT_PASSWORD", "hush");
        command
    };
    let proxy = Proxy::launch(own_settings().arg("proxy"));
    let refusal = connect_from_afar(&proxy).ask("get k;ping");
    assert!(refusal.contains("protected mode") && refusal.ends_with("closed"), "{refusal}");

    assert_eq!(proxy.connect().ask("acl setuser default >hush"), "+OK");
    let mut talks = [proxy.connect(), connect_from_afar(&proxy)];
    for talk in &mut talks {
        assert_eq!(
            codes(&talk.ask("incr n;auth wrong;auth hush;del n")),
            "-NOAUTH -WRONGPASS +OK :0"
        );
    }
    let rows = succeeds(own_settings().args(["clients", "-o", "json"]));
    for host in ["127.0.0.1", "127.0.0.2"] {
        assert!(rows.contains(&format!(r#""host":"{host}","proxy":"127.0.0.1""#)), "{rows}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs the address 127.0.0.2")]
fn a_client_on_another_host_than_its_proxy_is_listed_without_tls() {
    let authority = CertificateAuthority::default();
    let mut cluster = encryption::bootstrap(1, &authority);
    cluster.set(1, "RAFT_CLIENT_PASSWORD", "hush");
    cluster.set(1, "RAFT_TLS_CLIENTS", "preferred");
    cluster.start_all();
    let proxy = Proxy::launch(&mut encryption::tool(&cluster, 1, &authority.file(), "proxy"));
    proxy.await_ready();
    for (mut talk, field) in [(proxy.connect(), "tls=yes"), (connect_from_afar(&proxy), "tls=no")] {
        let info = talk.ask("auth hush;client info");
        assert!(info.contains(field), "{info}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs the address 127.0.0.2")]
fn the_proxy_encrypts_only_for_its_own_host() {
    let authority = CertificateAuthority::default();
    let mut cluster = encryption::bootstrap(1, &authority);
    cluster.set(1, "RAFT_CLIENT_PASSWORD", "hush");
    cluster.start_all();
    let start = |trusted: Option<&CertificateAuthority>| {
        let mut command = raft();
        command.env("RAFT_CLUSTER_MEMBERS", cluster.address(1)).arg("proxy");
        Proxy::launch(command.envs(trusted.map(|it| ("RAFT_CACERT", it.file()))))
    };
    let proxy = start(Some(&authority));
    proxy.await_ready();
    assert_eq!(proxy.connect().ask("auth hush;incr n"), "+OK; :1");
    let refusal = connect_from_afar(&proxy).ask("auth hush;incr n");
    assert!(refusal.starts_with("-DENIED the cluster requires TLS"), "{refusal}");

    let refusal = start(None).connect().ask("auth hush;incr n");
    assert!(refusal.starts_with("-DENIED") && refusal.ends_with("closed"), "{refusal}");
    let mut misled = start(Some(&CertificateAuthority::default()));
    misled.process.log_where(|line| line.contains("TLS: "));
    assert_eq!(codes(&misled.connect().ask("auth hush")), "-LOADING");
}

#[test]
fn a_login_in_the_address_is_refused() {
    for (at, why) in
        [("redis://:hush@a.example", "neither logs in"), ("rediss://a.example", "CACERT")]
    {
        assert_eq!(fails(raft().args(["proxy", "--at", at]), why), Some(2));
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs the address 127.0.0.2")]
fn a_follower_that_refuses_clients_is_avoided() {
    let secret = ("RAFT_CLUSTER_SECRET", "5f0c9e1b7a3d48c2b6e49d07f1a8c35e");
    let mut cluster = Cluster::start_new(3, &[secret, ("RAFT_CLIENT_PROTECTED", "false")]);
    let addresses = [1, 2, 3].map(|node| cluster.address(node));
    cluster.kill(3);
    cluster.set(3, "RAFT_CLIENT_PROTECTED", "true");
    cluster.start(3);
    cluster.log_where(3, |line| line.contains("client.protected differs"));
    assert_eq!(cluster.ask(3, &["SET", "k", "v"]), ok());
    let proxy = Proxy::start(&addresses);
    let is_ready = |it: &String| proxy.count(&format!("node_ready{{address=\"{it}\"}}")) == 1;
    await_some("two ready nodes", || {
        (addresses.each_ref().map(is_ready) == [true, true, false]).then_some(())
    });
    // A node that has not sent a pulse yet would look the same.
    for _ in 0..20 {
        assert_eq!(connect_from_afar(&proxy).ask("set k v"), "+OK");
        assert_eq!(cluster.ask(3, &["GET", "k"]), bulk("v"));
    }
    assert!(!is_ready(&addresses[2]));
}
