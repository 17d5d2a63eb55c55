//! Records which user owns a reply that a session stores. Sessions know nothing of users, and their
//! ids can be guessed. So the reply itself names its user, and the server shows it to nobody else.

use crate::protocol::scope::Scope;
use crate::protocol::user_id::UserId;
use crate::users::registry::Users;

/// The first byte of a reply that names its user. No RESP reply begins with it.
const MARK: u8 = b'@';

/// Writes the owner before a command's reply, if a session will store the reply and users are
/// configured.
pub(crate) fn put(scope: Scope, users: &Users, reply: &mut Vec<u8>) {
    if scope.in_session && !users.are_initial() {
        reply.push(MARK);
        reply.extend_from_slice(&scope.user.account().0.to_le_bytes());
    }
}

/// Returns a reply that a session has kept, unless it is another user's.
pub fn reply_for(asker: UserId, kept: &[u8]) -> Option<&[u8]> {
    let Some(marked) = kept.strip_prefix(&[MARK]) else {
        return (asker.account() == UserId::DEFAULT).then_some(kept);
    };
    let (owner, reply) = marked.split_first_chunk()?;
    let is_own = asker != UserId::ANONYMOUS && asker.account().0 == u32::from_le_bytes(*owner);
    is_own.then_some(reply)
}
