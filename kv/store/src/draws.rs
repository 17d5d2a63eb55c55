//! Random numbers that are the same on every node, and the commands that draw elements with them.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use super::arguments::Arguments;
use super::collection::Kind;
use super::command::{Handled, integer};
use super::elements::{self, Shape};
use super::pair::fold;
use super::reply::{self, SYNTAX_ERROR};
use super::view::View;

/// Maximum number of elements that are drawn with repetition.
const MOST_REPEATED: u64 = 1 << 22;

/// The draws since the last command began, so that those of a script or a pipeline differ.
#[derive(Debug, Default)]
pub struct Draws {
    /// Those of reads and those of writes: not every node runs a read.
    counts: [AtomicU64; 2],
    /// Whether a write runs, or a read that such a script has called.
    pub is_writing: bool,
}

impl View<'_> {
    pub fn draw(self) -> u64 {
        let Draws { counts, is_writing } = &self.store.draws;
        let count = counts[usize::from(*is_writing)].fetch_add(1, Relaxed);
        let seed = [self.now.time.0, self.store.revision, count, (*is_writing).into()];
        self.store.hasher.hash(&seed.into_iter().fold(0, fold).to_le_bytes())
    }

    fn draw_below(self, bound: usize) -> usize {
        (self.draw() % bound as u64) as usize
    }

    /// Draws `count` different places among `len`, by as many steps of a shuffle; all come in order.
    pub fn draw_places(self, count: usize, len: usize) -> Vec<usize> {
        if count >= len {
            return (0..len).collect();
        }
        let mut moved = BTreeMap::new();
        let step = |first| {
            let (drawn, displaced) =
                (first + self.draw_below(len - first), *moved.get(&first).unwrap_or(&first));
            moved.insert(drawn, displaced).unwrap_or(drawn)
        };
        (0..count).map(step).collect()
    }
}

/// `HRANDFIELD`, `SRANDMEMBER` and `ZRANDMEMBER`.
pub fn random_elements(
    view: View,
    arguments: &mut Arguments,
    reply: &mut Vec<u8>,
    kind: Kind,
) -> Handled {
    let key = arguments.shift();
    if arguments.len() == 0 {
        let all = view.collection(key, kind)?;
        reply::optional_bulk(
            reply,
            (!all.is_empty()).then(|| all.get(view.draw_below(all.len())).member),
        );
        return Ok(());
    }
    let (count, shape) = options(arguments, kind)?;
    let all = view.collection(key, kind)?;
    let places = match count.unsigned_abs() {
        different if count >= 0 || all.is_empty() => {
            view.draw_places(different as usize, all.len())
        }
        repeated @ ..=MOST_REPEATED => (0..repeated).map(|_| view.draw_below(all.len())).collect(),
        _ => return Err("ERR value is out of range, at most 4194304 elements are drawn at a time"),
    };
    view.spend(places.len());
    elements::put_all(view, reply, shape, places.len(), places.iter().map(|at| all.get(*at)))
}

fn options(arguments: &mut Arguments, kind: Kind) -> Handled<(i64, Shape)> {
    if kind == Kind::Set && arguments.len() > 1 {
        return Err(SYNTAX_ERROR);
    }
    let count = integer(arguments.shift())?;
    if count == i64::MIN {
        return Err(
            "ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807",
        );
    }
    let shape = match (arguments.len(), kind, &arguments.shift().to_ascii_uppercase()[..]) {
        (0, ..) => return Ok((count, Shape::Members)),
        (1, Kind::Hash, b"WITHVALUES") => Shape::WithValues,
        (1, Kind::SortedSet, b"WITHSCORES") => Shape::WithScores,
        _ => return Err(SYNTAX_ERROR),
    };
    if count.abs() > i64::MAX / 2 { Err("ERR value is out of range") } else { Ok((count, shape)) }
}
