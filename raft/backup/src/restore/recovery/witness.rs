//! The directory of a witness among those that are left. It has no state, so it only continues the log
//! of a data node.

use std::cmp::Reverse;
use std::path::Path;

use console::exit::{self, Failure};
use messages::{Entry, LogIndex, LogPosition};
use servers::lifecycle::offline_replay::Survivor;
use servers::storage::{self, DirectoryDisk, OpenError, Reach};
use store::Store;

use super::{Left, Say};

/// Size of the entries that are applied at once, in bytes.
const PIECE: usize = 8 << 20;

/// The positions of a log: the first, and the last one of each term.
#[derive(Default)]
pub(super) struct Terms(Vec<LogPosition>);

/// The data node whose log a witness continues.
#[derive(Clone, Copy)]
pub(super) struct Base<'a> {
    pub directory: &'a Path,
    /// The last entry that both have.
    pub common: LogIndex,
}

impl Terms {
    pub fn add(&mut self, position: LogPosition) {
        let is_inside = self.0.len() > 1;
        self.0.pop_if(|last| is_inside && last.term == position.term);
        self.0.push(position);
    }

    fn holds(&self, position: LogPosition) -> bool {
        let end = self.0.iter().find(|end| end.index >= position.index);
        end.is_some_and(|end| end.term == position.term) && self.0[0].index <= position.index
    }

    /// Returns the last position that both logs have. All before it are equal too.
    fn last_in_common(&self, other: &Terms) -> Option<LogPosition> {
        let ends = self.0.iter().chain(&other.0).copied();
        ends.filter(|end| self.holds(*end) && other.holds(*end)).max()
    }
}

/// Gives each witness its data node, and leaves out those that add nothing or fit none. The most
/// recent log comes first.
pub fn attach_witnesses<'a>(left: Vec<Left<'a>>, say: Say) -> Result<Vec<Left<'a>>, Failure> {
    let (witnesses, mut left): (Vec<_>, Vec<_>) =
        left.into_iter().partition(|node| !node.kind.holds_data());
    let Some(newest) = left.iter().filter(|node| !node.is_wrong).map(|node| node.last).max() else {
        let text = "a witness holds no data: also pass the directory of a data node to `raft \
             recover`, or restore a backup; nothing was changed";
        return if left.is_empty() { Err(Failure::new(exit::DATA, text)) } else { Ok(left) };
    };
    for witness in witnesses.iter().filter(|witness| witness.last <= newest) {
        if let Some(damage) = &witness.damage {
            say(format!(
                "warning: the log of the witness in {} is damaged, and may have held acknowledged \
                 writes after {newest}: {damage}",
                witness.directory.display()
            ))?;
        }
    }
    for mut witness in witnesses.into_iter().filter(|witness| witness.last > newest) {
        let usable = left.iter().filter(|node| !node.is_wrong && node.kind.holds_data());
        let fitting =
            usable.filter_map(|node| Some((node, node.terms.last_in_common(&witness.terms)?)));
        let Some((node, common)) =
            fitting.min_by_key(|(node, common)| (node.is_suspect, Reverse(*common)))
        else {
            say(format!(
                "warning: the witness in {} has discarded entries that none of the given data \
                 nodes has. Acknowledged writes after {newest}, up to {}, are lost",
                witness.directory.display(),
                witness.last
            ))?;
            continue;
        };
        witness.base = Some(Base { directory: node.directory, common: common.index });
        (witness.is_suspect, witness.is_disputed) = (node.is_suspect, node.is_disputed);
        // The witness's log may reach further back than the state that it continues.
        let earliest = node.reach.map_or(LogPosition::ZERO, |[(first, _), _]| first);
        witness.until.take_if(|until| *until < earliest);
        witness.imports.retain(|before| *before >= common);
        witness.imports.splice(..0, node.imports.iter().copied().filter(|before| *before < common));
        say(format!(
            "the log of the witness in {} extends the log of {} after {common}",
            witness.directory.display(),
            node.directory.display()
        ))?;
        left.insert(0, witness);
    }
    Ok(left)
}

/// Applies the witness's entries that follow the state, up to `until`.
pub(super) fn advance(
    state: Survivor<Store>,
    witness: &Path,
    until: LogIndex,
) -> Result<Survivor<Store>, OpenError> {
    let disk = DirectoryDisk::open_read_only(witness)?;
    let mut found = storage::inspect_from(&disk, Reach::Oldest)?;
    found.drop_detached_entries();
    let wanted = state.meta.position.index.next()..=until;
    let (mut state, mut piece, mut bytes) = (Some(state), Vec::<Entry>::new(), 0);
    found.visit::<OpenError>(&disk, |entry, _| {
        if wanted.contains(&entry.position.index) {
            piece.push(entry.clone());
            bytes += entry.size();
        }
        if let Some(before) = state.take_if(|_| bytes >= PIECE) {
            (state, bytes) = (Some(before.advance(std::mem::take(&mut piece))?), 0);
        }
        Ok(())
    })?;
    state.expect("each piece leaves a state").advance(piece)
}
