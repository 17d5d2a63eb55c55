//! Begins a stay: recreates the connection's state, fences its earlier stays, and answers from the
//! record what they have applied. Must never execute a request that precedes an applied one.

use std::collections::BTreeMap;
use std::io;

use bytes::Bytes;
use messages::LogIndex;
use servers::group::api::{Batch, Outcome};
use store::lane_commands::{Fence, LaneId};

use super::Stay;
use crate::backend::{Backend, Batching};
use crate::connection::Connection;
use crate::proxy_protocol::{self, End, Open};
use crate::server::encryption::Tls;
use crate::server::login::is_loopback;

const REPLY_IS_LOST: &[u8] =
    b"-APPLIED the command was applied, but its node failed and its reply was not kept\r\n";
/// The reply to a request that the failed node has refused, before it applied a later one.
const REFUSAL_IS_LOST: &[u8] =
    b"-ERR a node refused the command and then failed; not applied, safe to repeat\r\n";

/// Offsets end here, so that no sum of them overflows.
const MAX_OFFSET: u64 = 1 << 62;

impl<B: Backend> Connection<B> {
    pub(super) async fn begin_stay(&mut self, mut open: Open) -> io::Result<()> {
        let start =
            open.answered.checked_sub(open.setup_bytes).filter(|_| open.answered < MAX_OFFSET);
        self.requests.parsed = start.ok_or_else(proxy_protocol::violation)?;
        self.requests.admission.is_resuming = true;
        self.input.expect_frames(open.answered, open.stamp);
        self.client_session.client.proxied_for.set(Some(open.client));
        if !is_loopback(open.client) {
            self.client_session.client.tls.set(Tls::No); // only the proxy's own link may be encrypted
        }
        let refusal = self.client_session.login.on_proxied(open.client);
        let (has_commands, is_in_doubt) = (open.setup_bytes > 0, open.doubt.is_some());
        // The log holds only a hash of the token, so that those who read it cannot take the lane.
        let hash = hmac_sha256::Hash::hash(&open.token);
        self.stay = Some(Box::new(Stay {
            lane: LaneId::try_from(&hash[..size_of::<LaneId>()]).expect("the hash is longer"),
            epoch: open.epoch,
            answered: open.answered,
            limit: open.first_limit(),
            is_pinned: false,
            setup: std::mem::take(&mut open.setup),
            is_setup_partial: has_commands,
            is_setup_unsent: false,
            applied: BTreeMap::new(),
            waited: open.waited,
            opening: Some(open),
            end: None,
            has_ended: false,
        }));
        self.publish_info_and_charge_memory();
        let stay = self.stay.as_mut().expect("it was just set");
        match refusal {
            Some(_) if is_in_doubt => Err(stay.end_with(End::Killed)),
            Some(error) => {
                stay.opening = None;
                self.refuse_with_error_and_close(error).await?;
                Err(io::ErrorKind::PermissionDenied.into())
            }
            None if has_commands => Ok(()),
            None => self.finish_setup().await,
        }
    }

    /// Once the commands of the setup have run, restores the rest of it, and fences if necessary.
    pub(super) async fn finish_setup(&mut self) -> io::Result<()> {
        let Some(stay) = &mut self.stay else { return Ok(()) };
        let Some(open) = stay.opening.take() else { return Ok(()) };
        let login = &self.client_session.login;
        if stay.setup.has_login && login.is_anonymous() {
            let is_uninformed = login.access_control.has_never_fetched_users();
            return Err(stay.end_with(if is_uninformed { End::Interrupted } else { End::Killed }));
        }
        self.requests.transactions.restore(stay.setup.modes, &stay.setup.watched);
        // A client's writes are logged only after the reply to its login was acknowledged.
        if let Some(sent) = open.doubt.filter(|_| !login.is_unauthenticated()) {
            let applied = self.fence(open.answered, LogIndex(sent.saturating_sub(1))).await;
            let stay = self.stay.as_mut().expect("checked above");
            stay.applied = applied.map_err(|end| stay.end_with(end))?;
            self.timing.restart((self.permit.server.settings.clock)());
        }
        if !open.waited.is_zero() {
            self.resends.on_resumed();
        }
        self.requests.admission.is_resuming = self.stay.as_ref().is_some_and(|it| !it.is_settled());
        Ok(())
    }

    /// Fences the earlier stays, and returns what they have applied after the offset `answered`. The
    /// record comes with the fence's reply, so it is complete even at a follower that lags.
    async fn fence(
        &self,
        answered: u64,
        sent: LogIndex,
    ) -> Result<BTreeMap<u64, Option<Bytes>>, End> {
        let operations = vec![self.ticket().ok_or(End::Forgotten)?.fence()];
        let batch =
            Batch { arrived: (self.permit.server.settings.clock)(), operations, stale: None };
        let outcome = self.backend.submit_as(batch, Batching::MayMerge, None).await;
        let Outcome::Done { replies, .. } = outcome else { return Err(End::Interrupted) };
        let fence = replies.first().and_then(|it| Fence::decode(it)).ok_or(End::Interrupted)?;
        let applied = fence.applied_after(answered, sent).ok_or(End::Forgotten)?.into_iter();
        Ok(applied.map(|(offset, reply)| (offset, reply.map(Bytes::copy_from_slice))).collect())
    }

    /// If the batch begins among the requests that an earlier stay has executed, ends it after the
    /// last of them, and returns their outcome.
    pub(in crate::connection) fn replay(&mut self) -> Option<Outcome> {
        let applied = &mut self.stay.as_mut()?.applied;
        let &last = applied.last_key_value()?.0;
        let mut replies = Vec::new();
        if self.requests.truncate_batch_after(last) {
            self.requests.replace_refusals(|offset| applied.contains_key(&offset), REPLY_IS_LOST);
            replies.extend(self.requests.operation_offsets().map(|at| match applied.get(&at) {
                Some(reply) => reply.clone().unwrap_or(Bytes::from_static(REPLY_IS_LOST)),
                None => Bytes::from_static(REFUSAL_IS_LOST),
            }));
        }
        let end = self.requests.batch_end()?;
        applied.retain(|offset, _| *offset > end);
        self.requests.admission.is_resuming = !applied.is_empty();
        (end <= last).then_some(Outcome::Done { replies, position: None })
    }
}
