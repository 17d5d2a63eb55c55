//! Selects the defects that a run seeds. A sample follows from its turn alone, never from chance,
//! so that every defect has its turn.

use anyhow::{Result, ensure};

use super::Defect;

/// Which defects a run seeds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Selection {
    /// All defects.
    #[default]
    All,
    /// The defects with these names.
    Only(Vec<String>),
    /// A few defects by rotation.
    Sample {
        /// Maximum number of defects.
        count: usize,
        /// Number of the turn. Successive turns select different defects, until each was selected.
        turn: u64,
    },
}

impl Selection {
    /// Returns the selected defects in the order given.
    ///
    /// # Errors
    /// If no defect has one of the names.
    pub fn of(&self, defects: Vec<Defect>) -> Result<Vec<Defect>> {
        let chosen: Vec<bool> = match self {
            Selection::All => vec![true; defects.len()],
            Selection::Only(names) => {
                for name in names {
                    let known = defects.iter().any(|defect| defect.name == *name);
                    ensure!(known, "no defect is called {name}; --list shows all");
                }
                defects.iter().map(|defect| names.contains(&defect.name)).collect()
            }
            Selection::Sample { count, turn } => {
                let places = rotation(defects.len(), *count, *turn);
                (0..defects.len()).map(|place| places.contains(&place)).collect()
            }
        };
        Ok(defects
            .into_iter()
            .zip(chosen)
            .filter(|(_, is)| *is)
            .map(|(defect, _)| defect)
            .collect())
    }
}

/// Returns the indices, at most `count` out of `total`, that this turn selects. Any `total / count`
/// successive turns, rounded up, select every index once.
pub fn rotation(total: usize, count: usize, turn: u64) -> Vec<usize> {
    let count = count.min(total);
    if count == 0 {
        return Vec::new();
    }
    let turns = total.div_ceil(count);
    let turn = (turn % turns as u64) as usize;
    // Defects with similar names are alike, so each turn selects some from all over the list.
    (turn..total).step_by(turns).collect()
}
