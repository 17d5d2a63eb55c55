//! Uploads a state to the nodes, and downloads the files of the nodes from which a recovery starts.

use std::io::{self, BufWriter, Write};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use admin::Reply;
use admin::protocol::takeover::COMMAND;
use admin::protocol::takeover::transfer::Transfer;
use backup::restore::upload::{Copier, Upload};
use client::Client;
use console::progress::Progress;
use console::text;
use console::units::rounded_size;
use servers::storage;
use store::users::Users;
use succession::command::HeldState;

use super::hosts::{Answer, Hosts};

/// Maximum size of an uploaded chunk, in bytes.
const MAX_CHUNK_BYTES: u64 = 1 << 20;
/// Size of an upload request excluding its chunk, in bytes.
const REQUEST_OVERHEAD: u64 = 256;
/// Timeout for connecting, and for transferring one chunk.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The slowest rate at which a node is expected to verify a backup, in bytes a second.
const MIN_VERIFY_RATE: u64 = 2 << 20;
const POLL_INTERVAL: Duration = Duration::from_millis(20);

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
    let (sent, total) = (AtomicU64::new(0), source.size * names.len() as u64);
    let mut progress = Progress::default();
    progress.begin("sending the data");
    thread::scope(|scope| {
        let send = |name: &String, copy: Copier| {
            let node = hosts.named(name).ok_or(io::ErrorKind::NotConnected.into());
            let result = node.and_then(|node| upload_to(node, copy, source, &sent));
            result.map_err(|error| format!("cannot send the data to node {name}: {error}"))
        };
        let copiers = names.iter().zip(upload.copiers(names.len()));
        let uploads =
            Vec::from_iter(copiers.map(|(name, copy)| scope.spawn(move || send(name, copy))));
        while uploads.iter().any(|upload| !upload.is_finished()) {
            progress.show(|| match sent.load(Ordering::Relaxed) {
                sent if sent < total => {
                    format!("sending the data: {} % of {}", sent * 100 / total, rounded_size(total))
                }
                _ => "the nodes are verifying the data".to_owned(),
            });
            thread::sleep(POLL_INTERVAL);
        }
        uploads.into_iter().try_for_each(|upload| upload.join().expect("it does not panic"))
    })
}

fn upload_to(node: &Answer, copy: Copier, source: &HeldState, sent: &AtomicU64) -> io::Result<()> {
    let HeldState { state, size, .. } = *source;
    let max_bytes = node.max_request().saturating_sub(REQUEST_OVERHEAD).clamp(1, MAX_CHUNK_BYTES);
    let mut client = Client::connect(&node.address, TIMEOUT)?;
    call(&mut client, Transfer::Discard)?;
    let file = UploadedFile { client: &mut client, state, offset: 0, max_bytes, sent };
    let mut out = BufWriter::with_capacity(max_bytes as usize, file);
    let copied = copy(&mut out).and_then(|()| out.flush());
    drop(out.into_parts()); // otherwise it would try again after an error
    copied?;
    client.set_timeout(TIMEOUT + Duration::from_secs(size / MIN_VERIFY_RATE))?;
    call(&mut client, Transfer::Verify { state }).map(drop)
}

/// The file at a node to which a backup is written. Each write is one request.
struct UploadedFile<'a> {
    client: &'a mut Client,
    state: u64,
    offset: u64,
    max_bytes: u64,
    /// Counts the bytes for all nodes.
    sent: &'a AtomicU64,
}

impl Write for UploadedFile<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let (state, offset, length) =
            (self.state, self.offset, bytes.len().min(self.max_bytes as usize));
        call(self.client, Transfer::Upload { state, offset, bytes: bytes[..length].to_vec() })?;
        self.offset += length as u64;
        self.sent.fetch_add(length as u64, Ordering::Relaxed);
        Ok(length)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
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
