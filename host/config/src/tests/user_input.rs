//! Settings as people type and save them, and the defaults of a standalone node.

use std::path::Path;

use crate::{Config, Password};

const SECRET: &str = "RAFT_CLUSTER_SECRET=0123456789abcdef0123";

fn read(text: &str) -> Result<Config, String> {
    let loaded = crate::read(Path::new("f"), text, |_| None, &[]);
    loaded.map(|loaded| loaded.config).map_err(|error| error.to_string())
}

fn standalone(more: &str) -> Result<Config, String> {
    read(&format!("RAFT_STANDALONE=1\n{more}"))
}

fn ports(config: Result<Config, String>) -> String {
    let Config { client_listen, peer_listen, sentinel, http_listen, .. } = config.expect("valid");
    [client_listen, peer_listen, sentinel, http_listen].join(" ")
}

#[test]
fn the_peer_port_of_a_standalone_node_stays_on_loopback_without_a_secret() {
    assert!(standalone("").expect("valid").protected);
    let optional = format!("{SECRET}\nRAFT_CLUSTER_SECOND_SECRET=none");
    for (more, expected) in [
        ("", "0.0.0.0:6379 127.0.0.1:16379 127.0.0.1:26379 off"),
        (&optional, "0.0.0.0:6379 127.0.0.1:16379 127.0.0.1:26379 off"),
        (SECRET, "0.0.0.0:6379 0.0.0.0:16379 127.0.0.1:26379 off"),
        ("RAFT_CLIENT_LISTEN=10.0.0.1:60000", "10.0.0.1:60000 127.0.0.1:50000 off off"),
    ] {
        assert_eq!(ports(standalone(more)), expected, "{more}");
    }
}

#[test]
fn a_host_alone_gets_the_port_that_it_would_have_by_default() {
    let text = format!(
        "{SECRET}\nRAFT_NAME=a\nRAFT_CLUSTER_MEMBERS=a=a:6379\nRAFT_CLIENT_LISTEN=::\n\
         RAFT_PEER_LISTEN=10.0.0.1\nRAFT_CLIENT_SENTINEL=[::1]\nRAFT_HTTP_LISTEN=localhost"
    );
    assert_eq!(ports(read(&text)), "[::]:6379 10.0.0.1:16379 [::1]:26379 localhost:9001");
    let tables = "node = { name = '1', data = 'd' }\ncluster.id = '00000000000000c1'\n\
                  cluster.members = [{ name = '1', client = 'a', peer = 'b' }]";
    assert_eq!(ports(read(tables)), "a:7001 b:17001 a:27001 off");
}

#[test]
fn an_env_file_means_the_same_however_it_is_saved() {
    let clean = standalone("RAFT_STORAGE_SNAPSHOT=4GiB\nRAFT_CLIENT_PASSWORD=a#b").expect("valid");
    assert_eq!((clean.snapshot, &clean.password), (4 << 30, &Password::new("a#b")));
    for text in [
        "\u{feff}RAFT_STANDALONE = Yes\r\n\r\n; a\r\nRAFT_STORAGE_SNAPSHOT='4Gi'\r\nRAFT_CLIENT_PASSWORD=\"a#b\"",
        "# a\nOPTIONS=\nRAFT_STANDALONE=0\nRAFT_STANDALONE=true\n  RAFT_STORAGE_SNAPSHOT=4096M \n\
         RAFT_CLIENT_PASSWORD='a#b'\n# it's $5",
    ] {
        assert_eq!(read(text).as_ref(), Ok(&clean), "{text}");
    }
}

#[test]
fn a_password_file_has_one_line_and_never_leaves_the_node_open() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let with = |text: &str| {
        std::fs::write(&file, text).expect("a file");
        standalone(&format!("RAFT_CLIENT_PASSWORD_FILE={}", file.path().display()))
    };
    for text in ["a b", "a b\n", "\u{feff}a b\r\n\r\n"] {
        assert_eq!(with(text).expect(text).password, Password::new("a b"));
    }
    assert_eq!(with(" a \n").expect("spaces count").password, Password::new(" a "));
    for (text, cause) in [("\n", "it is empty"), ("a\nb", "one line"), ("a\0b\0", "one line")] {
        assert!(with(text).expect_err(text).contains(cause), "{text}");
    }
}

#[test]
fn mistakes_name_their_cause_and_no_password() {
    for (more, cause) in [
        ("RAFT_CLUSTER_MEMBERS=a,b,c", "either this or cluster.members"),
        ("RAFT_DATA=$HOME/raft", "not expanded"),
        ("RAFT_HTTP_LISTEN=true", "f:2: http.listen = \"true\": expected HOST:PORT"),
        ("RAFT_HTTP_LISTEN=9001", "the host is missing"),
        ("RAFT_HTTP_LISTEN=::1:9001", "in brackets"),
        ("RAFT_CLIENT_PASSWORD: hush==", "one NAME=VALUE"),
        ("client.password = 'hush'", "one NAME=VALUE"),
        ("RAFT_MEMORY=4Gi RAFT_CLIENT_PASSWORD=hush", "one NAME=VALUE"),
        ("RAFT_CLUSTER_SECRET=$(openssl rand -hex 32)", "not expanded"),
        ("export RAFT_CLIENT_PASSWORD=hush", "remove `export`"),
        ("RAFT_CLIENT_PASSWORD=\"$hush\"", "not expanded"),
        ("RAFT_STORAGE_RETENTION=1M", "M could mean minutes or months"),
        ("RAFT_CLIENT_SENTINEL=none", "expected HOST:PORT"),
        ("RAFT_CLIENT_LISTEN=a:50000\nRAFT_CLIENT_SENTINEL=a", "the port is missing"),
        ("RAFT_CLIENT_PASSWORD hush", "f:2: systemd would ignore RAFT_CLIENT_PASSWORD"),
        ("RAFT_CLIENT_PASSWORD=hush\nRAFT_CLIENT_PASSWORD_FILE=p", "since client.password is set"),
        ("RAFT_CLIENT_PASSWORD_FILE=missing", "cannot be read"),
        ("RAFT_TLS_PUBLIC_KEY=a", "rename this key to tls.public_certificate_key"),
    ] {
        let error = standalone(more).expect_err(more);
        assert!(error.contains(cause) && !error.contains("hush"), "{error}");
    }
}

#[test]
fn the_retired_key_of_generated_files_is_accepted_only_when_empty() {
    let with = |value: &str| read(&format!("node.standalone = true\n[tls]\npublic_key = {value}"));
    assert_eq!(with("''"), Ok(read("node.standalone = true").expect("valid")));
    let error = with("'public.key'").expect_err("it is set");
    assert!(error.starts_with("f:3: ") && error.contains("rename this key"), "{error}");
}

#[test]
fn a_secret_is_the_same_however_its_file_is_saved() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let with = |bytes: &[u8]| {
        std::fs::write(&file, bytes).expect("a file");
        standalone(&format!("RAFT_CLUSTER_SECRET_FILE={}", file.path().display()))
    };
    for text in [
        "0123456789abcdef0123",
        "\u{feff}0123456789abcdef0123\r\n",
        " '0123456789abcdef0123' \n\n",
        "0123456789\nabcdef0123\r",
    ] {
        let secret = with(text.as_bytes()).expect(text).secret;
        assert_eq!(secret.get(), Password::new("0123456789abcdef0123").as_ref(), "{text}");
    }
    let error = with(b"\xff\xfe0\x001\x00").expect_err("UTF-16");
    assert!(error.contains("save it as plain text in UTF-8"), "{error}");
}
