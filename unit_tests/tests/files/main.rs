//! The files of Redis as `migration::files` reads them, made by hand: what no server at hand writes, and
//! all that must be refused. `behavioral_tests/processes/moving/reader.rs` has those of real servers.

mod directories;
mod snapshots;

use std::fs;
use std::path::Path;

use messages::LogIndex;
use migration::files::{AllowedDrops, Files};
use servers::machine::StateMachine;
use store::{Store, arguments};
use tempfile::TempDir;

/// The time at which files are loaded, in microseconds since the UNIX epoch.
const NOW: u64 = 2_000_000_000_000_000;

/// Returns an RDB without a checksum.
fn rdb(records: &[&[u8]]) -> Vec<u8> {
    [b"REDIS0014", &records.concat()[..], b"\xff\0\0\0\0\0\0\0\0"].concat()
}

/// Returns commands, with `;` between them.
fn aof(lines: &str) -> Vec<u8> {
    let request = |line: &str| client::request(&Vec::from_iter(line.split_whitespace()));
    lines.split(';').flat_map(request).collect()
}

fn directory(files: &[(&str, &[u8])]) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    for (name, content) in files {
        let path = directory.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }
    directory
}

fn drops(kinds: &str) -> AllowedDrops {
    AllowedDrops { kinds: kinds.split_whitespace().map(|kind| kind.parse().unwrap()).collect() }
}

/// Returns the requests of a path, each behind its database, and then the summary; or the error.
fn requests_of(path: &Path, dropped: &str) -> Result<String, String> {
    let mut text = String::new();
    let files = Files::open(path).map_err(|failure| failure.to_string())?;
    let summary = files.requests(&drops(dropped), &mut |database, words| {
        text += &format!("{database} {}; ", words.join(&b' ').escape_ascii());
        Ok(())
    });
    Ok(format!("{text}{}", summary.map_err(|error| error.to_string())?).trim_end().to_owned())
}

fn requests(content: &[u8], dropped: &str) -> Result<String, String> {
    requests_of(&directory(&[("file", content)]).path().join("file"), dropped)
}

fn filled(content: &[u8]) -> Result<Store, String> {
    let files = Files::open(&directory(&[("file", content)]).path().join("file")).unwrap();
    let filled = files.build_store(&AllowedDrops::default(), None, (LogIndex(1), NOW), &mut || ());
    filled.map(|(store, _)| store).map_err(|error| error.to_string())
}

fn ask(store: &Store, line: &str) -> String {
    let (words, mut reply) = (Vec::from_iter(line.split(' ').map(str::as_bytes)), Vec::new());
    store.query(&arguments::encode(words), &mut reply);
    String::from_utf8_lossy(&reply).replace("\r\n", " ").trim_end().to_owned()
}

#[track_caller]
fn refused<T>(result: Result<T, String>, parts: &[&str]) {
    let Err(text) = result else { panic!("not refused: {parts:?}") };
    assert!(parts.iter().all(|part| text.contains(part)), "{text}\nlacks one of {parts:?}");
}
