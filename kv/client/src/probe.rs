//! Asks one node for its status, as members ask each other. Must never report a full port or a
//! timeout as a denial.

use std::time::Duration;
use std::{fmt, io};

use crate::login::{self, Denial};
use crate::{CallError, Client, Reply};

/// Why a node has not returned its status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unanswered {
    /// The connection was refused: nothing listens there.
    Down,
    /// No node answers there, or it has no status yet.
    Silent(String),
    /// It accepts no more connections at the moment.
    Busy,
    /// It refuses this process. A node that exits during the handshake of the secret looks the same.
    Denied {
        /// The reason, for people.
        why: String,
        /// Whether the password is missing or wrong.
        is_about_password: bool,
    },
}

/// Returns the JSON with which a node answers `RAFT.STATUS`: its status, or its offer during
/// bootstrap. `timeout` applies to connecting, and to each read and write.
pub fn status(address: &str, timeout: Duration) -> Result<Vec<u8>, Unanswered> {
    match Client::connect(address, timeout)?.call(&["RAFT.STATUS"]) {
        Ok(Reply::Bulk(json)) => Ok(json),
        Ok(reply) if reply.is_full() => Err(Unanswered::Busy),
        Ok(Reply::Error(error)) => Err(Unanswered::of_reply(&error)),
        Ok(_) => Err(Unanswered::Silent("it is not a Raft node".to_owned())),
        Err(CallError::NotSent(error) | CallError::Unknown(error)) => Err(error.into()),
    }
}

impl Unanswered {
    fn of_reply(error: &str) -> Unanswered {
        let why = login::explained(error);
        match error.split(' ').next() {
            Some("NOAUTH" | "WRONGPASS") => Unanswered::Denied { why, is_about_password: true },
            Some("NOPERM" | "DENIED") => Unanswered::Denied { why, is_about_password: false },
            _ => Unanswered::Silent(why),
        }
    }
}

impl From<io::Error> for Unanswered {
    fn from(error: io::Error) -> Unanswered {
        if let Some(Denial(reply)) = error.get_ref().and_then(|inner| inner.downcast_ref()) {
            return Unanswered::of_reply(reply);
        }
        match error.kind() {
            io::ErrorKind::ConnectionRefused => Unanswered::Down,
            io::ErrorKind::ResourceBusy => Unanswered::Busy,
            // With a code of the system, it comes from a local firewall.
            io::ErrorKind::PermissionDenied if error.raw_os_error().is_none() => {
                Unanswered::Denied { why: error.to_string(), is_about_password: false }
            }
            _ => Unanswered::Silent(crate::reason(&error)),
        }
    }
}

impl fmt::Display for Unanswered {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Unanswered::Silent(why) | Unanswered::Denied { why, .. } => why,
            Unanswered::Down => "connection refused",
            Unanswered::Busy => "it has reached its max number of clients (client.max_clients)",
        })
    }
}
