//! Sends many commands at once, each of which must succeed, such as those that write the keys that
//! a load reads.

use std::net::SocketAddr;
use std::time::Duration;

use client::{Client, Reply, render};
use console::exit::{self, Failure};

use crate::options::Load;
use crate::requests::{key, value};

/// Approximate size of a batch, in bytes, unless a single command is larger.
const BATCH: usize = 256 << 10;
/// Time limit for a reply. No disk takes longer to sync a batch.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Writes all keys that a `GET` of this load may read.
pub fn fill(address: SocketAddr, load: &Load) -> Result<(), Failure> {
    let value = value(load.size);
    let commands = (0..load.keys).map(|number| vec!["SET".to_owned(), key(number), value.clone()]);
    all(address, load.size, commands, |_| ())
}

/// Sends commands with values of `size` bytes, and passes each reply to `answered`. Fails at the
/// first error.
pub fn all(
    address: SocketAddr,
    size: usize,
    mut commands: impl Iterator<Item = Vec<String>>,
    mut answered: impl FnMut(Reply),
) -> Result<(), Failure> {
    let failed = |why: String| {
        Failure::new(exit::UNAVAILABLE, format!("{address}: the keys cannot be written: {why}"))
    };
    let connected = Client::connect(&address.to_string(), TIMEOUT);
    let mut client = connected.map_err(|error| failed(client::reason(&error)))?;
    let batch = (BATCH / (size + 64)).clamp(1, 1_000);
    loop {
        let sent: Vec<Vec<String>> = commands.by_ref().take(batch).collect();
        if sent.is_empty() {
            return Ok(());
        }
        client.send_all(&sent).map_err(|error| failed(error.to_string()))?;
        for _ in sent {
            match client.receive().map_err(|error| failed(client::reason(&error)))? {
                reply @ Reply::Error(_) => return Err(failed(render::reply(&reply))),
                reply => answered(reply),
            }
        }
    }
}
