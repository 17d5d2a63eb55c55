//! The first word of the error for clients when the cluster cannot serve them at the moment.

use std::fmt;

/// The first word of the error while the cluster cannot serve clients. Both words mean that nothing
/// was applied and never will be, but client libraries treat them differently.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Unavailable {
    /// `CLUSTERDOWN`: an ordinary error, at which workers of Celery and RQ end.
    #[default]
    ClusterDown,
    /// `LOADING`: redis-py, and the libraries built on it, treat it as a lost connection and try
    /// again.
    Loading,
}

impl Unavailable {
    /// Both values with their names.
    pub const NAMES: &[(&str, Unavailable)] =
        &[("clusterdown", Unavailable::ClusterDown), ("loading", Unavailable::Loading)];

    /// The first word of the error.
    pub fn word(self) -> &'static str {
        match self {
            Unavailable::ClusterDown => "CLUSTERDOWN",
            Unavailable::Loading => "LOADING",
        }
    }
}

impl fmt::Display for Unavailable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.word().to_lowercase())
    }
}
