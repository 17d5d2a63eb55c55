//! Replays and verifies an archive, even while it is written. Must never skip an entry, and never
//! return the state of another moment than the one that was asked for.

use std::ops::ControlFlow;
use std::path::Path;

use bytes::Bytes;
use console::exit::{self, Failure};
use console::print;
use console::progress::Progress;
use messages::{Entry, LogIndex, LogPosition, LogTime, Payload, SnapshotMeta};
use servers::lifecycle::survivor::Survivor;
use servers::storage::format::excerpt::Excerpt;
use states::WallTime;

use super::catalog::{Catalog, Head, Kind, PREFIX, Piece, foreign};
use super::place::ArchiveDirectory;
use crate::commands::backup::content::{Checked, Content, Keys};
use crate::commands::inspect::time;
use crate::options::Until;

/// LZ4 cannot compress by a higher factor, so a file that claims one is damaged.
const BEST_RATIO: usize = 255;

/// Takes consecutive entries and their times.
type Take<'a> = &'a mut dyn FnMut(Vec<Entry>, &[WallTime]) -> Result<(), Failure>;

/// One cluster's archive, as far as it went when it was opened.
pub struct Archive {
    place: ArchiveDirectory,
    catalog: Catalog,
    head: Option<Head>,
    end: LogIndex,
}

/// The last entry that was read.
#[derive(Clone, Copy)]
struct Cursor {
    position: LogPosition,
    time: LogTime,
    wall_ahead: i64,
}

/// Why reading has ended.
enum End {
    /// The moment that was asked for is reached.
    Reached,
    /// The archive ends here, and has all that was acknowledged up to this time.
    Complete(WallTime),
    /// The archiver has recorded a gap, which this describes.
    Gap(String),
}

impl Cursor {
    fn after(meta: &SnapshotMeta) -> Cursor {
        Cursor { position: meta.position, time: meta.time, wall_ahead: meta.wall_ahead() }
    }

    fn wall(self) -> WallTime {
        WallTime(self.time.0.saturating_add_signed(self.wall_ahead))
    }

    /// Returns the cursor at an entry, if that can follow this one.
    fn then(self, entry: &Entry) -> Option<Cursor> {
        let Entry { position, time, .. } = *entry;
        let wall_ahead = match entry.payload {
            Payload::Clock(wall) => time.to_wall(wall),
            _ => self.wall_ahead,
        };
        let follows = position.index == self.position.index.next()
            && position.term >= self.position.term
            && time >= self.time;
        follows.then_some(Cursor { position, time, wall_ahead })
    }
}

impl Archive {
    /// Opens the archive at or directly below a path. Returns `None` if the path is something else.
    pub fn find(path: &Path) -> Result<Option<Archive>, Failure> {
        let mut place = match ArchiveDirectory::new(path) {
            Err(advice) if path.starts_with("s3:") => return Err(advice),
            Ok(place) if place.is_remote || path.is_dir() => place,
            _ => return Ok(None),
        };
        let names = match place.list() {
            Err(_) if !place.is_remote => return Ok(None),
            names => names?,
        };
        if !names.iter().any(|name| name == Head::NAME || Piece::parse(name).is_some()) {
            let is_id = |id: &str| id.len() == 16 && u64::from_str_radix(id, 16).is_ok();
            let inner = names.iter().filter(|name| name.strip_prefix(PREFIX).is_some_and(is_id));
            place = match &Vec::from_iter(inner.map(|name| place.join(name)))[..] {
                [] if place.is_remote => return Err(bad(format!("{place} holds no archive"))),
                [] => return Ok(None),
                [only] => only.clone(),
                several => return Err(ambiguous(&place, several)),
            };
        }
        let head = Head::read(&place)?; // first, so that the list has all that it promises
        let catalog = Catalog::list(&place, head.as_ref().and_then(Head::cluster))?;
        if catalog.fulls().next().is_none() {
            return Err(bad(format!("{place} has no full backup: it is missing, or not done yet")));
        }
        let end = catalog.end().max(LogIndex(head.as_ref().map_or(0, |head| head.index)));
        Ok(Some(Archive { place, catalog, head, end }))
    }

    /// Returns the state at a moment, by default the last, and a name for it.
    pub fn replay(mut self, until: Option<Until>) -> Result<(Content, String), Failure> {
        let Some(full) = self.full_before(until) else {
            let (first, at) = self.catalog.fulls().next().expect("an archive has one");
            let (place, first, at) = (&self.place, first.last, time(at));
            return Err(bad(format!("--until is too early: {place} begins with {first} at {at}")));
        };
        let content = self.load(full, Keys::InStore)?;
        let mut cursor = Cursor::after(&content.meta);
        let mut survivor = Some(Survivor { meta: content.meta, state: content.replicated });
        let mut progress = Progress::default();
        progress.begin("replaying the log");
        let end = self.walk(&mut cursor, until, &mut |entries, times| {
            survivor = survivor.take().map(|it| it.advance(entries)).transpose()?;
            times.last().inspect(|at| progress.show(|| format!("replayed up to {}", time(**at))));
            Ok(())
        });
        let (place, last) = (&self.place, cursor.position);
        let intact = format!("--until {last} restores the state at {}", time(cursor.wall()));
        let end = end.map_err(|it| Failure::new(it.code(), format!("{it}; {intact}")))?;
        let at = match (end, until) {
            (End::Gap(gap), _) => return Err(bad(format!("{place} has a {gap}; {intact}"))),
            (End::Reached, Some(until)) if !until.is_met_by(last) => {
                return Err(bad(format!("{place} has entry {last} at that index")));
            }
            (End::Complete(at), Some(until)) if !until.is_before((last, WallTime(at.0 + 1))) => {
                let at = time(at);
                return Err(bad(format!("--until is too late: {place} ends with {last} at {at}")));
            }
            (End::Complete(at), None) => at,
            _ => cursor.wall(),
        };
        let Survivor { meta, state } = survivor.expect("no step has failed");
        Ok((Content::new(full.cluster, meta, state), format!("{place} as of {}", time(at))))
    }

    /// Verifies all that is needed from a moment on, and prints which ranges can be restored.
    pub fn verify(mut self, since: Option<Until>, mut show: Option<Take>) -> anyhow::Result<()> {
        let first = since.and_then(|since| self.full_before(Some(since)));
        let mut fulls = Vec::from_iter(self.catalog.fulls());
        fulls.retain(|(full, _)| first.is_none_or(|first| full.last >= first.last));
        let (mut read, mut failure) = (None, None);
        for (full, begun) in fulls {
            let loaded = self.load(full, Keys::InFile);
            let Ok(content) = loaded.map_err(|it| _ = failure.get_or_insert(it)) else { continue };
            print::line(format_args!("full backup at {}: {}", time(begun), content.describe()))?;
            if read >= Some(full.last.index) {
                continue;
            }
            let (mut cursor, mut progress) = (Cursor::after(&content.meta), Progress::default());
            if show.is_none() {
                progress.begin("checking the log");
            }
            let end = self.walk(&mut cursor, None, &mut |entries, times| {
                times.last().inspect(|at| progress.show(|| format!("checked to {}", time(**at))));
                show.as_mut().map_or(Ok(()), |show| show(entries, times))
            });
            drop(progress);
            let ended = time(if let Ok(End::Complete(at)) = end { at } else { cursor.wall() });
            let (first, last, begun) = (full.last, cursor.position, time(begun));
            print::line(format_args!("restorable from {first} at {begun} to {last} at {ended}"))?;
            read = Some(last.index);
            match end {
                Ok(End::Gap(gap)) => print::line(gap)?,
                end => failure = failure.or(end.err()),
            }
        }
        Ok(failure.map_or(Ok(()), Err)?)
    }

    /// Returns the newest full backup that has nothing after a moment.
    fn full_before(&self, until: Option<Until>) -> Option<Piece> {
        let is_later = |position, at| until.is_some_and(|until| until.is_before((position, at)));
        self.catalog.fulls().rfind(|(full, at)| !is_later(full.last, *at)).map(|(full, _)| full)
    }

    fn load(&self, full: Piece, keys: Keys) -> Result<Content, Failure> {
        let (file, mut progress) = (self.place.join(&full.name()), Progress::default());
        progress.begin("fetching a full backup");
        let (opened, name) = (self.place.open(&full.name())?, file.to_string());
        let content = Checked::read(opened, &name, keys)?.of_store(&name)?;
        if content.cluster != full.cluster {
            Err(foreign(&file, content.cluster, full.cluster))
        } else if Piece::full(full.cluster, &content.meta) != full {
            Err(bad(format!("{file} is misnamed: it ends with {}", content.meta.position)))
        } else {
            Ok(content)
        }
    }

    /// Passes on the entries from the cursor up to a moment, with their times.
    fn walk(
        &mut self,
        cursor: &mut Cursor,
        until: Option<Until>,
        take: Take,
    ) -> Result<End, Failure> {
        loop {
            let index = cursor.position.index;
            if matches!(until, Some(Until::Position(last, _)) if last == index) {
                return Ok(End::Reached);
            }
            if index >= self.end {
                let file = self.place.join(Head::NAME);
                let lost = || bad(format!("{file} is missing or damaged, so the end is unknown"));
                let reach = WallTime(self.head.as_ref().ok_or_else(lost)?.reach);
                return Ok(End::Complete(reach.max(cursor.wall())));
            }
            let piece = self.catalog.log_after(index);
            let end = match piece.map(|piece| (piece, self.excerpts(piece))) {
                Some((piece, Ok(excerpts))) => {
                    let file = self.place.join(&piece.name());
                    match pass(&file, excerpts, cursor, until, take)? {
                        ControlFlow::Break(()) => return Ok(End::Reached),
                        ControlFlow::Continue(()) => continue,
                    }
                }
                Some((_, Err(failure))) => Err(failure),
                None => self.hole_after(index),
            };
            // The archiver may have merged pieces since they were listed.
            let cluster = self.catalog.fulls().next().map(|(full, _)| full.cluster);
            self.catalog = Catalog::list(&self.place, cluster)?;
            if self.catalog.log_after(index) == piece {
                return end;
            }
        }
    }

    fn hole_after(&self, index: LogIndex) -> Result<End, Failure> {
        let (first, mut last) = (index.next(), self.end.0);
        for piece in self.catalog.beyond(index) {
            match piece.kind {
                Kind::Gap(from) | Kind::Log(from) if from > first => last = last.min(from.0 - 1),
                Kind::Gap(_) if self.catalog.fulls().any(|(full, _)| full.last == piece.last) => {
                    let last = piece.last.index;
                    return Ok(End::Gap(format!(
                        "gap: entries {first} to {last} were not archived"
                    )));
                }
                _ => {}
            }
        }
        Err(bad(format!("entries {first} to {last} are missing from {}", self.place)))
    }

    /// Reads a piece of the log, and verifies all its checksums.
    fn excerpts(&self, piece: Piece) -> Result<Vec<Excerpt>, Failure> {
        let (file, stored) = (self.place.join(&piece.name()), self.place.read(&piece.name())?);
        let damaged = || bad(format!("{file} is damaged or truncated"));
        let (size, block) = lz4_flex::block::uncompressed_size(&stored).map_err(|_| damaged())?;
        let bytes = lz4_flex::block::decompress(block, size.min(block.len() * BEST_RATIO));
        let mut rest = Bytes::from(bytes.ok().filter(|it| it.len() == size).ok_or_else(damaged)?);
        let mut excerpts = Vec::new();
        while !rest.is_empty() {
            excerpts.push(Excerpt::take(&mut rest).ok_or_else(damaged)?);
        }
        if let Some(other) = excerpts.iter().find(|excerpt| excerpt.cluster != piece.cluster) {
            return Err(foreign(&file, other.cluster, piece.cluster));
        }
        match excerpts.last().ok_or_else(damaged)?.last {
            last if last == piece.last => Ok(excerpts),
            last => Err(bad(format!("{file} is misnamed: it ends with {last}"))),
        }
    }
}

/// Passes on the entries of one piece that follow the cursor. Breaks at the first after `until`.
fn pass(
    file: &ArchiveDirectory,
    excerpts: Vec<Excerpt>,
    cursor: &mut Cursor,
    until: Option<Until>,
    take: Take,
) -> Result<ControlFlow<()>, Failure> {
    let start = cursor.position.index;
    for excerpt in excerpts.iter().skip_while(|excerpt| excerpt.last.index <= start) {
        let newer = || bad(format!("{file} needs a newer version of this program"));
        let (mut entries, mut times) = (excerpt.entries().ok_or_else(newer)?, Vec::new());
        let unrelated = || bad(format!("{file} does not continue the log before it"));
        let known = entries.partition_point(|entry| entry.position.index <= start);
        let before = entries.drain(..known).next_back().map_or(excerpt.after, |it| it.position);
        if before != cursor.position || entries.last().is_none_or(|it| it.position != excerpt.last)
        {
            return Err(unrelated());
        }
        for entry in &entries {
            let next = cursor.then(entry).ok_or_else(unrelated)?;
            if until.is_some_and(|until| until.is_before((next.position, next.wall()))) {
                break;
            }
            *cursor = next;
            times.push(next.wall());
        }
        entries.truncate(times.len());
        take(entries, &times)?;
        if cursor.position != excerpt.last {
            return Ok(ControlFlow::Break(()));
        }
    }
    Ok(ControlFlow::Continue(()))
}

fn ambiguous(place: &ArchiveDirectory, archives: &[ArchiveDirectory]) -> Failure {
    let described = archives.iter().map(|archive| match Head::read(archive) {
        Ok(Some(head)) => format!("{archive} (up to {})", time(WallTime(head.reach))),
        _ => archive.to_string(),
    });
    let list = Vec::from_iter(described).join(", ");
    Failure::new(exit::USAGE, format!("{place} holds several clusters; name one of {list}"))
}

fn bad(text: String) -> Failure {
    Failure::new(exit::DATA, text)
}
