//! Dry runs of users, functions and scripts on an in-process store, so that they are validated by
//! the same code that will later apply them.

use client::Client;
use console::text::plain;
use machine::{Applied, StateMachine};
use messages::{Level, LogIndex, LogTime};
use store::Store;
use store::arguments::{self, Arguments};
use store::users::{DEFAULT_NAME, Users};

use crate::quoting::quote_word;
use crate::requests::{self, Request, bytes, field, items, request};

/// An in-process store without keys, for validating requests before they are sent to the cluster.
pub struct DryRunStore {
    store: Store,
    index: u64,
}

impl DryRunStore {
    /// Creates a store that follows the rules of this level.
    pub fn at_level(level: Level) -> DryRunStore {
        let mut store = Store::new();
        store.raise_level(level.min(Level::NEWEST));
        DryRunStore { store, index: 0 }
    }

    fn next_entry(&mut self) -> Applied {
        self.index += 1;
        let at = Applied { index: LogIndex(self.index), place: 0, time: LogTime(self.index) };
        self.store.advance(at);
        at
    }

    /// Applies a `FUNCTION` or `SCRIPT` request as a link would, and ignores any other request.
    ///
    /// # Errors
    /// If the code does not load. The error has the code's first line, which names a library, and
    /// the reason.
    pub fn apply_script_request(&mut self, words: &[&[u8]]) -> anyhow::Result<()> {
        let [name, .., source] = words else { return Ok(()) };
        if !name.eq_ignore_ascii_case(b"function") && !name.eq_ignore_ascii_case(b"script") {
            return Ok(());
        }
        let (at, request) = (self.next_entry(), arguments::encode(words.iter().copied()));
        self.store.replay(at, 0, Arguments::decode_unchecked(&request)).map_err(|why| {
            let header = quote_word(source.split(|byte| *byte == b'\n').next().unwrap_or_default());
            let text = format!("the Lua code that begins with {header} does not load: {why}");
            crate::files::RejectedItem(text).into()
        })
    }

    /// Loads each function library of a server.
    pub(crate) fn load_libraries(
        &mut self,
        of: &mut Client,
    ) -> anyhow::Result<Vec<anyhow::Result<()>>> {
        let list = requests::ask_if_known(of, request!["FUNCTION", "LIST", "WITHCODE"])?;
        let sources = list.iter().flat_map(items).filter_map(|it| field(it, "library_code"));
        Ok(sources
            .map(|source| self.apply_script_request(&[b"FUNCTION", b"LOAD", bytes(source)]))
            .collect())
    }

    /// Applies an `ACL SETUSER` as a node does. Returns it encoded, with its passwords hashed.
    pub(crate) fn apply_setuser(&mut self, request: &Request) -> Result<Vec<u8>, String> {
        let error = |reply: &[u8]| {
            plain(String::from_utf8_lossy(reply).trim_end().trim_start_matches("-ERR "))
        };
        let request = arguments::encode(request.iter().map(Vec::as_slice));
        let request = redis_server::rewrite_acl_setuser(&request).map_err(|reply| error(&reply))?;
        let (at, mut reply) = (self.next_entry(), Vec::new());
        let mut words = Vec::from_iter(Arguments::decode_unchecked(&request));
        if words[2] == DEFAULT_NAME {
            words[2] = b"(default)"; // the real `default` would lock out later requests
        }
        self.store.apply(at, &arguments::encode(words), &mut reply);
        if reply.starts_with(b"-") { Err(error(&reply)) } else { Ok(request) }
    }

    pub(crate) fn users(&self) -> &Users {
        store::export::users(&self.store)
    }
}
