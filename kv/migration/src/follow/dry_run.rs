//! The dry run of a full copy, for the plan. Must never touch our cluster.

use std::io::BufReader;

use console::exit::Failure;
use messages::Level;

use super::master::Master;
use super::reporter::Reporter;
use super::spool::SpoolDirectory;
use super::{COPY_BUFFER_BYTES, FollowRequest};
use crate::dry_run_store::DryRunStore;
use crate::files::{self, Summary};

/// Fails unless files can be created in the request's spool directory.
pub fn check_spool_directory(request: FollowRequest) -> Result<(), Failure> {
    SpoolDirectory::new(request.spool, request.spool_limit).map(drop)
}

/// Receives a full copy, and checks it for a cluster at this level.
pub fn check_full_copy(request: FollowRequest, level: Level) -> anyhow::Result<Summary> {
    let FollowRequest { server, spool, spool_limit, drops, .. } = request;
    let file = Master::request_sync(server, None)?
        .0
        .copy(&SpoolDirectory::new(spool, spool_limit)?, &Reporter::default())?;
    let (mut input, mut dry_run_store) =
        (BufReader::with_capacity(COPY_BUFFER_BYTES, file), DryRunStore::at_level(level));
    files::rdb(&mut input, "its copy", drops, &mut |_, words| {
        dry_run_store.apply_script_request(words)
    })
}
