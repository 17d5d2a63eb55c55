//! TLS as `docs/tls.md` promises it.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use client::{Client, Reply};
use tls::testing::CertificateAuthority;

use crate::common::cluster::{Cluster, await_some};
use crate::common::http::metric;
use crate::common::{Ports, Process, TIMEOUT, program, raft, raft_at};

/// Returns a node's file with its certificate and key.
fn own(cluster: &Cluster, node: usize) -> PathBuf {
    cluster.data_directory(node).with_extension("pem")
}

/// Creates a cluster whose files require TLS everywhere.
pub fn bootstrap(nodes: usize, authority: &CertificateAuthority) -> Cluster {
    let cluster = Cluster::bootstrap(nodes, &[]);
    require_tls(&cluster, authority);
    cluster
}

/// Makes the files of a cluster require TLS everywhere.
pub fn require_tls(cluster: &Cluster, authority: &CertificateAuthority) {
    for node in cluster.all() {
        fs::copy(authority.member(&node.to_string()), own(cluster, node)).unwrap();
        let file = cluster.data_directory(node).with_extension("toml");
        let text = fs::read_to_string(&file)
            .unwrap()
            .replace("\nclients = \"off\"", "\nclients = 'required'")
            .replace("\npeers = \"off\"", "\npeers = 'Required'")
            .replace("\ncertificate = \"\"", &format!("\ncertificate = 'n{node}.pem'"))
            .replace("\nkey = \"\"", &format!("\nkey = 'n{node}.pem'"))
            .replace("\nauthority = \"\"", &format!("\nauthority = {:?}", authority.file()));
        fs::write(file, text).unwrap();
    }
}

/// Returns the exit code of a command, and all that it has printed.
pub fn outcome(command: &mut Command) -> (Option<i32>, String) {
    let output = command.output().expect("it runs");
    (output.status.code(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

/// Returns a subcommand for a node, which trusts this authority.
pub fn tool(cluster: &Cluster, node: usize, authority: &Path, line: &str) -> Command {
    let mut command = raft();
    command
        .env("RAFT_AT", cluster.address(node))
        .env("RAFT_CACERT", authority)
        .args(line.split(' '));
    command
}

pub fn succeeds(command: &mut Command) -> String {
    await_some("success", || Some(outcome(command)).filter(|(code, _)| *code == Some(0))).1
}

#[track_caller]
pub fn fails(command: &mut Command, why: &str) -> Option<i32> {
    let (code, text) = outcome(command);
    assert!(code != Some(0) && text.contains(why), "{why}: {code:?} {text}");
    code
}

#[test]
#[ignore = "slow"]
fn a_cluster_serves_and_repairs_a_lost_disk_over_tls() {
    let authority = CertificateAuthority::default();
    let (mut cluster, trusted) = (bootstrap(3, &authority), authority.file());
    for node in cluster.all() {
        cluster.set(node, "RAFT_PEER_TRANSPORT", "tcp");
    }
    cluster.start_all();
    succeeds(&mut tool(&cluster, 1, &trusted, "cli setrange long 3000000 end"));
    for node in cluster.all() {
        assert!(succeeds(&mut tool(&cluster, node, &trusted, "cli get long")).contains("end"));
    }
    // A node counts as a voter only a moment after it has the log.
    for node in [2, 1] {
        succeeds(&mut tool(&cluster, 1, &trusted, &format!("transfer {node}")));
    }
    cluster.kill(3);
    fs::remove_dir_all(cluster.data_directory(3)).unwrap();
    cluster.start(3);
    assert!(succeeds(&mut tool(&cluster, 3, &trusted, "cli strlen long")).contains("3000003"));
}

#[test]
#[ignore = "slow"]
fn the_memory_limit_follows_the_voters_over_tls_and_whatever_the_default_user_may_do() {
    let authority = CertificateAuthority::default();
    let (mut cluster, trusted) = (bootstrap(3, &authority), authority.file());
    cluster.start_all();
    succeeds(&mut tool(&cluster, 1, &trusted, "cli acl setuser default >secret -@all +info"));
    cluster.kill(3);
    cluster.set(3, "RAFT_MEMORY", "128MiB");
    cluster.start(3);
    let mut info = tool(&cluster, 2, &trusted, "cli info memory");
    info.env("RAFT_PASSWORD", "secret");
    await_some("the limit", || succeeds(&mut info).contains("maxmemory:16777216").then_some(()));
    let mut set = tool(&cluster, 2, &trusted, "cli config set maxmemory 1gb");
    fails(set.env("RAFT_PASSWORD", "secret"), "NOPERM");
}

#[test]
fn no_client_gets_in_without_a_valid_certificate() {
    let (authority, other) = (CertificateAuthority::default(), CertificateAuthority::default());
    let (mut cluster, spare) = (bootstrap(1, &authority), Ports::claim(1).unwrap());
    let sentinel = spare.address(0).to_string();
    cluster.set(1, "RAFT_TLS_CLIENT_CERTIFICATES", "true");
    cluster.set(1, "RAFT_CLIENT_SENTINEL", &sentinel);
    cluster.start_all();
    let valid = authority.issue(&["shop"], 4000);
    for address in [cluster.address(1), sentinel] {
        let reply = Client::connect(&address, TIMEOUT).unwrap().call(&["PING"]).unwrap();
        assert_eq!(reply, Reply::Error("DENIED this node accepts only TLS.".into()));
        let mut ping = tool(&cluster, 1, &authority.file(), "cli ping");
        fails(ping.env("RAFT_AT", &address), "requires a client certificate");
        fails(ping.env("RAFT_CERT", authority.issue(&["shop"], 2000)), "has expired");
        fails(ping.env("RAFT_CERT", other.issue(&["shop"], 4000)), "does not trust the CA");
        assert!(succeeds(ping.env("RAFT_CERT", &valid)).contains("PONG"));
        fails(ping.env("RAFT_CACERT", other.file()), "is signed by an unknown CA");
    }
    fails(&mut tool(&cluster, 1, Path::new(""), "status"), "Set $RAFT_CACERT");
    cluster.log_where(1, |line| line.contains("refused a client at 127.0.0.1: TLS: "));
}

#[test]
#[ignore = "slow"]
fn files_are_renewed_without_a_restart_and_only_by_valid_ones() {
    let (old, new) = (CertificateAuthority::default(), CertificateAuthority::default());
    let mut cluster = bootstrap(1, &old);
    cluster.start_all();
    fs::copy(new.member("1"), own(&cluster, 1)).unwrap();
    cluster
        .log_where(1, |line| line.contains("n1.pem: the certificate is signed by an unknown CA"));
    succeeds(&mut tool(&cluster, 1, &old.file(), "cli ping"));

    fs::copy(new.file(), old.file()).unwrap();
    cluster.log_where(1, |line| line.contains("reloaded the TLS files"));
    succeeds(&mut tool(&cluster, 1, &new.file(), "cli ping"));
}

#[test]
#[ignore = "slow"]
fn a_node_does_not_start_with_files_that_others_would_refuse() {
    let (authority, other) = (CertificateAuthority::default(), CertificateAuthority::default());
    let cluster = bootstrap(1, &authority);
    let file = cluster.data_directory(1).with_extension("toml");
    let expired = authority.issue(&["raft.internal", "1.raft.internal"], 2000);
    for (key, value, why) in [
        ("CERTIFICATE", expired, "has expired"),
        ("CERTIFICATE", other.member("1"), "is signed by an unknown CA"),
        ("CERTIFICATE", authority.member("2"), "does not name 1.raft.internal"),
        ("CERTIFICATE", authority.issue(&["shop"], 4000), "does not name raft.internal"),
        ("KEY", authority.member("1"), "does not match the certificate"),
        ("KEY", authority.file(), "expected a complete key"),
        ("AUTHORITY", file.clone(), "expected -----BEGIN CERTIFICATE-----"),
        ("AUTHORITY", file.with_extension("none"), "n1.none cannot be read"),
    ] {
        for words in [&["check-config"][..], &["serve", "--config"]] {
            let mut command = raft();
            command.args(words).arg(&file).env(format!("RAFT_TLS_{key}"), &value);
            assert_eq!(fails(&mut command, why), Some(64));
        }
    }
    let mut check = raft();
    check.arg("check-config").arg(&file);
    let text = fs::read_to_string(own(&cluster, 1)).unwrap();
    fs::write(own(&cluster, 1), format!("{}{text}", text.trim_end())).unwrap();
    fails(&mut check, "must be at the start of a line");
    fs::write(own(&cluster, 1), format!("\u{feff}{}", text.replace('\n', " \r\n"))).unwrap();
    succeeds(&mut check);

    check.env("RAFT_TLS_CLIENT_CERTIFICATES", "true");
    fails(check.env("RAFT_TLS_CLIENTS", "preferred"), "unless tls.clients is \"required\"");
    fails(check.env("RAFT_TLS_CLIENTS", "off").env("RAFT_TLS_PEERS", "off"), "are \"off\"");
}

#[test]
#[ignore = "needs redis-cli"]
fn redis_cli_gets_in_with_and_without_tls_where_it_is_allowed() {
    let authority = CertificateAuthority::default();
    let mut cluster = bootstrap(1, &authority);
    cluster.set(1, "RAFT_TLS_CLIENTS", "allowed");
    cluster.start_all();
    cluster.leader();
    for (scheme, count) in [("redis", "1\n"), ("rediss", "2\n")] {
        let mut command = Command::new("redis-cli");
        command.args(["-u", &format!("{scheme}://{}", cluster.address(1)), "--cacert"]);
        assert_eq!(succeeds(command.arg(authority.file()).args(["incr", "hits"])), count);
    }
}

#[test]
#[ignore = "slow"]
fn the_end_of_an_authority_is_a_warning_until_it_is_renewed() {
    let (old, new, spare) = (
        CertificateAuthority::until(2001),
        CertificateAuthority::default(),
        Ports::claim(1).unwrap(),
    );
    let mut cluster = bootstrap(1, &old);
    // An authority that does not vouch for the node hides nothing.
    let both = [&old, &new].map(|authority| fs::read(authority.file()).unwrap());
    fs::write(old.file(), both.concat()).unwrap();
    let ended = "(tls.authority) has expired, at 2001-01-01T00:00:00Z";
    assert!(succeeds(raft().arg("check-config").arg(&cluster.node(1).config)).contains(ended));
    cluster.set(1, "RAFT_HTTP_LISTEN", spare.address(0).to_string());
    cluster.start_all();
    cluster.log_where(1, |line| line.contains(ended));
    assert!(succeeds(&mut tool(&cluster, 1, &old.file(), "status")).contains(ended));
    let end = "raft_certificate_expiry_seconds{of=\"tls.authority\"}";
    assert_eq!(metric(spare.address(0), end), 978_307_200.0);

    fs::copy(new.member("1"), own(&cluster, 1)).unwrap();
    cluster.log_where(1, |line| line.contains("reloaded the TLS files"));
    assert!(!succeeds(&mut tool(&cluster, 1, &new.file(), "status")).contains("expire"));
}

#[test]
fn a_certificate_that_only_names_the_host_serves_clients() {
    let public = CertificateAuthority::default();
    let mut cluster = bootstrap(1, &public);
    cluster.set(1, "RAFT_TLS_PEERS", "off");
    fs::copy(public.issue(&["shop.example"], 4000), own(&cluster, 1)).unwrap();
    fails(
        &mut cluster.node(1).command(),
        "subjectAltName, or 127.0.0.1, which is this node's host",
    );
    fs::copy(public.issue(&["127.0.0.1"], 4000), own(&cluster, 1)).unwrap();
    cluster.start_all();
    succeeds(&mut tool(&cluster, 1, &public.file(), "cli set a 1"));
}

#[test]
fn a_standalone_node_takes_any_name_and_the_subcommands_on_its_host_know_its_certificate() {
    let (public, ports) = (CertificateAuthority::default(), Ports::claim(1).unwrap());
    let (directory, own) = (tempfile::tempdir().unwrap(), public.issue(&["shop.example"], 4000));
    let on_host = |line: &str, certificate: &Path| {
        let mut command = raft_at(&program());
        command.args(line.split(' ')).current_dir(&directory).envs([
            ("RAFT_STANDALONE", "true"),
            ("RAFT_CLIENT_LISTEN", &ports.address(0).to_string()),
            ("RAFT_TLS_CLIENTS", "required"),
        ]);
        command.env("RAFT_TLS_CERTIFICATE", certificate).env("RAFT_TLS_KEY", certificate);
        command.env("RAFT_TLS_AUTHORITY", public.file());
        command
    };
    let _node = Process::start(&mut on_host("serve", &own));
    succeeds(&mut on_host("cli set a 1", &own));
    succeeds(&mut on_host("status", &own));
    fails(&mut on_host("cli get a", &public.issue(&["other.example"], 4000)), "does not name");

    fails(&mut on_host("check-config", &public.issue(&["shop.example"], 2000)), "has expired");
    let unknown = CertificateAuthority::default();
    fails(&mut on_host("check-config", &unknown.issue(&["shop.example"], 4000)), "unknown CA");
}

/// Runs the recipe of `docs/tls.md` with one change, and returns a node that uses its files.
fn by_the_recipe(change: (&str, &str)) -> Cluster {
    let page = include_str!("../../../docs/tls.md");
    let recipe = page.split("```").find_map(|block| block.strip_prefix("sh\n")).unwrap();
    assert!(recipe.contains(change.0));
    let mut cluster = Cluster::bootstrap(1, &[("RAFT_TLS_CLIENTS", "required")]);
    let (directory, recipe) = (cluster.directory().to_owned(), recipe.replace(change.0, change.1));
    succeeds(Command::new("sh").current_dir(&directory).args(["-ec", &recipe]));
    cluster.set(1, "RAFT_TLS_CERTIFICATE", directory.join("n1.crt"));
    cluster.set(1, "RAFT_TLS_KEY", directory.join("n1.key"));
    cluster.set(1, "RAFT_TLS_AUTHORITY", directory.join("ca.crt"));
    cluster
}

/// Connects a strict client, and waits until it is served.
fn strict_client(cluster: &Cluster, authority: &Path) -> Process {
    let mut command = Command::new("openssl");
    command.args(["s_client", "-quiet", "-verify_return_error", "-verify_ip", "127.0.0.1"]);
    command.args(["-connect", &cluster.address(1), "-CAfile"]).arg(authority);
    command.args(authority.ends_with("ca.crt").then_some("-x509_strict"));
    let mut client =
        Process::start(command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()));
    client.input().write_all(b"PING\r\n").unwrap();
    client.line_where(|line| line.contains("PONG"));
    client
}

#[test]
#[ignore = "needs openssl"]
fn a_strict_client_takes_the_recipe_and_sees_each_end_of_its_connection() {
    let mut cluster = by_the_recipe(("-days 365 ", "-days 1 "));
    let trusted = cluster.directory().join("ca.crt");
    cluster.start_all();
    let status = succeeds(&mut tool(&cluster, 1, &trusted, "status"));
    assert!(!status.contains("expires"), "the certificate has all its lifetime left: {status}");
    let mut killed = strict_client(&cluster, &trusted);
    succeeds(&mut tool(&cluster, 1, &trusted, "cli client kill type normal"));
    assert_eq!(killed.exit_code(), Some(0), "{:?}", killed.errors());
    let mut left = strict_client(&cluster, &trusted);
    cluster.signal(1, rustix::process::Signal::TERM);
    assert_eq!(left.exit_code(), Some(0), "{:?}", left.errors());
}

#[test]
#[ignore = "needs openssl"]
fn applications_get_the_public_certificate_and_subcommands_the_nodes_own() {
    let (ours, public) = (CertificateAuthority::default(), CertificateAuthority::default());
    let (mut cluster, file) = (bootstrap(1, &ours), public.issue(&["127.0.0.1"], 4000));
    cluster.set(1, "RAFT_TLS_PUBLIC_CERTIFICATE", &file);
    fails(&mut cluster.node(1).command(), "tls.public_certificate_key");
    let mut check = raft();
    check.arg("check-config").arg(cluster.directory().join("n1.toml"));
    check.envs(
        cluster.node(1).command().get_envs().filter_map(|(name, value)| Some((name, value?))),
    );
    assert!(check.env("RAFT_TLS_PUBLIC_CERTIFICATE_KEY", &file).output().unwrap().status.success());
    cluster.set(1, "RAFT_TLS_PUBLIC_CERTIFICATE_KEY", &file);
    cluster.start_all();
    strict_client(&cluster, &public.file());
    succeeds(&mut tool(&cluster, 1, &ours.file(), "cli ping"));
}

#[test]
#[ignore = "needs openssl"]
fn usual_mistakes_in_the_recipe_are_refused_with_their_cure() {
    for (change, cure) in [
        (("CA:FALSE", "CA:TRUE"), "reissue it with -addext basicConstraints=CA:FALSE"),
        (("P-256", "P-521"), "use a key of type P-256"),
        (("-noenc", "-noenc -sha512"), "sign with -sha256"),
        (("CA:FALSE", "CA:FALSE -addext extendedKeyUsage=clientAuth"), "needs serverAuth"),
        (("CA:FALSE", "CA:FALSE -addext 1.2.3=critical,DER:05:00"), "without the critical flag"),
    ] {
        assert_eq!(fails(&mut by_the_recipe(change).node(1).command(), cure), Some(64));
    }
}
