//! A model of clusters with a witness over the production rules: release, budget, abandonment,
//! lending, snapshots, membership changes, lost disks and fences. Every order of its actions is
//! explored, within the bounds of a [`Scenario`].
//!
//! - *Requests* are queued on their link for any length of time. In an *exchange*, a node takes its
//!   queue from another, and the two answer each other until they are quiet, the sender's role
//!   changes, or it has borrowed one entry. A leader's exchange begins and ends with a heartbeat.
//! - *Disks* write at once, except those of leaders in scenarios where they lag.
//! - *The witness* drops what is released at once. Each command that it keeps counts as one byte.
//! - *Time* protects no leader, so a data node may stand at any moment. A leader hears all that have
//!   answered since it last *waited*, which lets its timeouts for silence and abandonment expire.
//!
//! Checked in every state: commits agree, leaders hold all entries committed in earlier terms, and
//! the witness only follows. Then the nodes restart from their disks, and run without faults:
//!
//! - *failover*: each smallest quorum of nodes that are neither recovering nor abandoned elects a
//!   leader, which commits, and ends or reverts a membership change;
//! - *repair*: if there is such a quorum, all members come to count and to hold the whole log, and
//!   no write waits.
//!
//! Not covered: reads, lost and repeated messages, evicted entries, cut tails, and two processes
//! with one id.

mod cluster;
mod node;
mod recovery;
mod scenarios;

use stateright::{Checker, HasDiscoveries, Model, Property};

use self::cluster::{Action, Cluster};
use self::recovery::Recovered;
pub use self::scenarios::{SCENARIOS, Scenario};

const SAFE: &str = "no rule is broken";
const GOAL: &str = "the situation that the scenario is about";

impl Scenario {
    /// Explores all states within the bounds. Returns their number.
    ///
    /// # Errors
    /// The path to a broken rule; or that the bounds are too tight for the scenario's goal.
    pub fn explore(&'static self, threads: usize) -> Result<usize, String> {
        let builder = Explorer(self, Recovered::default()).checker().threads(threads);
        let checker = builder.finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
        if let Some(path) = checker.discovery(SAFE) {
            let broken = path.last_state().broken.clone().unwrap_or_default();
            return Err(format!("{broken}, after {:?}", path.into_actions()));
        }
        checker.discovery(GOAL).ok_or(format!("never met: {GOAL}"))?;
        Ok(checker.unique_state_count())
    }
}

struct Explorer(&'static Scenario, Recovered);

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
        next.left.spend(action);
        next.perform(self.0, action);
        next.seal();
        if next.broken.is_none() {
            next.broken = self.1.check(self.0, &next).err();
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Explorer>> {
        vec![
            Property::always(SAFE, |_, cluster: &Cluster| cluster.broken.is_none()),
            Property::sometimes(GOAL, |model: &Explorer, cluster| (model.0.goal)(cluster)),
        ]
    }
}
