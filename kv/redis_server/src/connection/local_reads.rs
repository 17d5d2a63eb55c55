//! Decides whether a connection that has asked for local reads gets them.

use config::ClientMode;
use servers::group::api::ANY_STALENESS;
use states::{Micros, Role};

use super::Connection;
use crate::backend::Backend;

impl<B: Backend> Connection<B> {
    /// Returns how old the reads of the next batch may be; `None` if they are linearizable.
    #[inline]
    pub(super) fn staleness(&mut self) -> Option<Micros> {
        let age = self.client_session.max_staleness?;
        let (server, status) = (&self.permit.server, || self.backend.status());
        if age == ANY_STALENESS && server.mode == ClientMode::Cluster {
            // A master of Redis Cluster ignores `READONLY`, so some clients send it to every node.
            // This server sends no `MOVED` to tell them that their master has become a replica.
            self.client_session.expects_master =
                self.client_session.expects_master || status().role == Role::Leader;
            if self.client_session.expects_master
                || server.is_leader_known()
                || !server.is_replica.get()
            {
                return None;
            }
        }
        server.has_data(status).then_some(age)
    }

    /// Returns whether the next reads are certain to be local, even if the leader changes before
    /// them.
    #[inline]
    pub(super) fn always_reads_locally(&self) -> bool {
        let server = &self.permit.server;
        self.client_session.max_staleness == Some(ANY_STALENESS)
            && server.mode != ClientMode::Cluster
            && server.has_data(|| self.backend.status())
    }
}
