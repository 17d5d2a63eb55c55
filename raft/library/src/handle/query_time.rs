//! Provides the time that a linearizable query of a typed state machine sees. That time must never
//! go backwards, or an expired lease would appear to be held again. It is therefore taken from a
//! log entry, which survives restarts and wrong clocks.

use std::sync::Arc;

use bytes::Bytes;
use messages::{Operation, SessionId};
use servers::group::requests::pending::Placement;
use servers::machine::typed::AT_ENTRY_TIME;
use servers::os::clock::now;
use states::{Micros, Time};
use tokio::sync::Mutex;

use crate::{Handle, ProposeError};

/// Maximum age of the time that a query sees.
const MAX_AGE: Micros = Micros(50_000);

/// When this node proposed its last committed tick: a no-op entry that only advances the log time.
pub(super) type LastTick = Arc<Mutex<Option<Time>>>;

impl<A> Handle<A> {
    /// Runs an encoded query, and returns its encoded answer.
    pub(super) async fn query_at_logged_time(&self, query: Bytes) -> Result<Bytes, ProposeError> {
        let (route, began) = (self.route(Placement::Here), now());
        let run = async |query: &Bytes| {
            let (answer, _) = route.submit(Operation::Query(query.clone()), false).await?;
            let uses_time = answer.starts_with(AT_ENTRY_TIME);
            Ok((answer.slice(if uses_time { AT_ENTRY_TIME.len() } else { 0 }..), uses_time))
        };
        let is_recent = |tick: Option<Time>| tick.is_some_and(|tick| began <= tick + MAX_AGE);
        let was_recent = self.last_tick.try_lock().is_ok_and(|tick| is_recent(*tick));
        let at_entry_time = Bytes::from([AT_ENTRY_TIME, &query].concat());
        match run(&at_entry_time).await? {
            (answer, uses_time) if !uses_time || was_recent => return Ok(answer),
            _ => {}
        }
        let mut last_tick = self.last_tick.lock().await;
        if !is_recent(*last_tick) {
            // Closing session 0 is a no-op, because no session has this id.
            let (tick, proposed) = (Operation::CloseSession(SessionId(0)), now());
            match self.route(Placement::Anywhere).submit(tick, false).await {
                Ok(_) => *last_tick = Some(proposed),
                Err(ProposeError::Unknown(_)) => {
                    return Err(ProposeError::NotApplied(
                        "the log's time did not advance".to_owned(),
                    ));
                }
                // A cluster with full disks still answers queries, by its leader's clock.
                Err(_) => {
                    drop(last_tick);
                    return run(&query).await.map(|(answer, _)| answer);
                }
            }
        }
        drop(last_tick);
        run(&at_entry_time).await.map(|(answer, _)| answer)
    }
}
