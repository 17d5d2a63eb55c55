//! Append-only files, their directories, and the users beside them.

use std::fs;

use migration::files::Files;
use store::arguments::Arguments;

use crate::{aof, ask, directory, drops, filled, rdb, refused, requests, requests_of};

#[test]
fn commands_come_with_their_databases_and_without_what_is_around_them() {
    let commands = aof("SELECT 2; incr a; MULTI; incr b; select 3; incr c; exec; incr d");
    let file = [b"#TS:1700000000\r\n", &commands[..], b"#TS:1700000001\r\n"].concat();
    assert_eq!(requests(&file, "").unwrap(), "2 incr a; 2 incr b; 3 incr c; 3 incr d;");
    let piped = [rdb(&[b"\x00\x01a\x011"]), b"0123456789abcdef".repeat(3)[..40].into()].concat();
    assert_eq!(requests(&piped, "").unwrap(), "0 SET a 1;");
}

#[test]
fn a_torn_end_needs_its_flag_and_takes_its_whole_transaction_along() {
    let (first, transfer) = (aof("set a 1"), aof("multi; decr a; incr b; exec"));
    for end in 1..transfer.len() {
        let file = [&first, &transfer[..end]].concat();
        let place = format!("at byte {}: the last {end} bytes", first.len());
        refused(requests(&file, ""), &[&place, "--drop torn-end"]);
        let all = requests(&file, "torn-end").unwrap();
        assert!(all.starts_with("0 set a 1; dropped (torn-end): the last "), "{all}");
    }
}

#[test]
fn zeros_count_as_a_torn_end_only_at_the_end() {
    let (first, transfer, zeros) = (aof("set a 1"), aof("multi; del b; exec"), vec![0; 150_000]);
    for end in 0..transfer.len() {
        let file = [&first, &transfer[..end], &zeros].concat();
        refused(requests(&file, ""), &[&format!("last {} bytes", end + zeros.len()), "torn-end"]);
        assert!(requests(&file, "torn-end").unwrap().starts_with("0 set a 1; dropped"));
    }
    refused(requests(&[&first[..], &zeros, &first].concat(), "torn-end"), &["redis-check-aof"]);
    let store = filled(&client::request(&[&b"set"[..], b"a", &zeros])).unwrap();
    assert_eq!([ask(&store, "strlen a"), ask(&store, "bitcount a")], [":150000", ":0"]);
}

#[test]
fn commands_that_cannot_be_applied_are_told_with_their_keys() {
    for (lines, kind) in
        [("JSON.SET k $ 1", "modules"), ("select 16; del k; select 0", "databases")]
    {
        let file = aof(&format!("{lines}; incr a"));
        refused(requests(&file, ""), &["key \"k\"", &format!("--drop {kind}")]);
        assert!(requests(&file, kind).unwrap().starts_with("0 incr a; dropped"));
    }
    refused(filled(&aof("set k v; lpush k 1")), &["at byte 27", "LPUSH \"k\"", "WRONGTYPE"]);
    refused(filled(&aof("nosuch k")), &["NOSUCH \"k\""]);
    refused(requests(&aof("exec"), ""), &["without MULTI"]);
    refused(requests(&aof("multi; incr a; multi; exec"), ""), &["nested MULTI"]);
    refused(requests(b"*2\r\n$3\r\ndel\r\n$1\r\nkey\r\n", "torn-end"), &["damaged"]);
}

#[test]
fn entries_of_producers_come_without_their_ids_if_the_flag_says_so() {
    let file = aof("xadd s 1 idmp a; xadd s maxlen ~ 5 IDMP p i 2 f v; xadd s idmpauto p 3 f v; \
                    xidmprecord s p i 2");
    refused(requests(&file, ""), &["at byte 45", "key \"s\"", "--drop producers"]);
    let all = requests(&file, "producers").unwrap();
    let kept = "0 xadd s 1 idmp a; 0 xadd s maxlen ~ 5 2 f v; 0 xadd s 3 f v; dropped (producers)";
    assert!(all.starts_with(kept) && all.ends_with("and 2 more"), "{all}");
}

const BASE: &str = "file a.2.base.rdb seq 2 type b\n";
const SECOND: &str = "file a.2.incr.aof seq 2 type i\n";
const THIRD: &str = "file a.3.incr.aof seq 3 type i\n";

fn listed(manifest: &str) -> tempfile::TempDir {
    directory(&[
        ("a.manifest", manifest.as_bytes()),
        ("temp-a.manifest", b"half"),
        ("a.1.incr.aof", &aof("incr history")),
        ("a.2.base.rdb", &rdb(&[b"\xfa\x08aof-base\xc0\x01\x00\x01a\x011"])),
        ("a.2.incr.aof", &aof("select 1; incr b")),
        ("a.3.incr.aof", &aof("incr c")),
    ])
}

#[test]
fn a_directory_is_read_by_its_manifest() {
    let history = "file a.1.incr.aof seq 1 type h\n";
    let typed = "\u{feff}# note\r\n\r\n type i  seq 2\tfile \"a.2.incr.aof\" startoffset 7\r\n";
    for manifest in [[BASE, history, SECOND, THIRD].concat(), [typed, THIRD, BASE.trim()].concat()]
    {
        let directory = listed(&manifest);
        for path in [directory.path(), &directory.path().join("a.manifest")] {
            assert_eq!(requests_of(path, "").unwrap(), "0 SET a 1; 1 incr b; 0 incr c;");
        }
    }
}

#[test]
fn no_part_of_a_directory_passes_for_all() {
    for (lines, what) in [
        (&[BASE, SECOND][..], "does not list \"a.3.incr.aof\""),
        (&[SECOND, THIRD], "does not list \"a.2.base.rdb\""),
        (&[BASE, "file a.1.incr.aof seq 1 type i\n", THIRD], "is missing before line 3"),
        (&[BASE, THIRD, SECOND], "line 3 lists a second base file, or is out of order"),
        (
            &[BASE, SECOND, THIRD, "file a.4.incr.aof seq 4 type i"],
            "\"a.4.incr.aof\", which is missing",
        ),
        (&[BASE, SECOND, "file a.3.incr.aof seq"], "line 3 does not have the form"),
        (&["file ../a seq 1 type b"], "outside of the directory"),
    ] {
        refused(requests_of(listed(&lines.concat()).path(), "torn-end"), &[what]);
    }
    let directory = listed(&[BASE, SECOND, THIRD].concat());
    let [base, second] = ["a.2.base.rdb", "a.2.incr.aof"].map(|name| directory.path().join(name));
    for part in [&base, &second] {
        refused(requests_of(part, ""), &["only one part", "base"]);
    }
    assert!(requests(&fs::read(base).unwrap(), "").unwrap().contains("later writes"));
    fs::write(second, &aof("incr b")[..9]).unwrap();
    refused(
        requests_of(directory.path(), "torn-end"),
        &["a.2.incr.aof, at byte 0", "not the last file"],
    );
}

/// Returns the requests for a file of users in the directory above that of append-only files.
fn users(text: &str, dropped: &str) -> Result<Vec<String>, String> {
    let directory = directory(&[
        ("users.acl", text.as_bytes()),
        ("dir/a.manifest", b"file a seq 1 type i"),
        ("dir/a", b""),
    ]);
    let files = Files::open(&directory.path().join("dir")).unwrap();
    let users = files.users(None, &drops(dropped)).map_err(|failure| failure.to_string())?;
    let line = |request: Vec<u8>| Vec::from_iter(Arguments::decode_unchecked(&request)).join(&b' ');
    let requests = users.into_iter().flat_map(|users| users.requests);
    Ok(requests.map(|request| String::from_utf8(line(request)).unwrap()).collect())
}

#[test]
fn users_come_with_hashed_passwords_and_errors_show_none() {
    let text = "user default off\r\n\r\n# staff\r\nuser\tada on >abc alldbs (~a*  +get)\r\n";
    let hash = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
    let ada = format!("ACL SETUSER ada reset on #{hash} (~a* +get)");
    assert_eq!(users(text, "").unwrap(), [&ada, "ACL SETUSER default reset off"]);
    assert_eq!(users("nonsense", "users").unwrap(), [""; 0]);
    for (text, what) in [
        ("user a on\nuser b -flushal", "line 2: user \"b\": \"-flushal\" is refused"),
        ("user a db=1", "\"db=1\" is refused"),
        ("user a ~* ~b", "word 4 of the line is refused"),
        ("user a on >top secret", "line 1: user \"a\": word 5 of the line is refused"),
        ("user a (>secret +get)", "a rule is refused"),
        ("user a (>secret", "parenthesis"),
        ("user a\nuser a", "occurs twice"),
        ("requirepass secret", "line 1: it does not have the form"),
    ] {
        refused(users(text, ""), &[what, "--drop users"]);
        assert!(!users(text, "").unwrap_err().contains("secret"), "{text}");
    }
}

#[test]
fn rules_keep_the_meaning_that_they_had_at_their_server() {
    for (version, given, rules, note) in [
        (9, "on +get", "on +get &*", "all, as in Redis 6"),
        (10, "on +get", "on +get", "none, as in Redis 7"),
        (9, "&a +host: +POST -stralgo", "&a", "\"+host:\" \"+POST\" \"-stralgo\""),
        (9, "&a +@all -@admin", "&a +@all -@admin +role", ""),
        (
            9,
            "&a +@connection +select|1",
            "&a +@connection +select|1 -select +select|1 -readonly -readwrite -asking -wait",
            "",
        ),
        (14, "-@array (+json.get ~a +get -@search)", "( ~a +get)", "\"-@search\""),
    ] {
        let (head, line) = (format!("REDIS{version:04}"), format!("user a {given}"));
        let directory = directory(&[("dump.rdb", head.as_bytes()), ("users.acl", line.as_bytes())]);
        let files = Files::open(&directory.path().join("dump.rdb")).unwrap();
        let users = files.users(None, &drops("")).unwrap().unwrap();
        let words =
            Vec::from_iter(Arguments::decode_unchecked(&users.requests[0]).skip(4)).join(&b' ');
        assert_eq!(String::from_utf8(words).unwrap(), rules);
        assert!(users.notes.concat().contains(note), "{:?}", users.notes);
    }
}
