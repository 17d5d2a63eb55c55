//! What the simulator runs.

use library::simulation::{Failed, Failure, Named, Plan, Profile, Report, Seeds, run_traced};
use simulation::journal_machine::Journals;

use crate::keys::Keys;

/// A state machine and a profile.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subject {
    /// A small machine on disk runs instead of the key-value store.
    pub on_disk: bool,
    /// `None` for ordinary seeds.
    pub profile: Option<Profile>,
}

impl Subject {
    /// Returns the options of `simulate` that select it.
    pub fn options(self) -> Vec<&'static str> {
        let profile = self.profile.into_iter().flat_map(|profile| ["--profile", profile.name()]);
        self.on_disk.then_some("--on-disk").into_iter().chain(profile).collect()
    }

    /// See [`Seeds::run`].
    pub fn run(self, seeds: &Seeds) -> Result<Report, Failed> {
        match self.on_disk {
            true => seeds.run(|| Journals(self.profile)),
            false => seeds.run(|| Keys::new(self.profile)),
        }
    }

    /// Runs a plan with a trace. Returns whether it passes.
    pub fn trace(self, plan: &Plan) -> bool {
        match self.on_disk {
            true => run_traced(Journals(self.profile), plan).is_ok(),
            false => run_traced(Keys::new(self.profile), plan).is_ok(),
        }
    }

    /// See [`Failure::without_final_state`]. A seed draws the same settings for both machines.
    pub fn untold(self, violation: String, plan: &Plan) -> Failure {
        Failure::without_final_state(violation, Keys::new(self.profile), plan)
    }
}
