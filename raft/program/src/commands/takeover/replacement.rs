//! The state with which `raft restore --cluster` or `raft recover` replaces a cluster.

use std::fs::File;
use std::path::PathBuf;

use backup::formats::content::Content;
use backup::formats::timeline::Cursor;
use backup::output::with_unchanged_note;
use backup::restore::{recovery, upload};
use backup::selection::until::Until;
use console::exit::{self, Failure};
use console::{print, text};
use servers::lifecycle::takeover::command::Source;
use states::WallTime;

use super::hosts::Hosts;
use super::transfer;

/// A state that is ready to be sent.
pub struct Replacement {
    /// The state as a backup.
    pub file: File,
    /// The metadata of the state that the takeover logic needs.
    pub source: Source,
    /// The wall-clock time of the state's last entry.
    pub moment: WallTime,
}

impl Replacement {
    /// Writes the content to a temporary file.
    pub fn of(content: Content) -> Result<Replacement, Failure> {
        let moment = Cursor::after(&content.meta).wall();
        let (file, source) = upload::prepare(content)?;
        Ok(Replacement { file, source, moment })
    }

    /// Copies the files of these nodes, and replays the newest log as `raft recover --from` does.
    pub fn from_survivors(
        names: &[String],
        hosts: &Hosts,
        until: Option<Until>,
    ) -> Result<Replacement, Failure> {
        let failed =
            |why: String| with_unchanged_note(Failure::new(exit::UNAVAILABLE, text::plain(&why)));
        let copies = tempfile::tempdir();
        let copies =
            copies.map_err(|it| failed(format!("cannot create a file in $TMPDIR: {it}")))?;
        let path = |place: usize| copies.path().join(format!("{place}.copy"));
        let directories: Vec<PathBuf> = (0..names.len()).map(path).collect();
        for (name, directory) in names.iter().zip(&directories) {
            let node = hosts.named(name).expect("the decision has named a node that answers");
            transfer::download(node, directory).map_err(|error| {
                failed(format!("cannot copy the files of node {name}: {error}"))
            })?;
        }
        // In messages, replace the paths of the temporary copies by the node names, which the
        // operator knows.
        let rename = |line: String| {
            names.iter().zip(&directories).fold(line, |line, (name, directory)| {
                line.replace(&*directory.to_string_lossy(), &format!("node {}", text::plain(name)))
            })
        };
        let mut reported = hosts.facts();
        reported.retain(|host| names.iter().any(|name| name == host.name()));
        let read = || {
            let mut say = |line| print::line(rename(line));
            let survivors = recovery::inspect_all(directories.iter().map(|path| &**path), until)?;
            if reported.iter().any(|host| host.is_intact && host.last > survivors[0].last) {
                let why = "a log has changed while it was copied; repeat the command";
                return Err(failed(why.to_owned()));
            }
            let survivors = recovery::attach_witnesses(survivors, &mut say)?;
            recovery::choose(&survivors, until, &mut say)?.complete_content()
        };
        let content = read().map_err(|it| Failure::new(it.code(), rename(it.to_string())))?;
        let mut replacement = Replacement::of(content)?;
        replacement.source.read_at = reported.iter().map(|host| (host.cluster, host.last)).max();
        Ok(replacement)
    }
}
