//! `raft import --keys` and `--db`: writes keys into a serving cluster, as an ordinary client. Must
//! never show clients a partial value, nor change an existing key unless it was told to.

use std::thread::sleep;
use std::time::{Duration, Instant};

use client::cluster::Cluster;
use client::{Client, Reply, login};
use console::exit::{self, Failure};
use console::progress::Progress;
use console::{print, text};
use migration::link::is_transient;
use store::dump::{self, Key};
use store::{MAX_REQUEST, Store};

use super::Settings;
use crate::output::{count_with_noun, quote_word, with_sentence, with_unchanged_note};
use crate::restore::state::now;

/// Maximum number of requests, and of their bytes, that are sent before replies are read.
const BATCH_LIMITS: (usize, usize) = (2048, 512 << 10);
/// How long to retry while the cluster has no leader, and the delay between retries.
const RETRY_TIMEOUT_AND_DELAY: (Duration, Duration) =
    (Duration::from_secs(60), Duration::from_millis(100));
/// Maximum time to wait for a reply.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Seconds after which the temporary key of a killed import expires.
const TEMPORARY_KEY_TTL: &[u8] = b"600";

type Request = Vec<Vec<u8>>;

enum Error {
    /// A retry may succeed.
    Transient(String),
    Refused(String),
    OutputFailed(Failure),
}

struct Merger {
    cluster: Cluster,
    /// The connection, and the database that it has selected.
    client: Option<(Client, u8)>,
    database: u8,
    overwrites: bool,
    /// The milliseconds by which all expiry times are postponed.
    delay: i64,
    written: usize,
    kept: usize,
}

/// Writes the keys of a store that have not expired. They keep the TTLs that they had at
/// `moment`, in milliseconds since 1970, if that is given. Returns a summary.
pub fn merge(
    store: &Store,
    cluster: Cluster,
    settings: &Settings,
    moment: Option<i64>,
) -> Result<String, Failure> {
    let (overwrites, delay) =
        (settings.overwrite, moment.map_or(0, |it| now().as_millis() as i64 - it));
    let mut merger =
        Merger { cluster, client: None, database: 0, overwrites, delay, written: 0, kept: 0 };
    let keys = Vec::from_iter(dump::keys(store));
    let result = if settings.dry_run { merger.list_all(&keys) } else { merger.write_all(&keys) };
    let Merger { written, kept, .. } = merger;
    let mut summary = count_with_noun(written, "key");
    if let Err(error) = result {
        let (code, why) = match error {
            Error::Transient(why) => (exit::UNAVAILABLE, why),
            Error::Refused(why) => (exit::FAILED, why),
            Error::OutputFailed(failure) => return Err(failure),
        };
        if settings.dry_run {
            return Err(with_unchanged_note(Failure::new(code, why)));
        }
        let state = format!("The import stopped after {summary}; you can run it again");
        return Err(with_sentence(Failure::new(code, why), &state));
    }
    if kept > 0 {
        summary += &format!("; kept {} (see --overwrite)", count_with_noun(kept, "existing key"));
    }
    if let expired @ 1.. = keys.len() - written - kept {
        summary += &format!("; {expired} more had expired");
        if moment.is_none() {
            summary += " (see --keep-ttl)";
        }
    }
    Ok(summary)
}

impl Merger {
    fn has_expired(&self, key: &Key) -> bool {
        key.has_expired(now().as_millis() as i64 - self.delay)
    }

    fn postponed(&self, time: i64) -> Vec<u8> {
        time.saturating_add(self.delay).to_string().into_bytes()
    }

    /// Prints what would happen to each key.
    fn list_all(&mut self, keys: &[Key]) -> Result<(), Error> {
        let of_databases = keys.chunk_by(|one, next| one.database == next.database);
        for batch in of_databases.flat_map(|keys| keys.chunks(BATCH_LIMITS.0)) {
            let requests =
                Vec::from_iter(batch.iter().map(|key| request(&[b"EXISTS", key.name()])));
            let mut replies = Vec::new();
            self.database = batch[0].database;
            self.retry(|merger| {
                replies = merger.call(&requests)?;
                batch.iter().zip(&replies).try_for_each(|(key, reply)| check(reply, key.name()))
            })?;
            let mut lines = String::new();
            for (key, exists) in batch.iter().zip(replies) {
                let action = match exists {
                    _ if self.has_expired(key) => "expired",
                    Reply::Integer(0) => "add",
                    _ if self.overwrites => "overwrite",
                    _ => "keep",
                };
                self.written += usize::from(matches!(action, "add" | "overwrite"));
                self.kept += usize::from(action == "keep");
                let database =
                    if key.database == 0 { String::new() } else { format!("[{}] ", key.database) };
                lines += &format!("{action} {database}{}\n", quote_word(key.name()));
            }
            print::text(lines).map_err(Error::OutputFailed)?;
        }
        Ok(())
    }

    fn write_all(&mut self, keys: &[Key]) -> Result<(), Error> {
        let (mut progress, mut batch, mut size) = (Progress::default(), Vec::new(), 0);
        progress.begin("importing the keys");
        for key in keys {
            if key.database != self.database
                || batch.len() >= BATCH_LIMITS.0
                || size >= BATCH_LIMITS.1
            {
                self.retry(|merger| merger.restore(&mut batch))?;
                (self.database, size) = (key.database, 0);
            }
            progress
                .show(|| format!("importing key {} of {}", self.written + self.kept, keys.len()));
            // Skip expired keys: restoring one would delete the cluster's key.
            if self.has_expired(key) {
                continue;
            }
            // A payload contains the expiry times of its fields, so it is unusable if they must be
            // postponed.
            let Some(payload) =
                key.payload().filter(|_| self.delay == 0 || !key.has_expiring_fields())
            else {
                self.retry(|merger| merger.import_large_value(key))?;
                continue;
            };
            size += key.name().len() + payload.len();
            let time = key.deadline().map_or(b"0".into(), |time| self.postponed(time));
            let mut words = request(&[b"RESTORE", key.name(), &time, &payload, b"ABSTTL"]);
            words.extend(self.overwrites.then(|| b"REPLACE".to_vec()));
            batch.push(words);
        }
        self.retry(|merger| merger.restore(&mut batch))
    }

    fn retry(&mut self, mut step: impl FnMut(&mut Self) -> Result<(), Error>) -> Result<(), Error> {
        let begun = Instant::now();
        loop {
            match step(self) {
                Err(Error::Transient(_)) if begun.elapsed() < RETRY_TIMEOUT_AND_DELAY.0 => {
                    sleep(RETRY_TIMEOUT_AND_DELAY.1)
                }
                result => return result,
            }
            self.client = None;
            self.cluster.switch_to_next_node();
        }
    }

    /// Sends requests to the current database, and returns their replies.
    fn call(&mut self, requests: &[Request]) -> Result<Vec<Reply>, Error> {
        let address = self.cluster.address();
        let lost = |error: &dyn std::fmt::Display| Error::Transient(format!("{address}: {error}"));
        let (client, selected) = match &mut self.client {
            Some(open) => open,
            none => none.insert((Client::connect(address, TIMEOUT).map_err(|it| lost(&it))?, 0)),
        };
        if *selected != self.database {
            let reply = client.call(&["SELECT", &self.database.to_string()]);
            check(&reply.map_err(|it| lost(&it))?, &requests[0][1])?;
            *selected = self.database;
        }
        client.send_all(requests).map_err(|it| lost(&it))?;
        requests.iter().map(|_| client.receive().map_err(|it| lost(&it))).collect()
    }

    /// Sends the `RESTORE` requests in `batch`, and leaves only the failed ones in it.
    fn restore(&mut self, batch: &mut Vec<Request>) -> Result<(), Error> {
        if batch.is_empty() {
            return Ok(());
        }
        let (replies, mut result) = (self.call(batch)?, Ok(()));
        for (words, reply) in std::mem::take(batch).into_iter().zip(replies) {
            if matches!(&reply, Reply::Error(text) if text.starts_with("BUSYKEY")) {
                self.kept += 1;
            } else if let Err(error) = check(&reply, &words[1]) {
                result = result.and(Err(error));
                batch.push(words);
            } else {
                self.written += 1;
            }
        }
        result
    }

    /// Builds a large value under a temporary name, and renames it. Each attempt uses a new name,
    /// since requests of an earlier attempt may still take effect.
    fn import_large_value(&mut self, key: &Key) -> Result<(), Error> {
        let exists = self.call(&[request(&[b"EXISTS", key.name()])])?;
        if !self.overwrites && matches!(exists[0], Reply::Integer(1)) {
            self.kept += 1;
            return Ok(());
        }
        let suffix = format!("{}{:016x}", dump::IMPORT_MARK, rand::random::<u64>());
        let temporary = [key.name(), suffix.as_bytes()].concat();
        let renamed = self.build(key, &temporary).and_then(|()| {
            let lifetime = match key.deadline() {
                Some(time) => request(&[b"PEXPIREAT", &temporary, &self.postponed(time)]),
                None => request(&[b"PERSIST", &temporary]),
            };
            let rename: &[u8] = if self.overwrites { b"RENAME" } else { b"RENAMENX" };
            let rename = request(&[rename, &temporary, key.name()]);
            self.transact(key, vec![lifetime, rename, request(&[b"UNLINK", &temporary])])
        });
        match renamed.inspect_err(|_| drop(self.call(&[request(&[b"UNLINK", &temporary])])))?[..] {
            [_, Reply::Integer(0), _] => self.kept += 1,
            _ => self.written += 1,
        }
        Ok(())
    }

    fn build(&mut self, key: &Key, temporary: &[u8]) -> Result<(), Error> {
        let (mut parts, mut size) = (vec![Vec::new()], 0);
        key.requests_as(temporary, &mut |words| {
            let (mut words, own) =
                (request(words), words.iter().map(|word| word.len()).sum::<usize>());
            if words[0] == b"HPEXPIREAT" {
                let time = str::from_utf8(&words[2]).ok().and_then(|time| time.parse().ok());
                words[2] = self.postponed(time.expect("the store has written it"));
            }
            if parts.last().is_some_and(|part| {
                size + own > BATCH_LIMITS.1 && size > 0 || part.len() >= BATCH_LIMITS.0
            }) {
                parts.push(Vec::new());
                size = 0;
            }
            size += own;
            parts.last_mut().expect("there is a first one").push(words);
        });
        let expire = [request(&[b"EXPIRE", temporary, TEMPORARY_KEY_TTL])];
        let mut exists = false;
        for part in parts {
            // A very long element fills a whole request, and leaves no room for a transaction
            // around it.
            let replies = if part.iter().flatten().any(|word| word.len() > MAX_REQUEST / 2) {
                let timed = [request(&[b"EXPIRE", temporary, TEMPORARY_KEY_TTL, b"XX"])];
                let mut replies = self.call(&[&part[..], &timed, &expire].concat())?;
                replies.iter().try_for_each(|reply| check(reply, key.name()))?;
                replies.split_off(part.len())
            } else {
                self.transact(key, [&expire[..], &part, &expire].concat())?
            };
            if exists && !matches!(replies[..], [Reply::Integer(1), ..]) {
                let name = text::quoted(key.name());
                return Err(Error::Refused(format!("{name} was evicted while it was imported")));
            }
            exists = matches!(replies[..], [.., Reply::Integer(1)]);
        }
        Ok(())
    }

    /// Executes a transaction for a key, and returns its replies. Fails if any of them is an error.
    fn transact(&mut self, key: &Key, mut requests: Vec<Request>) -> Result<Vec<Reply>, Error> {
        // Send `MULTI` on its own: if the user lacks the permission for it, the rest must not be
        // sent.
        check(&self.call(&[request(&[b"MULTI"])])?[0], key.name())?;
        requests.push(request(&[b"EXEC"]));
        let mut replies = self.call(&requests)?;
        replies.iter().try_for_each(|reply| check(reply, key.name()))?;
        match replies.pop() {
            Some(Reply::Array(results)) => Ok(results),
            _ => Err(Error::Transient("a transaction was aborted".to_owned())),
        }
    }
}

fn request(words: &[&[u8]]) -> Request {
    words.iter().map(|word| word.to_vec()).collect()
}

fn check(reply: &Reply, key: &[u8]) -> Result<(), Error> {
    match reply {
        Reply::Array(replies) => replies.iter().try_for_each(|reply| check(reply, key)),
        Reply::Error(why) => {
            let why = format!("cannot write {}: {}", text::quoted(key), login::with_advice(why));
            Err(if is_transient(reply) { Error::Transient(why) } else { Error::Refused(why) })
        }
        _ => Ok(()),
    }
}
