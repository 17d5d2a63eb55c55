//! Remembers the user and the database that were chosen on a connection, and restores them on its
//! replacement. A command must never run in another database, or as another user, because a
//! connection was lost.

use std::{fmt, io};

use console::text;

use crate::{CallError, Reply};

type Words = Vec<Vec<u8>>;

/// The commands whose effect is restored, in the order in which they are replayed.
const RESTORED_COMMANDS: [&str; 2] = ["AUTH", "SELECT"];

/// The last `AUTH` and the last `SELECT` of a connection, to be replayed after reconnecting.
#[derive(Clone, Default)]
pub struct ConnectionSetup {
    made: [Option<Words>; RESTORED_COMMANDS.len()],
    /// The same commands if they were queued in a transaction, and wait for its `EXEC`.
    queued: [Option<Words>; RESTORED_COMMANDS.len()],
}

fn is_named<W: AsRef<[u8]>>(words: &[W], name: &str) -> bool {
    words.first().is_some_and(|first| first.as_ref().eq_ignore_ascii_case(name.as_bytes()))
}

/// If a request is an `AUTH`, a `SELECT` or a `HELLO` with `AUTH`, returns its index in
/// [`RESTORED_COMMANDS`] and the command to replay.
fn parse_choice<W: AsRef<[u8]>>(mut words: &[W]) -> Option<(usize, Words)> {
    if is_named(words, "HELLO") {
        words = words.windows(3).find(|option| is_named(option, "AUTH"))?;
    }
    let index = RESTORED_COMMANDS.iter().position(|name| is_named(words, name))?;
    Some((index, words.iter().map(|word| word.as_ref().to_vec()).collect()))
}

impl ConnectionSetup {
    /// Records a request and its reply. A request without a reply counts as executed.
    pub fn record<W: AsRef<[u8]>>(&mut self, words: &[W], reply: Option<&Reply>) {
        if let Some((index, words)) = parse_choice(words) {
            match reply {
                Some(Reply::Status(status)) if status == "QUEUED" => {
                    self.queued[index] = Some(words)
                }
                // After any other error of `SELECT`, a node refuses all commands. The next
                // connection must do the same, so that `SELECT` is recorded.
                Some(Reply::Error(text))
                    if is_named(&words, "AUTH") || text.starts_with("NOAUTH") => {}
                _ => self.made[index] = Some(words),
            }
        } else if is_named(words, "EXEC") && matches!(reply, None | Some(Reply::Array(_))) {
            for (made, queued) in self.made.iter_mut().zip(&mut self.queued) {
                *made = queued.take().or(made.take());
            }
        } else if !matches!(reply, Some(Reply::Error(_))) {
            if is_named(words, "RESET") {
                *self = ConnectionSetup::default();
            } else if is_named(words, "MULTI") {
                self.queued = Default::default();
            }
        }
    }

    /// Replays the recorded commands through `call`, on a new connection over which `next` is about
    /// to be sent.
    ///
    /// # Errors
    /// If one of them is refused. The connection must then not be used.
    pub fn replay<W: AsRef<[u8]>>(
        &self,
        next: &[W],
        mut call: impl FnMut(&[Vec<u8>]) -> Result<Reply, CallError>,
    ) -> Result<(), CallError> {
        if is_named(next, "RESET") && next.len() == 1 {
            return Ok(());
        }
        for (name, words) in RESTORED_COMMANDS.iter().zip(&self.made) {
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

/// Omits the recorded commands, since they may contain a password.
impl fmt::Debug for ConnectionSetup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Choices").finish_non_exhaustive()
    }
}
