//! The state that `raft restore --cluster` and `raft recover` send to all nodes, as a backup.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::Path;

use console::exit::{self, Failure};
use messages::hash_words;
use succession::command::HeldState;

use super::destination::{self, Staged};
use crate::formats::content::{CheckedBackup, Content, KeyLocation};
use crate::output::with_unchanged_note;
use crate::storage::temporary::temporary;

/// Writes the content to a temporary file. Returns the file, and the metadata that the takeover
/// logic needs.
pub fn prepare(mut content: Content) -> Result<(File, HeldState), Failure> {
    let file = temporary()?;
    let size = destination::write(&mut content, &file, &Staged::default()).map_err(|error| {
        let text = format!("cannot write the data to a file in $TMPDIR: {error}");
        with_unchanged_note(Failure::new(exit::STORAGE, text))
    })?;
    let source = HeldState {
        state: state_hash(&content),
        size,
        needed_capacity: content.needed_capacity(),
        archive: content.archive.clone(),
        cluster: content.cluster,
        last: content.meta.position,
        sites: content.meta.roles.hosts_by_site(&content.meta.membership),
        read_at: None,
        superseded: None,
        old_hosts: BTreeSet::new(),
    };
    Ok((file, source))
}

/// Reads an uploaded backup, and checks every byte of it.
pub(super) fn read(path: &Path) -> Result<Content, Failure> {
    let name = path.display().to_string();
    let failed = |error| Failure::new(exit::STORAGE, format!("cannot open {name}: {error}"));
    CheckedBackup::read(File::open(path).map_err(failed)?, &name, KeyLocation::InFile)?
        .into_store_content(&name)
}

/// Checks every byte of an uploaded backup, and returns the hash that identifies its state.
pub fn check(path: &Path) -> Result<u64, Failure> {
    read(path).map(|content| state_hash(&content))
}

fn state_hash(content: &Content) -> u64 {
    hash_words([content.describe_fully().as_str()].into_iter())
}
