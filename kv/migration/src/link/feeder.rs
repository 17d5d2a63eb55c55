//! Sends commands to a link, with several items in flight. After any failure, it reads the link's
//! status and continues from there. Must never lose a command, even when it returns an error.

use std::collections::VecDeque;
use std::fmt::Display;
use std::thread::sleep;
use std::time::Instant;

use client::{Client, Reply};
use store::link::{MAX_COMMAND, STALE_LINK_ERROR};

use super::backlog::{Backlog, BacklogPosition};
use super::{Error, Link, Phase, REPLY_TIMEOUT, RETRY_DELAY, Status, is_transient, refusal};
use crate::quoting::quote_word;

/// Size of an item, in bytes, unless a command or a transaction is larger. Readers wait while one
/// is applied.
const DEFAULT_ITEM_BYTES: usize = 256 << 10;

/// Bytes of a request that are reserved for everything except the commands.
const REQUEST_OVERHEAD_BYTES: usize = 2 << 10;

/// Maximum number of items in flight. A node commits those that have arrived with one sync.
const MAX_IN_FLIGHT: usize = 16;

/// The writer of a link. It has no thread: items are sent and answered within its methods.
#[derive(Debug)]
pub struct Feeder {
    link: Link,
    run: u64,
    backlog: Backlog,
    /// Size of the next item, which grows back to `usual_size` after shrinking. An item counts as
    /// one request, so it may exceed a limit that its commands would not exceed individually.
    size: usize,
    usual_size: usize,
    /// `None` while the link's position is unknown.
    client: Option<Client>,
    in_flight: VecDeque<BacklogPosition>,
    /// Since when items have been failing, and why the last one failed.
    problem: Option<(Instant, String)>,
}

impl Feeder {
    pub(super) fn new(link: Link, from: &Status, max_request: usize) -> Feeder {
        let most = max_request.saturating_sub(REQUEST_OVERHEAD_BYTES).max(max_request / 2);
        let (backlog, size) = (Backlog::new(from, most), DEFAULT_ITEM_BYTES.min(most));
        let (client, in_flight, problem) = (None, VecDeque::new(), None);
        Feeder { link, run: from.run, backlog, size, usual_size: size, client, in_flight, problem }
    }

    /// Adds a request, and sends the items that are full. Unless the request is too large for any
    /// cluster, it stays added after an error.
    pub fn push<W: AsRef<[u8]>>(&mut self, database: u8, words: &[W]) -> Result<(), Error> {
        if words.iter().map(|word| word.as_ref().len()).sum::<usize>() > MAX_COMMAND {
            let named =
                Vec::from_iter(words.iter().take(2).map(|it| quote_word(it.as_ref()))).join(" ");
            let most = MAX_COMMAND >> 20;
            return Err(Error::Broken(format!("{named} in database {database}: over {most} MiB")));
        }
        self.backlog.push(database, words);
        self.send(false)
    }

    /// Records that the requests so far form a consistent state, at this position of the source.
    pub fn mark(&mut self, position: impl Display) -> Result<(), Error> {
        self.backlog.mark(position.to_string());
        self.send(false)
    }

    /// Waits until everything up to the last mark is committed.
    pub fn flush(&mut self) -> Result<(), Error> {
        self.send(true)
    }

    /// The last marked position that is known to be committed.
    pub fn committed(&self) -> &str {
        self.backlog.position()
    }

    fn send(&mut self, is_urgent: bool) -> Result<(), Error> {
        loop {
            let Some(client) = &mut self.client else {
                self.connect()?;
                continue;
            };
            let has_room = self.in_flight.len() < MAX_IN_FLIGHT;
            let reply =
                match has_room.then(|| self.backlog.next_item(self.size, is_urgent)).flatten() {
                    Some((item, end)) => {
                        self.in_flight.push_back(end);
                        let Err(error) = client.send(&item.request(self.run)) else { continue };
                        // A node that refuses a request for its size says so before it hangs up.
                        client.receive().map_err(|_| error)
                    }
                    None if has_room && (!is_urgent || self.in_flight.is_empty()) => return Ok(()),
                    None => client.receive(),
                };
            self.on_reply(reply.map_err(|error| client::reason(&error)))?;
        }
    }

    fn on_reply(&mut self, reply: Result<Reply, String>) -> Result<(), Error> {
        let problem = match (reply, self.in_flight.pop_front()) {
            (Ok(Reply::Status(_)), Some(end)) => {
                self.backlog.commit(end);
                (self.size, self.problem) = (self.usual_size.min(2 * self.size), None);
                return Ok(());
            }
            (Ok(ref reply @ Reply::Error(ref text)), _) => {
                if !is_transient(reply) && text != STALE_LINK_ERROR {
                    self.client = None;
                    return self.shrink().ok_or_else(|| refusal(text));
                }
                text.clone()
            }
            (Ok(_), _) => "an unexpected reply".to_owned(),
            (Err(reason), _) => reason,
        };
        self.note_problem(&problem);
        Ok(())
    }

    /// Makes the next attempt use smaller items. Returns `None` if they cannot get any smaller.
    fn shrink(&mut self) -> Option<()> {
        (self.size > 1).then(|| self.size = self.size.div_ceil(8))
    }

    fn note_problem(&mut self, reason: &str) {
        let since = self.problem.take().map_or_else(Instant::now, |(since, _)| since);
        let text = format!("{}: {}", self.link.cluster.address(), console::text::plain(reason));
        (self.client, self.problem) = (None, Some((since, text)));
        self.link.cluster.switch_to_next_node();
        sleep(RETRY_DELAY);
    }

    /// Reads the link's position, rewinds to it, and connects to the node that reported it.
    fn connect(&mut self) -> Result<(), Error> {
        self.in_flight.clear();
        let status = self.link.status()?;
        let is_own = status.run == self.run;
        if is_own && status.phase == Phase::Broken {
            return Err(Error::Broken(status.reason));
        }
        let is_fed = is_own && status.phase.is_fed();
        match is_fed.then(|| self.backlog.rewind_to(status.serial)).flatten() {
            None => return Err(Error::Superseded(status)),
            Some(true) => self.problem = None,
            Some(false) => {}
        }
        let timeout = self.link.timeout;
        if let Some((_, text)) = self.problem.take_if(|(since, _)| since.elapsed() > timeout) {
            return Err(Error::Unavailable(text));
        }
        match Client::connect(self.link.cluster.address(), REPLY_TIMEOUT) {
            Ok(client) => self.client = Some(client),
            Err(error) => self.note_problem(&client::reason(&error)),
        }
        Ok(())
    }
}
