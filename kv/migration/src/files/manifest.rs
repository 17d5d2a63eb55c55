//! The manifest of a directory of append-only files, from Redis 7 on. It has a line such as `file
//! appendonly.aof.2.incr.aof seq 2 type i` for the base, for each increment, and for each obsolete
//! file. Must never accept an incomplete set of files.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use console::exit::{self, Failure};
use console::split;

use super::source::{is_piped, lines, unreadable};
use crate::quoting::quote_word;

const BASE: u8 = b'b';
const INCREMENT: u8 = b'i';
const HISTORY: u8 = b'h';

/// A line of a manifest.
struct ManifestEntry {
    name: Vec<u8>,
    sequence: u64,
    kind: u8,
}

/// Returns the files of a directory or a manifest in the order in which they are applied; `None` if
/// the path is something else.
pub fn files(path: &Path) -> Result<Option<Vec<PathBuf>>, Failure> {
    if path.is_dir() {
        return files_of(&manifest_in(path)?).map(Some);
    } else if is_manifest(path) {
        return files_of(path).map(Some);
    }
    if is_piped(path) || !path.exists() || parse_file_name(path).is_none() {
        return Ok(None);
    }
    let text = format!(
        "{} is only one part of a multi-part AOF, which consists of a base file and incremental \
         files; specify the directory that contains the manifest. To load only this part, pass it \
         through a pipe",
        path.display()
    );
    Err(Failure::new(exit::DATA, text))
}

fn is_manifest(path: &Path) -> bool {
    path.extension() == Some("manifest".as_ref())
}

fn name_of(path: &Path) -> &[u8] {
    path.file_name().unwrap_or_default().as_bytes()
}

/// Parses a file name such as `appendonly.aof.2.incr.aof.gz`. The entry's name is the part before
/// the sequence number.
fn parse_file_name(path: &Path) -> Option<ManifestEntry> {
    let parts = Vec::from_iter(name_of(path).split(|byte| *byte == b'.'));
    parts.windows(3).zip(0..).find_map(|(three, at)| {
        let kind = match three[1..] {
            [b"base", b"rdb" | b"aof"] => BASE,
            [b"incr", b"aof"] => INCREMENT,
            _ => return None,
        };
        Some(ManifestEntry { name: parts[..at].join(&b'.'), sequence: number(three[0])?, kind })
    })
}

fn number(word: &[u8]) -> Option<u64> {
    str::from_utf8(word).ok()?.parse().ok()
}

fn paths_in(directory: &Path) -> Result<Vec<PathBuf>, Failure> {
    let directory = if directory.as_os_str().is_empty() { Path::new(".") } else { directory };
    let paths = fs::read_dir(directory).and_then(|all| all.map(|each| Ok(each?.path())).collect());
    paths.map_err(|error| unreadable(&directory.display().to_string(), &error))
}

fn manifest_in(directory: &Path) -> Result<PathBuf, Failure> {
    // Redis writes a new manifest under the prefix `temp-`, and macOS archives add files with `._`.
    let is_ignored =
        |path: &Path| [&b"temp-"[..], b"._"].iter().any(|it| name_of(path).starts_with(it));
    let mut found = paths_in(directory)?;
    found.retain(|path| is_manifest(path) && !is_ignored(path));
    let cause = match found.len() {
        1 => return Ok(found.remove(0)),
        0 => {
            "it is not a regular file, and contains no AOF manifest; specify a file such as \
             dump.rdb, or a directory such as appendonlydir"
        }
        _ => "it has several manifests; specify one of them",
    };
    Err(Failure::new(exit::FAILED, format!("cannot read {}: {cause}", directory.display())))
}

fn files_of(manifest: &Path) -> Result<Vec<PathBuf>, Failure> {
    let wrong =
        |cause: String| Failure::new(exit::DATA, format!("{}: {cause}", manifest.display()));
    let (mut all, directory): (Vec<ManifestEntry>, _) = (Vec::new(), manifest.with_file_name(""));
    for (number, line) in lines(manifest)? {
        let new = parse(&line).map_err(|cause| wrong(format!("line {number} {cause}")))?;
        let before = all.iter().rfind(|before| before.kind == new.kind);
        if before.is_some_and(|before| new.kind == BASE || before.sequence >= new.sequence) {
            return Err(wrong(format!(
                "line {number} lists a second base file, or is out of order"
            )));
        } else if before.is_some_and(|before| new.sequence - before.sequence > 1) {
            return Err(wrong(format!("an incremental file is missing before line {number}")));
        }
        all.extend(Some(new).filter(|new| new.kind != HISTORY));
    }
    all.sort_by_key(|listed| listed.kind != BASE);
    let path_of = |listed: &ManifestEntry| directory.join(OsStr::from_bytes(&listed.name));
    if let Some(missing) = all.iter().find(|listed| !path_of(listed).exists()) {
        return Err(wrong(format!("it lists {}, which is missing", quote_word(&missing.name))));
    }
    let is_unlisted = |path: &&PathBuf| {
        parse_file_name(path).is_some_and(|found| {
            let last = all.iter().rfind(|listed| listed.kind == found.kind);
            Some(&found.name[..]) == name_of(manifest).strip_suffix(b".manifest")
                && last.is_none_or(|last| found.kind == INCREMENT && found.sequence > last.sequence)
                && path.metadata().is_ok_and(|file| file.len() > 0)
        })
    };
    if let Some(path) = paths_in(&directory)?.iter().find(is_unlisted) {
        let name = quote_word(name_of(path));
        return Err(wrong(format!(
            "it does not list {name}: it is truncated, or older than that file"
        )));
    }
    if all.is_empty() {
        return Err(wrong("it lists no file".to_owned()));
    }
    Ok(all.iter().map(path_of).collect())
}

/// Parses a line, which consists of key-value pairs in any order. Newer servers write more pairs.
fn parse(line: &[u8]) -> Result<ManifestEntry, &'static str> {
    const INVALID: &str = "does not have the form: file NAME seq NUMBER type b";
    let is_space = |byte: u8| byte.is_ascii_whitespace();
    let words = split::words(line, is_space, is_space).or(Err(INVALID))?;
    let (pairs, []) = words.as_chunks() else { return Err(INVALID) };
    let value = |wanted: &[u8]| {
        let pair = pairs.iter().find(|[name, _]| name.eq_ignore_ascii_case(wanted));
        pair.map(|[_, value]| &value[..]).ok_or(INVALID)
    };
    let (name, sequence) = (value(b"file")?.to_vec(), number(value(b"seq")?).ok_or(INVALID)?);
    let &[kind @ (BASE | INCREMENT | HISTORY)] = value(b"type")? else { return Err(INVALID) };
    if name.contains(&b'/') || name == b"-" {
        return Err("names a file outside of the directory");
    }
    Ok(ManifestEntry { name, sequence, kind })
}
