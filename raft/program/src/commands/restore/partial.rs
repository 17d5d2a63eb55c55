//! Partial restores with `raft restore --keys` and `--db`. The options resemble those of
//! `raft import`, but the restored cluster contains only the selected keys.

use std::io::{self, IsTerminal};

use backup::output::with_unchanged_note;
use backup::restore::source::DataSource;
use backup::selection::keys::Selection;
use console::exit::{self, Failure};
use console::print;

use crate::commands::member;
use crate::options;

/// Returns the selection of keys to restore, or `None` for a full restore.
pub fn selection(options: &options::Restore) -> Option<Selection<'_>> {
    Selection::of(&options.keys, &options.db).map(|it| it.with_users(options.asks_for_users()))
}

/// Fails if a partial copy would replace existing data without the options of a partial restore,
/// since it may have been mistaken for a full backup.
pub fn require_selection(source: &DataSource, options: &options::Restore) -> Result<(), Failure> {
    let (DataSource::Raft(state), None) = (source, selection(options)) else { return Ok(()) };
    let Some(partial) = &state.content.partial else { return Ok(()) };
    let text = format!(
        "{} is only {partial}. To add its keys, use raft import. To discard all other keys, add \
         --keys '*'",
        state.name
    );
    Err(with_unchanged_note(Failure::new(exit::USAGE, text)))
}

/// Returns a warning that a partial restore discards the existing data in `replaced`, or `None` for
/// a full restore.
pub fn warning(options: &options::Restore, replaced: &str) -> Option<String> {
    let selection = selection(options)?;
    let keeps_users = selection.has_users || options.cluster;
    let users = if keeps_users { "" } else { ", and all users and passwords" };
    Some(format!(
        "this restore replaces all data in {replaced}. It restores each key that {selection}, and \
         discards all other keys{users}. To keep them, use raft import instead"
    ))
}

/// Shows the [`warning`] of a partial restore, and fails unless the user confirms it.
pub fn confirm(options: &options::Restore, replaced: &str) -> anyhow::Result<()> {
    let Some(warning) = warning(options, replaced).filter(|_| !options.yes) else { return Ok(()) };
    if !io::stdin().is_terminal() {
        let text = format!("{warning}; to go on, add --yes");
        return Err(with_unchanged_note(Failure::new(exit::USAGE, text)).into());
    }
    print::line(warning)?;
    match member::confirm()? {
        true => Ok(()),
        false => {
            Err(with_unchanged_note(Failure::new(exit::FAILED, "the restore was not confirmed"))
                .into())
        }
    }
}
