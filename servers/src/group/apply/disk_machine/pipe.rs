//! Runs a writer function on its own thread, and returns the written bytes as chunks. Chunk
//! boundaries depend only on the bytes, and at most three chunks are in memory.

use std::io::{self, Write};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread::JoinHandle;

use super::engine::ViewWriter;
use crate::machine::Chunks;
use crate::machine::typed::large_thread;
use crate::os::threads::spawn_when_possible;

/// Size of each chunk but the last, in bytes. Digests depend on it.
pub const CHUNK_BYTES: usize = 256 << 10;

/// Yields at least one chunk, unless the writing function fails. Dropping the pipe makes that
/// function's next write fail.
pub struct Pipe {
    /// The function that writes the data. It is taken and started on its own thread when the first
    /// chunk is requested.
    source: Option<ViewWriter>,
    running: Option<Running>,
    error: Option<io::Error>,
}

struct Running {
    chunks: Receiver<Vec<u8>>,
    thread: JoinHandle<io::Result<()>>,
}

impl Pipe {
    /// Creates a pipe that has not started `source` yet.
    pub fn new(source: ViewWriter) -> Pipe {
        Pipe { source: Some(source), running: None, error: None }
    }
}

fn start(source: ViewWriter) -> Running {
    let (sender, chunks) = mpsc::sync_channel(1);
    let work = move || {
        let mut inlet = PipeWriter { chunk: Vec::new(), sender };
        source(&mut inlet)?;
        inlet.send()
    };
    Running { chunks, thread: spawn_when_possible(|| large_thread("view"), work) }
}

impl Chunks for Pipe {
    fn next(&mut self) -> Option<Vec<u8>> {
        if let Some(source) = self.source.take() {
            self.running = Some(start(source));
        }
        let chunk = self.running.as_ref()?.chunks.recv().ok();
        if chunk.is_none() {
            let ended = self.running.take()?.thread.join();
            self.error = ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic)).err();
        }
        chunk
    }

    fn take_read_error(&mut self) -> Option<io::Error> {
        self.error.take()
    }
}

impl Drop for Pipe {
    fn drop(&mut self) {
        if let Some(Running { chunks, thread }) = self.running.take() {
            drop(chunks);
            drop(thread.join()); // the view must be closed before its files are removed
        }
    }
}

struct PipeWriter {
    chunk: Vec<u8>,
    sender: SyncSender<Vec<u8>>,
}

impl PipeWriter {
    fn send(&mut self) -> io::Result<()> {
        let sent = self.sender.send(std::mem::take(&mut self.chunk));
        sent.map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

impl Write for PipeWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.chunk.len() == CHUNK_BYTES && !bytes.is_empty() {
            self.send()?;
            self.chunk.reserve(CHUNK_BYTES + 1); // a snapshot adds its mark
        }
        let taken = bytes.len().min(CHUNK_BYTES - self.chunk.len());
        self.chunk.extend_from_slice(&bytes[..taken]);
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
