//! The blocked and subscribed clients of `raft demo`. Each has its own connection and thread, so
//! that the prompt stays free for pushing an element, publishing a message or killing a node.

use std::net::{Shutdown, TcpStream};
use std::sync::{Arc, Mutex, PoisonError, Weak, mpsc};
use std::time::Duration;
use std::{io, thread};

use client::{Client, Reply, render};
use console::print;

/// How long the prompt waits for the reply to a blocking pop, in case an element is already
/// available.
const IMMEDIATE_REPLY_TIMEOUT: Duration = Duration::from_millis(300);

type Printer = Box<dyn FnMut(String) + Send>;

pub struct BackgroundClients {
    printer: Arc<Mutex<Printer>>,
    /// The clients' sockets. Each socket is owned by its client's thread.
    sockets: Vec<Weak<TcpStream>>,
}

impl std::fmt::Debug for BackgroundClients {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Background").finish_non_exhaustive()
    }
}

impl BackgroundClients {
    pub fn new() -> BackgroundClients {
        let printer: Printer = Box::new(|text| drop(print::line(text)));
        BackgroundClients { printer: Arc::new(Mutex::new(printer)), sockets: Vec::new() }
    }

    /// Sends later replies to `printer` instead of stdout.
    pub fn set_printer(&mut self, printer: impl FnMut(String) + Send + 'static) {
        self.printer = Arc::new(Mutex::new(Box::new(printer)));
    }

    /// Sends a request to node `number`, and starts a thread that prints the replies. Returns the
    /// first reply instead if it arrives soon.
    pub fn start(
        &mut self,
        mut client: Client,
        number: usize,
        words: &[Vec<u8>],
        timeout: Duration,
    ) -> io::Result<Option<Reply>> {
        let listens = client::is_subscribe_command(words);
        let socket = Arc::new(client.clear_read_timeout()?);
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
                    tell(&format_on_one_line(&reply));
                }
                if is_last {
                    return;
                }
            }
            tell("the connection was closed");
        });
        Ok(awaited.recv_timeout(if listens { timeout } else { IMMEDIATE_REPLY_TIMEOUT }).ok())
    }

    /// Closes all connections, and returns how many were open.
    pub fn close_all(&mut self) -> usize {
        let open = self.sockets.drain(..).filter_map(|socket| socket.upgrade());
        open.filter(|socket| socket.shutdown(Shutdown::Both).is_ok()).count()
    }
}

fn format_on_one_line(reply: &Reply) -> String {
    match reply {
        Reply::Array(parts) => Vec::from_iter(parts.iter().map(format_on_one_line)).join(" "),
        other => render::reply(other),
    }
}
