//! The clients of `raft demo` that wait or listen. Each has a connection and a thread of its own,
//! so that the prompt stays free for the push, the message, or the death of a node.

use std::net::{Shutdown, TcpStream};
use std::sync::{Arc, Mutex, PoisonError, Weak, mpsc};
use std::time::Duration;
use std::{io, thread};

use client::{Client, Reply, render};
use console::print;

/// Time for which a pop is awaited at the prompt, in case that its element is there.
const AT_ONCE: Duration = Duration::from_millis(300);

type Printer = Box<dyn FnMut(String) + Send>;

pub struct Background {
    printer: Arc<Mutex<Printer>>,
    /// The sockets of the clients. Each lives as long as its thread.
    sockets: Vec<Weak<TcpStream>>,
}

impl std::fmt::Debug for Background {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Background").finish_non_exhaustive()
    }
}

impl Background {
    pub fn new() -> Background {
        let printer: Printer = Box::new(|text| drop(print::line(text)));
        Background { printer: Arc::new(Mutex::new(printer)), sockets: Vec::new() }
    }

    /// Sets where the later replies go, instead of stdout.
    pub fn print_by(&mut self, printer: impl FnMut(String) + Send + 'static) {
        self.printer = Arc::new(Mutex::new(Box::new(printer)));
    }

    /// Sends a request to the node with this number. Returns its first reply, if that comes soon.
    pub fn start(
        &mut self,
        mut client: Client,
        number: usize,
        words: &[Vec<u8>],
        timeout: Duration,
    ) -> io::Result<Option<Reply>> {
        let listens = client::subscribes(words);
        let socket = Arc::new(client.wait_for_ever()?);
        self.sockets.push(Arc::downgrade(&socket));
        client.send(words)?;
        let (first, awaited) = mpsc::sync_channel(0);
        let (printer, name) =
            (Arc::clone(&self.printer), if listens { "subscriber" } else { "waiter" });
        thread::spawn(move || {
            let _socket = socket;
            let tell = |text: &str| {
                let mut printer = printer.lock().unwrap_or_else(PoisonError::into_inner);
                printer(format!("{name} at node {number}: {text}"));
            };
            while let Ok(reply) = client.receive() {
                let is_last = !listens || matches!(reply, Reply::Error(_));
                if let Err(mpsc::SendError(reply)) = first.send(reply) {
                    tell(&in_a_line(&reply));
                }
                if is_last {
                    return;
                }
            }
            tell("the connection was closed");
        });
        Ok(awaited.recv_timeout(if listens { timeout } else { AT_ONCE }).ok())
    }

    /// Closes all connections, and returns their number.
    pub fn end(&mut self) -> usize {
        let open = self.sockets.drain(..).filter_map(|socket| socket.upgrade());
        open.filter(|socket| socket.shutdown(Shutdown::Both).is_ok()).count()
    }
}

fn in_a_line(reply: &Reply) -> String {
    match reply {
        Reply::Array(parts) => Vec::from_iter(parts.iter().map(in_a_line)).join(" "),
        other => render::reply(other),
    }
}
