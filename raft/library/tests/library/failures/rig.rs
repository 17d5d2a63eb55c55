//! A state machine with faults that a test switches on, and nodes that run it.

use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fs, io};

use library::untyped::hooks::Hosting;
use library::{
    At, Chunks, DigestSteps, Error, Handle, LogTime, Node, StateMachine, Unreadable, Untyped,
};

use crate::cluster::{Site, ready, shut_down, wait_until};

/// The names of the points at which a state machine and its copies fail.
#[derive(Clone, Default)]
pub struct Faults(Arc<Mutex<Vec<&'static str>>>);

impl Faults {
    pub fn set(&self, places: &[&'static str]) {
        *self.0.lock().unwrap() = places.to_vec();
    }

    fn has(&self, place: &'static str) -> bool {
        self.0.lock().unwrap().contains(&place)
    }

    fn pass(&self, place: &'static str) {
        assert!(!self.has(place), "planted in {place}");
    }
}

/// A state machine that records the bytes of all commands, without their padding of spaces.
pub struct Tape {
    bytes: Vec<u8>,
    faults: Faults,
    has_failed: bool,
}

impl Tape {
    pub fn new(faults: &Faults) -> Tape {
        Tape { bytes: Vec::new(), faults: faults.clone(), has_failed: false }
    }

    fn write(&mut self, bytes: &[u8]) {
        self.has_failed |= self.faults.has("write error");
        self.bytes.extend(bytes);
    }
}

impl StateMachine for Tape {
    fn apply(&mut self, _: At, command: &[u8], _: &mut Vec<u8>) {
        self.faults.pass("apply");
        self.write(command.trim_ascii());
    }
    fn advance(&mut self, _: At) {
        self.faults.pass("advance");
    }
    fn next_due(&self) -> Option<LogTime> {
        self.faults.pass("next_due");
        None
    }
    fn query(&self, _: &[u8], reply: &mut Vec<u8>) {
        self.faults.pass("query");
        reply.extend(&self.bytes);
    }
    fn fresh(&self) -> Tape {
        self.faults.pass("fresh");
        Tape::new(&self.faults)
    }
    fn snapshot(&mut self) -> Box<dyn Chunks> {
        self.faults.pass("snapshot");
        Box::new(Frozen(self.bytes.clone().into_iter(), self.faults.clone()))
    }
    fn restore(&mut self, chunk: &[u8]) -> Result<(), Unreadable> {
        self.faults.pass("restore");
        self.write(if self.faults.has("wrong data") { b"?" } else { chunk });
        if self.faults.has("other format") { Err(Unreadable("a newer tape")) } else { Ok(()) }
    }
    fn digest(&self) -> u64 {
        self.faults.pass("digest");
        self.bytes.iter().copied().map(u64::from).sum()
    }
    fn deep_digest(&mut self) -> DigestSteps {
        let faults = self.faults.clone();
        Box::new([self.digest()].into_iter().inspect(move |_| faults.pass("digest step")))
    }
    fn has_stable_digest(&self) -> bool {
        self.faults.has("stable")
    }
    fn failure(&self) -> Option<String> {
        self.has_failed.then(|| "planted in write error".to_owned())
    }

    fn hosting(&self) -> &dyn Hosting {
        self
    }
}

impl Hosting for Tape {
    fn on_recovered(&self, _: &[u8]) {
        self.faults.pass("on_recovered");
    }
}

impl Drop for Tape {
    fn drop(&mut self) {
        self.faults.pass("drop");
    }
}

struct Frozen(std::vec::IntoIter<u8>, Faults);

impl Chunks for Frozen {
    fn next(&mut self) -> Option<Vec<u8>> {
        self.1.pass("chunk");
        let is_cut = self.1.has("read error") && self.0.len() == 1;
        if is_cut { None } else { Some(vec![self.0.next()?]) }
    }
    fn take_read_error(&mut self) -> Option<io::Error> {
        self.0.next().map(|_| io::Error::other("planted in read error"))
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        self.1.pass("drop of chunks");
    }
}

/// The addresses and directories of a cluster. Only node 0 has the faults.
pub struct Rig {
    pub faults: Faults,
    pub site: Site,
}

impl Rig {
    pub fn new(nodes: usize) -> Rig {
        Rig { faults: Faults::default(), site: Site::new(nodes) }
    }

    pub async fn start(&self, node: usize) -> Result<Handle<Untyped>, Error> {
        let faults = if node == 0 { self.faults.clone() } else { Faults::default() };
        let builder = Node::builder_of_bytes("tape", move || Tape::new(&faults));
        self.site.place(node, builder.timeout(Duration::from_secs(20))).start().await
    }

    /// Starts all nodes, and waits until each is ready.
    pub async fn start_all(&self) -> Vec<Handle<Untyped>> {
        let mut nodes = Vec::new();
        for node in 0..self.site.listed {
            nodes.push(self.start(node).await.unwrap());
        }
        ready(&nodes).await;
        nodes
    }

    /// Returns a stopped cluster in which each node has a snapshot of `abc`.
    pub async fn with_snapshots(nodes: usize) -> Rig {
        let rig = Rig::new(nodes);
        let nodes = rig.start_all().await;
        nodes[0].propose("abc".into()).await.unwrap();
        for node in &nodes {
            assert_eq!(read(node).await, "abc");
            node.snapshot().await.unwrap();
        }
        shut_down(&nodes).await;
        rig
    }

    /// The names of node 0's snapshots, unfinished ones included.
    pub fn snapshots(&self) -> Vec<String> {
        let files = fs::read_dir(self.site.data(0)).unwrap();
        let names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
        names.filter(|name| name.contains("snapshot")).collect()
    }
}

pub async fn warned(node: &Handle<Untyped>, kind: &str) -> String {
    wait_until(kind, async || warning(node, kind)).await
}

pub fn warning(node: &Handle<Untyped>, kind: &str) -> Option<String> {
    node.status()?.troubles.iter().find(|it| it.kind == kind).map(|it| it.text.clone())
}

pub async fn read(node: &Handle<Untyped>) -> bytes::Bytes {
    node.query("".into(), library::Consistency::Linearizable).await.unwrap()
}
