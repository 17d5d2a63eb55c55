//! The content of an archive's files. A log piece begins with an *anchor*: a no-op with the
//! position and time of the preceding entry. Readers do not apply the anchor, but it shows which
//! history the piece continues. Pieces written by 0.3.0 have none.

use bytes::Bytes;
use console::exit::{self, Failure};
use messages::{ClusterId, Entry, LogIndex, LogPosition, Payload};
use servers::storage::format::excerpt::Excerpt;

use super::catalog::{ListedPiece, Piece, wrong_cluster_error};
use super::content::{CheckedBackup, Content, KeyLocation};
use super::timeline::EntryId;
use crate::storage::place::Place;

/// The highest compression ratio that LZ4 can reach. A file that claims more is damaged.
const MAX_COMPRESSION_RATIO: usize = 255;

/// Encodes a log piece as the content of its file.
pub fn encode(
    cluster: ClusterId,
    EntryId { position, time }: EntryId,
    excerpts: &[Bytes],
) -> Vec<u8> {
    let after = LogPosition { index: LogIndex(position.index.0.saturating_sub(1)), ..position };
    let anchor = Entry { position, time, payload: Payload::NoOp };
    let mut bytes = Excerpt::encode(cluster, after, &[anchor]);
    excerpts.iter().for_each(|excerpt| bytes.extend_from_slice(excerpt));
    lz4_flex::block::compress_prepend_size(&bytes)
}

/// The consecutive entries of a piece of the log, with its anchor.
pub struct Entries {
    /// The position before the first entry.
    after: LogPosition,
    all: Vec<Entry>,
}

impl Entries {
    /// Reads a piece, and verifies all of it.
    pub fn read(place: &Place, (piece, size): ListedPiece) -> Result<Entries, Failure> {
        let file = place.join(&piece.name());
        let damaged = || data_error(format!("{file} is damaged or truncated"));
        let mut rest = decompress(&file.read(size)?).ok_or_else(damaged)?;
        let (mut after, mut all) = (None, Vec::new());
        while !rest.is_empty() {
            let excerpt = Excerpt::take(&mut rest).ok_or_else(damaged)?;
            if excerpt.cluster != piece.cluster {
                return Err(wrong_cluster_error(&file, excerpt.cluster, piece.cluster));
            }
            let newer = || data_error(format!("{file} needs a newer version of this program"));
            after.get_or_insert(excerpt.after);
            all.extend(excerpt.entries().ok_or_else(newer)?);
        }
        let (after, last) = after.zip(all.last().map(|it| it.position)).ok_or_else(damaged)?;
        if last != piece.last || after.index > piece.after() {
            return Err(data_error(format!("{file} is misnamed: it ends with {last}")));
        }
        Ok(Entries { after, all })
    }

    pub fn last(&self) -> EntryId {
        EntryId::of(self.all.last().expect("a piece has an entry"))
    }

    /// Returns the entries after a mark, unless they are of another history or out of order.
    pub fn following(mut self, mark: EntryId) -> Option<Vec<Entry>> {
        let known = self.all.partition_point(|entry| entry.position.index <= mark.position.index);
        let is_same = match self.all.drain(..known).next_back() {
            Some(entry) => EntryId::of(&entry) == mark,
            None => self.after == mark.position,
        };
        let follow = |before: EntryId, entry: &Entry| {
            let follows = entry.position.index == before.position.index.next()
                && entry.position.term >= before.position.term
                && entry.time >= before.time;
            follows.then(|| EntryId::of(entry))
        };
        self.all.iter().try_fold(mark, follow).filter(|_| is_same).map(|_| self.all)
    }
}

fn decompress(stored: &[u8]) -> Option<Bytes> {
    let (size, block) = lz4_flex::block::uncompressed_size(stored).ok()?;
    let bytes =
        lz4_flex::block::decompress(block, size.min(block.len() * MAX_COMPRESSION_RATIO)).ok()?;
    (bytes.len() == size).then(|| bytes.into())
}

/// Reads a full backup, and verifies all of it.
pub fn load(
    place: &Place,
    (full, size): ListedPiece,
    keys: KeyLocation,
) -> Result<Content, Failure> {
    let file = place.join(&full.name());
    let (opened, name) = (file.open(size)?, file.to_string());
    let content = CheckedBackup::read(opened, &name, keys)?.into_store_content(&name)?;
    if content.cluster != full.cluster {
        Err(wrong_cluster_error(&file, content.cluster, full.cluster))
    } else if Piece::full(full.cluster, &content.meta) != full {
        Err(data_error(format!("{file} is misnamed: it ends with {}", content.meta.position)))
    } else {
        Ok(content)
    }
}

/// Returns an error with the exit code for missing or damaged data.
pub fn data_error(text: String) -> Failure {
    Failure::new(exit::DATA, text)
}
