//! The secret of a cluster, and how protection gets into new files, as `docs/security.md` promises.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use client::Reply;
use tls::testing::CertificateAuthority;

use super::encryption::{self, fails, outcome, succeeds, tool};
use crate::common::cluster::{Cluster, await_some, bulk, ok};
use crate::common::{Ports, Process, raft};

const SECRET: &str = "RAFT_CLUSTER_SECRET";
const OURS: &str = "5f1c0e7a9b3d48e2a6c47d10b8f3e95c";
const OTHER: &str = "c93e07b1d5a2f6480e1b7c3a9d52f864";

/// Returns a subcommand that runs in this directory.
fn within(directory: &Path, line: &str) -> Command {
    let mut command = raft();
    command.current_dir(directory).args(line.split(' '));
    command
}

/// Returns the value of a key in a configuration file.
fn value(file: &Path, field: &str) -> String {
    let text = fs::read_to_string(file).unwrap();
    let line = text.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(" = "));
    line.expect("the key").trim_matches('"').to_owned()
}

/// Returns whether a file, or one in a directory, holds a text.
fn holds(path: &Path, text: &str) -> bool {
    match path.read_dir() {
        Ok(mut files) => files.any(|file| holds(&file.unwrap().path(), text)),
        Err(_) => String::from_utf8_lossy(&fs::read(path).unwrap()).contains(text),
    }
}

#[track_caller]
fn assert_private(path: &Path) {
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o077, 0, "{}", path.display());
    path.read_dir().into_iter().flatten().for_each(|file| assert_private(&file.unwrap().path()));
}

/// Node 3 has all that a member has, but for the secret.
fn a_stranger_gets_nothing_and_changes_nothing(transport: &'static str) {
    let mut cluster = Cluster::bootstrap(3, &[(SECRET, OURS), ("RAFT_PEER_TRANSPORT", transport)]);
    cluster.set(3, "RAFT_CLIENT_TIMEOUT", "500ms");
    cluster.start(1);
    cluster.start(2);
    assert_eq!(cluster.ask(1, &["SET", "a", "for members only"]), ok());
    for (secret, why) in
        [("", "closes the connection"), (OTHER, "does not accept this cluster.secret")]
    {
        cluster.set(3, SECRET, secret);
        cluster.start(3);
        cluster.log_where(3, |line| line.contains(why));
        for words in [&["SET", "a", "forged"][..], &["GET", "a"]] {
            let reply = cluster.client(3).call(words).unwrap();
            assert!(reply.is_unavailable(), "{reply:?}");
        }
        assert_eq!(cluster.info(3).number("raft_last_index"), 0);
        for member in [1, 2] {
            assert!(cluster.status(member)["members"][2]["boot"].is_null(), "it was heard");
        }
        cluster.kill(3);
        assert!(!holds(&cluster.data_directory(3), "for members only"));
    }
    cluster.log_where(1, |line| line.contains("it has no cluster.secret"));

    cluster.set(3, SECRET, OURS);
    cluster.start(3);
    assert_eq!(cluster.ask(3, &["GET", "a"]), bulk("for members only"));

    cluster.kill(3);
    fs::remove_dir_all(cluster.data_directory(3)).unwrap();
    cluster.set(3, SECRET, OTHER);
    cluster.start_node(3).unwrap();
    assert_eq!(cluster.exit_code(3), Some(65));
    assert!(cluster.log(3).last().unwrap().contains("does not accept this cluster.secret"));
    for node in cluster.all() {
        assert!(cluster.log(node).iter().all(|line| !line.contains(OURS) && !line.contains(OTHER)));
    }
}

#[test]
#[ignore = "slow"]
fn a_stranger_gets_nothing_and_changes_nothing_over_zeromq() {
    a_stranger_gets_nothing_and_changes_nothing("zeromq");
}

#[test]
#[ignore = "slow"]
fn a_stranger_gets_nothing_and_changes_nothing_over_tcp() {
    a_stranger_gets_nothing_and_changes_nothing("tcp");
}

#[test]
#[ignore = "slow"]
fn the_secret_is_turned_on_and_changed_node_by_node() {
    let mut cluster = Cluster::start_new(3, &[]);
    let rounds =
        [("", OURS), (OURS, "None"), (OURS, ""), (OURS, OTHER), (OTHER, OURS), (OTHER, "")];
    let mut count = 0;
    for (secret, second) in rounds {
        for node in cluster.all() {
            cluster.signal(node, rustix::process::Signal::TERM);
            assert_eq!(cluster.exit_code(node), Some(0));
            cluster.set(node, SECRET, secret);
            cluster.set(node, "RAFT_CLUSTER_SECOND_SECRET", second);
            cluster.start(node);
            cluster.caught_up();
            count += 1;
            assert_eq!(cluster.ask(node, &["INCR", "restarts"]), Reply::Integer(count));
        }
    }
}

#[test]
#[ignore = "slow"]
fn with_certificates_a_node_needs_both_and_a_lost_disk_needs_no_password() {
    let authority = CertificateAuthority::default();
    let (mut cluster, trusted) = (encryption::bootstrap(3, &authority), authority.file());
    for node in cluster.all() {
        cluster.set(node, SECRET, OURS);
    }
    cluster.start_all();
    succeeds(&mut tool(&cluster, 1, &trusted, "cli setrange long 3000000 end"));
    succeeds(&mut tool(&cluster, 1, &trusted, "cli acl setuser default >another"));
    cluster.kill(3);
    cluster.set(3, "RAFT_TLS_PEERS", "off");
    cluster.start(3);
    cluster.log_where(1, |line| line.contains("not encrypted by certificates"));
    cluster.kill(3);
    cluster.set(3, "RAFT_TLS_PEERS", "required");
    cluster.set(3, SECRET, "");
    cluster.start(3);
    cluster.log_where(3, |line| line.contains("closes the connection"));

    cluster.kill(3);
    fs::remove_dir_all(cluster.data_directory(3)).unwrap();
    cluster.start_node(3).unwrap();
    assert_eq!(cluster.exit_code(3), Some(65));
    let last = cluster.log(3).pop().unwrap();
    assert!(last.contains("Set $RAFT_PASSWORD") && last.contains("cluster.secret"), "{last}");

    cluster.set(3, SECRET, OURS);
    cluster.start(3);
    cluster.log_where(3, |line| line.contains("this node has everything, and votes"));
    let mut read = tool(&cluster, 3, &trusted, "cli strlen long");
    fails(&mut read, "NOAUTH");
    assert!(succeeds(read.env("RAFT_PASSWORD", "another")).contains("3000003"));
}

#[test]
fn one_flag_closes_a_cluster_and_new_files_carry_that_along() {
    let (directory, ports) = (tempfile::tempdir().unwrap(), Ports::claim(3).unwrap());
    let (directory, [one, two, three]) = (directory.path(), [0, 1, 2].map(|at| ports.address(at)));
    let protection =
        |file: &str| ["secret", "password"].map(|key| value(&directory.join(file), key));
    let told = succeeds(&mut within(directory, &format!("init c --secure --members {one}")));
    let drawn @ [secret, password] = &protection("c/n1.toml");
    assert!(secret.len() == 64 && secret != password && !told.contains(secret), "{told}");
    let export = told.lines().find(|line| line.contains("export")).unwrap();
    let mut shell = Command::new("sh");
    shell.current_dir(directory).arg("-c").arg(format!("{export}; printf %s $RAFT_PASSWORD"));
    let login = succeeds(&mut shell);
    let run = |line: &str| {
        let mut command = within(directory, line);
        command.env("RAFT_PASSWORD", &login).env("RAFT_AT", one.to_string());
        command
    };
    let first = Process::start(&mut within(directory, "serve --config c/n1.toml"));
    succeeds(&mut run("cli set a kept"));
    fails(run("cli get a").env_remove("RAFT_PASSWORD"), "NOAUTH");
    fails(run("cli get a").env("RAFT_PASSWORD", secret), "WRONGPASS");

    let join = |directory: &str| format!("init {directory} --join {one} --member {two}");
    assert_eq!(fails(&mut run(&join("far")), "needs the secret"), Some(64));
    fails(run(&join("far")).env(SECRET, OTHER), "does not accept this cluster.secret");
    fs::write(directory.join("secret"), format!("{secret}\n")).unwrap();
    let told = succeeds(within(directory, &join("far")).env("RAFT_CLUSTER_SECRET_FILE", "secret"));
    assert!(
        told.contains("not included in the new configuration files: client.password;"),
        "{told}"
    );
    succeeds(&mut within(directory, &join("like --like c/n1.toml")));
    assert!(!succeeds(&mut run(&join("c"))).contains("not included"));
    assert_eq!([&protection("like/n2.toml"), &protection("c/n2.toml")], [drawn, drawn]);

    let second = Process::start(
        within(directory, "serve --config far/n2.toml").env("RAFT_CLUSTER_SECOND_SECRET", "none"),
    );
    let refusal = "does not require cluster.secret, as all members do";
    let add = format!("member add {two} --yes");
    await_some("the refusal", || outcome(&mut run(&add)).1.contains(refusal).then_some(()));
    let open = "node 2 says: this node does not require cluster.secret, as node 1 does";
    assert!(succeeds(&mut run(&format!("{add} --allow-less-protection"))).contains(open));
    let missing = "node 2 says: this node's client.password differs from the cluster's";
    await_some("the warning", || succeeds(&mut run("status")).contains(missing).then_some(()));
    fails(&mut within(directory, &format!("status --at {two}")), "NOAUTH");

    succeeds(&mut run("backup b.raft"));
    assert!(!succeeds(&mut run("cli raft.status")).contains(secret));
    drop((first, second));
    for path in ["b.raft", "c/n1", "far/n2"].map(|path| directory.join(path)) {
        assert!(!holds(&path, secret) && !holds(&path, password));
        assert_private(&path);
    }
    assert_private(&directory.join("c/n1.toml"));

    let create = |line: &str| succeeds(&mut run(&format!("{line} --members {three}")));
    assert!(create("restore b.raft open").contains("files: client.password, TLS;"));
    assert!(create("restore b.raft anew --secure").contains("files: TLS;"));
    assert!(!create("restore b.raft same --like c/n1.toml").contains("not included"));
    assert!(!create("recover saved --from c/n1").contains("not included"));
    assert_eq!([&protection("same/n1.toml"), &protection("saved/n1.toml")], [drawn, drawn]);
    assert_ne!(protection("anew/n1.toml")[0], *secret);
    let _saved = Process::start(&mut within(directory, "serve --config saved/n1.toml"));
    assert!(succeeds(run("cli get a").env("RAFT_AT", three.to_string())).contains("kept"));
}

#[test]
#[ignore = "slow"]
fn a_member_without_the_secret_or_tls_of_the_others_is_reported() {
    let authority = CertificateAuthority::default();
    let mut cluster = encryption::bootstrap(2, &authority);
    for node in cluster.all() {
        cluster.set(node, SECRET, OURS);
    }
    cluster.set(2, "RAFT_CLUSTER_SECOND_SECRET", "none");
    cluster.set(2, "RAFT_TLS_PEERS", "preferred");
    cluster.start_all();
    let told = succeeds(&mut tool(&cluster, 1, &authority.file(), "status"));
    assert!(told.contains("require cluster.secret, as node 1 does, nor tls.peers"), "{told}");
}

#[test]
#[ignore = "slow"]
fn a_secret_is_the_same_however_it_is_saved_and_a_weak_one_is_refused() {
    let mut cluster = Cluster::bootstrap(2, &[]);
    let (file, config) = (cluster.directory().join("secret"), cluster.node(1).config.clone());
    let check = |variable: &str, value: &str| {
        let mut command = raft();
        command.arg("check-config").arg(&config).env(variable, value);
        command
    };
    let mut from_file = check("RAFT_CLUSTER_SECRET_FILE", file.to_str().unwrap());
    fails(&mut from_file, "cannot be read");
    fs::write(&file, "\n").unwrap();
    fails(&mut from_file, "it is empty");
    for weak in ["hunter2", "none", &"ab".repeat(20)] {
        let (code, text) = outcome(&mut check(SECRET, weak));
        assert!(code == Some(64) && text.contains("nobody can guess") && !text.contains(weak));
    }
    assert!(!succeeds(&mut check(SECRET, OURS)).contains(OURS));

    fs::write(&file, format!("\u{feff}{} \r\n{}\r\n", &OURS[..16], &OURS[16..])).unwrap();
    fs::set_permissions(&file, Permissions::from_mode(0o644)).unwrap();
    assert!(
        succeeds(&mut from_file).contains("secret contains a secret and is readable by all users")
    );
    fails(from_file.env(SECRET, OTHER), "since cluster.secret is set");
    let text = fs::read_to_string(&config).unwrap();
    fs::write(&config, text.replace("\nsecret = \"\"", "\nsecret = 'overruled'")).unwrap();
    succeeds(from_file.env_remove(SECRET));
    fs::write(&config, text.replace("\nsecret_file = \"\"", "\nsecret_file = 'secret'")).unwrap();
    cluster.set(2, SECRET, format!("'{OURS}'"));
    let left_open = cluster.data_directory(1).join("superblock");
    fs::set_permissions(&left_open, Permissions::from_mode(0o644)).unwrap();
    cluster.start_all();
    assert_eq!(cluster.ask(1, &["SET", "a", "1"]), ok());
    cluster.kill(1);
    assert_private(&cluster.data_directory(1));
}
