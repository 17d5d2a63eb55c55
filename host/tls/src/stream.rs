//! Connections to a node's port for clients, over a socket of the standard library.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;

use config::tls::VARIABLES;
use rustls::{ClientConfig, ClientConnection};

use crate::pem::Pem;
use crate::{credentials, describe, explain, name_of, refusal};

/// Connects to nodes over TLS.
#[derive(Clone, Debug)]
pub struct Connector(pub(crate) Arc<ClientConfig>);

/// A connection that may be encrypted. What was written must be flushed. Its socket may block or
/// not.
#[derive(Debug)]
pub struct Stream {
    socket: TcpStream,
    session: Option<Box<ClientConnection>>,
}

impl Connector {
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
            (None, ..) => return Err(format!("TLS needs ${}, too", VARIABLES[0])),
            (_, None, Some(_)) => return Err(format!("a key needs ${}, too", VARIABLES[1])),
            (Some(authority), certificate, key) => {
                let key = key.as_ref().or(certificate.as_ref()); // one file may hold both
                credentials::outgoing(authority, certificate.as_ref().zip(key))?
            }
        };
        Ok(Some(Connector(settings)))
    }

    /// Does the handshake over a socket that blocks. Whether the node takes this end's certificate
    /// only shows with the first read.
    pub fn connect(&self, mut socket: TcpStream) -> io::Result<Stream> {
        let name = name_of(None).map_err(io::Error::other)?;
        let mut session =
            ClientConnection::new(Arc::clone(&self.0), name).map_err(io::Error::other)?;
        while session.is_handshaking() {
            session.complete_io(&mut socket).map_err(|error| match error.kind() {
                io::ErrorKind::UnexpectedEof => io::Error::other(
                    "the server closed the connection; is its tls.clients \"off\"?",
                ),
                _ => explain(error),
            })?;
        }
        Ok(Stream { socket, session: Some(Box::new(session)) })
    }
}

impl From<TcpStream> for Stream {
    fn from(socket: TcpStream) -> Stream {
        Stream { socket, session: None }
    }
}

impl Stream {
    /// Returns the socket, for its options and events.
    pub fn socket(&self) -> &TcpStream {
        &self.socket
    }

    /// Returns whether the connection is encrypted. Then a short read does not mean that nothing is
    /// left.
    pub fn is_encrypted(&self) -> bool {
        self.session.is_some()
    }
}

impl Read for Stream {
    // Unlike the stream of rustls, this reads even while there is no room to write.
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let Some(session) = &mut self.session else { return self.socket.read(bytes) };
        loop {
            match session.reader().read(bytes) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(0),
                read => return read,
            }
            session.read_tls(&mut self.socket)?;
            session.process_new_packets().map_err(|error| refusal(&describe(&error)))?;
        }
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.flush()?;
        match &mut self.session {
            Some(session) => session.writer().write(bytes),
            None => self.socket.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        while let Some(session) = self.session.as_mut().filter(|session| session.wants_write()) {
            match session.write_tls(&mut self.socket) {
                Err(error) if error.kind() != io::ErrorKind::Interrupted => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
}
