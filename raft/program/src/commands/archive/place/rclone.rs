//! Backups at a path of rclone. Its commands are chosen so that a key for this path is enough, and
//! so that only `list` lists.

use std::env;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, ErrorKind, Seek};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use admin::backup::Target;
use console::text;

use super::{Listing, Storage};
use crate::commands::backup::content::{spool, temporary};

/// Callers retry by themselves, and report why.
const FLAGS: [&str; 5] =
    ["--stats=0", "--retries=1", "--low-level-retries=3", "--contimeout=10s", "--timeout=1m"];
/// Without it, each upload begins with a request to create the bucket.
const NO_CHECK_BUCKET: &str = "RCLONE_S3_NO_CHECK_BUCKET";
/// Size below which rclone gets to hold a file in memory, and so uploads it in one request.
const SHORT_STREAM: u64 = 64 << 20;
/// Size from which rclone must know a stream's length, since S3 limits the number of parts.
const LONG_STREAM: u64 = 32 << 30;

pub enum Rclone {
    Foreground,
    /// In a process group of its own, which Ctrl-C does not reach.
    Background,
}

impl Storage for Rclone {
    fn list(&self, directory: &Path) -> io::Result<Listing> {
        let words = ["lsf", "--format=sp", "--separator=;", "--dir-slash=false"];
        let lines = self.run(&words, as_directory(directory), Stdio::null(), Stdio::piped())?;
        let file = |line: &str| {
            let (size, name) = line.split_once(';')?;
            Some((name.to_owned(), size.parse().unwrap_or(0))) // that of a directory is -1
        };
        Ok(String::from_utf8_lossy(&lines).lines().filter_map(file).collect())
    }

    fn has(&self, file: &Path) -> io::Result<bool> {
        Ok(!self.on_file("lsf", file, Stdio::piped())?.is_empty())
    }

    fn read(&self, file: &Path) -> io::Result<Vec<u8>> {
        self.on_file("cat", file, Stdio::piped())
    }

    fn open(&self, file: &Path) -> io::Result<File> {
        let copy = temporary().map_err(io::Error::other)?;
        self.on_file("cat", file, copy.try_clone()?.into()).map(|_| copy)
    }

    fn write(&self, file: &Path, bytes: &[u8]) -> io::Result<()> {
        self.upload(file, spooled(bytes)?)
    }

    fn publish(&self, file: &Path, staged: Target) -> io::Result<()> {
        self.upload(file, staged.file().try_clone()?)
    }

    fn remove(&self, directory: &Path, names: &[String]) -> io::Result<()> {
        self.on_files("delete", directory, names, Stdio::null()).map(drop)
    }
}

impl Rclone {
    /// The content comes from a file, since a pipe would seem to be complete if this process died.
    fn upload(&self, file: &Path, mut content: File) -> io::Result<()> {
        content.rewind()?;
        let flag = match content.metadata()?.len() {
            size @ ..SHORT_STREAM => Some(format!("--streaming-upload-cutoff={}B", size + 1)),
            size @ LONG_STREAM.. => Some(format!("--size={size}")),
            _ => None,
        };
        let words = Vec::from_iter(["rcat"].into_iter().chain(flag.as_deref()));
        self.run(&words, file.into(), content.into(), Stdio::null()).map(drop)
    }

    fn on_file(&self, command: &str, file: &Path, output: Stdio) -> io::Result<Vec<u8>> {
        let path = file.to_string_lossy();
        let (directory, name) = path.split_at(path.rfind(['/', ':']).map_or(0, |at| at + 1));
        self.on_files(command, directory.as_ref(), &[name.to_owned()], output)
    }

    /// Given the path of a file, rclone would list its directory. Before 1.72, it would also take a
    /// file whose request fails for an empty directory.
    fn on_files(
        &self,
        command: &str,
        directory: &Path,
        names: &[String],
        output: Stdio,
    ) -> io::Result<Vec<u8>> {
        let names = spooled(names.join("\n").as_bytes())?;
        let words = [command, "--no-traverse", "--files-from-raw=-"];
        self.run(&words, as_directory(directory), names.into(), output)
    }

    fn run(
        &self,
        words: &[&str],
        path: OsString,
        input: Stdio,
        output: Stdio,
    ) -> io::Result<Vec<u8>> {
        let mut command = Command::new("rclone");
        command.args(words).args(FLAGS).arg("--").arg(path);
        command.env(NO_CHECK_BUCKET, env::var_os(NO_CHECK_BUCKET).unwrap_or("true".into()));
        if let Rclone::Background = self {
            command.process_group(0);
        }
        let done = command.stdin(input).stdout(output).output().map_err(|error| {
            io::Error::other(format!("it is an rclone path, but rclone cannot be run: {error}"))
        })?;
        let kind = match done.status.code() {
            Some(0) => return Ok(done.stdout),
            Some(3 | 4) => ErrorKind::NotFound,
            _ => ErrorKind::Other,
        };
        let why = reason(&String::from_utf8_lossy(&done.stderr));
        Err(io::Error::new(kind, format!("rclone: {}", why.unwrap_or(done.status.to_string()))))
    }
}

/// Without the slash, rclone first asks for an object of that name, which is outside of the path.
fn as_directory(path: &Path) -> OsString {
    let mut text = OsString::from(path);
    if !matches!(text.as_encoded_bytes().last(), Some(b'/' | b':')) {
        text.push("/");
    }
    text
}

fn spooled(bytes: &[u8]) -> io::Result<File> {
    let mut file = spool(bytes, "the input of rclone").map_err(io::Error::other)?;
    file.rewind().map(|()| file)
}

/// Returns the first error in rclone's log, since later ones only count them, or else the last
/// message. A message begins with a date and a time, and can have several lines.
fn reason(log: &str) -> Option<String> {
    let mut messages = Vec::<Vec<&str>>::new();
    for line in log.lines() {
        let is_dated = line.get(..10).is_some_and(|date| date.matches('/').count() == 2);
        let words = line.split_whitespace().skip(if is_dated { 2 } else { 0 });
        match messages.last_mut() {
            Some(message) if !is_dated => message.extend(words),
            _ => messages.push(words.collect()),
        }
    }
    let error = messages.iter().find_map(|words| words.strip_prefix(&["ERROR", ":"]));
    let words = error.or(messages.last().map(Vec::as_slice))?;
    Some(text::plain(words.join(" ").trim_start_matches([':', ' '])))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_keeps_its_reason() {
        let notice = "2027/01/03 03:53:32 NOTICE: Config file \"rclone.conf\" not found\n";
        let failed = "2027/01/03 03:53:32 Failed to cat: Forbidden\n\tstatus code: 403\n";
        let expected = "Failed to cat: Forbidden status code: 403";
        assert_eq!(reason(&[notice, failed].concat()).unwrap(), expected);
        let error = "2027/01/03 03:53:32 ERROR : a: Couldn't delete: AccessDenied\n";
        let expected = "a: Couldn't delete: AccessDenied";
        assert_eq!(reason(&[notice, error, failed].concat()).unwrap(), expected);
    }
}
