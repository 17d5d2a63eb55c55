//! Decides what becomes of a request that has arrived: it is routed, it is refused, or it waits until
//! the cluster has told its users.

use std::rc::Rc;

use messages::Level;
use states::Time;
use store::arguments::Arguments;
use store::commands::{self, Command};
use store::users::Denial;

use super::access::Ask;
use super::login::Login;
use super::slot::Slot;
use super::transactions::Transactions;
use super::{routing, rules};

/// What the cluster has said about its users since a request arrived.
#[derive(PartialEq, Eq)]
pub enum Told {
    /// The cluster was not asked yet.
    NotAsked,
    /// Nothing, and the question that the request waited for needs no answer.
    Nothing(Ask),
    /// The users.
    Users,
    /// Nothing, so the request gets this error.
    Failure(Vec<u8>),
}

/// The part of a connection that lets requests in.
pub struct Admission {
    pub login: Rc<Login>,
    /// Whether reads are answered from this node's state, however old it is.
    pub reads_locally: bool,
}

impl Admission {
    /// Returns the command of the usual request, which the store gets just as it is, and for which
    /// [`admit`](Admission::admit) would do nothing.
    #[inline]
    pub fn usual(&self, transactions: &Transactions, request: &[u8]) -> Option<&'static Command> {
        let (command, _) = commands::resolve(Arguments::again(request), Level::NEWEST).ok()?;
        let is_usual = transactions.passes_on(command)
            && !command.changes_users()
            && self.login.is_unrestricted();
        is_usual.then_some(command)
    }

    /// Routes the request that `bytes` hold from `begin` on, and may replace it there. The error says
    /// that nothing was done, since the cluster must be asked first.
    pub fn admit(
        &self,
        transactions: &mut Transactions,
        (bytes, begin): (&mut Vec<u8>, usize),
        at: Time,
        told: Told,
    ) -> Result<Slot, Ask> {
        let (login, request) = (&self.login, &bytes[begin..]);
        let mut slot = routing::classify(request);
        if matches!(slot, Slot::Invalid) && login.is_stranger() {
            // If it were routed, a malformed `SELECT` would have the `AUTH` after it refused.
            return Ok(transactions.queue(request, slot));
        }
        login.set_current(told == Told::Users);
        let checked = login.check(slot, request);
        let ask = match checked {
            Ok(()) => login.ask_before(slot, request, self.reads_locally),
            Err(_) => login.ask_before_refusal(),
        };
        let replacement = match (told, ask, checked) {
            (Told::NotAsked, Some(ask), _) => return Err(ask),
            (Told::Nothing(asked), Some(ask), Ok(())) if asked != ask => return Err(ask),
            (Told::Failure(error), ..) => Err(error),
            (.., Err(denial)) => {
                login.note(denial, transactions.is_open(), at);
                let mut error = Vec::new();
                denial.put(&mut error);
                Err(error)
            }
            _ if slot.changes_users() => rules::for_the_log(slot, request).map(Some),
            _ => Ok(None),
        };
        match replacement {
            Ok(None) => {}
            Ok(Some(hashed)) => {
                login.stay();
                slot = routing::classify(&hashed);
                bytes.splice(begin.., hashed);
            }
            Err(mut error) => {
                let is_stranger = checked == Err(Denial::Stranger);
                routing::deny(transactions, slot, request, is_stranger, &mut error);
                bytes.splice(begin.., error);
                let ends = is_stranger && !login.is_anonymous();
                return Ok(Slot::Denied { ends, name: slot.name() });
            }
        }
        transactions.scope.user = login.stated();
        Ok(routing::route(transactions, slot, &bytes[begin..]))
    }
}
