//! Uploads a state to the nodes, and downloads the files of the nodes from which a recovery starts.

use std::io::{self, Write};
use std::mem;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread;
use std::time::Duration;

use admin::Reply;
use admin::protocol::takeover::COMMAND;
use admin::protocol::takeover::transfer::Transfer;
use backup::restore::upload::Upload;
use client::Client;
use console::progress::Progress;
use console::text;
use console::units::rounded_size;
use servers::storage;
use store::users::Users;
use succession::command::HeldState;

use super::hosts::{Answer, Hosts};

/// Maximum size of an uploaded chunk, in bytes.
const MAX_CHUNK_BYTES: usize = 1 << 20;
/// Maximum number of chunks by which the upload to one node may lag behind the others.
const MAX_QUEUED_PARTS: usize = 4;
/// Size of an upload request excluding its chunk, in bytes.
const REQUEST_OVERHEAD: u64 = 256;
/// Timeout for connecting, and for transferring one chunk.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The slowest rate at which a node is expected to verify a backup, in bytes a second.
const MIN_VERIFY_RATE: u64 = 2 << 20;

fn call(client: &mut Client, transfer: Transfer) -> io::Result<Vec<u8>> {
    let mut words = transfer.arguments();
    words.insert(0, COMMAND.into());
    match client.call(&words) {
        Ok(Reply::Bulk(bytes)) => Ok(bytes),
        Ok(Reply::Error(error)) => Err(io::Error::other(text::plain(&error))),
        Ok(_) => Err(io::Error::other("it is not a Raft node")),
        Err(error) => Err(io::Error::other(error.to_string())),
    }
}

/// Sends a backup to these nodes at the same time, and has each verify it. The error names the first
/// node that has failed.
pub fn upload(
    upload: &mut Upload,
    source: &HeldState,
    names: &[String],
    hosts: &Hosts,
) -> Result<(), String> {
    let mut progress = Progress::default();
    progress.begin("sending the data");
    thread::scope(|scope| {
        let send = |name: &String, parts| {
            let node = hosts.named(name).ok_or(io::ErrorKind::NotConnected.into());
            let result = node.and_then(|node| upload_to(node, parts, source));
            result.map_err(|error| format!("cannot send the data to node {name}: {error}"))
        };
        let (senders, uploads): (Vec<_>, Vec<_>) = names
            .iter()
            .map(|name| {
                let (sender, parts) = mpsc::sync_channel(MAX_QUEUED_PARTS);
                (sender, scope.spawn(move || send(name, parts)))
            })
            .unzip();
        let show = |sent: u64| {
            let (share, size) =
                (sent.min(source.size) * 100 / source.size, rounded_size(source.size));
            progress.show(|| format!("sending the data: {share} % of {size}"));
        };
        let mut out = Broadcast { senders, buffer: Vec::new(), sent: 0, show };
        let written = upload.write_to(&mut out).and_then(|_| out.finish());
        drop(out);
        progress.begin("the nodes are verifying the data");
        uploads.into_iter().try_for_each(|upload| upload.join().expect("it does not panic"))?;
        written.map_err(|error| format!("cannot read the data: {error}"))
    })
}

/// Passes what is written to the threads that upload it, in parts. An empty part marks the end.
struct Broadcast<F> {
    senders: Vec<SyncSender<Arc<Vec<u8>>>>,
    buffer: Vec<u8>,
    sent: u64,
    /// Gets the number of bytes that were passed on.
    show: F,
}

impl<F: FnMut(u64)> Broadcast<F> {
    /// Fails if a thread has ended, which then tells why.
    fn send_buffer(&mut self) -> io::Result<()> {
        let part = Arc::new(mem::replace(&mut self.buffer, Vec::with_capacity(MAX_CHUNK_BYTES)));
        self.sent += part.len() as u64;
        (self.show)(self.sent);
        self.senders.iter().try_for_each(|to| to.send(Arc::clone(&part))).map_err(io::Error::other)
    }

    fn finish(&mut self) -> io::Result<()> {
        self.flush()?;
        self.send_buffer()
    }
}

impl<F: FnMut(u64)> Write for Broadcast<F> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.buffer.len() == MAX_CHUNK_BYTES {
            self.send_buffer()?;
        }
        let length = bytes.len().min(MAX_CHUNK_BYTES - self.buffer.len());
        self.buffer.extend_from_slice(&bytes[..length]);
        Ok(length)
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.buffer.is_empty() { Ok(()) } else { self.send_buffer() }
    }
}

/// Uploads the parts. If they stop before their end, another thread has the error.
fn upload_to(node: &Answer, parts: Receiver<Arc<Vec<u8>>>, source: &HeldState) -> io::Result<()> {
    let HeldState { state, size, .. } = *source;
    let max_bytes = node.max_request().saturating_sub(REQUEST_OVERHEAD).max(1) as usize;
    let (mut client, mut offset) = (Client::connect(&node.address, TIMEOUT)?, 0);
    call(&mut client, Transfer::Discard)?;
    for part in parts {
        if part.is_empty() {
            client.set_timeout(TIMEOUT + Duration::from_secs(size / MIN_VERIFY_RATE))?;
            call(&mut client, Transfer::Verify { state })?;
        }
        for bytes in part.chunks(max_bytes) {
            call(&mut client, Transfer::Upload { state, offset, bytes: bytes.to_vec() })?;
            offset += bytes.len() as u64;
        }
    }
    Ok(())
}

/// Tells all nodes to delete their uploads. A node that misses this deletes its upload at its next
/// start.
pub fn discard(hosts: &Hosts) {
    for node in &hosts.answers {
        let client = Client::connect(&node.address, Duration::from_secs(2));
        drop(client.and_then(|mut client| call(&mut client, Transfer::Discard)));
    }
}

/// Returns the users as a node knows them, unless they were never changed.
pub fn users(node: &Answer) -> io::Result<Option<Users>> {
    let bytes = call(&mut Client::connect(&node.address, TIMEOUT)?, Transfer::Users)?;
    let decode = || Users::decode(&bytes).ok_or_else(|| io::Error::other("its reply is invalid"));
    (!bytes.is_empty()).then(decode).transpose()
}

/// Copies a node's state and log into a new directory.
pub fn download(node: &Answer, directory: &Path) -> io::Result<()> {
    let mut client = Client::connect(&node.address, TIMEOUT)?;
    let files: Vec<(String, u64)> = serde_json::from_slice(&call(&mut client, Transfer::Files)?)?;
    let (mut progress, mut copied) = (Progress::default(), 0);
    let (title, total) = (text::plain(node.name()), files.iter().map(|(_, size)| size).sum());
    progress.begin(&format!("reading node {title}"));
    storage::create_directory(directory).map_err(io::Error::other)?;
    for (name, _) in files {
        if Path::new(&name).file_name() != Some(name.as_ref()) {
            return Err(io::Error::other(format!("{name:?} is not the name of a file")));
        }
        let mut file = storage::private_file().create_new(true).open(directory.join(&name))?;
        let mut offset = 0;
        loop {
            let bytes = call(&mut client, Transfer::Read { name: name.clone(), offset })?;
            if bytes.is_empty() {
                break;
            }
            file.write_all(&bytes)?;
            (offset, copied) = (offset + bytes.len() as u64, copied + bytes.len() as u64);
            progress.show(|| {
                format!("reading node {title}: {} of {}", rounded_size(copied), rounded_size(total))
            });
        }
    }
    Ok(())
}
