//! Runs the commands in the log, which another version of the application may have encoded.

use std::fmt;

use messages::Level;
use messages::digests::hash_bytes;
use serde::Deserialize;
use serde::de::{Deserializer, Error, IgnoredAny, MapAccess, Visitor};
use servers::machine::hooks::Replies;
use servers::os::panics::catch;

use super::losses::MayDrop;
use super::{Application, codec, context, state_digest};
use crate::At;

/// The prefix of the placeholder that a leader appends instead of a command that it cannot decode.
/// The reason follows. The placeholder is also the command's reply.
const REFUSED_PREFIX: &[u8] = b"\xc1\xfe";
/// Maximum length of a command's name, in bytes. A longer string is not treated as the name of an
/// enum variant.
const MAX_VARIANT_NAME_BYTES: usize = 64;

/// The settings that affect how a command is applied.
#[derive(Clone, Copy)]
pub struct ApplyRules {
    /// The cluster's level, which determines how replies are encoded.
    pub level: Level,
    /// The version in force.
    pub version: u32,
    /// Whether to drop stored data that this program's types cannot hold, instead of failing.
    pub accepts_losses: bool,
}

impl ApplyRules {
    /// Decodes a command, passes it to `run`, and appends the encoded reply. If `outcome` is given,
    /// the reply is added to it, and the command must decode without loss. The inner
    /// error says why the command cannot be decoded.
    pub fn apply<A: Application, E>(
        self,
        command: &[u8],
        (reply, outcome): (&mut Vec<u8>, Option<&mut Replies>),
        run: impl FnOnce(A::Command) -> Result<A::Reply, E>,
    ) -> Result<Result<(), String>, E> {
        if command.starts_with(REFUSED_PREFIX) {
            reply.extend_from_slice(command);
            return Ok(Ok(()));
        }
        let is_strict = outcome.is_some() && !self.accepts_losses;
        let command =
            match if is_strict { read_strictly::<A>(command) } else { codec::read(command) } {
                Ok(command) => command,
                Err(why) => {
                    codec::write_error(&why, reply.len(), reply);
                    return Ok(Err(why));
                }
            };
        let result = context::with_version(self.version, || run(command))?;
        let begin = reply.len();
        codec::append_reply::<A>(&result, self.level, reply);
        if let Some(outcome) = outcome {
            let decode = |recorded: &[u8]| {
                let recorded = catch(|| codec::read::<A::Reply>(recorded)).ok()?.ok()?;
                Some(state_digest::of(&recorded).digest)
            };
            outcome.add(&reply[begin..], || state_digest::of(&result).digest, decode);
        }
        Ok(Ok(()))
    }
}

fn read_strictly<A: Application>(command: &[u8]) -> Result<A::Command, String> {
    let may_drop = MayDrop { all: false, named: A::REMOVED_FIELDS };
    // The proposer's `Deserialize` accepted the command, but this program's may assert more, and
    // panic.
    let read = catch(|| codec::read_and_compare(command, may_drop));
    match read.unwrap_or_else(|panic| Err(panic.0))? {
        (command, None) => Ok(command),
        (_, Some(loss)) => Err(loss.to_string()),
    }
}

/// Returns the error message with which a node stops at a command that it cannot decode, in cases
/// where no leader can repair it.
pub fn fatal_message(at: At, why: &str) -> String {
    format!("entry {}: {why}; start a version of the application that knows it", at.index)
}

/// Returns the placeholder that a leader appends instead of a command that it cannot decode, or
/// `None` if it can decode the command.
pub fn refuse_if_unreadable<A: Application>(command: &[u8]) -> Option<Vec<u8>> {
    let why = read_strictly::<A>(command).err()?;
    let version = A::VERSION;
    let why = format!("the leader runs version {version}, and cannot read the command: {why}");
    Some([REFUSED_PREFIX, why.as_bytes()].concat())
}

/// Returns the reason if `reply` says that the leader refused the command.
pub fn refusal<A: Application>(reply: &[u8]) -> Option<String> {
    let why = reply.strip_prefix(REFUSED_PREFIX).filter(|_| !codec::is_untyped::<A>())?;
    Some(String::from_utf8_lossy(why).into_owned())
}

/// Returns the variant of a command that is an enum, and otherwise the name of its type.
pub fn name<A: Application>(command: &[u8]) -> String {
    let variant = codec::read::<Variant>(command).ok().map(|variant| variant.0);
    variant.unwrap_or_else(|| std::any::type_name::<A::Command>().to_owned())
}

/// Returns a hash of a command's variant, or zero if it has none. Unlike [`name`], this does not read
/// the arguments.
pub fn kind(command: &[u8]) -> u64 {
    const MAP_OF_ONE: u8 = 0x81;
    // Serde would format an error for each command that is no enum.
    let name =
        rmp::decode::read_str_from_slice(command.strip_prefix(&[MAP_OF_ONE]).unwrap_or(command));
    let name = name.ok().map(|(name, _)| name).filter(|name| is_variant(name));
    name.map_or(0, |name| hash_bytes(name.as_bytes()))
}

fn is_variant(name: &str) -> bool {
    name.len() <= MAX_VARIANT_NAME_BYTES
        && name.starts_with(char::is_uppercase)
        && name.chars().all(char::is_alphanumeric)
}

/// A string, or the only key of a map, that looks like the name of an enum variant.
struct Variant(String);

impl<'de> Deserialize<'de> for Variant {
    fn deserialize<D: Deserializer<'de>>(value: D) -> Result<Variant, D::Error> {
        value.deserialize_any(VariantVisitor)
    }
}

struct VariantVisitor;

impl<'de> Visitor<'de> for VariantVisitor {
    type Value = Variant;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a variant")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<Variant, E> {
        is_variant(name).then(|| Variant(name.to_owned())).ok_or_else(|| E::custom("no variant"))
    }

    fn visit_map<M: MapAccess<'de>>(self, mut entries: M) -> Result<Variant, M::Error> {
        let entry = entries.next_entry::<Variant, IgnoredAny>()?;
        entry.map(|(variant, _)| variant).ok_or_else(|| M::Error::custom("no variant"))
    }
}
