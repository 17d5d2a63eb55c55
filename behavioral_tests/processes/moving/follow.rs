//! `raft follow` beside a real Redis: the copy, the stream, and how it goes on and ends.

use std::process::Command;

use client::Reply;
use rustix::process::Signal;
use tls::testing::CertificateAuthority;

use super::link::addresses;
use super::redis::Redis;
use crate::common::cluster::{Cluster, ask, await_some, bulk, ok};
use crate::common::http::{metric, monitored};
use crate::common::terminal::Terminal;
use crate::common::{Ports, Process, raft};
use crate::program::encryption::outcome;

/// Returns the command that follows a server into a cluster.
pub fn follow(url: &str, cluster: &Cluster) -> Command {
    let mut command = raft();
    command.args(["follow", url, "--at", &addresses(cluster)]);
    command
}

/// Starts to follow, and waits until that has caught up.
pub fn caught_up(command: &mut Command) -> Process {
    let mut follower = Process::start(command);
    follower.log_where(|line| line.starts_with("caught up"));
    follower
}

/// Checks that a command says this and ends. Returns its exit code.
pub fn fails(command: &mut Command, why: &str) -> Option<i32> {
    let mut process = Process::start(command);
    process.log_where(|line| line.starts_with("raft: ") && line.contains(why));
    process.exit_code()
}

/// Sends commands over one connection, and returns the last reply.
fn send(redis: &Redis, lines: &str) -> Reply {
    let mut client = redis.client();
    let replies = lines.split("; ").map(|line| ask(&mut client, &Vec::from_iter(line.split(' '))));
    replies.inspect(|reply| assert!(!matches!(reply, Reply::Error(_)), "{reply:?}")).last().unwrap()
}

/// Waits until a key of the cluster has this value.
pub fn arrives(cluster: &Cluster, database: &str, key: &str, value: &str) {
    let mut client = cluster.client(1);
    await_some(&format!("{key} = {value}"), || {
        ask(&mut client, &["SELECT", database]);
        (ask(&mut client, &["GET", key]) == bulk(value)).then_some(())
    });
}

#[test]
#[ignore = "needs redis-server"]
fn copy_and_stream_arrive_and_an_ended_link_is_never_flushed() {
    for diskless in ["yes", "no"] {
        let redis = Redis::start(&["--repl-diskless-sync", diskless]);
        let cluster = Cluster::start_new(1, &[]);
        send(&redis, "debug populate 5000; select 3; set old 1");
        let mut follower = caught_up(&mut follow(&redis.url(), &cluster));
        let log = follower.log_so_far().join("\n");
        assert!(log.contains("keeps only 1.0 MiB") && log.contains("loaded 5001 keys"), "{log}");
        let waited = send(&redis, "multi; select 3; incr old; select 0; del key:1; exec; wait 1 0");
        assert_eq!(waited, Reply::Integer(1));
        assert_eq!(cluster.ask(1, &["DBSIZE"]), Reply::Integer(4999));
        arrives(&cluster, "3", "old", "2");

        assert_eq!(cluster.ask(1, &["RAFT.LINK", "END"]), ok());
        assert!(follower.line().unwrap().starts_with("The link was ended"));
        assert_eq!(follower.exit_code(), Some(0));
        assert_eq!(cluster.ask(1, &["SET", "live", "1"]), ok());
        let (code, text) = outcome(&mut follow(&redis.url(), &cluster));
        assert!(code == Some(0) && text.starts_with("The link was ended"), "{text}");
        let mut replacing = follow(&redis.url(), &cluster);
        assert_eq!(fails(replacing.arg("--replace"), "--replace will not remove"), Some(1));
        assert_eq!(cluster.ask(1, &["GET", "live"]), bulk("1"));

        assert_eq!(cluster.ask(1, &["FLUSHALL"]), ok());
        let _again = caught_up(&mut replacing);
        arrives(&cluster, "3", "old", "2");
    }
}

#[test]
#[ignore = "needs redis-server"]
fn it_goes_on_in_its_database_and_copies_again_only_if_it_must() {
    let (redis, cluster) = (Redis::start(&[]), Cluster::start_new(1, &[]));
    let mut follower = caught_up(&mut follow(&redis.url(), &cluster));
    send(&redis, "select 5; set gone 1; incr count; wait 1 0");
    follower.kill();
    send(&redis, "select 5; incr count");
    follower = caught_up(&mut follow(&redis.url(), &cluster));
    send(&redis, "client kill type replica; select 5; incr count");
    arrives(&cluster, "5", "count", "3");
    assert_eq!(redis.info().number("sync_full"), 1);

    follower.kill();
    let long = format!("set long {}", "x".repeat(2 << 20));
    send(&redis, &format!("select 5; del gone; incr count; {long}; {long}; {long}"));
    follower = Process::start(&mut follow(&redis.url(), &cluster));
    follower.log_where(|line| line.contains("repl-backlog-size is too small"));
    arrives(&cluster, "5", "count", "4");
    let mut client = cluster.client(1);
    ask(&mut client, &["SELECT", "5"]);
    assert_eq!(ask(&mut client, &["GET", "gone"]), Reply::Nil);
}

#[test]
#[ignore = "needs redis-server"]
fn every_node_tells_when_the_link_was_last_fed() {
    let mut redis = Redis::start(&["--repl-ping-replica-period", "3600"]);
    let (mut cluster, http) = monitored(3);
    let _follower = caught_up(&mut follow(&redis.url(), &cluster));
    let silence = |node| metric(http(node), "raft_link_silence_seconds");
    cluster.caught_up();
    await_some("a pause", || (silence(1) >= 3.0).then_some(()));
    await_some("a heartbeat", || {
        cluster.data_nodes().into_iter().all(|node| silence(node) < 3.0).then_some(())
    });
    redis.kill();
    await_some("a silence", || (silence(1) >= 10.0).then_some(()));
    cluster.ask(2, &["RAFT.SNAPSHOT"]);
    cluster.kill(2);
    cluster.start(2);
    cluster.caught_up();
    assert!(cluster.info(2).number("link_silence_seconds") >= 10);
    for node in cluster.data_nodes() {
        cluster.log_where(node, |line| line.contains("may be stale"));
    }
    let (_, status) = outcome(raft().args(["status", "--at", &cluster.address(1)]));
    assert_eq!(status.matches("the link was last updated ").count(), 1, "{status}");
}

#[test]
#[ignore = "needs redis-server"]
fn only_what_is_committed_is_acknowledged() {
    let (redis, mut cluster) = (Redis::start(&[]), Cluster::start_new(1, &[]));
    let mut follower = caught_up(&mut follow(&redis.url(), &cluster));
    cluster.pause(1);
    assert_eq!(send(&redis, "set a 1; wait 1 500"), Reply::Integer(0));
    follower.log_where(|line| line.contains(" behind, "));
    cluster.resume(1);
    assert_eq!(send(&redis, "set a 2; wait 1 0"), Reply::Integer(1));
    assert_eq!(cluster.ask(1, &["GET", "a"]), bulk("2"));
}

#[test]
#[ignore = "needs redis-server"]
fn it_follows_a_replica_and_goes_on_through_the_fail_overs_of_the_old_servers() {
    let (first, cluster) = (Redis::start(&[]), Cluster::start_new(1, &[]));
    let second = Redis::start(&["--replicaof", "127.0.0.1", &first.port().to_string()]);
    await_some("a replica", || (second.info().text("master_link_status") == "up").then_some(()));
    send(&first, "select 7; incr count; wait 1 0");
    let mut follower = caught_up(&mut follow(&second.url(), &cluster));
    send(&first, "select 7; incr count; wait 1 0");
    send(&first, &format!("failover to 127.0.0.1 {}", second.port()));
    await_some("a master", || (second.info().text("role") == "master").then_some(()));
    send(&second, "select 7; incr count");
    arrives(&cluster, "7", "count", "3");

    follower.kill();
    await_some("a replica", || (first.info().text("master_link_status") == "up").then_some(()));
    let _follower = caught_up(&mut follow(&first.url(), &cluster));
    send(&second, "select 7; incr count");
    arrives(&cluster, "7", "count", "4");
    assert_eq!([first, second].map(|redis| redis.info().number("sync_full")), [1, 1]);
}

#[test]
#[ignore = "needs redis-server"]
fn a_master_that_comes_back_empty_does_not_empty_the_cluster() {
    let (mut redis, cluster) = (Redis::start(&[]), Cluster::start_new(1, &[]));
    send(&redis, "debug populate 10");
    caught_up(&mut follow(&redis.url(), &cluster)).kill();
    redis.kill();
    let mut follower = Process::start(&mut follow(&redis.url(), &cluster));
    follower.log_where(|line| line.ends_with("connection refused; retrying"));
    redis.restart();
    follower.log_where(|line| line.contains("with 0 keys, but the cluster has 10"));
    assert_eq!(follower.exit_code(), Some(1));
    assert_eq!(cluster.ask(1, &["DBSIZE"]), Reply::Integer(10));
    let _follower = caught_up(follow(&redis.url(), &cluster).arg("--replace"));
    assert_eq!(cluster.ask(1, &["DBSIZE"]), Reply::Integer(0));
}

#[test]
#[ignore = "needs redis-server"]
fn a_second_follower_takes_over_and_nothing_counts_twice() {
    let (redis, cluster) = (Redis::start(&[]), Cluster::start_new(1, &[]));
    let mut first = caught_up(&mut follow(&redis.url(), &cluster));
    first.signal(Signal::STOP);
    send(&redis, "incr count");
    let _second = caught_up(&mut follow(&redis.url(), &cluster));
    first.signal(Signal::CONT);
    first.log_where(|line| line.contains("another raft follow or raft import has taken over"));
    assert_eq!(first.exit_code(), Some(1));
    send(&redis, "incr count; wait 1 0");
    assert_eq!(cluster.ask(1, &["GET", "count"]), bulk("2"));
}

#[test]
#[ignore = "needs redis-server"]
fn the_old_server_has_its_own_tls_user_and_password() {
    let (authority, ports) = (CertificateAuthority::default(), Ports::claim(1).unwrap());
    let files = [authority.file(), authority.issue(&["127.0.0.1"], 4000)];
    let [ca, own] = files.each_ref().map(|file| file.to_str().unwrap());
    let port = ports.first().to_string();
    let settings = format!(
        "--tls-port {port} --tls-ca-cert-file {ca} --tls-cert-file {own} --tls-key-file {own} \
         --requirepass other --user mover on >s3cr@t +psync +replconf +info"
    );
    let redis = Redis::start(&Vec::from_iter(settings.split(' ')));
    send(&redis, "debug populate 5000");
    let mut cluster = Cluster::bootstrap(1, &[("RAFT_CLIENT_PASSWORD", "ours")]);
    cluster.start_all();
    let with = |url: &str, flags: &[&str]| {
        let mut command = follow(&url.replace("HOST", &ports.address(0).to_string()), &cluster);
        command.env("RAFT_PASSWORD", "ours").args(flags);
        command
    };
    let all = ["--old-ca", ca, "--old-cert", own];
    let stranger = CertificateAuthority::default();
    for (url, flags, why) in [
        ("redis://HOST", &[][..], "if that port uses TLS, use rediss://"),
        ("rediss://HOST", &["--old-ca", stranger.file().to_str().unwrap()], "(--old-ca)"),
        ("rediss://HOST", &all, "$REDIS_PASSWORD"),
        ("rediss://mover:s3cr@t1@HOST", &all, "WRONGPASS"),
        ("rediss://mover:s3cr@t@HOST", &all[..2], "--old-cert"),
    ] {
        let (code, text) = outcome(&mut with(url, flags));
        assert!(code != Some(0) && text.contains(why) && !text.contains("s3cr"), "{url}: {text}");
    }
    let mut following = with("rediss://mover:@HOST", &all);
    let mut follower =
        caught_up(following.arg("--allow-less-protection").env("REDIS_PASSWORD", "s3cr@t"));
    send(&redis, "set a 1; wait 1 0");
    let mut client = cluster.client(1);
    ask(&mut client, &["AUTH", "ours"]);
    assert_eq!(ask(&mut client, &["DBSIZE"]), Reply::Integer(5001));
    assert!(!follower.log_so_far().concat().contains("s3cr"));
}

#[test]
#[ignore = "needs redis-server"]
fn servers_that_cannot_be_followed_leave_the_cluster_as_it_is() {
    let cluster = Cluster::start_new(1, &[]);
    for (settings, why) in [
        (&["--cluster-enabled", "yes"][..], "is part of a Redis Cluster"),
        (&["--rename-command", "psync", ""], "use raft import"),
        (&["--user", "default", "on", "nopass", "~*", "+@all", "-psync"], "+psync +replconf"),
    ] {
        assert_eq!(fails(&mut follow(&Redis::start(settings).url(), &cluster), why), Some(1));
    }
    assert_eq!(cluster.ask(1, &["SET", "a", "1"]), ok());
}

#[test]
#[ignore = "needs redis-server"]
fn a_terminal_shows_the_state_in_one_line() {
    let (redis, cluster) =
        (Redis::start(&["--rdb-key-save-delay", "500"]), Cluster::start_new(1, &[]));
    send(&redis, "debug populate 2000");
    let mut terminal = Terminal::start(&mut follow(&redis.url(), &cluster));
    terminal.shows("\r\x1b[Kreceiving the copy");
    terminal.shows("\r\x1b[Kcaught up; 0 writes per second");
    cluster.ask(1, &["RAFT.LINK", "END"]);
    terminal.shows("\r\x1b[KThe link was ended");
    terminal.ends_with(0);
}
