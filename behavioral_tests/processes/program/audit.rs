//! The audit trail in the server log.

use std::io::Write;
use std::net::TcpStream;

use client::{Client, Reply};

use super::encryption::succeeds;
use crate::common::cluster::{Cluster, ask, bulk, ok};
use crate::common::raft;

/// Returns a node's next audit line, from the word `user` on.
fn next(cluster: &mut Cluster, node: usize) -> String {
    let line = cluster.log_where(node, |line| line.contains(" audit user="));
    line.split_once(" audit ").unwrap().1.to_owned()
}

fn command(line: &str) -> &str {
    line.split_once(" outcome=done command=").unwrap_or_else(|| panic!("{line}")).1
}

fn address(client: &mut Client) -> String {
    let Reply::Bulk(line) = ask(client, &["CLIENT", "INFO"]) else { panic!("no line") };
    String::from_utf8(line).unwrap().split(' ').nth(1).unwrap().replace("addr=", "")
}

#[test]
fn a_change_is_logged_with_its_user_address_and_index_at_the_leader_and_at_a_follower() {
    let mut cluster = Cluster::start_new(3, &[]);
    let leader = cluster.leader();
    assert_eq!(
        cluster.ask(leader, &["ACL", "SETUSER", "ann", "on", ">sesame", "~*", "+@all"]),
        ok()
    );
    assert_eq!(command(&next(&mut cluster, leader)), "acl|setuser \"ann\"");
    for node in [leader, cluster.others(leader)[0]] {
        let mut ann = cluster.client(node);
        assert_eq!(ask(&mut ann, &["AUTH", "ann", "sesame"]), ok());
        ask(&mut ann, &["SELECT", "4"]);
        let from = address(&mut ann);
        for (words, logged) in [
            (&["FLUSHDB"][..], "flushdb \"4\""),
            (
                &["CONFIG", "SET", "timeout", "300", "maxmemory", "1gb"],
                "config|set \"maxmemory\" \"timeout\"",
            ),
            (&["ACL", "DELUSER", "bob"], "acl|deluser \"bob\""),
            (&["RAFT.SET", "lease", &node.to_string()], &format!("raft.set \"lease\" \"{node}\"")),
        ] {
            assert!(!matches!(ask(&mut ann, words), Reply::Error(_)));
            let index = cluster.caught_up();
            let wanted =
                format!("user=\"ann\" client={from} index={index} outcome=done command={logged}");
            assert_eq!(next(&mut cluster, node), wanted);
        }
    }
    for node in cluster.all() {
        assert!(!cluster.log(node).concat().contains("sesame"));
    }
}

#[test]
fn only_changes_are_logged_however_they_are_sent() {
    let mut cluster = Cluster::start_new(1, &[]);
    let mut client = cluster.client(1);
    assert_eq!(ask(&mut client, &["CONFIG", "SET", "loglevel", "nothing"]), ok());
    assert_eq!(command(&next(&mut cluster, 1)), "config|set \"loglevel\"");

    let requests = "set a 1; flushall nonsense; get a; swapdb 0 1; \
                    watch w; set w 1; multi; flushall; exec; \
                    multi; select 2; flushdb nonsense; set b 1; flushdb; exec; get b; \
                    acl setuser >sesame";
    let requests = Vec::from_iter(requests.split("; ").map(|it| Vec::from_iter(it.split(' '))));
    client.send_all(&requests).unwrap();
    let replies = Vec::from_iter(requests.iter().map(|_| client.receive().unwrap()));
    assert_eq!((&replies[2], &replies[3], &replies[15]), (&bulk("1"), &ok(), &Reply::Nil));
    for logged in ["swapdb \"0\" \"1\"", "flushdb \"2\"", "acl|setuser \"(redacted)\""] {
        assert_eq!(command(&next(&mut cluster, 1)), logged);
    }

    let Reply::Integer(session) = ask(&mut client, &["RAFT.SESSION", "OPEN"]) else {
        panic!("none")
    };
    let session = session.to_string();
    ask(&mut client, &["RAFT.DO", &session, "1", "FLUSHDB", "nonsense"]);
    assert_eq!(ask(&mut client, &["RAFT.DO", &session, "2", "FLUSHALL"]), ok());
    assert_eq!(command(&next(&mut cluster, 1)), "flushall");

    ask(&mut client, &["ACL", "DELUSER", "a\"\n\u{1b}[2J"]);
    assert_eq!(command(&next(&mut cluster, 1)), r#"acl|deluser "a\"\n\x1b[2J""#);
}

#[test]
fn the_flush_of_a_script_is_logged_once_unless_it_is_rolled_back() {
    let mut cluster = Cluster::start_new(1, &[]);
    cluster.ask(1, &["ACL", "SETUSER", "ann", "on", ">sesame", "~*", "+@all"]);
    cluster.ask(1, &["CONFIG", "SET", "maxmemory", "1mb"]);
    cluster.log_where(1, |line| line.contains("command=config|set"));
    for database in ["3", "4"] {
        let mut ann = cluster.client(1);
        assert_eq!(ask(&mut ann, &["AUTH", "ann", "sesame"]), ok());
        let too_large = "redis.call('flushall') redis.call('setrange', 'a', 60000000, 'x')";
        assert!(matches!(ask(&mut ann, &["EVAL", too_large, "0"]), Reply::Error(_)));
        let flush = "redis.call('select', ARGV[1]) return redis.call('flushdb')";
        assert_eq!(ask(&mut ann, &["EVAL", flush, "0", database]), ok());
        let index = cluster.caught_up();
        let wanted = format!(
            "user=\"ann\" client=- index={index} outcome=done command=script-flush \"{database}\""
        );
        assert_eq!(next(&mut cluster, 1), wanted);
        cluster.kill(1);
        cluster.start(1);
    }
}

#[test]
fn a_change_whose_outcome_the_client_never_learns_is_logged() {
    let mut cluster = Cluster::start_new(3, &[]);
    let leader = cluster.leader();
    let mut client = TcpStream::connect(cluster.address(leader)).unwrap();
    cluster.others(leader).into_iter().for_each(|node| cluster.pause(node));
    client.write_all(b"FLUSHALL\r\n").unwrap();
    drop(client);
    assert!(next(&mut cluster, leader).ends_with("index=- outcome=unknown command=flushall"));
}

#[test]
fn a_start_from_a_backup_is_logged() {
    let (mut cluster, directory) = (Cluster::start_new(1, &[]), tempfile::tempdir().unwrap());
    let (index, file) = (cluster.caught_up(), directory.path().join("backup.raft"));
    succeeds(raft().arg("backup").arg(&file).args(["--at", &cluster.address(1)]));
    cluster.kill(1);
    let config = cluster.data_directory(1).with_extension("toml");
    succeeds(raft().arg("restore").arg(&file).arg("--config").arg(config));
    cluster.start_node(1).unwrap();
    let wanted = format!("user=local client=- index={index} outcome=done command=restore");
    assert_eq!(next(&mut cluster, 1), wanted);
}

#[test]
fn a_staging_copy_and_a_removed_member_are_logged() {
    let (mut cluster, directory) = (Cluster::start_new(3, &[]), tempfile::tempdir().unwrap());
    let node = cluster.leader();
    let at = cluster.address(node);
    let run = |line: &str| {
        succeeds(raft().current_dir(&directory).env("RAFT_AT", &at).args(line.split(' ')))
    };
    cluster.ask(node, &["MSET", "shop:1", "a", "shop:2", "b", "other", "c"]);
    run("backup staging.raft --keys shop:*");
    run("import staging.raft --keys shop:* --overwrite");
    assert_eq!(command(&next(&mut cluster, node)), "import \"0\"");
    run("import staging.raft --replace");
    assert!(command(&next(&mut cluster, node)).starts_with("raft.link|begin \"staging.raft\""));
    assert_eq!(command(&next(&mut cluster, node)), "raft.link|end");
    assert_eq!(cluster.ask(node, &["DBSIZE"]), Reply::Integer(2));

    let other = cluster.others(node)[0];
    run(&format!("member remove {other} --yes"));
    let line = next(&mut cluster, node);
    assert!(
        command(&line).starts_with("raft.member|remove") && !line.contains("index=-"),
        "{line}"
    );
}
