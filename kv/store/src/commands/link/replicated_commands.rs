//! Runs commands from a Redis master or an append-only file, as a replica must: no key counts as
//! expired, and permissions are not checked. A command that may have changed data on the source
//! must never be skipped.

use messages::Level;

use crate::commands::row::{self, Call, CommandLookup, ResolveError, Row};
use crate::commands::streams::nack::LINK_ONLY_COMMANDS;
use crate::keyspace::meter::OUT_OF_MEMORY;
use crate::keyspace::store::Store;
use crate::protocol::arguments::Arguments;
use crate::protocol::categories::ADMIN;
use crate::protocol::error::{Error, Result};

/// The maximum number of bytes of a command name or key that an error message quotes.
const MAX_QUOTED_BYTES: usize = 100;

pub struct Runner {
    find: CommandLookup,
    level: Level,
    /// Whether the store was at its memory limit before the first command.
    is_full: bool,
    reply: Vec<u8>,
}

impl Runner {
    pub fn new(store: &Store, find: CommandLookup) -> Runner {
        Runner { find, level: store.state.level, is_full: store.is_full(), reply: Vec::new() }
    }

    /// Runs one command. An error is a single line that names the command and its key.
    pub fn run(&mut self, store: &mut Store, database: u8, request: Arguments) -> Result {
        store.state.now.is_expiry_paused = true;
        let ran = store.in_database(database, |store| self.execute(store, request.clone()));
        store.state.now.is_expiry_paused = false;
        ran.map_err(|error| self.add_context(&error, database, request))
    }

    fn resolve<'a>(
        &self,
        request: Arguments<'a>,
    ) -> std::result::Result<(&'static Row, Arguments<'a>), ResolveError> {
        let link_only: CommandLookup = |name| {
            LINK_ONLY_COMMANDS.iter().find(|row| name.eq_ignore_ascii_case(row.name.as_bytes()))
        };
        match row::resolve(self.find, request.clone(), self.level) {
            Err(ResolveError::Unknown) => row::resolve(link_only, request, self.level),
            found => found,
        }
    }

    fn execute(&mut self, store: &mut Store, request: Arguments) -> Result {
        self.reply.clear();
        match self.resolve(request.clone()) {
            Ok((row, _)) if row.listed_categories.intersects(ADMIN) => {
                return Err("ERR not a write".into());
            }
            // A master replicates some reads, such as `PFCOUNT`, because they update a cache on its
            // side.
            Ok((row, _)) if !row.is_write() => {}
            Ok((row, _)) if self.is_full && row.needs_memory() => {
                return Err(Error::over_limit(OUT_OF_MEMORY));
            }
            Ok((row, arguments)) => {
                Call { row, arguments, reply: &mut self.reply, find: self.find }.apply(store);
            }
            // `PFDEBUG` only changes the encoding, so it can be ignored.
            Err(_)
                if store.is_lenient()
                    && request.clone().shift().eq_ignore_ascii_case(b"pfdebug") => {}
            Err(ResolveError::Unknown) => return Err("ERR this server has no such command".into()),
            Err(invalid) => invalid.put(request, &mut self.reply),
        }
        match (store.meter().refusal(), &self.reply[..]) {
            (Some(limit), _) => Err(limit),
            (None, [b'-', error @ ..]) => Err(error.trim_ascii_end().to_vec().into()),
            (None, _) => Ok(()),
        }
    }

    fn add_context(&self, error: &Error, database: u8, mut request: Arguments) -> Error {
        let shown = |bytes: &[u8], most: usize| {
            let text = bytes[..bytes.len().min(most)].escape_ascii().to_string();
            let text = text.replace("\\'", "'");
            let dots = if bytes.len() > most || text.len() > most { "..." } else { "" };
            format!("{}{dots}", &text[..text.len().min(most)])
        };
        let (name, key) = match self.resolve(request.clone()) {
            Ok((row, rest)) => (row.name.replace('|', " "), row.keys.named(rest).next()),
            Err(_) => (shown(request.shift(), MAX_QUOTED_BYTES), request.next()),
        };
        let key =
            key.map_or_else(String::new, |key| format!(" \"{}\"", shown(key, MAX_QUOTED_BYTES)));
        let (name, cause) = (name.to_ascii_uppercase(), shown(error.text(), 3 * MAX_QUOTED_BYTES));
        match error.is_limit() {
            true => Error::over_limit(format!("{cause} ({name}{key} in database {database})")),
            false => format!("{name}{key} in database {database}: {cause}").into(),
        }
    }
}
