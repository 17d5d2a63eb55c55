//! The real world of an archiver. It reads the committed log from whichever node has it.

use std::thread;
use std::time::{Duration, Instant};

use admin::protocol::backup::{SHORT, TRIMMED};
use admin::protocol::report;
use admin::protocol::resp::reason;
use client::cluster::Cluster;
use client::status::{self, ClusterStatus};
use client::{Client, Reply, fallback, login};
use messages::{ClusterId, LogIndex};
use servers::os::clock;
use servers::storage::format::excerpt::Excerpt;
use states::WallTime;

use super::environment::{Fetch, Fetched, Read, Unread, World};
use crate::formats::content::Keys;
use crate::formats::digest::RecordedDigest;
use crate::full::comparison;
use crate::full::download::{self, Backup, Request};

/// Maximum time to connect to a node.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Time after which a silent node is left for another.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Interval at which the members' addresses, passwords and certificates are read again.
const REFRESH: Duration = Duration::from_secs(5);

/// The nodes of one cluster, and at most one connection.
pub struct Nodes {
    /// Finds the members as all subcommands do, until they are known.
    finder: Cluster,
    given: Vec<String>,
    members: Vec<String>,
    /// The cluster that is archived.
    cluster: Option<ClusterId>,
    /// A cluster that has taken its place, and has answered the latest read.
    replacement: Option<ClusterId>,
    /// Unlike a `Cluster`, it never connects again unnoticed.
    client: Option<Client>,
    connections: u64,
    started: Instant,
    refreshed: Instant,
    /// The node that has last shown that it serves.
    serving: String,
}

impl Nodes {
    pub fn new(finder: Cluster) -> Nodes {
        Nodes {
            given: finder.addresses().to_vec(),
            finder,
            members: Vec::new(),
            cluster: None,
            replacement: None,
            client: None,
            connections: 0,
            started: Instant::now(),
            refreshed: Instant::now(),
            serving: String::new(),
        }
    }

    /// Returns the given addresses, and then those of the other members.
    pub fn addresses(&self) -> Vec<String> {
        let others = self.members.iter().filter(|it| !self.given.contains(it));
        self.given.iter().chain(others).cloned().collect()
    }

    fn connect(&mut self, address: String, after: Option<LogIndex>) -> Result<Read, Unread> {
        let client = Client::connect(&address, CONNECT_TIMEOUT);
        let client = client.and_then(|client| client.set_timeout(TIMEOUT).map(|()| client));
        let mut client = client.map_err(|error| unanswered(&address, &reason(&error)))?;
        self.connections += 1;
        // An error about `after` would not tell which cluster it is from.
        if let Err(unread) = self.ask(&mut client, None) {
            if let Unread::Unavailable(_) | Unread::OtherCluster = unread {
                self.add_members(&mut client);
            }
            return Err(unread);
        }
        self.serving = address;
        self.learn_members(&mut client);
        let read = self.ask(&mut client, after)?;
        self.client = Some(client);
        Ok(read)
    }

    /// Learns the cluster and its members from a listed member, if this host's node has never answered.
    fn find_members(&mut self) {
        if self.members.is_empty()
            && let Ok(status) = status::ask(&mut self.finder.another())
        {
            self.cluster = self.cluster.or(report::of(&status).map(|it| it.cluster));
            self.members = addresses_of(status);
        }
    }

    /// Returns whether a node of another cluster has replaced the archived one, by a takeover or a
    /// restore. A stranger may also have got a member's address, but hardly two of them.
    fn is_of_replacement(&self, client: &mut Client, archived: ClusterId) -> bool {
        let is_only_source = self.given.len() == 1 || self.members.len() <= 1;
        (is_only_source && self.given.iter().any(|given| given == client.address()))
            || status_of(client).is_some_and(|status| {
                let shared = status.members.iter().filter(|it| self.members.contains(&it.address));
                shared.count() > 1 || fallback::continues(&status, &format!("{:016x}", archived.0))
            })
    }

    /// Replaces the members' addresses by those that a serving node knows.
    fn learn_members(&mut self, client: &mut Client) {
        if let Some(status) = status_of(client) {
            self.members = addresses_of(status);
        }
    }

    /// Adds the members of a node that cannot be read, such as a witness. Its list may be outdated.
    fn add_members(&mut self, client: &mut Client) {
        let Some(status) = status_of(client) else { return };
        self.cluster = self.cluster.or(report::of(&status).map(|it| it.cluster));
        self.add_addresses(addresses_of(status));
    }

    fn add_addresses(&mut self, mut new: Vec<String>) {
        new.retain(|address| !self.members.contains(address));
        self.members.append(&mut new);
    }

    fn ask(&mut self, client: &mut Client, after: Option<LogIndex>) -> Result<Read, Unread> {
        let index = after.map(|index| index.to_string());
        let words = Vec::from_iter(["RAFT.BACKUP", "LOG"].into_iter().chain(index.as_deref()));
        let reply = client
            .call(&words)
            .map_err(|error| unanswered(client.address(), &error.to_string()))?;
        let named = |why: &str| format!("{}: {}", client.address(), login::explained(why));
        let (excerpt, now) = match reply {
            Reply::Error(text) if text == TRIMMED => return Err(Unread::Trimmed),
            Reply::Error(text) if text == SHORT => return Err(Unread::Short),
            Reply::Error(text) if login::is_denial(&text) => Err(Unread::Denied(named(&text)))?,
            Reply::Error(text) => Err(Unread::Unavailable(named(&text)))?,
            reply => parse(reply).ok_or_else(|| Unread::Unavailable(named("a corrupt reply")))?,
        };
        let archived = *self.cluster.get_or_insert(excerpt.cluster);
        if archived == excerpt.cluster {
            Ok(Read { excerpt, now, connection: self.connections })
        } else if self.is_of_replacement(client, archived) {
            self.replacement = Some(excerpt.cluster);
            Err(Unread::OtherCluster)
        } else {
            let (address, ClusterId(found)) = (client.address(), excerpt.cluster);
            Err(Unread::Unreachable(format!("{address} belongs to another cluster, {found:016x}")))
        }
    }
}

impl World for Nodes {
    fn now(&self) -> Duration {
        self.started.elapsed()
    }

    fn wall(&self) -> WallTime {
        clock::wall()
    }

    fn read(&mut self, after: Option<LogIndex>) -> Result<Read, Unread> {
        let is_due = self.refreshed.elapsed() > REFRESH;
        if is_due {
            self.refreshed = Instant::now();
            // Files that are just being replaced may not fit together.
            login::reload().unwrap_or_else(|why| {
                log::debug!("cannot reload the credentials, so the old ones stay in use: {why}")
            });
        }
        if let Some(mut client) = self.client.take() {
            if is_due {
                self.learn_members(&mut client);
            }
            if let Ok(read) = self.ask(&mut client, after) {
                self.client = Some(client);
                return Ok(read);
            }
        }
        let (mut tried, mut reason) = (Vec::new(), Unread::Unreachable(String::new()));
        // Each attempt may add addresses. The node that has just failed comes last.
        while let Some(address) = (self.addresses().into_iter())
            .filter(|address| !tried.contains(address))
            .min_by_key(|address| *address == self.serving)
        {
            tried.push(address.clone());
            match self.connect(address, after) {
                Ok(read) => return Ok(read),
                Err(other) => reason = reason.max(other),
            }
        }
        if reason == Unread::OtherCluster {
            // The members stay known: after a takeover, all given addresses may be of the lost site.
            self.cluster = self.replacement.take();
        }
        self.find_members();
        if is_due && self.cluster.is_some() {
            // All members may have moved.
            self.add_addresses(self.finder.configured_addresses());
        }
        Err(reason)
    }

    fn digest(&mut self) -> Option<(RecordedDigest, u64)> {
        let mut client = self.client.take()?;
        let reply = client.call(&["RAFT.BACKUP", "DIGESTS"]).ok()?;
        self.client = Some(client);
        Some((RecordedDigest::of(&comparison::parse(reply)?)?, self.connections))
    }

    fn disconnect(&mut self) {
        self.client = None;
    }

    fn backup(&self) -> Fetch {
        let address = self.serving.clone();
        Box::new(move |staged, room| {
            log::info!("taking a full backup from {address}");
            let (mut node, name) = (Cluster::new(Some(&address))?, "the full backup");
            let request =
                Request { name, keys: Keys::InFile, room, allows_stale: false, compares: true };
            let Backup { content, comparison, .. } = download::fetch(&mut node, staged, request)?;
            let content = content.of_store(name)?;
            Ok(Fetched {
                cluster: content.cluster,
                description: content.describe(),
                meta: content.meta,
                comparison,
            })
        })
    }

    fn spawn(&mut self, work: Box<dyn FnOnce() + Send>) {
        thread::spawn(work);
    }
}

/// Returns `None` if the user lacks the permission.
fn status_of(client: &mut Client) -> Option<ClusterStatus> {
    let Reply::Bulk(json) = client.call(&["RAFT.STATUS"]).ok()? else { return None };
    serde_json::from_slice(&json).ok()
}

fn addresses_of(status: ClusterStatus) -> Vec<String> {
    status.members.into_iter().map(|it| it.address).filter(|address| !address.is_empty()).collect()
}

fn unanswered(address: &str, why: &str) -> Unread {
    let text = format!("{address}: {why}");
    if login::is_denial(why) { Unread::Denied(text) } else { Unread::Unreachable(text) }
}

fn parse(reply: Reply) -> Option<(Excerpt, Option<WallTime>)> {
    let Reply::Array(parts) = reply else { return None };
    let Ok([Reply::Bulk(bytes), Reply::Integer(time)]) = <[Reply; 2]>::try_from(parts) else {
        return None;
    };
    Some((Excerpt::take(&mut bytes.into())?, (time > 0).then(|| WallTime(time.unsigned_abs()))))
}
