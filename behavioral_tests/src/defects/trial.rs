//! Decides which runs a defect needs. A failure only counts as a find if the same seed or test
//! passes without the defect, since a detector that always fails would seem to find everything.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};

use super::detector::Run;
use super::verdict::DefectVerdict;
use super::{Defect, Detector};

/// Tries defects, on any number of threads.
pub struct Trials<F> {
    /// Performs a run for the named defect, which is switched on or off.
    perform: F,
    /// The verdicts without a defect. Many defects are found by the same seed or test.
    controls: Mutex<BTreeMap<Run, Arc<OnceLock<DefectVerdict>>>>,
}

/// The position of a defect's switch during a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Position {
    /// The program has the defect.
    On,
    /// The program has no defect.
    Off,
}

impl<F: Fn(&Run, &str, Position) -> DefectVerdict> Trials<F> {
    /// `perform` performs a run for the named defect.
    pub fn new(perform: F) -> Trials<F> {
        Trials { perform, controls: Mutex::default() }
    }

    /// Runs the detector of a defect. The simulator tries the `recorded` seed before its budget.
    pub fn verdict(&self, defect: &Defect, recorded: Option<u64>) -> DefectVerdict {
        let with_defect = |run: &Run| (self.perform)(run, &defect.name, Position::On);
        let (verdict, control) = match defect.detector {
            Detector::Simulate { seeds, subject } => {
                let recorded = recorded.filter(|seed| (1..=seeds).contains(seed));
                let verdict = recorded
                    .map(|seed| with_defect(&Run::Seed(subject, seed)))
                    .filter(|verdict| *verdict != DefectVerdict::Missed)
                    .unwrap_or_else(|| with_defect(&Run::Seeds(subject, seeds)));
                let DefectVerdict::Found { seed: Some(seed), .. } = verdict else { return verdict };
                (verdict, Run::Seed(subject, seed))
            }
            Detector::Test(ref test) => {
                let run = Run::Test(test.clone());
                (with_defect(&run), run)
            }
        };
        match verdict {
            DefectVerdict::Found { .. } => self.controlled(verdict, control, &defect.name),
            DefectVerdict::Missed | DefectVerdict::Broken(_) => verdict,
        }
    }

    /// Returns `found` if the run passes without a defect.
    fn controlled(&self, found: DefectVerdict, run: Run, name: &str) -> DefectVerdict {
        let mut controls = self.controls.lock().expect("no panic under it");
        let control = Arc::clone(controls.entry(run.clone()).or_default());
        drop(controls);
        match control.get_or_init(|| (self.perform)(&run, name, Position::Off)) {
            DefectVerdict::Missed => found,
            DefectVerdict::Found { by: why, .. } | DefectVerdict::Broken(why) => {
                DefectVerdict::Broken(format!("{run} also fails without a defect: {why}"))
            }
        }
    }
}
