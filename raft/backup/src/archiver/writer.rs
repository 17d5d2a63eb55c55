//! Stores what was read, in rounds, and merges small pieces. Must never name a piece for deletion
//! before another that covers it is durable. Two writers cannot corrupt an archive, since they store
//! the same entries; one of them gives up to save the work.

use std::mem;

use bytes::Bytes;
use console::exit::{self, Failure};
use console::text;

use super::continuity::Unstored;
use crate::formats::catalog::{Kind, Piece};
use crate::formats::head::Head;
use crate::formats::pieces;
use crate::formats::timeline::Mark;
use crate::storage::place::{Place, Reserve};

/// Pieces are merged when there are this many small ones, or when they reach `LARGE` together.
const MOST_SMALL: usize = 32;
/// Sizes before compression, in bytes. A merged piece below `SMALL` is merged again.
const SMALL: usize = 4 << 20;
const LARGE: usize = 16 << 20;

/// The newest pieces, which are to be merged, and their content.
#[derive(Default)]
pub struct Merger {
    small: Vec<Piece>,
    anchor: Option<Mark>,
    excerpts: Vec<Bytes>,
}

impl Merger {
    /// Returns what to store in the place of a new piece, and the pieces that this covers. Where
    /// those cannot be deleted, it would waste space to merge the same entries again.
    pub fn add(&mut self, new: Unstored, can_delete: bool) -> (Unstored, Vec<Piece>) {
        if let Kind::Gap(_) = new.piece.kind {
            *self = Merger::default();
            return (new, Vec::new());
        }
        let anchor = *self.anchor.get_or_insert(new.anchor);
        self.excerpts.extend_from_slice(&new.excerpts);
        let size: usize = self.excerpts.iter().map(Bytes::len).sum();
        if self.small.len() < MOST_SMALL && size < LARGE {
            self.small.push(new.piece);
            return (new, Vec::new());
        }
        let Merger { small, excerpts, .. } = mem::take(self);
        let piece = Piece { kind: small.first().unwrap_or(&new.piece).kind, ..new.piece };
        if size < SMALL && can_delete {
            *self = Merger { small: vec![piece], anchor: Some(anchor), excerpts: excerpts.clone() };
        }
        (Unstored { piece, anchor, excerpts }, small)
    }
}

/// The files of one round. It is repeated until it succeeds.
pub struct Round {
    pub pieces: Vec<Unstored>,
    /// The pieces that can be deleted afterwards.
    pub covered: Vec<Piece>,
    pub head: Head,
}

impl Round {
    /// Fails with [`exit::CANNOT_CREATE`] if an archiver other than `own` has taken over.
    pub fn store(&self, place: &Place, own: &str, reserve: Reserve) -> Result<(), Failure> {
        // A store may refuse to say that a file is missing, and the head is then written anew.
        let found = Head::peek(place).ok().flatten();
        if let Some(found) =
            found.filter(|found| ![own, &self.head.archiver].contains(&&*found.archiver))
        {
            return Err(busy(place, &found));
        }
        for Unstored { piece, anchor, excerpts } in &self.pieces {
            let bytes = match piece.kind {
                Kind::Gap(_) => b"No node had these entries any more.\n".into(),
                _ => pieces::encode(piece.cluster, *anchor, excerpts),
            };
            place.require_room(bytes.len() as u64, reserve)?;
            place.join(&piece.name()).write(&bytes)?;
        }
        self.head.write(place)
    }
}

pub fn busy(place: &Place, head: &Head) -> Failure {
    let other = text::plain(&head.archiver);
    let text =
        format!("another archiver writes to {place}: {other}; stop it, or use another place");
    Failure::new(exit::CANNOT_CREATE, text)
}
