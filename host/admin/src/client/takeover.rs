//! Plans the takeover in which the voters and the standbys swap their roles.

use console::exit::{self, Failure};

use super::dialer::{Dialer, TIMEOUT};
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
        let standbys = self.standbys_for_takeover(status)?;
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
        Ok(self.standbys_for_takeover(status)?.swap_remove(0))
    }

    /// Asks the leader for its standbys, of which there is at least one.
    fn standbys_for_takeover(&self, status: &ClusterStatus) -> Result<Vec<String>, Failure> {
        let leader = status.leader_address.as_deref().unwrap_or_default();
        let json = self.status(leader, TIMEOUT).map_err(|why| {
            Failure::new(
                exit::UNAVAILABLE,
                format!("the leader, at {leader}, does not answer: {why}"),
            )
        })?;
        let status = serde_json::from_slice::<ClusterStatus>(&json).ok();
        let now = status.as_ref().and_then(report::of);
        let lags = status.map(|it| it.standby_lag_ms).unwrap_or_default();
        if now.as_ref().is_some_and(|now| !now.witnesses.is_empty()) {
            return Err(Failure::new(exit::FAILED, HAS_WITNESS));
        }
        if now.is_some_and(|now| now.is_changing) {
            return Err(Failure::new(exit::UNAVAILABLE, "a membership change is in progress"));
        }
        if lags.is_empty() {
            return Err(Failure::new(exit::FAILED, HAS_NONE));
        }
        Ok(lags.into_keys().collect())
    }
}
