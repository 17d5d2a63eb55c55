//! Nodes with the same settings and empty directories form one cluster, as `docs/configuration.md`
//! promises.

mod lists;
mod replacing;
mod restoring;
mod sites;
mod witness;

use std::cell::OnceCell;
use std::fs;
use std::os::unix::net::UnixDatagram;
use std::path::PathBuf;
use std::process::{Command, Output};

use tempfile::TempDir;
use tls::testing::CertificateAuthority;

use crate::common::application::{also_embedded, data_address, failure_code, is_embedded, serve};
use crate::common::cluster::{CALM, Cluster, await_some};
use crate::common::shape::{Additions, Shape, WITNESS};
use crate::common::{Ports, Process, TIMEOUT, raft};
use crate::program::output::{done, failed};

const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];
const SECRET: &str = "the secret of all five nodes";

/// Ports and directories for five nodes, of which the first `listed` are in the list of members.
struct Site {
    ports: Ports,
    directory: TempDir,
    listed: usize,
    /// Only an application starts without one.
    secret: Option<&'static str>,
    /// Without a password, anyone may connect, and no command is asked for the secret.
    has_password: bool,
    /// With it, all ports require TLS.
    authority: Option<CertificateAuthority>,
    /// Set by [`Site::bootstrap`].
    additions: OnceCell<Additions>,
}

impl Site {
    fn new() -> Site {
        let ports = Ports::claim(5).expect("free ports");
        Site {
            ports,
            directory: tempfile::tempdir().expect("a folder"),
            listed: 3,
            secret: Some(SECRET),
            has_password: true,
            authority: None,
            additions: OnceCell::new(),
        }
    }

    /// Returns a site whose ports require TLS. The nodes of an application have no secret then.
    fn certified() -> Site {
        let secret = (!is_embedded()).then_some(SECRET);
        Site { secret, authority: Some(CertificateAuthority::default()), ..Site::new() }
    }

    /// Returns the current shape, unless the test sets up TLS itself. Node `c` is the witness.
    fn shape(&self) -> Shape {
        match Shape::current() {
            Shape::Secure if self.authority.is_some() => Shape::Plain,
            shape => shape,
        }
    }

    fn address(&self, node: usize) -> String {
        self.ports.address(node as u16).to_string()
    }

    fn members(&self, count: usize) -> String {
        Vec::from_iter((0..count).map(|it| format!("{}={}", NAMES[it], self.address(it)))).join(",")
    }

    fn data(&self, node: usize) -> PathBuf {
        self.directory.path().join(NAMES[node])
    }

    /// Returns a command with the variables of a node, as in its container.
    fn raft(&self, node: usize, words: &[&str]) -> Command {
        let mut command = if words[0] == "serve" { serve() } else { raft() };
        command.args(words.strip_prefix(&["serve"]).unwrap_or(words));
        if !is_embedded() {
            command.envs(self.has_password.then_some(("RAFT_CLIENT_PASSWORD", "hush")));
        } else if words[0] == "cli" {
            command.env("RAFT_AT", data_address(&self.address(node)));
            return command;
        }
        command.envs(CALM).current_dir(self.directory.path()).envs([
            ("RAFT_CLUSTER_MEMBERS", &*self.members(self.listed)),
            ("RAFT_NAME", NAMES[node]),
            ("RAFT_DATA", NAMES[node]),
        ]);
        // Tests use `raft cli` to probe one node, so no other member may answer for it.
        command.envs((words[0] == "cli").then(|| ("RAFT_AT", self.address(node))));
        command.envs(self.secret.map(|secret| ("RAFT_CLUSTER_SECRET", secret)));
        if let Some(authority) = &self.authority {
            let (own, trusted) = (authority.member(NAMES[node]), authority.file());
            command.envs([("RAFT_TLS_CLIENTS", "required"), ("RAFT_TLS_PEERS", "required")]);
            command.envs([("RAFT_TLS_CERTIFICATE", &own), ("RAFT_TLS_KEY", &own)]);
            command.env("RAFT_TLS_AUTHORITY", trusted);
        }
        match self.shape() {
            Shape::Witness if node == 2 => command.envs([WITNESS]),
            Shape::Secure => command.envs(Shape::Secure.node_variables(NAMES[node])),
            Shape::Plain | Shape::Witness | Shape::Standby => &mut command,
        };
        command
    }

    fn start(&self, node: usize, more: &[(&str, &str)]) -> Process {
        Process::start(self.raft(node, &["serve"]).envs(more.iter().copied()))
    }

    fn run(&self, node: usize, words: &[&str]) -> Output {
        self.raft(node, words).output().expect("it runs")
    }

    /// Waits until a subcommand succeeds at this node, and prints this.
    fn awaits(&self, node: usize, words: &[&str], fits: impl Fn(&str) -> bool) -> String {
        await_some(&words.join(" "), || {
            let Output { status, stdout, stderr } = self.run(node, words);
            let text = String::from_utf8(stdout).ok()?;
            print!("{text}{}", String::from_utf8_lossy(&stderr)); // shown if the test fails
            let is_own = !String::from_utf8_lossy(&stderr).contains("instead of this host's node");
            (status.success() && is_own && fits(&text)).then_some(text)
        })
    }

    fn await_voters(&self, count: usize) {
        let votes = |line: &&str| line.contains(" votes ") || line.contains(" witness ");
        self.awaits(0, &["member", "list"], |list| {
            let rows = list.lines().skip(1).filter(|line| !line.contains(" stands by "));
            rows.clone().filter(votes).count() == count && rows.count() == count
        });
    }

    fn await_key(&self, node: usize) {
        self.awaits(node, &["cli", "get", "kept"], |value| value == "yes\n");
    }

    /// Starts three nodes, and writes a key. Returns them, and the id of their cluster.
    fn bootstrap(&self) -> ([Process; 3], String) {
        let nodes = [0, 1, 2].map(|node| self.start(node, &[]));
        self.awaits(0, &["cli", "set", "kept", "yes"], |reply| reply == "OK\n");
        self.additions.get_or_init(|| self.complete_shape());
        let data_nodes = if self.shape() == Shape::Witness { 2 } else { 3 };
        (0..data_nodes).for_each(|node| self.await_key(node));
        let status = self.awaits(0, &["status", "-o", "json"], |_| true);
        let status: serde_json::Value = serde_json::from_str(&status).expect("JSON");
        (nodes, status["cluster"].as_str().expect("an id").to_owned())
    }

    fn complete_shape(&self) -> Additions {
        let voters = [0, 1, 2].map(|node| (NAMES[node].to_owned(), self.address(node)));
        let mut settings = vec![("RAFT_CLUSTER_SECRET", SECRET.into())];

        settings.extend((!is_embedded()).then(|| ("RAFT_CLIENT_PASSWORD", "hush".into())));
        self.shape().complete(&voters, &settings)
    }

    fn empty(&self, node: usize) {
        fs::remove_dir_all(self.data(node)).expect("a folder");
    }
}

fn logs(node: &mut Process, words: &str) {
    node.log_where(|line| line.contains(words));
}

#[test]
fn a_majority_waits_for_the_last_member_and_says_so() {
    let site = Site::new();
    let systemd = site.directory.path().join("notify");
    let socket = UnixDatagram::bind(&systemd).expect("a socket");
    socket.set_read_timeout(Some(TIMEOUT)).expect("a socket");
    let mut c = site.start(2, &[("NOTIFY_SOCKET", systemd.to_str().expect("text"))]);
    let _a = site.start(0, &[]);
    logs(
        &mut c,
        &format!("waits: node b does not answer ({}: connection refused)", site.address(1)),
    );
    let waits = format!("{}, and this node waits: node b does not", is_empty(&site, 2));
    failed(&site.run(2, &["status"]), 69, &waits);
    let told = || {
        let mut buffer = [0; 1024];
        let length = socket.recv(&mut buffer).expect("a notification");
        String::from_utf8_lossy(&buffer[..length]).into_owned()
    };
    assert!(is_embedded() || told().starts_with("READY=1\n"));

    let _b = site.start(1, &[]);
    logs(&mut c, "have bootstrapped a cluster");
    site.await_voters(3);
    while !is_embedded() && !told().contains("STATUS=node c of cluster") {}
    c.signal(rustix::process::Signal::TERM);
    assert!(is_embedded() || told().trim() == "STOPPING=1");
    assert_eq!(c.exit_code(), Some(0));
}

/// Returns how a waiting node's reply begins. The library makes the directory's path absolute.
fn is_empty(site: &Site, node: usize) -> String {
    let data = site.data(node);
    let shown = if is_embedded() { data.as_os_str() } else { data.file_name().expect("a name") };
    format!("LOADING {} is empty", shown.display())
}

/// Checks that clients of a waiting node retry while a peer with these settings refuses it.
fn clients_outlast_a_refusing_peer(site: &Site, settings: &[(&str, &str)], refusal: &str) {
    let b = site.start(1, settings);
    let mut a = site.start(0, &[]);
    logs(&mut a, refusal);
    failed(&site.run(0, &["status", "--at", &site.address(0)]), 69, refusal);
    let words = ["archive", "archive", "--at", &site.address(0)];
    let mut archiver = Process::start(&mut site.raft(0, &words));
    logs(&mut archiver, "cannot read the log");

    drop(b);
    let _others = [1, 2].map(|node| site.start(node, &[]));
    logs(&mut archiver, "stored a full backup");
}

#[test]
fn subcommands_pass_over_a_waiting_node_if_they_have_another_address() {
    let site = Site { has_password: false, ..Site::new() };
    let (mut waiting, serving) = (site.start(0, &[]), Cluster::start_new(1, &[]));
    logs(&mut waiting, "does not answer");
    let run = |other: &str, words: &[&str]| {
        let at = format!("{},{other}", site.address(0));
        raft().env("RAFT_AT", at).args(words).output().expect("it runs")
    };
    for words in [&["member", "list"][..], &["cli", "get", "key"]] {
        done(&run(&serving.address(1), words));
    }
    failed(&run(&site.address(1), &["status"]), 69, "is empty");
}

#[test]
fn clients_of_a_waiting_node_do_not_take_its_peers_refusal_for_their_own() {
    let secret = [("RAFT_CLUSTER_SECRET", "a secret that nobody else has")];
    clients_outlast_a_refusing_peer(&Site::new(), &secret, "does not accept this cluster.secret");
}

#[test]
#[ignore = "slow"]
fn clients_of_a_waiting_node_do_not_take_its_peers_certificate_error_for_their_own() {
    let site = Site { authority: Some(CertificateAuthority::default()), ..Site::new() };
    let stranger = CertificateAuthority::default();
    let (own, trusted) = (stranger.member("b"), stranger.file());
    let [own, trusted] = [&own, &trusted].map(|file| file.to_str().expect("text"));
    let settings =
        [("RAFT_TLS_CERTIFICATE", own), ("RAFT_TLS_KEY", own), ("RAFT_TLS_AUTHORITY", trusted)];
    clients_outlast_a_refusing_peer(&site, &settings, "TLS: ");
}

#[test]
#[ignore = "slow"]
fn later_and_emptied_nodes_join_and_a_removed_one_stays_out() {
    let mut site = Site { authority: Some(CertificateAuthority::default()), ..Site::new() };
    let ([a, mut b, c], id) = site.bootstrap();
    b.kill();
    site.empty(1);
    let mut b = site.start(1, &[]);
    logs(&mut b, "this node has everything, and votes");

    site.listed = 5;
    let later = [site.start(3, &[]), site.start(4, &[("RAFT_CLUSTER_ID", &id)])];
    site.await_voters(5);
    site.await_key(4);
    drop((a, b, c, later));
    let mut nodes = [4, 3, 2, 1, 0].map(|node| site.start(node, &[]));
    site.await_key(3);

    nodes[0].kill();
    site.awaits(0, &["member", "remove", "e", "--yes"], |_| true);
    logs(&mut site.start(4, &[]), "it was removed while it was offline");
    site.await_voters(4);
}

#[test]
#[ignore = "slow"]
fn nodes_whose_lists_or_secrets_differ_found_nothing() {
    let site = Site::new();
    let (mut a, _b) = (site.start(0, &[]), site.start(1, &[]));
    let mut c = site.start(2, &[("RAFT_CLUSTER_MEMBERS", &site.members(4))]);
    logs(&mut a, "node c lists the members a, b, c, d, but this node a, b, c");
    c.kill();
    let mut c = site.start(2, &[("RAFT_CLUSTER_SECRET", "the secret of another cluster")]);
    logs(&mut a, "does not accept this cluster.secret");
    logs(&mut c, "does not accept this cluster.secret");
    assert!((0..3).all(|node| !site.data(node).join("superblock").exists()));
}

#[test]
#[ignore = "slow"]
fn no_empty_cluster_is_bootstrapped_beside_data_or_with_a_pinned_id() {
    let site = Site::new();
    let (nodes, id) = site.bootstrap();
    drop(nodes);
    [0, 1].into_iter().for_each(|node| site.empty(node));
    let (mut a, _b) = (site.start(0, &[]), site.start(1, &[]));
    logs(&mut a, "waits: node c does not answer");
    let mut c = site.start(2, &[]);
    logs(&mut a, &format!("cluster {id} runs, but the others have no leader"));
    for command in ["status", "why-no-leader"] {
        let said = String::from_utf8(site.run(2, &[command]).stdout).expect("text");
        let says = format!("node a says: {}", is_empty(&site, 0));
        assert!(said.contains(&says) && said.contains("raft recover"), "{said}");
    }

    c.kill();
    site.empty(2);
    let mut c = site.start(2, &[("RAFT_CLUSTER_ID", &id)]);
    logs(&mut a, &format!("node c will not bootstrap a new cluster, since its cluster.id is {id}"));
    c.kill();
    fs::write(site.data(2).join("dump.rdb"), "REDIS").expect("a file");
    let _c = site.start(2, &[]);
    logs(
        &mut a,
        "node c will not bootstrap a new cluster, since its data directory holds \"dump.rdb\"",
    );
}

#[test]
#[ignore = "slow"]
fn a_foreign_or_unwritable_volume_is_refused() {
    let (site, other) = (Site::new(), Site::new());
    let ((_, foreign), ([_a, _b, mut c], id)) = (other.bootstrap(), site.bootstrap());
    c.kill();
    let with =
        |data: PathBuf| site.raft(2, &["serve"]).env("RAFT_DATA", data).output().expect("runs");
    let expected = format!("belongs to cluster {foreign}, but most members belong to cluster {id}");
    await_some("the others answer in time", || {
        let mut node = site.start(2, &[("RAFT_DATA", other.data(2).to_str().expect("text"))]);
        let line = node.log_where(|line| line.contains(" ready: ") || line.contains(&expected));
        line.contains(&expected).then(|| assert_eq!(node.exit_code(), Some(failure_code(65))))
    });
    failed(&with(other.data(1)), failure_code(65), "node b of cluster");
    failed(&with("/proc/raft".into()), failure_code(73), "/proc/raft");
}

#[test]
fn the_directory_of_an_application_is_refused() {
    let site = Site::new();
    fs::create_dir(site.data(0)).expect("a folder");
    fs::write(site.data(0).join("raft-application-bank"), "").expect("a file");
    failed(&site.run(0, &["serve"]), 65, "the application \"bank\"");
    assert_eq!(fs::read_dir(site.data(0)).expect("a folder").count(), 1);
}

#[test]
#[ignore = "slow"]
fn a_restored_node_is_joined_by_the_empty_ones() {
    let site = Site::new();
    let (nodes, _) = site.bootstrap();
    done(&site.run(1, &["backup", "monday.raft"]));
    drop(nodes);
    (0..3).for_each(|node| site.empty(node));
    let _empty = [1, 2].map(|node| site.start(node, &[]));
    done(&site.run(0, &["restore", "monday.raft", "new", "--members", &site.members(1)]));
    fs::rename(site.directory.path().join("new/a"), site.data(0)).expect("a folder");
    let _a = site.start(0, &[]);
    site.await_voters(3);
    site.await_key(2);
}

#[test]
#[ignore = "slow"]
fn hosts_that_have_restored_one_backup_do_not_serve_side_by_side() {
    let site = Site::new();
    let (nodes, _) = site.bootstrap();
    done(&site.run(1, &["backup", "monday.raft"]));
    drop(nodes);
    let mut restored = [0, 1].map(|node| {
        let (new, own) = (format!("new{node}"), format!("{}={}", NAMES[node], site.address(node)));
        site.empty(node);
        done(&site.run(node, &["restore", "monday.raft", &new, "--members", &own]));
        let directory = site.directory.path().join(new).join(NAMES[node]);
        fs::rename(directory, site.data(node)).expect("a folder");
        let mut process = site.start(node, &[]);
        logs(&mut process, ["until that host responds", "so it is not serving clients"][node]);
        process
    });
    logs(&mut restored[0], "so it is not serving clients");
    for node in 0..2 {
        assert!(!site.run(node, &["cli", "set", "lock", "mine", "nx"]).status.success());
    }
    restored[1].kill();
    site.empty(1);
    let _b = site.start(1, &[]);
    site.await_voters(2);
    site.await_key(1);
}

#[test]
#[ignore = "slow"]
fn the_password_changes_without_an_outage() {
    let site = Site::new();
    let (mut nodes, _) = site.bootstrap();
    done(&site.run(0, &["cli", "acl", "setuser", "default", ">new"]));
    let get = |password| site.run(0, &["cli", "-a", password, "get", "kept"]);
    assert_eq!([done(&get("hush")), done(&get("new"))], ["yes\n", "yes\n"]);
    for (node, process) in nodes.iter_mut().enumerate() {
        process.kill();
        *process = site.start(node, &[("RAFT_CLIENT_PASSWORD", "new")]);
        site.awaits(node, &["cli", "-a", "new", "get", "kept"], |value| value == "yes\n");
    }
    await_some("the former password ends", || (!get("hush").status.success()).then_some(()));
    failed(&get("hush"), 1, "WRONGPASS");
}

#[test]
#[ignore = "slow"]
fn subcommands_fall_back_on_the_certificates_and_the_secret_of_the_node() {
    let site = Site { authority: Some(CertificateAuthority::default()), ..Site::new() };
    let _nodes =
        [0, 1, 2].map(|node| site.start(node, &[("RAFT_TLS_CLIENT_CERTIFICATES", "true")]));
    let run = |line: &str, more: &[(&str, &str)]| {
        let mut command = site.raft(1, &Vec::from_iter(line.split(' ')));
        command.env_remove("RAFT_CLIENT_PASSWORD").env("RAFT_TLS_CLIENT_CERTIFICATES", "true");
        command.envs(more.iter().copied()).output().expect("it runs")
    };
    for line in ["cli set a 1", "verify", &format!("transfer {}", site.address(1)), "backup b.raft"]
    {
        await_some(line, || run(line, &[]).status.success().then_some(()));
    }
    assert!(done(&run(&format!("member remove {} --plan", site.address(0)), &[])).contains("b, c"));
    failed(&run("member remove 127.0.0.1 --plan", &[]), 1, "there is no member called");
    failed(&run("cli get a", &[("RAFT_PASSWORD", "wrong")]), 1, "WRONGPASS");
    failed(&run("status", &[("RAFT_CLUSTER_SECRET", "")]), 1, "NOAUTH");
    let lost = [("RAFT_CLUSTER_SECRET", ""), ("RAFT_CLUSTER_SECRET_FILE", "missing")];
    failed(&run("status", &lost), 1, "cluster.secret_file = \"missing\"");
    assert_eq!(done(&run("cli -a hush get a", &lost)), "1\n");
}

#[test]
fn a_standalone_node_grows_into_a_cluster_and_then_runs_alone_no_more() {
    let site = Site::new();
    let port = site.ports.address(0).port().to_string();
    let alone = |port: &str| {
        let mut command = raft();
        command.current_dir(&site.directory).args(["serve", "--standalone", "--port", port]);
        command
    };
    let mut first = Process::start(&mut alone(&site.ports.address(4).port().to_string()));
    site.awaits(0, &["cli", "--at", &site.address(4), "set", "kept", "yes"], |reply| {
        reply == "OK\n"
    });
    first.kill();
    first = Process::start(&mut alone(&port));
    site.await_key(0);
    first.kill();

    let data = ("RAFT_DATA", "raft-data/standalone");
    failed(
        &site.raft(0, &["serve"]).envs([data]).output().expect("it runs"),
        65,
        "write first= before",
    );
    let members = ("RAFT_CLUSTER_MEMBERS", &*site.members(3).replace("a=", "first="));
    let _others = [1, 2].map(|node| site.start(node, &[members]));
    first = site.start(0, &[members, data, ("RAFT_NAME", "first")]);
    site.await_voters(3);
    site.awaits(0, &["status"], |status| status.contains("survives 1 more"));
    first.kill();
    site.await_key(2);
    let mut refused = Process::start(&mut alone(&port));
    logs(&mut refused, "cannot run standalone");
    assert_eq!(refused.exit_code(), Some(65));
}

#[test]
fn a_standalone_node_refuses_joins_until_it_restarts_with_members() {
    let site = Site::new();
    let port = site.ports.address(0).port().to_string();
    let mut alone = site.raft(0, &["serve", "--standalone", "--port", &port]);
    let mut first = Process::start(alone.env_remove("RAFT_CLUSTER_MEMBERS"));
    site.awaits(0, &["cli", "set", "kept", "yes"], |reply| reply == "OK\n");

    let refusal = "runs alone; restart it with cluster.members instead of --standalone first";
    let mut others = [1, 2].map(|node| site.start(node, &[]));
    others.iter_mut().for_each(|node| logs(node, refusal));
    failed(&site.run(0, &["member", "add", &site.address(1), "--yes"]), 1, refusal);
    site.await_voters(1);

    first.kill();
    let _first = site.start(0, &[]);
    site.await_voters(3);
    site.await_key(2);
}

#[test]
fn a_standalone_node_and_its_subcommands_share_an_env_file() {
    let site = Site::new();
    let settings = format!(
        "RAFT_STANDALONE=yes\nRAFT_DATA=a\nRAFT_CLIENT_PASSWORD_FILE=p\nRAFT_CLIENT_LISTEN={}",
        site.address(0)
    );
    for (name, text) in [("raft.env", &*settings), ("p", "hush\n")] {
        fs::write(site.directory.path().join(name), text).expect("a file");
    }
    let command = |line: &str, variable: (&str, &str)| {
        let mut command = raft();
        command.current_dir(&site.directory).args(line.split(' ')).envs([variable]);
        command
    };
    let run = |line: &str, variable| command(line, variable).output().expect("it runs");
    let (config, nothing) = (("RAFT_CONFIG", "raft.env"), ("RAFT_CONFIG", ""));
    failed(&run("serve --port 6379", nothing), 2, "--standalone");
    failed(&site.run(0, &["serve", "--port", "6379"]), 2, "--port needs --standalone");
    logs(&mut Process::start(&mut command("serve --data .", config)), "raft: .: node first");

    let mut node = Process::start(&mut command("serve", config));
    logs(&mut node, " ready: ");
    await_some("a write", || run("cli set a 1", config).status.success().then_some(()));
    let get = format!("cli --at {} get a", site.address(0));
    assert_eq!(done(&run(&get, ("RAFT_PASSWORD_FILE", "p"))), "1\n");
    assert_eq!(run(&get, nothing).status.code(), Some(1));
}

#[test]
#[ignore = "slow"]
fn the_demonstration_takes_no_settings_of_a_node() {
    let output = Site::new().run(0, &["demo", "-e", "set kept yes"]);
    assert!(output.status.success(), "{output:?}");
}

also_embedded![
    a_majority_waits_for_the_last_member_and_says_so,
    later_and_emptied_nodes_join_and_a_removed_one_stays_out,
    nodes_whose_lists_or_secrets_differ_found_nothing,
    no_empty_cluster_is_bootstrapped_beside_data_or_with_a_pinned_id,
    a_foreign_or_unwritable_volume_is_refused,
];
