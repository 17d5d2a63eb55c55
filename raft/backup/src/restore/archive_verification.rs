//! Verifies an archive for `raft inspect`, and says which ranges can be restored.

use console::exit::{self, Failure};
use console::progress::Progress;
use messages::{Entry, LogIndex, LogPosition};

use super::archive_reader::{ALL, Archive, End, Visitor};
use crate::formats::catalog::{Kind, Piece, Stored};
use crate::formats::content::{Content, Keys};
use crate::formats::partial_imports::Imports;
use crate::formats::pieces::bad;
use crate::formats::timeline::Cursor;
use crate::selection::until::{Until, time};

/// What is done with an archive while it is verified.
pub trait Inspector: Visitor {
    /// Where the keys of the backup for `begin` must be.
    fn keys(&self) -> Keys;
    /// A range begins with this full backup.
    fn begin(&mut self, full: Content);
    /// Takes a line of the report.
    fn say(&mut self, line: String) -> Result<(), Failure>;
}

/// Entries that follow each other without a break.
struct Range {
    first: Cursor,
    last: Cursor,
    imports: Imports,
    /// The entries before and after each import.
    imported: Vec<[LogPosition; 2]>,
}

struct Checker<'a> {
    range: &'a mut Range,
    inspector: &'a mut dyn Inspector,
    progress: Progress,
    /// The inspector has failed, and not the archive.
    refusal: Option<Failure>,
}

impl Visitor for Checker<'_> {
    fn take(&mut self, before: Cursor, entries: Vec<Entry>) -> Result<(), Failure> {
        let mut previous = before.position();
        for entry in &entries {
            let begun = self.range.imports.note(previous, entry);
            self.range.imported.extend(begun.map(|begun| [begun, entry.position]));
            previous = entry.position;
        }
        self.progress.show(|| format!("checked to {}", time(before.wall())));
        self.inspector.take(before, entries).inspect_err(|it| self.refusal = Some(it.clone()))
    }
}

impl Archive {
    /// Verifies all that is needed from a moment on. Goes on after damage, and returns the first.
    pub fn verify(
        &mut self,
        since: Option<Until>,
        inspector: &mut dyn Inspector,
        shows_progress: bool,
    ) -> Result<(), Failure> {
        let is_earlier = |((full, _), at): &(Stored, _)| {
            since.is_some_and(|since| !since.is_before((full.last, *at)))
        };
        let first =
            self.catalog.fulls().take_while(is_earlier).last().or(self.catalog.fulls().next());
        let (mut next, mut range, mut damage) = (first.map(|it| it.0), None::<Range>, None);
        while let Some(full @ (piece, _)) = next {
            match self.load(full, if range.is_none() { inspector.keys() } else { Keys::InFile }) {
                Ok(content) => {
                    let cursor = Cursor::after(&content.meta);
                    let (at, described) = (time(cursor.wall()), content.describe());
                    let mark = if self.is_unverified(full) { ", unverified" } else { "" };
                    inspector.say(format!("full backup at {at}: {described}{mark}"))?;
                    if range.as_ref().is_some_and(|range| range.last != cursor) {
                        let file = self.place.join(&piece.name());
                        damage.get_or_insert(bad(format!(
                            "{file} belongs to a different history than the preceding log"
                        )));
                    }
                    if range.is_none() {
                        let (imports, imported) = Default::default();
                        range = Some(Range { first: cursor, last: cursor, imports, imported });
                        inspector.begin(content);
                    }
                }
                Err(failure) => {
                    self.refresh()?;
                    match self.catalog.has(piece) {
                        true if failure.code() != exit::DATA => return Err(failure),
                        true => _ = damage.get_or_insert(failure),
                        false => inspector.say(pruned(piece))?,
                    }
                }
            }
            next = self.full_after(piece.last.index);
            let Some(mut open) = range.take() else { continue };
            let (mut cursor, mut progress) = (open.last, Progress::default());
            if shows_progress {
                progress.begin("checking the log");
            }
            let mut checker = Checker { range: &mut open, inspector, progress, refusal: None };
            let end = self.walk(&mut cursor, next.map_or(ALL, |it| it.0.last.index), &mut checker);
            checker.refusal.take().map_or(Ok(()), Err)?;
            drop(checker);
            open.last = cursor;
            let index = cursor.position().index;
            match end {
                Ok(End::Reached) => {
                    range = Some(open);
                    continue;
                }
                Err(failure) if failure.code() != exit::DATA => return Err(failure),
                Err(_)
                    if self.catalog.full_up_to(index).is_none()
                        && self.full_after(index).is_some() =>
                {
                    inspector.say(pruned(piece))?;
                }
                Err(_) if index == piece.last.index && self.is_spared(full) => {
                    inspector.say(
                        "this is the newest verified backup, so it is kept although its log \
                             is not"
                            .into(),
                    )?;
                }
                Ok(End::Complete(reach)) => open.report(time(reach), inspector)?,
                Ok(End::Gap(last)) => {
                    open.report(time(cursor.wall()), inspector)?;
                    inspector.say(format!(
                        "gap: entries {} to {last} were not archived",
                        index.next()
                    ))?;
                    if self.full_after(index).is_none() {
                        let text = "the full backup after that gap is missing, or not finished yet";
                        damage.get_or_insert(bad(format!("{}: {text}", self.place)));
                    }
                }
                Err(failure) => {
                    open.report(time(cursor.wall()), inspector)?;
                    damage.get_or_insert(failure);
                }
            }
            next = self.full_after(index);
        }
        damage.map_or(Ok(()), Err)
    }

    /// Returns whether pruning would have left a full backup in place, but not its log.
    fn is_spared(&self, full: Stored) -> bool {
        let mut all = self.catalog.fulls().map(|(it, _)| it);
        all.next() == Some(full)
            && !self.is_unverified(full)
            && all.next().is_some_and(|next| self.is_unverified(next))
    }

    fn full_after(&self, index: LogIndex) -> Option<Stored> {
        self.catalog.fulls().map(|(full, _)| full).find(|(full, _)| full.last.index > index)
    }
}

fn pruned(full: Piece) -> String {
    let at = if let Kind::Full(at) = full.kind { time(at) } else { full.last.to_string() };
    format!("pruned: the full backup at {at} was deleted during the check")
}

impl Range {
    fn report(&self, ended: String, inspector: &mut dyn Inspector) -> Result<(), Failure> {
        let (first, last, begun) =
            (self.first.position(), self.last.position(), time(self.first.wall()));
        inspector.say(format!("restorable from {first} at {begun} to {last} at {ended}"))?;
        for [before, after] in &self.imported {
            if before.index.next() < after.index {
                inspector.say(format!("except between {before} and {after}, during an import"))?;
            }
        }
        let unfinished =
            self.imports.open_after.map(|it| format!("except after {it}, during an import"));
        unfinished.map_or(Ok(()), |line| inspector.say(line))
    }
}
