//! Tries a new program on the data of an old one, without a cluster.

use std::path::Path;

use crate::application::nesting::on_large_stack;
use crate::{Application, Builder, Error};

/// The result of a successful [`check_deploy`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CheckedDeploy {
    /// The version in force in the data.
    pub stored_version: u32,
    /// The version of the new program. If it is higher, its upgrade hook has run.
    pub version: u32,
    /// The number of log entries whose replies were compared with the recorded ones. With none, only
    /// the types and the hook were tested.
    pub compared_entries: u64,
}

/// Runs the program of `builder` on a backup, or on the data directory of a stopped node or a copy of
/// one, which stays unchanged. The builder needs no address or directory.
///
/// It loads the state, applies the entries after it and compares their results with the recorded ones,
/// runs the upgrade hook, and checks that the result can be stored. A node that was killed has the
/// most entries to compare, and a backup or a cleanly stopped node has none.
///
/// # Errors
/// Names the field, or the entry and the command, at which the program would be refused or would differ.
pub fn check_deploy<A: Application>(
    builder: Builder<A>,
    data: impl AsRef<Path>,
) -> Result<CheckedDeploy, Error> {
    let (application, program, factory) = builder.into_program();
    let data = data.as_ref();
    let checked =
        on_large_stack(move || runtime::check_deploy(&application, program, factory, data));
    let (stored_version, compared_entries) = checked.map_err(Error::new)?;
    Ok(CheckedDeploy { stored_version, version: program.version, compared_entries })
}
