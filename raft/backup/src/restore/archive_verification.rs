//! Verifies an archive for `raft inspect`, and says which ranges can be restored.

use console::exit::{self, Failure};
use console::progress::Progress;
use messages::{Entry, LogIndex, LogPosition};

use super::archive_reader::{Archive, END_OF_LOG, Visitor, WalkEnd};
use crate::formats::catalog::{ListedPiece, Piece, PieceKind};
use crate::formats::content::{Content, KeyLocation};
use crate::formats::partial_imports::PartialImports;
use crate::formats::pieces::data_error;
use crate::formats::timeline::Cursor;
use crate::selection::until::{Until, time};

/// Receives an archive's contents and the report while the archive is verified.
pub trait Inspector: Visitor {
    /// Returns where the keys of the backup passed to `begin` must be kept.
    fn keys(&self) -> KeyLocation;
    /// Called with the full backup at the start of each restorable range.
    fn begin(&mut self, full: Content);
    /// Called with each line of the report.
    fn say(&mut self, line: String) -> Result<(), Failure>;
}

/// A range of consecutive entries without a gap.
struct VerifiedRange {
    first: Cursor,
    last: Cursor,
    imports: PartialImports,
    /// The entries before and after each import.
    imported: Vec<[LogPosition; 2]>,
}

struct RangeChecker<'a> {
    range: &'a mut VerifiedRange,
    inspector: &'a mut dyn Inspector,
    progress: Progress,
    /// The inspector's error, if it failed rather than the archive.
    refusal: Option<Failure>,
}

impl Visitor for RangeChecker<'_> {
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
    /// Verifies all files that are needed to restore from `since` on. Continues after damage, and
    /// returns the first error.
    pub fn verify(
        &mut self,
        since: Option<Until>,
        inspector: &mut dyn Inspector,
        shows_progress: bool,
    ) -> Result<(), Failure> {
        let is_earlier = |((full, _), at): &(ListedPiece, _)| {
            since.is_some_and(|since| !since.is_before((full.last, *at)))
        };
        let first = self
            .catalog
            .full_backups()
            .take_while(is_earlier)
            .last()
            .or(self.catalog.full_backups().next());
        let (mut next, mut range, mut damage) = (first.map(|it| it.0), None::<VerifiedRange>, None);
        while let Some(full @ (piece, _)) = next {
            match self
                .load(full, if range.is_none() { inspector.keys() } else { KeyLocation::InFile })
            {
                Ok(content) => {
                    let cursor = Cursor::after(&content.meta);
                    let (at, described) = (time(cursor.wall()), content.describe());
                    let mark = if self.is_unverified(full) { ", unverified" } else { "" };
                    inspector.say(format!("full backup at {at}: {described}{mark}"))?;
                    if range.as_ref().is_some_and(|range| range.last != cursor) {
                        let file = self.place.join(&piece.name());
                        damage.get_or_insert(data_error(format!(
                            "{file} belongs to a different history than the preceding log"
                        )));
                    }
                    if range.is_none() {
                        let (imports, imported) = Default::default();
                        range =
                            Some(VerifiedRange { first: cursor, last: cursor, imports, imported });
                        inspector.begin(content);
                    }
                }
                Err(failure) => {
                    self.refresh()?;
                    match self.catalog.has(piece) {
                        true if failure.code() != exit::DATA => return Err(failure),
                        true => _ = damage.get_or_insert(failure),
                        false => inspector.say(pruned_message(piece))?,
                    }
                }
            }
            next = self.full_after(piece.last.index);
            let Some(mut open) = range.take() else { continue };
            let (mut cursor, mut progress) = (open.last, Progress::default());
            if shows_progress {
                progress.begin("checking the log");
            }
            let mut checker = RangeChecker { range: &mut open, inspector, progress, refusal: None };
            let end =
                self.walk(&mut cursor, next.map_or(END_OF_LOG, |it| it.0.last.index), &mut checker);
            checker.refusal.take().map_or(Ok(()), Err)?;
            drop(checker);
            open.last = cursor;
            let index = cursor.position().index;
            match end {
                Ok(WalkEnd::Reached) => {
                    range = Some(open);
                    continue;
                }
                Err(failure) if failure.code() != exit::DATA => return Err(failure),
                Err(_)
                    if self.catalog.full_up_to(index).is_none()
                        && self.full_after(index).is_some() =>
                {
                    inspector.say(pruned_message(piece))?;
                }
                Err(_) if index == piece.last.index && self.is_spared(full) => {
                    inspector.say(
                        "this is the newest verified backup, so it is kept although its log \
                             is not"
                            .into(),
                    )?;
                }
                Ok(WalkEnd::Complete(reach)) => open.report(time(reach), inspector)?,
                Ok(WalkEnd::Gap(last)) => {
                    open.report(time(cursor.wall()), inspector)?;
                    inspector.say(format!(
                        "gap: entries {} to {last} were not archived",
                        index.next()
                    ))?;
                    if self.full_after(index).is_none() {
                        let text = "the full backup after that gap is missing, or not finished yet";
                        damage.get_or_insert(data_error(format!("{}: {text}", self.place)));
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
    fn is_spared(&self, full: ListedPiece) -> bool {
        let mut all = self.catalog.full_backups().map(|(it, _)| it);
        all.next() == Some(full)
            && !self.is_unverified(full)
            && all.next().is_some_and(|next| self.is_unverified(next))
    }

    fn full_after(&self, index: LogIndex) -> Option<ListedPiece> {
        self.catalog.full_backups().map(|(full, _)| full).find(|(full, _)| full.last.index > index)
    }
}

fn pruned_message(full: Piece) -> String {
    let at = if let PieceKind::Full(at) = full.kind { time(at) } else { full.last.to_string() };
    format!("pruned: the full backup at {at} was deleted during the check")
}

impl VerifiedRange {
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
