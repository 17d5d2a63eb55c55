//! The content of an archive's files. A piece of the log begins with an *anchor*: a no-op with the
//! position and time of the entry before it. No reader applies that, but it shows which history the
//! piece continues. Pieces of 0.3.0 have none.

use bytes::Bytes;
use console::exit::{self, Failure};
use messages::{ClusterId, Entry, LogIndex, LogPosition, Payload};
use servers::storage::format::excerpt::Excerpt;

use super::catalog::{Piece, Stored, foreign};
use super::content::{Checked, Content, Keys};
use super::timeline::Mark;
use crate::storage::place::Place;

/// LZ4 cannot compress by a higher factor, so a file that claims one is damaged.
const BEST_RATIO: usize = 255;

/// Returns the file of a piece of the log.
pub fn encode(cluster: ClusterId, Mark { position, time }: Mark, excerpts: &[Bytes]) -> Vec<u8> {
    let after = LogPosition { index: LogIndex(position.index.0.saturating_sub(1)), ..position };
    let anchor = Entry { position, time, payload: Payload::NoOp };
    let mut bytes = Excerpt::encode(cluster, after, &[anchor]);
    excerpts.iter().for_each(|excerpt| bytes.extend_from_slice(excerpt));
    lz4_flex::block::compress_prepend_size(&bytes)
}

/// The consecutive entries of a piece of the log, with its anchor.
pub struct Entries {
    /// The position before the first.
    after: LogPosition,
    all: Vec<Entry>,
}

impl Entries {
    /// Reads a piece, and verifies all of it.
    pub fn read(place: &Place, (piece, size): Stored) -> Result<Entries, Failure> {
        let file = place.join(&piece.name());
        let damaged = || bad(format!("{file} is damaged or truncated"));
        let mut rest = decompress(&file.read(size)?).ok_or_else(damaged)?;
        let (mut after, mut all) = (None, Vec::new());
        while !rest.is_empty() {
            let excerpt = Excerpt::take(&mut rest).ok_or_else(damaged)?;
            if excerpt.cluster != piece.cluster {
                return Err(foreign(&file, excerpt.cluster, piece.cluster));
            }
            let newer = || bad(format!("{file} needs a newer version of this program"));
            after.get_or_insert(excerpt.after);
            all.extend(excerpt.entries().ok_or_else(newer)?);
        }
        let (after, last) = after.zip(all.last().map(|it| it.position)).ok_or_else(damaged)?;
        if last != piece.last || after.index > piece.after() {
            return Err(bad(format!("{file} is misnamed: it ends with {last}")));
        }
        Ok(Entries { after, all })
    }

    pub fn last(&self) -> Mark {
        Mark::of(self.all.last().expect("a piece has an entry"))
    }

    /// Returns the entries after a mark, unless they are of another history or out of order.
    pub fn following(mut self, mark: Mark) -> Option<Vec<Entry>> {
        let known = self.all.partition_point(|entry| entry.position.index <= mark.position.index);
        let is_same = match self.all.drain(..known).next_back() {
            Some(entry) => Mark::of(&entry) == mark,
            None => self.after == mark.position,
        };
        let follow = |before: Mark, entry: &Entry| {
            let follows = entry.position.index == before.position.index.next()
                && entry.position.term >= before.position.term
                && entry.time >= before.time;
            follows.then(|| Mark::of(entry))
        };
        self.all.iter().try_fold(mark, follow).filter(|_| is_same).map(|_| self.all)
    }
}

fn decompress(stored: &[u8]) -> Option<Bytes> {
    let (size, block) = lz4_flex::block::uncompressed_size(stored).ok()?;
    let bytes = lz4_flex::block::decompress(block, size.min(block.len() * BEST_RATIO)).ok()?;
    (bytes.len() == size).then(|| bytes.into())
}

/// Reads a full backup, and verifies all of it.
pub fn load(place: &Place, (full, size): Stored, keys: Keys) -> Result<Content, Failure> {
    let file = place.join(&full.name());
    let (opened, name) = (file.open(size)?, file.to_string());
    let content = Checked::read(opened, &name, keys)?.of_store(&name)?;
    if content.cluster != full.cluster {
        Err(foreign(&file, content.cluster, full.cluster))
    } else if Piece::full(full.cluster, &content.meta) != full {
        Err(bad(format!("{file} is misnamed: it ends with {}", content.meta.position)))
    } else {
        Ok(content)
    }
}

/// The error for an archive that lacks what was asked for.
pub fn bad(text: String) -> Failure {
    Failure::new(exit::DATA, text)
}
