//! What each kind of request and of connection does when its node fails at the worst moment.

use std::time::{Duration, Instant};

use client::request;

use super::gate::{Fault, Gate};
use super::{PATIENT, Proxy, Talk, codes};
use crate::common::cluster::{Cluster, await_some};

/// A cluster whose nodes the proxy reaches through gates.
struct Gated {
    proxy: Proxy,
    gates: Vec<Gate>,
    /// A direct connection.
    other: Talk,
    /// Without a client, the proxy would return to the leader at any moment.
    _idle: Talk,
    cluster: Cluster,
}

impl Gated {
    fn start() -> Gated {
        let cluster = Cluster::start_new(3, &PATIENT);
        let gates = cluster.data_nodes().into_iter().map(|node| Gate::to(cluster.address(node)));
        let gates = Vec::from_iter(gates);
        let proxy = Proxy::start(&Vec::from_iter(gates.iter().map(|gate| gate.address.clone())));
        let other = Talk::over(std::net::TcpStream::connect(cluster.address(1)).unwrap());
        let mut idle = proxy.connect();
        assert_eq!(idle.ask("ping"), "+PONG");
        Gated { proxy, gates, other, _idle: idle, cluster }
    }

    /// Returns the gate that connections go through, once there is another one to move to.
    fn current(&self) -> usize {
        let addresses = Vec::from_iter(self.gates.iter().map(|gate| gate.address.clone()));
        let is_ready = |it| self.proxy.count(&format!("node_ready{{address=\"{it}\"}}")) == 1;
        await_some("ready nodes", || addresses.iter().all(is_ready).then_some(()));
        self.proxy.current(&addresses)
    }

    /// Lets the node fail once `fault` has hit what `act` does. Returns the gate, which is still closed.
    fn fail(&mut self, fault: Fault, act: impl FnOnce(&mut Talk)) -> &Gate {
        let gate = &self.gates[self.current()];
        gate.set(fault);
        act(&mut self.other);
        gate.await_hit();
        gate.cut();
        gate
    }

    /// Sends a pipeline whose node fails, and returns the replies. Then the old node carries on.
    fn ask_during(&mut self, fault: Fault, talk: &mut Talk, requests: &str) -> String {
        assert_eq!(talk.ask("ping"), "+PONG");
        let gate = self.fail(fault, |_| talk.send(requests));
        let replies = talk.replies(requests);
        gate.release();
        replies
    }

    fn move_all(&mut self) {
        self.ask_during(Fault::LosesReplies, &mut self.proxy.connect(), "ping");
    }

    fn await_blocked(&self, count: usize) {
        let mut talk = self.proxy.connect();
        let wanted = format!("blocked_clients:{count}\r");
        await_some("blocked clients", || talk.ask("info clients").contains(&wanted).then_some(()));
    }
}

#[test]
fn a_write_takes_effect_once_whether_its_reply_is_lost_or_it_arrives_late() {
    let cases = [
        ("", "incr n", ":1", "get n", "1"),
        ("", "get n;incr n;get n;incr n;get n", "$-1; :1; 1; :2; 2", "get n", "2"),
        (
            "",
            "multi;incr n;echo x;incr n;exec",
            "+OK; +QUEUED; +QUEUED; +QUEUED; *3 :1 x :2",
            "get n",
            "2",
        ),
        ("multi;incr n", "incr n;exec", "+QUEUED; *2 :1 :2", "get n", "2"),
        ("watch n;multi;incr n", "exec", "*1 :1", "get n", "1"),
        ("", "eval \"return redis.call('incr', 'n')\" 0", ":1", "get n", "1"),
        (
            "",
            "incr n;select 1;incr n;select 0",
            ":1; +OK; :1; +OK",
            "get n;select 1;get n",
            "1; +OK; 1",
        ),
        ("", "incr n;waitaof 0 0 0;incr n", ":1; *2 :1", "get n", "2"),
        (
            "",
            "incr n;incrby n x;incr n",
            ":1; -ERR value is not an integer or out of range; :2",
            "get n",
            "2",
        ),
        ("rpush q a b", "lpop q", "a", "lrange q 0 -1", "*1 b"),
        ("rpush q a b", "blpop q 0", "*2 q a", "lrange q 0 -1", "*1 b"),
        ("rpush q a b", "blpop q 0;incr n", "*2 q a; :1", "llen q;get n", ":1; 1"),
        ("", "incr n;blpop q 0.01;rpush q a", ":1; *-1; :1", "llen q;get n", ":1; 1"),
        ("set k v", "scan 0;del k", "*2 0 *1 k; :1", "dbsize", ":0"),
    ];
    let mut gated = Gated::start();
    for fault in [Fault::LosesReplies, Fault::HoldsRequests] {
        for (before, requests, replies, check, state) in cases {
            let mut talk = gated.proxy.connect();
            talk.ask(&format!("flushall{}{before}", if before.is_empty() { "" } else { ";" }));
            let gate = gated.fail(fault, |_| talk.send(requests));
            let got = talk.replies(requests);
            gate.release();
            assert!(
                got == replies || requests.contains("waitaof") && got.starts_with(replies),
                "{requests}: {got}"
            );
            assert_eq!(talk.ask(check), state, "{requests}");
        }
    }
    assert_eq!((gated.proxy.count("lost_total"), gated.proxy.count("errors_total")), (0, 0));
    assert!(gated.proxy.count("resumed_total") >= 2 * cases.len() as u64);
}

#[test]
fn a_blocked_client_gets_the_job_that_its_old_node_has_popped_and_keeps_its_timeout() {
    let mut gated = Gated::start();
    let mut worker = gated.proxy.connect();
    worker.send("blpop jobs 0");
    gated.await_blocked(1);
    let gate =
        gated.fail(Fault::LosesReplies, |other| assert_eq!(other.ask("rpush jobs a b"), ":2"));
    assert_eq!(worker.reply(), "*2 jobs a");
    gate.release();
    assert_eq!(worker.ask("lpop jobs"), "b");

    // The old node still has a waiter, which must not take the job that follows the timeout.
    let (timeout, began) = (Duration::from_secs(4), Instant::now());
    worker.send("blpop jobs 4");
    gated.await_blocked(1);
    std::thread::sleep((timeout * 3 / 4).saturating_sub(began.elapsed()));
    let (current, moved) = (gated.current(), Instant::now());
    gated.gates[current].set(Fault::LosesReplies);
    gated.gates[current].cut();
    assert_eq!(worker.reply(), "*-1");
    assert!(began.elapsed() >= timeout && moved.elapsed() < timeout, "{:?}", moved.elapsed());
    assert_eq!(gated.other.ask("rpush jobs c"), ":1");
    gated.gates[current].release();
    assert_eq!(worker.ask("lpop jobs"), "c");
}

#[test]
fn a_connection_keeps_its_state() {
    let cases = [
        ("select 2;set k two", "get k", "two"),
        ("hello 3", "get none", "_"),
        ("client setname shop", "client getname", "shop"),
        ("auth app pass", "acl whoami;get k", "app; -NOPERM"),
        ("auth app pass;reset", "acl whoami", "default"),
        ("watch same", "multi;incr a;exec", "+OK; +QUEUED; *1 :1"),
        ("watch changed", "multi;incr b;exec", "+OK; +QUEUED; *-1"),
        ("multi;incr c", "incr c;exec", "+QUEUED; *2 :1 :2"),
        ("multi;nonsense", "incr d;exec;get d", "+QUEUED; -EXECABORT"),
        ("select 99", "get k", "-ERR DB index"),
        ("subscribe news;unsubscribe news", "ping", "+PONG"),
        ("ping", "role", "*3 master"),
    ];
    let mut gated = Gated::start();
    assert_eq!(gated.other.ask("acl setuser app on >pass ~own +@all -@dangerous"), "+OK");
    let mut talks = cases.map(|(before, ..)| {
        let mut talk = gated.proxy.connect();
        talk.ask(before);
        talk
    });
    let mut described = gated.proxy.connect();
    described.ask("client setinfo lib-name mine;client no-evict on;client no-touch on;readonly");
    for _ in 0..2 {
        gated.move_all();
    }
    assert_eq!(gated.other.ask("set changed 1"), "+OK");
    for ((before, requests, replies), talk) in cases.into_iter().zip(&mut talks) {
        let got = talk.ask(requests);
        assert!(got.starts_with(replies), "{before}: {got}");
    }
    let line = described.ask("client info");
    assert!(
        [" flags=reT ", " lib-name=mine ", " proxied-for=127."].iter().all(|it| line.contains(it)),
        "{line}"
    );
}

#[test]
fn a_connection_that_would_miss_something_is_closed() {
    let mut gated = Gated::start();
    assert_eq!(gated.other.ask("acl setuser app on >old ~* +@all"), "+OK");
    let mut talks = ["subscribe news", "monitor", "client tracking on"].map(|request| {
        let mut talk = gated.proxy.connect();
        talk.ask(request);
        talk
    });
    let [mut silent, mut reader, mut revoked, mut killed] = [(); 4].map(|()| gated.proxy.connect());
    silent.send("client reply off;incr n");
    reader.send("xread block 0 streams events $");
    assert_eq!(revoked.ask("auth app old"), "+OK");
    gated.await_blocked(1);
    await_some("the silent write", || (gated.other.ask("get n") == "1").then_some(()));

    let id = killed.ask("client id");
    assert_eq!(gated.proxy.connect().ask(&format!("client kill id {}", &id[1..])), ":1");
    assert_eq!(killed.reply(), "closed");
    assert_eq!(gated.proxy.connect().ask("incr m;quit;incr m"), ":1; +OK; closed");
    assert_eq!(codes(&gated.proxy.connect().ask("sync;ping")), "-ERR closed");

    gated.move_all();
    for talk in talks.iter_mut().chain([&mut silent, &mut reader]) {
        while talk.reply() != "closed" {} // the monitor has seen the requests above
    }
    assert_eq!(gated.other.ask("acl setuser app resetpass >new"), "+OK");
    assert_eq!(revoked.ask("ping"), "closed");
    assert_eq!(gated.proxy.count("lost_total"), 5);
}

#[test]
fn large_pipelines_requests_and_replies_continue() {
    let mut gated = Gated::start();
    let (mut talk, value) = (gated.proxy.connect(), "v".repeat(400_000));
    // The client sends more than all buffers hold before it reads.
    let pair = [request(&["ECHO", &value]), request(&["INCR", "n"])].concat();
    talk.write(&pair.repeat(50));
    gated.move_all();
    for count in 1..=50 {
        assert!(talk.reply() == value);
        assert_eq!(talk.reply(), format!(":{count}"));
    }

    // The replies exceed what one record holds.
    talk.write(&request(&["RPUSH", "q", &value, &value, &value, &value, &value, "last"]));
    assert_eq!(talk.reply(), ":6");
    let replies =
        gated.ask_during(Fault::LosesReplies, &mut talk, "lpop q;lpop q;lpop q;lpop q;lpop q");
    assert!(replies == [&value[..]; 5].join("; "));
    assert_eq!(talk.ask("lrange q 0 -1"), "*1 last");

    // A single reply above 1 MiB is not kept.
    assert_eq!(talk.ask("setrange large 2000000 x"), ":2000001");
    let replies = gated.ask_during(Fault::LosesReplies, &mut talk, "getdel large;incr n");
    assert_eq!(codes(&replies), "-APPLIED :51");
}

#[test]
#[ignore = "slow"]
fn a_request_that_is_logged_in_parts_takes_effect_once() {
    let mut gated = Gated::start();
    let (mut talk, size) = (gated.proxy.connect(), 17 << 20);
    let append = request(&["APPEND", "long", &"v".repeat(size)]);
    talk.write(&append[..append.len() - 1]);
    let wanted = format!(" tot-net-in={} ", append.len() - 1);
    let mut observer = gated.proxy.connect();
    await_some("the request", || observer.ask("client list").contains(&wanted).then_some(()));
    let gate = gated.fail(Fault::LosesReplies, |other| {
        talk.write(b"\n");
        await_some("the write", || (other.ask("exists long") == ":1").then_some(()));
    });
    assert_eq!(talk.reply(), format!(":{size}"));
    gate.release();
    assert_eq!(talk.ask("strlen long"), format!(":{size}"));
}

#[test]
fn a_write_waits_until_the_proxy_has_the_replies_before_it() {
    let mut gated = Gated::start();
    let mut talk = gated.proxy.connect();
    // `CLIENT INFO` ends a batch. If the second one were logged, it would replace the first's record.
    let requests = "incr n;client info;incr n";
    assert_eq!(talk.ask("ping"), "+PONG");
    let current = gated.current();
    gated.gates[current].set(Fault::LosesReplies);
    talk.send(requests);
    gated.gates[current].await_hit();
    assert_eq!(gated.other.ask("incr other;incr other;wait 1 0").matches(':').count(), 3);
    assert_eq!(gated.other.ask("get n"), "1");
    gated.gates[current].cut();
    let replies = talk.replies(requests);
    assert!(replies.starts_with(":1; ") && replies.ends_with("; :2"), "{replies}");
}

#[test]
#[ignore = "slow"]
fn a_node_is_followed_to_another_address_once_its_seed_stays_silent() {
    let gated = Gated::start();
    gated.current();
    gated.gates[0].set(Fault::HoldsRequests);
    gated.gates[0].cut();
    let ready = format!("raft_proxy_node_ready{{address=\"{}\"}} 1", gated.cluster.address(1));
    let is_ready = || super::get(gated.proxy.http(), "/metrics").1.contains(&ready);
    await_some("its own address", || is_ready().then_some(()));
}
