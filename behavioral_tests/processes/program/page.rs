//! What `raft web` and `raft demo --web` give to a browser, and to whom. The page itself is tested
//! in `behavioral_tests/browser`.

use std::net::SocketAddr;
use std::process::{Command, Stdio};

use serde_json::Value;
use tls::testing::CertificateAuthority;

use super::encryption::{bootstrap, fails, succeeds, tool};
use crate::common::cluster::{Cluster, await_some};
use crate::common::http::exchange;
use crate::common::{Process, raft};

pub struct Page {
    _server: Process,
    address: SocketAddr,
    token: String,
}

impl Page {
    pub fn of(cluster: &Cluster, node: usize) -> Page {
        Page::start(raft().args(["web", "--at", &cluster.address(node)]))
    }

    pub fn start(command: &mut Command) -> Page {
        let mut server = Process::start(command.stdin(Stdio::piped()));
        let line = server.line_where(|line| line.starts_with("the page is at"));
        let (address, token) = line.split_once("http://").unwrap().1.split_once("/#").unwrap();
        Page { _server: server, address: address.parse().unwrap(), token: token.to_owned() }
    }

    fn own_headers(&self) -> String {
        format!("Host: {}\r\nAuthorization: Bearer {}\r\n", self.address, self.token)
    }

    fn send(&self, request: &str, headers: &str) -> (u16, String) {
        exchange(self.address, &format!("{request} HTTP/1.0\r\n{headers}\r\n"))
    }

    /// Waits until the page's data satisfy `holds`, and returns them.
    pub fn when(&self, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
        let items = || self.send("GET /items", &self.own_headers()).1.parse().expect("JSON");
        await_some(what, || Some(items()).filter(&holds))
    }
}

/// Returns whether a diagnosis in the page's data has a finding of this kind.
pub fn has_finding(data: &Value, kind: &str) -> bool {
    let diagnoses = data["items"].as_array().unwrap().iter();
    diagnoses.filter_map(|item| item["findings"].as_array()).flatten().any(|it| it[0] == kind)
}

/// Returns the role of each node in the order of their names, or why it is unknown.
fn roles(data: &Value) -> Vec<&str> {
    let nodes = data["now"].as_array().unwrap().iter();
    nodes.map(|it| it["stand"]["role"].as_str().or(it["why"].as_str()).unwrap()).collect()
}

#[test]
fn only_the_page_itself_reads_the_data_and_presses_buttons() {
    let page = Page::start(raft().args(["demo", "--web"]));
    assert!(page.address.ip().is_loopback());
    let (own, token) = (page.own_headers(), &page.token);
    let foreign = [
        format!("Host: {}\r\n", page.address),
        own.replace(token, &token[1..]),
        own.replace(&page.address.ip().to_string(), "rebound.example"),
        format!("{own}Origin: http://other.example\r\n"),
        format!("{own}Origin: http://127.0.0.1:1\r\n"),
        format!("{own}Origin: null\r\n"),
    ];
    for headers in &foreign {
        for request in ["GET /items", "POST /run?kill%201", "OPTIONS /run"] {
            assert_eq!(page.send(request, headers).0, 403, "{request}\n{headers}");
        }
    }
    let (status, document) = page.send("GET /", &foreign[0]);
    assert!(status == 200 && !document.contains(token));
    for line in ["set%20a%201", "at%201%20flushall", "log", "quit", "kill%209"] {
        assert_eq!(page.send(&format!("POST /run?{line}"), &own).0, 400, "{line}");
    }
    assert_eq!(page.send("GET /run?kill%201", &own).0, 404);
    let own = format!("{own}Origin: http://{}\r\n", page.address);
    assert_eq!(page.send("POST /run?kill%202", &own).0, 202);
    let data = page.when("the kill", |data| data.to_string().contains("killed node 2"));
    let said = data["items"].as_array().unwrap().iter().filter(|item| item["kind"] == "said");
    assert!(said.map(|item| &item["line"]).eq(["kill 2"; 2].iter()), "no other line has run");
}

#[test]
#[ignore = "slow"]
fn a_cluster_without_a_leader_is_shown_with_password_and_tls_but_none_of_its_data() {
    let authority = CertificateAuthority::default();
    let (mut cluster, trusted) = (bootstrap(3, &authority), authority.file());
    cluster.start_all();
    succeeds(&mut tool(&cluster, 1, &trusted, "cli set private-key private-value"));
    fails(&mut tool(&cluster, 1, &trusted, "cli incr private-key"), "not an integer");
    succeeds(&mut tool(&cluster, 1, &trusted, "cli acl setuser default >private-password"));
    fails(&mut tool(&cluster, 1, &trusted, "web"), "Set $RAFT_PASSWORD");
    let watch = |cluster: &Cluster| {
        Page::start(tool(cluster, 1, &trusted, "web").env("RAFT_PASSWORD", "private-password"))
    };
    let page = watch(&cluster);
    let count = |data: &Value, role| roles(data).iter().filter(|it| **it == role).count();
    page.when("all nodes", |data| (count(data, "leader"), count(data, "follower")) == (1, 2));
    assert_eq!(page.send("POST /run?kill%201", &page.own_headers()).0, 404);

    cluster.kill_at_once(&[2, 3]);
    let is_alone = |data: &Value| matches!(roles(data)[..], ["pre-candidate", two, three] if two == three && two.contains("refused"));
    let data = page.when("a node alone", |data| is_alone(data) && has_finding(data, "no-leader"));
    let data = data.to_string();
    assert!(data.contains("pre-vote") && !data.contains("private"), "{data}");
    let is_judged = |data: &Value| data.to_string().contains(r#""severity":"unavailable""#);
    watch(&cluster).when("the same for a later viewer", |data| is_alone(data) && is_judged(data));
}
