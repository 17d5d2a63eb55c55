//! Enforces ACL changes on clients that receive push messages. Such a client is checked again when
//! it logs in as another user, and whenever the log changes the users.

use std::rc::Rc;

use states::Time;
use store::users::{AccessRequest, UserId, Users};

use crate::{Hub, Inbox};

/// The reason for closing a client that has lost a permission.
pub const REVOKED: &str = "its user may no longer listen";

/// A client, with the permissions that it must keep in order to stay connected.
pub struct RequiredPermissions {
    inbox: Rc<Inbox>,
    claims: Vec<AccessRequest<'static>>,
}

impl Hub {
    /// Closes a client as soon as its user loses this permission.
    pub fn require_permission(
        &mut self,
        inbox: &Rc<Inbox>,
        claim: AccessRequest<'static>,
        now: Time,
    ) {
        self.release_permission(inbox.client, claim.name);
        let new = || RequiredPermissions { inbox: Rc::clone(inbox), claims: Vec::new() };
        self.required_permissions.entry(inbox.client).or_insert_with(new).claims.push(claim);
        self.update_event_filters(now);
    }

    /// Undoes [`require_permission`](Hub::require_permission) for the command with this name.
    pub fn release_permission(&mut self, client: u64, command: &str) {
        if let Some(permit) = self.required_permissions.get_mut(&client) {
            permit.claims.retain(|claim| claim.name != command);
        }
    }

    /// Records a client's user and the ACL version that admitted its requests, and checks its
    /// permissions.
    pub fn set_user(&mut self, inbox: &Inbox, user: UserId, users: &Users) {
        inbox.login.set((user, users.version()));
        self.check_permissions(inbox, users);
    }

    pub(crate) fn check_all_permissions(&mut self, users: &Users) {
        let permitted = self.required_permissions.values().map(|permit| Rc::clone(&permit.inbox));
        for inbox in Vec::from_iter(permitted.chain(self.subscribers.inboxes())) {
            // Skip a client admitted by newer users, which the node fetched from its leader but has
            // not applied yet.
            if users.version() >= inbox.login.get().1 {
                self.check_permissions(&inbox, users);
            }
        }
    }

    fn check_permissions(&mut self, inbox: &Inbox, users: &Users) {
        let mut claims =
            self.required_permissions.get(&inbox.client).into_iter().flat_map(|it| &it.claims);
        let is_allowed = claims.all(|claim| users.admit(inbox.user(), claim.clone()).is_ok())
            && self.subscribers.are_allowed(inbox.client, users);
        self.trackers.check_permissions(inbox.client, is_allowed, users, &mut self.outbox);
        if !is_allowed {
            inbox.close_with_reason(REVOKED, &mut self.outbox);
            self.remove_client(inbox.client);
        }
    }
}
