//! A model of replaced data directories over the production rules: fences, empty nodes, several
//! processes with one id, and late messages. Every order of its actions is explored, within the
//! bounds of a [`Scenario`].
//!
//! - *Requests* to an id are queued for every running process with that id, for any length of time.
//!   In an *exchange*, one process takes its queue from another, and the two answer each other until
//!   they are quiet or the sender's role changes. Meanwhile other processes with their ids get nothing.
//!   A leader's exchange begins with a heartbeat.
//! - *Faults* are counted: a queue is lost; a process restarts; or the replies to a queue are delayed.
//!   A delayed reply may arrive at any time, repeatedly, and at any process with its receiver's id.
//! - *A replacement* starts with an empty directory at any time. The old process runs on, unless the
//!   level has no fences. Nothing filters frames by incarnation.
//! - *Time* protects nobody: the election timeout is zero and every pre-vote is granted. So a voter
//!   may stand at any moment, and a leader may fence a directory that it has just heard.
//!
//! Checked: one leading process in each term, leaders hold all entries committed in earlier terms,
//! commits agree, and nobody rejects a leader's log as a contradiction.
//!
//! Not covered: snapshots, reads, lending, cut tails, writes that are not yet durable, appends that
//! are sent again after a loss, messages of a lower term than their receiver's, and liveness.

mod cluster;
mod process;
mod scenarios;

use stateright::{Checker, HasDiscoveries, Model, Property};

use self::cluster::{Action, Cluster};
pub use self::scenarios::{SCENARIOS, Scenario};

const SAFE: &str = "no rule is broken";
const READMITTED: &str = "a readmitted directory in the term of a second leader";

impl Scenario {
    /// Explores all states within the bounds. Returns their number.
    ///
    /// # Errors
    /// The path to a broken rule; or that the bounds are too tight for both a readmission and an
    /// election.
    pub fn explore(&'static self, threads: usize) -> Result<usize, String> {
        let builder = Explorer(self).checker().threads(threads);
        let checker = builder.finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
        if let Some(path) = checker.discovery(SAFE) {
            let broken = path.last_state().broken.unwrap_or_default();
            let ids: Vec<u64> = self.ids().collect();
            return Err(format!(
                "{broken} after {:?}; processes from 0 on have the ids {ids:?}",
                path.into_actions()
            ));
        }
        checker.discovery(READMITTED).ok_or(format!("never met: {READMITTED}"))?;
        Ok(checker.unique_state_count())
    }
}

struct Explorer(&'static Scenario);

impl Model for Explorer {
    type State = Cluster;
    type Action = Action;

    fn init_states(&self) -> Vec<Cluster> {
        vec![Cluster::new(self.0)]
    }

    fn actions(&self, cluster: &Cluster, actions: &mut Vec<Action>) {
        cluster.possible(self.0, actions);
    }

    fn next_state(&self, cluster: &Cluster, action: Action) -> Option<Cluster> {
        let mut next = cluster.clone();
        next.perform(self.0, action);
        (next.broken.is_some() || next.is_within(self.0)).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Explorer>> {
        vec![
            Property::always(SAFE, |_, cluster: &Cluster| cluster.broken.is_none()),
            Property::sometimes(READMITTED, |model: &Explorer, cluster: &Cluster| {
                cluster.has_readmitted(model.0)
            }),
        ]
    }
}
