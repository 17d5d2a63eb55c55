//! Values of the configuration as people type them: harmless variants are accepted, all others are
//! refused with the reason.

use std::ffi::OsString;
use std::path::Path;

use crate::{Address, Loaded};

const FILE: &str = r#"[node]
name = "1"
data = "n1"
[cluster]
id = "00000000000000c1"
[[cluster.members]]
name = "1"
client = "127.0.0.1:7001"
peer = "127.0.0.1:17001"
"#;

fn read(text: &str) -> Result<Loaded, String> {
    crate::read(Path::new("n1.toml"), text, |_| None, &[]).map_err(|error| error.to_string())
}

/// The value in force if the file sets the key to this value.
fn in_force(key: &str, value: &str) -> Result<String, String> {
    let loaded = read(&format!("{key} = {value}\n{FILE}"))?;
    let setting = loaded.settings.into_iter().find(|setting| setting.key == key);
    Ok(setting.expect("a key").value)
}

#[test]
fn values_are_taken_as_people_type_them() {
    let sizes =
        ["\"1MB\"", "1048576", "\"1mib\"", "\"1 MiB\"", "\"1M\"", "\"1m\"", "\" 1024 kb \""];
    for value in sizes.into_iter().chain(["\"1048576\"", "1_048_576"]) {
        assert_eq!(in_force("client.max_request", value).as_deref(), Ok("\"1MiB\""), "{value}");
    }
    let times = ["90s", "90 s", "90S", "90sec", "90 Seconds", "1m30s", "1 min 30 s", "1.5m"];
    for value in times.into_iter().chain(["90000ms", "90000 MS", "90000000µs", "0.025h"]) {
        let value = format!("\"{value}\"");
        assert_eq!(in_force("client.timeout", &value).as_deref(), Ok("\"90s\""), "{value}");
    }
    for (key, value, shown) in [
        ("peer.transport", "\"TCP\"", "\"tcp\""),
        ("peer.transport", "\" Tcp \"", "\"tcp\""),
        ("log.level", "\"INFO\"", "\"info\""),
        ("log.level", "\"warning\"", "\"warn\""),
        ("log.level", "\"Warning\"", "\"warn\""),
        ("log.format", "\"JSON\"", "\"json\""),
        ("client.max_clients", "\"500\"", "500"),
        ("client.listen", "\" 127.0.0.1:7001 \"", "\"127.0.0.1:7001\""),
        ("client.listen", "\"0.0.0.0:07001\"", "\"0.0.0.0:7001\""),
    ] {
        assert_eq!(in_force(key, value).as_deref(), Ok(shown), "{key} = {value}");
    }
}

#[test]
fn what_could_mean_something_else_is_refused() {
    for (key, value, cause) in [
        ("client.timeout", "50", "with its unit"),
        ("client.timeout", "\"50\"", "with its unit"),
        ("client.timeout", "\"2,5s\"", "a duration from"),
        ("client.timeout", "\"-1s\"", "a duration from"),
        ("client.max_request", "\"1 048 576\"", "a size from"),
        ("client.max_request", "\"1,048,576\"", "a size from"),
        ("client.max_request", "\"1.048.576\"", "a size from"),
        ("client.max_request", "\"1 MiB 1 KiB\"", "a size from"),
        ("client.max_request", "\"\"", "a size from"),
        ("client.max_request", "-5", "a size from"),
        (
            "log.level",
            "\"loud\"",
            "one of \"error\", \"warn\", \"info\", \"debug\", \"trace\", \"off\"",
        ),
    ] {
        let error = in_force(key, value).expect_err(value);
        assert!(error.starts_with(&format!("n1.toml:1: {key} = ")), "{error}");
        assert!(error.contains(cause) && !error.contains("\"warning\""), "{error}");
    }
}

#[test]
fn addresses_that_nobody_could_use_are_refused_with_their_cause() {
    for (text, cause) in [
        ("http://127.0.0.1:7001", "without \"http://\""),
        ("redis://node1:7001", "without \"redis://\""),
        ("::1:7001", "in brackets: \"[::1]:7001\""),
        ("2001:db8::5:7001", "in brackets: \"[2001:db8::5]:7001\""),
        ("[node1]:7001", "an IPv6 address between the brackets"),
        ("7001", "the host is missing"),
        (":7001", "\"0.0.0.0:7001\""),
        ("*:7001", "\"0.0.0.0:7001\""),
        ("node1:0", "a port from 1 to 65535"),
        ("node1:65536", "a port from 1 to 65535"),
        ("node1:+7001", "a port from 1 to 65535"),
        ("node1:seven", "a port from 1 to 65535"),
        ("n1=node1:7001", "'='"),
        ("node1:7001/", "a port"),
        ("node 1:7001", "' '"),
        ("10.0.0.256:7001", "four numbers from 0 to 255"),
        ("10.0.0.1.:7001", "four numbers from 0 to 255"),
        ("", "HOST:PORT"),
    ] {
        let error = Address::read(text).expect_err(text);
        assert!(error.contains(cause), "{text}: {error}");
        let file = FILE.replace("\"127.0.0.1:7001\"", &format!("{text:?}"));
        let of_file = read(&file).expect_err(text);
        assert!(of_file.ends_with(&format!(": expected {error}")), "the same rule: {of_file}");
    }
    for (host, complete) in [("::1", "[::1]:7"), ("[::1]", "[::1]:7"), (" node1", "node1:7")] {
        assert!(Address::read(host).expect_err(host).contains("port"));
        assert_eq!(Address::read_at(host, 7).expect(host).to_string(), complete);
    }
}

/// Earlier versions accepted members with an address like 0.0.0.0, which works on a single host.
/// Such files are still read; only `raft init` refuses these addresses.
#[test]
fn others_cannot_call_every_address_of_a_machine() {
    for text in ["0.0.0.0:7001", "[::]:7001", "[::ffff:0.0.0.0]:7001"] {
        assert!(in_force("client.listen", &format!("{text:?}")).is_ok(), "{text} to listen at");
        assert!(read(&FILE.replace("127.0.0.1:7001", text)).is_ok(), "{text} in an old file");
        let refused = Address::read(text).expect(text).callable().expect_err(text);
        assert!(refused.contains("an address that other hosts can reach; "), "{refused}");
    }
}

#[test]
fn an_unusual_ipv4_address_loads_from_a_file_but_is_refused_for_a_new_member() {
    for text in ["127.1:7001", "0:7001", "010.0.0.1:7001"] {
        assert!(read(&FILE.replace("127.0.0.1:7001", text)).is_ok(), "{text}");
        let refused = Address::read(text).expect(text).callable().expect_err(text);
        assert!(refused.contains("four numbers"), "{refused}");
    }
}

#[test]
fn one_place_is_one_however_it_is_spelled() {
    let address = |text: &str| Address::read(text).expect(text);
    for (one, other) in [
        ("Node1:7001", "node1.:7001"),
        ("localhost:7001", "127.0.0.1:7001"),
        ("[::1]:7001", "[0:0:0:0:0:0:0:1]:7001"),
        ("[::ffff:10.0.0.1]:7001", "10.0.0.1:7001"),
    ] {
        assert!(address(one).is_same(&address(other)), "{one} {other}");
    }
    for (one, other) in [("a:7001", "a:7002"), ("a:7001", "b:7001"), ("[::1]:1", "127.0.0.1:1")] {
        assert!(!address(one).is_same(&address(other)), "{one} {other}");
    }
}

fn strangers(variables: &[(&str, &str)]) -> Vec<String> {
    let variables = variables.iter().map(|(name, value)| (name.into(), value.into()));
    crate::strangers(variables.collect::<Vec<(OsString, OsString)>>().into_iter())
}

#[test]
fn a_misspelt_variable_gets_the_hint_that_a_misspelt_key_gets() {
    for (name, nearest) in [
        ("RAFT_LOG_LEVL", "RAFT_LOG_LEVEL"),
        ("RAFT_LOGLEVEL", "RAFT_LOG_LEVEL"),
        ("RAFT_RAFT_HEARTBEAT", "RAFT_HEARTBEAT"),
        ("RAFT_NODE_NAME", "RAFT_NAME"),
        ("RAFT_TIMEOUT", "RAFT_CLIENT_TIMEOUT"),
        ("RAFT_CLIENTS_LISTEN", "RAFT_CLIENT_LISTEN"),
        ("raft_log_level", "RAFT_LOG_LEVEL"),
    ] {
        let line =
            format!("environment {name}: unknown variable; the nearest known one is {nearest}");
        assert_eq!(strangers(&[(name, "1")]), [line]);
    }
}

#[test]
fn what_orchestrators_say_of_a_service_called_raft_is_no_setting() {
    let theirs = [
        ("RAFT_SERVICE_HOST", "10.0.0.1"),
        ("RAFT_SERVICE_PORT", "7001"),
        ("RAFT_SERVICE_PORT_CLIENTS", "7001"),
        ("RAFT_PORT", "tcp://10.0.0.1:7001"),
        ("RAFT_PORT_7001_TCP", "tcp://10.0.0.1:7001"),
        ("RAFT_PORT_7001_TCP_ADDR", "10.0.0.1"),
        ("RAFT_PORT_7001_TCP_PORT", "7001"),
        ("RAFT_PORT_7001_TCP_PROTO", "tcp"),
        ("RAFT_7001_TCP_ADDR", "10.0.0.1"),
        ("RAFT_CLIENT_SERVICE_HOST", "10.0.0.1"),
        ("RAFT_CLIENT_PORT", "tcp://10.0.0.1:7001"),
        ("RAFT_NAME", "/web/raft"),
        ("RAFT_ENV_PATH", "/bin"),
    ];
    assert_eq!(strangers(&theirs), [""; 0]);
    let environment = |name: &str| {
        let found = theirs.iter().find(|(known, _)| *known == name);
        found.map(|(_, value)| (*value).to_owned())
    };
    let loaded = crate::read(Path::new("n1.toml"), FILE, environment, &[]).expect("good");
    assert_eq!(loaded.config.name, "1");
    assert_eq!(strangers(&[("RAFT_AT", "a:1"), ("RAFT_NAME", "1"), ("PATH", "/bin")]), [""; 0]);
}

#[test]
fn a_variable_may_be_quoted_or_empty() {
    let environment = |name: &str| match name {
        "RAFT_LOG_LEVEL" => Some("\"debug\"".to_owned()),
        "RAFT_LOG_FORMAT" => Some(String::new()),
        "RAFT_CLIENT_TIMEOUT" => Some(" '3s' ".to_owned()),
        _ => None,
    };
    let loaded = crate::read(Path::new("n1.toml"), FILE, environment, &[]).expect("good");
    let shown = |key: &str| {
        let setting = loaded.settings.iter().find(|setting| setting.key == key).expect("a key");
        (setting.value.clone(), setting.origin.place("n1.toml"))
    };
    let of = |value: &str, place: &str| (value.to_owned(), place.to_owned());
    assert_eq!(shown("log.level"), of("\"debug\"", "environment RAFT_LOG_LEVEL"));
    assert_eq!(shown("log.format"), of("\"text\"", "default"));
    assert_eq!(shown("client.timeout"), of("\"3s\"", "environment RAFT_CLIENT_TIMEOUT"));
}
