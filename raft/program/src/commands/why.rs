//! `raft why-leader` and `raft why-no-leader`: print how the last election ended.

use console::exit::{self, Failure};
use console::print;

use crate::diagnosis::elections::sentences::{why_leader, why_no_leader};
use crate::diagnosis::elections::{Answers, ask};
use crate::options;

/// Runs `raft why-leader`.
pub fn leader(options: options::Why) -> anyhow::Result<()> {
    let Answers { status, accounts, .. } = ask(options.at.as_deref())?;
    let Some(lines) = why_leader(&accounts, &status) else {
        return Err(Failure::new(exit::UNAVAILABLE, "no leader; see `raft why-no-leader`").into());
    };
    lines.iter().try_for_each(print::line)?;
    Ok(())
}

/// Runs `raft why-no-leader`.
pub fn no_leader(options: options::Why) -> anyhow::Result<()> {
    let Answers { status, accounts, traits } = ask(options.at.as_deref())?;
    if let Some(leader) = &status.leader {
        return Ok(print::line(format!("node {leader} leads, in term {}", status.term))?);
    }
    why_no_leader(&accounts, &status, &traits).iter().try_for_each(print::line)?;
    Ok(())
}
