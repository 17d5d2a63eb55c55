//! Helpers that send requests to either server and take their replies apart. Errors name the
//! server.

use anyhow::{anyhow, bail};
use client::info::Info;
use client::{CallError, Client, Reply};
use console::text;

/// The words of a request.
pub type Request = Vec<Vec<u8>>;

/// Builds a [`Request`] from strings and byte slices.
macro_rules! request {
    ($($word:expr),+) => { vec![$(AsRef::<[u8]>::as_ref(&$word).to_vec()),+] };
}
pub(crate) use request;

/// Sends requests without waiting.
pub fn send(client: &mut Client, requests: &[Request]) -> anyhow::Result<()> {
    client.send_all(requests).map_err(|(CallError::NotSent(error) | CallError::Unknown(error))| {
        anyhow!("{}: {}", client.address(), client::reason(&error))
    })
}

/// Waits for `count` replies, which may be errors.
pub fn receive(client: &mut Client, count: usize) -> anyhow::Result<Vec<Reply>> {
    let replies: Result<_, _> = (0..count).map(|_| client.receive()).collect();
    replies.map_err(|error| anyhow!("{}: {}", client.address(), client::reason(&error)))
}

/// Returns the replies to some requests. Fails if one is an error.
pub fn ask_all(client: &mut Client, requests: &[Request]) -> anyhow::Result<Vec<Reply>> {
    send(client, requests)?;
    let replies = receive(client, requests.len())?;
    for (request, reply) in requests.iter().zip(&replies) {
        if let Reply::Error(error) = reply {
            return Err(refusal(client, request, error));
        }
    }
    Ok(replies)
}

/// Returns the reply to a request. Fails if it is an error.
pub fn ask(client: &mut Client, request: Request) -> anyhow::Result<Reply> {
    Ok(ask_all(client, &[request])?.remove(0))
}

/// Returns the reply to a request, or `None` if the server lacks the command.
pub fn ask_if_known(client: &mut Client, request: Request) -> anyhow::Result<Option<Reply>> {
    send(client, std::slice::from_ref(&request))?;
    match receive(client, 1)?.remove(0) {
        Reply::Error(error) if error.starts_with("ERR unknown command") => Ok(None),
        Reply::Error(error) => Err(refusal(client, &request, &error)),
        reply => Ok(Some(reply)),
    }
}

/// Converts a server's error reply into an error that names the server and the command.
pub fn refusal(client: &Client, request: &Request, error: &str) -> anyhow::Error {
    let name = request[0].escape_ascii();
    anyhow!("{} refuses {name}: {}", client.address(), text::plain(error))
}

/// Returns the items of an array, or an empty slice for any other reply.
pub fn items(reply: &Reply) -> &[Reply] {
    if let Reply::Array(items) = reply { items } else { &[] }
}

/// Returns the bytes of a bulk string or a status, or an empty slice for any other reply.
pub fn bytes(reply: &Reply) -> &[u8] {
    match reply {
        Reply::Bulk(bytes) => bytes,
        Reply::Status(text) => text.as_bytes(),
        _ => &[],
    }
}

/// Returns an integer reply, or a string reply parsed as an integer.
pub fn number(reply: &Reply) -> Option<i64> {
    match reply {
        Reply::Integer(number) => Some(*number),
        _ => store::reply::parse_decimal(bytes(reply)),
    }
}

/// Looks up a field in an array of alternating names and values.
pub fn field<'a>(reply: &'a Reply, name: &str) -> Option<&'a Reply> {
    let pair = items(reply).chunks_exact(2).find(|pair| bytes(&pair[0]) == name.as_bytes());
    pair.map(|pair| &pair[1])
}

/// Selects a database. Returns whether the server has it.
pub fn select(client: &mut Client, database: u8) -> anyhow::Result<bool> {
    let request = request!["SELECT", database.to_string()];
    send(client, std::slice::from_ref(&request))?;
    match receive(client, 1)?.remove(0) {
        Reply::Error(error) if error.contains("out of range") => Ok(false),
        Reply::Error(error) => Err(refusal(client, &request, &error)),
        _ => Ok(true),
    }
}

/// A `SCAN` of the keys of a database.
pub struct Scan {
    /// `None` at the end.
    cursor: Option<Vec<u8>>,
}

impl Scan {
    pub fn new() -> Scan {
        Scan { cursor: Some(b"0".to_vec()) }
    }

    /// Returns some more keys of the selected database, or `None` after the last.
    pub fn next_keys(&mut self, client: &mut Client) -> anyhow::Result<Option<Vec<Vec<u8>>>> {
        let Some(cursor) = self.cursor.take() else { return Ok(None) };
        let reply = ask(client, request!["SCAN", cursor, "COUNT", "1000"])?;
        let [Reply::Bulk(cursor), Reply::Array(keys)] = items(&reply) else {
            bail!("{} sent an invalid reply to SCAN", client.address());
        };
        self.cursor = (cursor != b"0").then(|| cursor.clone());
        Ok(Some(keys.iter().map(|key| bytes(key).to_vec()).collect()))
    }
}

/// Returns a section of `INFO`.
pub fn info(client: &mut Client, section: &str) -> anyhow::Result<Info> {
    let reply = ask(client, request!["INFO", section])?;
    Info::of(&reply).ok_or_else(|| anyhow!("{} sent an invalid reply to INFO", client.address()))
}
