//! Stores the entries that were read, in rounds, and merges small pieces. Must never mark a piece
//! for deletion before another that covers it is durable. Two writers cannot corrupt an archive,
//! since they store the same entries; one of them gives way to avoid duplicate work.

use std::mem;

use bytes::Bytes;
use console::exit::Failure;

use super::continuity::UnstoredPiece;
use crate::formats::catalog::{Piece, PieceKind};
use crate::formats::head::Head;
use crate::formats::pieces;
use crate::formats::timeline::EntryId;
use crate::storage::place::{Place, Reserve};

/// Pieces are merged when there are this many small ones, or when together they reach
/// `MERGE_THRESHOLD_BYTES`.
const MAX_SMALL_PIECES: usize = 32;
/// A merged piece below this size is merged again. Sizes are in bytes, before compression.
const SMALL_PIECE_BYTES: usize = 4 << 20;
const MERGE_THRESHOLD_BYTES: usize = 16 << 20;

/// Collects the newest small pieces and their content, to merge them into one.
#[derive(Default)]
pub struct PieceMerger {
    small: Vec<Piece>,
    anchor: Option<EntryId>,
    excerpts: Vec<Bytes>,
}

impl PieceMerger {
    /// Returns the piece to store for `new`, which may be a merged one, and the pieces that it
    /// covers. If files cannot be deleted, entries are merged only once, since each merge would
    /// waste space.
    pub fn add(&mut self, new: UnstoredPiece, can_delete: bool) -> (UnstoredPiece, Vec<Piece>) {
        if let PieceKind::Gap(_) = new.piece.kind {
            *self = PieceMerger::default();
            return (new, Vec::new());
        }
        let anchor = *self.anchor.get_or_insert(new.anchor);
        self.excerpts.extend_from_slice(&new.excerpts);
        let size: usize = self.excerpts.iter().map(Bytes::len).sum();
        if self.small.len() < MAX_SMALL_PIECES && size < MERGE_THRESHOLD_BYTES {
            self.small.push(new.piece);
            return (new, Vec::new());
        }
        let PieceMerger { small, excerpts, .. } = mem::take(self);
        let piece = Piece { kind: small.first().unwrap_or(&new.piece).kind, ..new.piece };
        if size < SMALL_PIECE_BYTES && can_delete {
            *self = PieceMerger {
                small: vec![piece],
                anchor: Some(anchor),
                excerpts: excerpts.clone(),
            };
        }
        (UnstoredPiece { piece, anchor, excerpts }, small)
    }
}

/// The files that one round of writes stores. A round is retried until it succeeds.
pub struct WriteRound {
    pub pieces: Vec<UnstoredPiece>,
    /// The pieces that can be deleted afterwards.
    pub covered: Vec<Piece>,
    pub head: Head,
}

/// The result of a round that has not failed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum RoundOutcome {
    Stored,
    /// Nothing was written, because the directory no longer holds what the round would continue.
    /// Another archiver may have taken over, or a volume was mounted or unmounted there.
    Displaced,
}

impl WriteRound {
    /// Writes the pieces and then the head. `previous` is the head that was stored last.
    pub fn store(
        &self,
        place: &Place,
        previous: &Head,
        reserve: Reserve,
    ) -> Result<RoundOutcome, Failure> {
        if !self.continues(place, previous)? {
            return Ok(RoundOutcome::Displaced);
        }
        for UnstoredPiece { piece, anchor, excerpts } in &self.pieces {
            let bytes = match piece.kind {
                PieceKind::Gap(_) => b"No node had these entries any more.\n".into(),
                _ => pieces::encode(piece.cluster, *anchor, excerpts),
            };
            place.require_room(bytes.len() as u64, reserve)?;
            place.join(&piece.name()).write(&bytes)?;
        }
        self.head.write(place).map(|()| RoundOutcome::Stored)
    }

    fn continues(&self, place: &Place, previous: &Head) -> Result<bool, Failure> {
        // Ignore errors: an object store may not admit that a file is missing, and the head is then
        // written anew.
        let Ok(found) = Head::peek(place) else { return Ok(true) };
        match found {
            Some(found) if found == *previous || found == self.head => Ok(true),
            Some(found) if found.archiver != previous.archiver => Ok(false),
            // Only the head may be lost, or an earlier upload of it may have arrived late.
            _ => {
                let listing = place.list()?;
                let mut stored = listing.iter().filter_map(|(name, _)| Piece::parse(name));
                Ok(stored.any(|piece| piece.last.index.0 >= previous.index))
            }
        }
    }
}
