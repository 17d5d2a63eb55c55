//! TLS at the ports of a node. Files are read, and handshakes accepted, on a thread of their own: a
//! thousand clients that connect at once must not delay a heartbeat.

use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io, thread};

use config::tls::{Mode, Tls};
use rustls::ServerConfig;
use rustls::client::verify_server_name;
use rustls::server::ParsedCertificate;
use servers::net::socket::{Duplex, Encrypted, Encryption, Handshake, Socket};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::runtime::{self, Handle};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use crate::credentials::{Credentials, Files};
use crate::{Connector, explain, name_of, refusal};

/// Interval at which the files are read again.
const RENEWAL: Duration = Duration::from_secs(1);
/// Maximum time of a handshake.
const HANDSHAKE_LIMIT: Duration = Duration::from_secs(10);
/// The first byte of TLS (RFC 8446, 5.1), and of none of the plain protocols.
const HANDSHAKE: u8 = 22;
/// Maximum time, and number of bytes, for which a refused connection is still read.
const LINGER: (Duration, u64) = (Duration::from_secs(1), 1 << 20);

/// The TLS of a running node. Its thread ends when it and its ports are dropped.
#[derive(Clone)]
pub struct Node {
    credentials: watch::Receiver<Credentials>,
    thread: Handle,
    clients: Mode,
    peers: Mode,
}

#[derive(Clone)]
struct Port {
    node: Node,
    mode: Mode,
    settings: fn(&Credentials) -> &Arc<ServerConfig>,
    /// The answer to a connection that lacks the required TLS.
    refusal: &'static [u8],
}

impl Node {
    /// Reads the files of the node of this name, now and whenever they change. Returns `None` if
    /// the node uses no TLS. The error names the file and the cause.
    pub fn start(settings: &Tls, name: &str) -> Result<Option<Node>, String> {
        if !settings.is_on() {
            return Ok(None);
        }
        let files = Files::read(settings)?;
        let (renewed, credentials) = watch::channel(files.credentials(settings, name)?);
        let failed = |error| format!("cannot start a thread for TLS: {error}");
        let runtime =
            runtime::Builder::new_current_thread().enable_time().build().map_err(failed)?;
        let thread = runtime.handle().clone();
        let renewal = renew(settings.clone(), name.to_owned(), files, renewed);
        let named = thread::Builder::new().name("tls".to_owned());
        named.spawn(move || runtime.block_on(renewal)).map_err(failed)?;
        Ok(Some(Node { credentials, thread, clients: settings.clients, peers: settings.peers }))
    }

    /// Returns the encryption of the ports for clients, if they have any.
    pub fn for_clients(&self) -> Option<Arc<dyn Encryption>> {
        self.port(self.clients, |all| &all.for_clients, b"-DENIED this node accepts only TLS.\r\n")
    }

    /// Returns the encryption between nodes, if there is any.
    pub fn for_peers(&self) -> Option<Arc<dyn Encryption>> {
        self.port(self.peers, |all| &all.for_peers, b"")
    }

    /// Returns how the node connects to the others' ports for clients, if that is with TLS.
    pub fn connector(&self) -> Option<Connector> {
        let outgoing = Arc::clone(&self.credentials.borrow().outgoing);
        (self.clients >= Mode::Preferred).then_some(Connector(outgoing))
    }

    fn port(
        &self,
        mode: Mode,
        settings: fn(&Credentials) -> &Arc<ServerConfig>,
        refusal: &'static [u8],
    ) -> Option<Arc<dyn Encryption>> {
        let port = Port { node: self.clone(), mode, settings, refusal };
        (mode != Mode::Off).then_some(Arc::new(port))
    }
}

/// Takes changed files as soon as they are valid, and warns while those in place are not.
async fn renew(settings: Tls, name: String, mut used: Files, renewed: watch::Sender<Credentials>) {
    let mut complaint = None;
    while timeout(RENEWAL, renewed.closed()).await.is_err() {
        let checked = Files::read(&settings).and_then(|files| {
            let credentials = files.credentials(&settings, &name)?;
            if files != used {
                used = files;
                renewed.send_replace(credentials);
                log::info!("new connections use the changed files for TLS");
            }
            Ok(())
        });
        let before = std::mem::replace(&mut complaint, checked.err());
        if let Some(why) = complaint.as_ref().filter(|_| complaint != before) {
            log::warn!("{why}; TLS goes on with the files as they were last valid");
        }
    }
}

impl Port {
    async fn set_up(self, stream: TcpStream) -> io::Result<Socket> {
        let mut first = [0];
        let is_required = self.mode == Mode::Required;
        // Pools open plain connections long before they use them.
        let patience = if is_required { HANDSHAKE_LIMIT } else { Duration::MAX };
        if timeout(patience, stream.peek(&mut first)).await?? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        match first {
            [HANDSHAKE] => self.shake_hands(stream).await,
            _ if is_required => {
                close(stream, self.refusal).await;
                Err(refusal("the connection is not encrypted"))
            }
            _ => Ok(stream.into()),
        }
    }

    async fn shake_hands(&self, stream: TcpStream) -> io::Result<Socket> {
        stream.set_nodelay(true)?;
        let settings = Arc::clone((self.settings)(&self.node.credentials.borrow()));
        let mut task = JoinSet::new(); // ends its task when it is dropped
        task.spawn_on(
            TlsAcceptor::from(settings).accept(stream).into_fallible(),
            &self.node.thread,
        );
        match timeout(HANDSHAKE_LIMIT, task.join_next()).await?.expect("one task")? {
            Ok(stream) => Ok(Socket::encrypted(Session(stream.into()))),
            Err((error, stream)) => {
                close(stream, b"").await;
                Err(explain(error))
            }
        }
    }
}

/// Closes a connection so that the other end gets the reason, which unread bytes here would
/// discard.
async fn close(mut stream: TcpStream, last_words: &[u8]) {
    let closing = async {
        stream.write_all(last_words).await?;
        stream.shutdown().await?;
        tokio::io::copy(&mut stream.take(LINGER.1), &mut tokio::io::sink()).await
    };
    let _ = timeout(LINGER.0, closing).await;
}

impl Encryption for Port {
    fn accept(&self, stream: TcpStream) -> Handshake {
        Box::pin(self.clone().set_up(stream))
    }

    fn connect(&self, stream: TcpStream, member: Option<&str>) -> Handshake {
        let (mode, name) = (self.mode, name_of(member));
        let connector = TlsConnector::from(Arc::clone(&self.node.credentials.borrow().outgoing));
        Box::pin(async move {
            if mode < Mode::Preferred {
                return Ok(stream.into());
            }
            let connected = connector.connect(name.map_err(|why| refusal(&why))?, stream).await;
            Ok(Socket::encrypted(Session(connected.map_err(explain)?.into())))
        })
    }
}

impl fmt::Debug for Port {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TLS: {:?}", self.mode)
    }
}

/// A connection after its handshake.
struct Session(TlsStream<TcpStream>);

impl Encrypted for Session {
    fn stream(&mut self) -> &mut dyn Duplex {
        &mut self.0
    }

    fn tcp(&self) -> &TcpStream {
        self.0.get_ref().0
    }

    fn is_member(&self, member: Option<&str>) -> bool {
        let shown = self.0.get_ref().1.peer_certificates().and_then(<[_]>::first);
        match (shown.map(ParsedCertificate::try_from), name_of(member)) {
            (Some(Ok(certificate)), Ok(name)) => verify_server_name(&certificate, &name).is_ok(),
            _ => false,
        }
    }
}
