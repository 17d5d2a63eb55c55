//! A small Redis client with one blocking connection, for the program's own subcommands and for
//! tests. It never sends a command twice; its errors say whether the command may have had an
//! effect.
//!
//! - [`cluster`]: a client that fails over between nodes; [`session_client`]: exactly-once writes;
//! - [`fallback`]: which other nodes may be used if one does not answer;
//! - [`login`]: authentication and TLS; [`connection_setup`]: restores the user and database after
//!   reconnecting;
//! - [`render`]: formatting of replies; [`status`]: the status that a node reports.

pub mod cluster;
pub mod connection_setup;
pub mod fallback;
pub mod info;
mod local_credentials;
pub mod login;
pub mod render;
pub mod session_client;
pub mod status;
pub mod url;

use std::io::{self, BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use admin::client::dialer::{self, set_timeout};
pub use admin::protocol::history;
use admin::protocol::resp::{self, closed, invalid};
pub use admin::protocol::resp::{CallError, Reply, reason, request};
use store::arguments::{self, Arguments};
use store::blocking_queries::BlockingRequest;
use store::scope::Scope;
use tls::Stream;

/// The error for a command that was not sent, because its transaction was lost with the connection.
const TRANSACTION_LOST: &str =
    "EXECABORT the connection was lost during the transaction; not applied";

/// State that the server keeps for a connection and that is lost with it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TransactionState {
    /// No such state.
    #[default]
    Nothing,
    /// Watched keys.
    Watched,
    /// Commands queued after `MULTI`, and perhaps watched keys.
    Queue,
}

/// Remembers that a connection was lost together with a transaction or watched keys. The rest of
/// the transaction must not be sent over the next connection, where each command would be executed
/// on its own.
#[derive(Clone, Copy, Debug, Default)]
pub struct LostTransaction(bool);

impl LostTransaction {
    /// Records the loss of a connection with this state.
    pub fn record(&mut self, held: TransactionState) {
        self.0 |= held != TransactionState::Nothing;
    }

    /// Returns the error for a command that must not be sent: any command up to the one that ends
    /// the transaction.
    pub fn refuse_command<W: AsRef<[u8]>>(&mut self, words: &[W]) -> Option<Reply> {
        const TRANSACTION_ENDS: [&[u8]; 4] = [b"exec", b"discard", b"unwatch", b"reset"];
        let lost = self.0;
        let name = words.first().map(AsRef::as_ref).unwrap_or_default();
        self.0 &= !TRANSACTION_ENDS.iter().any(|ends| name.eq_ignore_ascii_case(ends));
        lost.then(|| Reply::Error(TRANSACTION_LOST.to_owned()))
    }
}

/// A connection to a server.
#[derive(Debug)]
pub struct Client {
    address: String,
    stream: BufReader<Stream>,
    holds: TransactionState,
}

impl Client {
    /// Connects to `HOST:PORT`, at the first of the host's addresses that answers. `timeout` limits
    /// the time to connect to each of them, and of each later read and write. Logs in if that is
    /// [enabled](login).
    pub fn connect(address: &str, timeout: Duration) -> io::Result<Client> {
        Client::connect_and_log_in(|tls| Client::open_with(address, timeout, login::encrypt(tls)))
    }

    /// Like [`connect`](Client::connect), with a separate timeout for setting up the connection.
    fn connect_with_timeouts(
        address: &str,
        set_up: Duration,
        timeout: Duration,
    ) -> io::Result<Client> {
        Client::connect_and_log_in(|tls| {
            let client = Client::open_with(address, set_up, login::encrypt(tls))?;
            client.set_timeout(timeout).map(|()| client)
        })
    }

    /// Like [`connect`](Client::connect), but returns the underlying stream.
    pub fn socket(address: SocketAddr, timeout: Duration) -> io::Result<Stream> {
        let client = Client::connect_and_log_in(|tls| {
            let stream = TcpStream::connect_timeout(&address, timeout)?;
            Client::from_stream(stream, &address.to_string(), timeout, login::encrypt(tls))
        })?;
        Ok(client.stream.into_inner())
    }

    /// Connects without logging in, and sets up TLS through `encrypt`. This is for servers outside
    /// the cluster, which must not get its credentials.
    pub fn open_with(
        address: &str,
        timeout: Duration,
        encrypt: impl FnOnce(&str, TcpStream) -> io::Result<Stream>,
    ) -> io::Result<Client> {
        Client::from_stream(dialer::connect(address, timeout)?, address, timeout, encrypt)
    }

    fn from_stream(
        stream: TcpStream,
        address: &str,
        timeout: Duration,
        encrypt: impl FnOnce(&str, TcpStream) -> io::Result<Stream>,
    ) -> io::Result<Client> {
        stream.set_nodelay(true)?;
        set_timeout(&stream, timeout)?;
        let stream = BufReader::new(encrypt(address, stream)?);
        Ok(Client { address: address.to_owned(), stream, holds: TransactionState::default() })
    }

    /// The address as it was given to [`connect`](Client::connect).
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Sets the maximum time of each later read and write.
    pub fn set_timeout(&self, timeout: Duration) -> io::Result<()> {
        set_timeout(self.stream.get_ref().socket(), timeout)
    }

    /// Removes the read timeout. Returns a clone of the socket, which another thread can shut down
    /// to interrupt a read.
    pub fn clear_read_timeout(&self) -> io::Result<TcpStream> {
        let socket = self.stream.get_ref().socket();
        socket.set_read_timeout(None).and_then(|()| socket.try_clone())
    }

    /// Sends one command and waits for its reply.
    pub fn call<W: AsRef<[u8]>>(&mut self, words: &[W]) -> Result<Reply, CallError> {
        self.check_open().map_err(CallError::NotSent)?;
        let name = words.first().map(AsRef::as_ref).unwrap_or_default();
        let is_queued =
            self.holds == TransactionState::Queue && !name.eq_ignore_ascii_case(b"exec");
        let lost = if is_queued { CallError::NotSent } else { CallError::Unknown };
        self.send(words).map_err(lost)?;
        let reply = self.receive().map_err(lost)?;
        self.holds = self.holds_after_reply(name, &reply);
        Ok(reply)
    }

    /// Returns the transaction state that the server keeps for this connection, as inferred from
    /// the replies to [`call`](Client::call).
    pub fn transaction_state(&self) -> TransactionState {
        self.holds
    }

    fn holds_after_reply(&self, name: &[u8], reply: &Reply) -> TransactionState {
        let Reply::Status(status) = reply else {
            // `EXEC` ends the transaction, whatever its result.
            let ends = self.holds == TransactionState::Queue && name.eq_ignore_ascii_case(b"exec");
            return if ends { TransactionState::Nothing } else { self.holds };
        };
        match (name.to_ascii_lowercase().as_slice(), status.as_str()) {
            (b"multi", "OK") => TransactionState::Queue,
            (b"watch", "OK") => TransactionState::Watched,
            (b"discard" | b"unwatch", "OK") | (b"reset", _) => TransactionState::Nothing,
            _ => self.holds,
        }
    }

    /// Sends one command without waiting: replies come in the order of the commands.
    pub fn send<W: AsRef<[u8]>>(&mut self, words: &[W]) -> io::Result<()> {
        self.write(&request(words))
    }

    /// Sends several commands at once without waiting: replies come in the order of the commands.
    pub fn send_all<W: AsRef<[u8]>>(&mut self, commands: &[Vec<W>]) -> Result<(), CallError> {
        self.check_open().map_err(CallError::NotSent)?;
        let bytes = commands.iter().map(|words| request(words)).collect::<Vec<_>>().concat();
        self.write(&bytes).map_err(CallError::Unknown)
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.get_mut().write_all(bytes)?;
        self.stream.get_mut().flush()
    }

    /// Waits for the next reply.
    pub fn receive(&mut self) -> io::Result<Reply> {
        resp::read(&mut self.stream)
    }

    /// Returns the raw input, for a connection on which the server sends something other than
    /// replies.
    pub fn incoming(&mut self) -> &mut impl BufRead {
        &mut self.stream
    }

    /// Checks that the server has not closed the connection since the last reply: a command sent
    /// into a closed connection might or might not have an effect.
    fn check_open(&mut self) -> io::Result<()> {
        self.stream.get_ref().socket().set_nonblocking(true)?;
        let seen = self.stream.fill_buf().map(<[u8]>::len);
        self.stream.get_ref().socket().set_nonblocking(false)?;
        match seen {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(()),
            Err(error) => Err(error),
            Ok(0) => Err(closed()),
            Ok(_) if self.stream.buffer().starts_with(b"-DENIED") => {
                Err(login::denial_error(&resp::line(&mut self.stream)?[1..]))
            }
            Ok(_) if self.stream.buffer() == tls::FULL.as_bytes() => Err(tls::full()),
            Ok(_) => Err(invalid("unexpected bytes")),
        }
    }
}

/// Returns whether a command subscribes, so that messages follow its reply.
pub fn is_subscribe_command<W: AsRef<[u8]>>(words: &[W]) -> bool {
    let name = words.first().map(|name| name.as_ref().to_ascii_lowercase());
    matches!(name.as_deref(), Some(b"subscribe" | b"psubscribe" | b"ssubscribe"))
}

/// Returns the timeout of a blocking command, or `None` if the command does not block.
pub fn blocking_timeout<W: AsRef<[u8]>>(words: &[W]) -> Option<Duration> {
    let request = arguments::encode(words.iter().map(AsRef::as_ref));
    let is = |name: &[u8]| words.first().is_some_and(|it| it.as_ref().eq_ignore_ascii_case(name));
    if is(b"wait") || is(b"waitaof") {
        let timeout = u64::try_from(store::reply::parse_decimal(words.last()?.as_ref())?).ok()?;
        return Some(if timeout == 0 { Duration::MAX } else { Duration::from_millis(timeout) });
    }
    let wait = BlockingRequest::of(Scope::default(), Arguments::decode_unchecked(&request))?;
    Some(wait.timeout.unwrap_or(Duration::MAX))
}
