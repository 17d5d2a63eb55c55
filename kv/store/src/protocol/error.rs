//! The error of a command.

use std::borrow::Cow;

/// The text of an error reply, which begins with a code such as `ERR`. It may quote a client's
/// bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    text: Cow<'static, [u8]>,
    cause: Cause,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cause {
    Ordinary,
    Limit,
    /// The memory limit was hit, but pending evictions will free enough memory.
    EvictionBehind,
}

pub type Result<T = ()> = std::result::Result<T, Error>;

impl Error {
    /// Creates an error for a limit that Redis does not have. Applications rely on transactions and
    /// scripts running to the end, so from level 10 on this error rolls back the whole request.
    pub fn over_limit(text: impl Into<Error>) -> Error {
        Error { cause: Cause::Limit, ..text.into() }
    }

    pub fn eviction_behind() -> Error {
        let text =
            "OOM command not allowed until more keys are evicted; not applied, safe to repeat";
        Error { cause: Cause::EvictionBehind, ..text.into() }
    }

    pub fn is_limit(&self) -> bool {
        self.cause != Cause::Ordinary
    }

    pub fn is_eviction_behind(&self) -> bool {
        self.cause == Cause::EvictionBehind
    }

    pub fn wrong_arity(name: &str) -> Error {
        format!("ERR wrong number of arguments for '{name}' command").into()
    }

    /// The error for an unknown subcommand of `container`, which is in upper case.
    pub fn unknown_subcommand(container: &str, name: &[u8]) -> Error {
        let advice = format!("'. Try {container} HELP.");
        [b"ERR unknown subcommand '", quotable(name, 128), advice.as_bytes()].concat().into()
    }

    pub fn text(&self) -> &[u8] {
        &self.text
    }
}

impl From<&'static str> for Error {
    fn from(text: &'static str) -> Error {
        Error { text: text.as_bytes().into(), cause: Cause::Ordinary }
    }
}

impl From<String> for Error {
    fn from(text: String) -> Error {
        text.into_bytes().into()
    }
}

impl From<Vec<u8>> for Error {
    fn from(text: Vec<u8>) -> Error {
        Error { text: text.into(), cause: Cause::Ordinary }
    }
}

/// Returns the part of a client's bytes that Redis quotes: up to the first zero byte, and at most
/// `limit` bytes.
pub fn quotable(bytes: &[u8], limit: usize) -> &[u8] {
    let bytes = &bytes[..bytes.len().min(limit)];
    let end = bytes.iter().position(|&byte| byte == 0).unwrap_or(bytes.len());
    &bytes[..end]
}
