//! Uses a surviving witness's directory in a recovery. A witness has no state, so it can only
//! extend the log of a data node.

use std::cmp::Reverse;
use std::path::Path;

use console::exit::{self, Failure};
use messages::{Entry, LogIndex, LogPosition};
use servers::lifecycle::offline_replay::ReplayedNode;
use servers::storage::{self, DirectoryDisk, OpenError, ReadExtent};
use store::Store;

use super::{ReportFn, SurvivingNode};

/// Total size of the entries that are applied in one batch, in bytes.
const BATCH_BYTES: usize = 8 << 20;

/// A summary of a log: its first position, and the last position of each term.
#[derive(Default)]
pub(super) struct TermBoundaries(Vec<LogPosition>);

/// The data node whose log a witness continues.
#[derive(Clone, Copy)]
pub(super) struct BaseNode<'a> {
    pub directory: &'a Path,
    /// The last entry that the data node and the witness have in common.
    pub common: LogIndex,
}

impl TermBoundaries {
    pub fn add(&mut self, position: LogPosition) {
        let is_inside = self.0.len() > 1;
        self.0.pop_if(|last| is_inside && last.term == position.term);
        self.0.push(position);
    }

    fn holds(&self, position: LogPosition) -> bool {
        let end = self.0.iter().find(|end| end.index >= position.index);
        end.is_some_and(|end| end.term == position.term) && self.0[0].index <= position.index
    }

    /// Returns the last position that both logs contain. All earlier entries are equal too.
    fn last_in_common(&self, other: &TermBoundaries) -> Option<LogPosition> {
        let ends = self.0.iter().chain(&other.0).copied();
        ends.filter(|end| self.holds(*end) && other.holds(*end)).max()
    }
}

/// Pairs each witness with the data node whose log it extends, and drops the witnesses that add
/// nothing or match no data node. The most recent log comes first.
pub fn attach_witnesses<'a>(
    survivors: Vec<SurvivingNode<'a>>,
    say: ReportFn,
) -> Result<Vec<SurvivingNode<'a>>, Failure> {
    let (witnesses, mut survivors): (Vec<_>, Vec<_>) =
        survivors.into_iter().partition(|node| !node.kind.holds_data());
    let Some(newest) = survivors.iter().filter(|node| !node.is_wrong).map(|node| node.last).max()
    else {
        let text = "a witness holds no data: also pass the directory of a data node to `raft \
             recover`, or restore a backup; nothing was changed";
        return if survivors.is_empty() {
            Err(Failure::new(exit::DATA, text))
        } else {
            Ok(survivors)
        };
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
        let usable = survivors.iter().filter(|node| !node.is_wrong && node.kind.holds_data());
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
        witness.base = Some(BaseNode { directory: node.directory, common: common.index });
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
        survivors.insert(0, witness);
    }
    Ok(survivors)
}

/// Applies the witness's entries that follow the state, up to `until`.
pub(super) fn advance(
    state: ReplayedNode<Store>,
    witness: &Path,
    until: LogIndex,
) -> Result<ReplayedNode<Store>, OpenError> {
    let disk = DirectoryDisk::open_read_only(witness)?;
    let mut found = storage::inspect_from(&disk, ReadExtent::Oldest)?;
    found.drop_detached_entries();
    let wanted = state.meta.position.index.next()..=until;
    let (mut state, mut piece, mut bytes) = (Some(state), Vec::<Entry>::new(), 0);
    found.visit::<OpenError>(&disk, |entry, _| {
        if wanted.contains(&entry.position.index) {
            piece.push(entry.clone());
            bytes += entry.size();
        }
        if let Some(before) = state.take_if(|_| bytes >= BATCH_BYTES) {
            (state, bytes) = (Some(before.advance(std::mem::take(&mut piece))?), 0);
        }
        Ok(())
    })?;
    state.expect("each piece leaves a state").advance(piece)
}
