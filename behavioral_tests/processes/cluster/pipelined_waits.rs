//! Blocking commands and `WAIT` in a pipeline: they share a batch while they need not wait, and
//! nothing overtakes one that must.

use client::{Client, Reply};

use crate::common::cluster::{Cluster, ask, await_some, bulk, ok};

fn send(client: &mut Client, requests: &str) {
    let requests = requests.split("; ").map(|request| Vec::from_iter(request.split(' ')));
    client.send_all(&Vec::from_iter(requests)).expect("sent");
}

fn receive(client: &mut Client, count: usize) -> Vec<Reply> {
    (0..count).map(|_| client.receive().expect("a reply")).collect()
}

fn await_info(cluster: &Cluster, node: usize, name: &str, count: u64) {
    await_some(name, || (cluster.info(node).number(name) == count).then_some(()));
}

fn popped(key: &str, element: &str) -> Reply {
    Reply::Array(vec![bulk(key), bulk(element)])
}

#[test]
fn requests_that_need_not_wait_share_log_entries() {
    let cluster = Cluster::start_new(1, &[]);
    let mut client = cluster.client(1);
    ask(&mut client, &["xadd", "stream", "1", "field", "value"]);
    let before = cluster.info(1).number("raft_commit_index");
    let turn = "rpush queue job; blpop queue 0; wait 0 0";
    send(&mut client, &format!("{}; xread block 0 streams stream 0", [turn; 200].join("; ")));
    for replies in receive(&mut client, 600).chunks(3) {
        assert_eq!(replies[..2], [Reply::Integer(1), popped("queue", "job")]);
        assert!(matches!(replies[2], Reply::Integer(_)), "{replies:?}");
    }
    assert!(matches!(client.receive().expect("a reply"), Reply::Array(_)));
    let entries = cluster.info(1).number("raft_commit_index") - before;
    assert!(entries < 50, "{entries} entries");
}

#[test]
#[ignore = "slow"]
fn later_requests_stay_behind_one_that_must_wait() {
    let cluster = Cluster::start_new(3, &[]);
    cluster.ask(1, &["xgroup", "create", "jobs", "group", "$", "mkstream"]);
    for node in cluster.data_nodes() {
        let mut other = cluster.client(node);
        for (wait, wake) in [
            ("blpop queue 0", "rpush queue job"),
            ("bzpopmin scores 0", "zadd scores 1 job"),
            ("xreadgroup group group worker block 0 streams jobs >", "xadd jobs * field job"),
            ("xread block 0 streams events 0", "xadd events * field job"),
        ] {
            for before in ["", "incr before; "] {
                ask(&mut other, &["del", "before", "after", "events"]);
                let mut client = cluster.client(node);
                send(&mut client, &format!("{before}{wait}; incr after; get after; ping"));
                let earlier = usize::from(!before.is_empty());
                assert_eq!(receive(&mut client, earlier), vec![Reply::Integer(1); earlier]);
                await_info(&cluster, node, "blocked_clients", 1);
                assert_eq!(ask(&mut other, &["get", "after"]), Reply::Nil, "{wait}");

                ask(&mut other, &Vec::from_iter(wake.split(' ')));
                let replies = receive(&mut client, 4);
                assert!(matches!(replies[0], Reply::Array(_)), "{wait}: {replies:?}");
                assert_eq!(replies[1..3], [Reply::Integer(1), bulk("1")], "{wait}");
                await_info(&cluster, node, "blocked_clients", 0);
            }
        }
    }
}

#[test]
fn a_pipeline_takes_nothing_from_a_client_that_waits_already() {
    let cluster = Cluster::start_new(1, &[]);
    let [mut waiter, mut late] = [(); 2].map(|()| cluster.client(1));
    send(&mut waiter, "blpop queue 0");
    await_info(&cluster, 1, "blocked_clients", 1);
    send(&mut late, "rpush queue job; blpop queue 0.01; set done 1");
    assert_eq!(receive(&mut late, 3), [Reply::Integer(1), Reply::Nil, ok()]);
    assert_eq!(receive(&mut waiter, 1), [popped("queue", "job")]);
}

#[test]
fn info_counts_clients_until_they_leave() {
    let cluster = Cluster::start_new(1, &[]);
    for (request, name) in [
        ("watch a b", "watching_clients"),
        ("subscribe a b; psubscribe c", "pubsub_clients"),
        ("set a 1; wait 9 0", "blocked_clients"),
        ("blpop b c 0", "blocked_clients"),
    ] {
        let mut clients = Vec::from_iter((0..2).map(|_| cluster.client(1)));
        clients.iter_mut().for_each(|client| send(client, request));
        for left in [2, 1, 0] {
            clients.truncate(left);
            await_info(&cluster, 1, name, left as u64);
        }
    }
}
