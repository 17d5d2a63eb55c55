//! `COMMAND` describes each command as Redis does.

use std::collections::BTreeSet;

use redis_server::replies::{bulk_content, split_array};

use crate::redis::{DESCRIBED_AS_IN_7_4, Redis};
use crate::resp_server::{open, pipeline};

fn items(array: &[u8]) -> Vec<&[u8]> {
    split_array(array).unwrap_or_else(|| panic!("no array: {}", array.escape_ascii()))
}

fn text(reply: &[u8]) -> String {
    String::from_utf8_lossy(bulk_content(reply).unwrap_or(reply)).trim_end().replace("\r\n", " ")
}

fn words(array: &[u8]) -> BTreeSet<String> {
    items(array).into_iter().map(text).collect()
}

#[test]
fn every_command_is_listed_once() {
    let server = open(|_| {});
    let mut client = server.connect();
    let all = client.call("command");
    let names: Vec<String> = items(&all).into_iter().map(|info| text(items(info)[0])).collect();
    assert_eq!(names, Vec::from_iter(redis_server::commands()));
    assert_eq!(client.text("command count"), format!(":{}\r\n", names.len()));
    assert_eq!(items(&client.call("command docs")).len(), 2 * names.len());
    assert!(text(&client.call("command docs get")).ends_with("group $6 string"));
    let acl = client.text("command info acl");
    assert!(acl.contains("acl|setuser") && acl.contains("acl|whoami"), "{acl}");
}

#[test]
fn short_requests_cannot_fill_the_memory_with_descriptions() {
    let server = open(|_| {});
    let mut client = server.connect();
    let many = format!("command info{}", " get".repeat(1025));
    assert!(client.text(&many).starts_with("-ERR COMMAND takes at most"));
    client.call("setrange long 67108700 x");
    client.send(&pipeline("multi \n get long \n command \n command \n exec"));
    let replies: Vec<_> = (0..5).map(|_| client.reply()).collect();
    assert!(replies[4].ends_with(b"exceed 64 MiB; not executed\r\n"));
}

/// Returns a description without what the manual says to differ.
fn comparable(name: &str, reply: &[u8]) -> String {
    let fields = items(items(reply)[0]);
    let only_redis_allows_in_scripts = name.ends_with("|help")
        || name == "memory|stats"
        || ["command", "slowlog", "info", "readonly", "readwrite", "lastsave", "cluster", "asking"]
            .contains(&name.split('|').next().expect("a name"));
    let mut flags = words(fields[2]);
    flags.retain(|flag| match flag.as_str() {
        "+skip_monitor" | "+skip_slowlog" | "+allow_busy" | "+no_async_loading" => false,
        "+noscript" => !only_redis_allows_in_scripts,
        _ => true,
    });
    let without_notes = |spec| text(&items(spec).last_chunk::<6>().expect("three fields").concat());
    let specs: Vec<String> = items(fields[8]).into_iter().map(without_notes).collect();
    format!("{:?} {flags:?} {specs:?}", [0, 1, 3, 4, 5, 6].map(|at| text(fields[at])))
}

pub fn compare(redis: &mut Redis, names: &[&str]) {
    let server = open(|_| {});
    let (mut ours, mut theirs) = (server.connect(), redis.connect());
    let mut differences = String::new();
    for name in names {
        let request = format!("command info {name}");
        let [ours, theirs] =
            [ours.call(&request), theirs.call(&request)].map(|reply| comparable(name, &reply));
        if ours != theirs {
            differences += &format!("ours:   {ours}\ntheirs: {theirs}\n");
        }
    }
    assert!(differences.is_empty(), "{differences}");
}

#[test]
#[ignore = "needs redis-server 7.0"]
fn arity_flags_keys_and_categories_are_those_of_redis() {
    let (server, mut redis) = (open(|_| {}), Redis::start());
    let (mut ours, mut theirs) = (server.connect(), redis.connect());
    let mut names = words(&ours.call("command list"));
    names.retain(|name| redis.knows(name) && !DESCRIBED_AS_IN_7_4.contains(&name.as_str()));
    compare(&mut redis, &Vec::from_iter(names.iter().map(String::as_str)));
    for filter in ["aclcat STRING", "aclcat admin", "aclcat x", "pattern Cl*", "module x"] {
        let request = format!("command list filterby {filter}");
        let [ours, theirs] = [ours.call(&request), theirs.call(&request)].map(|all| words(&all));
        assert_eq!(&ours & &names, &theirs & &names, "{filter}");
    }
}
