//! The archiver's production [`Environment`]. It reads the committed log from whichever node has
//! it.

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

use super::environment::{Environment, Fetch, FetchedBackup, LogRead, ReadError};
use crate::formats::content::KeyLocation;
use crate::formats::digest::RecordedDigest;
use crate::full::comparison;
use crate::full::download::{self, Backup, Request};

/// Maximum time to connect to a node.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Time after which an unresponsive node is abandoned for another.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval at which the members' addresses, passwords and certificates are read again.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);

/// Access to the nodes of one cluster, with at most one open connection.
pub struct ClusterEnvironment {
    /// Discovers the members in the same way as other subcommands, until their addresses are known.
    discovery_client: Cluster,
    given: Vec<String>,
    members: Vec<String>,
    /// The cluster that is archived.
    cluster: Option<ClusterId>,
    /// The cluster that has replaced the archived one, if it answered the latest read.
    replacement: Option<ClusterId>,
    /// The current connection. Unlike a `Cluster`, a `Client` never reconnects silently.
    client: Option<Client>,
    connections: u64,
    started: Instant,
    refreshed: Instant,
    /// The address of the node that most recently served a read.
    serving: String,
}

impl ClusterEnvironment {
    pub fn new(discovery_client: Cluster) -> ClusterEnvironment {
        ClusterEnvironment {
            given: discovery_client.addresses().to_vec(),
            discovery_client,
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

    fn connect(&mut self, address: String, after: Option<LogIndex>) -> Result<LogRead, ReadError> {
        let client = Client::connect(&address, CONNECT_TIMEOUT);
        let client = client.and_then(|client| client.set_timeout(READ_TIMEOUT).map(|()| client));
        let mut client = client.map_err(|error| connection_error(&address, &reason(&error)))?;
        self.connections += 1;
        // Read without an index first, since an error about `after` would not say which cluster it
        // came from.
        if let Err(error) = self.ask(&mut client, None) {
            if let ReadError::Unavailable(_) | ReadError::OtherCluster = error {
                self.add_members(&mut client);
            }
            return Err(error);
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
            && let Ok(status) = status::ask(&mut self.discovery_client.new_client())
        {
            self.cluster = self.cluster.or(report::of(&status).map(|it| it.cluster));
            self.members = addresses_of(status);
        }
    }

    /// Returns whether this node belongs to a cluster that has replaced the archived one, by a
    /// takeover or a restore. An unrelated cluster may have acquired one member's address, but
    /// hardly two.
    fn is_in_replacement_cluster(&self, client: &mut Client, archived: ClusterId) -> bool {
        let is_only_source = self.given.len() == 1 || self.members.len() <= 1;
        (is_only_source && self.given.iter().any(|given| given == client.address()))
            || status_of(client).is_some_and(|status| {
                let shared = status.members.iter().filter(|it| self.members.contains(&it.address));
                shared.count() > 1
                    || fallback::is_same_cluster_or_successor(
                        &status,
                        &format!("{:016x}", archived.0),
                    )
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

    fn ask(&mut self, client: &mut Client, after: Option<LogIndex>) -> Result<LogRead, ReadError> {
        let index = after.map(|index| index.to_string());
        let words = Vec::from_iter(["RAFT.BACKUP", "LOG"].into_iter().chain(index.as_deref()));
        let reply = client
            .call(&words)
            .map_err(|error| connection_error(client.address(), &error.to_string()))?;
        let named = |why: &str| format!("{}: {}", client.address(), login::with_advice(why));
        let (excerpt, now) = match reply {
            Reply::Error(text) if text == TRIMMED => return Err(ReadError::Trimmed),
            Reply::Error(text) if text == SHORT => return Err(ReadError::Short),
            Reply::Error(text) if login::is_denial(&text) => Err(ReadError::Denied(named(&text)))?,
            Reply::Error(text) => Err(ReadError::Unavailable(named(&text)))?,
            reply => {
                parse(reply).ok_or_else(|| ReadError::Unavailable(named("a corrupt reply")))?
            }
        };
        let archived = *self.cluster.get_or_insert(excerpt.cluster);
        if archived == excerpt.cluster {
            Ok(LogRead { excerpt, now, connection: self.connections })
        } else if self.is_in_replacement_cluster(client, archived) {
            self.replacement = Some(excerpt.cluster);
            Err(ReadError::OtherCluster)
        } else {
            let (address, ClusterId(found)) = (client.address(), excerpt.cluster);
            Err(ReadError::Unreachable(format!(
                "{address} belongs to another cluster, {found:016x}"
            )))
        }
    }
}

impl Environment for ClusterEnvironment {
    fn now(&self) -> Duration {
        self.started.elapsed()
    }

    fn wall(&self) -> WallTime {
        clock::wall()
    }

    fn read(&mut self, after: Option<LogIndex>) -> Result<LogRead, ReadError> {
        let is_due = self.refreshed.elapsed() > REFRESH_INTERVAL;
        if is_due {
            self.refreshed = Instant::now();
            // Ignore errors: credential files that are being replaced may be inconsistent for a
            // moment.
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
        let (mut tried, mut reason) = (Vec::new(), ReadError::Unreachable(String::new()));
        // Each attempt may discover more addresses. The node that has just failed is tried last.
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
        if reason == ReadError::OtherCluster {
            // Keep the members' addresses: after a takeover, all given addresses may belong to the
            // lost site.
            self.cluster = self.replacement.take();
        }
        self.find_members();
        if is_due && self.cluster.is_some() {
            // Reread the configured addresses, since all members may have moved.
            self.add_addresses(self.discovery_client.configured_addresses());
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
            let request = Request {
                name,
                keys: KeyLocation::InFile,
                room: Some(room),
                allows_stale: false,
                compares: true,
            };
            let Backup { content, comparison, .. } = download::fetch(&mut node, staged, request)?;
            let content = content.into_store_content(name)?;
            Ok(FetchedBackup {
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

/// Asks a node for its status. Returns `None` if that fails, for example for lack of permission.
fn status_of(client: &mut Client) -> Option<ClusterStatus> {
    let Reply::Bulk(json) = client.call(&["RAFT.STATUS"]).ok()? else { return None };
    serde_json::from_slice(&json).ok()
}

fn addresses_of(status: ClusterStatus) -> Vec<String> {
    status.members.into_iter().map(|it| it.address).filter(|address| !address.is_empty()).collect()
}

fn connection_error(address: &str, why: &str) -> ReadError {
    let text = format!("{address}: {why}");
    if login::is_denial(why) { ReadError::Denied(text) } else { ReadError::Unreachable(text) }
}

fn parse(reply: Reply) -> Option<(Excerpt, Option<WallTime>)> {
    let Reply::Array(parts) = reply else { return None };
    let Ok([Reply::Bulk(bytes), Reply::Integer(time)]) = <[Reply; 2]>::try_from(parts) else {
        return None;
    };
    Some((Excerpt::take(&mut bytes.into())?, (time > 0).then(|| WallTime(time.unsigned_abs()))))
}
