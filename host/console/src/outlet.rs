//! Output of lines to a terminal, a pipe or a file, without waiting for its reader. When too many
//! lines wait, further ones are dropped, and a line in their place says how many. Other processes
//! may share the terminal or pipe, so it is not set to non-blocking mode: a thread does the
//! waiting.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Write};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, poll};

/// Maximum size of the waiting lines in bytes, enough for some thousand lines.
const WAITING: usize = 256 << 10;
/// Pause after a failed write, for example to a full disk.
const REST: Duration = Duration::from_secs(1);

/// A queue of lines to be written. Clones share the same queue.
#[derive(Clone, Debug)]
pub struct Outlet {
    shared: Arc<SharedQueue>,
}

#[derive(Debug, Default)]
struct SharedQueue {
    queue: Mutex<Queue>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct Queue {
    lines: VecDeque<Vec<u8>>,
    bytes: usize,
    /// Number of lines that were dropped after these. Until it is reported, all further lines are
    /// dropped, too.
    lost: u64,
    /// A line is being written.
    writes: bool,
    /// The reader is gone for ever.
    closed: bool,
}

impl Outlet {
    /// Starts a thread that writes to `file`. `tell` formats the line that reports how many lines
    /// were lost; `closed` is called when the reader is gone.
    ///
    /// # Errors
    /// If the thread cannot be started.
    pub fn start(
        file: File,
        tell: impl Fn(u64) -> Vec<u8> + Send + 'static,
        closed: impl FnOnce() + Send + 'static,
    ) -> io::Result<Outlet> {
        let outlet = Outlet { shared: Arc::default() };
        let shared = Arc::clone(&outlet.shared);
        thread::Builder::new().name("lines".to_owned()).spawn(move || {
            shared.write_all(&mut End { file, torn: false }, tell);
            closed();
        })?;
        Ok(outlet)
    }

    /// Queues a line, or several that belong together, with their line ends. Never waits.
    pub fn push(&self, line: Vec<u8>) {
        let mut queue = self.shared.lock();
        let is_full = !queue.lines.is_empty() && queue.bytes + line.len() > WAITING;
        if is_full || queue.lost > 0 {
            queue.lost += 1;
        } else if !queue.closed {
            queue.bytes += line.len();
            queue.lines.push_back(line);
            drop(queue);
            self.shared.changed.notify_all();
        }
    }

    /// Waits until all lines are written, but no longer than `limit`.
    pub fn finish(&self, limit: Duration) {
        let end = Instant::now() + limit;
        let mut queue = self.shared.lock();
        while !queue.closed && (queue.writes || queue.lost > 0 || !queue.lines.is_empty()) {
            let left = end.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return;
            }
            let woken = self.shared.changed.wait_timeout(queue, left);
            queue = woken.unwrap_or_else(PoisonError::into_inner).0;
        }
    }
}

impl SharedQueue {
    /// Locks the queue, even after a panic: it is consistent between any two statements.
    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes lines until the reader is gone.
    fn write_all(&self, end: &mut End, tell: impl Fn(u64) -> Vec<u8>) {
        loop {
            let (line, lost) = self.next();
            let line = line.unwrap_or_else(|| tell(lost));
            match end.write(&line) {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::BrokenPipe => break,
                Err(_) => {
                    self.lock().lost += lost.max(1);
                    thread::sleep(REST);
                }
            }
        }
        *self.lock() = Queue { closed: true, ..Queue::default() };
        self.changed.notify_all();
    }

    /// Waits for the next line. Returns `None` and a number if that many lost lines are to be
    /// reported instead.
    fn next(&self) -> (Option<Vec<u8>>, u64) {
        let mut queue = self.lock();
        queue.writes = false;
        while queue.lines.is_empty() && queue.lost == 0 {
            self.changed.notify_all();
            queue = self.changed.wait(queue).unwrap_or_else(PoisonError::into_inner);
        }
        queue.writes = true;
        match queue.lines.pop_front() {
            Some(line) => {
                queue.bytes -= line.len();
                (Some(line), 0)
            }
            None => (None, std::mem::take(&mut queue.lost)),
        }
    }
}

/// The terminal, pipe or file.
struct End {
    file: File,
    /// The last write ended in the middle of a line.
    torn: bool,
}

impl End {
    fn write(&mut self, line: &[u8]) -> io::Result<()> {
        if self.torn {
            self.write_whole(b"\n")?;
        }
        self.write_whole(line)
    }

    fn write_whole(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            match self.file.write(bytes) {
                Ok(written) => {
                    bytes = &bytes[written..];
                    self.torn = !bytes.is_empty();
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                // Another process has set the shared pipe to non-blocking mode.
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    poll(&mut [PollFd::new(&self.file, PollFlags::OUT)], None)?;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};
    use std::sync::mpsc;

    use super::*;

    fn outlet() -> (Outlet, BufReader<File>, mpsc::Receiver<()>) {
        let (reading, writing) = rustix::pipe::pipe().expect("a pipe");
        let (closed, is_closed) = mpsc::channel();
        let tell = |lost| format!("{lost} lost\n").into_bytes();
        let closed = move || closed.send(()).expect("the test waits for it");
        let outlet = Outlet::start(File::from(writing), tell, closed);
        (outlet.expect("a thread"), BufReader::new(File::from(reading)), is_closed)
    }

    fn next(reader: &mut impl BufRead) -> String {
        let mut line = String::new();
        reader.read_line(&mut line).expect("readable");
        line
    }

    #[test]
    fn what_nobody_reads_is_lost_and_counted_at_its_place() {
        let (outlet, mut reader, _closed) = outlet();
        let long = "x".repeat(1_000);
        let pushed = 2 * WAITING / long.len();
        for number in 0..pushed {
            outlet.push(format!("{number} {long}\n").into_bytes()); // or this would never return
        }
        let whole = |number: usize| format!("{number} {long}\n");
        let mut written = 0;
        let told = loop {
            match next(&mut reader) {
                line if line == whole(written) => written += 1,
                other => break other,
            }
        };
        assert_eq!(told, format!("{} lost\n", pushed - written));
        assert!(written * long.len() >= WAITING - 4 * long.len(), "{written} lines waited");
        outlet.push(b"again\n".to_vec());
        assert_eq!(next(&mut reader), "again\n");
    }

    #[test]
    fn the_end_waits_for_who_reads_and_for_nobody_else() {
        let (outlet, mut reader, closed) = outlet();
        outlet.push(b"read\n".to_vec());
        outlet.finish(Duration::from_secs(30));
        assert_eq!(next(&mut reader), "read\n");

        outlet.push(vec![b'x'; 128 << 10]); // more than a pipe holds
        let begun = Instant::now();
        outlet.finish(Duration::from_millis(50));
        assert!(begun.elapsed() >= Duration::from_millis(50));

        drop(reader);
        closed.recv_timeout(Duration::from_secs(30)).expect("it is told");
        outlet.push(b"nobody\n".to_vec());
        outlet.finish(Duration::from_secs(30));
        assert!(begun.elapsed() < Duration::from_secs(30), "nothing is waited for");
    }

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs /dev/full")]
    fn a_full_disk_costs_lines_and_no_more() {
        let full = File::options().write(true).open("/dev/full").expect("Linux has it");
        let outlet =
            Outlet::start(full, |_| b"lost\n".to_vec(), || panic!("it may have room again"));
        let outlet = outlet.expect("a thread");
        outlet.push(b"line\n".to_vec());
        outlet.finish(Duration::from_millis(50));
        outlet.push(b"line\n".to_vec());
    }
}
