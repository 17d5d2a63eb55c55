//! One connection over a link. Must never pass another byte after it has dropped one.

use std::collections::VecDeque;
use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::sync::watch::Receiver;
use tokio::time::{Instant, sleep, sleep_until};

use super::{Condition, Cut};

/// Maximum number of bytes that are read at once.
const CHUNK: usize = 64 << 10;
/// Number of bytes waiting in a slow link above which no more are read, so that the sender has to
/// wait.
const MOST_WAITING: usize = 16 << 20;
/// Number of chunks per second in which a throttled link passes its bytes.
const CHUNKS_A_SECOND: u64 = 50;
/// Maximum time to keep a connection over a silent link. If the opener's end is not seen within
/// this time, it is hidden behind bytes that fill the buffers. Nodes give up far earlier.
const LONGEST_SILENCE: Duration = Duration::from_secs(60);

/// Serves a connection that was opened, until one end closes it or the link is cut.
pub async fn serve(opened: TcpStream, target: SocketAddr, conditions: Receiver<Condition>) {
    let mut cuts = conditions.clone();
    let mut onward = None;
    tokio::select! {
        biased;
        _ = cuts.wait_for(|condition| condition.cut.is_some()) => {}
        // Errors do not matter here: both ends notice that the connection has ended.
        _ = pass(&opened, target, &mut onward, conditions) => return,
    }
    // In a black hole, neither end learns that the other has closed. Bytes that were only partly
    // written stay so.
    tokio::select! {
        _ = cuts.wait_for(|condition| condition.cut != Some(Cut::Silent)) => {}
        () = hung_up(&opened) => {}
        () = sleep(LONGEST_SILENCE) => {}
    }
}

/// Passes bytes in both directions until one end closes.
async fn pass(
    opened: &TcpStream,
    target: SocketAddr,
    onward: &mut Option<TcpStream>,
    conditions: Receiver<Condition>,
) -> io::Result<()> {
    let onward = onward.insert(TcpStream::connect(target).await?);
    opened.set_nodelay(true)?;
    onward.set_nodelay(true)?;
    tokio::select! {
        ended = forward(opened, onward, conditions.clone()) => ended,
        ended = backward(onward, opened, conditions) => ended,
    }
}

/// Passes bytes from the opener, delayed and throttled as the link's condition says, until the
/// opener closes and all its bytes have passed.
async fn forward(
    from: &TcpStream,
    to: &TcpStream,
    mut conditions: Receiver<Condition>,
) -> io::Result<()> {
    let mut waiting = HeldBytes::default();
    let mut open = true;
    loop {
        let condition = *conditions.borrow_and_update();
        if condition.cut.is_some() {
            return pending().await; // drops the bytes that were read
        }
        let due = waiting.due(condition);
        if due.is_some_and(|due| due <= Instant::now()) {
            write(to, &waiting.take(condition)).await?;
            continue;
        }
        if due.is_none() && !open {
            return Ok(());
        }
        tokio::select! {
            changed = conditions.changed() => changed.map_err(io::Error::other)?,
            () = until(due) => {}
            chunk = read(from), if open && waiting.bytes < MOST_WAITING => match chunk? {
                Some(chunk) => waiting.put(chunk),
                None => open = false,
            },
        }
    }
}

/// Passes bytes back to the opener, without delay, until the other end closes.
async fn backward(
    from: &TcpStream,
    to: &TcpStream,
    conditions: Receiver<Condition>,
) -> io::Result<()> {
    while let Some(chunk) = read(from).await? {
        if conditions.borrow().cut.is_some() {
            return pending().await;
        }
        write(to, &chunk).await?;
    }
    Ok(())
}

/// Bytes that were read and have not passed yet.
#[derive(Debug)]
struct HeldBytes {
    /// Chunks in order, each with the time when it was read.
    chunks: VecDeque<(Instant, Bytes)>,
    bytes: usize,
    /// Time when the throttle lets the next chunk pass.
    free_at: Instant,
}

impl Default for HeldBytes {
    fn default() -> HeldBytes {
        HeldBytes { chunks: VecDeque::new(), bytes: 0, free_at: Instant::now() }
    }
}

impl HeldBytes {
    fn put(&mut self, chunk: Bytes) {
        self.bytes += chunk.len();
        self.chunks.push_back((Instant::now(), chunk));
    }

    /// Returns when the next chunk is to pass, if there is one.
    fn due(&self, condition: Condition) -> Option<Instant> {
        let (read, _) = self.chunks.front()?;
        let arrives = *read + condition.delay;
        Some(if condition.rate.is_some() { arrives.max(self.free_at) } else { arrives })
    }

    /// Removes and returns the next chunk, or the part of it that the throttle lets pass at once.
    fn take(&mut self, condition: Condition) -> Bytes {
        let Some((_, chunk)) = self.chunks.front_mut() else { return Bytes::new() };
        let most = condition.rate.map_or(u64::MAX, |rate| (rate / CHUNKS_A_SECOND).max(1));
        let part = chunk.split_to(chunk.len().min(usize::try_from(most).unwrap_or(usize::MAX)));
        if !chunk.has_remaining() {
            self.chunks.pop_front();
        }
        self.bytes -= part.len();
        if let Some(rate) = condition.rate {
            let pause = Duration::from_secs_f64(part.len() as f64 / rate as f64);
            self.free_at = Instant::now().max(self.free_at) + pause;
        }
        part
    }
}

async fn until(due: Option<Instant>) {
    match due {
        Some(due) => sleep_until(due).await,
        None => pending().await,
    }
}

/// Reads the next bytes; `None` at the end. Can be cancelled without losing bytes.
async fn read(from: &TcpStream) -> io::Result<Option<Bytes>> {
    loop {
        from.readable().await?;
        // Allocated only when there are bytes, so that idle connections need no buffer.
        let mut chunk = BytesMut::with_capacity(CHUNK);
        match from.try_read_buf(&mut chunk) {
            Ok(0) => return Ok(None),
            Ok(_) => return Ok(Some(chunk.freeze())),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
    }
}

async fn write(to: &TcpStream, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        to.writable().await?;
        match to.try_write(bytes) {
            Ok(written) => bytes = &bytes[written..],
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Waits until the other end closes, without reading the bytes that it sent before.
async fn hung_up(stream: &TcpStream) {
    while let Ok(ready) = stream.ready(Interest::READABLE).await {
        if ready.is_read_closed() {
            return;
        }
        // Unread bytes keep the stream ready. Reporting `WouldBlock` clears that, so that the next
        // call of `ready` sleeps until something changes.
        let unread = || Err::<(), _>(io::ErrorKind::WouldBlock.into());
        let _ = stream.try_io(Interest::READABLE, unread);
    }
}
