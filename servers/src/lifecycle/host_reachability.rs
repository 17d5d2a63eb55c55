//! Tracks how long each host takes to answer status requests. An answer that misses its round is
//! not used, but it shows that its host is slow rather than dead, so later rounds wait longer for
//! that host. Must never make a round wait longer for a host that does not answer at all.

use std::collections::BTreeMap;

use states::{Micros, Time};

use super::HostAnswer;

/// Maximum time that a round waits for a slow host. It covers a slow lookup and a slow connection.
pub(super) const MAX_SLOW_HOST_WAIT: Micros = Micros(60_000_000);

/// The response history of each host that was asked, by address.
#[derive(Debug, Default)]
pub(super) struct HostResponseTimes(BTreeMap<String, Host>);

#[derive(Debug)]
struct Host {
    /// When each unanswered request was sent, by round.
    unanswered: BTreeMap<u64, Time>,
    last: ProbeOutcome,
}

/// The outcome of the latest request to a host.
#[derive(Debug)]
enum ProbeOutcome {
    /// No result has arrived since the first request, which was sent at this time.
    Pending(Time),
    /// The answer took this long.
    Answered(Micros),
    /// There was no answer, for this reason.
    Silent(String),
}

impl HostResponseTimes {
    pub fn on_request_sent(&mut self, now: Time, round: u64, address: &str) {
        let new = || Host { unanswered: BTreeMap::new(), last: ProbeOutcome::Pending(now) };
        let host = self.0.entry(address.to_owned()).or_insert_with(new);
        host.unanswered.retain(|_, asked| now < *asked + MAX_SLOW_HOST_WAIT);
        host.unanswered.insert(round, now);
    }

    pub fn on_answer(&mut self, now: Time, round: u64, address: &str, answer: &HostAnswer) {
        let Some(host) = self.0.get_mut(address) else { return };
        let Some(asked) = host.unanswered.remove(&round) else { return };
        // Earlier requests that are still unanswered can only report an older state of the host.
        host.unanswered.retain(|other, _| *other > round);
        host.last = match answer {
            HostAnswer::Silent(why) => ProbeOutcome::Silent(why.clone()),
            _ => ProbeOutcome::Answered(now - asked),
        };
    }

    /// Returns how long a round must wait for a host, judging by its last answer.
    pub fn time_needed(&self, address: &str) -> Micros {
        match self.0.get(address).map(|host| &host.last) {
            Some(ProbeOutcome::Answered(took)) => Micros(2 * took.0).min(MAX_SLOW_HOST_WAIT),
            _ => Micros(0),
        }
    }

    /// Returns why a host has not answered in time.
    pub fn why_silent(&self, address: &str) -> String {
        match self.0.get(address).map(|host| &host.last) {
            Some(ProbeOutcome::Silent(why)) => why.clone(),
            _ => "no answer in time".to_owned(),
        }
    }

    /// Returns whether the first request to some host may still be answered.
    pub fn is_any_pending(&self, now: Time) -> bool {
        self.0.values().any(|host| host.is_pending(now))
    }

    /// Returns whether a host that has missed a round may only be slow: it answered its last
    /// request, or no request to it has failed yet.
    pub fn may_answer_later(&self, address: &str, now: Time) -> bool {
        let may_answer =
            |host: &Host| host.is_pending(now) || matches!(host.last, ProbeOutcome::Answered(_));
        self.0.get(address).is_some_and(may_answer)
    }
}

impl Host {
    fn is_pending(&self, now: Time) -> bool {
        matches!(self.last, ProbeOutcome::Pending(since) if now < since + MAX_SLOW_HOST_WAIT)
    }
}
