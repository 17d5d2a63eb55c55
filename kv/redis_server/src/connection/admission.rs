//! Decides whether an incoming request is routed, is refused, or must wait until the ACL users have
//! been fetched from the cluster.

use std::rc::Rc;

use messages::Level;
use states::Time;
use store::arguments::Arguments;
use store::users::Refusal;
use store::{MAX_UNSTAGED, OUT_OF_MEMORY, rows as stored};

use super::acl_rules::{self, Prepared};
use super::size_limit::SizeLimit;
use super::transactions::{TOO_LONG, Transactions};
use super::{audit, routing};
use crate::commands::{Command, Kind};
use crate::exactly_once::Once;
use crate::fetch::Fetch;
use crate::route_target::{Slot, classify};
use crate::server::access::Ask;
use crate::server::login::Login;
use crate::server::memory_pressure::Pressure;
use crate::server::reserved_connections;

/// The result of fetching the ACL users from the cluster after a request arrived.
#[derive(PartialEq, Eq)]
pub enum Told {
    /// No fetch has been attempted yet.
    NotAsked,
    /// The users were not fetched, which this policy allows.
    Nothing(Ask),
    /// The users were fetched.
    Users,
    /// The fetch failed, so the request gets this error reply.
    Failure(Vec<u8>),
}

/// The state that a connection needs to admit or refuse requests.
pub struct Admission {
    pub login: Rc<Login>,
    pub pressure: Rc<Pressure>,
    pub limit: SizeLimit,
    /// Whether reads are answered from this node's state, however old it is.
    pub reads_locally: bool,
    /// Whether the client is subscribed under RESP2, which allows only a few commands.
    pub only_listens: bool,
    /// Whether the connection is one of the [`reserved_connections`].
    pub is_reserved: bool,
    pub audit: audit::Watch,
}

fn refusal_for_subscribers(slot: Slot) -> Option<Vec<u8>> {
    let name = slot
        .name()
        .filter(|_| !matches!(slot, Slot::Own(command) if command.is_for_subscribers()))?;
    let allowed =
        "only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context";
    Some(format!("-ERR Can't execute '{name}': {allowed}\r\n").into())
}

impl Admission {
    /// The fast path: returns the command of an ordinary request, which goes to the store unchanged
    /// and for which [`admit`](Admission::admit) would do nothing. Returns `None` for any other.
    #[inline]
    pub fn usual(
        &self,
        transactions: &Transactions,
        request: &[u8],
    ) -> Option<&'static stored::Row> {
        let (command, _) = stored::resolve(Arguments::again(request), Level::NEWEST).ok()?;
        let is_usual = transactions.passes_on(command)
            && !(command.stated.meets(audit::CANDIDATES)
                || command.may_wait()
                || self.only_listens)
            && !(self.is_reserved || self.pressure.refuses_growth())
            && self.login.is_unrestricted();
        is_usual.then_some(command)
    }

    /// Checks and routes the request in `bytes[begin..]`, which may be replaced by a rewritten
    /// request or an error reply. `Err` means that nothing was done, because the users must be
    /// fetched first.
    pub fn admit(
        &self,
        transactions: &mut Transactions,
        (bytes, begin): (&mut Vec<u8>, usize),
        at: Time,
        told: Told,
    ) -> Result<Slot, Ask> {
        let (login, request) = (&self.login, &bytes[begin..]);
        let mut slot = classify(request);
        if self.is_reserved
            && !slot
                .name()
                .is_some_and(|it| reserved_connections::allows(it, self.pressure.is_on()))
        {
            bytes.splice(begin.., reserved_connections::FULL.iter().copied());
            // Over TLS, members begin with a `PING` and continue after this error, so stay open.
            return Ok(Slot::Denied { ends: slot.name() != Some("ping"), name: slot.name() });
        }
        if matches!(slot, Slot::Invalid) && login.is_stranger() {
            // If a malformed `SELECT` were routed, the `AUTH` after it would be refused.
            return Ok(transactions.queue(request, slot));
        }
        login.set_current(told == Told::Users);
        let checked = login.check(|| slot.attempts(request));
        let ask = match checked {
            Ok(()) => self.ask_before(slot, request),
            Err(_) => login.ask_before_refusal(),
        };
        let replacement = match (told, ask, checked) {
            (Told::NotAsked, Some(ask), _) => return Err(ask),
            (Told::Nothing(asked), Some(ask), Ok(())) if asked != ask => return Err(ask),
            (Told::Failure(error), ..) => Err(error),
            (.., Err(denial)) => {
                login.note(denial, transactions.is_open(), at);
                let mut error = Vec::new();
                login.guard.put_refusal(denial, &mut error);
                Err(error)
            }
            _ if self.only_listens
                && let Some(error) = refusal_for_subscribers(slot) =>
            {
                Err(error)
            }
            _ if self.pressure.refuses_growth() && slot.needs_memory() => {
                Err(format!("-{OUT_OF_MEMORY}\r\n").into())
            }
            _ if request.len() > MAX_UNSTAGED && !slot.may_be_large() => {
                Err(SizeLimit::OF_COMMAND.refusal("request"))
            }
            _ if slot.changes_users() => {
                acl_rules::for_the_log(slot, request, Some(&login.guard)).map(Some)
            }
            _ => Ok(None),
        };
        transactions.scope.level = Level::FIRST;
        match replacement {
            Ok(None) => {}
            Ok(Some(Prepared { request, level })) => {
                login.stay();
                (slot, transactions.scope.level) = (classify(&request), level);
                bytes.splice(begin.., request);
            }
            Err(mut error) => {
                let is_stranger = checked == Err(Refusal::Stranger);
                routing::deny(transactions, slot, request, is_stranger, &mut error);
                bytes.splice(begin.., error);
                let ends = is_stranger && !login.is_anonymous();
                return Ok(Slot::Denied { ends, name: slot.name() });
            }
        }
        transactions.scope.user = login.stated();
        self.audit.note(slot);
        match routing::route(transactions, slot, &bytes[begin..]) {
            Slot::Said(TOO_LONG) => {
                bytes.splice(begin.., self.limit.refusal("transaction"));
                Ok(Slot::Denied { ends: false, name: slot.name() })
            }
            routed => Ok(routed),
        }
    }

    /// Returns whether and how the users must be fetched before a request is admitted.
    fn ask_before(&self, slot: Slot, request: &[u8]) -> Option<Ask> {
        let (login, guard) = (&self.login, &self.login.guard);
        let in_doubt = guard.is_unsure() || login.is_unconfirmed();
        match slot {
            Slot::Own(command) if !matches!(command.kind, Kind::Watch) => match command.kind {
                Kind::Login => has_password(command, request).then_some(Ask::IfLed),
                Kind::Users => Some(Ask::Always),
                Kind::Fetch(Fetch::Backup | Fetch::Archive) => {
                    guard.is_mirrored.then_some(Ask::Always)
                }
                Kind::Fetch(Fetch::Order | Fetch::Level) if login.is_unconfirmed() => {
                    Some(Ask::Always)
                }
                Kind::Fetch(Fetch::Order | Fetch::Level) => {
                    guard.is_mirrored.then_some(Ask::BeforeAdminRequest)
                }
                // These commands are for disaster recovery, when no leader can be asked.
                Kind::Fetch(Fetch::Takeover | Fetch::StaleBackup | Fetch::Digests)
                    if login.is_operator() =>
                {
                    None
                }
                Kind::Fetch(Fetch::Snapshot | Fetch::Verified | Fetch::Takeover)
                | Kind::Fetch(Fetch::StaleBackup | Fetch::Digests)
                | Kind::Others
                | Kind::Flow
                | Kind::Listen(..) => in_doubt.then_some(Ask::UnlessAlone),
                _ => None,
            },
            _ if slot.changes_users() && login.is_anonymous() => Some(Ask::Always),
            _ if !in_doubt => None,
            Slot::Invalid => None,
            Slot::Store(command) if self.reads_locally && !command.is_write() => {
                Some(Ask::UnlessAlone)
            }
            _ if !login.is_anonymous() => Some(Ask::Always),
            // The store checks the permissions of all other requests, but never sees these.
            Slot::Once(Once::Outcome { .. } | Once::Close(_)) => Some(Ask::UnlessAlone),
            _ => None,
        }
    }
}

/// Returns whether an `AUTH` or `HELLO` has a password.
fn has_password(command: &Command, request: &[u8]) -> bool {
    command.name != "hello" || Arguments::again(request).any(|it| it.eq_ignore_ascii_case(b"auth"))
}
