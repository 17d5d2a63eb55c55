//! Every node serves every client: followers forward requests to the leader, once and in order.
//! Without a majority nothing is acknowledged.

use std::io::{Read, Write};

use std::time::{Duration, Instant};

use client::{Client, Reply};

use crate::common::cluster::{Cluster, await_some, bulk, is_refused, is_uncertain, ok};
use crate::common::socket::Socket;

/// Starts a cluster whose timeouts are so long that no reply is uncertain on a slow machine.
fn unhurried() -> Cluster {
    let settings = [("RAFT_ELECTION", "2s"), ("RAFT_CLIENT_TIMEOUT", "20s")];
    let cluster = Cluster::start_new(3, &settings);
    cluster.caught_up();
    cluster
}

#[test]
#[ignore = "slow"]
fn what_was_written_through_any_node_is_read_through_every_node() {
    let cluster = unhurried();
    let mut clients: Vec<Client> = cluster.all().iter().map(|at| cluster.client(*at)).collect();
    for value in 0..30 {
        let text = value.to_string();
        let words = ["SET", "key", &text];
        assert_eq!(clients[value % 3].call(&words).expect("an answer"), ok());
        for client in &mut clients {
            assert_eq!(client.call(&["GET", "key"]).expect("an answer"), bulk(&text));
        }
    }
}

/// Sends all commands in one write, and then reads `replies` bytes of replies.
fn pipeline(address: &str, commands: &[u8], replies: usize) -> Vec<u8> {
    let (mut stream, mut got) = (Socket::connect(address), vec![0; replies]);
    stream.write_all(commands).expect("it reads");
    stream.read_exact(&mut got).expect("all replies");
    got
}

#[test]
fn pipelined_commands_are_answered_in_order_with_what_came_before_them() {
    let cluster = unhurried();
    for node in cluster.data_nodes() {
        let key = format!("n{node}");
        let requests: [&[&str]; 8] = [
            &["SET", &key, "1"],
            &["GET", &key],
            &["INCR", &key],
            &["GET", &key],
            &["PING"],
            &["APPEND", &key, "0"],
            &["DEL", &key],
            &["GET", &key],
        ];
        let bytes: Vec<u8> = requests.iter().flat_map(|words| client::request(words)).collect();
        let replies = "+OK\r\n$1\r\n1\r\n:2\r\n$1\r\n2\r\n+PONG\r\n:2\r\n:1\r\n$-1\r\n";
        let got = pipeline(&cluster.address(node), &bytes, replies.len());
        assert_eq!(String::from_utf8_lossy(&got), replies, "through node {node}");
    }
}

#[test]
#[ignore = "slow"]
fn ten_thousand_pipelined_commands_through_the_leader_and_through_a_follower() {
    let cluster = unhurried();
    let leader = cluster.leader();
    for node in [leader, cluster.others(leader)[0]] {
        let key = format!("n{node}");
        let (mut commands, mut replies) = (Vec::new(), String::new());
        for number in 1..=5_000 {
            commands.extend(client::request(&["INCR", &key]));
            commands.extend(client::request(&["GET", &key]));
            let text = number.to_string();
            replies.push_str(&format!(":{text}\r\n${}\r\n{text}\r\n", text.len()));
        }
        let got = pipeline(&cluster.address(node), &commands, replies.len());
        assert!(got == replies.as_bytes(), "{}", first_difference(&got, replies.as_bytes()));
    }
}

fn first_difference(got: &[u8], expected: &[u8]) -> String {
    let at = got.iter().zip(expected).take_while(|(one, other)| one == other).count();
    let part =
        |bytes: &[u8]| String::from_utf8_lossy(&bytes[at..bytes.len().min(at + 80)]).into_owned();
    format!("at {at}: {:?} instead of {:?}", part(got), part(expected))
}

/// Length of a value that still fits a request of the default maximum size.
const LONG: usize = 900_000;

/// Sets ten keys to long values, and returns the keys.
fn set_long(client: &mut Client) -> Vec<String> {
    let keys: Vec<String> = (0..10).map(|number| format!("long{number}")).collect();
    for key in &keys {
        let value = key.repeat(LONG / key.len());
        assert_eq!(client.call(&["SET", key, &value]).expect("an answer"), ok());
    }
    keys
}

fn long_values(keys: &[String]) -> Vec<Reply> {
    keys.iter().map(|key| bulk(&key.repeat(LONG / key.len()))).collect()
}

/// Replies that are larger than a frame between nodes: of reads, of transactions, and of `GETDEL`
/// with and without a session. `GETDEL` removes what it returns, so its reply must not be lost.
#[test]
#[ignore = "slow"]
fn what_the_leader_can_answer_every_node_can() {
    let cluster = unhurried();
    let leader = cluster.leader();
    for node in [leader, cluster.others(leader)[0]] {
        let mut client = cluster.client(node);
        let keys = set_long(&mut client);
        let expected = long_values(&keys);
        let all: Vec<&str> = keys.iter().map(String::as_str).collect();
        let got = client.call(&[&["MGET"], &all[..]].concat()).expect("an answer");
        assert!(got == Reply::Array(expected.clone()), "MGET through node {node}");

        let mut transaction = vec![vec!["MULTI"]];
        transaction.extend(all.iter().map(|key| vec!["GET", key]));
        transaction.extend([vec!["INCR", "count"], vec!["EXEC"]]);
        transaction.iter().for_each(|words| client.send(words).expect("sent"));
        let last = transaction.iter().map(|_| client.receive().expect("an answer")).last();
        let Some(Reply::Array(got)) = last else { panic!("EXEC through node {node}: {last:?}") };
        assert!(got[..10] == expected, "EXEC through node {node}");

        let Ok(Reply::Integer(session)) = client.call(&["RAFT.SESSION", "OPEN"]) else {
            panic!("no session")
        };
        let session = session.to_string();
        for (number, key) in all.iter().enumerate() {
            let number = (number + 1).to_string();
            let words: &[&str] = match number.as_str() {
                "1" | "2" | "3" => &["GETDEL", key],
                _ => &["RAFT.DO", &session, &number, "GETDEL", key],
            };
            client.send(words).expect("sent");
        }
        for expected in &expected {
            let got = client.receive().expect("an answer");
            assert!(got == *expected, "GETDEL through node {node}: {:.80}", format!("{got:?}"));
        }
        assert_eq!(client.call(&["DBSIZE"]).expect("an answer"), Reply::Integer(1));
    }
}

/// The replies are more than the queue of one connection between nodes holds.
#[test]
#[ignore = "slow"]
fn long_answers_of_many_clients_all_arrive() {
    let settings = [("RAFT_CLIENT_TIMEOUT", "20s"), ("RAFT_PEER_TRANSPORT", "tcp")];
    let cluster = Cluster::start_new(3, &settings);
    cluster.caught_up();
    let follower = cluster.others(cluster.leader())[0];
    let mut client = cluster.client(follower);
    let piece = "x".repeat(LONG);
    let mut clients: Vec<(String, Client)> =
        (0..12).map(|number| (format!("key{number}"), cluster.client(follower))).collect();
    for (key, _) in &clients {
        for pieces in 1..=4 {
            let length = Reply::Integer((pieces * LONG) as i64);
            assert_eq!(client.call(&["APPEND", key, &piece]).expect("an answer"), length);
        }
    }
    for (key, client) in &mut clients {
        client.send(&["GETDEL", key]).expect("sent");
    }
    for (key, client) in &mut clients {
        let got = client.receive().expect("an answer");
        assert!(got == bulk(&piece.repeat(4)), "{key}: {:.80}", format!("{got:?}"));
    }
}

/// The client timeout is so short that clients get their reply before a leader without a majority
/// steps down, and before the connections to a paused node are closed.
const IMPATIENT: [(&str, &str); 2] =
    [("RAFT_ELECTION", "1500ms"), ("RAFT_CLIENT_TIMEOUT", "500ms")];

/// The client timeout, and some time for a busy machine.
const LATEST: Duration = Duration::from_millis(500 + 5_000);

/// Sends reads and writes to the only remaining node, each over its own connection. Checks that
/// none succeeds, and returns each key with its reply.
fn ask_alone(cluster: &Cluster, node: usize, prefix: &str) -> Vec<(String, Reply)> {
    let key = |number| format!("{prefix}{number}");
    let mut clients: Vec<(String, Client)> =
        (0..12).map(|number| (key(number), cluster.client(node))).collect();
    let asked = Instant::now();
    for (number, (key, client)) in clients.iter_mut().enumerate() {
        let words: [&[&str]; 3] = [&["INCR", key], &["GET", "before"], &["SET", key, "1"]];
        client.send(words[number % 3]).expect("sent");
    }
    let replies = clients.into_iter().enumerate().map(|(number, (key, mut client))| {
        let reply = client.receive().expect("an answer");
        assert!(asked.elapsed() < LATEST, "{:?}", asked.elapsed());
        let is_read = number % 3 == 1;
        assert!(is_refused(&reply) || (is_uncertain(&reply) && !is_read), "{reply:?}");
        (key, reply)
    });
    replies.collect()
}

/// Checks the replies after all nodes are back: a refused command was never applied, an uncertain
/// one at most once.
fn check_words(cluster: &mut Cluster, told: &[(String, Reply)]) {
    cluster.start_all();
    cluster.leader();
    assert_eq!(cluster.ask(1, &["GET", "before"]), bulk("1"));
    cluster.caught_up();
    for (key, reply) in told {
        for node in cluster.all() {
            let value = cluster.ask(node, &["GET", key]);
            let never = value == Reply::Nil;
            assert!(
                never || (is_uncertain(reply) && value == bulk("1")),
                "{key}: {value:?}, {reply:?}"
            );
        }
    }
    cluster.kill_all();
    for (key, _) in told.iter().filter(|(_, reply)| is_refused(reply)) {
        for node in cluster.all() {
            let names_it = |line: &String| line.split(' ').any(|word| word == key);
            assert_eq!(cluster.entries(node).iter().find(|line| names_it(line)), None);
        }
    }
}

fn without_a_majority(survivor: impl FnOnce(&Cluster) -> usize) {
    let mut cluster = Cluster::start_new(3, &IMPATIENT);
    assert_eq!(cluster.ask(1, &["SET", "before", "1"]), ok());
    cluster.caught_up();
    let left = survivor(&cluster);
    cluster.kill_at_once(&cluster.others(left));
    let mut told = ask_alone(&cluster, left, "soon");
    await_some("a node that knows of no leader", || {
        cluster.info(left).leader().is_none().then_some(())
    });
    for (key, reply) in ask_alone(&cluster, left, "late") {
        assert!(is_refused(&reply), "{reply:?}");
        told.push((key, reply));
    }
    check_words(&mut cluster, &told);
}

#[test]
#[ignore = "slow"]
fn a_leader_without_a_majority_acknowledges_nothing_and_keeps_its_words() {
    without_a_majority(Cluster::leader);
}

#[test]
#[ignore = "slow"]
fn a_follower_without_a_majority_acknowledges_nothing_and_keeps_its_words() {
    without_a_majority(|cluster| cluster.others(cluster.leader())[0]);
}

/// The other nodes are only paused: forwarded requests wait in the leader's socket, and it still
/// leads when it is resumed.
#[test]
#[ignore = "slow"]
fn requests_of_a_follower_whose_others_are_paused_keep_their_words() {
    let mut cluster = Cluster::start_new(3, &IMPATIENT);
    assert_eq!(cluster.ask(1, &["SET", "before", "1"]), ok());
    cluster.caught_up();
    let left = cluster.others(cluster.leader())[0];
    let others = cluster.others(left);
    for node in &others {
        cluster.pause(*node);
    }
    let told = ask_alone(&cluster, left, "soon");
    for node in &others {
        cluster.resume(*node);
    }
    check_words(&mut cluster, &told);
}
