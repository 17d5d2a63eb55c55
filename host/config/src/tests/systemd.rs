//! Env files as systemd reads them. `deploy/tests/hosts.py` compares that with a real systemd.

use std::fs;

use crate::env_file;
use crate::systemd::{parse, require_no_dropped_line};

fn at_start(text: &[u8]) -> Result<(), String> {
    let file = tempfile::NamedTempFile::new().expect("a file");
    fs::write(&file, text).expect("a file");
    require_no_dropped_line(file.path()).map_err(|error| error.to_string())
}

#[test]
fn values_follow_the_rules_of_systemd() {
    for (written, value) in [
        (" a #b \t", "a #b"),
        (r"a\b\\c\ ", r"ab\c "),
        (r#"a"b""#, r#"a"b""#),
        (r"'a\b$'", r"a\b$"),
        (r#""a\b\$\"""#, r#"a\b$""#),
        (r#""a" 'b' # c"#, "ab# c"),
        ("a\\\nb", "ab"),
        ("'a\nB=b", "a\nB=b"),
    ] {
        let text = format!("; c\r\n\n A ={written}");
        let found = parse("f", &text).expect(written);
        let found = Vec::from_iter(found.iter().map(|it| (it.line, it.name, &*it.value)));
        assert_eq!(found, [(3, "A", value)], "{written}");
    }
}

#[test]
fn a_service_does_not_start_without_a_setting_of_its_file() {
    for (text, cause) in [
        ("A=1\nexport RAFT_CLIENT_PASSWORD=hush", ":2: systemd would ignore RAFT_CLIENT_PASSWORD"),
        ("export\tBACKUP_TO=hush:", "remove `export`"),
        ("export OPTIONS=--hush", "remove `export`"),
        ("Environment=RAFT_CLIENT_PASSWORD=hush", "one NAME=VALUE"),
        ("Environment=\"RAFT_CLIENT_PASSWORD=hush\"", "one NAME=VALUE"),
        ("\"RAFT_CLIENT_PASSWORD=hush\"", "one NAME=VALUE"),
        ("declare -x RAFT_CLIENT_PASSWORD=hush", "one NAME=VALUE"),
        ("\u{feff}RAFT_CLIENT_PASSWORD=hush", "byte order mark"),
        ("\u{a0}RAFT_CLIENT_PASSWORD=hush", "would ignore RAFT_CLIENT_PASSWORD"),
        ("RAFT_CLIENT_PASSWORD: hush", "one NAME=VALUE"),
        ("RAFT_CLIENT_PASSWORD hush", "one NAME=VALUE"),
        ("client.password = 'hush'", "ignore client.password"),
        ("RAFT_NAME=a RAFT_CLIENT_PASSWORD=hush", "ignore RAFT_CLIENT_PASSWORD"),
        ("RAFT_NAME='a\r\nRAFT_CLIENT_PASSWORD=hush\r\n", "an open quote"),
        ("OPTIONS=a \\\nRAFT_CLIENT_PASSWORD=hush", "ends with a backslash"),
        ("# in C:\\\nRAFT_CLIENT_PASSWORD=hush", "ends with a backslash"),
        ("export EDITOR=hush", "ignore this line: remove `export`"),
        ("A=1\r\nset -a", ":2: systemd would ignore this line"),
        ("1A=hush", "ignore this line"),
        ("=hush", "ignore this line"),
        ("# in C:\\\nA=hush", ":2: systemd would ignore this line"),
    ] {
        let error = at_start(text.as_bytes()).expect_err(text);
        assert!(error.contains(cause) && !error.contains("hush"), "{text}: {error}");
    }
}

#[test]
fn a_service_does_not_start_with_a_value_that_is_misread() {
    for (text, cause) in [
        (&b"BACKUP_TO=s3:b\nPLACE=hush Z\xfcrich"[..], ":2: PLACE: the value is not UTF-8"),
        (b"BACKUP_TO='hush\0'", "ignore the whole file"),
        (b"# \0\nBACKUP_TO=hush", ":1: systemd would ignore the rest of the file"),
        (b"BACKUP_TO=hush\xef\xbf\xbe", "ignore the whole file"),
        (b"A=1\n\xef\xbb\xbfBACKUP_TO=hush", ":2: systemd would ignore BACKUP_TO"),
        (b"BACKUP_TO=hush:  # off site", "BACKUP_TO: a comment"),
        (b"RAFT_DATA='/hush' # fast disk", "RAFT_DATA: a comment"),
        (b"ARCHIVE_OPTIONS=--hush\xc2\xa030d", "no-break space"),
    ] {
        let error = at_start(text).expect_err(cause);
        assert!(error.contains(cause) && !error.contains("hush"), "{error}");
    }
}

#[test]
fn a_credential_has_the_same_value_under_every_systemd() {
    for name in ["RAFT_CLIENT_PASSWORD", "RAFT_CLUSTER_SECRET"] {
        for value in [r"'hush\b'", r"'hush\\b'", r#""hush\b""#] {
            let error = at_start(format!("{name}={value}").as_bytes()).expect_err(value);
            assert!(error.ends_with(&format!("{name}_FILE")) && !error.contains("hush"), "{error}");
        }
        for value in [r"hush\\b", r#""hush\\b\$""#] {
            assert_eq!(at_start(format!("{name}={value}").as_bytes()), Ok(()), "{value}");
        }
    }
}

#[test]
fn a_service_that_gets_all_its_settings_starts() {
    for text in [
        &b"# caf\xe9\nRAFT_CLIENT_PASSWORD=$a\\b\r\n"[..],
        b"RAFT_CLUSTER_MEMBERS=a,\\\n  b,c\n  RAFT_NAME = a",
        b"RCLONE_KEY='a\nb==\n'\n# export RAFT_NAME=a\n; RAFT_NAME: a",
        b"\xef\xbb\xbf\r\nRAFT_NAME=a",
        "RAFT_CLUSTER_MEMBERS=a ; b\nBACKUP_TO='/Zürich #1'\nRAFT_DATA=/a#b".as_bytes(),
        b"\xef\xbb\xbf# settings\nRAFT_NAME=a",
    ] {
        assert_eq!(at_start(text), Ok(()), "{}", text.escape_ascii());
    }
    assert!(require_no_dropped_line("/missing/backup.env".as_ref()).is_ok());
}

#[test]
fn an_ambiguous_value_is_refused() {
    let is_refused = |value: &str| {
        let parsed = env_file::parse("f", &format!("RAFT_CLIENT_PASSWORD={value}"));
        parsed.is_err_and(|error| error.text().contains("ambiguous"))
    };
    for value in [r"a\b", r#""a\"b""#, "'a", r#""a"b"#] {
        assert!(is_refused(value), "{value}");
    }
    for value in ["'a #b'", r"'a\b'", r#""a b""#, "it's", "", "'$a'"] {
        assert!(!is_refused(value), "{value}");
    }
}
