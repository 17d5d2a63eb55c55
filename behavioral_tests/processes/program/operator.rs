//! The manual's recipes for operators on one cluster with a password, users and TLS, while clients
//! count. Each recipe has tests of its own; this one is for where they meet.

mod counting;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use rustix::process::Signal;
use tempfile::TempDir;
use tls::testing::CertificateAuthority;

use self::counting::{Counting, KEYS, USER};
use crate::common::cluster::{CALM, await_some};
use crate::common::{Ports, Process, raft_at};

const THIS: &str = env!("CARGO_BIN_EXE_raft");
const PASSWORD: &str = "the password of the nodes";
const SECRET: &str = "3f9c1e7a5b2d48c6a0e4f7b1d9c3a5e8";
/// Number of addresses: for a cluster of five, and for the one that takes its place.
const ADDRESSES: u16 = 8;

type Recipe = fn(&mut Site);

const RECIPES: [(&str, Recipe); 7] = [
    ("add", Site::add),
    ("replace", Site::replace),
    ("move", Site::relocate),
    ("lost disk", Site::lose_disk),
    ("backup and restore", Site::restore),
    ("recover", Site::recover),
    ("renewal", Site::renew),
];

struct Node {
    name: String,
    address: String,
    process: Option<Process>,
}

/// The cluster, and what its operator keeps beside it.
struct Site {
    counting: Counting,
    nodes: Vec<Node>,
    /// The directory with the files and the data of the present cluster.
    directory: PathBuf,
    /// The authority that signs now, and the one before or after it.
    authorities: [CertificateAuthority; 2],
    random: StdRng,
    ports: Ports,
    root: TempDir,
}

#[test]
#[ignore = "needs the program of 0.5.0 in $RELEASED_RAFT; `.ci/run releases` names it. $SEED draws another order"]
fn every_recipe_works_after_any_other() {
    let released = std::env::var("RELEASED_RAFT").expect("$RELEASED_RAFT");
    let seed = std::env::var("SEED").map_or(1, |seed| seed.parse().expect("$SEED is a number"));
    let mut site = Site::bootstrap(&released, seed);
    let mut recipes = RECIPES;
    recipes.shuffle(&mut site.random);
    let first: [(&str, Recipe); 2] = [("upgrade", Site::upgrade), ("secret", Site::close)];
    for (name, recipe) in first.into_iter().chain(recipes) {
        println!("seed {seed}: {name}");
        recipe(&mut site);
        site.await_health();
        site.counting.await_progress();
        site.check_protection();
    }
    site.counting.stop();
    site.check_counts(site.counting.answered());
}

impl Site {
    /// Creates and starts a cluster with the released program.
    fn bootstrap(released: &str, seed: u64) -> Site {
        let (root, ports) = (tempfile::tempdir().unwrap(), Ports::claim(ADDRESSES).unwrap());
        let authorities = [CertificateAuthority::default(), CertificateAuthority::default()];
        let trusted = root.path().join("trusted.pem");
        trust(&trusted, &authorities);
        let addresses = (0..ADDRESSES).map(|number| ports.address(number)).collect();
        let mut settings = authorities[0].settings(authorities[0].member("1"));
        settings.authority = Some(trusted);
        let mut site = Site {
            counting: Counting::new(addresses, settings),
            nodes: Vec::new(),
            directory: root.path().join("founded"),
            authorities,
            random: StdRng::seed_from_u64(seed),
            ports,
            root,
        };
        let addresses = site.free_addresses(3);
        let mut init = raft_at(released);
        succeed(init.arg("init").arg(&site.directory).args(["--members", &addresses.join(",")]));
        for (address, name) in addresses.into_iter().zip(1..) {
            let node = site.admit(name.to_string(), address);
            site.edit(node, "\npassword = \"\"", &format!("\npassword = {PASSWORD:?}"));
            site.start(node, released, &[]);
        }
        let (user, password) = USER;
        let rules = ["on", &format!(">{password}"), "~shop:*", "+incr"];
        site.insist(&[&["cli", "acl", "setuser", user], &rules[..]].concat());
        site.counting.start();
        site.counting.await_progress();
        site
    }

    fn upgrade(&mut self) {
        self.restart_in_turn();
        self.insist(&["upgrade"]);
    }

    /// Turns the secret on, in three rounds.
    fn close(&mut self) {
        for node in 0..self.nodes.len() {
            self.edit(node, "\nsecret = \"\"", "\n");
            self.edit(node, "\nsecond_secret = \"\"", "\n");
        }
        let rounds = [
            String::new(),
            format!("second_secret = {SECRET:?}\n"),
            format!("secret = {SECRET:?}\nsecond_secret = \"none\"\n"),
            format!("secret = {SECRET:?}\n"),
        ];
        for [before, now] in rounds.map(|keys| format!("\n[cluster]\n{keys}")).array_windows() {
            (0..self.nodes.len()).for_each(|node| self.edit(node, before, now));
            self.restart_in_turn();
        }
    }

    fn add(&mut self) {
        let new = self.create();
        self.change(&["add", &self.nodes[new].address]);
    }

    fn replace(&mut self) {
        let (old, new) = (self.draw(), self.create());
        self.change(&["replace", &self.nodes[old].name, &self.nodes[new].address]);
        self.stop(old);
        fs::remove_dir_all(self.data(old)).unwrap();
        fs::remove_file(self.file(old)).unwrap();
        self.nodes.remove(old);
    }

    fn relocate(&mut self) {
        let (node, new) = (self.draw(), self.free_addresses(1).remove(0));
        self.stop(node);
        let old = std::mem::replace(&mut self.nodes[node].address, new.clone());
        for offset in [0, 10_000, 20_000] {
            let [old, new] = [&old, &new].map(|address| {
                let address = config::Address::read(address).unwrap();
                format!("\"{}\"", address.with_port(address.port() + offset))
            });
            self.edit(node, &old, &new);
        }
        self.start(node, THIS, &[]);
        self.change(&["move", &self.nodes[node].name, &new]);
    }

    /// The node's file is as old as the node, so all others that it lists may be gone.
    fn lose_disk(&mut self) {
        let node = self.draw();
        self.nodes[node].process = None;
        fs::remove_dir_all(self.data(node)).unwrap();
        let other = self.nodes[(node + 1) % self.nodes.len()].address.clone();
        self.start(node, THIS, &["--join", &other]);
        let process = self.nodes[node].process.as_mut().unwrap();
        process.log_where(|line| line.contains("has everything, and votes"));
    }

    fn restore(&mut self) {
        let (backup, answered) = (self.root.path().join("monday.raft"), self.counting.answered());
        self.insist(&["backup", text(&backup)]);
        (0..self.nodes.len()).for_each(|node| self.stop(node));
        let like = self.file(0);
        self.begin_anew("restored", &["restore", text(&backup), "--like", text(&like)], answered);
    }

    fn recover(&mut self) {
        let (left, answered) = (self.draw(), self.counting.answered());
        // After a read through it, the node has all that was answered before.
        self.insist(&["cli", "--at", &self.nodes[left].address, "dbsize"]);
        let lost = (0..self.nodes.len()).filter(|node| *node != left);
        lost.for_each(|node| self.nodes[node].process = None);
        self.stop(left);
        let data = self.data(left);
        self.begin_anew("recovered", &["recover", "--from", text(&data)], answered);
    }

    /// Changes the authority and all certificates, without a restart.
    fn renew(&mut self) {
        trust(&self.directory.join("authority.pem"), &self.authorities);
        self.authorities.reverse();
        (0..self.nodes.len()).for_each(|node| self.certify(node));
        for node in &self.nodes {
            let mut ping = self.tool(&["cli", "--at", &node.address, "ping"]);
            ping.env("RAFT_CACERT", self.authorities[0].file());
            await_some("the new certificate", || {
                ping.output().unwrap().status.success().then_some(())
            });
        }
        trust(&self.directory.join("authority.pem"), &self.authorities[..1]);
    }

    /// Creates and starts a cluster in place of the stopped one. It must have these counts.
    fn begin_anew(&mut self, directory: &str, words: &[&str], answered: [i64; KEYS.len()]) {
        self.counting.stop();
        let addresses = self.free_addresses(3);
        self.directory = self.root.path().join(directory);
        let told = succeed(
            self.tool(words).arg(&self.directory).args(["--members", &addresses.join(",")]),
        );
        assert!(told.to_lowercase().contains("tls"), "it says what it has left out: {told}");
        self.nodes.clear();
        for (address, name) in addresses.into_iter().zip(1..) {
            let node = self.admit(name.to_string(), address);
            self.start(node, THIS, &[]);
        }
        let counts = self.check_counts(answered);
        self.counting.go_on_from(counts);
    }

    /// Creates and starts a node that is to join.
    fn create(&mut self) -> usize {
        let address = self.free_addresses(1).remove(0);
        let words = ["init", text(&self.directory), "--join", &self.at(), "--member", &address];
        let told = succeed(&mut self.tool(&words));
        let name = told.strip_prefix("created node ").and_then(|rest| rest.split(' ').next());
        let node = self.admit(name.expect("a name").to_owned(), address);
        self.start(node, THIS, &[]);
        node
    }

    /// Takes a new node's file, and sets TLS up in it.
    fn admit(&mut self, name: String, address: String) -> usize {
        let (node, own) = (self.nodes.len(), format!("n{name}.pem"));
        self.nodes.push(Node { name, address, process: None });
        trust(&self.directory.join("authority.pem"), &self.authorities[..1]);
        self.certify(node);
        for port in ["clients", "peers"] {
            self.edit(node, &format!("\n{port} = \"off\""), &format!("\n{port} = \"required\""));
        }
        for (key, file) in [("certificate", &*own), ("key", &own), ("authority", "authority.pem")] {
            self.edit(node, &format!("\n{key} = \"\""), &format!("\n{key} = {file:?}"));
        }
        node
    }

    fn certify(&self, node: usize) {
        let issued = self.authorities[0].member(&self.nodes[node].name);
        fs::copy(issued, self.file(node).with_extension("pem")).unwrap();
    }

    fn file(&self, node: usize) -> PathBuf {
        self.directory.join(format!("n{}.toml", self.nodes[node].name))
    }

    fn data(&self, node: usize) -> PathBuf {
        self.file(node).with_extension("")
    }

    fn edit(&self, node: usize, old: &str, new: &str) {
        let text = fs::read_to_string(self.file(node)).unwrap();
        assert!(text.contains(old), "no {old} in {text}");
        fs::write(self.file(node), text.replace(old, new)).unwrap();
    }

    fn draw(&mut self) -> usize {
        self.random.random_range(0..self.nodes.len())
    }

    fn free_addresses(&self, count: usize) -> Vec<String> {
        let all = (0..ADDRESSES).map(|number| self.ports.address(number).to_string());
        let is_free = |address: &String| self.nodes.iter().all(|node| node.address != *address);
        all.filter(is_free).take(count).collect()
    }

    fn start(&mut self, node: usize, program: &str, more: &[&str]) {
        let mut serve = raft_at(program);
        serve.args(["serve", "--config", text(&self.file(node))]).args(more).envs(CALM);
        let process = self.nodes[node].process.insert(Process::start(&mut serve));
        process.log_where(|line| line.contains(" ready: "));
    }

    fn stop(&mut self, node: usize) {
        let mut process = self.nodes[node].process.take().expect("it runs");
        process.signal(Signal::TERM);
        assert_eq!(process.exit_code(), Some(0), "{:?}", process.whole_log());
    }

    fn restart_in_turn(&mut self) {
        for node in 0..self.nodes.len() {
            self.stop(node);
            self.start(node, THIS, &[]);
            self.insist(&["cli", "--at", &self.nodes[node].address, "set", "back", "1"]);
        }
    }

    fn at(&self) -> String {
        Vec::from_iter(self.nodes.iter().map(|node| &*node.address)).join(",")
    }

    /// Returns a subcommand as the operator runs it.
    fn tool(&self, words: &[&str]) -> Command {
        let mut tool = raft_at(THIS);
        tool.args(words).env("RAFT_AT", self.at()).env("RAFT_PASSWORD", PASSWORD);
        tool.env("RAFT_CACERT", self.root.path().join("trusted.pem"));
        tool
    }

    /// Runs a subcommand, again and again while it says that it may work later.
    fn insist(&self, words: &[&str]) -> String {
        await_some(&words.join(" "), || {
            let output = self.tool(words).output().unwrap();
            let told = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
            let is_later = output.status.code() == Some(69) || told.contains("TRYAGAIN");
            assert!(is_later || output.status.success(), "{words:?}: {told}");
            output.status.success().then_some(told)
        })
    }

    fn change(&self, words: &[&str]) {
        self.insist(&[&["member"], words, &["--yes"]].concat());
    }

    /// Waits until all nodes vote and keep up at their addresses, and none has a warning.
    fn await_health(&self) {
        let mut last = String::new();
        await_some("a healthy cluster", || {
            let status = self.insist(&["status", "-o", "json"]);
            let status: serde_json::Value = serde_json::from_str(&status).unwrap();
            let members = status["members"].as_array().unwrap();
            let is_well = |node: &Node| {
                let row = members.iter().find(|row| row["name"] == *node.name);
                row.is_some_and(|row| {
                    row["address"] == *node.address
                        && row["voter"] == true
                        && row["replicates"] == true
                })
            };
            let warnings = status["troubles"].as_array().unwrap();
            let kinds =
                Vec::from_iter(warnings.iter().map(|each| each["kind"].to_string())).join(" ");
            if std::mem::replace(&mut last, kinds) != last {
                println!("troubles: {}", status["troubles"]);
            }
            let are_well = members.len() == self.nodes.len() && self.nodes.iter().all(is_well);
            (are_well && warnings.is_empty()).then_some(())
        });
    }

    /// Checks that no node has lost its password, nor the user its limits.
    fn check_protection(&self) {
        for node in &self.nodes {
            let words = ["cli", "--at", &node.address, "get", KEYS[0]];
            for (user, password, refusal) in [("", "", "NOAUTH"), (USER.0, USER.1, "NOPERM")] {
                let mut get = self.tool(&words);
                get.env("RAFT_USER", user).env("RAFT_PASSWORD", password);
                let output = await_some("an answer", || {
                    Some(get.output().unwrap()).filter(|output| output.status.code() != Some(69))
                });
                let told = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
                assert!(told.contains(refusal), "node {}: {told}", node.name);
            }
        }
    }

    /// Checks that each node has the same counts: at least these, and no more than were sent.
    fn check_counts(&self, least: [i64; KEYS.len()]) -> [i64; KEYS.len()] {
        let sent = self.counting.sent();
        std::array::from_fn(|key| {
            let get = |node: &Node| self.insist(&["cli", "--at", &node.address, "get", KEYS[key]]);
            let counts =
                Vec::from_iter(self.nodes.iter().map(|node| get(node).trim().parse().unwrap()));
            let is_right =
                |count: &i64| *count == counts[0] && (least[key]..=sent[key]).contains(count);
            assert!(counts.iter().all(is_right), "{counts:?}, not {least:?} to {sent:?}");
            counts[0]
        })
    }
}

/// Prints the end of each node's log if the test has failed.
impl Drop for Site {
    fn drop(&mut self) {
        for node in self.nodes.iter_mut().filter(|_| std::thread::panicking()) {
            let log = node.process.as_mut().map(Process::log_so_far).unwrap_or_default();
            eprintln!("node {}:\n{}", node.name, log[log.len().saturating_sub(20)..].join("\n"));
        }
    }
}

/// Writes the certificates of these authorities into one file.
fn trust(file: &Path, authorities: &[CertificateAuthority]) {
    let each = authorities.iter().map(|authority| fs::read_to_string(authority.file()).unwrap());
    fs::write(file, each.collect::<String>()).unwrap();
}

fn succeed(command: &mut Command) -> String {
    let output = command.output().expect("it runs");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8([output.stdout, output.stderr].concat()).expect("text")
}

fn text(path: &Path) -> &str {
    path.to_str().expect("text")
}
