//! Storage at an rclone path. The commands are chosen so that credentials for this path alone are
//! enough, and so that only `list` makes listing requests.

mod environment;
mod log_parsing;

use std::collections::BTreeMap;
use std::env;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, ErrorKind, Seek};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::{Mutex, OnceLock, PoisonError};

use admin::backup_file::Target;
use console::logging;
use rustix::fs::Mode;
use rustix::process::umask;
use serde::Deserialize;

use self::log_parsing::{error_from_log, inner_paths_from_log};
use super::{Listing, Storage, UNFINISHED_SUFFIX};
use crate::storage::temporary::{spool, temporary};

/// Flags for every rclone command. Retries are limited, because callers retry and report the reason
/// themselves. Prompts are disabled, because they would read from the data being uploaded.
const FLAGS: [&str; 6] = [
    "--stats=0",
    "--retries=1",
    "--low-level-retries=3",
    "--contimeout=10s",
    "--timeout=1m",
    "--ask-password=false",
];
/// The variable that stops rclone from starting each upload with a request to create the bucket.
const NO_CHECK_BUCKET: &str = "RCLONE_S3_NO_CHECK_BUCKET";
/// Size below which rclone is allowed to buffer a file in memory, and so uploads it in one request.
const MAX_BUFFERED_UPLOAD: u64 = 64 << 20;
/// Size from which rclone must know a stream's length, since S3 limits the number of parts.
const MIN_SIZED_UPLOAD: u64 = 32 << 30;
/// Maximum number of names that are looked up to check a password.
const MAX_NAMES_TRIED: usize = 4;

/// The [`Storage`] for one rclone remote.
#[derive(Default)]
pub struct Rclone {
    /// Whether rclone runs in its own process group, which Ctrl-C does not reach.
    is_in_background: bool,
    backend: OnceLock<Backend>,
    /// Those of the backend's inner paths whose remotes may encrypt.
    encrypting_inner_paths: OnceLock<Vec<PathBuf>>,
    undecryptable_warning: OnceLock<()>,
}

/// The output of `rclone backend features`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Backend {
    features: BTreeMap<String, bool>,
    /// The paths in other remotes to which this one leads, such as the target of an alias.
    #[serde(skip)]
    inner_paths: Vec<PathBuf>,
}

impl Backend {
    fn has(&self, feature: &str) -> Option<bool> {
        self.features.get(feature).copied()
    }

    /// Returns whether the backend wraps another remote. `crypt` does, and may be hidden beneath
    /// any other that does.
    fn may_encrypt(&self) -> bool {
        self.has("UnWrap") == Some(true)
    }

    /// Returns whether a file is visible while it is uploaded, and can be renamed afterwards.
    /// Neither holds for object stores. Before 1.63, rclone does not report the former.
    fn needs_temporary_names(&self) -> bool {
        self.has("Move") == Some(true)
            && self.has("PartialUploads").unwrap_or(self.has("DuplicateFiles") != Some(true))
    }
}

impl Storage for Rclone {
    fn list(&self, directory: &Path) -> io::Result<Listing> {
        let listing = self.list_decrypted(directory)?;
        if listing.is_empty() {
            for path in self.encrypting_paths(directory)? {
                self.list_nearest_parent(path)?;
            }
        }
        Ok(listing)
    }

    fn has(&self, file: &Path) -> io::Result<bool> {
        Ok(!self.on_file(&["lsf"], file, Stdio::piped())?.is_empty())
    }

    fn read(&self, file: &Path) -> io::Result<Vec<u8>> {
        self.on_file(&["cat"], file, Stdio::piped())
    }

    fn read_start(&self, file: &Path, length: u64) -> io::Result<Vec<u8>> {
        self.on_file(&["cat", &format!("--count={length}")], file, Stdio::piped())
    }

    fn open(&self, file: &Path) -> io::Result<File> {
        let copy = temporary().map_err(io::Error::other)?;
        self.on_file(&["cat"], file, copy.try_clone()?.into()).map(|_| copy)
    }

    fn write(&self, file: &Path, bytes: &[u8]) -> io::Result<()> {
        self.upload(file, spooled(bytes)?)
    }

    fn publish(&self, file: &Path, staged: Target) -> io::Result<()> {
        self.upload(file, staged.file().try_clone()?)
    }

    fn remove(&self, directory: &Path, names: &[String]) -> io::Result<()> {
        self.on_files(&["delete"], directory, names, Stdio::null()).map(drop)
    }

    fn check_names(&self, directory: &Path) -> io::Result<bool> {
        for path in self.encrypting_paths(directory)? {
            let nearest = match self.list_decrypted(path)? {
                listing if listing.is_empty() => self.list_nearest_parent(path)?,
                listing => Some((path.to_owned(), listing)),
            };
            if let Some((parent, listing)) = nearest
                && listing.iter().take(MAX_NAMES_TRIED).all(|entry| self.is_garbled(&parent, entry))
            {
                return Err(wrong_password());
            }
        }
        if !self.backend(directory)?.may_encrypt() {
            return Ok(false);
        }
        // Only `crypt` itself has this command. If it leaves names readable, it adds a suffix.
        let (words, paths) = (["backend", "encode"], [as_directory(directory), "name".into()]);
        let encoded = self.run(&words, &paths, Stdio::null(), Stdio::piped());
        Ok(encoded.is_ok_and(|done| !done.stdout.is_empty() && !done.stdout.starts_with(b"name")))
    }
}

impl Rclone {
    pub fn in_background() -> Rclone {
        Rclone { is_in_background: true, ..Rclone::default() }
    }

    fn backend(&self, directory: &Path) -> io::Result<&Backend> {
        if let Some(known) = self.backend.get() {
            return Ok(known);
        }
        let backend = self.ask_backend(directory)?;
        Ok(self.backend.get_or_init(|| backend))
    }

    fn ask_backend(&self, directory: &Path) -> io::Result<Backend> {
        let words = ["backend", "features", "--log-level=DEBUG"];
        let done = self.run(&words, &[as_directory(directory)], Stdio::null(), Stdio::piped());
        let done = done.map_err(io::Error::other)?;
        let inner_paths = inner_paths_from_log(&String::from_utf8_lossy(&done.stderr));
        Ok(Backend { inner_paths, ..serde_json::from_slice(&done.stdout)? })
    }

    /// Returns the paths at and above which a wrong password can show. A remote such as an alias may
    /// lead to a directory within a `crypt` remote, and then cannot list what is above that.
    fn encrypting_paths<'a>(&'a self, directory: &'a Path) -> io::Result<Vec<&'a Path>> {
        let backend = self.backend(directory)?;
        let inner = self.encrypting_inner_paths.get_or_init(|| {
            let may_encrypt =
                |path: &&PathBuf| self.ask_backend(path).is_ok_and(|it| it.may_encrypt());
            backend.inner_paths.iter().filter(may_encrypt).cloned().collect()
        });
        let own = backend.may_encrypt().then_some(directory);
        Ok(own.into_iter().chain(inner.iter().map(PathBuf::as_path)).collect())
    }

    /// Fails if the directory has files, but the password of a `crypt` remote fits none of them.
    fn list_decrypted(&self, directory: &Path) -> io::Result<Listing> {
        // Use the debug level, the only one at which old versions mention names that they cannot
        // decrypt.
        let words =
            ["lsf", "--format=sp", "--separator=;", "--dir-slash=false", "--log-level=DEBUG"];
        let path = [as_directory(directory)];
        let done = match self.run(&words, &path, Stdio::null(), Stdio::piped()) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Listing::new()),
            done => done?,
        };
        let file = |line: &str| {
            let (size, name) = line.split_once(';')?;
            Some((name.to_owned(), size.parse().unwrap_or(0))) // a directory's size is -1
        };
        let listing =
            Listing::from_iter(String::from_utf8_lossy(&done.stdout).lines().filter_map(file));
        if String::from_utf8_lossy(&done.stderr).contains("Skipping undecryptable") {
            // A wrong password decrypts a few names by chance, to random bytes.
            if !listing.iter().any(|(name, _)| name.bytes().all(|it| it.is_ascii_graphic())) {
                return Err(wrong_password());
            }
            self.undecryptable_warning.get_or_init(|| {
                logging::say(
                    "raft: warning: rclone cannot decrypt the names of some files in this \
                     location. If another password was used for them, they may be the newer \
                     backups",
                );
            });
        }
        Ok(listing)
    }

    /// Lists the nearest directory above this one that has entries. With a wrong password, the name of
    /// a directory is encrypted to one that does not exist, so only those above it show the mistake.
    fn list_nearest_parent(&self, directory: &Path) -> io::Result<Option<(PathBuf, Listing)>> {
        let (mut parent, mut name) = split(directory);
        while !name.is_empty() {
            match self.list_decrypted(&parent) {
                Ok(above) if above.is_empty() => (parent, name) = split(&parent),
                Ok(above) => return Ok(Some((parent, above))),
                Err(error) if error.kind() == ErrorKind::InvalidData => return Err(error),
                Err(_) => break, // the key may not be allowed to list there
            }
        }
        Ok(None)
    }

    /// Returns whether an entry of a listing does not exist under its name. With `obfuscate`, every
    /// password decodes every name, but only the right one encodes the result to that name again.
    fn is_garbled(&self, directory: &Path, (name, size): &(String, u64)) -> bool {
        let mut path = as_directory(directory);
        path.push(name);
        if *size > 0 {
            return matches!(self.has(path.as_ref()), Ok(false));
        }
        match self.run(&["lsf"], &[as_directory(path.as_ref())], Stdio::null(), Stdio::piped()) {
            Ok(done) => {
                let can_be_empty = |it: &Backend| it.has("CanHaveEmptyDirectories") == Some(true);
                done.stdout.is_empty() && !self.backend.get().is_some_and(can_be_empty)
            }
            Err(error) => error.kind() == ErrorKind::NotFound,
        }
    }

    /// Uploads a file so that it appears under its name only when it is complete.
    fn upload(&self, file: &Path, content: File) -> io::Result<()> {
        let (directory, name) = split(file);
        if !self.backend(&directory)?.needs_temporary_names() {
            return self.upload_in_place(file, content);
        }
        let ending = format!(".{:08x}{UNFINISHED_SUFFIX}", rand::random::<u32>());
        let mut paths = [OsString::from(file), file.into()];
        paths[0].push(&ending);
        let rename = |flag| self.run(&["moveto", flag], &paths, Stdio::null(), Stdio::null());
        // The first way replaces a file atomically, if the remote can. The second deletes it first.
        let renamed = self
            .upload_in_place(paths[0].as_ref(), content)
            .and_then(|()| rename("--no-check-dest").or_else(|_| rename("--ignore-times")));
        if renamed.is_err() {
            let _ = self.remove(&directory, &[name + &ending]); // otherwise a later run removes it
        }
        renamed.map(drop)
    }

    /// Uploads directly to the final name. The content comes from a file, since a pipe would look
    /// complete if this process died.
    fn upload_in_place(&self, file: &Path, mut content: File) -> io::Result<()> {
        content.rewind()?;
        let flag = match content.metadata()?.len() {
            // rclone rounds other cutoffs, at times down to the size, and then uploads in parts.
            size @ ..MAX_BUFFERED_UPLOAD => {
                Some(format!("--streaming-upload-cutoff={}M", (size >> 20) + 1))
            }
            size @ MIN_SIZED_UPLOAD.. => Some(format!("--size={size}")),
            _ => None,
        };
        let words = Vec::from_iter(["rcat"].into_iter().chain(flag.as_deref()));
        self.run(&words, &[file.into()], content.into(), Stdio::null()).map(drop)
    }

    fn on_file(&self, command: &[&str], file: &Path, output: Stdio) -> io::Result<Vec<u8>> {
        let (directory, name) = split(file);
        self.on_files(command, &directory, &[name], output)
    }

    /// Runs a command on the named files of a directory. Given the path of a file instead, rclone
    /// would list its directory, and before 1.72 would mistake a file whose request fails for an
    /// empty directory.
    fn on_files(
        &self,
        command: &[&str],
        directory: &Path,
        names: &[String],
        output: Stdio,
    ) -> io::Result<Vec<u8>> {
        let names = spooled(names.join("\n").as_bytes())?;
        let words = [command, &["--no-traverse", "--files-from-raw=-"]].concat();
        Ok(self.run(&words, &[as_directory(directory)], names.into(), output)?.stdout)
    }

    fn run(
        &self,
        words: &[&str],
        paths: &[OsString],
        input: Stdio,
        output: Stdio,
    ) -> io::Result<Output> {
        let mut command = Command::new("rclone");
        command.args(words).args(FLAGS).arg("--").args(paths);
        for (variable, _) in env::vars_os().filter(|(name, _)| environment::is_withheld(name)) {
            command.env_remove(variable);
        }
        // Otherwise rclone logs in the journal's format, or directly to the journal, bypassing this
        // process.
        command.env_remove("JOURNAL_STREAM").env_remove("INVOCATION_ID");
        command.env(NO_CHECK_BUCKET, env::var_os(NO_CHECK_BUCKET).unwrap_or("true".into()));
        if self.is_in_background {
            command.process_group(0);
        }
        command.stdin(input).stdout(output).stderr(Stdio::piped());
        let done =
            spawn_private(&mut command).and_then(Child::wait_with_output).map_err(|error| {
                io::Error::other(format!("it is an rclone path, but rclone cannot be run: {error}"))
            })?;
        let kind = match done.status.code() {
            Some(0) => return Ok(done),
            Some(3 | 4) => ErrorKind::NotFound,
            _ => ErrorKind::Other,
        };
        let why = error_from_log(&String::from_utf8_lossy(&done.stderr));
        Err(io::Error::new(kind, format!("rclone: {}", why.unwrap_or(done.status.to_string()))))
    }
}

fn wrong_password() -> io::Error {
    let text = "it has files, but rclone cannot decrypt their names; check the password of the crypt \
                remote";
    io::Error::new(ErrorKind::InvalidData, text)
}

/// Starts a process whose files and directories only their owner can access. rclone has no option
/// for that, and safe Rust cannot set a child's umask, so the child inherits it.
fn spawn_private(command: &mut Command) -> io::Result<Child> {
    static UMASK: Mutex<()> = Mutex::new(());
    let _exclusive = UMASK.lock().unwrap_or_else(PoisonError::into_inner);
    let usual = umask(Mode::RWXG | Mode::RWXO);
    let child = command.spawn();
    umask(usual);
    child
}

/// Returns the directory of a path, and its last part, which is empty at the root of a remote.
pub fn split(path: &Path) -> (PathBuf, String) {
    let path = path.to_string_lossy();
    let trimmed = path.trim_end_matches('/');
    let (directory, name) = trimmed.split_at(trimmed.rfind(['/', ':']).map_or(0, |at| at + 1));
    (directory.into(), name.to_owned())
}

/// Appends a slash to a path. Without it, rclone first asks for an object of that name, which is
/// outside the path.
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
