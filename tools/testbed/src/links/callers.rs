//! Finds the node that has opened a connection. A membership change or a lease writes the leader's
//! addresses of its peers into the log, and from then on all nodes call the leader's proxies.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use tokio::net::TcpStream;

/// The process id of each node, as far as it was told.
#[derive(Clone, Debug, Default)]
pub struct Callers(Arc<Mutex<BTreeMap<usize, u32>>>);

impl Callers {
    pub fn note(&self, node: usize, pid: u32) {
        self.0.lock().expect("no holder panics").insert(node, pid);
    }

    /// Returns the node whose process holds the other end of an accepted connection.
    pub async fn of(&self, accepted: &TcpStream) -> Option<usize> {
        let pids = self.0.lock().expect("no holder panics").clone();
        if pids.is_empty() {
            return None;
        }
        let ports = [accepted.peer_addr().ok()?.port(), accepted.local_addr().ok()?.port()];
        let find = move || {
            let socket = socket_between(ports)?;
            pids.into_iter().find_map(|(node, pid)| {
                let mut open = fs::read_dir(format!("/proc/{pid}/fd")).ok()?.flatten();
                open.any(|file| fs::read_link(file.path()).is_ok_and(|it| it == socket))
                    .then_some(node)
            })
        };
        tokio::task::spawn_blocking(find).await.ok()?
    }
}

/// Returns the name that `/proc/PID/fd` has for the socket with this local and remote port.
fn socket_between(ports: [u16; 2]) -> Option<PathBuf> {
    let ports = ports.map(|port| format!(":{port:04X}"));
    fs::read_to_string("/proc/net/tcp").ok()?.lines().find_map(|line| {
        let mut fields = line.split_whitespace().skip(1);
        let is_it = fields.next()?.ends_with(&ports[0]) && fields.next()?.ends_with(&ports[1]);
        is_it.then(|| Some(format!("socket:[{}]", fields.nth(6)?).into()))?
    })
}
