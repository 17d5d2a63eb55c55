//! The users as a node's server knows them: from the node's store, from the part of its log that is
//! not applied yet, or by asking the cluster. Nothing that the store does may depend on this.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::protocol::arguments::{self, Arguments};
use crate::protocol::reply;
use crate::protocol::scope::Scope;
use crate::protocol::user_id::UserId;
use crate::users::registry::{DEFAULT_NAME, Users};
use crate::users::user::User;

/// The name of the query for the users. Its argument is the version that the caller already has.
const USERS_QUERY: &[u8] = b"raft.users";

/// The version of the users that stand in for unknown ones. It is higher than any real version.
const LOCKED_VERSION: u64 = u64::MAX;

/// A handle to the newest users that a node knows of. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct UserMirror(Arc<MirrorState>);

#[derive(Debug, Default)]
struct MirrorState {
    /// Avoids taking the lock if no user was ever changed.
    has_users: AtomicBool,
    generation: AtomicU64,
    known: Mutex<Known>,
}

#[derive(Debug, Default)]
struct Known {
    committed: Arc<Users>,
    /// The users as they would be after all entries in the node's log at startup. They apply until
    /// the cluster has answered.
    presumed: Option<Arc<Users>>,
}

impl UserMirror {
    /// Returns whether a user may have been made or changed.
    #[inline]
    pub fn has_users(&self) -> bool {
        self.0.has_users.load(Ordering::Acquire)
    }

    /// Returns a number that rises after [`users`](UserMirror::users) has changed, without a lock.
    #[inline]
    pub fn generation(&self) -> u64 {
        self.0.generation.load(Ordering::Acquire)
    }

    /// Returns the users.
    pub fn users(&self) -> Arc<Users> {
        let known = self.known();
        let newer = known.presumed.as_ref().filter(|users| users.version > known.committed.version);
        Arc::clone(newer.unwrap_or(&known.committed))
    }

    /// Encodes the users, unless they were never changed, or are only
    /// [presumed to be locked](UserMirror::presume_locked).
    pub fn export(&self) -> Option<Vec<u8>> {
        Some(self.users()).filter(|users| users.version != LOCKED_VERSION)?.encode()
    }

    /// Returns whether [`users`](UserMirror::users) depends on `ACL` commands that may never be
    /// committed.
    pub fn is_presumed(&self) -> bool {
        let version = self.users().acl_version();
        version > self.known().committed.acl_version()
    }

    /// Returns a query for the users. Its reply must be passed to [`learn`](UserMirror::learn).
    pub fn users_query(&self) -> Vec<u8> {
        let version = self.known().committed.version.to_le_bytes();
        Scope::default().wrap(&arguments::encode([USERS_QUERY, &version]))
    }

    /// Updates the users from the reply to a linearizable [`Self::users_query`]. Returns
    /// whether the reply was valid.
    pub fn learn(&self, answer: &[u8]) -> bool {
        if answer != reply::NULL {
            let Some(users) = Users::decode(answer) else { return false };
            self.publish(Arc::new(users));
        }
        if self.known().presumed.take().is_some() {
            self.0.generation.fetch_add(1, Ordering::Release);
        }
        true
    }

    /// Returns the version of the users in the reply to a [`Self::users_query`], or zero
    /// if it has none. Later users have a higher version.
    pub fn version_in(answer: &[u8]) -> u64 {
        Users::decode(answer).map_or(0, |users| users.version)
    }

    /// Presumes that no user can log in, until the cluster has answered.
    pub fn presume_locked(&self) {
        let all = [(UserId::DEFAULT, Arc::new(User::new(DEFAULT_NAME)))].into();
        self.presume(Arc::new(Users { version: LOCKED_VERSION, all, ..Users::default() }));
    }

    pub(crate) fn publish(&self, users: Arc<Users>) {
        self.update_flags(&users);
        let mut known = self.known();
        if users.version > known.committed.version {
            known.committed = users;
            self.0.generation.fetch_add(1, Ordering::Release);
        }
    }

    /// Presumes that the users will be these, until the cluster has answered.
    pub(crate) fn presume(&self, users: Arc<Users>) {
        self.update_flags(&users);
        self.known().presumed = Some(users);
        self.0.generation.fetch_add(1, Ordering::Release);
    }

    fn update_flags(&self, users: &Users) {
        self.0.has_users.fetch_or(!users.are_initial(), Ordering::Release);
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.0.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Splits a request into its scope and its arguments, or returns `None` if it has no scope. All
/// requests about users have one.
pub(crate) fn scoped(request: &[u8]) -> Option<(Scope, Arguments<'_>)> {
    let mut request = Arguments::decode_unchecked(request);
    Some((Scope::take(&mut request)?, request))
}

/// Returns whether a query is a [`UserMirror::users_query`].
pub(crate) fn is_users_query(query: &[u8]) -> bool {
    scoped(query).is_some_and(|(_, request)| known_version(&request).is_some())
}

/// Returns the caller's version of the users, if the request is a [`UserMirror::users_query`].
pub(crate) fn known_version(request: &Arguments) -> Option<u64> {
    Some(u64::from_le_bytes(request.strip_name(USERS_QUERY)?.shift().try_into().ok()?))
}

/// Answers a [`UserMirror::users_query`].
pub(crate) fn answer(users: &Users, known_version: u64, reply: &mut Vec<u8>) {
    let newer = (users.version > known_version).then(|| users.encode()).flatten();
    reply.extend_from_slice(newer.as_deref().unwrap_or(reply::NULL));
}
