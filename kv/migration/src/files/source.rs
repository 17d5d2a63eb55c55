//! Opens a file or a pipe, and decompresses it. Must never modify it.

use std::fmt;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Cursor, IsTerminal, Read};
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use console::exit::{self, Failure};
use console::units::rounded_size;

use super::decompression;

/// Number of leading bytes that identify the kind of a file.
const HEAD_BYTES: u64 = 512;
/// Size of a read, in bytes.
const READ_BUFFER_BYTES: usize = 64 << 10;

/// Returns whether a path means standard input, or a pipe that the shell has opened for `<(...)`.
pub fn is_piped(path: &Path) -> bool {
    path.as_os_str() == "-" || path == "/dev/stdin" || path.starts_with("/dev/fd")
}

/// Opens the file or the pipe that a command line names. Also returns its name for messages.
///
/// # Errors
/// If it cannot be opened, or is neither a regular file nor a pipe.
pub fn open(path: &Path) -> Result<(File, String), Failure> {
    let is_stdin = path.as_os_str() == "-";
    let name = if is_stdin { "standard input".to_owned() } else { path.display().to_string() };
    let opened = || match is_stdin {
        true if io::stdin().is_terminal() => Err(io::Error::other("it is a terminal")),
        true => io::stdin().as_fd().try_clone_to_owned().map(File::from),
        false if is_piped(path) || fs::metadata(path)?.is_file() => File::open(path),
        // Opening a named pipe would block until it has a writer.
        false => Err(io::Error::other("it is not a regular file")),
    };
    Ok((opened().map_err(|error| unreadable(&name, &error))?, name))
}

/// Returns the failure for a file that cannot be read or decompressed.
pub fn unreadable(name: &str, error: &io::Error) -> Failure {
    let code = if error.kind() == io::ErrorKind::InvalidData { exit::DATA } else { exit::FAILED };
    Failure::new(code, format!("cannot read {name}: {error}"))
}

/// Shows how much of the files has been read.
#[derive(Clone, Debug, Default)]
pub struct ReadProgress {
    read: Arc<AtomicU64>,
    /// Total size of the files, in bytes; 0 for a pipe.
    size: u64,
}

impl fmt::Display for ReadProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&rounded_size(self.read.load(Relaxed)))?;
        if self.size > 0 { write!(f, " of {}", rounded_size(self.size)) } else { Ok(()) }
    }
}

struct CountingReader(File, Arc<AtomicU64>);

impl Read for CountingReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer).inspect(|count| _ = self.1.fetch_add(*count as u64, Relaxed))
    }
}

/// An open file or pipe.
pub struct InputFile {
    pub name: String,
    /// Whether it is a file, and not compressed.
    pub is_plain: bool,
    /// The first bytes of the content.
    pub head: Vec<u8>,
    pub content: Box<dyn BufRead>,
}

impl InputFile {
    pub fn open(path: &Path, gauge: &mut ReadProgress) -> Result<InputFile, Failure> {
        let (file, name) = open(path)?;
        gauge.size += file.metadata().map_or(0, |it| if it.is_file() { it.len() } else { 0 });
        let failed = |error| unreadable(&name, &error);
        let (mut head, mut content) =
            peek(CountingReader(file, Arc::clone(&gauge.read))).map_err(failed)?;
        let format = decompression::format_of(&head);
        if let Some(format) = format {
            (head, content) = peek(decompression::decompressed(format, content)).map_err(failed)?;
        }
        Ok(InputFile { name, is_plain: format.is_none() && !is_piped(path), head, content })
    }
}

/// Returns the first bytes of an input, and a reader of the whole input including those bytes.
fn peek(mut input: impl Read + 'static) -> io::Result<(Vec<u8>, Box<dyn BufRead>)> {
    let mut head = Vec::new();
    input.by_ref().take(HEAD_BYTES).read_to_end(&mut head)?;
    Ok((
        head.clone(),
        Box::new(BufReader::with_capacity(READ_BUFFER_BYTES, Cursor::new(head).chain(input))),
    ))
}

/// Returns the lines of a short text with their numbers, without empty ones and comments. They are
/// bytes, since the key patterns and passwords of an ACL file need not be UTF-8.
pub fn lines(path: &Path) -> Result<Vec<(usize, Vec<u8>)>, Failure> {
    const MAX_FILE_BYTES: u64 = 16 << 20;
    let ((file, name), mut text) = (open(path)?, Vec::new());
    file.take(MAX_FILE_BYTES + 1)
        .read_to_end(&mut text)
        .map_err(|error| unreadable(&name, &error))?;
    if text.len() as u64 > MAX_FILE_BYTES {
        return Err(Failure::new(exit::DATA, format!("cannot read {name}: it exceeds 16 MiB")));
    }
    let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&text);
    let all = (1..).zip(text.split(|byte| *byte == b'\n').map(|line| line.trim_ascii().to_vec()));
    Ok(all.filter(|(_, line)| !matches!(line[..], [] | [b'#', ..])).collect())
}
