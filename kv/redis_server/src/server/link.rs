//! Logs and warns about the state of the store's migration link, so that operators know why
//! requests are refused.

use std::cell::Cell;

use log::{info, warn};
use servers::group::api::Trouble;
use states::{Time, WallTime};
use store::link::{Phase, Status};
use store::memory_commands::Gauge;

/// Seconds without an item after which a link counts as stalled. `raft follow` also feeds it while
/// the source is idle.
const STALL_SECONDS: u64 = 20;

/// The state of the migration link when it was last polled.
#[derive(Default)]
pub struct LinkMonitor {
    /// The link's phase, and when it entered that phase.
    phase: Cell<Option<(Phase, Time)>>,
    silence: Cell<Option<u64>>,
}

impl LinkMonitor {
    /// Updates the state from a gauge, and logs any change.
    pub fn update(&self, Gauge { link, fed_at, .. }: &Gauge, now: Time, wall: WallTime) {
        let silence = fed_at
            .filter(|_| link.phase.has_source())
            .map(|millis| (wall.0 / 1000).saturating_sub(millis) / 1000);
        let [was_stalled, is_stalled] =
            [self.silence.replace(silence), silence].map(|seconds| seconds >= Some(STALL_SECONDS));
        let before = self.phase.get().map_or(Phase::None, |(phase, _)| phase);
        if before != link.phase {
            self.phase.set(Some((link.phase, now)));
        } else if was_stalled == is_stalled {
            return;
        }
        match self.text(link) {
            Some(text) if is_stalled || link.phase == Phase::Broken => warn!("{text}"),
            Some(text) => info!("{text}"),
            None if before.is_open() => info!("the migration link has ended: clients can write"),
            None => {}
        }
    }

    /// Seconds since a link with a source was last fed.
    pub fn seconds_since_last_feed(&self) -> Option<u64> {
        self.silence.get()
    }

    pub fn warning(&self, link: impl FnOnce() -> Status, now: Time) -> Option<Trouble> {
        let (_, since) = self.phase.get().filter(|(phase, _)| phase.is_open())?;
        let text = self.text(&link())?;
        Some(Trouble { kind: "link", about: None, lasts: (now - since).0, text })
    }

    fn text(&self, link: &Status) -> Option<String> {
        let state = describe(link)?;
        Some(match self.seconds_since_last_feed() {
            None => state,
            Some(..STALL_SECONDS) => {
                format!("{state}. The link was last updated less than {STALL_SECONDS} s ago")
            }
            Some(seconds) => format!(
                "the link was last updated {seconds} s ago, so the data may be stale (check `raft \
                 follow` and its source): {state}"
            ),
        })
    }
}

/// Says what an open link means for clients, and how it ends.
fn describe(Status { phase, source, reason, is_partial, .. }: &Status) -> Option<String> {
    let state = match phase {
        Phase::None | Phase::Ended => return None,
        Phase::Loading => format!("the cluster is loading the data of {source}"),
        Phase::Following => format!("the cluster follows {source}"),
        Phase::Broken => format!("the link to {source} is broken by {reason}"),
        Phase::Fenced => "the cluster is fenced, so that another server can take over".to_owned(),
    };
    Some(match is_partial {
        true => format!(
            "{state}; reads and writes are refused. If `raft import` or `raft follow` has stopped, \
             start it again, or empty the cluster with `raft cli RAFT.LINK END DISCARD`"
        ),
        false => format!(
            "{state}; writes are refused until the link ends: by `raft switch`, or without any \
             check by `raft cli RAFT.LINK END`"
        ),
    })
}
