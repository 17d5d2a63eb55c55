//! `raft switch`: completes a migration from Redis or Valkey, or rolls it back.

use super::database;
use crate::options::Switch;

pub fn switch(options: Switch) -> anyhow::Result<()> {
    database::refuse_in_url(options.at.as_deref(), false, "all databases are migrated together")?;
    migration::switch::switch(&options.old.server()?, options.at.as_deref(), &options.how)
}
