//! `raft inspect --keys` and `--db`: replays a log, and lists the entries that changed the selected
//! keys. The store reports its own changes, so changes by scripts, expiry and eviction are found
//! too.

use std::collections::BTreeMap;

use backup::output::quote_word;
use backup::selection::keys::Selection;
use console::exit::Failure;
use messages::{Entry, Item, LogIndex, Payload, split_origin};
use servers::lifecycle::offline_replay::ReplayedNode;
use servers::machine::Applied;
use servers::storage::application::Application;
use store::events::{Event, Events};
use store::{Store, dump};

use super::entry_format::command;

/// Maximum number of changes to list for one entry.
const MAX_LISTED_CHANGES: usize = 20;
/// Maximum number of characters of a command to show.
const MAX_COMMAND_CHARS: usize = 120;

/// A database number and a key name.
type Key = (u8, Vec<u8>);

pub struct KeyChanges<'a> {
    selection: Selection<'a>,
    survivor: Option<ReplayedNode<Store>>,
    events: Events,
    /// The selected keys and their versions. They are tracked because a flush does not report which
    /// keys it removes.
    versions: BTreeMap<Key, u64>,
}

impl<'a> KeyChanges<'a> {
    pub fn after(survivor: ReplayedNode<Store>, selection: Selection<'a>) -> KeyChanges<'a> {
        let (events, versions) =
            (survivor.state.0.events(), versions(&survivor.state.0, selection));
        events.set_trackers(true);
        KeyChanges { selection, survivor: Some(survivor), events, versions }
    }

    /// Applies the next entry. Returns a line for each change, without the entry's time.
    pub fn apply(&mut self, entry: &Entry) -> Result<Vec<String>, Failure> {
        let survivor = self.survivor.take().expect("no entry has failed");
        let store = &self.survivor.insert(survivor.advance(vec![entry.clone()])?).state.0;
        let items =
            if let Payload::Batch(items) = &entry.payload { split_origin(items).1 } else { &[] };
        let (mut changes, mut has_unreported) = (Vec::new(), false);
        for event in self.events.take() {
            has_unreported |= matches!(event, Event::AllChanged | Event::Gap);
            let Event::KeyEvents { notes, .. } = event else { continue };
            let selected =
                notes.iter().filter(|(it, name)| self.selection.contains(it.database, name));
            for (note, name) in selected {
                let key = (note.database, name.to_vec());
                match dump::key(store, key.0, name) {
                    Some(found) => self.versions.insert(key.clone(), found.version()),
                    None => self.versions.remove(&key),
                };
                let is_by_command = !["expired", "hexpired"].contains(&note.event.name);
                let cause = item_of(entry, items, note.revision).filter(|_| is_by_command);
                changes.push((note.event.name, key, cause));
            }
        }
        if has_unreported {
            let before = std::mem::replace(&mut self.versions, versions(store, self.selection));
            let is_cause = |item: &&Item| {
                let text = command(item, &Application::Store).to_lowercase();
                ["flush", "swapdb", "raft.link"].iter().any(|name| text.contains(name))
            };
            let cause = items.iter().find(is_cause).or(items.last());
            let gone = before.keys().filter(|key| !self.versions.contains_key(key));
            changes.extend(gone.map(|key| ("del", key.clone(), cause)));
            let new =
                self.versions.iter().filter(|(key, version)| before.get(key) != Some(version));
            changes.extend(new.map(|(key, _)| ("changed", key.clone(), cause)));
        }
        changes.dedup_by(|one, other| (one.0, &one.1) == (other.0, &other.1));
        let start = format!("{}  --until {}", entry.position, LogIndex(entry.position.index.0 - 1));
        let line = |(event, (database, name), cause): &(&str, Key, Option<&Item>)| {
            let database = if *database == 0 { String::new() } else { format!("[{database}] ") };
            let cause = cause.map(|item| {
                format!("  by {}", truncate_command(command(item, &Application::Store)))
            });
            format!("{start}  {event} {database}{}{}", quote_word(name), cause.unwrap_or_default())
        };
        let more = changes.len().checked_sub(MAX_LISTED_CHANGES).filter(|more| *more > 0);
        let more = more.map(|more| format!("{start}  and {more} more changes"));
        Ok(changes.iter().take(MAX_LISTED_CHANGES).map(line).chain(more).collect())
    }
}

fn versions(store: &Store, selection: Selection) -> BTreeMap<Key, u64> {
    let is_wanted = |database, name: &[u8]| selection.contains(database, name);
    let keys = dump::keys_where(store, &is_wanted);
    keys.map(|key| ((key.database, key.name().to_vec()), key.version())).collect()
}

fn item_of<'a>(entry: &Entry, items: &'a [Item], revision: u64) -> Option<&'a Item> {
    let first = Applied { index: entry.position.index, place: 0, time: entry.time }.revision();
    items.get(usize::try_from(revision.checked_sub(first)?).ok()?)
}

fn truncate_command(text: String) -> String {
    match text.char_indices().nth(MAX_COMMAND_CHARS) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text,
    }
}
