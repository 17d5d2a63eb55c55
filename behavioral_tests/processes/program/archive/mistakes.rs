//! A mistake is found in an archive or a stopped node's log, and only that is undone.

use std::fs;
use std::path::Path;
use std::process::Output;
use std::time::UNIX_EPOCH;

use client::Reply;
use rustix::process::Signal;

use super::Archive;
use crate::common::cluster::{Cluster, ask, await_some};
use crate::common::raft;
use crate::program::output::{done, failed};

fn call(cluster: &Cluster, line: &str) -> Reply {
    let reply = cluster.ask(1, &Vec::from_iter(line.split('|')));
    assert!(!matches!(reply, Reply::Error(_)), "{line}: {reply:?}");
    reply
}

/// Sends a write to the leader, and returns the index of its entry.
fn write(cluster: &Cluster, line: &str) -> u64 {
    let mut client = cluster.client(cluster.leader());
    let reply = ask(&mut client, &Vec::from_iter(line.split('|')));
    assert!(!matches!(reply, Reply::Error(_)), "{line}: {reply:?}");
    let Reply::Bulk(position) = ask(&mut client, &["raft.position"]) else { panic!("no text") };
    String::from_utf8(position).unwrap().split_once('@').unwrap().0.parse().unwrap()
}

fn on(command: &str, source: &Path, options: &str) -> Output {
    raft().arg(command).arg(source).args(options.split('|')).output().unwrap()
}

/// Returns the `--until` of each change that is listed, and the rest of its line.
fn changes(source: &Path, options: &str) -> Vec<(String, String)> {
    let listed = done(&on("inspect", source, options));
    let changes =
        listed.lines().filter_map(|line| line.split_once("  --until ")?.1.split_once("  "));
    changes.map(|(until, rest)| (until.to_owned(), rest.to_owned())).collect()
}

#[test]
fn a_deleted_key_is_found_and_brought_back_with_its_ttl() {
    let (mut cluster, archive) = (Cluster::start_new(1, &[]), Archive::new());
    let mut archiver = archive.start(&cluster, &[]);
    for line in
        ["mset|kunde:müller|1||empty|other|2", "eval|redis.call('del', 'kunde:' .. 'müller')|0"]
    {
        call(&cluster, line);
    }
    let expiring = "eval|redis.call('hset', 'cart', 'a', 1, 'b', 2) redis.call('hpexpire', 'cart', 900, 'fields', 1, 'a') redis.call('set', 'code', 7, 'px', 900)|0";
    let with_ttls = write(&cluster, expiring);
    await_some("the expiry", || (call(&cluster, "exists|code") == Reply::Integer(0)).then_some(()));
    for line in ["set|kunde:meier|3", "swapdb|0|2", "flushall", "set|other|new"] {
        call(&cluster, line);
    }
    archiver.signal(Signal::TERM);
    assert_eq!(archiver.exit_code(), Some(0));

    let (place, at) = (archive.0.path(), cluster.address(1));
    let found = changes(place, "--keys|kunde:*|--keys|code");
    let expected = [
        "set kunde:müller  by mset kunde:müller 1 \"\" empty other 2",
        "del kunde:müller  by eval ",
        "set code  by eval ",
        "expire code  by eval ",
        "expired code",
        "set kunde:meier  by set",
        "del kunde:meier  by swapdb 0 2",
        "changed [2] kunde:meier  by swapdb 0 2",
        "del [2] kunde:meier  by flushall",
    ];
    let is_expected = found.iter().zip(expected).all(|((_, line), start)| line.starts_with(start));
    assert!(is_expected && found.len() == expected.len(), "{found:#?}");

    let import = |options: &str| done(&on("import", place, &format!("--at|{at}|{options}")));
    let before_deletion = format!("--until|{}|--keys|*", found[1].0);
    let plan = import(&format!("{before_deletion}|--dry-run"));
    assert!(
        plan.starts_with("add \"\"\nadd kunde:müller\nkeep other\nadd started\nwould "),
        "{plan}"
    );
    assert_eq!(call(&cluster, "dbsize"), Reply::Integer(1));
    assert!(import(&before_deletion).contains(": 3 keys; kept 1 existing key"));
    assert_eq!(call(&cluster, "exists|kunde:müller|"), Reply::Integer(2));

    let expiring = format!("--until|{with_ttls}|--keys|code|--keys|cart");
    assert!(import(&format!("{expiring}|--dry-run")).starts_with("add cart\nexpired code\n"));
    let before_import = cluster.info(1).number("raft_commit_index");
    assert!(import(&format!("{expiring}|--keep-ttl")).contains(": 2 keys\n"));
    await_some("the new expiry", || {
        (call(&cluster, "hlen|cart") == Reply::Integer(1)).then_some(())
    });

    cluster.kill(1);
    assert_eq!(
        changes(&cluster.data_directory(1), "--keys|kunde:*|--keys|code")[..found.len()],
        found
    );
    let later =
        changes(&cluster.data_directory(1), &format!("--keys|c[ao]*|--since|{before_import}"));
    for event in ["restore code", "expired code", "hexpire cart", "hexpired cart"] {
        assert!(later.iter().any(|(_, line)| line.starts_with(event)), "{event}: {later:#?}");
    }
}

#[test]
#[ignore = "slow"]
fn a_typed_time_is_shown_with_its_entry_and_half_an_import_is_refused() {
    let (mut cluster, archive) = (Cluster::start_new(1, &[]), Archive::new());
    let mut archiver = archive.start(&cluster, &[]);
    archive.set(&cluster, "a");
    let moment = UNIX_EPOCH.elapsed().unwrap().as_secs_f64() + 0.3; // the log's clock may lag
    await_some("a later time", || {
        (UNIX_EPOCH.elapsed().unwrap().as_secs_f64() > moment + 0.3).then_some(())
    });
    let during = write(&cluster, "raft.link|begin|monday.raft|replace");
    let before = during - 1;
    call(&cluster, "raft.link|end|discard");
    call(&cluster, "raft.link|begin|tuesday.raft|replace");
    archiver.signal(Signal::TERM);
    assert_eq!(archiver.exit_code(), Some(0));
    cluster.kill(1);

    let listed = done(&archive.inspect(&[]));
    assert!(
        listed.contains(&format!("\nexcept between {before}@"))
            && listed.contains("\nexcept after "),
        "{listed}"
    );
    for (number, source) in [archive.0.path(), &cluster.data_directory(1)].into_iter().enumerate() {
        let file = cluster.directory().join(format!("saved-{number}"));
        let save =
            |until: &str| on("restore", source, &format!("--save|{}{until}", file.display()));
        failed(&save(""), 65, "tuesday.raft were only half loaded");
        failed(
            &save(&format!("|--until|{during}")),
            65,
            &format!("half loaded; --until {before}@"),
        );
        let report = done(&save(&format!("|--until|@{moment:.3}")));
        let named = report.split_once("pass --until ").and_then(|(_, rest)| rest.split_once('@'));
        let named = named.and_then(|(index, _)| index.parse::<u64>().ok()).expect(&report);
        assert!(report.contains(": 2 keys") && named <= before, "{report}");
    }
    failed(&archive.restore(Some(&format!("{moment:.0}"))), 65, "for a Unix timestamp, use @");
    failed(&archive.restore(Some("3 days ago")), 65, "Z is too early");
}

#[test]
#[ignore = "slow"]
fn the_longest_element_is_imported() {
    let cluster = Cluster::start_new(1, &[("RAFT_CLIENT_TIMEOUT", "60s")]);
    let (file, at) = (cluster.directory().join("backup"), cluster.address(1));
    call(&cluster, &format!("rpush|list|{}", "x".repeat((64 << 20) - 100)));
    call(&cluster, "rpush|list|last");
    done(&on("backup", &file, &format!("--at|{at}")));
    call(&cluster, "flushall");
    done(&on("import", &file, &format!("--at|{at}|--keys|*")));
    assert_eq!(
        [call(&cluster, "llen|list"), call(&cluster, "ttl|list")],
        [2, -1].map(Reply::Integer)
    );
}

#[test]
fn one_import_undoes_a_flush_of_one_database() {
    let (cluster, archive) = (Cluster::start_new(1, &[]), Archive::new());
    let mut archiver = archive.start(&cluster, &[]);
    let (place, at) = (archive.0.path(), cluster.address(1));
    let in_database = |number: u8, line: &str| {
        let url = format!("redis://{at}/{number}");
        done(&raft().args(["cli", "--at", &url]).args(line.split(' ')).output().unwrap())
    };
    for (number, line) in
        [(3, "set a 3"), (4, "mset a 4 b 4"), (4, "flushdb"), (3, "del a"), (4, "set b new")]
    {
        in_database(number, line);
    }
    archiver.signal(Signal::TERM);
    assert_eq!(archiver.exit_code(), Some(0));

    let found = changes(place, "--db|4");
    let flush =
        found.iter().find(|(_, line)| line.starts_with("del [4] a ") && line.ends_with("flushdb"));
    assert!(found.len() == 5 && changes(place, "--db|3|--db|4|--keys|a").len() == 4, "{found:#?}");
    let import = |at: &str, options: &str| {
        on("import", place, &format!("--at|{at}|--until|{}|{options}", flush.unwrap().0))
    };
    failed(&import(&at, "--db|5"), 1, "is in database 5");
    failed(&import(&at, "--db|16"), 2, "from 0 to 15");
    failed(&import(&format!("redis://{at}/3"), "--db|4"), 2, "names database 3");
    assert!(done(&import(&at, "--db|4")).contains(": 1 key; kept 1 existing key"));
    assert_eq!([in_database(4, "mget a b"), in_database(3, "exists a")], ["4\nnew\n", "0\n"]);
}

#[test]
fn a_partial_copy_has_no_users_and_replaces_data_only_if_confirmed() {
    let mut cluster = Cluster::start_new(1, &[]);
    for line in [
        "config|set|changes-max-bytes|1mb",
        "acl|setuser|production|on|>hush",
        "mset|wanted|1|confidential|2",
        "move|wanted|4",
    ] {
        call(&cluster, line);
    }
    let (at, directory) = (cluster.address(1), tempfile::tempdir().unwrap());
    let [all, copy] = ["all", "copy"].map(|name| directory.path().join(name));
    done(&on("backup", &all, &format!("--at|{at}")));
    for (options, has_users) in
        [("--db|4", false), ("--keys|w*", false), ("--db|4|--with-users", true)]
    {
        for (command, file, more) in [
            ("backup", &copy, format!("--at|{at}")),
            ("restore", &all, format!("--save|{}", copy.display())),
        ] {
            assert!(done(&on(command, file, &format!("{more}|{options}"))).contains(": 1 key "));
            let stored = String::from_utf8_lossy(&fs::read(&copy).unwrap()).into_owned();
            let found = ["wanted", "confidential", "production"].map(|word| stored.contains(word));
            assert_eq!(found, [true, false, has_users], "{command} {options}");
            fs::remove_file(&copy).unwrap();
        }
    }

    cluster.kill(1);
    let restore = |data: &Path, more: &str| {
        on("restore", &all, &format!("--data|{}|--db|4{more}", data.display()))
    };
    failed(&restore(&cluster.data_directory(1), ""), 2, "discards all other keys, and all users");
    assert!(!cluster.data_directory(1).join("restore-pending").exists());
    done(&restore(&directory.path().join("empty"), ""));
    failed(&restore(&cluster.data_directory(1), "|--yes"), 1, "has changes to the users");
    done(&restore(&cluster.data_directory(1), "|--yes|--with-users"));
}
