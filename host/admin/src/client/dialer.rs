//! Sends one command to one node, as members ask each other. Must never send it twice, and never
//! report a full port or a timeout as a denial.

mod connecting;

use std::fmt;
use std::io::{self, BufReader, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use console::exit::{self, Failure};
use console::text;
use servers::net::MAX_CONNECT_TIME;
use servers::os::threads::Threads;

pub use self::connecting::connect;
use crate::protocol::resp::{self, CallError, Reply, reason};
use crate::protocol::status::ClusterStatus;
use crate::protocol::version::{self, Outdated};

/// Maximum time to connect, however long the reply may take.
pub(crate) const SET_UP: Duration = Duration::from_secs(2);
/// Maximum time to wait for a reply. A node's `client.timeout` is shorter, except in unusual
/// configurations.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum time to wait for a node's status while there are others to ask.
pub const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

type Call = dyn Fn(&str, Duration, Duration, &[&[u8]]) -> Result<Reply, CallError> + Send + Sync;

/// Calls nodes with one set of credentials. All its methods block.
#[derive(Clone)]
pub struct Dialer {
    call: Arc<Call>,
    explain: fn(&str) -> String,
    connections: Arc<Mutex<Connections>>,
    pub(super) threads: Threads,
    /// Maximum time to connect.
    set_up: Duration,
}

/// The connections of the calls under way.
#[derive(Default)]
struct Connections {
    open: Vec<Weak<TcpStream>>,
    is_closed: bool,
}

impl Connections {
    fn open(
        all: &Mutex<Connections>,
        address: &str,
        set_up: Duration,
    ) -> io::Result<Arc<TcpStream>> {
        let lock = || {
            let all = all.lock().unwrap_or_else(PoisonError::into_inner);
            (!all.is_closed).then_some(all).ok_or_else(|| io::Error::other("this node has stopped"))
        };
        let socket = Arc::new(connecting::connect_while(address, set_up, || lock().map(drop))?);
        let open = &mut lock()?.open;
        open.retain(|socket| socket.strong_count() > 0);
        open.push(Arc::downgrade(&socket));
        Ok(socket)
    }
}

/// Why a node has not returned its status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unanswered {
    /// The connection was refused: nothing listens there.
    Down,
    /// No node answers there.
    Silent(String),
    /// It runs, but belongs to no cluster yet. The text says what it waits for.
    Empty(String),
    /// It accepts no more connections at the moment.
    Busy,
    /// It runs, but is too old to be understood.
    Outdated(Outdated),
    /// It refuses this process. A node that exits during the handshake of the secret looks the same.
    Denied {
        /// The reason, for people.
        why: String,
        /// Whether the password is missing or wrong.
        is_about_password: bool,
    },
}

impl Dialer {
    /// Creates a dialer of any client. `call` gets the address, the timeouts for connecting and for
    /// the reply, and the command. `explain` puts an error reply into words for people.
    pub fn new(
        explain: fn(&str) -> String,
        call: impl Fn(&str, Duration, Duration, &[&[u8]]) -> Result<Reply, CallError>
        + Send
        + Sync
        + 'static,
    ) -> Dialer {
        let (connections, threads) = Default::default();
        Dialer { call: Arc::new(call), explain, connections, threads, set_up: SET_UP }
    }

    /// Creates a dialer without credentials.
    pub fn plain() -> Dialer {
        Dialer::encrypted(|_, socket| Ok(socket))
    }

    /// Creates a dialer that does this handshake with the node at an address.
    pub fn encrypted<S: Read + Write>(
        handshake: impl Fn(&str, TcpStream) -> io::Result<S> + Send + Sync + 'static,
    ) -> Dialer {
        let connections = Arc::default();
        let all = Arc::clone(&connections);
        let dialer = Dialer::new(text::plain, move |address, set_up, timeout, words| {
            let socket = Connections::open(&all, address, set_up).map_err(CallError::NotSent)?;
            let open = || {
                socket.set_nodelay(true)?;
                set_timeout(&socket, set_up)?;
                let stream = handshake(address, socket.try_clone()?)?;
                set_timeout(&socket, timeout).map(|()| stream)
            };
            let mut stream = open().map_err(CallError::NotSent)?;
            // A node that refuses a connection has replied, and closed it, before it is asked.
            let _ = stream.write_all(&resp::request(words)).and_then(|()| stream.flush());
            resp::read(&mut BufReader::new(stream)).map_err(CallError::Unknown)
        });
        Dialer { connections, ..dialer }
    }

    /// Returns a clone that waits longer for a connection, for calls that a node repeats until they
    /// succeed.
    #[must_use]
    pub fn patient(&self) -> Dialer {
        Dialer { set_up: MAX_CONNECT_TIME, ..self.clone() }
    }

    /// Makes the calls of an [`encrypted`](Self::encrypted) dialer and its clones fail from now on,
    /// and waits for their threads.
    pub fn close(&self) {
        let mut all = self.connections.lock().unwrap_or_else(PoisonError::into_inner);
        all.is_closed = true;
        all.open.iter().filter_map(Weak::upgrade).for_each(|it| drop(it.shutdown(Shutdown::Both)));
        drop(all);
        self.threads.join();
    }

    /// Sends a command over a new connection. `timeout` applies to each read and write.
    pub fn call(
        &self,
        address: &str,
        timeout: Duration,
        words: &[impl AsRef<[u8]>],
    ) -> Result<Reply, CallError> {
        let words = Vec::from_iter(words.iter().map(AsRef::as_ref));
        (self.call)(address, timeout.min(self.set_up), timeout, &words)
    }

    /// Returns the JSON with which a node answers `RAFT.STATUS`: its status, or its offer during
    /// bootstrap.
    pub fn status(&self, address: &str, timeout: Duration) -> Result<Vec<u8>, Unanswered> {
        let json = self.json(address, timeout, "RAFT.STATUS")?;
        version::check(address, &json).map_err(Unanswered::Outdated)?;
        Ok(json)
    }

    /// Returns the JSON with which a node answers a command.
    pub fn json(
        &self,
        address: &str,
        timeout: Duration,
        command: &str,
    ) -> Result<Vec<u8>, Unanswered> {
        match self.call(address, timeout, &[command]) {
            Ok(Reply::Bulk(json)) => Ok(json),
            Ok(reply) if reply.is_full() => Err(Unanswered::Busy),
            Ok(Reply::Error(error)) => Err(Unanswered::of_reply(&error, self.explain)),
            Ok(_) => Err(Unanswered::Silent("it is not a Raft node".to_owned())),
            Err(CallError::NotSent(error) | CallError::Unknown(error)) => Err(error.into()),
        }
    }

    /// Asks a node for the status of its cluster.
    pub fn ask(&self, address: &str) -> Result<ClusterStatus, Failure> {
        self.ask_within(address, TIMEOUT)
    }

    pub(crate) fn ask_within(
        &self,
        address: &str,
        timeout: Duration,
    ) -> Result<ClusterStatus, Failure> {
        let json = self.status(address, timeout).map_err(|why| match why {
            Unanswered::Empty(why) => {
                let text = format!("the node at {address} has no cluster yet ({why})");
                Failure::new(exit::UNAVAILABLE, text)
            }
            Unanswered::Outdated(outdated) => outdated.into(),
            Unanswered::Denied { .. } => Failure::new(exit::FAILED, format!("{address}: {why}")),
            _ => Failure::new(exit::UNAVAILABLE, format!("no node answers at {address} ({why})")),
        })?;
        serde_json::from_slice(&json).map_err(|_| {
            Failure::new(exit::UNAVAILABLE, format!("the node at {address} has no cluster yet"))
        })
    }
}

/// Sets the maximum time of each read and write.
pub fn set_timeout(socket: &TcpStream, timeout: Duration) -> io::Result<()> {
    const EINVAL: i32 = 22;
    match socket.set_read_timeout(Some(timeout)).and(socket.set_write_timeout(Some(timeout))) {
        // macOS refuses options once the connection is shut down. The next read or write tells why.
        Err(error) if error.raw_os_error() == Some(EINVAL) => Ok(()),
        set => set,
    }
}

impl Unanswered {
    /// Classifies an error reply, which `explain` puts into words for people.
    pub fn of_reply(error: &str, explain: fn(&str) -> String) -> Unanswered {
        let why = explain(error);
        match error.split(' ').next() {
            Some("NOAUTH" | "WRONGPASS") => Unanswered::Denied { why, is_about_password: true },
            Some("NOPERM" | "DENIED") => Unanswered::Denied { why, is_about_password: false },
            Some("LOADING") => Unanswered::Empty(why),
            _ => Unanswered::Silent(why),
        }
    }
}

impl From<io::Error> for Unanswered {
    fn from(error: io::Error) -> Unanswered {
        if let Some(known) = error.get_ref().and_then(|inner| inner.downcast_ref()) {
            return Unanswered::clone(known);
        }
        match error.kind() {
            io::ErrorKind::ConnectionRefused => Unanswered::Down,
            io::ErrorKind::ResourceBusy => Unanswered::Busy,
            // With a code of the system, it comes from a local firewall.
            io::ErrorKind::PermissionDenied if error.raw_os_error().is_none() => {
                Unanswered::Denied { why: error.to_string(), is_about_password: false }
            }
            _ => Unanswered::Silent(reason(&error)),
        }
    }
}

impl fmt::Display for Unanswered {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Unanswered::Silent(why) | Unanswered::Empty(why) | Unanswered::Denied { why, .. } => {
                why
            }
            Unanswered::Outdated(outdated) => return outdated.fmt(f),
            Unanswered::Down => "connection refused",
            Unanswered::Busy => "it has reached its max number of clients (client.max_clients)",
        })
    }
}

impl std::error::Error for Unanswered {}
