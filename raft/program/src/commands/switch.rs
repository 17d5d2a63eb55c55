//! `raft switch`: lets the cluster take over from the server that it follows, or gives the data back.

use crate::options::Switch;

pub fn switch(options: Switch) -> anyhow::Result<()> {
    migration::switch::switch(&options.old.server()?, options.at.as_deref(), &options.how)
}
