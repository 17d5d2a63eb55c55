//! `raft proxy`, as `docs/proxy.md` promises it.

mod access;
mod gate;
mod moves;
mod outages;

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::process::Command;

use crate::common::cluster::await_some;
use crate::common::http::{get, metric};
use crate::common::{Ports, Process, TIMEOUT, raft};

/// With this, the proxy waits for an election even on a busy machine.
const PATIENT: [(&str, &str); 1] = [("RAFT_CLIENT_TIMEOUT", "20s")];

struct Proxy {
    process: Process,
    ports: Ports,
}

impl Proxy {
    /// Starts a proxy, and waits until it is ready.
    fn start(seeds: &[String]) -> Proxy {
        let proxy = Proxy::launch(raft().args(["proxy", "--at", &seeds.join(",")]));
        proxy.await_ready();
        proxy
    }

    fn launch(command: &mut Command) -> Proxy {
        let ports = Ports::claim(2).expect("free ports");
        let [listen, http] = [0, 1].map(|place| ports.address(place).to_string());
        let mut process = Process::start(command.args(["--listen", &listen, "--http", &http]));
        process.log_where(|line| line.contains("listening on"));
        Proxy { process, ports }
    }

    fn await_ready(&self) {
        await_some("a ready proxy", || (get(self.http(), "/readyz").0 == 200).then_some(()));
    }

    fn http(&self) -> SocketAddr {
        self.ports.address(1)
    }

    fn count(&self, name: &str) -> u64 {
        metric(self.http(), &format!("raft_proxy_{name}")) as u64
    }

    /// Returns the index of the address that connections go to.
    fn current(&self, addresses: &[String]) -> usize {
        await_some("a node in use", || {
            let (_, page) = get(self.http(), "/metrics");
            addresses.iter().position(|it| page.contains(&format!("in_use{{address=\"{it}\"}} 1")))
        })
    }

    fn connect(&self) -> Talk {
        Talk::over(TcpStream::connect(self.ports.address(0)).expect("it listens"))
    }
}

/// A client that never reconnects, and never repeats a request.
struct Talk(BufReader<TcpStream>);

impl Talk {
    fn over(stream: TcpStream) -> Talk {
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream.set_write_timeout(Some(TIMEOUT)).unwrap();
        Talk(BufReader::new(stream))
    }

    /// Sends inline requests that `;` separates, as one pipeline.
    fn send(&mut self, requests: &str) {
        self.write((requests.replace(';', "\r\n") + "\r\n").as_bytes());
    }

    fn write(&mut self, bytes: &[u8]) {
        self.0.get_mut().write_all(bytes).expect("the connection is open");
    }

    /// Reads a reply, as in `*2 key value`. Returns `closed` at the end of the connection.
    fn reply(&mut self) -> String {
        let mut line = String::new();
        match self.0.read_line(&mut line) {
            Err(error) if error.kind() != std::io::ErrorKind::ConnectionReset => panic!("{error}"),
            Ok(0) | Err(_) => return "closed".into(),
            Ok(_) => line.truncate(line.len() - 2),
        }
        let count = line[1..].parse::<usize>();
        match (&line[..1], count) {
            ("$" | "=", Ok(length)) => {
                let mut body = vec![0; length + 2];
                self.0.read_exact(&mut body).expect("a whole reply");
                String::from_utf8_lossy(&body[..length]).into_owned()
            }
            (kind @ ("*" | ">" | "%"), Ok(count)) => {
                let count = if kind == "%" { 2 * count } else { count };
                (0..count).fold(line, |all, _| all + " " + &self.reply())
            }
            _ => line,
        }
    }

    /// Reads the replies to such a pipeline, and separates them by `; `.
    fn replies(&mut self, requests: &str) -> String {
        Vec::from_iter(requests.split(';').map(|_| self.reply())).join("; ")
    }

    fn ask(&mut self, requests: &str) -> String {
        self.send(requests);
        self.replies(requests)
    }
}

/// Returns the first word of each reply.
fn codes(replies: &str) -> String {
    let is_reply = |it: &&str| it.starts_with(['-', '+', ':', '*']) || !it.contains(' ');
    let firsts = replies.split("; ").filter(is_reply).filter_map(|it| it.split(' ').next());
    Vec::from_iter(firsts).join(" ")
}
