//! Clusters with ports for monitoring, and a client for them.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use super::cluster::Cluster;
use super::{Ports, TIMEOUT};

/// Starts a cluster. The function returns a node's `http.listen`.
pub fn monitored(nodes: usize) -> (Cluster, impl Fn(usize) -> SocketAddr) {
    let mut cluster = Cluster::bootstrap(nodes, &[]);
    let ports = Ports::claim(nodes as u16).expect("free ports");
    let address = move |node: usize| ports.address(node as u16 - 1);
    for node in cluster.all() {
        cluster.set(node, "RAFT_HTTP_LISTEN", address(node).to_string());
    }
    cluster.start_all();
    cluster.leader();
    (cluster, address)
}

/// Sends a request, and returns the response's status and body.
pub fn exchange(address: SocketAddr, request: &str) -> (u16, String) {
    let mut stream = TcpStream::connect(address).expect("it listens");
    stream.set_read_timeout(Some(TIMEOUT)).expect("a time-out");
    stream.write_all(request.as_bytes()).expect("sent");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("a response");
    let (head, body) = response.split_once("\r\n\r\n").expect("a head");
    (head.split(' ').nth(1).and_then(|code| code.parse().ok()).expect("a status"), body.to_owned())
}

pub fn get(address: SocketAddr, path: &str) -> (u16, String) {
    exchange(address, &format!("GET {path} HTTP/1.0\r\n\r\n"))
}

/// Returns the value of a sample, whose name includes its labels.
pub fn metric(address: SocketAddr, name: &str) -> f64 {
    let (_, page) = get(address, "/metrics");
    let value = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    value.and_then(|value| value.parse().ok()).unwrap_or_else(|| panic!("no {name} in {page}"))
}
