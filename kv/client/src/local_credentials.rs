//! The credentials of the node on this host. A connection uses the node's secret whenever it can,
//! and its certificates if the other end requires TLS. Must never fall back to plaintext silently.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::io;
use std::sync::{Mutex, OnceLock, PoisonError};

use config::local_node::LocalNode;
use console::logging;
use tls::Connector;

use crate::{Client, login, reason};

const WITHOUT_ENCRYPTION: &str =
    "To connect without encryption, set RAFT_CLUSTER_SECOND_SECRET=none";

/// The addresses about which [`warn_of_plaintext`] has warned.
static WARNED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// A value that is read when it is first needed, or the reason why it cannot be read.
type Cached<T> = OnceLock<Result<T, String>>;

pub struct Credentials {
    node: LocalNode,
    certificate_connector: Cached<Option<Connector>>,
    /// A connector for each secret: first without certificates, then with them.
    secrets: [Cached<Vec<Connector>>; 2],
}

impl Credentials {
    /// Returns `None` if the node has nothing that could protect a connection or explain a refusal.
    pub fn of(node: LocalNode) -> Option<Credentials> {
        let is_bare = node.unread.is_none()
            && node.secret() == Ok(None)
            && node.password().is_ok()
            && node.tls().is_ok_and(|tls| !tls.is_on());
        (!is_bare).then(|| Credentials {
            node,
            certificate_connector: Cached::new(),
            secrets: Default::default(),
        })
    }

    /// Returns a connector with the node's certificates, if this refusal asks for TLS.
    pub fn certificates_for(&self, refusal: Option<&str>) -> io::Result<Option<&Connector>> {
        let Some(refusal) = refusal.filter(|it| login::is_about_tls(it)) else { return Ok(None) };
        let found = self.certificate_connector.get_or_init(|| {
            Connector::of_node(&self.node.tls().map_err(|error| error.to_string())?)
        });
        match (found, &self.node.unread) {
            (Err(why), _) => Err(unreadable_settings_error(refusal, why)),
            (Ok(None), Some(why)) => Err(unreadable_settings_error(refusal, why)),
            (Ok(found), _) => Ok(found.as_ref()),
        }
    }

    /// Returns connectors that add each of the node's secrets to `used`, the connector with which
    /// `client` has connected. Fails if the client was refused, and settings that might have helped
    /// cannot be read.
    pub fn secrets_for(
        &self,
        client: &Client,
        used: Option<&Connector>,
        refusal: Option<&str>,
    ) -> io::Result<&[Connector]> {
        if refusal.is_some_and(login::is_about_tls) {
            return Ok(&[]);
        }
        let found = self.secrets[usize::from(used.is_some())].get_or_init(|| self.connectors(used));
        match (found, refusal) {
            (Err(why), Some(refusal)) => Err(unreadable_settings_error(refusal, why)),
            (Err(why), None) if self.may_omit_secret(client)? => {
                warn_of_plaintext(client, why);
                Ok(&[])
            }
            (Err(why), None) => Err(unreadable_settings_error(
                "DENIED",
                &format_args!("{why}. {WITHOUT_ENCRYPTION}"),
            )),
            (Ok(found), Some(refusal)) if found.is_empty() => {
                let unread = self.node.unread.clone().filter(|_| login::is_about_password(refusal));
                let why = self.node.password().err().or(unread);
                why.map_or(Ok(&[]), |why| Err(unreadable_settings_error(refusal, &why)))
            }
            (Ok(found), _) => Ok(found),
        }
    }

    fn connectors(&self, used: Option<&Connector>) -> Result<Vec<Connector>, String> {
        let Some(first) = self.node.secret().map_err(|error| error.to_string())? else {
            return Ok(Vec::new());
        };
        let second = self.node.second_secret().unwrap_or_default();
        let secrets = [&first].into_iter().chain(second.get());
        Ok(secrets.map(|secret| used.cloned().unwrap_or_default().with_secret(secret)).collect())
    }

    /// Returns whether the client may do without the secret: its connection is encrypted or local,
    /// or the settings admit nodes without a secret.
    fn may_omit_secret(&self, client: &Client) -> io::Result<bool> {
        let stream = client.stream.get_ref();
        Ok(stream.is_encrypted()
            || stream.socket().peer_addr()?.ip().to_canonical().is_loopback()
            || self.node.second_secret().is_ok_and(|second| second.says_none()))
    }

    /// Decides whether `client` may continue with a node that accepts none of the secrets.
    pub fn allow_without_secret(&self, client: &Client, error: io::Error) -> io::Result<()> {
        if self.may_omit_secret(client)? {
            warn_of_plaintext(client, &reason(&error));
            return Ok(());
        }
        if error.kind() != io::ErrorKind::PermissionDenied {
            return Err(error);
        }
        let text = format!("{error}. Use that node's secret. {WITHOUT_ENCRYPTION}");
        Err(io::Error::new(error.kind(), text))
    }
}

fn unreadable_settings_error(refusal: &str, why: &dyn Display) -> io::Error {
    let code = refusal.split(' ').next().unwrap_or_default();
    login::denial_error(&format!("{code} cannot log in with the node's settings: {why}."))
}

/// Warns once for each address, unless certificates encrypt the connection.
fn warn_of_plaintext(client: &Client, why: &str) {
    let address = client.address();
    if !client.stream.get_ref().is_encrypted()
        && WARNED.lock().unwrap_or_else(PoisonError::into_inner).insert(address.to_owned())
    {
        logging::say(&format!(
            "raft: warning: the connection to {address} is not encrypted: {why}"
        ));
    }
}
