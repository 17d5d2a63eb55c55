//! Lets only one `raft switch` run at a time, so that a failing one never lifts the fence of
//! another.
//!
//! The claim is a lease in the cluster's link, so a switch that was killed or cut off only delays the
//! next. Once another switch has claimed the link, this one never gets it back.

use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::bail;
use client::cluster::Cluster;
use console::logging::say;
use store::link::CLAIMED;

use super::operator::Operator;
use crate::inventory::RaftCluster;
use crate::link::{Error, Link};

/// Time for which a claim outlasts its last renewal.
const LEASE: Duration = Duration::from_secs(5);
const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);
/// Time between two attempts to claim the link.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// The part of a lease that is not relied on, so that a request still arrives within it.
const MARGIN: Duration = Duration::from_secs(1);

/// The exclusive right to switch. It is renewed in the background, and released when this is
/// dropped.
pub struct Claim {
    ours: RaftCluster,
    lease: Arc<Lease>,
    /// Ends the renewals when it is dropped.
    _renewals: Sender<()>,
}

struct Lease {
    token: String,
    period: Mutex<Period>,
}

struct Period {
    /// The time that each renewal asks for.
    length: Duration,
    /// No other switch can claim the link before this time.
    until: Instant,
}

impl Lease {
    fn period(&self) -> MutexGuard<'_, Period> {
        self.period.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn renew(&self, link: &mut Link) -> Result<(), Error> {
        let (asked, length) = (Instant::now(), self.period().length);
        link.switch_step(&self.token, &["RENEW", &length.as_millis().to_string()])?;
        let mut period = self.period();
        period.until = period.until.max(asked + length);
        Ok(())
    }
}

/// Returns the seconds for which another switch still holds the link, if the refusal says so.
fn seconds_left(refusal: &str) -> Option<u64> {
    refusal.strip_prefix(CLAIMED)?.strip_suffix(" s")?.rsplit(' ').next()?.parse().ok()
}

impl Claim {
    /// Claims the link. Waits for another claim to expire, but fails if that claim is being
    /// renewed.
    pub fn take(ours: &RaftCluster, operator: &Operator) -> anyhow::Result<Claim> {
        let (token, mut link) =
            (format!("{:016x}", rand::random::<u64>()), Link::new(ours.cluster()?));
        let (renewals, ended) = mpsc::channel();
        let (mut fewest_seconds, mut last_decrease) = (u64::MAX, Instant::now());
        let until = loop {
            let asked = Instant::now();
            match link.switch_step(&token, &["CLAIM", &LEASE.as_millis().to_string()]) {
                Ok(()) => break asked + LEASE,
                Err(Error::Refused(why)) => {
                    let Some(seconds) = seconds_left(&why) else {
                        return Err(Error::Refused(why).into());
                    };
                    if fewest_seconds == u64::MAX {
                        say(&format!(
                            "Another switch has claimed the link for {seconds} s. Waiting."
                        ));
                    }
                    if seconds < fewest_seconds {
                        (fewest_seconds, last_decrease) = (seconds, Instant::now());
                    } else if last_decrease.elapsed() > LEASE {
                        bail!("not switched: {why}");
                    }
                }
                Err(error) => return Err(error.into()),
            }
            operator.check_interrupt()?;
            thread::sleep(RETRY_INTERVAL);
        };
        let lease = Arc::new(Lease { token, period: Mutex::new(Period { length: LEASE, until }) });
        let renewed = Arc::clone(&lease);
        thread::spawn(move || {
            while ended.recv_timeout(RENEWAL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let _ = renewed.renew(&mut link); // `confirm` reports a lost claim
            }
        });
        Ok(Claim { ours: ours.clone(), lease, _renewals: renewals })
    }

    /// Returns a link whose fence and end take effect only under this claim.
    pub fn link(&self, cluster: Cluster) -> Link {
        Link::new(cluster).with_switch_token(self.lease.token.clone())
    }

    /// Extends the lease to cover a pause of writes, so that the fence can be lifted even if the
    /// cluster is unreachable.
    pub fn extend_over(&self, pause: Duration) -> anyhow::Result<()> {
        self.lease.period().length = pause + LEASE;
        Ok(self.lease.renew(&mut Link::new(self.ours.cluster()?))?)
    }

    /// Fails if another switch may have claimed the link. Asks the cluster only if the lease has run out.
    pub fn confirm(&self) -> anyhow::Result<()> {
        if Instant::now() + MARGIN > self.lease.period().until {
            self.lease.renew(&mut Link::without_retries(self.ours.cluster()?))?;
        }
        Ok(())
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        if let Ok(cluster) = self.ours.cluster() {
            // If this fails, the claim expires.
            let _ = Link::without_retries(cluster).switch_step(&self.lease.token, &["RELEASE"]);
        }
    }
}
