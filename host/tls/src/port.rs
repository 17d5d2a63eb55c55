//! Sets up the connections of one port, in up to two layers of TLS: first that of certificates, and
//! within it that of the cluster's secret. Must never let a connection in that lacks a required one.

use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use config::tls::{ENCODED_PROBE, Mode};
use rustls::client::verify_server_name;
use rustls::server::{Acceptor, ClientHello, ParsedCertificate};
use rustls::{ClientConfig, ServerConfig};
use servers::net::socket::{Duplex, Encrypted, Encryption, Handshake, Socket};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::{LazyConfigAcceptor, TlsConnector, TlsStream};

use crate::credentials::Credentials;
use crate::secret::{self, Proof};
use crate::stream::{Connector, explain_handshake};
use crate::succession::{self, Notices};
use crate::{explain, name_of, refusal};

/// Maximum time of a handshake.
const HANDSHAKE_LIMIT: Duration = Duration::from_secs(10);
/// The first byte of TLS (RFC 8446, 5.1), and of none of the plain protocols.
const HANDSHAKE: u8 = 22;
/// Maximum time, and number of bytes, for which a refused connection is still read.
const LINGER: (Duration, u64) = (Duration::from_secs(1), 1 << 20);
/// Why a connection is refused that lacks the required certificates.
const UNCERTIFIED: &str = "the connection is not encrypted by certificates";

/// What a port accepts, and how the node connects to the same port of others.
#[derive(Clone)]
pub struct Port {
    /// Holds `None` if the node has no certificate.
    pub credentials: watch::Receiver<Option<Credentials>>,
    /// The thread that accepts handshakes.
    pub thread: Handle,
    pub mode: Mode,
    /// Chooses the certificate by the name that the other end asks for.
    pub settings: for<'a> fn(&'a Credentials, Option<&str>) -> &'a Arc<ServerConfig>,
    /// The answer to a connection that lacks the required TLS.
    pub refusal: &'static [u8],
    /// The secret that the node shows.
    pub secret: Option<Proof>,
    pub second_secret: Option<Proof>,
    pub needs_secret: bool,
    /// What the port for peers tells superseded clusters, which need no credentials for that.
    pub notices: Option<Notices>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Layer {
    Certificates,
    Secret,
}

impl Port {
    fn secrets(&self) -> impl Iterator<Item = &Proof> {
        self.secret.iter().chain(&self.second_secret)
    }

    pub fn is_plain(&self) -> bool {
        self.mode == Mode::Off && self.secrets().next().is_none()
    }

    async fn set_up(self, mut socket: Socket) -> io::Result<Socket> {
        let mut outer = None;
        loop {
            let lack = self.lack(outer);
            // Pools open connections long before they use them.
            let time_limit = if lack.is_some() { HANDSHAKE_LIMIT } else { Duration::MAX };
            match (timeout(time_limit, socket.first_byte()).await??, lack) {
                (HANDSHAKE, _) => {}
                (succession::REQUEST, _) if let Some(notices) = &self.notices => {
                    timeout(HANDSHAKE_LIMIT, notices.answer(socket)).await??;
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
                (_, None) => return Ok(socket),
                (_, Some(lack)) => {
                    // A subcommand comes back with TLS, or reports the refusal itself.
                    let is_probe = !self.refusal.is_empty() && socket.begins_with(ENCODED_PROBE);
                    close(socket, self.refusal).await;
                    let ended = io::ErrorKind::UnexpectedEof.into();
                    return Err(if is_probe { ended } else { refusal(lack) });
                }
            }
            let mut task = JoinSet::new(); // ends its task when it is dropped
            task.spawn_on(self.clone().shake_hands(socket, outer), &self.thread);
            let (inner, layer) =
                timeout(HANDSHAKE_LIMIT, task.join_next()).await?.expect("one task")??;
            if layer == Layer::Secret || self.secrets().next().is_none() {
                return Ok(inner);
            }
            (socket, outer) = (inner, Some(layer));
        }
    }

    /// Returns why a connection is refused that has no further layer.
    fn lack(&self, outer: Option<Layer>) -> Option<&'static str> {
        let is_required = self.mode == Mode::Required;
        if is_required && outer.is_none() {
            return Some(UNCERTIFIED);
        }
        self.needs_secret.then_some("it has no cluster.secret")
    }

    async fn shake_hands(
        self,
        socket: Socket,
        outer: Option<Layer>,
    ) -> io::Result<(Socket, Layer)> {
        socket.tcp().set_nodelay(true)?;
        let mut acceptor = LazyConfigAcceptor::new(Acceptor::default(), socket);
        let (error, socket) = match (&mut acceptor).await {
            Err(error) => (error, acceptor.take_io()),
            Ok(begun) => match self.choose(&begun.client_hello(), outer) {
                Err(why) => (refusal(why), Some(begun.io)),
                Ok((settings, layer)) => match begun.into_stream(settings).into_fallible().await {
                    Ok(stream) => return Ok((Session::socket(stream, layer), layer)),
                    Err((error, socket)) => (error, Some(socket)),
                },
            },
        };
        if let Some(socket) = socket {
            close(socket, b"").await;
        }
        Err(explain(error))
    }

    /// Returns the layer that the other end begins, and its settings, or why it is refused.
    fn choose(
        &self,
        hello: &ClientHello,
        outer: Option<Layer>,
    ) -> Result<(Arc<ServerConfig>, Layer), &'static str> {
        let mut protocols = hello.alpn().into_iter().flatten();
        let Some(named) = protocols.find(|name| name.starts_with(secret::PROTOCOL.as_bytes()))
        else {
            let credentials = self.credentials.borrow();
            let usable = credentials.as_ref().filter(|_| self.mode != Mode::Off && outer.is_none());
            let usable =
                usable.ok_or("it expects a certificate, and TLS is \"off\" at this port")?;
            let settings = (self.settings)(usable, hello.server_name());
            return Ok((Arc::clone(settings), Layer::Certificates));
        };
        if self.lack(outer) == Some(UNCERTIFIED) {
            return Err(UNCERTIFIED);
        }
        let known = self.secrets().find(|proof| proof.incoming.alpn_protocols == [named]);
        let known = known.ok_or("it has a cluster.secret that this node does not have")?;
        Ok((Arc::clone(&known.incoming), Layer::Secret))
    }
}

/// Sends `last_words`, shuts down the sending side, and drains the socket within the limits of
/// `LINGER`. Closing with unread data would reset the connection, and the peer could lose the
/// message.
async fn close(mut socket: Socket, last_words: &[u8]) {
    let closing = async {
        socket.write_all(last_words).await?;
        socket.shutdown().await?;
        tokio::io::copy(&mut socket.take(LINGER.1), &mut tokio::io::sink()).await
    };
    let _ = timeout(LINGER.0, closing).await;
}

impl Encryption for Port {
    fn accept(&self, stream: TcpStream) -> Handshake {
        Box::pin(self.clone().set_up(stream.into()))
    }

    fn connect(&self, stream: TcpStream, member: Option<&str>) -> Handshake {
        let credentials = self.credentials.borrow();
        let certified = credentials.as_ref().filter(|_| self.mode >= Mode::Preferred);
        let certified = certified.map(|all| Arc::clone(&all.outgoing.settings));
        let secret = self.secret.as_ref().map(|proof| Arc::clone(&proof.outgoing));
        let member = member.map(str::to_owned);
        Box::pin(async move {
            let mut socket = Socket::from(stream);
            if let Some(settings) = certified {
                let begun = begin(settings, member.as_deref(), socket, Layer::Certificates);
                socket = begun.await.map_err(explain)?;
            }
            if let Some(settings) = secret {
                let begun = begin(settings, None, socket, Layer::Secret);
                socket = begun.await.map_err(secret::explain)?;
            }
            Ok(socket)
        })
    }
}

impl Connector {
    /// Like [`connect_to`](Connector::connect_to), within a runtime. Never proves the secret.
    pub async fn connect_as_client(&self, address: &str, stream: TcpStream) -> io::Result<Socket> {
        let Some(certified) = &self.certified else { return Ok(stream.into()) };
        let begun = begin(certified.to(address), None, stream.into(), Layer::Certificates);
        begun.await.map_err(explain_handshake)
    }
}

async fn begin(
    settings: Arc<ClientConfig>,
    member: Option<&str>,
    socket: Socket,
    layer: Layer,
) -> io::Result<Socket> {
    let name = name_of(member).map_err(|why| refusal(&why))?;
    Ok(Session::socket(TlsConnector::from(settings).connect(name, socket).await?, layer))
}

impl fmt::Debug for Port {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TLS: {:?}, secrets: {}", self.mode, self.secrets().count())
    }
}

/// A layer of a connection after its handshake.
struct Session(TlsStream<Socket>, Layer);

impl Session {
    fn socket(stream: impl Into<TlsStream<Socket>>, layer: Layer) -> Socket {
        Socket::encrypted(Session(stream.into(), layer))
    }
}

impl Encrypted for Session {
    fn stream(&mut self) -> &mut dyn Duplex {
        &mut self.0
    }

    fn tcp(&self) -> &TcpStream {
        self.0.get_ref().0.tcp()
    }

    fn is_member(&self, member: Option<&str>) -> bool {
        let (below, session) = self.0.get_ref();
        if self.knows_secret() {
            return below.may_be_member(member); // only a certificate tells members apart
        }
        let shown = session.peer_certificates().and_then(<[_]>::first);
        match (shown.map(ParsedCertificate::try_from), name_of(member)) {
            (Some(Ok(certificate)), Ok(name)) => verify_server_name(&certificate, &name).is_ok(),
            _ => false,
        }
    }

    fn knows_secret(&self) -> bool {
        self.1 == Layer::Secret
    }

    fn has_certificates(&self) -> bool {
        self.1 == Layer::Certificates || self.0.get_ref().0.has_certificates()
    }

    fn explain(&self, error: io::Error) -> io::Error {
        explain(error)
    }
}
