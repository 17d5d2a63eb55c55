//! Protection that the operator asked for but would not get, and similar input that must work.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::path::Path;

use crate::protective_variables::{find_comment, find_near_miss};
use crate::{Config, Loaded, Password, placeholders};

const REAL: &str = "0123456789abcdef0123";
const COMMAND: &str = "$(openssl rand -hex 32)";

fn read(text: &str, variables: &[(&str, &str)]) -> Result<Loaded, String> {
    let environment = |name: &str| Some(variables.iter().find(|it| it.0 == name)?.1.to_owned());
    crate::read(Path::new("f"), text, environment, &[]).map_err(|error| error.to_string())
}

fn standalone(variables: &[(&str, &str)]) -> Result<Loaded, String> {
    read("node.standalone = true", variables)
}

fn map(variables: &[(&str, &str)]) -> BTreeMap<String, String> {
    variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

#[test]
fn a_value_that_was_not_expanded_is_no_password() {
    for value in [
        COMMAND,
        "$(</run/secrets/raft)",
        "$(openssl",
        "`openssl rand -hex 24`",
        "`pwgen`",
        "shop-`cat key`",
        "${REDIS_PW}",
        "${A:-b}",
        "shop-${SUFFIX}",
        "\"${REDIS_PW}\"",
        "$REDIS_PW",
        "$hush",
        "$dbPassword",
        "$env:REDIS_PW",
        "{{ vault_pw }}",
        "{{.Values.auth | quote}}",
        "shop-{{ suffix }}",
        "${{ secrets.PW }}",
        "<%= @pw %>",
        "%REDIS_PW%",
        "<your password>",
        "__REDIS_PW__",
    ] {
        let error = standalone(&[("RAFT_CLIENT_PASSWORD", value)]).expect_err(value);
        assert!(error.contains("not expanded") && !error.contains(value), "{error}");
    }
}

#[test]
fn it_is_refused_from_every_source_but_a_password_file() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, format!("{COMMAND}\n")).expect("a file");
    for key in ["client.password", "cluster.secret", "cluster.second_secret"] {
        let variable = format!("RAFT_{}", key.to_uppercase().replace('.', "_"));
        let path = file.path().to_str().expect("text");
        match standalone(&[(&format!("{variable}_FILE"), path)]) {
            Ok(loaded) => assert_eq!(loaded.config.password, Password::new(COMMAND)),
            Err(error) => assert!(key != "client.password" && error.contains("not expanded")),
        }
        for result in [
            standalone(&[(&variable, COMMAND)]),
            read(&format!("node.standalone = true\n{key} = '{COMMAND}'"), &[]),
            read(&format!("RAFT_STANDALONE=1\n{variable}='{COMMAND}'"), &[]),
        ] {
            let error = result.expect_err(key);
            assert!(error.contains(key) && error.contains("not expanded"), "{error}");
        }
    }
}

#[test]
fn a_random_password_is_accepted() {
    for value in
        ["$k8Fq2LmZ", "pa$$word", "a$(b", "x${9}q)", "#4fT", "a#b", "`7Gq`", "$uperSecret1"]
    {
        let in_file = read(&format!("RAFT_STANDALONE=1\nRAFT_CLIENT_PASSWORD={value}"), &[]);
        for loaded in [standalone(&[("RAFT_CLIENT_PASSWORD", value)]), in_file] {
            assert_eq!(loaded.expect(value).config.password, Password::new(value));
        }
    }
    let mut config = Config::default();
    for number in 0..20_000 {
        let random = |place| BuildHasherDefault::<DefaultHasher>::new().hash_one((number, place));
        let text = String::from_iter((0..20).map(|at| char::from(b'!' + (random(at) % 94) as u8)));
        config.password = Password::new(&text);
        assert_eq!(placeholders::find(&config), None, "{text}");
    }
}

#[test]
fn such_a_secret_is_accepted_only_beside_a_real_one() {
    let with = |first, second| {
        let variables = [("RAFT_CLUSTER_SECRET", first), ("RAFT_CLUSTER_SECOND_SECRET", second)];
        standalone(&variables).map(|loaded| loaded.warnings.concat())
    };
    assert!(with(COMMAND, REAL).expect("round 1").starts_with("cluster.secret is a variable"));
    assert!(with(REAL, COMMAND).expect("round 2").starts_with("cluster.second_secret is a"));
    assert_eq!(with(REAL, "").expect("round 3"), "");
    for second in ["", "none", "${RAFT_CLUSTER_NEW_SECRET}"] {
        assert!(with(COMMAND, second).expect_err(second).contains("rotate it"));
    }
}

#[test]
fn a_comment_is_never_part_of_a_credential() {
    let in_file = |line: &str| read(&format!("RAFT_STANDALONE=1\n{line}"), &[]);
    for value in ["hush  # shop", "hush\t#shop", " # later", "'hush' # shop", "hush ; shop"] {
        for name in ["RAFT_CLIENT_PASSWORD", "RAFT_CLUSTER_SECRET", "RAFT_CLUSTER_SECOND_SECRET"] {
            let error = in_file(&format!("{name}={value}")).expect_err(value);
            assert!(error.starts_with(&format!("f:2: {name}: a comment")), "{error}");
        }
    }
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, "a # b\n").expect("a file");
    for loaded in [
        in_file("RAFT_CLIENT_PASSWORD='a # b'"),
        in_file("RAFT_CLIENT_PASSWORD= \"a # b\" "),
        in_file(&format!("RAFT_CLIENT_PASSWORD_FILE={}", file.path().display())),
        read("node.standalone = true\nclient.password = 'a # b' # c", &[]),
    ] {
        assert_eq!(loaded.expect("valid").config.password, Password::new("a # b"));
    }
    let is_refused = |value| find_comment(&map(&[("RAFT_CLIENT_PASSWORD", value)])).is_some();
    assert_eq!(["hush  # shop", "# later", "'hush' # shop"].map(is_refused), [true; 3]);
    assert_eq!(["'a # b'", "horse #1", "#a", "a#b"].map(is_refused), [false; 4]);
}

#[test]
fn a_near_miss_of_a_protective_variable_is_refused() {
    for (name, meant) in [
        ("RAFT_TLS_CLIENT", "RAFT_TLS_CLIENTS"),
        ("RAFT_CLIENT_TLS", "RAFT_TLS_CLIENTS"),
        ("RAFT_TLS", "RAFT_TLS_CLIENTS"),
        ("RAFT_TLS_PEER", "RAFT_TLS_PEERS"),
        ("RAFT_SSL_PEERS", "RAFT_TLS_PEERS"),
        ("RAFT_TLS_CA", "RAFT_TLS_AUTHORITY"),
        ("RAFT_TLS_CERT_FILE", "RAFT_TLS_CERTIFICATE"),
        ("RAFT_TLS_CLIENT_CERTIFICATE", "RAFT_TLS_CLIENT_CERTIFICATES"),
        ("RAFT_CLIENT_PASWORD", "RAFT_CLIENT_PASSWORD"),
        ("RAFT_CLIENT_PASSWORDFILE", "RAFT_CLIENT_PASSWORD_FILE"),
        ("RAFT_CLUSTER_PASSWORD", "RAFT_CLIENT_PASSWORD"),
        ("RAFT_REQUIREPASS", "RAFT_CLIENT_PASSWORD"),
        ("RATF_CLIENT_PASSWORD", "RAFT_CLIENT_PASSWORD"),
        ("raft_client_password", "RAFT_CLIENT_PASSWORD"),
        ("RAFT_PROTECTED_MODE", "RAFT_CLIENT_PROTECTED"),
        ("RAFT_SECRET", "RAFT_CLUSTER_SECRET"),
        ("RAFT_SECRET_FILE", "RAFT_CLUSTER_SECRET_FILE"),
        ("RAFT_SECOND_SECRET", "RAFT_CLUSTER_SECOND_SECRET"),
        ("RAFT_CLUSTR_SECRTE", "RAFT_CLUSTER_SECRET"),
        ("RAFT_CLIENTS_LISTEN", "RAFT_CLIENT_LISTEN"),
        ("RAFT_CLUSTERID", "RAFT_CLUSTER_ID"),
    ] {
        let open = [("RAFT_CLIENT_PROTECTED", "false")];
        let error = read(&format!("RAFT_STANDALONE=1\n{name}=00000000000000c1"), &open);
        let error = error.expect_err(name);
        assert!(error.starts_with(&format!("f:2: {name}: unknown variable")), "{error}");
        assert!(error.contains(&format!("to {meant},")) && !error.contains("c1"), "{error}");
    }
}

#[test]
fn other_variables_are_no_near_miss() {
    let variables = map(&[
        ("RAFT_PASSWORD", "a"),
        ("RAFT_PASSWORD_FILE", "b"),
        ("RAFT_CACERT", "c"),
        ("RAFT_CERT", "d"),
        ("RAFT_KEY", "e"),
        ("RAFT_TLS_SERVICE_HOST", "10.0.0.1"),
        ("RAFT_TLS_PORT", "tcp://10.0.0.1:7001"),
        ("RAFT_PEER_PORT_17001_TCP_ADDR", "10.0.0.1"),
        ("RAFT_ENV_RAFT_CLUSTER_SECRET", "f"),
        ("RAFT_BACKUP_PASSWORD", "g"),
        ("RAFT_SECRET_NAME", "h"),
        ("RAFT_LOG_LEVL", "debug"),
        ("RAFT_CLUSTER_IP", "10.0.0.1"),
        ("CRAFT_CLIENT_PASSWORD", "i"),
        ("REDIS_PASSWORD", "j"),
        ("RAFT_TLS_CLIENT", ""),
    ]);
    assert_eq!(find_near_miss(&variables, &Config::default()), None);
}

#[test]
fn a_near_miss_is_no_mistake_if_the_node_has_that_protection() {
    for (line, variable, is_accepted) in [
        ("RAFT_SECRET=one\nRAFT_PROTECTED_MODE=yes", ("RAFT_CLUSTER_SECRET", REAL), true),
        ("RAFT_REQUIREPASS=one", ("RAFT_CLIENT_PASSWORD", "other"), true),
        ("RAFT_REQUIREPASS=one", ("RAFT_CLUSTER_SECRET", REAL), false),
        ("RAFT_CLIENTS_LISTEN=127.0.0.1:7005", ("RAFT_CLIENT_LISTEN", "127.0.0.1:7005"), true),
        ("RAFT_CLIENTS_LISTEN=127.0.0.1:7005", ("RAFT_CLIENT_LISTEN", "0.0.0.0:7005"), false),
        ("RAFT_TLS_CLIENT=required", ("RAFT_TLS_CLIENTS", "allowed"), false),
    ] {
        let error = read(&format!("RAFT_STANDALONE=1\n{line}"), &[variable]).err();
        assert_eq!(error.map(|it| it.contains("unknown variable")), (!is_accepted).then_some(true));
    }
}

#[test]
fn a_peer_port_beyond_loopback_needs_protection_or_consent() {
    let check = |listen: &str, more: &str| {
        let text = format!(
            "node = {{ name = '1', data = 'd' }}\ncluster.id = '00000000000000c1'\n{more}\n\
             cluster.members = [{{ name = '1', client = '192.0.2.1', peer = '{listen}' }}]"
        );
        read(&text, &[]).expect("tools can read the file").config.check_exposure()
    };
    let secret = format!("cluster.secret = '{REAL}'");
    let tls = |mode| {
        format!("tls = {{ peers = '{mode}', certificate = 'c', key = 'k', authority = 'a' }}")
    };
    for listen in ["127.0.0.1", "127.0.0.2", "localhost", "[::1]"] {
        assert_eq!(check(listen, ""), Ok(()));
    }
    for more in [&secret, &tls("required"), "cluster.insecure = true"] {
        assert_eq!(check("192.0.2.1", more), Ok(()));
    }
    for (more, remedy) in [
        (String::new(), "Set cluster.secret"),
        (tls("preferred"), "tls.peers = \"required\""),
        (format!("cluster.second_secret = '{REAL}'"), "Set cluster.secret"),
        (format!("{secret}\ncluster.second_secret = 'none'"), "Remove \"none\""),
    ] {
        let error = check("192.0.2.1", &more).expect_err(&more);
        assert!(error.contains(remedy) && error.contains("cluster.insecure"), "{error}");
    }
    let alone = standalone(&[("RAFT_PEER_LISTEN", "0.0.0.0")]).expect("valid");
    assert!(alone.config.check_exposure().is_err());
}
