//! A real Redis as the replica of a node.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::Instant;

use client::{Client, Reply};
use tls::testing::CertificateAuthority;

use super::load::{self, Load};
use crate::common::TIMEOUT;
use crate::common::cluster::{Cluster, ask, await_some, bulk, ok};
use crate::moving::redis::Redis;
use crate::program::encryption;

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn replicate(redis: &Redis, cluster: &Cluster, node: usize) {
    let address = cluster.address(node).replace(':', " ");
    assert_eq!(redis.ask(&words(&format!("replicaof {address}"))), ok());
}

/// Returns a field of the node's first replica.
fn of_link(cluster: &Cluster, node: usize, name: &str) -> Option<String> {
    let info = cluster.info(node);
    let line = (info.number("redis_replicas") > 0).then(|| info.text("redis_replica0"))?;
    line.split(',').find_map(|field| Some(field.strip_prefix(name)?.strip_prefix('=')?.into()))
}

/// Waits until the replica has all that was answered, and returns the id of its link.
fn caught_up(redis: &Redis, cluster: &Cluster, node: usize) -> String {
    cluster.ask(node, &["dbsize"]);
    await_some("a replica that has everything", || {
        let (id, produced) =
            (of_link(cluster, node, "replid")?, of_link(cluster, node, "produced")?);
        let info = redis.info();
        let is_up = info.text("master_link_status") == "up" && info.text("master_replid") == id;
        (is_up && info.number("slave_repl_offset") >= produced.parse().ok()?).then_some(id)
    })
}

/// Looks again for a while, since keys may expire between the looks at the two sides.
#[track_caller]
fn assert_equal(redis: &Redis, cluster: &Cluster, node: usize, after: &str) -> String {
    let start = Instant::now();
    loop {
        let id = caught_up(redis, cluster, node);
        let outcome =
            migration::compare::compare_servers(&mut redis.client(), &mut cluster.client(node));
        if outcome.as_ref().is_ok_and(|outcome| outcome.differences.is_empty()) {
            assert_eq!(redis.info().number("unexpected_error_replies"), 0, "after {after}");
            return id;
        }
        assert!(
            start.elapsed() < TIMEOUT / 10,
            "{:#?} after {after}",
            outcome.map(|it| it.differences)
        );
    }
}

/// Returns the requests as text.
fn send(client: &mut Client, requests: &[Vec<Vec<u8>>]) -> Option<String> {
    client.send_all(requests).ok()?;
    requests.iter().try_for_each(|_| client.receive().ok().map(drop))?;
    let lines = requests.iter().map(|words| words.join(&b' ').escape_ascii().to_string());
    Some(Vec::from_iter(lines).join("; "))
}

/// Compares after every few requests, since later ones would cover a difference up.
pub fn stays_equal(server: &str, target: &str, seed: u64) {
    let (cluster, redis) = (Cluster::start_new(1, &[]), Redis::named(server, &[]));
    let (mut client, mut load) = (cluster.client(1), Load::new(target.parse().unwrap(), seed));
    if server.starts_with("redis-") {
        assert_eq!(cluster.ask(1, &["config", "set", "replica-target", target]), ok());
    }
    load::fill(&mut client, target.parse().unwrap());
    replicate(&redis, &cluster, 1);
    let link = assert_equal(&redis, &cluster, 1, "the copy");
    for round in 1..=100 {
        let sent = send(&mut client, &load.draw(25)).expect("answers");
        let sent = format!("{server}, round {round}: {sent}");
        assert_eq!(assert_equal(&redis, &cluster, 1, &sent), link, "a new copy after {sent}");
        if round % 3 == 0 {
            load::fill(&mut client, target.parse().unwrap());
        }
    }
}

#[test]
#[ignore = "needs redis-server"]
fn a_replica_stays_equal_under_all_writes() {
    stays_equal("", "redis-7.0", 1);
}

/// The comparison ignores who holds a released entry, so this looks at the replica itself.
#[test]
#[ignore = "needs redis-server"]
fn a_replica_takes_a_released_entry_from_its_consumer() {
    let (cluster, redis) = (Cluster::start_new(1, &[]), Redis::start(&[]));
    replicate(&redis, &cluster, 1);
    for line in ["xgroup create x g 0 mkstream", "xadd x 1 f v", "xreadgroup group g a streams x >"]
    {
        cluster.ask(1, &words(line));
    }
    assert_eq!(cluster.ask(1, &words("xnack x g fail ids 1 1")), Reply::Integer(1));
    caught_up(&redis, &cluster, 1);
    let owners = Reply::Array(vec![Reply::Array(vec![bulk(""), bulk("1")])]);
    let summary = Reply::Array(vec![Reply::Integer(1), bulk("1-0"), bulk("1-0"), owners]);
    assert_eq!(ask(&mut redis.client(), &words("xpending x g")), summary);

    // On the replica, a real consumer with that name shares it with the released entry.
    cluster.ask(1, &words("xadd x 2 f v"));
    cluster.ask(1, &["xreadgroup", "group", "g", "", "streams", "x", ">"]);
    assert_eq!(cluster.ask(1, &["xgroup", "delconsumer", "x", "g", ""]), Reply::Integer(1));
    caught_up(&redis, &cluster, 1);
    assert_eq!(ask(&mut redis.client(), &words("xpending x g")), summary);
}

#[test]
#[ignore = "needs redis-server"]
fn a_replica_of_a_follower_ends_equal_with_waiters_eviction_and_kills() {
    let (mut cluster, redis) = (Cluster::start_new(3, &[]), Redis::start(&[]));
    let node = cluster.others(cluster.leader())[0];
    assert_eq!(
        cluster.ask(node, &words("config set maxmemory 400kb maxmemory-policy allkeys-lru")),
        ok()
    );
    replicate(&redis, &cluster, node);
    let mut link = caught_up(&redis, &cluster, node);
    for round in 0..4 {
        let victim = if round % 2 == 0 { cluster.leader() } else { node };
        let others = cluster.others(victim);
        let (mut writer, mut waiter) = (cluster.client(others[0]), cluster.client(others[1]));
        load::fill(&mut writer, Default::default());
        let (is_over, mut load) = (AtomicBool::new(false), Load::new(Default::default(), round));
        let goes_on = || !is_over.load(Relaxed);
        thread::scope(|scope| {
            scope.spawn(|| {
                while goes_on() && waiter.call(&words("blmove jobs done left right 0.05")).is_ok() {
                }
            });
            scope.spawn(|| {
                for number in (0..).take_while(|number| *number < 100 || goes_on()) {
                    let lines =
                        [format!("rpush jobs {number}"), format!("setrange big{number} 20000 x")];
                    let more = lines.map(|line| line.split(' ').map(Vec::from).collect());
                    send(&mut writer, &[load.draw(10), more.to_vec()].concat());
                }
            });
            // Also if one of these steps panics.
            let _stop = Stop(&is_over);
            cluster.kill(victim);
            cluster.leader();
            cluster.start(victim);
            caught_up(&redis, &cluster, node);
        });
        let before = std::mem::replace(&mut link, assert_equal(&redis, &cluster, node, "a kill"));
        // On a busy machine an election may cost the log a second of its time.
        let has_moved = cluster.log(node).iter().any(|line| line.contains("the clocks have moved"));
        assert!(has_moved || (before == link) == (victim != node), "only its node's death ends it");
    }
    assert!(cluster.info(node).number("evicted_keys") > 0);
}

struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

#[test]
#[ignore = "needs redis-server"]
fn a_replica_gets_a_new_copy_when_its_node_has_got_a_snapshot() {
    let settings = [("RAFT_STORAGE_SNAPSHOT", "64KiB")];
    let (mut cluster, redis) = (Cluster::start_new(3, &settings), Redis::start(&[]));
    let (leader, node) = (cluster.leader(), cluster.others(cluster.leader())[0]);
    replicate(&redis, &cluster, node);
    let link = caught_up(&redis, &cluster, node);
    cluster.pause(node);
    let (mut client, value) = (cluster.client(leader), "x".repeat(50_000));
    for number in 0..300 {
        ask(&mut client, &["mset", "large", &value, &number.to_string(), "1"]);
    }
    cluster.resume(node);
    cluster.log_where(node, |line| line.contains("since it got a snapshot"));
    assert_ne!(assert_equal(&redis, &cluster, node, "a snapshot"), link);
}

#[test]
#[ignore = "needs redis-server"]
fn a_replica_is_shown_but_is_no_node_and_keeps_its_data_when_it_is_refused() {
    let (mut cluster, redis) = (Cluster::start_new(1, &[]), Redis::start(&[]));
    let mut client = cluster.client(1);
    replicate(&redis, &cluster, 1);
    ask(&mut client, &words("set a 1"));
    await_some("an acknowledgement", || of_link(&cluster, 1, "offset").filter(|it| it != "0"));
    assert_eq!(of_link(&cluster, 1, "state").unwrap(), "online");
    assert_eq!(cluster.info(1).number("connected_slaves"), 0);
    assert_eq!(ask(&mut client, &words("wait 1 20")), Reply::Integer(0));
    let role = format!("{:?}", ask(&mut client, &["role"]));
    assert!(role.contains(&format!("{:?}", bulk(&redis.port().to_string()))), "{role}");
    let Reply::Bulk(list) = ask(&mut client, &words("client list type replica")) else { panic!() };
    let list = String::from_utf8(list).unwrap();
    assert!(list.lines().count() == 1 && list.contains("flags=S"), "{list}");

    ask(&mut client, &words("hsetex h ex 1000 fields 1 f v"));
    cluster.log_where(1, |line| line.contains(r#"redis-7.0 cannot hold the times to live"#));
    let Reply::Error(refusal) = cluster.ask(1, &words("psync ? -1")) else { panic!() };
    assert!(refusal.contains(r#"key "h""#), "{refusal}");
    assert!(refusal.ends_with(cluster.info(1).text("redis_replica_trouble")));
    assert_eq!(redis.ask(&["keys", "*"]), Reply::Array(vec![bulk("a")]));
    assert_eq!(cluster.ask(1, &words("config set replica-drop-unsupported yes")), ok());
    await_some("the field", || (redis.ask(&words("hget h f")) == bulk("v")).then_some(()));
}

#[test]
#[ignore = "needs redis-server"]
fn a_replica_logs_in_over_tls_and_is_closed_when_it_loses_its_right() {
    let authority = CertificateAuthority::default();
    let (mut cluster, trusted) = (encryption::bootstrap(1, &authority), authority.file());
    cluster.start(1);
    let cli = |cluster: &Cluster, line: &str| {
        let mut command = encryption::tool(cluster, 1, &trusted, &format!("cli {line}"));
        encryption::succeeds(command.env("RAFT_PASSWORD", "main"));
    };
    encryption::succeeds(&mut encryption::tool(
        &cluster,
        1,
        &trusted,
        "cli acl setuser default >main",
    ));
    cli(&cluster, "acl setuser copier on >secret +psync +replconf +ping");
    cli(&cluster, "setrange long 3000000 end");
    let own = authority.member("replica");
    let (own, trusted_file) = (own.display(), trusted.display());
    let redis = Redis::start(&words(&format!(
        "--tls-replication yes --tls-cert-file {own} --tls-key-file {own} \
         --tls-ca-cert-file {trusted_file} --masteruser copier --masterauth secret"
    )));
    replicate(&redis, &cluster, 1);
    let has = |length| (redis.ask(&["strlen", "long"]) == Reply::Integer(length)).then_some(());
    await_some("the copy", || has(3_000_003));
    cli(&cluster, "append long more");
    await_some("the effect", || has(3_000_007));
    cli(&cluster, "acl setuser copier -psync");
    cluster.log_where(1, |line| line.contains("its user may no longer listen"));
    await_some("the end", || (redis.info().text("master_link_status") == "down").then_some(()));
}

#[test]
fn replicas_that_read_nothing_are_few_and_are_closed_before_they_fill_the_memory() {
    let mut cluster = Cluster::start_new(1, &[("RAFT_MEMORY", "256MiB")]);
    let links = [(); 4].map(|()| {
        let mut stream = TcpStream::connect(cluster.address(1)).unwrap();
        stream.write_all(&client::request(&["psync", "?", "-1"])).unwrap();
        let mut begin = [0; 11];
        stream.read_exact(&mut begin).unwrap();
        assert_eq!(&begin, b"+FULLRESYNC");
        stream
    });
    let refusal = cluster.ask(1, &["sync"]);
    assert!(
        matches!(&refusal, Reply::Error(it) if it.contains("serves 4 replicas")),
        "{refusal:?}"
    );
    let script = "redis.call('set', 'a', string.rep('x', 4000000))";
    for _ in 0..15 {
        assert_eq!(cluster.ask(1, &["eval", script, "0"]), Reply::Nil);
    }
    cluster.log_where(1, |line| line.contains("more than 32 MiB of changes wait"));
    await_some("no replica", || (cluster.info(1).number("redis_replicas") == 0).then_some(()));
    drop(links);
}
