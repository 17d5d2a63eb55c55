//! The credentials of the node on this host. By default, a connection uses its certificates and its
//! secret only after a refusal, so other clusters stay within reach, and a node that waits still
//! says why.

use std::fmt::Display;
use std::io;
use std::sync::OnceLock;

use config::local_node::LocalNode;
use tls::Connector;

use crate::login;

/// A connector if the node has what it takes, or why that cannot be read.
type Cached = OnceLock<Result<Option<Connector>, String>>;

pub struct Credentials {
    node: LocalNode,
    certified: Cached,
    /// Without and with certificates around it.
    secret: [Cached; 2],
}

impl Credentials {
    /// Returns `None` if the node has nothing that could answer a refusal.
    pub fn of(node: LocalNode) -> Option<Credentials> {
        let is_bare = node.unread.is_none()
            && node.secret() == Ok(None)
            && node.password().is_ok()
            && node.tls().is_ok_and(|tls| !tls.is_on());
        (!is_bare).then(|| Credentials {
            node,
            certified: Cached::new(),
            secret: Default::default(),
        })
    }

    /// Returns a connector with one layer more than `used`, if that answers this refusal.
    pub fn answer(
        &self,
        refusal: &str,
        used: Option<&Connector>,
    ) -> io::Result<Option<&Connector>> {
        let found = match (login::is_about_tls(refusal), used) {
            (true, None) => self.certified.get_or_init(|| {
                Connector::of_node(&self.node.tls().map_err(|error| error.to_string())?)
            }),
            (false, _) if !used.is_some_and(Connector::has_secret) => self.with_secret(used),
            _ => return Ok(None),
        };
        let code = refusal.split(' ').next().unwrap_or_default();
        let failed = |why: &dyn Display| {
            login::denied(&format!("{code} cannot log in with the node's settings: {why}."))
        };
        let needs_settings = login::is_about_password(refusal) || login::is_about_tls(refusal);
        match (found, &self.node.unread) {
            (Err(why), _) => Err(failed(why)),
            (Ok(None), Some(why)) if needs_settings => Err(failed(why)),
            (Ok(found), _) => Ok(found.as_ref()),
        }
    }

    /// Returns a connector that adds the node's secret to `used`, if the node has one.
    pub fn with_secret(&self, used: Option<&Connector>) -> &Result<Option<Connector>, String> {
        self.secret[usize::from(used.is_some())].get_or_init(|| {
            match self.node.secret().map_err(|error| error.to_string())? {
                Some(secret) => Ok(Some(used.cloned().unwrap_or_default().with_secret(&secret))),
                None => self.node.password().map(|_| None).map_err(|error| error.to_string()),
            }
        })
    }
}
