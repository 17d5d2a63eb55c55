//! Permissions follow the user. Every client that listens is checked again when it logs in as
//! somebody else, and where the log changes the users.

use std::rc::Rc;

use states::Time;
use store::users::{Claim, UserId, Users};

use crate::{Hub, Inbox};

pub const REVOKED: &str = "its user may no longer listen";

/// A client with the requests that it must still be allowed to make.
pub struct Permit {
    inbox: Rc<Inbox>,
    claims: Vec<Claim<'static>>,
}

impl Hub {
    /// Closes a client as soon as its user may no longer make this request.
    pub fn require(&mut self, inbox: &Rc<Inbox>, claim: Claim<'static>, now: Time) {
        self.release(inbox.client, claim.name);
        let new = || Permit { inbox: Rc::clone(inbox), claims: Vec::new() };
        self.permits.entry(inbox.client).or_insert_with(new).claims.push(claim);
        self.tell_store(now);
    }

    /// Ends that for the command with this name.
    pub fn release(&mut self, client: u64, command: &str) {
        if let Some(permit) = self.permits.get_mut(&client) {
            permit.claims.retain(|claim| claim.name != command);
        }
    }

    /// Notes as whom a client is logged in, and by which users its requests were let in.
    pub fn log_in(&mut self, inbox: &Inbox, user: UserId, users: &Users) {
        inbox.login.set((user, users.version()));
        self.review(inbox, users);
    }

    pub(crate) fn review_all(&mut self, users: &Users) {
        let permitted = self.permits.values().map(|permit| Rc::clone(&permit.inbox));
        for inbox in Vec::from_iter(permitted.chain(self.subscribers.inboxes())) {
            // The node may have learnt newer users from its leader than it has applied.
            if users.version() >= inbox.login.get().1 {
                self.review(&inbox, users);
            }
        }
    }

    fn review(&mut self, inbox: &Inbox, users: &Users) {
        let mut claims = self.permits.get(&inbox.client).into_iter().flat_map(|it| &it.claims);
        let is_allowed = claims.all(|claim| users.admit(inbox.user(), claim.clone()).is_ok())
            && self.subscribers.are_allowed(inbox.client, users);
        self.trackers.review(inbox.client, is_allowed, users, &mut self.outbox);
        if !is_allowed {
            inbox.shut(REVOKED, &mut self.outbox);
            self.leave(inbox.client);
        }
    }
}
