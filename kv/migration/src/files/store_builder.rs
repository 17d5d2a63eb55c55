//! Builds the store of a new cluster from the files. Values are inserted as they are decoded.

use console::exit::{self, Failure};
use machine::{Applied, MAX_PREFETCH, StateMachine};
use messages::{Level, LogIndex, LogTime};
use store::Store;
use store::rdb_loading::LoadedKey;

use super::Files;
use super::parsing::{Item, RejectedItem, Summary, describe_key};
use super::unsupported::AllowedDrops;
use super::users::Users;

impl Files {
    /// Returns a store at the newest level, in its state after the entry `index`, at the time `now`
    /// in microseconds since the Unix epoch. It still has the keys that have expired by then.
    /// `progress` is called for each key and command.
    ///
    /// # Errors
    /// A [`Failure`] that names the cause and the key.
    pub fn build_store(
        self,
        drops: &AllowedDrops,
        users: Option<&Users>,
        (index, now): (LogIndex, u64),
        progress: &mut dyn FnMut(),
    ) -> anyhow::Result<(Store, Summary)> {
        let (mut store, at) = (Store::new(), Applied { index, place: 0, time: LogTime(now) });
        store.raise_level(Level::NEWEST);
        store.advance(at);
        store.on_wall_time(at, now);
        if let Some(users) = users {
            users.put_into(&mut store, at)?;
        }
        let mut keys =
            PendingKeys { file: self.name().to_owned(), at, database: 0, keys: Vec::new() };
        let summary = self.read(drops, &mut |database, item| {
            progress();
            let is_key = matches!(item, Item::Key(_));
            if !is_key || database != keys.database || keys.keys.len() == MAX_PREFETCH {
                keys.put_into(&mut store)?;
                keys.database = database;
            }
            match item {
                Item::Key(key) => keys.keys.push(key),
                Item::Request(request) => {
                    store.replay(at, database, request).map_err(RejectedItem)?
                }
            }
            Ok(())
        })?;
        keys.put_into(&mut store)?;
        Ok((store, summary))
    }
}

/// Keys that are inserted into the store together, so that their cache misses overlap.
struct PendingKeys {
    file: String,
    at: Applied,
    database: u8,
    keys: Vec<LoadedKey>,
}

impl PendingKeys {
    fn put_into(&mut self, store: &mut Store) -> Result<(), Failure> {
        if !self.keys.is_empty() {
            store.insert_loaded(self.at, self.database, &self.keys).map_err(|key| {
                let key = describe_key(key, self.database.into());
                Failure::new(exit::DATA, format!("{}: {key} occurs twice", self.file))
            })?;
            self.keys.clear();
        }
        Ok(())
    }
}
