//! `raft transfer`: lets another node lead. Must never report it before that node leads.

use client::cluster::Cluster;
use console::exit::{self, Failure};
use console::print;

use super::{leading, member};
use crate::options;

/// Runs the subcommand.
pub fn transfer(mut options: options::Transfer) -> anyhow::Result<()> {
    let status = leading::status(&mut Cluster::new(options.at.as_deref())?)?;
    if let Some(node) = &mut options.node
        && let Ok(member) = member::named(&status, node)
    {
        node.clone_from(&member.name);
    }
    let before = status.leader.clone().unwrap_or_default();
    if options.node.as_ref() == Some(&before) {
        return Ok(print::line(format!("node {before} leads already"))?);
    }
    let mut words = vec!["RAFT.TRANSFER".to_owned()];
    words.extend(options.node.clone());
    let leader = leading::call(&status, &words)?;
    if let Some(wanted) = options.node.filter(|wanted| *wanted != leader) {
        let text = format!("node {wanted} did not take over; node {leader} leads now");
        return Err(Failure::new(exit::UNAVAILABLE, text).into());
    }
    Ok(print::line(format!("node {leader} leads, in place of node {before}"))?)
}
