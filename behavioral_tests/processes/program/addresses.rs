//! Where the files and the log disagree about the members or their addresses, and where nodes do not
//! reach each other.

use std::fs;

use client::{Client, Reply};

use crate::common::cluster::{Cluster, ask, await_some, bulk, ok};
use crate::common::shape::Shape;
use crate::common::{Ports, Process, TIMEOUT};
use crate::program::members::Club;
use crate::program::output::{done, failed, run};

impl Club {
    fn edit(&self, number: usize, edit: impl Fn(&str) -> String) {
        let text = fs::read_to_string(self.file(number)).expect("a file");
        fs::write(self.file(number), edit(&text)).expect("it is written");
    }

    /// Makes the file of a node list these members.
    fn list(&self, number: usize, members: &[usize]) {
        let table = |member: &usize| {
            let (client, peer) = (self.address(*member), self.peer(*member));
            format!(
                "[[cluster.members]]\nname = '{member}'\nclient = '{client}'\npeer = '{peer}'\n"
            )
        };
        self.edit(number, |text| {
            let begin = text.find("[[cluster.members]]").expect("members");
            let last = text.rfind("[[cluster.members]]").expect("members");
            let end = last + text[last..].find("\n\n").expect("a section after them");
            let tables: String = members.iter().map(table).collect();
            format!("{}{tables}{}", &text[..begin], &text[end..])
        });
    }

    fn peer(&self, number: usize) -> String {
        format!("127.0.0.1:{}", self.ports.address(number as u16 - 1).port() + 10_000)
    }

    /// Gives a node in its own file the addresses that are kept for another number.
    fn relocate(&self, number: usize, to: usize) {
        self.edit(number, |text| {
            text.replace(&self.address(number), &self.address(to))
                .replace(&self.peer(number), &self.peer(to))
        });
    }

    fn restart(&mut self, number: usize) {
        self.nodes[number - 1] = None;
        self.serve(number);
    }

    fn member(&self, words: &[&str]) -> std::process::Output {
        run(&[&["member"], words, &["--yes", "--at", &self.all()]].concat())
    }

    /// Waits until `raft status` says so.
    fn await_status(&self, at: &str, holds: impl Fn(&str) -> bool) {
        await_some("the status", || {
            holds(&String::from_utf8_lossy(&run(&["status", "--at", at]).stdout)).then_some(())
        });
    }
}

fn connect(address: &str) -> Client {
    Client::connect(address, TIMEOUT).expect("it listens")
}

fn reads_locally(client: &mut Client) -> Reply {
    assert_eq!(ask(client, &["READONLY"]), ok());
    client.call(&["GET", "a"]).expect("an answer")
}

fn is_sent_away(reply: &Reply) -> bool {
    matches!(reply, Reply::Error(error) if error.contains("no member of the cluster"))
}

#[test]
#[ignore = "slow"]
fn a_file_may_list_the_present_members_or_the_first_ones() {
    let mut club = Club::start();
    club.nodes[1] = None; // misses all changes
    club.leader();
    club.create(4);
    club.change(&["add", &club.address(4)]);
    club.change(&["remove", "3"]);
    club.nodes[2] = None;
    done(&run(&["transfer", "4", "--at", &club.all()]));
    club.list(2, &[1, 2, 4]);
    club.serve(2);
    assert_eq!(ask(&mut club.client(2), &["SET", "a", "1"]), ok());

    // With nobody to ask, the directory tells that the members were changed.
    club.nodes.fill_with(|| None);
    club.list(1, &[4, 2, 1]);
    club.list(2, &[1, 2, 3]);
    club.list(4, &[1, 2, 4]);
    for number in [1, 2, 4] {
        club.serve(number);
    }
    for number in [1, 2, 4] {
        assert_eq!(ask(&mut club.client(number), &["GET", "a"]), bulk("1"));
    }
}

/// Stops the only node that knows both others, and starts the one that has missed a change.
fn serves_with_the_stale_node(mut club: Club, informed: usize, stale: usize) {
    club.nodes[informed - 1] = None;
    club.serve(stale);
    let writes = || ask(&mut club.client(stale), &["SET", "a", "1"]) == ok();
    await_some("a write", || writes().then_some(()));
}

/// Returns a cluster in which node 4 has replaced node 1 while node 3 was down.
fn renewed_without_node_3() -> Club {
    let mut club = Club::start();
    club.nodes[2] = None;
    club.leader();
    club.create(4);
    club.change(&["add", &club.address(4)]);
    club.change(&["remove", "1"]);
    club.nodes[0] = None;
    club
}

#[test]
#[ignore = "slow"]
fn a_node_that_has_missed_a_join_forms_a_majority_with_the_new_member() {
    serves_with_the_stale_node(renewed_without_node_3(), 2, 3);
}

#[test]
#[ignore = "slow"]
fn a_node_that_has_missed_a_move_forms_a_majority_with_the_moved_member() {
    let mut club = Club::start();
    assert_eq!(ask(&mut club.client(3), &["SET", "a", "0"]), ok());
    club.nodes[2] = None;
    club.relocate(2, 5);
    club.edit(1, |text| text.replace(&club.peer(2), &club.peer(5)));
    [1, 2].into_iter().for_each(|number| club.restart(number));
    await_some("the move", || {
        club.member(&["move", "2", &club.address(5)]).status.success().then_some(())
    });
    serves_with_the_stale_node(club, 1, 3);
}

#[test]
fn a_move_can_be_ordered_on_the_moved_host() {
    let mut club = Club::start();
    let [_, moved, _] = club.roles();
    club.relocate(moved, 5);
    club.restart(moved);
    let words = ["member", "move", &moved.to_string(), &club.address(5), "--yes"];
    done(&club.on_host(moved, &words).output().expect("it runs"));
}

#[test]
#[ignore = "slow"]
fn a_node_that_has_moved_forms_a_majority_before_anybody_knows_of_that() {
    let mut club = Club::start();
    assert_eq!(ask(&mut club.client(3), &["SET", "a", "0"]), ok());
    club.nodes[2] = None;
    club.relocate(2, 5);
    club.restart(2);
    serves_with_the_stale_node(club, 1, 3);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs 127.0.0.2")]
#[cfg_attr(target_os = "linux", ignore = "slow")]
fn a_node_that_has_missed_a_join_finds_the_new_member_after_all_hosts_have_moved() {
    let mut club = renewed_without_node_3();
    club.nodes.fill_with(|| None);
    // Node 3 takes the list only from a member that has seen the change.
    for number in [4, 3] {
        club.list(number, &[2, 3, 4]);
        club.edit(number, |text| text.replace("127.0.0.1:", "127.0.0.2:"));
        club.serve(number);
    }
    let at = club.address(4).replace("127.0.0.1:", "127.0.0.2:");
    await_some("a write", || (ask(&mut connect(&at), &["SET", "a", "1"]) == ok()).then_some(()));
}

#[test]
#[ignore = "slow"]
fn an_initial_member_without_its_directory_finds_those_that_joined_it() {
    let mut club = Club::of(1);
    for number in [2, 3] {
        club.create(number);
        club.change(&["add", &club.address(number)]);
    }
    assert_eq!(ask(&mut club.client(1), &["SET", "a", "1"]), ok());
    club.nodes[0] = None;
    fs::remove_dir_all(club.file(1).with_extension("")).expect("a folder");
    failed(&club.serve_command(1).output().expect("it runs"), 65, "--join");
    let mut serve = club.serve_command(1);
    serve.args(["--join", &club.address(2)]);
    Process::start(&mut serve).log_where(|line| line.contains("has everything, and votes"));
    club.serve(1);
    assert_eq!(ask(&mut club.client(1), &["GET", "a"]), bulk("1"));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs 127.0.0.2")]
#[cfg_attr(target_os = "linux", ignore = "slow")]
fn all_hosts_get_new_addresses_by_their_files() {
    let mut club = Club::start();
    club.create(4);
    club.change(&["add", &club.address(4)]);
    club.change(&["remove", "4"]);
    for number in 1..=3 {
        assert_eq!(ask(&mut club.client(number), &["SET", "a", "1"]), ok());
    }
    club.nodes.fill_with(|| None);
    let new = |text: &str| text.replace("127.0.0.1:", "127.0.0.2:");
    for number in 1..=3 {
        club.edit(number, new);
        club.serve(number);
    }
    let (at, peer) = (new(&club.address(1)), new(&club.peer(1)));
    assert_eq!(ask(&mut connect(&at), &["GET", "a"]), bulk("1"));
    let advice = format!("raft member move 1 {at} --peer {peer}");
    club.await_status(&at, |told| {
        let mut rows = told.lines().skip(1).take(3);
        rows.all(|row| row.contains("127.0.0.2:"))
            && told.contains(&advice)
            && told.contains("survives 1")
    });

    done(&run(&["member", "move", "1", &at, "--peer", &peer, "--yes", "--at", &at]));
    club.await_status(&at, |told| {
        // Standbys keep their addresses.
        !told.contains(" says: ")
            && told.matches("127.0.0.1:").count() == Shape::current().standbys()
    });
}

#[test]
#[ignore = "slow"]
fn a_node_that_nobody_reaches_does_not_count_until_it_is_moved() {
    let mut club = Club::start();
    let [leader, moved, third] = club.roles();
    let (name, new, at) = (moved.to_string(), club.address(5), club.address(leader));
    failed(&club.member(&["move", &name, &new]), 69, "First start node");
    failed(
        &run(&["member", "move", &name, &club.address(third), "--plan", "--at", &at]),
        1,
        "has the address",
    );
    failed(&club.member(&["move", "9", &new]), 1, "no member called 9");
    failed(&club.member(&["move", &name, "0.0.0.0:7001"]), 2, "other hosts can reach");
    let other = Club::of(1);
    failed(&club.member(&["move", &name, &other.address(1)]), 1, "is node 1 of cluster");

    assert_eq!(ask(&mut club.client(moved), &["SET", "a", "1"]), ok());
    club.relocate(moved, 5);
    club.restart(moved);
    let unreached = format!("node {leader} says: node {moved} has been unreachable");
    club.await_status(&at, |told| {
        assert!(!told.contains("disk is hung"), "{told}");
        told.contains(&unreached) && told.contains("; survives 0 more failures")
    });
    let wrong = club.peer(6);
    failed(
        &club.member(&["move", &name, &new, "--peer", &wrong]),
        69,
        "nothing is listening on the peer address",
    );
    let told = club.change(&["move", &name, &new]);
    assert!(told.contains(&format!("from {} to {new}", club.address(moved))), "{told}");
    club.await_status(&at, |told| told.contains("; survives 1 more failure"));

    // The files of the others still have the old addresses, and the log wins.
    assert_eq!(ask(&mut club.client(third), &["SET", "a", "2"]), ok());
    club.restart(third);
    club.nodes[leader - 1] = None;
    assert_eq!(ask(&mut connect(&new), &["GET", "a"]), bulk("2"));
}

#[test]
#[ignore = "slow"]
fn a_removed_node_serves_nothing_even_if_it_was_away() {
    let club = Club::start();
    for number in 1..=3 {
        assert_eq!(ask(&mut club.client(number), &["SET", "a", "old"]), ok());
    }
    club.change(&["remove", "3"]);
    await_some("a refusal", || is_sent_away(&reads_locally(&mut club.client(3))).then_some(()));
    await_some("the cause", || {
        let told = club.member(&["add", &club.address(3)]).stderr;
        String::from_utf8_lossy(&told).contains("a node that was removed").then_some(())
    });
    let directory = club.file(3).parent().expect("a folder").display().to_string();
    let join = [&*directory, "--join", &club.address(1), "--member", &club.address(4)];
    failed(&club.init(&join), 73, "if it was removed, delete");

    let mut club = Club::start();
    assert_eq!(ask(&mut club.client(3), &["SET", "a", "old"]), ok());
    club.nodes[2] = None;
    club.leader();
    club.change(&["remove", "3"]);
    // For ten election timeouts, the leader that has removed it would still send it that entry.
    done(&run(&["transfer", "--at", &club.all()]));
    club.serve(3);
    club.await_status(&club.address(3), |told| told.contains("removed while it was offline"));
    assert!(is_sent_away(&reads_locally(&mut club.client(3))));

    assert_eq!(ask(&mut club.client(1), &["SET", "a", "new"]), ok());
    club.change(&["add", &club.address(3)]);
    await_some("the new value", || {
        (ask(&mut club.client(3), &["GET", "a"]) == bulk("new")).then_some(())
    });
}

#[test]
#[ignore = "slow"]
fn blocked_ports_for_nodes_are_why_there_is_no_leader() {
    let (mut cluster, elsewhere) =
        (Cluster::bootstrap(3, &[]), Ports::claim(3).expect("free ports"));
    for node in cluster.all() {
        cluster.set(node, "RAFT_PEER_LISTEN", elsewhere.address(node as u16 - 1).to_string());
    }
    cluster.start_all();
    cluster.log_where(1, |line| line.contains(" WARN ") && line.contains("peer.listen is "));
    let unreached = format!("node 2: nothing listens at {}", cluster.peer_address(2));
    await_some("the cause", || {
        let said = done(&run(&["why-no-leader", "--at", &cluster.address(1)]));
        let is_told = said.contains("clients can reach nodes 1, 2 and 3, but some nodes cannot");
        (is_told && said.contains(&unreached)).then_some(())
    });
}

#[test]
#[ignore = "slow"]
fn a_single_node_says_what_to_do_instead() {
    let mut club = Club::of(1);
    failed(&run(&["transfer", "--at", &club.address(1)]), 1, "only this node votes");
    for (command, instead) in
        [("SAVE", "raft backup"), ("shutdown", "SIGTERM"), ("ReplicaOf", "raft member add")]
    {
        let Reply::Error(error) = ask(&mut club.client(1), &[command]) else { panic!("accepted") };
        assert!(error.starts_with("ERR unknown command '") && error.contains(instead), "{error}");
    }

    // Only the port for clients changes, so no connection between nodes tells of it.
    done(&run(&["set", "lease", "0", "--at", &club.address(1)]));
    let (old, new) = (club.address(1), club.address(2));
    club.edit(1, |text| text.replace(&old, &new));
    club.restart(1);
    club.await_status(&new, |told| told.contains(&format!("raft member move 1 {new}")));
    club.change(&["move", "1", &new, "--peer", &club.peer(1)]);
    club.await_status(&new, |told| !told.contains(" says: ") && !told.contains(&old));
}
