//! Sends this node's state to the proxies that watch it. A thread of its own repeats the last pulse
//! while the node's thread is busy, so that a long script does not look like a failure. It must stop
//! doing so after `raft.max_busy`, since the node may hang.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use messages::Level;
use servers::net::socket::Socket;
use servers::os::threads::named;
use states::Role;
use succession::Lineage;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::sync::oneshot;
use tokio::time::{MissedTickBehavior, interval};

use crate::backend::Backend;
use crate::proxy_protocol::{self, Kind, PULSE_INTERVAL, Pulse};
use crate::server::RedisServer;

/// A proxy that has asked for pulses.
pub struct Watcher {
    pub socket: Socket,
    /// Dropped together with the socket, which frees the connection's slot.
    pub _on_close: oneshot::Sender<()>,
}

/// A pulse, and the new watcher that it is for. Without one, it is for all.
type Delivery = (Vec<u8>, Option<Watcher>);

/// Sends pulses to all watchers. Their connections close when this future is dropped.
pub async fn send_pulses(
    server: &RedisServer,
    backend: &impl Backend,
    mut watchers: UnboundedReceiver<Watcher>,
) {
    while let Some(first) = watchers.recv().await {
        let ((sender, deliveries), max_busy) = (mpsc::channel(), server.settings.max_busy);
        if let Err(error) = named("pulses").spawn(move || deliver(&deliveries, max_busy)) {
            log::warn!("cannot serve a proxy: {error}");
            continue;
        }
        let (mut ticks, mut new) = (interval(PULSE_INTERVAL), Some(first));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while sender.send((encoded_pulse(server, backend), new)).is_ok() {
            new = tokio::select! {
                _ = ticks.tick() => None,
                Some(watcher) = watchers.recv() => Some(watcher),
            };
        }
    }
}

fn encoded_pulse(server: &RedisServer, backend: &impl Backend) -> Vec<u8> {
    let (status, settings) = (backend.status(), &server.settings);
    let data_nodes = status.membership.all().filter(|node| server.kind_of(*node).holds_data());
    let is_avoided =
        server.presence.borrow().get(&status.id).is_some_and(|own| own.refuses_clients);
    let is_open = server.why_closed().is_none() && !is_avoided;
    let Lineage { mandate, predecessors, .. } =
        backend.lineage().unwrap_or_else(|| Lineage::first(settings.cluster));
    let pulse = Pulse {
        cluster: settings.cluster.0,
        mandate: [mandate.epoch, mandate.cluster.0, mandate.service.0],
        predecessors: predecessors.iter().map(|it| it.0).collect(),
        node: settings.node.0,
        stamp: if status.level >= Level::FIFTEENTH { status.applied_index.0 + 1 } else { 0 },
        is_ready: status.leader.is_some() && is_open && backend.is_ready(),
        is_leader: status.role == Role::Leader,
        is_voter: server.kind().can_vote(),
        holds_data: server.kind().holds_data(),
        has_room: server.has_room_for_client(),
        client_timeout: settings.client_timeout,
        stall_timeout: settings.write_stall_timeout,
        members: data_nodes
            .filter_map(|node| Some((node.0, server.member(&status, node)?.client)))
            .collect(),
    };
    let mut frame = Vec::new();
    proxy_protocol::put_message(Kind::Pulse, &pulse, &mut frame);
    frame
}

/// Writes pulses until no watcher is left, or the server stops. Drops a watcher that does not read.
fn deliver(deliveries: &mpsc::Receiver<Delivery>, max_busy: Duration) {
    let (mut watchers, mut last, mut received_at) = (Vec::new(), Vec::new(), Instant::now());
    loop {
        match deliveries.recv_timeout(PULSE_INTERVAL * 5 / 4) {
            Ok((pulse, Some(mut new))) => {
                watchers.extend(new.socket.write_short(&pulse).then_some(new));
                (last, received_at) = (pulse, Instant::now());
                continue;
            }
            Ok((pulse, None)) => (last, received_at) = (pulse, Instant::now()),
            Err(RecvTimeoutError::Timeout) if received_at.elapsed() < max_busy => {}
            Err(RecvTimeoutError::Timeout) => continue,
            Err(RecvTimeoutError::Disconnected) => return,
        }
        watchers.retain_mut(|watcher| watcher.socket.write_short(&last));
        if watchers.is_empty() {
            return;
        }
    }
}
