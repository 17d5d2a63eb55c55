//! Detects that forwarded requests do not reach a leader whose heartbeats arrive. That happens if the
//! link's MTU is too small: one large write then blocks the connection for all requests behind it.
//!
//! A follower only sees that its requests time out, and tells the leader in its health report. A slow
//! leader causes timeouts too, and another leader might be no faster. So the leader believes these
//! reports only while it answers the requests that it gets in good time.

use states::{Micros, Time};

/// How long a timeout or a slow request is remembered. Large writes may be rare, and other requests
/// succeed between them.
const MEMORY: Micros = Micros(30_000_000);

/// What a node has seen of forwarded requests under the current leader.
#[derive(Debug, Default)]
pub(crate) struct LostForwards {
    /// When this node began to follow the current leader, or to lead.
    led_since: Time,
    /// When the first of the recent timeouts occurred, and when the latest.
    timeouts: Option<(Time, Time)>,
    /// Whether a request that arrived after the first timeout has timed out too.
    is_repeated: bool,
    /// Until when this node does not believe its followers' reports.
    doubts_reports_until: Time,
}

impl LostForwards {
    /// Starts over, because the leader or the term has changed.
    pub fn on_leader_change(&mut self, now: Time, client_timeout: Micros) {
        // No follower can have seen a timeout earlier, so such reports are about the past.
        let doubts_reports_until = self.doubts_reports_until.max(now + client_timeout);
        *self = LostForwards { led_since: now, doubts_reports_until, ..LostForwards::default() };
    }

    /// Records that a request which arrived at this time got no reply from the leader.
    pub fn on_timeout(&mut self, arrived: Time, now: Time) {
        if arrived < self.led_since {
            return;
        }
        let recent = self.timeouts.filter(|(_, latest)| now < *latest + MEMORY);
        let first = recent.map_or(now, |(first, _)| first);
        self.is_repeated = (self.is_repeated && recent.is_some()) || arrived >= first;
        self.timeouts = Some((first, now));
    }

    /// Returns whether this follower's requests keep getting no reply from the leader.
    pub fn is_persistent(&self, now: Time) -> bool {
        self.is_repeated && self.timeouts.is_some_and(|(_, latest)| now < latest + MEMORY)
    }

    /// Makes this leader ignore reports of lost requests until the present ones have lapsed.
    pub fn doubt_reports(&mut self, now: Time) {
        self.doubts_reports_until = now + MEMORY + MEMORY;
    }

    /// Returns whether this leader believes reports of lost requests.
    pub fn believes_reports(&self, now: Time) -> bool {
        now >= self.doubts_reports_until
    }
}
