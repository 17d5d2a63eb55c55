//! Real failures of nodes, and what clients get when no node can serve.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use testbed::links::Cut;

use super::{PATIENT, Proxy, Talk, codes};
use crate::common::cluster::{Cluster, await_some, builder};
use crate::common::http::get;
use crate::common::raft;
use crate::program::encryption::succeeds;

/// Counts with several kinds of request until it is told to stop. Every reply is known in advance.
fn count(mut talk: Talk, key: usize, rounds: &AtomicU64, is_over: &AtomicBool) {
    let requests = format!("incr n{key};get n{key};multi;rpush q{key} x;exec;blpop q{key} 0");
    for count in (1..).take_while(|_| !is_over.load(Relaxed)) {
        let expected = format!(":{count}; {count}; +OK; +QUEUED; *1 :1; *2 q{key} x");
        assert_eq!(talk.ask(&requests), expected);
        rounds.fetch_add(1, Relaxed);
    }
}

#[test]
fn connections_continue_through_a_dead_hung_stopping_isolated_or_mute_node() {
    let mut cluster = Cluster::create(&builder(3, &PATIENT).links());
    cluster.start_all();
    let addresses = Vec::from_iter(cluster.all().into_iter().map(|node| cluster.address(node)));
    // The last node may be a witness. The proxy learns the others from it.
    let proxy = Proxy::start(&addresses[2..]);
    let (rounds, is_over) = ([(); 3].map(|()| AtomicU64::new(0)), AtomicBool::new(false));
    thread::scope(|scope| {
        let _stop = on_drop(|| is_over.store(true, Relaxed));
        for (key, rounds) in rounds.iter().enumerate() {
            let (talk, is_over) = (proxy.connect(), &is_over);
            scope.spawn(move || count(talk, key, rounds, is_over));
        }
        let await_progress = || {
            for rounds in &rounds {
                let goal = rounds.load(Relaxed) + 3;
                await_some("progress", || (rounds.load(Relaxed) > goal).then_some(()));
            }
        };
        for fault in ["kill", "pause", "stop", "isolate", "mute"] {
            await_progress();
            let (node, moves) = (proxy.current(&addresses) + 1, proxy.count("moves_total"));
            match fault {
                "kill" => cluster.kill(node),
                "pause" => cluster.pause(node),
                "stop" => cluster.signal(node, Signal::TERM),
                _ => cluster.others(node).into_iter().for_each(|other| {
                    cluster.links.cut(node, other, Cut::Silent);
                    cluster.links.set_cut(other, node, (fault != "mute").then_some(Cut::Silent));
                }),
            }
            await_some(fault, || (proxy.count("moves_total") > moves).then_some(()));
            await_progress();
            match fault {
                "pause" => cluster.resume(node),
                "isolate" | "mute" => cluster.links.heal(),
                _ => {
                    assert!(fault == "kill" || cluster.exit_code(node) == Some(0));
                    cluster.start(node);
                }
            }
            let ready = format!("node_ready{{address=\"{}\"}}", addresses[node - 1]);
            await_some("the node's return", || (proxy.count(&ready) == 1).then_some(()));
        }
    });
    assert_eq!((proxy.count("lost_total"), proxy.count("errors_total")), (0, 0));
}

/// Returns a value that calls a function when it is dropped.
fn on_drop(function: impl FnMut()) -> impl Drop {
    struct Guard<F: FnMut()>(F);
    impl<F: FnMut()> Drop for Guard<F> {
        fn drop(&mut self) {
            self.0();
        }
    }
    Guard(function)
}

#[test]
fn a_request_that_no_node_answers_gets_an_error_and_its_connection_stays_open() {
    let mut cluster = Cluster::start_new(1, &[("RAFT_CLIENT_TIMEOUT", "1s")]);
    let proxy = Proxy::start(&[cluster.address(1)]);
    let [mut writer, mut reader, mut worker, mut queuing] = [(); 4].map(|()| proxy.connect());
    assert_eq!(writer.ask("select 1;incr n"), "+OK; :1");
    assert_eq!(queuing.ask("multi;incr m"), "+OK; +QUEUED");
    worker.send("blpop jobs 0");
    await_some("the worker", || reader.ask("info").contains("blocked_clients:1").then_some(()));

    cluster.pause(1);
    assert_eq!(codes(&writer.ask("incr n;get n")), "-UNCERTAIN -UNCERTAIN");
    cluster.kill(1);
    // Only the error for a lone request may invite the client to send it again.
    assert_eq!(codes(&writer.ask("incr n")), "-LOADING");
    assert_eq!(codes(&reader.ask("incr n;incr n")), "-ERR -ERR");
    assert_eq!(codes(&queuing.ask("incr m")), "-LOADING");

    cluster.start(1);
    proxy.await_ready();
    let ask = |talk: &mut Talk, request| {
        await_some("service", || Some(talk.ask(request)).filter(|it| !it.starts_with("-LOADING")))
    };
    assert_eq!(ask(&mut writer, "get n"), "1");
    assert_eq!(codes(&ask(&mut queuing, "exec")), "-EXECABORT");
    assert_eq!(ask(&mut reader, "rpush jobs a"), ":1");
    assert_eq!(worker.reply(), "*2 jobs a");
    assert_eq!(proxy.count("uncertain_total"), 2);
}

#[test]
fn a_long_script_is_no_reason_to_move() {
    let cluster = Cluster::start_new(3, &PATIENT);
    let proxy = Proxy::start(&[cluster.address(1)]);
    let (mut talk, mut subscriber) = (proxy.connect(), proxy.connect());
    assert_eq!(subscriber.ask("subscribe news"), "*3 subscribe news :1");
    // A script that only reads holds just this node. It grows until that takes a second.
    for steps in (16..26).map(|power| 1 << power) {
        let began = Instant::now();
        assert_eq!(talk.ask(&format!("eval_ro \"for i = 1, {steps} do end return 1\" 0")), ":1");
        if began.elapsed() > Duration::from_secs(1) {
            break;
        }
    }
    assert_eq!(talk.ask("publish news hello"), ":1");
    assert_eq!(subscriber.reply(), "*3 message news hello");
    assert_eq!(proxy.count("moves_total"), 0);
}

#[test]
fn a_proxy_follows_a_restored_cluster_but_never_an_unrelated_one() {
    let mut first = Cluster::start_new(1, &[("RAFT_CLIENT_TIMEOUT", "4s")]);
    let mut second = Cluster::bootstrap(1, &PATIENT);
    let seeds = [first.address(1), second.address(1)];
    // With a second name for the first cluster, that has most of the seeds.
    let alias = seeds[0].replace("127.0.0.1", "localhost");
    let [mut proxy, mut undecided] =
        [&[&seeds[..], &[alias]].concat(), &seeds[..]].map(Proxy::start);
    let [mut talk, mut misled] = [&proxy, &undecided].map(Proxy::connect);
    assert_eq!([talk.ask("set home first"), misled.ask("get home")], ["+OK", "first"]);
    let directory = tempfile::tempdir().unwrap();
    let backup = directory.path().join("backup");
    succeeds(raft().arg("backup").arg(&backup).args(["--at", &seeds[0]]));
    second.start_all();
    let ready = format!("node_ready{{address=\"{}\"}}", seeds[1]);
    await_some("the other cluster", || (proxy.count(&ready) == 1).then_some(()));
    undecided.process.log_where(|line| line.contains("unrelated clusters"));
    assert_eq!(codes(&misled.ask("get home")), "-LOADING");
    assert_eq!(get(undecided.http(), "/readyz").0, 503);

    second.kill(1);
    assert_eq!(codes(&misled.ask("get home")), "-LOADING");
    second.start(1);

    first.kill(1);
    assert_eq!(codes(&talk.ask("get home")), "-LOADING");
    first.start(1);
    proxy.await_ready();
    assert_eq!(talk.ask("get home;set home later"), "first; +OK");

    succeeds(raft().arg("restore").arg(&backup).args(["--cluster", "--yes", "--at", &seeds[0]]));
    proxy.process.log_where(|line| line.contains("is gone"));
    assert_eq!(talk.reply(), "closed");
    assert_eq!(proxy.connect().ask("get home"), "first");
}

#[test]
fn a_partial_backup_has_none_of_the_replies_that_the_cluster_keeps() {
    let cluster = Cluster::start_new(1, &PATIENT);
    let proxy = Proxy::start(&[cluster.address(1)]);
    let mut talk = proxy.connect();
    assert_eq!(talk.ask("set shop:1 a;rpush jobs top-secret"), "+OK; :1");
    assert_eq!(talk.ask("lpop jobs"), "top-secret");
    let directory = tempfile::tempdir().unwrap();
    for (name, keys, has_reply) in [("all", &[][..], true), ("some", &["--keys", "shop:*"], false)]
    {
        let file = directory.path().join(name);
        succeeds(raft().arg("backup").arg(&file).args(keys).args(["--at", &cluster.address(1)]));
        let bytes = std::fs::read(file).unwrap();
        assert_eq!(String::from_utf8_lossy(&bytes).contains("top-secret"), has_reply, "{name}");
    }
}

#[test]
fn a_proxy_limits_its_clients_and_stops_although_one_is_blocked() {
    let cluster = Cluster::start_new(1, &PATIENT);
    let at = cluster.address(1);
    let mut proxy = Proxy::launch(raft().args(["proxy", "--at", &at, "--max-clients", "2"]));
    let [mut waiting, mut worker] = [(); 2].map(|()| proxy.connect());
    assert_eq!(waiting.ask("ping"), "+PONG");
    assert_eq!(proxy.connect().reply(), "-ERR max number of clients reached");
    worker.send("blpop jobs 0");
    await_some("the worker", || waiting.ask("info").contains("blocked_clients:1").then_some(()));
    proxy.process.signal(Signal::TERM);
    assert_eq!([waiting.reply(), worker.reply()], ["closed"; 2]);
    drop((waiting, worker));
    assert_eq!(proxy.process.exit_code(), Some(0));
}

#[test]
fn the_clients_of_a_proxy_share_a_socket_but_can_be_killed_one_by_one() {
    let cluster = Cluster::start_new(1, &PATIENT);
    let proxy = Proxy::launch(raft().args(["proxy", "--at", &cluster.address(1)]));
    let [mut killed, mut other] = [(); 2].map(|()| proxy.connect());
    let field = |info: &str, name: &str| {
        info.split(' ').find_map(|it| it.strip_prefix(name)).unwrap().to_owned()
    };
    let [first, second] = [&mut killed, &mut other].map(|talk| talk.ask("client info"));
    assert_eq!(field(&first, "fd="), field(&second, "fd="));
    assert_eq!(other.ask(&format!("client kill addr {}", field(&first, "addr="))), ":1");
    assert_eq!((killed.reply(), other.ask("ping")), ("closed".into(), "+PONG".into()));
}
