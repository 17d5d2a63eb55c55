//! `/metrics`, `/livez` and `/readyz`, at a port of their own. Asks for no password, so it must
//! never tell a key or a value, and never change anything.

mod exposition;
mod metrics;

use std::cell::Cell;
use std::collections::VecDeque;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use servers::group::status::Leadership;
use servers::net::listen::Listeners;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::timeout;

use crate::backend::Backend;
use crate::fetch::{Fetch, Fetched, users};
use crate::server::{ACCEPT_PAUSE, RedisServer};

/// Maximum number of connections. One more closes the oldest, so that idle ones keep no probe out.
const MOST_CONNECTIONS: usize = 32;
/// Maximum size of a request, in bytes.
const LONGEST_REQUEST: usize = 8 << 10;
const MOST_HEADERS: usize = 64;
/// Maximum time that a connection is open.
const LIFETIME: Duration = Duration::from_secs(5);
/// Maximum time for the read by which a node shows that it is ready.
const READY_WITHIN: Duration = Duration::from_secs(1);
/// Maximum number of bytes that are read and dropped after a response.
const LINGER_BYTES: u64 = 1 << 20;

const OK: &str = "200 OK";
const UNAVAILABLE: &str = "503 Service Unavailable";
const TOO_LARGE: &str = "431 Request Header Fields Too Large";

/// The server for monitoring.
pub struct Http<B> {
    server: Rc<RedisServer>,
    backend: Rc<B>,
    leaders_seen: Cell<u64>,
}

struct Request {
    path: String,
    wants_body: bool,
}

impl<B: Backend> Http<B> {
    /// Creates a server that tells of this server for clients and of its node.
    pub fn new(server: Rc<RedisServer>, backend: Rc<B>) -> Http<B> {
        Http { server, backend, leaders_seen: Cell::new(0) }
    }

    /// Answers requests until it is dropped. Must run where local tasks can be spawned.
    pub async fn serve(self, listeners: Listeners, leadership: watch::Receiver<Leadership>) {
        let http = Rc::new(self);
        tokio::join!(http.accept(listeners), http.count_leaders(leadership));
    }

    async fn count_leaders(&self, mut leadership: watch::Receiver<Leadership>) {
        let mut counted = None;
        while let Ok(now) =
            leadership.wait_for(|now| now.leader.is_some() && Some(now.term) != counted).await
        {
            counted = Some(now.term);
            self.leaders_seen.update(|seen| seen + 1);
        }
    }

    async fn accept(self: &Rc<Self>, mut listeners: Listeners) {
        let mut open = VecDeque::<JoinHandle<_>>::new();
        loop {
            let Ok(stream) = listeners.accept().await else {
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            };
            open.retain(|task| !task.is_finished());
            if open.len() == MOST_CONNECTIONS
                && let Some(oldest) = open.pop_front()
            {
                oldest.abort();
                let _ = oldest.await; // its descriptor is free only then
            }
            open.push_back(spawn_local(timeout(LIFETIME, Rc::clone(self).answer(stream))));
        }
    }

    async fn answer(self: Rc<Self>, mut stream: TcpStream) -> io::Result<()> {
        let ((status, body), wants_body) = match read(&mut stream).await? {
            Ok(request) => (self.page(&request.path).await, request.wants_body),
            Err(status) => ((status, format!("{status}\n")), true),
        };
        let response = format!(
            "HTTP/1.1 {status}\r\nContent-Type: text/plain; version=0.0.4; charset=utf-8\r\n\
             Content-Length: {}\r\nAllow: GET, HEAD\r\nConnection: close\r\n\r\n{}",
            body.len(),
            if wants_body { &body } else { "" },
        );
        stream.write_all(response.as_bytes()).await?;
        stream.shutdown().await?;
        // Closing with unread bytes could discard the response.
        tokio::io::copy(&mut stream.take(LINGER_BYTES), &mut tokio::io::sink()).await.map(drop)
    }

    async fn page(&self, path: &str) -> (&'static str, String) {
        match path {
            "/metrics" => {
                let needs = [Fetch::Keyspace, Fetch::Files];
                let fetched = Fetched::new(&needs, &*self.backend, &self.server, None).await;
                let status = self.backend.status();
                let (seen, ends) = (self.leaders_seen.get(), self.backend.certificate_ends());
                (OK, metrics::page(&self.server, &status, &fetched, seen, ends))
            }
            "/livez" => (OK, "ok\n".into()),
            "/readyz" => match self.why_not_ready().await {
                None => (OK, "ok\n".into()),
                Some(reason) => (UNAVAILABLE, format!("{reason}\n")),
            },
            _ => ("404 Not Found", "there are /metrics, /livez and /readyz\n".into()),
        }
    }

    async fn why_not_ready(&self) -> Option<&'static str> {
        // The question for the users is the one linearizable read that needs no rights.
        let read =
            users::ask_if_led(&self.server.guard, &*self.backend, (self.server.settings.clock)());
        match timeout(READY_WITHIN, read).await {
            _ if self.server.stopping.get() => Some("the node is stopping"),
            Ok(true) => None,
            _ if self.backend.status().leader.is_none() => Some("no leader is known"),
            _ => Some("a read was not answered in time"),
        }
    }
}

/// Reads the head of a request. The inner error is the status of the response.
async fn read(stream: &mut TcpStream) -> io::Result<Result<Request, &'static str>> {
    let (mut bytes, mut filled) = (vec![0; LONGEST_REQUEST], 0);
    while filled < LONGEST_REQUEST {
        match stream.read(&mut bytes[filled..]).await? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            more => filled += more,
        }
        if let Some(parsed) = parse(&bytes[..filled]) {
            return Ok(parsed);
        }
    }
    Ok(Err(TOO_LARGE))
}

/// Returns `None` while the head is incomplete.
fn parse(bytes: &[u8]) -> Option<Result<Request, &'static str>> {
    let mut headers = [httparse::EMPTY_HEADER; MOST_HEADERS];
    let mut head = httparse::Request::new(&mut headers);
    Some(match (head.parse(bytes), head.method) {
        (Ok(httparse::Status::Partial), _) => return None,
        (Ok(_), Some(method @ ("GET" | "HEAD"))) => {
            let path = head.path.and_then(|target| target.split('?').next()).unwrap_or_default();
            Ok(Request { path: path.to_owned(), wants_body: method == "GET" })
        }
        (Ok(_), _) => Err("405 Method Not Allowed"),
        (Err(httparse::Error::TooManyHeaders), _) => Err(TOO_LARGE),
        (Err(_), _) => Err("400 Bad Request"),
    })
}
