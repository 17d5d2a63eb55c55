//! RDB files.

use std::io::{BufRead, BufReader};

use migration::files;

use crate::{aof, ask, drops, filled, rdb, refused, requests};

const A: &[u8] = b"\x00\x01a\x011";
const Z: &[u8] = b"\x00\x01z\x019";
/// The id of the type `ReJSON-RL`, and one field of each kind.
const OF_MODULE: &[u8] =
    b"\x81\x45\xe2\x52\x38\xdf\x91\x2c\x03\x01\x05\x02\x05\x03four\x04eight...\x05\x02ab\x00";

#[test]
fn marks_are_read_and_hold_for_one_key() {
    let file = rdb(&[
        b"\xfa\x03lua\x08return 1\xfa\x05ctime\xc0\x01\xfe\x03\xfb\x02\x01\xf4\x01\x02\x03",
        b"\xfd\x02\0\0\0\xf8\x40\x80\xf9\xff",
        A,
        b"\x02\x05empty\x00\xfc\x07\0\0\0\0\0\0\0\x02\x01s\x01\x01m",
        Z,
    ]);
    let all = "0 SCRIPT LOAD return 1; 3 SET a 1 PXAT 2000; 3 DEL s; 3 SADD s m; 3 PEXPIREAT s 7; \
               3 SET z 9;";
    assert_eq!(requests(&file, "").unwrap(), all);
}

#[test]
fn the_reader_stops_at_the_end_and_tells_the_database_of_the_stream() {
    let old = [b"REDIS0004", A, b"\xff"].concat();
    for (file, database) in [(rdb(&[b"\xfa\x0erepl-stream-db\xc0\x05", A]), 5), (old, 0)] {
        let bytes = [&file[..], b"next"].concat();
        let mut input = BufReader::new(&bytes[..]);
        let summary = files::rdb(&mut input, "copy", &drops(""), &mut |_, _| Ok(())).unwrap();
        assert_eq!((summary.keys, summary.stream_database), (1, database));
        assert_eq!(input.fill_buf().unwrap(), b"next");
    }
}

#[test]
fn a_file_that_is_cut_anywhere_is_refused() {
    let file = rdb(&[A, b"\x01\x04list\x02\x01x\x01y", Z]);
    for end in 5..file.len() {
        refused(requests(&file[..end], "torn-end"), &["truncated"]);
    }
    refused(requests(&file[..22], ""), &["at byte 14: key \"list\" of database 0"]);
}

#[test]
fn faults_are_told_with_their_keys() {
    let mut summed = rdb(&[A]);
    *summed.last_mut().unwrap() = 1;
    let rows: [(Vec<u8>, &[&str]); 11] = [
        (summed, &["checksum mismatch"]),
        (b"REDIS0016\xff".into(), &["version 16", "newer"]),
        (b"VALKEY081\xff".into(), &["version 81", "newer"]),
        (b"REDIS0080\xff".into(), &["version 80", "newer"]),
        (b"VALKEY080\xf3".into(), &["slots were being migrated"]),
        (rdb(&[b"\x00\x02\x1b\n\x81\x7f\0\0\0\0\0\0\0"]), &["key \"\\x1b\\n\"", "a length in it"]),
        (rdb(&[b"\x04\x01h\x80\x7f\0\0\0\x01f\x01v"]), &["key \"h\"", "damaged"]),
        (rdb(&[b"\x10\x01h\x09\x09\0\0\0\x01\0\x85a\xff"]), &["key \"h\"", "packed elements"]),
        (rdb(&[b"\x02\x01s\x02\x01m\x01m"]), &["key \"s\"", "a member twice"]),
        (rdb(&[b"\x63\x01k"]), &["key \"k\"", "unknown type 99"]),
        ([rdb(&[A]), b"junk".into()].concat(), &["at byte 23", "the start of a command"]),
    ];
    for (file, parts) in rows {
        refused(requests(&file, "modules arrays long-strings torn-end"), parts);
    }
    refused(filled(&rdb(&[A, Z, A])), &[": key \"a\" of database 0 occurs twice"]);
}

#[test]
fn what_cannot_be_kept_is_refused_unless_its_flag_drops_it() {
    let long = b"\xc3\x02\x80\x04\0\0\x01\0a";
    let stream = b"\x1a\x01k\0\0\0\0\0\0\0\0\0\0\x05\x05\x01\x01p\x01\x01i\x01\x01\x01\x00";
    let rows: [(&[&[u8]], &str, &str, bool); 8] = [
        (
            &[b"\x07\x01k", OF_MODULE],
            "modules",
            "key \"k\" of database 0, of the module ReJSON-RL",
            false,
        ),
        (&[b"\xf7", OF_MODULE], "modules", "data of the module ReJSON-RL", false),
        (&[b"\xf3\x01meta\x02\x05\x00\x00\x01k\x01v"], "modules", "modules have added", true),
        (&[b"\x1c\x01k\x02\x01\x05\x00\x00\x01a\x07\x01eight..."], "arrays", "key \"k\"", false),
        (&[b"\xfe\x10\x00\x01k\x01v\xfe\x00"], "databases", "key \"k\" of database 16", false),
        (&[b"\x02\x01k\x03", long, long, b"\x01m"], "long-strings", "key \"k\"", false),
        (&[b"\x12\x01k\x01\x02", long], "long-strings", "key \"k\"", false),
        (&[stream], "producers", "key \"k\"", true),
    ];
    for (parts, kind, what, stays) in rows {
        let file = rdb(&[A, &parts.concat(), Z]);
        refused(requests(&file, "torn-end"), &["at byte ", what, &format!("--drop {kind}")]);
        let all = requests(&file, kind).unwrap();
        let (kept, told) = all.split_once(&format!("0 SET z 9; dropped ({kind}): ")).expect(&all);
        assert!(told.contains(what) && (kept != "0 SET a 1; ") == stays, "{all}");
    }
}

/// Written by hand, after the descriptions of the format in librdb and in other readers.
#[test]
fn the_hashes_of_redis_8_10_get_their_fields_from_templates() {
    let file =
        |parts: &[&[u8]]| [b"REDIS0015", &parts.concat()[..], b"\xff\0\0\0\0\0\0\0\0"].concat();
    let templates = b"\xf2\x07\x02\x01a\x01b\xf2\x00\x01\xc0\x09";
    let (packed, plain) =
        (b"\x1e\x01p\x0e\x0e\0\0\0\x03\0\x07\x01\x05\x01\x81v\x02\xff", b"\x20\x01q\x00\x01w");
    let store = filled(&file(&[templates, packed, A, plain])).unwrap();
    assert_eq!(ask(&store, "hgetall p"), "%2 $1 a $1 5 $1 b $1 v");
    assert_eq!((ask(&store, "hgetall q"), store.len()), ("%1 $1 9 $1 w".into(), 3));
    refused(filled(&file(&[plain])), &["key \"q\"", "template is not defined"]);
    refused(filled(&file(&[templates, templates])), &["defined twice"]);
    refused(filled(&file(&[b"\x21\x01r\x01"])), &["key \"r\"", "GCRA"]);
}

#[test]
fn large_values_come_in_requests_of_bounded_size() {
    let member = [&b"\x43\xe8"[..], &[b'm'; 1000]].concat();
    let string = [&b"\x00\x01s\x80\0\x30\0\0"[..], &vec![b's'; 3 << 20]].concat();
    let file = rdb(&[b"\x01\x01l\x4b\xb8", &member.repeat(3000), &string]);
    let mut sizes = Vec::new();
    let mut put = |_, words: &[&[u8]]| {
        sizes.push(words.concat().len());
        Ok(())
    };
    files::rdb(&mut &file[..], "copy", &drops(""), &mut put).unwrap();
    assert!(sizes.iter().all(|size| *size < 1 << 20) && sizes.iter().sum::<usize>() > 6_000_000);
}

#[test]
fn keys_expire_only_behind_the_last_command() {
    let expired = |key: &[u8]| [b"\xfc\x07\0\0\0\0\0\0\0", key].concat();
    let commands = "incr a; persist a; set b 5 pxat 9; incr b; persist b; hset h f 1 g 1; \
                    hpexpireat h 9 fields 2 f g; hincrby h f 1; hpersist h fields 1 f; incr z";
    let mut store = filled(&[rdb(&[&expired(A), &expired(Z)]), aof(commands)].concat()).unwrap();
    store.remove_expired();
    assert_eq!(ask(&store, "mget a b"), "*2 $1 2 $1 6");
    assert_eq!((ask(&store, "hgetall h"), store.len()), ("%1 $1 f $1 2".into(), 3));
}

#[test]
fn what_other_servers_keep_in_auxiliary_fields_is_kept_or_told() {
    let expiry = b"\xfa\x13keydb-subexpire-key\x01m\xfa\x14keydb-subexpire-when\x0d3000000000000";
    let store = filled(&rdb(&[b"\x04\x01h\x02\x01m\x011\x01n\x012", expiry])).unwrap();
    assert_eq!(ask(&store, "hpexpiretime h fields 2 m n"), "*2 :3000000000000 :-1");
    let set = rdb(&[b"\x02\x01s\x01\x01m", expiry]);
    refused(requests(&set, ""), &["\"m\" in key \"s\"", "--drop member-ttls"]);
    let all = requests(&set, "member-ttls").unwrap();
    assert!(all.contains("SADD s m; dropped (member-ttls)"), "{all}");
    assert!(requests(&rdb(&[b"\xfa\x05index\x01i"]), "").unwrap().contains("such as \"index\""));
}
