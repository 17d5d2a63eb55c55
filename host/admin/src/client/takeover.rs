//! Plans the takeover in which the voters and the standbys swap their roles.

use console::exit::{self, Failure};

use super::dialer::Dialer;
use super::members::{Plan, named};
use crate::protocol::report;
use crate::protocol::standby::{HAS_JOINING, HAS_NONE, HAS_WITNESS};
use crate::protocol::status::ClusterStatus;

impl Dialer {
    /// Plans to swap the voters and the standbys of the cluster whose leader's status this is. If
    /// the site of the member `to` votes already, there is nothing to do.
    pub fn plan_takeover(
        &self,
        status: &ClusterStatus,
        to: Option<&str>,
    ) -> Result<Option<Plan>, Failure> {
        let to = to.map(|to| named(status, to)).transpose()?;
        if status.changing {
            return Err(Failure::new(exit::UNAVAILABLE, "a membership change is in progress"));
        }
        if to.is_some_and(|to| to.voter) {
            return Ok(None);
        }
        let standbys = standbys_for_takeover(status)?;
        if let Some(to) = to.filter(|to| !standbys.contains(&to.name)) {
            let text = format!("node {} is neither a voter nor a standby", to.name);
            return Err(Failure::new(exit::FAILED, text));
        }
        if status.members.iter().any(|it| !it.voter && it.change.as_deref() == Some("joins")) {
            return Err(Failure::new(exit::FAILED, HAS_JOINING));
        }
        let plan = Plan::new(status, "SWAP", &[], |voters| *voters = standbys)?;
        Ok(Some(plan.doubting_new_voters(status)))
    }

    /// Returns the name of a standby, which stands for the site that does not vote now.
    pub fn first_standby(&self, status: &ClusterStatus) -> Result<String, Failure> {
        Ok(standbys_for_takeover(status)?.swap_remove(0))
    }
}

/// Returns the standbys in a leader's status, of which there is at least one.
fn standbys_for_takeover(status: &ClusterStatus) -> Result<Vec<String>, Failure> {
    let report = report::of(status);
    if report.as_ref().is_some_and(|it| !it.witnesses.is_empty()) {
        return Err(Failure::new(exit::FAILED, HAS_WITNESS));
    }
    if report.is_some_and(|it| it.is_changing) {
        return Err(Failure::new(exit::UNAVAILABLE, "a membership change is in progress"));
    }
    if status.standby_lag_ms.is_empty() {
        return Err(Failure::new(exit::FAILED, HAS_NONE));
    }
    Ok(status.standby_lag_ms.keys().cloned().collect())
}
