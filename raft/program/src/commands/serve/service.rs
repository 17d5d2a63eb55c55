//! Tells systemd how far the node is, if that has started it (sd_notify(3)).

use sd_notify::NotifyState;

/// Says that the node answers at its port. It does not wait for a cluster with that, or
/// `systemctl start` on the first host would wait for that on the last.
pub fn is_up(status: &str) {
    notify(&[NotifyState::Ready, NotifyState::Status(status)]);
}

/// Says that the node has begun to stop.
pub fn stops() {
    notify(&[NotifyState::Stopping]);
}

fn notify(states: &[NotifyState]) {
    if let Err(error) = sd_notify::notify(false, states) {
        log::warn!("cannot tell systemd the state of this node: {error}");
    }
}
