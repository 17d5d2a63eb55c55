//! A client that keeps appending to a list, in turn through its proxy and at the next host.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use client::{Client, Reply};
use tls::Connector;

use super::ledger::Ledger;

/// The key of the list.
pub const LIST: &str = "shop:orders";
/// The name and the password of the application's ACL user.
pub const USER: [&str; 2] = ["shop", "s3cret"];

/// The time between two writes. It keeps the load low enough for many clusters at once.
const PACE: Duration = Duration::from_millis(100);
/// The number of writes after which the client moves to the next host.
const WRITES_PER_CONNECTION: u64 = 10;
/// Longer than the nodes' `client.timeout`.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// How the application connects.
#[derive(Clone, Debug)]
pub struct Login {
    pub tls: Option<Connector>,
    pub is_user: bool,
}

impl Login {
    /// Returns the login for the proxy, which encrypts for its clients.
    pub fn without_tls(&self) -> Login {
        Login { tls: None, ..*self }
    }

    /// Connects without logging in.
    pub fn connect(&self, address: &str) -> Result<Client> {
        let client = Client::open_with(address, REPLY_TIMEOUT, |_, socket| match &self.tls {
            Some(connector) => connector.connect(socket),
            None => Ok(socket.into()),
        });
        client.with_context(|| format!("no connection to {address}"))
    }

    /// Connects and logs in.
    pub fn open(&self, address: &str) -> Result<Client> {
        let mut client = self.connect(address)?;
        if self.is_user {
            call(&mut client, &["AUTH", USER[0], USER[1]])?;
        }
        Ok(client)
    }
}

/// Sends a command. An error reply is an error.
pub fn call(client: &mut Client, words: &[&str]) -> Result<Reply> {
    match client.call(words) {
        Ok(Reply::Error(text)) => bail!("{} replies {text}", client.address()),
        reply => reply.map_err(|error| anyhow!("{}: {error}", client.address())),
    }
}

/// Reads the whole list.
pub fn read_list(client: &mut Client) -> Result<Vec<u64>> {
    let Reply::Array(elements) = call(client, &["LRANGE", LIST, "0", "-1"])? else {
        bail!("the reply is no list");
    };
    let number = |element| match element {
        Reply::Bulk(text) => Ok(String::from_utf8(text)?.parse()?),
        other => bail!("the list holds {other:?}"),
    };
    elements.into_iter().map(number).collect()
}

/// The client's thread, which ends when this is dropped.
pub struct Application(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    addresses: Vec<String>,
    proxy: Option<String>,
    ledger: Ledger,
    is_running: bool,
    is_writing: bool,
    acknowledgements: u64,
    last_acknowledged: Option<Instant>,
    longest_pause: Duration,
    violation: Option<String>,
}

impl Application {
    /// Creates an application that writes once it is [started](Application::start).
    pub fn new(login: Login) -> Application {
        let state = Arc::default();
        let shared = Arc::downgrade(&state);
        thread::spawn(move || write_until_dropped(&shared, &login));
        Application(state)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.0)
    }

    pub fn set_addresses(&self, addresses: Vec<String>) {
        self.state().addresses = addresses;
    }

    pub fn set_proxy(&self, address: String) {
        self.state().proxy = Some(address);
    }

    pub fn start(&self) {
        self.state().is_running = true;
    }

    /// Starts again, with a cluster that has this list.
    pub fn start_from(&self, list: &[u64]) {
        self.state().ledger = Ledger::of(list);
        self.start();
    }

    /// Returns once no write is in flight.
    pub fn stop(&self) {
        self.state().is_running = false;
        while self.state().is_writing {
            thread::sleep(PACE / 5);
        }
        self.state().last_acknowledged = None;
    }

    pub fn ledger(&self) -> Ledger {
        self.state().ledger.clone()
    }

    /// Returns the length of the list after the last acknowledged write.
    pub fn acknowledged(&self) -> usize {
        self.state().ledger.acknowledged()
    }

    /// Returns the number of acknowledged writes, in all clusters.
    pub fn acknowledgements(&self) -> u64 {
        self.state().acknowledgements
    }

    /// Returns the longest time between two acknowledged writes since the last call.
    pub fn take_longest_pause(&self) -> Duration {
        std::mem::take(&mut self.state().longest_pause)
    }

    /// Fails if a reply has contradicted an earlier one.
    pub fn check(&self) -> Result<()> {
        self.state().violation.clone().map_or(Ok(()), |violation| Err(anyhow!(violation)))
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

fn write_until_dropped(shared: &Weak<Mutex<State>>, login: &Login) {
    let (mut connection, mut turn) = (None::<Client>, 0);
    for number in 1.. {
        thread::sleep(PACE);
        let Some(shared) = shared.upgrade() else { return };
        let (addresses, proxy) = {
            let mut state = lock(&shared);
            state.is_writing = state.is_running && !state.addresses.is_empty();
            if !state.is_writing {
                continue;
            }
            (state.addresses.clone(), state.proxy.clone())
        };
        let is_listed =
            |client: &Client| addresses.iter().chain(&proxy).any(|it| it == client.address());
        let kept =
            connection.take().filter(|it| is_listed(it) && number % WRITES_PER_CONNECTION > 0);
        let client = kept.or_else(|| {
            turn += 1;
            match proxy.as_ref().filter(|_| turn % 2 == 0) {
                Some(proxy) => login.without_tls().open(proxy).ok(),
                None => login.open(&addresses[turn / 2 % addresses.len()]).ok(),
            }
        });
        connection = client.and_then(|client| write(client, number, &shared));
        lock(&shared).is_writing = false;
    }
}

/// Appends a number. Returns the connection if the write was acknowledged.
fn write(mut client: Client, number: u64, shared: &Mutex<State>) -> Option<Client> {
    lock(shared).ledger.send(number);
    let Ok(Reply::Integer(length)) = client.call(&["RPUSH", LIST, &number.to_string()]) else {
        return None;
    };
    let mut state = lock(shared);
    if let Err(error) = state.ledger.acknowledge(number, length as usize) {
        state.violation.get_or_insert(format!("{error}, at {}", client.address()));
    }
    state.acknowledgements += 1;
    let pause = state.last_acknowledged.replace(Instant::now()).map(|last| last.elapsed());
    state.longest_pause = state.longest_pause.max(pause.unwrap_or_default());
    Some(client)
}
