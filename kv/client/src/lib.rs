//! A small Redis client with one blocking connection, for the program's own subcommands and for
//! tests. It never sends a command twice; its errors say whether the command may have an effect.
//!
//! - [`cluster`]: a client of several nodes; [`numbered`]: writes that take effect once;
//! - [`login`], [`choices`]: what a new connection says first;
//! - [`render`]: formatting of replies; [`status`]: the status that a node reports.

pub mod choices;
pub mod cluster;
pub mod history;
#[doc(hidden)]
pub mod info;
mod local;
pub mod login;
pub mod numbered;
#[doc(hidden)]
pub mod probe;
pub mod render;
#[doc(hidden)]
pub mod report;
pub mod status;
#[doc(hidden)]
pub mod url;

use std::fmt;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use config::Unavailable;
use servers::net::names;
use store::arguments::{self, Arguments};
use store::scope::Scope;
use store::waits::Wait;
use tls::Stream;

/// Part of the error by which a node says that it is no member.
const OUTSIDER: &str = "this node is no member of the cluster";
/// The error for a command that was not sent, since its transaction is gone.
const LOST: &str = "EXECABORT the connection was lost during the transaction; not applied";
/// Maximum time to resolve a name. A name server may be slow, and then another one is asked.
const LOOK_UP: Duration = Duration::from_secs(6);
/// Maximum size of a string in a reply, in bytes, checked before memory is allocated.
const MAX_BULK: usize = 512 << 20;
/// Maximum size of a line of the protocol (a status, an error, a number), in bytes.
const MAX_LINE: u64 = 64 << 10;
/// Maximum nesting of arrays in a reply.
const MAX_DEPTH: usize = 8;

/// A reply of the Redis protocol, version 2.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// A status such as `OK`.
    Status(String),
    /// An error, including its code such as `ERR`.
    Error(String),
    /// A number.
    Integer(i64),
    /// A string of bytes.
    Bulk(Vec<u8>),
    /// No value.
    Nil,
    /// Several replies.
    Array(Vec<Reply>),
}

impl Reply {
    /// Returns whether the reply says that this node cannot serve the command, but others may,
    /// since it is no member of the cluster. The command was not applied and never will be.
    pub fn is_of_outsider(&self) -> bool {
        self.is_unavailable() && matches!(self, Reply::Error(text) if text.contains(OUTSIDER))
    }

    /// Returns whether the reply says that the cluster cannot serve the command at the moment, with
    /// either of the error codes for `client.unavailable`. The command was not applied and never
    /// will be.
    pub fn is_unavailable(&self) -> bool {
        let Reply::Error(text) = self else { return false };
        Unavailable::NAMES.iter().any(|(_, named)| text.split(' ').next() == Some(named.word()))
    }

    /// Returns whether the server accepts no more clients. Redis has no error code for that.
    fn is_full(&self) -> bool {
        matches!(self, Reply::Error(text) if *text == tls::full().to_string())
    }
}

/// Reason why a command has no reply.
#[derive(Debug)]
pub enum CallError {
    /// The command has no effect: nothing of it was sent, or it was queued for an `EXEC` that can
    /// no longer follow.
    NotSent(io::Error),
    /// The command was sent, at least in part, but the connection broke or no reply came in time:
    /// it may or may not have an effect. The connection cannot be used any more.
    Unknown(io::Error),
}

/// State that the server keeps for a connection and that is lost with it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Holds {
    /// No such state.
    #[default]
    Nothing,
    /// Watched keys.
    Watched,
    /// Commands queued after `MULTI`, and perhaps watched keys.
    Queue,
}

/// Remembers that a connection was lost together with a transaction or watched keys. The rest of
/// the transaction must not be sent over the next connection, which would execute each command by
/// itself.
#[derive(Clone, Copy, Debug, Default)]
pub struct Lost(bool);

impl Lost {
    /// Records the loss of a connection with this state.
    pub fn note(&mut self, held: Holds) {
        self.0 |= held != Holds::Nothing;
    }

    /// Returns the error for a command that must not be sent: any command up to the one that ends
    /// the transaction.
    pub fn refuse<W: AsRef<[u8]>>(&mut self, words: &[W]) -> Option<Reply> {
        const ENDS: [&[u8]; 4] = [b"exec", b"discard", b"unwatch", b"reset"];
        let lost = self.0;
        let name = words.first().map(AsRef::as_ref).unwrap_or_default();
        self.0 &= !ENDS.iter().any(|ends| name.eq_ignore_ascii_case(ends));
        lost.then(|| Reply::Error(LOST.to_owned()))
    }
}

/// A connection to a server.
#[derive(Debug)]
pub struct Client {
    address: String,
    stream: BufReader<Stream>,
    holds: Holds,
}

impl Client {
    /// Connects to `HOST:PORT`, at the first of the host's addresses that answers. `timeout` limits
    /// the time to connect to each of them, and of each later read and write. Logs in if that is
    /// [enabled](login).
    pub fn connect(address: &str, timeout: Duration) -> io::Result<Client> {
        Client::logged_in(|tls| Client::open_with(address, timeout, login::encrypt(tls)))
    }

    /// Like [`connect`](Client::connect), but returns the bare connection.
    pub fn socket(address: SocketAddr, timeout: Duration) -> io::Result<Stream> {
        let client = Client::logged_in(|tls| {
            let stream = TcpStream::connect_timeout(&address, timeout)?;
            Client::over(stream, &address.to_string(), timeout, login::encrypt(tls))
        })?;
        Ok(client.stream.into_inner())
    }

    /// Connects without logging in, and with a TLS of its own: to a server that is none of ours.
    #[doc(hidden)]
    pub fn open_with(
        address: &str,
        timeout: Duration,
        encrypt: impl FnOnce(&str, TcpStream) -> io::Result<Stream>,
    ) -> io::Result<Client> {
        let mut last = io::Error::from(io::ErrorKind::NotFound);
        for socket in names::resolve_within(address, LOOK_UP)? {
            match TcpStream::connect_timeout(&socket, timeout) {
                Ok(stream) => return Client::over(stream, address, timeout, encrypt),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    fn over(
        stream: TcpStream,
        address: &str,
        timeout: Duration,
        encrypt: impl FnOnce(&str, TcpStream) -> io::Result<Stream>,
    ) -> io::Result<Client> {
        stream.set_nodelay(true)?;
        set_timeout(&stream, timeout)?;
        let stream = BufReader::new(encrypt(address, stream)?);
        Ok(Client { address: address.to_owned(), stream, holds: Holds::default() })
    }

    /// The address as it was given to [`connect`](Client::connect).
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Sets the maximum time of each later read and write.
    pub fn set_timeout(&self, timeout: Duration) -> io::Result<()> {
        set_timeout(self.stream.get_ref().socket(), timeout)
    }

    /// Lets each later read take any time. Returns a handle by which another thread can end that.
    #[doc(hidden)]
    pub fn wait_for_ever(&self) -> io::Result<TcpStream> {
        let socket = self.stream.get_ref().socket();
        socket.set_read_timeout(None).and_then(|()| socket.try_clone())
    }

    /// Sends one command and waits for its reply.
    pub fn call<W: AsRef<[u8]>>(&mut self, words: &[W]) -> Result<Reply, CallError> {
        self.check_open().map_err(CallError::NotSent)?;
        let name = words.first().map(AsRef::as_ref).unwrap_or_default();
        let waits = self.holds == Holds::Queue && !name.eq_ignore_ascii_case(b"exec");
        let lost = if waits { CallError::NotSent } else { CallError::Unknown };
        self.send(words).map_err(lost)?;
        let reply = self.receive().map_err(lost)?;
        self.holds = self.holds_after(name, &reply);
        Ok(reply)
    }

    /// Returns the state that the server keeps for this connection, by the replies to
    /// [`call`](Client::call).
    pub fn holds(&self) -> Holds {
        self.holds
    }

    fn holds_after(&self, name: &[u8], reply: &Reply) -> Holds {
        let Reply::Status(status) = reply else {
            // `EXEC` ends the transaction, whatever its result.
            let ends = self.holds == Holds::Queue && name.eq_ignore_ascii_case(b"exec");
            return if ends { Holds::Nothing } else { self.holds };
        };
        match (name.to_ascii_lowercase().as_slice(), status.as_str()) {
            (b"multi", "OK") => Holds::Queue,
            (b"watch", "OK") => Holds::Watched,
            (b"discard" | b"unwatch", "OK") | (b"reset", _) => Holds::Nothing,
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
        self.reply(MAX_DEPTH)
    }

    /// Returns what the server sends, for a connection on which that is no replies.
    #[doc(hidden)]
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
                Err(login::denied(&self.line()?[1..]))
            }
            Ok(_) if self.stream.buffer() == tls::FULL.as_bytes() => Err(tls::full()),
            Ok(_) => Err(invalid("unexpected bytes")),
        }
    }

    fn reply(&mut self, depth: usize) -> io::Result<Reply> {
        let line = self.line()?;
        let (kind, rest) = line.split_at_checked(1).ok_or_else(|| invalid("an empty line"))?;
        match kind {
            "+" => Ok(Reply::Status(rest.to_owned())),
            "-" => Ok(Reply::Error(rest.to_owned())),
            ":" => Ok(Reply::Integer(number(rest)?)),
            "$" => self.bulk(number(rest)?),
            "*" => self.array(number(rest)?, depth),
            _ => Err(invalid("a reply of an unknown type")),
        }
    }

    fn bulk(&mut self, length: i64) -> io::Result<Reply> {
        if length == -1 {
            return Ok(Reply::Nil);
        }
        let length = usize::try_from(length).map_err(|_| invalid("a negative length"))?;
        if length > MAX_BULK {
            return Err(invalid("a string above 512 MiB"));
        }
        let mut bytes = Vec::new();
        self.stream.by_ref().take(length as u64).read_to_end(&mut bytes)?;
        let mut end = [0; 2];
        self.stream.read_exact(&mut end)?;
        if bytes.len() != length || &end != b"\r\n" {
            return Err(invalid("a string without a line end"));
        }
        Ok(Reply::Bulk(bytes))
    }

    fn array(&mut self, length: i64, depth: usize) -> io::Result<Reply> {
        if length == -1 {
            return Ok(Reply::Nil);
        }
        if length < 0 || depth == 0 {
            return Err(invalid("an array of negative length, or nested too deeply"));
        }
        let mut replies = Vec::new();
        for _ in 0..length {
            replies.push(self.reply(depth - 1)?);
        }
        Ok(Reply::Array(replies))
    }

    fn line(&mut self) -> io::Result<String> {
        let mut line = Vec::new();
        self.stream.by_ref().take(MAX_LINE).read_until(b'\n', &mut line)?;
        if line.is_empty() {
            return Err(closed());
        }
        let line = line.strip_suffix(b"\r\n").ok_or_else(|| invalid("an incomplete line"))?;
        Ok(String::from_utf8_lossy(line).into_owned())
    }
}

fn set_timeout(socket: &TcpStream, timeout: Duration) -> io::Result<()> {
    const EINVAL: i32 = 22;
    match socket.set_read_timeout(Some(timeout)).and(socket.set_write_timeout(Some(timeout))) {
        // macOS refuses options once the connection is shut down. The next read or write tells why.
        Err(error) if error.raw_os_error() == Some(EINVAL) => Ok(()),
        set => set,
    }
}

/// Returns whether messages follow the reply to a command.
#[doc(hidden)]
pub fn subscribes<W: AsRef<[u8]>>(words: &[W]) -> bool {
    let name = words.first().map(|name| name.as_ref().to_ascii_lowercase());
    matches!(name.as_deref(), Some(b"subscribe" | b"psubscribe" | b"ssubscribe"))
}

/// Returns how long a command waits, if it does.
#[doc(hidden)]
pub fn wait_of<W: AsRef<[u8]>>(words: &[W]) -> Option<Duration> {
    let request = arguments::encode(words.iter().map(AsRef::as_ref));
    let is = |name: &[u8]| words.first().is_some_and(|it| it.as_ref().eq_ignore_ascii_case(name));
    if is(b"wait") || is(b"waitaof") {
        let timeout = u64::try_from(store::reply::parse_decimal(words.last()?.as_ref())?).ok()?;
        return Some(if timeout == 0 { Duration::MAX } else { Duration::from_millis(timeout) });
    }
    let wait = Wait::of(Scope::default(), Arguments::again(&request))?;
    Some(wait.timeout.unwrap_or(Duration::MAX))
}

/// Encodes a command.
pub fn request<W: AsRef<[u8]>>(words: &[W]) -> Vec<u8> {
    let mut bytes = format!("*{}\r\n", words.len()).into_bytes();
    for word in words {
        let word = word.as_ref();
        bytes.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
        bytes.extend_from_slice(word);
        bytes.extend_from_slice(b"\r\n");
    }
    bytes
}

fn number(text: &str) -> io::Result<i64> {
    text.parse().map_err(|_| invalid("an invalid number"))
}

fn invalid(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the server sent {what}"))
}

fn closed() -> io::Error {
    io::Error::new(io::ErrorKind::UnexpectedEof, "the server closed the connection")
}

impl fmt::Display for CallError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CallError::NotSent(error) => write!(f, "{}; not sent", reason(error)),
            CallError::Unknown(error) => {
                write!(f, "{}; it may or may not have been applied", reason(error))
            }
        }
    }
}

impl std::error::Error for CallError {}

/// Describes an error of a socket. The system's text for a timeout would be "Resource temporarily
/// unavailable".
pub fn reason(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => "no answer in time".into(),
        io::ErrorKind::ConnectionRefused => "connection refused".into(),
        _ => error.to_string(),
    }
}
