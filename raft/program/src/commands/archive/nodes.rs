//! Reads the committed log from whichever node has it.

use std::time::{Duration, Instant};

use admin::backup::TRIMMED;
use client::cluster::Cluster;
use client::{Reply, login, status};
use messages::{ClusterId, LogIndex};
use servers::storage::format::excerpt::Excerpt;
use states::WallTime;

/// Time after which a silent node is left for another.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Interval at which the members' addresses are looked up.
const REFRESH: Duration = Duration::from_secs(10);

/// An excerpt, and the time up to which it completes the acknowledged writes, unless there are more.
pub type Read = (Excerpt, Option<WallTime>);

/// Why nothing was read. Of several nodes' reasons, the greatest counts.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub enum Unread {
    Unreachable(String),
    OtherCluster,
    Denied(String),
    Unavailable(String),
    Trimmed,
}

/// The nodes of one cluster, and at most one connection.
pub struct Nodes {
    given: Vec<String>,
    members: Vec<String>,
    /// The cluster of the first node that has answered.
    pub cluster: Option<ClusterId>,
    connection: Option<Cluster>,
    refreshed: Instant,
    /// The node that has last shown that it serves.
    pub serving: String,
}

impl Nodes {
    pub fn new(given: Vec<String>) -> Nodes {
        let (members, cluster, connection, serving) = Default::default();
        Nodes { given, members, cluster, connection, refreshed: Instant::now(), serving }
    }

    /// Accepts any cluster at the given addresses again.
    pub fn forget_cluster(&mut self) {
        (self.cluster, self.members) = Default::default();
    }

    /// Reads what follows an index, by default the commit index.
    pub fn read(&mut self, after: Option<LogIndex>) -> Result<Read, Unread> {
        if let Some(mut node) = self.connection.take()
            && let Ok(read) = self.ask(&mut node, after)
        {
            if self.refreshed.elapsed() > REFRESH {
                self.refresh(&mut node);
            }
            self.connection = Some(node);
            return Ok(read);
        }
        let mut addresses = self.given.clone();
        addresses.extend(self.members.iter().filter(|it| !self.given.contains(it)).cloned());
        addresses.sort_by_key(|address| *address == self.serving); // it has just failed
        let mut reason = Unread::Unreachable(String::new());
        for address in addresses {
            match self.connect(address, after) {
                Ok(read) => return Ok(read),
                Err(other) => reason = reason.max(other),
            }
        }
        Err(reason)
    }

    fn connect(&mut self, address: String, after: Option<LogIndex>) -> Result<Read, Unread> {
        let node = Cluster::new(Some(&address)).map_err(|it| Unread::Unreachable(it.to_string()));
        let mut node = node?.with_timeout(TIMEOUT);
        self.ask(&mut node, None)?; // an error would not tell which cluster it is from
        self.serving = address;
        self.refresh(&mut node);
        let read = self.ask(&mut node, after)?;
        self.connection = Some(node);
        Ok(read)
    }

    /// Learns the members' addresses, if the user has the permission.
    fn refresh(&mut self, node: &mut Cluster) {
        self.refreshed = Instant::now();
        if let Ok(status) = status::ask(node) {
            self.members = status.members.into_iter().map(|member| member.address).collect();
            self.members.retain(|address| !address.is_empty());
        }
    }

    fn ask(&mut self, node: &mut Cluster, after: Option<LogIndex>) -> Result<Read, Unread> {
        let index = after.map(|index| index.to_string());
        let words = Vec::from_iter(["RAFT.BACKUP", "LOG"].into_iter().chain(index.as_deref()));
        let reply = node.call(&words).map_err(|error| match error.is_denial() {
            true => Unread::Denied(error.to_string()),
            false => Unread::Unreachable(error.to_string()),
        })?;
        let named = |why: &str| format!("{}: {}", node.address(), login::explained(why));
        let read = match reply {
            Reply::Error(text) if text == TRIMMED => return Err(Unread::Trimmed),
            Reply::Error(text) if login::is_denial(&text) => Err(Unread::Denied(named(&text)))?,
            Reply::Error(text) if text.starts_with("ERR unknown") => {
                Err(Unread::Unavailable(named("archiving needs a Raft node of 0.3.0 or later")))?
            }
            Reply::Error(text) => Err(Unread::Unavailable(named(&text)))?,
            reply => parse(reply).ok_or_else(|| Unread::Unavailable(named("a corrupt reply")))?,
        };
        match *self.cluster.get_or_insert(read.0.cluster) == read.0.cluster {
            true => Ok(read),
            false => Err(Unread::OtherCluster),
        }
    }
}

fn parse(reply: Reply) -> Option<Read> {
    let Reply::Array(parts) = reply else { return None };
    let Ok([Reply::Bulk(bytes), Reply::Integer(time)]) = <[Reply; 2]>::try_from(parts) else {
        return None;
    };
    Some((Excerpt::take(&mut bytes.into())?, (time > 0).then(|| WallTime(time.unsigned_abs()))))
}
