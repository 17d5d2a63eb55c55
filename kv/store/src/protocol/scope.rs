//! The scope of a request: the selected database and the user of its connection. In the log, it is
//! encoded as two arguments before the command's name. Below [`Level::NINTH`], or below the level
//! that the scope requires, these arguments make the request an unknown command, in both old and
//! new versions.

use std::num::NonZeroU32;

use messages::Level;

use crate::protocol::arguments::{Arguments, number_size, put_number};
use crate::protocol::user_id::{PasswordTag, UserId};

/// Number of databases.
pub const DATABASES: u8 = 16;

/// The first argument of a request with a scope.
const NAME: &[u8] = b"raft.in";
/// Maximum size of the second argument, unless something is attached.
const FIELD_BYTES: usize = 11;

/// The database and the user of a request. A request without an encoded scope has the default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Scope {
    /// Number of the selected database, below [`DATABASES`].
    pub database: u8,
    /// The user whose permissions the request has.
    pub user: UserId,
    /// The password that the user has logged in with. A scope that has one needs level 15.
    pub password: Option<PasswordTag>,
    /// Whether a session stores the reply. It is encoded only together with a user.
    pub in_session: bool,
    /// The level that the request needs. It is encoded only from [`Level::NINTH`] on.
    pub level: Level,
}

impl Scope {
    /// Removes the scope from the front of a request, if it states a valid one.
    #[inline]
    pub fn take(request: &mut Arguments) -> Option<Scope> {
        let mut rest = request.clone();
        rest.next().filter(|name| *name == NAME)?;
        let scope = Scope::decode(rest.next()?)?;
        *request = rest;
        Some(scope)
    }

    fn decode(fields: &[u8]) -> Option<Scope> {
        let &[database @ 0..DATABASES, ref more @ ..] = fields else { return None };
        let mut password = None;
        let (more, level) = match more {
            [_, _, _, _, _, a, b, c, d, level @ (15..), _attached, ..] => {
                password = NonZeroU32::new(u32::from_le_bytes([*a, *b, *c, *d])).map(PasswordTag);
                (&more[..5], Level((*level).into()))
            }
            [before @ .., a, b, c, d, level @ (15..)] if before.len() == 5 => {
                password =
                    Some(PasswordTag(NonZeroU32::new(u32::from_le_bytes([*a, *b, *c, *d]))?));
                (before, Level((*level).into()))
            }
            [before @ .., level @ (9..)] if matches!(before.len(), 0 | 5) => {
                (before, Level((*level).into()))
            }
            _ => (more, Level::FIRST),
        };
        let (in_session, user) = match more {
            [] => (false, UserId::ANONYMOUS),
            [in_session @ (0 | 1), user @ ..] => {
                (*in_session == 1, UserId(u32::from_le_bytes(user.try_into().ok()?)))
            }
            _ => return None,
        };
        Some(Scope { database, user, password, in_session, level })
    }

    /// Appends `request` with this scope to `out`, encoded as in the log.
    pub fn encode(self, request: &Arguments, out: &mut Vec<u8>) {
        let mut fields = self.fields();
        fields[self.bytes_before_level()] = self.needed_level().0 as u8;
        put_request(&fields[..self.encoded_field_bytes()], request, out);
    }

    /// Returns all fields, without the level.
    fn fields(self) -> [u8; FIELD_BYTES] {
        let mut fields = [self.database, self.in_session.into(), 0, 0, 0, 0, 0, 0, 0, 0, 0];
        fields[2..6].copy_from_slice(&self.user.0.to_le_bytes());
        fields[6..10].copy_from_slice(&self.password.map_or(0, |it| it.0.get()).to_le_bytes());
        fields
    }

    /// Returns an encoded request with `attachment` behind the fields of its scope, where all code
    /// that looks only for the command skips it. That needs level 15.
    pub fn attach(attachment: &[u8], request: &[u8]) -> Vec<u8> {
        let mut request = Arguments::decode_unchecked(request);
        let scope = Scope::take(&mut request).unwrap_or_default();
        let mut fields = scope.fields();
        fields[FIELD_BYTES - 1] = scope.level.max(Level::FIFTEENTH).0 as u8;
        let fields = [&fields, attachment].concat();
        let mut encoded = Vec::with_capacity(request.size() + NAME.len() + fields.len() + 4);
        put_request(&fields, &request, &mut encoded);
        encoded
    }

    /// Returns what was [attached](Scope::attach) to an encoded request.
    #[inline]
    pub fn attachment(request: &[u8]) -> Option<&[u8]> {
        let mut request = Arguments::decode_unchecked(request);
        request.next().filter(|name| *name == NAME)?;
        request.next()?.get(FIELD_BYTES..).filter(|attached| !attached.is_empty())
    }

    /// Number of bytes that [`encode`](Scope::encode) appends.
    pub fn size(self, request: &Arguments) -> usize {
        number_size(2 + request.len())
            + 1
            + NAME.len()
            + 1
            + self.encoded_field_bytes()
            + request.byte_len()
    }

    fn encoded_field_bytes(self) -> usize {
        self.bytes_before_level() + usize::from(self.needed_level() >= Level::NINTH)
    }

    fn needed_level(self) -> Level {
        if self.password.is_some() { self.level.max(Level::FIFTEENTH) } else { self.level }
    }

    fn bytes_before_level(self) -> usize {
        match (self.user, self.password) {
            (_, Some(_)) => 10,
            (UserId::ANONYMOUS, None) => 1,
            (_, None) => 6,
        }
    }

    /// Returns an encoded request with this scope before it.
    pub fn wrap(self, request: &[u8]) -> Vec<u8> {
        let request = Arguments::decode_unchecked(request);
        let mut encoded = Vec::with_capacity(self.size(&request));
        self.encode(&request, &mut encoded);
        encoded
    }
}

fn put_request(fields: &[u8], request: &Arguments, out: &mut Vec<u8>) {
    put_number(out, 2 + request.len());
    for argument in [NAME, fields] {
        put_number(out, argument.len());
        out.extend_from_slice(argument);
    }
    out.extend_from_slice(request.bytes());
}

/// Returns whether `reply` says that the log's level is too low for a request with a scope.
pub fn is_unknown(reply: &[u8]) -> bool {
    reply.strip_prefix(b"-ERR unknown command '").is_some_and(|rest| rest.starts_with(NAME))
}
