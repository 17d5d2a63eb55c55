//! Tells systemd how far the node is, if that has started it (sd_notify(3)).

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::{env, io};

/// Says that the node answers at its port. It does not wait for a cluster with that, or
/// `systemctl start` on the first host would wait for that on the last.
pub fn is_up(status: &str) {
    notify(&format!("READY=1\nSTATUS={status}\n"));
}

/// Says that the node has begun to stop.
pub fn stops() {
    notify("STOPPING=1\n");
}

fn notify(message: &str) {
    let Some(socket) = env::var_os("NOTIFY_SOCKET").filter(|it| !it.is_empty()) else { return };
    if let Err(error) = send(&socket, message) {
        log::warn!("cannot tell systemd the state of this node at {}: {error}", socket.display());
    }
}

fn send(socket: &OsStr, message: &str) -> io::Result<()> {
    let address = match socket.as_bytes().strip_prefix(b"@") {
        Some(name) => servers::os::abstract_socket(name)?,
        None => SocketAddr::from_pathname(socket)?,
    };
    UnixDatagram::unbound()?.send_to_addr(message.as_bytes(), &address).map(drop)
}
