//! The user and the database that were chosen on a connection, for the one that replaces it. A
//! command must never run in another database, or as another user, because a connection was lost.

use std::{fmt, io};

use console::text;

use crate::{CallError, Reply};

type Words = Vec<Vec<u8>>;

/// The commands that make a choice, in the order in which they are repeated.
const NAMES: [&str; 2] = ["AUTH", "SELECT"];

/// The last request with each of the names `AUTH` and `SELECT`.
#[derive(Clone, Default)]
pub struct Choices {
    made: [Option<Words>; NAMES.len()],
    /// Those that wait for an `EXEC`.
    queued: [Option<Words>; NAMES.len()],
}

fn is_named<W: AsRef<[u8]>>(words: &[W], name: &str) -> bool {
    words.first().is_some_and(|first| first.as_ref().eq_ignore_ascii_case(name.as_bytes()))
}

/// Returns the choice that a request makes, with its place among [`NAMES`].
fn choice<W: AsRef<[u8]>>(mut words: &[W]) -> Option<(usize, Words)> {
    if is_named(words, "HELLO") {
        words = words.windows(3).find(|option| is_named(option, "AUTH"))?;
    }
    let place = NAMES.iter().position(|name| is_named(words, name))?;
    Some((place, words.iter().map(|word| word.as_ref().to_vec()).collect()))
}

impl Choices {
    /// Records a request and its reply. Without a reply, it counts as executed.
    pub fn note<W: AsRef<[u8]>>(&mut self, words: &[W], reply: Option<&Reply>) {
        if let Some((place, words)) = choice(words) {
            match reply {
                Some(Reply::Status(status)) if status == "QUEUED" => {
                    self.queued[place] = Some(words)
                }
                // After other errors of `SELECT` a node refuses all commands, and so must the next.
                Some(Reply::Error(text))
                    if is_named(&words, "AUTH") || text.starts_with("NOAUTH") => {}
                _ => self.made[place] = Some(words),
            }
        } else if is_named(words, "EXEC") && matches!(reply, None | Some(Reply::Array(_))) {
            for (made, queued) in self.made.iter_mut().zip(&mut self.queued) {
                *made = queued.take().or(made.take());
            }
        } else if !matches!(reply, Some(Reply::Error(_))) {
            if is_named(words, "RESET") {
                *self = Choices::default();
            } else if is_named(words, "MULTI") {
                self.queued = Default::default();
            }
        }
    }

    /// Makes the choices again with `call`, on a new connection over which `next` is to be sent.
    ///
    /// # Errors
    /// If one is refused. Then the connection must not be used.
    pub fn repeat<W: AsRef<[u8]>>(
        &self,
        next: &[W],
        mut call: impl FnMut(&[Vec<u8>]) -> Result<Reply, CallError>,
    ) -> Result<(), CallError> {
        if is_named(next, "RESET") && next.len() == 1 {
            return Ok(());
        }
        for (name, words) in NAMES.iter().zip(&self.made) {
            let error = match words.as_deref().map(&mut call) {
                Some(Ok(Reply::Error(error))) => io::Error::other(format!(
                    "{name} could not be restored on the new connection; use RESET to clear it: {}",
                    text::plain(&error)
                )),
                Some(Err(CallError::NotSent(error) | CallError::Unknown(error))) => error,
                Some(Ok(_)) | None => continue,
            };
            return Err(CallError::NotSent(error));
        }
        Ok(())
    }
}

/// Shows no password.
impl fmt::Debug for Choices {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Choices").finish_non_exhaustive()
    }
}
