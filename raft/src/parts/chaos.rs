//! Faults for a cluster of real processes, and a record of what its clients saw.

pub use testbed::*;

/// Clients that send commands.
pub mod load {
    use std::time::Duration;

    pub use testbed::load::Plan as FullPlan;
    pub use testbed::load::*;

    /// What the clients of a load do. [`FullPlan`] has more options.
    #[derive(Clone, Debug)]
    pub struct Plan {
        /// Number of clients.
        pub clients: usize,
        /// Maximum number of commands in one pipeline.
        pub pipeline: usize,
        /// The commands to draw from.
        pub mix: Mix,
        /// The keys that commands use.
        pub keys: Keys,
        /// Maximum number of operations per second, of all clients together.
        pub rate: Option<u64>,
        /// Maximum number of operations in the history. When it is half full, clients slow down
        /// more and more.
        pub most: usize,
        /// Maximum time to wait for a reply. Must be longer than the nodes' client time-out.
        #[doc(alias = "timeout")]
        pub patience: Duration,
        /// Seed of the random commands. Their effects differ from run to run.
        pub seed: u64,
    }

    impl From<Plan> for FullPlan {
        fn from(plan: Plan) -> FullPlan {
            let Plan { clients, pipeline, mix, keys, rate, most, patience, seed } = plan;
            let defaults = FullPlan::new(mix, &keys.prefix, keys.groups);
            FullPlan { clients, pipeline, mix, keys, rate, most, patience, seed, ..defaults }
        }
    }
}
