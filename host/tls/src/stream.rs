//! Connections to a node's port for clients, over a socket of the standard library.

use std::io::{self, IoSlice, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;

use config::Password;
use config::tls::{Tls, VARIABLES};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection};

use crate::credentials::{Outgoing, host};
use crate::pem::Pem;
use crate::secret::{self, Key};
use crate::{describe, explain, name_of, refusal};

/// The error if a node does not answer the beginning of TLS.
pub const NO_TLS: &str =
    "the server closed the connection; is its tls.clients \"off\", or is it down behind a proxy?";

/// The reply of a server that accepts no more clients. It may come in plain text at any port.
pub const FULL: &str = "-ERR max number of clients reached\r\n";

/// Returns the error that [`FULL`] stands for.
pub fn full() -> io::Error {
    io::Error::new(io::ErrorKind::ResourceBusy, FULL[1..].trim_end())
}

/// Connects to nodes over TLS: by certificates, by the cluster's secret, or by the one within the
/// other.
#[derive(Clone, Debug, Default)]
pub struct Connector {
    pub(crate) certified: Option<Outgoing>,
    pub(crate) secret: Option<Arc<ClientConfig>>,
}

/// Connects to servers that are no nodes. Their certificates must name their hosts, unless they
/// name none and are themselves among the trusted ones.
#[derive(Clone, Debug)]
pub struct Foreign(Arc<ClientConfig>);

/// A connection that may be encrypted. What was written must be flushed. Its socket may block or
/// not.
#[derive(Debug)]
pub struct Stream(Kind);

#[derive(Debug)]
enum Kind {
    Plain(TcpStream),
    Encrypted(Box<Session>),
}

#[derive(Debug)]
struct Session {
    below: Stream,
    tls: ClientConnection,
}

impl Connector {
    /// The kind of port that it connects to.
    pub(crate) const PORT: &str = "clients";

    /// Returns the connector that the environment asks for, if any. The error names the cause.
    pub fn of_environment() -> Result<Option<Connector>, String> {
        let [authority, certificate, key] = VARIABLES.map(|name| {
            let path =
                std::env::var_os(name).and_then(|path| config::unquoted(&path.to_string_lossy()));
            let file = path.map(|path| Pem::read(Path::new(&path)));
            file.transpose().map_err(|why| format!("${name}: {why}"))
        });
        let settings = match (&authority?, &certificate?, &key?) {
            (None, None, None) => return Ok(None),
            (None, ..) => return Err(format!("TLS also requires ${}", VARIABLES[0])),
            (_, None, Some(_)) => {
                return Err(format!("a private key also requires ${}", VARIABLES[1]));
            }
            (Some(authority), certificate, key) => {
                let key = key.as_ref().or(certificate.as_ref()); // one file may hold both
                Outgoing::new(authority, certificate.as_ref().zip(key))?
            }
        };
        Ok(Some(Connector { certified: Some(settings), secret: None }))
    }

    /// Returns the connector for a node with these settings, if it has TLS.
    pub fn of_node(tls: &Tls) -> Result<Option<Connector>, String> {
        let Some(authority) = &tls.authority else { return Ok(None) };
        let own = tls.certificate.as_deref().zip(tls.key.as_deref());
        let mut certified =
            read_files(&Pem::read(authority)?, own.filter(|_| tls.client_certificates))?;
        // The file may also hold the key, which only the node may read.
        if let Some(Ok(certificate)) = tls.certificate.as_deref().map(Pem::read) {
            certified = certified.beside(&certificate);
        }
        Ok(Some(Connector { certified: Some(certified), secret: None }))
    }

    /// Returns a connector that also proves this secret.
    #[must_use]
    pub fn with_secret(self, secret: &Password) -> Connector {
        Connector { secret: Some(Key::of(secret).proof(Connector::PORT).outgoing), ..self }
    }

    /// Returns whether it proves a secret, by which its connections are logged in.
    pub fn has_secret(&self) -> bool {
        self.secret.is_some()
    }

    /// Does the handshake over a socket that blocks. Whether the node takes this end's certificate
    /// only shows with the first read.
    pub fn connect(&self, socket: TcpStream) -> io::Result<Stream> {
        self.connect_to("", socket)
    }

    /// Like [`connect`](Connector::connect). Also takes a certificate that only names the host of
    /// this `HOST:PORT`.
    pub fn connect_to(&self, address: &str, socket: TcpStream) -> io::Result<Stream> {
        let mut stream = Stream::from(socket);
        if let Some(certified) = &self.certified {
            stream = stream.encrypt(certified.to(address)).map_err(explain_handshake)?;
        }
        if let Some(settings) = &self.secret {
            stream = stream.encrypt(Arc::clone(settings)).map_err(secret::explain)?;
        }
        Ok(stream)
    }
}

impl Foreign {
    /// Reads the files. `own` are those of a certificate and its key. The error names the cause.
    pub fn new(authority: &Path, own: Option<(&Path, &Path)>) -> Result<Foreign, String> {
        let authority = Pem::read(authority)?;
        Ok(Foreign(read_files(&authority, own)?.pinning(authority.certificates()?)))
    }

    /// Does the handshake with the server at this `HOST:PORT`, over a socket that blocks.
    pub fn connect(&self, address: &str, socket: TcpStream) -> io::Result<Stream> {
        let name = host(address)
            .ok_or_else(|| refusal("this host name is not valid for a certificate"))?;
        Stream::from(socket).encrypt_for(name, Arc::clone(&self.0)).map_err(explain)
    }
}

pub(crate) fn explain_handshake(error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => io::Error::other(NO_TLS),
        _ => explain(error),
    }
}

fn read_files(authority: &Pem, own: Option<(&Path, &Path)>) -> Result<Outgoing, String> {
    let own = match own {
        Some((certificate, key)) => Some((Pem::read(certificate)?, Pem::read(key)?)),
        None => None,
    };
    let own = own.as_ref().map(|(certificate, key)| (certificate, key));
    Outgoing::new(authority, own)
}

impl From<TcpStream> for Stream {
    fn from(socket: TcpStream) -> Stream {
        Stream(Kind::Plain(socket))
    }
}

impl Stream {
    fn encrypt(self, settings: Arc<ClientConfig>) -> io::Result<Stream> {
        self.encrypt_for(name_of(None).map_err(io::Error::other)?, settings)
    }

    fn encrypt_for(
        mut self,
        name: ServerName<'static>,
        settings: Arc<ClientConfig>,
    ) -> io::Result<Stream> {
        let mut tls = ClientConnection::new(settings, name).map_err(io::Error::other)?;
        if let Kind::Plain(socket) = &mut self.0 {
            send_hello(&mut tls, socket)?;
        }
        while tls.is_handshaking() {
            tls.complete_io(&mut self)?;
        }
        Ok(Stream(Kind::Encrypted(Box::new(Session { below: self, tls }))))
    }

    /// Returns the socket, for its options and events.
    pub fn socket(&self) -> &TcpStream {
        match &self.0 {
            Kind::Plain(socket) => socket,
            Kind::Encrypted(session) => session.below.socket(),
        }
    }

    /// Returns whether the connection is encrypted. Then a short read does not mean that nothing is
    /// left.
    pub fn is_encrypted(&self) -> bool {
        matches!(self.0, Kind::Encrypted(_))
    }
}

/// Begins a handshake, and fails if the answer is [`FULL`], which rustls would call invalid TLS.
fn send_hello(tls: &mut ClientConnection, socket: &mut TcpStream) -> io::Result<()> {
    let (mut hello, mut answer) = (Vec::new(), [0; FULL.len()]);
    tls.write_tls(&mut hello)?;
    socket.write_all(&hello)?;
    loop {
        match socket.peek(&mut answer) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Ok(_) if answer == FULL.as_bytes() => return Err(full()),
            peeked => return peeked.map(drop),
        }
    }
}

impl Read for Stream {
    // Unlike the stream of rustls, this reads even while there is no room to write.
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let Session { below, tls } = match &mut self.0 {
            Kind::Plain(socket) => return socket.read(bytes),
            Kind::Encrypted(session) => &mut **session,
        };
        loop {
            match tls.reader().read(bytes) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(0),
                read => return read,
            }
            tls.read_tls(below)?;
            tls.process_new_packets().map_err(|error| refusal(&describe(&error)))?;
        }
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, slices: &[IoSlice]) -> io::Result<usize> {
        self.flush()?;
        match (&mut self.0, slices) {
            (Kind::Plain(socket), [bytes]) => socket.write(bytes),
            (Kind::Plain(socket), _) => socket.write_vectored(slices),
            (Kind::Encrypted(session), _) => session.tls.writer().write_vectored(slices),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match &mut self.0 {
            Kind::Plain(_) => Ok(()),
            Kind::Encrypted(session) => session.flush(),
        }
    }
}

impl Session {
    fn flush(&mut self) -> io::Result<()> {
        while self.tls.wants_write() {
            match self.tls.write_tls(&mut self.below) {
                Err(error) if error.kind() != io::ErrorKind::Interrupted => return Err(error),
                _ => {}
            }
        }
        self.below.flush()
    }
}

impl Drop for Session {
    /// Ends with `close_notify`, unless that would have to wait, or would send the rest of a request
    /// that was given up.
    fn drop(&mut self) {
        if !self.tls.wants_write() && self.below.socket().set_nonblocking(true).is_ok() {
            self.tls.send_close_notify();
            let _ = self.flush();
        }
    }
}
