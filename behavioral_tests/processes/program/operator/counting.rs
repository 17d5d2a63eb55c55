//! Clients that count as a user over TLS, each with a key of its own, at whichever node answers.
//! Each checks that no answered count is lost, and that none is made up.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::SeqCst};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use config::tls::Tls;
use tls::{Connector, Stream};

use crate::common::TIMEOUT;
use crate::common::cluster::await_some;

pub const KEYS: [&str; 3] = ["shop:a", "shop:b", "shop:c"];
/// The user's name and password.
pub const USER: (&str, &str) = ("shop", "s3cret");

/// Pause between two requests of a client, which bounds the load.
const PACE: Duration = Duration::from_millis(3);

pub struct Counting {
    shared: Arc<Shared>,
    clients: Vec<JoinHandle<()>>,
}

struct Shared {
    addresses: Vec<SocketAddr>,
    connector: Connector,
    goes_on: AtomicBool,
    /// For each key, the last count that was answered.
    answered: [AtomicI64; KEYS.len()],
    /// For each key, the highest count that it can have.
    sent: [AtomicI64; KEYS.len()],
}

impl Counting {
    /// Prepares clients that trust the authorities of these settings.
    pub fn new(addresses: Vec<SocketAddr>, tls: Tls) -> Counting {
        let config = config::Config { name: "1".into(), tls, ..Default::default() };
        let connector =
            tls::NodeTls::watch_credentials(&config).expect("valid").expect("TLS").connector();
        let (goes_on, answered, sent) = Default::default();
        let shared = Arc::new(Shared { addresses, connector, goes_on, answered, sent });
        Counting { shared, clients: Vec::new() }
    }

    pub fn start(&mut self) {
        self.shared.goes_on.store(true, SeqCst);
        for key in 0..KEYS.len() {
            let shared = Arc::clone(&self.shared);
            self.clients.push(thread::spawn(move || shared.count(key)));
        }
    }

    /// Starts again, with a cluster that has these counts.
    pub fn go_on_from(&mut self, counts: [i64; KEYS.len()]) {
        for (key, count) in counts.into_iter().enumerate() {
            self.shared.answered[key].store(count, SeqCst);
            self.shared.sent[key].store(count, SeqCst);
        }
        self.start();
    }

    pub fn stop(&mut self) {
        self.shared.goes_on.store(false, SeqCst);
        self.clients.drain(..).for_each(|client| client.join().expect("its counts are right"));
    }

    pub fn answered(&self) -> [i64; KEYS.len()] {
        self.shared.answered.each_ref().map(|count| count.load(SeqCst))
    }

    pub fn sent(&self) -> [i64; KEYS.len()] {
        self.shared.sent.each_ref().map(|count| count.load(SeqCst))
    }

    pub fn await_progress(&self) {
        let before = self.answered();
        await_some("more counts of each client", || {
            assert!(!self.clients.iter().any(JoinHandle::is_finished), "a client has failed");
            self.answered().iter().zip(before).all(|(now, before)| *now > before + 10).then_some(())
        });
    }
}

impl Drop for Counting {
    fn drop(&mut self) {
        self.shared.goes_on.store(false, SeqCst);
    }
}

impl Shared {
    fn count(&self, key: usize) {
        let addresses = self.addresses.iter().cycle().skip(key);
        for address in addresses.take_while(|_| self.goes_on.load(SeqCst)) {
            let _ = self.count_at(*address, key); // then the next node is tried
            thread::sleep(PACE);
        }
    }

    fn count_at(&self, address: SocketAddr, key: usize) -> io::Result<()> {
        let socket = TcpStream::connect(address)?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        let mut stream = BufReader::new(self.connector.connect(socket)?);
        if call(&mut stream, &format!("AUTH {} {}", USER.0, USER.1))? != "+OK" {
            return Ok(());
        }
        while self.goes_on.load(SeqCst) {
            let most = self.sent[key].fetch_add(1, SeqCst) + 1;
            let reply = call(&mut stream, &format!("INCR {}", KEYS[key]))?;
            let Some(count) = reply.strip_prefix(':').and_then(|count| count.parse().ok()) else {
                if reply.contains("not applied") {
                    self.sent[key].fetch_sub(1, SeqCst);
                }
                break;
            };
            let before = self.answered[key].swap(count, SeqCst);
            assert!(before < count && count <= most, "{count} after {before}, of {most} sent");
            thread::sleep(PACE);
        }
        Ok(())
    }
}

/// Returns the first line of the reply.
fn call(stream: &mut BufReader<Stream>, line: &str) -> io::Result<String> {
    stream.get_mut().write_all(format!("{line}\r\n").as_bytes())?;
    stream.get_mut().flush()?;
    let mut reply = String::new();
    stream.read_line(&mut reply)?;
    Ok(reply.trim_end().to_owned())
}
