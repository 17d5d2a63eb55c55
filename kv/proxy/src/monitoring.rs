//! The proxy's `/metrics` and `/readyz`.

use std::rc::Rc;

use admin::protocol::exposition::Page;
use admin::server::http::Monitored;

use crate::nodes::Nodes;
use crate::shared::{Counters, Shared};

pub struct Monitor {
    pub shared: Rc<Shared>,
    pub nodes: Rc<Nodes>,
}

impl Monitored for Monitor {
    async fn metrics(&self) -> String {
        let (shared, nodes, mut page) = (&self.shared, self.nodes.summaries(), Page::default());
        page.gauge("raft_proxy_clients", "Open connections of clients.")
            .is(shared.connections.get());
        page.gauge("raft_proxy_buffered_bytes", "Requests and replies in memory.")
            .is(shared.buffered_bytes.get());
        page.gauge("raft_proxy_resumable", "Whether the cluster's level lets connections move.")
            .is(u8::from(shared.stamp.get() > 0));
        page.gauge("raft_proxy_node_ready", "Whether a node reports that it serves.")
            .by("address", nodes.iter().map(|it| (&it.address, u8::from(it.is_ready))));
        page.gauge("raft_proxy_node_in_use", "Whether connections go to a node.")
            .by("address", nodes.iter().map(|it| (&it.address, u8::from(it.is_current))));
        let Counters { accepted, rejected, moves, resumed, lost, errors, uncertain } =
            *shared.counters.borrow();
        for (name, help, count) in [
            ("raft_proxy_accepted_total", "Connections accepted.", accepted),
            ("raft_proxy_rejected_total", "Connections refused beyond --max-clients.", rejected),
            ("raft_proxy_moves_total", "Moves to another node.", moves),
            (
                "raft_proxy_resumed_total",
                "Times that a request in flight was carried over.",
                resumed,
            ),
            ("raft_proxy_lost_total", "Connections closed because they could not move.", lost),
            ("raft_proxy_errors_total", "Requests that no node answered in time.", errors),
            ("raft_proxy_uncertain_total", "Those of them that may have been applied.", uncertain),
        ] {
            page.counter(name, help).is(count);
        }
        page.text
    }

    /// The proxy has no login with which it could read, and relies on the nodes' pulses.
    async fn read(&self) -> bool {
        true
    }

    fn is_stopping(&self) -> bool {
        self.shared.route.borrow().is_stopping
    }

    fn why_not_ready(&self) -> Option<String> {
        let is_ready = self.nodes.summaries().iter().any(|it| it.is_current && it.is_ready);
        let is_routed = self.shared.route.borrow().target.is_ok();
        (!is_ready || !is_routed).then(|| "the proxy reaches no node that is ready".to_owned())
    }
}
