//! The shape with TLS and an ACL user.
//!
//! The client library keeps its credentials for the whole process, so a process can run only one
//! test in this shape. Plain connections of that test log in as `default`.
//!
//! An application of the library has no users or passwords. Its clients show certificates instead.

use std::sync::OnceLock;
use std::thread::{self, ThreadId};

use client::{Client, login};
use config::Password;
use tls::Connector;
use tls::testing::CertificateAuthority;

use super::Variables;
use crate::common::TIMEOUT;
use crate::common::application::is_embedded;
use crate::common::cluster::{ask, await_some, ok};

/// The nodes' `client.password`.
const NODE_PASSWORD: &str = "hush";
const USER: &str = "tester";
const USER_PASSWORD: &str = "the password of the tester";

thread_local! {
    /// It belongs to the test's thread, so that its files are removed when the test ends.
    static AUTHORITY: CertificateAuthority = CertificateAuthority::default();
}

/// The test that has created a secure cluster, and the file with the authority's certificate.
static OWNER: OnceLock<(ThreadId, std::path::PathBuf)> = OnceLock::new();
/// The certificate and key that the clients of an application show.
static CLIENT_CERTIFICATE: OnceLock<std::path::PathBuf> = OnceLock::new();
/// Set once the cluster has the user.
static HAS_USER: OnceLock<()> = OnceLock::new();

/// Issues a certificate for a node. From now on, all connections of this process use TLS.
pub fn node_variables(name: &str) -> Variables {
    let (own, trusted) = AUTHORITY.with(|authority| {
        let own = authority.member(name);
        let mut settings = authority.settings(own.clone());
        let mut password = Password::new(NODE_PASSWORD);
        if is_embedded() {
            (settings.client_certificates, password) = (true, None);
            CLIENT_CERTIFICATE.get_or_init(|| authority.member("tester"));
        }
        login::enable(password.as_ref(), Connector::of_node(&settings).expect("valid files"));
        (own, authority.file())
    });
    let test = thread::current().id();
    let (owner, _) = OWNER.get_or_init(|| (test, trusted.clone()));
    assert_eq!(*owner, test, "each test in this shape needs its own process; use cargo nextest");
    vec![
        ("RAFT_TLS_CLIENTS", "required".into()),
        ("RAFT_TLS_PEERS", "required".into()),
        ("RAFT_TLS_CERTIFICATE", own.clone().into()),
        ("RAFT_TLS_KEY", own.into()),
        ("RAFT_TLS_AUTHORITY", trusted.into()),
        match is_embedded() {
            true => ("RAFT_TLS_CLIENT_CERTIFICATES", "true".into()),
            false => ("RAFT_CLIENT_PASSWORD", NODE_PASSWORD.into()),
        },
    ]
}

/// Creates the user, and waits until every node knows it.
pub fn create_user(nodes: &[(String, String)]) {
    if is_embedded() {
        return;
    }
    let connect = |address| await_some("a connection", || Client::connect(address, TIMEOUT).ok());
    let rules = ["on", &format!(">{USER_PASSWORD}"), "~*", "&*", "+@all"];
    let words = [&["ACL", "SETUSER", USER], &rules[..]].concat();
    assert_eq!(ask(&mut connect(&nodes[0].1), &words), ok());
    for (_, address) in nodes {
        let logs_in = || ask(&mut connect(address), &["AUTH", USER, USER_PASSWORD]) == ok();
        await_some("the user at every node", || logs_in().then_some(()));
    }
    HAS_USER.get_or_init(|| ());
}

/// Switches a connection to the ACL user, if the test's cluster has one.
pub fn log_in_as_user(mut client: Client) -> Client {
    if HAS_USER.get().is_some() {
        assert_eq!(client.call(&["AUTH", USER, USER_PASSWORD]).expect("an answer"), ok());
    }
    client
}

/// Returns the variables with which a subcommand also reaches a new node, which has no users yet.
pub fn operator_variables() -> Variables {
    let login = [("RAFT_USER", "default".into()), ("RAFT_PASSWORD", NODE_PASSWORD.into())];
    OWNER.get().filter(|_| !is_embedded()).map_or(Vec::new(), |_| login.into())
}

/// Returns the variables with which a subcommand reaches the test's cluster.
pub fn tool_variables() -> Variables {
    let Some((_, trusted)) = OWNER.get() else { return Vec::new() };
    let login = match HAS_USER.get() {
        _ if let Some(file) = CLIENT_CERTIFICATE.get() => vec![("RAFT_CERT", file.into())],
        Some(()) => vec![("RAFT_USER", USER.into()), ("RAFT_PASSWORD", USER_PASSWORD.into())],
        None => vec![("RAFT_PASSWORD", NODE_PASSWORD.into())],
    };
    [vec![("RAFT_CACERT", trusted.into())], login].concat()
}
