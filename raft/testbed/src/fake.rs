//! A server of the Redis protocol whose replies a test chooses, for tests of clients.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

/// Returns the reply to a command; `None` closes the connection.
type Script = dyn Fn(&[String]) -> Option<Vec<u8>> + Send + Sync;

/// A server that replies as a script says, and records all commands. Its threads, and with them its
/// port, stay until the test process ends, so no other server can get the same port.
#[derive(Debug)]
pub struct FakeServer {
    /// The address at which the server listens.
    pub address: String,
    asked: Arc<Mutex<Vec<String>>>,
}

impl FakeServer {
    /// Starts a server.
    ///
    /// # Panics
    /// If the system has no free port.
    pub fn start<R: Into<Vec<u8>>>(
        script: impl Fn(&[String]) -> Option<R> + Send + Sync + 'static,
    ) -> FakeServer {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("an address").to_string();
        let asked = Arc::new(Mutex::new(Vec::new()));
        let (script, remembered): (Arc<Script>, _) =
            (Arc::new(move |words| script(words).map(Into::into)), Arc::clone(&asked));
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let (script, remembered) = (Arc::clone(&script), Arc::clone(&remembered));
                thread::spawn(move || serve(stream, &*script, &remembered));
            }
        });
        FakeServer { address, asked }
    }

    /// Returns all commands that were received, each with spaces between its words.
    ///
    /// # Panics
    /// If the script has panicked.
    pub fn received_commands(&self) -> Vec<String> {
        self.asked.lock().expect("no panic").clone()
    }
}

fn serve(stream: TcpStream, script: &Script, asked: &Mutex<Vec<String>>) {
    stream.set_nodelay(true).expect("a socket");
    let mut reader = BufReader::new(stream);
    while let Some(words) = request(&mut reader) {
        asked.lock().expect("no panic").push(words.join(" "));
        let Some(reply) = script(&words) else { return };
        if reader.get_mut().write_all(&reply).is_err() {
            return;
        }
    }
}

fn request(reader: &mut BufReader<TcpStream>) -> Option<Vec<String>> {
    let count = number(reader, '*')?;
    let mut words = Vec::new();
    for _ in 0..count {
        let mut word = vec![0; number(reader, '$')? + 2];
        reader.read_exact(&mut word).ok()?;
        word.truncate(word.len() - 2);
        words.push(String::from_utf8_lossy(&word).into_owned());
    }
    Some(words)
}

fn number(reader: &mut BufReader<TcpStream>, kind: char) -> Option<usize> {
    let mut line = String::new();
    reader.read_line(&mut line).ok()?;
    line.trim_end().strip_prefix(kind)?.parse().ok()
}
