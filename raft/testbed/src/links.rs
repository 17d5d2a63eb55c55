//! TCP proxies for the links between nodes, one for each *directed* link, so that each can be cut,
//! delayed or throttled alone. Must never change, drop or reorder a byte within a connection: if
//! bytes cannot be delivered, the connection is broken.
//!
//! **The link from i to j** consists of all connections that i opens to j: node i's configuration
//! has the proxy's address in place of j's. Peers use each connection in one direction, so i's
//! frames to j travel forward on these connections and on no others. Only the transport's own
//! messages, such as heartbeats, travel backward. Cutting or delaying the link from j to i affects
//! the connections that j opens, not these.
//!
//! **Effect of a fault on connections.** A cut affects both directions, since a connection that is
//! dead in one direction is useless. If the cut is *silent* (a black hole), connections stay open
//! but nothing passes, not even on connections that are opened meanwhile; both ends notice by their
//! own time-outs. Such connections are broken when the link is healed, since bytes may be missing.
//! If the cut is *refused*, connections are closed, and new ones are closed at once. A delay makes
//! forward bytes arrive later, in order and at the same rate; a throttle limits their rate. Neither
//! affects the backward direction.

mod connection;
mod source_node;

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::mpsc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use messages::NodeId;
use tokio::runtime;
use tokio::sync::{oneshot, watch};

use source_node::Callers;

/// Time to wait after a connection could not be accepted, for example because no descriptors are
/// left.
const PAUSE: Duration = Duration::from_millis(20);

/// A directed link: node `from` opens connections to node `to`, which listens at `target`. The
/// caller chooses the nodes' numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Link {
    /// The node that opens connections.
    pub from: usize,
    /// The node that accepts connections.
    pub to: usize,
    /// The address at which `to` really listens.
    pub target: SocketAddr,
}

/// The ways to cut a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cut {
    /// A black hole: connections stay open, but nothing passes.
    Silent,
    /// Connections are closed, and new ones are closed at once.
    Refused,
}

/// The present faults of a link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Condition {
    /// How the link is cut, if it is.
    pub cut: Option<Cut>,
    /// Time by which bytes arrive later.
    pub delay: Duration,
    /// Maximum number of bytes per second, at least 1.
    pub rate: Option<u64>,
}

/// The proxies of all links. They end when this is dropped.
#[derive(Debug)]
pub struct Links {
    ends: BTreeMap<(usize, usize), End>,
    callers: Callers,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

/// A link as seen from outside the proxies' thread.
#[derive(Debug)]
struct End {
    address: SocketAddr,
    condition: watch::Sender<Condition>,
    /// The least delay, which is no fault.
    distance: Duration,
}

impl Links {
    /// Returns an empty set of links, for nodes that talk to each other directly.
    pub fn none() -> Links {
        Links { ends: BTreeMap::new(), callers: Callers::default(), stop: None, thread: None }
    }

    /// Listens for each link on a port of 127.0.0.1 that the system chooses, and serves all links
    /// on one thread.
    ///
    /// # Errors
    /// If no port, descriptor or thread is left.
    ///
    /// # Panics
    /// If a link is given twice.
    pub fn start(links: Vec<Link>) -> io::Result<Links> {
        let mut ends = BTreeMap::new();
        let mut listeners = Vec::new();
        for link in links {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
            listener.set_nonblocking(true)?;
            let condition = watch::Sender::new(Condition::default());
            let end = End { address: listener.local_addr()?, condition, distance: Duration::ZERO };
            let twice = ends.insert((link.from, link.to), end);
            assert!(twice.is_none(), "the link is given twice: {link:?}");
            listeners.push((listener, link));
        }
        let callers = Callers::default();
        let proxies = Vec::from_iter(listeners.into_iter().map(|(listener, link)| {
            let inward = ends.iter().filter(|((_, to), _)| *to == link.to);
            let conditions =
                inward.map(|((from, _), end)| (*from, end.condition.subscribe())).collect();
            (listener, Proxy { link, conditions, callers: callers.clone() })
        }));
        let (stop, stopped) = oneshot::channel();
        let (ready, started) = mpsc::channel();
        let thread = thread::Builder::new().name("links".into()).spawn(move || {
            match runtime::Builder::new_current_thread().enable_all().build() {
                Ok(runtime) => runtime.block_on(serve(proxies, ready, stopped)),
                Err(error) => drop(ready.send(Err(error))),
            }
        })?;
        started.recv().map_err(io::Error::other)??;
        Ok(Links { ends, callers, stop: Some(stop), thread: Some(thread) })
    }

    /// Starts the links between all nodes `1..=targets.len()`; `targets` are the addresses at which
    /// they listen.
    ///
    /// # Errors
    /// As [`Links::start`].
    pub fn between_all(targets: &[SocketAddr]) -> io::Result<Links> {
        let nodes = || targets.iter().zip(1..);
        let pairs =
            nodes().flat_map(|(_, from)| nodes().map(move |(target, to)| (from, to, target)));
        let links = pairs.filter(|(from, to, _)| from != to);
        Links::start(links.map(|(from, to, target)| Link { from, to, target: *target }).collect())
    }

    /// Returns the address at which `from` reaches `to`: that of the proxy.
    ///
    /// # Panics
    /// If there is no such link. The same holds for the methods below that take a link.
    pub fn address(&self, from: usize, to: usize) -> SocketAddr {
        self.end(from, to).address
    }

    /// Tells the id of a node. Its connections then suffer the faults of its own links, even
    /// if it calls the proxies of another node.
    pub fn identify(&self, node: usize, id: NodeId) {
        self.callers.known().ids.insert(id, node);
    }

    /// Tells the process of a node, which does the same for encrypted connections, on Linux.
    pub fn identify_process(&self, node: usize, pid: u32) {
        self.callers.known().processes.insert(node, pid);
    }

    /// Returns all links, as (from, to).
    pub fn all(&self) -> impl Iterator<Item = (usize, usize)> + '_ {
        self.ends.keys().copied()
    }

    /// Returns the present faults of a link.
    pub fn condition(&self, from: usize, to: usize) -> Condition {
        *self.end(from, to).condition.borrow()
    }

    /// Returns whether the links between two nodes are uncut in both directions. Links without a
    /// proxy are never cut.
    pub fn are_connected(&self, one: usize, other: usize) -> bool {
        let both = [(one, other), (other, one)];
        let mut proxies = both.iter().filter_map(|link| self.ends.get(link));
        proxies.all(|end| end.condition.borrow().cut.is_none())
    }

    /// Cuts a link.
    pub fn cut(&self, from: usize, to: usize, cut: Cut) {
        self.set_cut(from, to, Some(cut));
    }

    /// Cuts a link, or undoes the cut. Delay and throttle stay.
    pub fn set_cut(&self, from: usize, to: usize, cut: Option<Cut>) {
        self.change(from, to, |condition| condition.cut = cut);
    }

    /// Delays the bytes on a link, including those already under way.
    pub fn delay(&self, from: usize, to: usize, delay: Duration) {
        self.change(from, to, |condition| condition.delay = delay);
    }

    /// Gives a link a least delay, which stays when it is healed.
    pub fn set_base_delay(&mut self, from: usize, to: usize, distance: Duration) {
        self.ends.entry((from, to)).and_modify(|end| end.distance = distance);
        self.change(from, to, |_| {});
    }

    /// Limits a link to `rate` bytes per second, at least 1; `None` removes the limit.
    pub fn throttle(&self, from: usize, to: usize, rate: Option<u64>) {
        self.change(from, to, |condition| condition.rate = rate.map(|rate| rate.max(1)));
    }

    /// Undoes all faults of a link.
    pub fn heal_link(&self, from: usize, to: usize) {
        self.change(from, to, |condition| *condition = Condition::default());
    }

    /// Undoes all faults of all links.
    pub fn heal(&self) {
        for (from, to) in self.all() {
            self.heal_link(from, to);
        }
    }

    fn change(&self, from: usize, to: usize, change: impl FnOnce(&mut Condition)) {
        self.end(from, to).condition.send_if_modified(|condition| {
            let before = *condition;
            change(condition);
            condition.delay = condition.delay.max(self.end(from, to).distance);
            *condition != before
        });
    }

    fn end(&self, from: usize, to: usize) -> &End {
        let end = self.ends.get(&(from, to));
        end.unwrap_or_else(|| panic!("no link from {from} to {to}"))
    }
}

impl Drop for Links {
    fn drop(&mut self) {
        self.stop = None;
        if let Some(thread) = self.thread.take() {
            // An error means that the thread has panicked, which it has already reported.
            let _ = thread.join();
        }
    }
}

/// What the listener of one link knows.
#[derive(Clone)]
struct Proxy {
    link: Link,
    /// Those of all links to the same node, by the node that they come from.
    conditions: BTreeMap<usize, watch::Receiver<Condition>>,
    callers: Callers,
}

/// Serves all proxies until the sender of `stopped` is dropped. The runtime then ends and closes
/// every connection.
async fn serve(
    proxies: Vec<(TcpListener, Proxy)>,
    ready: mpsc::Sender<io::Result<()>>,
    stopped: oneshot::Receiver<()>,
) {
    for (listener, proxy) in proxies {
        match tokio::net::TcpListener::from_std(listener) {
            Ok(listener) => drop(tokio::spawn(accept(listener, proxy))),
            Err(error) => return drop(ready.send(Err(error))),
        }
    }
    let _ = ready.send(Ok(()));
    let _ = stopped.await;
}

/// Accepts the connections of one link.
async fn accept(listener: tokio::net::TcpListener, proxy: Proxy) {
    loop {
        match listener.accept().await {
            Ok((opened, _)) => {
                let Proxy { link, conditions, callers } = proxy.clone();
                tokio::spawn(async move {
                    let of_caller =
                        callers.of(&opened).await.and_then(|from| conditions.get(&from));
                    let condition = of_caller.unwrap_or(&conditions[&link.from]).clone();
                    connection::serve(opened, link.target, condition).await;
                });
            }
            Err(_) => tokio::time::sleep(PAUSE).await,
        }
    }
}

#[cfg(test)]
mod tests;
