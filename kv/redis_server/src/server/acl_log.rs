//! The logins and requests that this node has denied, for `ACL LOG` and the server log.
//! Unauthenticated clients can cause them, so neither log may grow with their number.

use std::collections::VecDeque;
use std::net::SocketAddr;

use states::{Micros, Time, WallTime};
use store::reply;

/// Maximum number of entries.
const MAX_ENTRIES: usize = 128;
/// Maximum size of a name or a key in an entry, in bytes.
const MAX_FIELD_BYTES: usize = 256;
/// Window within which identical denials are merged into one entry. Also the minimum time between
/// two warnings.
const MERGE_WINDOW: Micros = Micros(60_000_000);

/// The fields that describe a refusal, by their names in Redis.
const FIELDS: [&str; 4] = ["reason", "context", "object", "username"];

/// The reasons for a refusal, each with its name in `INFO`.
pub const REASONS: [(&str, &str); 4] =
    [("auth", "auth"), ("command", "cmd"), ("key", "key"), ("channel", "channel")];

/// The latest refusals, newest first.
#[derive(Default)]
pub struct AclLog {
    entries: VecDeque<Entry>,
    /// Number of refusals for each of the [`REASONS`].
    pub counts: [u64; REASONS.len()],
    next_id: usize,
    failed_logins: u64,
    last_warning_at: Option<Time>,
}

struct Entry {
    fields: [Vec<u8>; FIELDS.len()],
    id: usize,
    count: usize,
    first: Time,
    last: Time,
    client: String,
}

fn describe(client: Option<SocketAddr>) -> String {
    client.map_or("?".to_owned(), |address| address.to_string())
}

impl AclLog {
    /// Records a refusal with its [`FIELDS`].
    pub fn record(&mut self, fields: [&[u8]; FIELDS.len()], client: Option<SocketAddr>, now: Time) {
        for (count, (reason, _)) in self.counts.iter_mut().zip(REASONS) {
            *count += u64::from(fields[0] == reason.as_bytes());
        }
        let fields = fields.map(|field| field[..field.len().min(MAX_FIELD_BYTES)].to_vec());
        let same = self
            .entries
            .iter()
            .position(|old| old.fields == fields && now < old.last + MERGE_WINDOW);
        let (id, count, first) = match same.and_then(|place| self.entries.remove(place)) {
            Some(old) => (old.id, old.count + 1, old.first),
            None => (self.next_id, 1, now),
        };
        self.next_id = self.next_id.max(id + 1);
        self.entries.push_front(Entry {
            fields,
            id,
            count,
            first,
            last: now,
            client: describe(client),
        });
        self.entries.truncate(MAX_ENTRIES);
    }

    /// Records a failed login. The warning omits the user name, since people type passwords there
    /// by mistake.
    pub fn record_failed_login(&mut self, user: &[u8], client: Option<SocketAddr>, now: Time) {
        self.record([b"auth", b"toplevel", b"AUTH", user], client, now);
        self.failed_logins += 1;
        if self.last_warning_at.is_none_or(|last_warning_at| now >= last_warning_at + MERGE_WINDOW)
        {
            self.last_warning_at = Some(now);
            let (client, count) = (describe(client), self.failed_logins);
            log::warn!("wrong password from {client}; {count} since this node started");
        }
    }

    pub fn clear(&mut self) {
        self.entries.clear();
    }

    /// Returns the newest entries, encoded as a reply of the store.
    pub fn newest(&self, count: usize, now: Time, wall: WallTime) -> Vec<u8> {
        let mut out = Vec::new();
        reply::array(&mut out, count.min(self.entries.len()));
        for entry in self.entries.iter().take(count) {
            reply::map(&mut out, FIELDS.len() + 6);
            reply::bulk(&mut out, b"count");
            reply::count(&mut out, entry.count);
            for (name, value) in FIELDS.iter().zip(&entry.fields) {
                reply::bulk(&mut out, name.as_bytes());
                reply::bulk(&mut out, value);
            }
            reply::bulk(&mut out, b"age-seconds");
            out.extend(format!(",{:.3}\r\n", (now - entry.last).0 as f64 / 1e6).bytes());
            reply::bulk(&mut out, b"client-info");
            reply::bulk(&mut out, format!("addr={}", entry.client).as_bytes());
            reply::bulk(&mut out, b"entry-id");
            reply::count(&mut out, entry.id);
            for (name, at) in
                [("timestamp-created", entry.first), ("timestamp-last-updated", entry.last)]
            {
                reply::bulk(&mut out, name.as_bytes());
                reply::integer(&mut out, (wall.0.saturating_sub((now - at).0) / 1_000) as i64);
            }
        }
        out
    }
}
