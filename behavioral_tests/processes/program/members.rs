//! `raft member` and `raft transfer` with real processes: nodes join, leave and take each other's
//! place while clients write, and nothing that was answered is lost. Bad input changes nothing.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Output};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};
use std::thread;

use client::{Client, Reply};
use rustix::process::Signal;
use serde_json::json;
use tempfile::TempDir;
use testbed::fake::FakeServer;

use crate::common::application::{
    adopt_directory, also_embedded, data_address, is_embedded, serve,
};
use crate::common::cluster::{CALM, Cluster, ask, await_some, builder, ok};
use crate::common::shape::{Additions, Shape, WITNESS, log_in_as_user};
use crate::common::{Ports, Process, TIMEOUT, init, raft, raft_as_operator};
use crate::program::output::{done, failed, run};

/// A cluster, and room for more nodes beside it.
pub struct Club {
    pub nodes: Vec<Option<Process>>,
    pub ports: Ports,
    directory: TempDir,
    /// The number of the witness, if the shape has one.
    pub witness: Option<usize>,
    additions: Option<Additions>,
}

impl Club {
    pub fn start() -> Club {
        Club::of(3)
    }

    pub fn of(initial_members: usize) -> Club {
        let (directory, ports) = (tempfile::tempdir().expect("a folder"), Ports::claim(6));
        let ports = ports.expect("free ports");
        init(directory.path(), &ports, initial_members as u16);
        let shape = Shape::current();
        let witness = Some(initial_members).filter(|last| shape == Shape::Witness && *last >= 3);
        let nodes = (0..6).map(|_| None).collect();
        let mut club = Club { nodes, ports, directory, witness, additions: None };
        (1..=initial_members).for_each(|number| club.serve_new(number));
        if shape != Shape::Witness || witness.is_some() {
            let voters = (1..=initial_members).map(|it| (it.to_string(), club.address(it)));
            club.additions = Some(shape.complete(&Vec::from_iter(voters), &Vec::new()));
        }
        club.leader();
        club
    }

    fn serve_new(&mut self, number: usize) {
        adopt_directory(&self.file(number).with_extension(""));
        self.serve(number);
    }

    pub fn serve_command(&self, number: usize) -> Command {
        let mut serve = serve();
        serve.arg("--config").arg(self.file(number)).envs(CALM);
        serve.envs(Shape::current().node_variables(&number.to_string()));
        serve.envs((self.witness == Some(number)).then_some(WITNESS));
        serve
    }

    /// Starts a node, and waits until it listens.
    pub fn serve(&mut self, number: usize) {
        let mut node = Process::start(&mut self.serve_command(number));
        node.log_where(|line| line.contains(" ready: "));
        self.nodes[number - 1] = Some(node);
    }

    pub fn file(&self, number: usize) -> PathBuf {
        self.directory.path().join(format!("n{number}.toml"))
    }

    pub fn address(&self, number: usize) -> String {
        self.ports.address(number as u16 - 1).to_string()
    }

    pub fn all(&self) -> String {
        (1..=6).map(|number| self.address(number)).collect::<Vec<_>>().join(",")
    }

    /// Creates and starts the next node.
    pub fn create(&mut self, number: usize) {
        if is_embedded() {
            let members =
                Vec::from_iter((1..=number).map(|it| format!("{it}={}", self.address(it))));
            let node = format!("node = {{ name = '{number}', data = 'n{number}' }}");
            let file = format!("{node}\ncluster.members = {members:?}\npeer.transport = 'zeromq'");
            fs::write(self.file(number), file).expect("a file");
            return self.serve(number);
        }
        let (directory, address) =
            (self.directory.path().to_str().expect("text"), self.address(number));
        let told = done(&self.init(&[directory, "--join", &self.all(), "--member", &address]));
        assert!(told.starts_with(&format!("created node {number} of cluster ")), "{told}");
        self.serve_new(number);
    }

    /// Runs `raft init` as on the host of a new node.
    pub fn init(&self, arguments: &[&str]) -> Output {
        let mut init = raft();
        init.arg("init").args(arguments).envs(Shape::current().node_variables("new"));
        init.output().expect("it runs")
    }

    /// Changes the members, and returns what the command says.
    pub fn change(&self, words: &[&str]) -> String {
        let all = self.all();
        let order = [&["member"], words, &["--yes", "--at", &all]].concat();
        await_some("the change", || {
            let output = raft_as_operator().args(&order).output().expect("it runs");
            let error = String::from_utf8_lossy(&output.stderr);
            let later = error.contains("TRYAGAIN") || error.contains("no leader");
            (!later).then(|| done(&output))
        })
    }

    /// Connects to a node. The clients of a witness go to a running data node.
    pub fn client(&self, number: usize) -> Client {
        let connect = |node| Client::connect(&data_address(&self.address(node)), TIMEOUT);
        let client = match self.witness == Some(number) {
            true => (1..=6).filter(|node| *node != number).find_map(|node| connect(node).ok()),
            false => connect(number).ok(),
        };
        log_in_as_user(client.expect("it listens"))
    }

    /// Returns the leader of the three initial nodes, a follower that holds the data, and the third.
    pub fn roles(&self) -> [usize; 3] {
        let leader = self.leader();
        let others = Vec::from_iter((1..=3).filter(|number| *number != leader));
        [leader, others[0], others[1]]
    }

    /// The number of the leader.
    pub fn leader(&self) -> usize {
        await_some("a leader", || {
            (1..=6).filter(|number| Some(*number) != self.witness).find(|number| { let role = self.nodes[number - 1].as_ref().map(|_| ask(&mut self.client(*number), &["ROLE"]));
                matches!(role, Some(Reply::Array(words)) if words[0] == Reply::Bulk(b"master".into()))
            })
        })
    }
}

/// Ends the counting, also if the test fails.
struct Ending<'a>(&'a AtomicBool);

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        self.0.store(false, SeqCst);
    }
}

/// Counts as long as it may. Returns how many counts were answered, and how many may have counted.
fn count(addresses: &str, key: &str, goes_on: &AtomicBool) -> (i64, i64) {
    let mut cluster = client::cluster::Cluster::new(Some(addresses)).expect("addresses");
    let (mut counted, mut uncertain) = (0, 0);
    while goes_on.load(SeqCst) {
        match cluster.call(&["INCR", key]) {
            Ok(Reply::Integer(_)) => counted += 1,
            Ok(Reply::Error(error)) if !error.starts_with("UNCERTAIN") => {}
            Ok(_) | Err(client::cluster::ClusterError::Unknown(..)) => uncertain += 1,
            Err(client::cluster::ClusterError::Unreachable(_)) => {}
        }
    }
    (counted, uncertain)
}

#[test]
fn every_node_is_replaced_while_clients_count() {
    let mut club = Club::start();
    let goes_on = AtomicBool::new(true);
    let all = Vec::from_iter(club.all().split(',').map(data_address)).join(",");
    let counts = thread::scope(|scope| {
        let counters = ["a", "b", "c"].map(|key| scope.spawn(|| count(&all, key, &goes_on)));
        let ending = Ending(&goes_on);
        club.create(4);
        assert!(club.change(&["add", &club.address(4)]).contains(": 1, 2, 3, 4 vote"));
        club.create(5);
        club.change(&["add", &club.address(5)]);
        club.nodes[1] = None; // killed
        club.create(6);
        assert!(club.change(&["replace", "2", &club.address(6)]).contains(": 1, 3, 4, 5, 6 vote"));
        let leader = club.leader();
        let first = if leader == 1 { "1" } else { "3" };
        let second = if leader == 1 { "3" } else { "1" };
        club.change(&["remove", first]);
        assert!(club.change(&["remove", second]).contains(": 4, 5, 6 vote"));
        club.nodes[0] = None;
        club.nodes[2] = None;
        drop(ending);
        counters.map(|counter| counter.join().expect("it counts"))
    });
    for (key, (counted, uncertain)) in ["a", "b", "c"].into_iter().zip(counts) {
        let value = match ask(&mut club.client(5), &["GET", key]) {
            Reply::Bulk(value) => String::from_utf8(value).expect("text").parse::<i64>(),
            other => panic!("{other:?}"),
        };
        let value = value.expect("a number");
        assert!(
            counted > 0 && (counted..=counted + uncertain).contains(&value),
            "{counted} {value}"
        );
    }
}

#[test]
#[ignore = "slow"]
fn a_leader_that_stops_transfers_leadership() {
    let mut club = Club::start();
    let leader = club.leader();
    assert_eq!(ask(&mut club.client(leader), &["SET", "a", "1"]), ok());
    let node = club.nodes[leader - 1].as_mut().expect("it runs");
    node.signal(Signal::TERM);
    let said = node.log_where(|line| line.contains("transferring leadership to node "));
    assert_eq!(node.exit_code(), Some(0));
    let next = said.rsplit(' ').next().and_then(|name| name.parse::<usize>().ok()).expect("a name");
    let next = club.nodes[next - 1].as_mut().expect("it runs");
    next.log_where(|line| line.contains("following node ")); // after the first election
    let stood = next.log_where(|line| line.contains("candidate in term "));
    assert!(stood.contains(" candidate in term ") && stood.ends_with("was follower"), "{stood}");
}

#[test]
fn another_node_leads_when_told_to() {
    let club = Club::start();
    let ([leader, other, _], all) = (club.roles(), club.all());
    let said = done(&run(&["transfer", &other.to_string(), "--at", &all]));
    assert_eq!(said, format!("node {other} leads, replacing node {leader}\n"));
    let again = done(&run(&["transfer", &other.to_string(), "--at", &all]));
    assert_eq!(again, format!("node {other} is already the leader\n"));
    failed(&run(&["transfer", "9", "--at", &all]), 1, "no member called 9");
}

#[test]
#[ignore = "slow"]
fn bad_input_changes_no_member() {
    let mut club = Club::start();
    let (all, at) = (club.all(), club.address(1));
    let members = || done(&run(&["member", "list", "--at", &all]));
    let list = |text: &str| {
        text.lines().map(|line| line.split("  ").next().unwrap().to_owned()).collect::<Vec<_>>()
    };
    let before = list(&members());
    let member = |words: &[&str]| run(&[&["member"], words, &["--yes", "--at", &all]].concat());
    let directory = club.directory.path().join("new");
    let new = directory.to_str().expect("text");

    failed(
        &run(&["init", new, "--join", &club.address(6), "--member", &club.address(4)]),
        69,
        "no node answers",
    );
    failed(&run(&["init", new, "--join", &at]), 2, "--member");
    let (code, why) = if is_embedded() { (1, "runs the application") } else { (2, &*at) };
    failed(&club.init(&[new, "--join", &at, "--member", &at]), code, why);
    assert!(!directory.exists(), "nothing was created");
    failed(&member(&["add", &club.address(6)]), 69, "no node answers");
    failed(&member(&["add", &club.address(2)]), 1, "is a member already");
    failed(&member(&["replace", "3", &club.address(2)]), 1, "nothing would replace node 3");
    failed(&member(&["remove", "7"]), 1, "no member called 7");
    failed(&member(&["remove", "1", "2", "3"]), 1, "needs a voter");
    failed(&run(&["member", "remove", "1", "2", "3", "--plan", "--at", &all]), 1, "needs a voter");
    failed(&member(&["promote", "2"]), 1, "votes already");
    failed(&run(&["member", "remove", "1", "--at", &all]), 2, "--yes");
    done(&run(&["member", "remove", "1", "--plan", "--at", &all]));

    // A node of another cluster.
    let other = Club::start();
    failed(&member(&["add", &other.address(1)]), 1, "belongs to cluster");

    // A majority must be left that answers.
    let [_, silent, third] = club.roles();
    club.nodes[silent - 1] = None;
    let third = third.to_string();
    await_some("a refusal", || {
        let output = member(&["remove", &third]);
        let error = String::from_utf8_lossy(&output.stderr).into_owned();
        error.contains("most of the new voters").then_some(())
    });
    assert_eq!(list(&members()), before);
    let joined = fs::read_dir(club.directory.path()).expect("a folder").count();
    assert_eq!(joined, 6, "three files and three folders");
}

/// Stops a follower, and begins to remove the other. Returns the command once it was refused, and
/// the stopped node.
fn refused_removal(club: &mut Club) -> (Process, usize) {
    let [_, stopped, removed] = club.roles();
    let (removed, all) = (removed.to_string(), club.all());
    let remove = |flag| ["member", "remove", &removed, flag, "--at", &all];
    let await_plan = |text: &str| {
        let plan = || String::from_utf8(run(&remove("--plan")).stdout).expect("text");
        await_some(text, || plan().contains(text).then_some(()));
    };
    await_plan("survives 1 failure");
    club.nodes[stopped - 1] = None;
    await_plan(&format!("node {stopped} is silent"));
    let mut command = Process::start(raft().args(remove("--yes")));
    command.line_where(|line| line.starts_with("retrying for up to 10 s: TRYAGAIN"));
    (command, stopped)
}

#[test]
fn a_change_waits_for_a_voter_that_returns_and_follows_a_new_leader() {
    let mut club = Club::start();
    let leader = club.leader();
    let (mut removal, stopped) = refused_removal(&mut club);
    done(&run(&["transfer", "--at", &club.all()]));
    club.serve(stopped);
    let mut voters = [stopped, leader];
    voters.sort();
    let said = removal.line_where(|line| line.starts_with("done after"));
    assert!(said.ends_with(&format!(": {}, {} vote", voters[0], voters[1])), "{said}");
    assert_eq!(removal.exit_code(), Some(0));
}

#[test]
fn a_waiting_change_ends_when_another_changes_the_members() {
    let mut club = Club::start();
    let (mut removal, stopped) = refused_removal(&mut club);
    club.change(&["remove", &stopped.to_string()]);
    removal.log_where(|line| line.contains("the members have changed meanwhile"));
    assert_eq!(removal.exit_code(), Some(69));
    let list = done(&run(&["member", "list", "--at", &club.all()]));
    assert_eq!(list.matches("votes").count(), 2, "{list}");
}

#[test]
#[ignore = "slow"]
fn adding_a_node_beside_a_witness_and_a_dead_data_node_says_why_it_does_not_vote() {
    let mut cluster = Cluster::create(&builder(3, &[]).witness(true).spare_nodes(1));
    cluster.start_all();
    cluster.caught_up();
    cluster.kill(2);
    cluster.leader();
    let new = cluster.join().expect("a new node");
    let (new, at) = (cluster.address(new), cluster.address(1));
    let mut addition =
        Process::start(raft_as_operator().args(["member", "add", &new, "--yes", "--at", &at]));
    addition.log_where(|line| line.contains("cannot vote yet") && line.contains("or behind: 2."));
    assert_eq!(addition.exit_code(), Some(69));
    assert!(done(&run(&["member", "list", "--at", &at])).contains("node 4 cannot vote yet"));
    let replace = ["member", "replace", "2", &new, "--yes", "--at", &at];
    let replaced = done(&raft_as_operator().args(replace).output().expect("it runs"));
    assert!(replaced.ends_with(": 1, 3, 4 vote\n"), "{replaced}");
}

#[test]
fn a_command_that_reaches_a_deposed_leader_may_be_repeated() {
    let address = Arc::new(OnceLock::<String>::new());
    let own = Arc::clone(&address);
    let deposed = FakeServer::start(move |words| {
        let row = json!({"name": "1", "id": "0", "address": own.wait(), "voter": true});
        let status = json!({
            "cluster": "ours", "node": "1", "role": "leader", "leader_address": own.wait(),
            "term": 1, "refused_frames": 0, "members": [row], "lifecycle": super::versions::lifecycle(),
            "settings": {},
        });
        let reply = match &*words[0] {
            "RAFT.STATUS" => format!("${}\r\n{status}\r\n", status.to_string().len()),
            _ => "-ERR ask the leader, node 2\r\n".to_owned(),
        };
        Some(reply.into_bytes())
    });
    address.set(deposed.address.clone()).expect("set once");
    failed(&run(&["transfer", "--at", &deposed.address]), 69, "ask the leader");
}

#[test]
fn leases_are_set_for_the_whole_cluster_and_outlive_the_leader() {
    let club = Club::start();
    let at = club.all();
    let told = done(&run(&["set", "lease", "25ms", "--at", &at]));
    assert_eq!(
        told,
        "for 25 ms after a majority has confirmed its leadership, the leader serves reads locally\n"
    );
    assert!(done(&run(&["status", "--at", &at])).contains("; read lease 25 ms"));
    done(&run(&["transfer", "--at", &at]));
    assert!(done(&run(&["status", "--at", &at])).contains("; read lease 25 ms"));
    let mut client = club.client(1);
    for count in 1..=100 {
        assert_eq!(ask(&mut client, &["INCR", "hits"]), Reply::Integer(count));
        assert_eq!(ask(&mut client, &["GET", "hits"]), Reply::Bulk(count.to_string().into()));
    }
    failed(&run(&["set", "lease", "101ms", "--at", &at]), 1, "expected 0 to 100 milliseconds");
    failed(
        &run(&["set", "lease", "500us", "--at", &at]),
        2,
        "expected a whole number of milliseconds",
    );
    failed(&run(&["set", "rent", "1ms", "--at", &at]), 2, "'rent' isn't a valid value");
    done(&run(&["set", "lease", "0", "--at", &at]));
    assert!(!done(&run(&["status", "--at", &at])).contains("read lease"));
}

also_embedded![
    every_node_is_replaced_while_clients_count,
    a_leader_that_stops_transfers_leadership,
    another_node_leads_when_told_to,
    bad_input_changes_no_member,
    leases_are_set_for_the_whole_cluster_and_outlive_the_leader,
];
