//! Faults for a cluster of real processes, and a record of what its clients saw.

forward! {
    to testbed;
    type Builder, Cluster;
}

pub mod builder {
    pub use crate::chaos::Builder;
    pub use ::testbed::builder::Pace;

    forward! {
        to testbed::builder;
        type Settings, Setup;
    }
}

pub mod cluster {
    pub use crate::chaos::Cluster;
}

pub mod configuration {
    use std::path::Path;

    use crate::chaos::links::Links;

    forward! {
        to testbed::configuration;
        fn write_behind(
            file: &Path,
            number: usize,
            links: &Links,
            behind: &Path,
        ) -> anyhow::Result<()>;
    }
}

pub mod fake {
    forward! {
        to testbed::fake;
        type Fake;
    }
}

pub mod faults {
    pub use ::testbed::faults::Victims;

    forward! {
        to testbed::faults;
        type Faults, Pace;
        const KINDS: [&str; 15];
        fn between(groups: &[Vec<usize>]) -> Vec<(usize, usize)>;
    }
}

pub mod guard {
    use std::os::fd::OwnedFd;
    use std::path::PathBuf;
    use std::time::Duration;

    forward! {
        to testbed::guard;
        type Guard;
        fn die_with_parent(parent: u32) -> anyhow::Result<()>;
        fn ends_within(process: &OwnedFd, timeout: Duration) -> bool;
        fn guard(within: Option<PathBuf>) -> anyhow::Result<()>;
    }
}

pub mod history {
    pub use ::testbed::history::Outcome;

    forward! {
        to testbed::history;
        type Connection, Findings, History, Session<'a>;
    }
}

pub mod links {
    pub use ::testbed::links::Cut;

    forward! {
        to testbed::links;
        type Condition, Link, Links;
    }
}

pub mod node {
    forward! {
        to testbed::node;
        type Node;
    }
}

pub mod ports {
    forward! {
        to testbed::ports;
        type Ports;
    }
}

pub mod view {
    use std::time::Duration;

    forward! {
        to testbed::view;
        type Info, View;
        const PATIENCE: Duration;
    }
}

/// Clients that send commands.
pub mod load {
    use std::time::Duration;

    pub use ::testbed::load::Mix;

    forward! {
        to testbed::load;
        type AnyCommand, Keys, Load, Report;
    }

    pub type FullPlan = inner::Plan;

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
            let Plan { clients, pipeline, mix, keys, rate, most, patience: timeout, seed } = plan;
            let defaults = FullPlan::new(mix, &keys.prefix, keys.groups);
            FullPlan {
                clients,
                pipeline,
                mix,
                keys,
                rate,
                most,
                patience: timeout,
                seed,
                ..defaults
            }
        }
    }
}
