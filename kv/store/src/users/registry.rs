//! All users, and their encoding.

use std::collections::BTreeMap;
use std::sync::Arc;

use messages::Level;
use siphasher::sip::SipHasher13;

use crate::protocol::arguments::{self, Arguments};
use crate::protocol::user_id::UserId;
use crate::users::rule::Rule;
use crate::users::user::User;

/// The name of the user that always exists.
pub const DEFAULT_NAME: &[u8] = b"default";

/// Marks the encoded users, also as a chunk of a snapshot.
pub(crate) const MARK: &[u8] = b"users";

/// All users.
#[derive(Clone, Debug)]
pub struct Users {
    /// Number of changes so far.
    pub(crate) version: u64,
    pub(crate) last: UserId,
    pub(crate) all: BTreeMap<UserId, Arc<User>>,
}

impl Default for Users {
    fn default() -> Users {
        let all = BTreeMap::from([(UserId::DEFAULT, Arc::new(User::unrestricted(DEFAULT_NAME)))]);
        Users { version: 0, last: UserId::DEFAULT, all }
    }
}

impl Users {
    /// Returns whether nobody has ever changed a user, so that everybody may do everything.
    pub(crate) fn are_initial(&self) -> bool {
        self.version == 0
    }

    /// Returns the user that a client counts as; `None` if the client has to log in.
    pub fn get(&self, id: UserId) -> Option<&User> {
        let user = self.all.get(&id.account())?;
        (id != UserId::ANONYMOUS || (user.is_on && user.takes_any_password)).then_some(user)
    }

    /// Finds a user by name.
    pub fn named(&self, name: &[u8]) -> Option<(UserId, &User)> {
        self.all.iter().find(|(_, user)| user.name == name).map(|(id, user)| (*id, &**user))
    }

    /// Returns all users, sorted by name.
    pub fn sorted(&self) -> Vec<&User> {
        let mut all: Vec<&User> = self.all.values().map(Arc::as_ref).collect();
        all.sort_by_key(|user| &user.name);
        all
    }

    /// Encodes the users, each as the rules that make it; `None` while they are the initial ones.
    pub(crate) fn encode(&self) -> Option<Vec<u8>> {
        if self.are_initial() {
            return None;
        }
        let list = |parts: Vec<Vec<u8>>| arguments::encode(parts.iter().map(Vec::as_slice));
        let mut parts =
            vec![MARK.into(), self.version.to_le_bytes().into(), self.last.0.to_le_bytes().into()];
        for (id, user) in &self.all {
            parts.push(list(
                [vec![id.0.to_le_bytes().into(), user.name.clone()], user.rules()].concat(),
            ));
        }
        Some(list(parts))
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Users> {
        let id = |bytes: &[u8]| Some(UserId(u32::from_le_bytes(bytes.try_into().ok()?)));
        let mut parts = Arguments::decode(bytes)?.behind_name(MARK)?;
        let version = u64::from_le_bytes(parts.next()?.try_into().ok()?);
        let mut users = Users { version, last: id(parts.next()?)?, ..Users::default() };
        for part in parts {
            let mut words = Arguments::decode(part)?;
            let (id, mut user) = (id(words.next()?)?, User::new(words.next()?));
            words.try_for_each(|word| user.change(Rule::parse(word, Level::NEWEST)?)).ok()?;
            users.all.insert(id, Arc::new(user));
        }
        Some(users)
    }

    /// Returns a hash of the users; 0 while they are the initial ones.
    pub(crate) fn digest(&self) -> u64 {
        self.encode().map_or(0, |bytes| SipHasher13::new().hash(&bytes))
    }
}
