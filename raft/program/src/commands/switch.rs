//! `raft switch`: lets the cluster take over from the server that it follows, or gives the data back.

use super::database;
use crate::options::Switch;

pub fn switch(options: Switch) -> anyhow::Result<()> {
    database::refuse(options.at.as_deref(), false, "all databases are migrated together")?;
    migration::switch::switch(&options.old.server()?, options.at.as_deref(), &options.how)
}
