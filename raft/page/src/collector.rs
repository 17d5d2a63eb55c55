//! Reads the record of each node, by a thread for each, and gathers them on one clock. It needs no
//! leader. Of a node that does not answer it must never claim more than that.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use admin::server::record::Ring;
use client::{CallError, Client, Reply, login, reason};
use serde_json::{Value, json};
use servers::os::clock;

/// Pause between two questions to a node, and after one without an answer.
const PAUSE: Duration = Duration::from_millis(60);
const PAUSE_OF_SILENCE: Duration = Duration::from_millis(150);
/// Maximum time to wait for an answer.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum size of all items, in bytes.
const MOST_BYTES: usize = 16 << 20;
/// Size from which a reply gets no further item, in bytes.
const REPLY: usize = 512 << 10;
/// Maximum number of nodes that are watched.
const MOST_NODES: usize = 64;

/// What is known of a cluster. Clones share it.
#[derive(Clone, Debug)]
pub struct Collector(Arc<Mutex<Collected>>);

/// Returns the verdict that follows from one node's frame or step.
pub type RecordJudge = fn(&Value) -> Value;

#[derive(Debug)]
struct Collected {
    cluster: String,
    judge: RecordJudge,
    ring: Ring,
    nodes: BTreeMap<String, Watched>,
    wiped: BTreeSet<String>,
}

#[derive(Debug)]
struct Watched {
    address: String,
    /// The user has named the address, so it holds whatever the members say.
    is_given: bool,
    /// The newest frame, or the item that says why there is none.
    now: Value,
}

/// How far the record of one node was read.
#[derive(Default)]
struct Reader {
    client: Option<Client>,
    run: Value,
    next: u64,
    /// Microseconds by which the node's wall clock is behind this one.
    skew: i64,
}

fn wall() -> i64 {
    clock::wall().0 as i64
}

impl Collector {
    /// Begins to watch the nodes with these names at these addresses, and all members that they name.
    pub fn start(
        cluster: String,
        nodes: BTreeMap<String, String>,
        judge: RecordJudge,
    ) -> Collector {
        let collected = Collected {
            cluster,
            judge,
            ring: Ring::new(MOST_BYTES),
            nodes: BTreeMap::new(),
            wiped: BTreeSet::new(),
        };
        let collector = Collector(Arc::new(Mutex::new(collected)));
        nodes.iter().for_each(|(name, address)| collector.watch(name, address, true));
        collector
    }

    /// Adds a line of the demonstration that begins to run, or with its answer or error.
    pub fn add_demo_line(&self, line: &str, outcome: Option<Result<String, String>>) {
        let failed = matches!(outcome, Some(Err(_)));
        let answer = outcome.map(|it| it.unwrap_or_else(|error| error));
        self.lock().ring.push(
            &json!({ "kind": "said", "at": wall(), "line": line, "answer": answer, "failed": failed }),
        );
    }

    /// Notes that the demonstration has deleted a node's data, so that no tour does it again.
    pub fn note_wiped(&self, name: String) {
        self.lock().wiped.insert(name);
    }

    /// Returns the addresses of the nodes that answer.
    pub fn responding_addresses(&self) -> Vec<String> {
        let all = self.lock();
        let nodes = all.nodes.values().filter(|node| node.now["kind"] == "frame");
        nodes.map(|node| node.address.clone()).collect()
    }

    /// Returns the address at which a node is watched.
    pub fn address_of(&self, name: &str) -> Option<String> {
        self.lock().nodes.get(name).map(|node| node.address.clone())
    }

    /// Returns a value that changes when a node falls silent, or reports another term, leader or
    /// health. A verdict from before such a change is out of date.
    pub fn state_fingerprint(&self) -> Value {
        let of_node = |Watched { now, .. }: &Watched| {
            json!([now["stand"]["term"], now["stand"]["leader"], now["health"]])
        };
        self.lock().nodes.values().map(of_node).collect()
    }

    /// Adds the object that `judge` returns as an item of this kind, with the times at which `judge`
    /// began and ended.
    pub fn note_verdict(&self, kind: &str, judge: impl FnOnce() -> Option<Value>) {
        let began = wall();
        if let Some(mut item) = judge() {
            (item["kind"], item["began"], item["at"]) = (kind.into(), began.into(), wall().into());
            self.lock().ring.push(&item);
        }
    }

    /// Returns the newest word of each node, and the items from a number on.
    pub(crate) fn read(&self, from: u64, has_buttons: bool) -> String {
        let all = self.lock();
        let now = Vec::from_iter(all.nodes.values().map(|node| &node.now));
        let demo = has_buttons.then(|| json!({ "wiped": all.wiped }));
        let head = json!({ "cluster": all.cluster, "at": wall(), "now": now, "demo": demo });
        all.ring.read(head, from, REPLY)
    }

    fn lock(&self) -> MutexGuard<'_, Collected> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn watch(&self, name: &str, address: &str, is_given: bool) {
        let (nodes, name, address) = (&mut self.lock().nodes, name.to_owned(), address.to_owned());
        if let Some(known) = nodes.get_mut(&name) {
            if !known.is_given && known.now["kind"] == "silence" {
                known.address = address;
            }
        } else if nodes.len() < MOST_NODES {
            let now = json!({ "kind": "silence", "node": name, "at": 0, "why": "no answer yet" });
            nodes.insert(name.clone(), Watched { address, is_given, now });
            let collector = self.clone();
            thread::spawn(move || collector.follow(&name));
        }
    }

    /// Reads a node's record until it is silent and nobody has it as a member.
    fn follow(&self, name: &str) {
        let mut reader = Reader::default();
        loop {
            let address = self.lock().nodes[name].address.clone();
            match reader.ask(&address).and_then(|reply| self.take(name, reply, &mut reader)) {
                Ok(true) => {}
                Ok(false) => thread::sleep(PAUSE),
                Err(why) if self.lock().note_silence(name, &why) => {
                    reader.client = None;
                    thread::sleep(PAUSE_OF_SILENCE);
                }
                Err(_) => return,
            }
        }
    }

    /// Returns whether the node has more.
    fn take(&self, name: &str, mut reply: Value, reader: &mut Reader) -> Result<bool, String> {
        let mut all = self.lock();
        if reply["node"] != name {
            return Err("another node answers at its address".to_owned());
        }
        // A forced takeover continues under a new id, and the page follows it there.
        let is_successor = reply["superseded"]
            .as_array()
            .is_some_and(|ids| ids.iter().any(|id| *id == all.cluster));
        if let Some(cluster) = reply["cluster"].as_str().filter(|_| is_successor) {
            cluster.clone_into(&mut all.cluster);
        }
        if reply["cluster"] != all.cluster {
            return Err("a node of another cluster answers at its address".to_owned());
        }
        let is_new = std::mem::replace(&mut reader.run, reply["run"].take()) != reader.run;
        if is_new && std::mem::take(&mut reader.next) > 0 {
            return Ok(true);
        }
        reader.next = reply["next"].as_u64().unwrap_or(0);
        let [own, wall] = [0, 1].map(|clock| reply["clocks"][clock].as_i64().unwrap_or(0));
        let shift = wall.saturating_sub(own).saturating_add(reader.skew);
        let judge = all.judge;
        let placed = |mut item: Value| {
            item["at"] = item.get("at")?.as_i64()?.saturating_add(shift).into();
            item["node"] = name.into();
            if item["stand"].is_object() {
                item["verdict"] = judge(&item);
            }
            Some(item)
        };
        if reply["lost"] != 0 {
            let lost = json!({ "kind": "lost", "at": own, "count": reply["lost"] });
            placed(lost).inspect(|item| all.ring.push(item));
        }
        let items = reply["items"].as_array_mut().into_iter().flatten();
        items.map(Value::take).filter_map(placed).for_each(|item| all.ring.push(&item));
        let now = placed(reply["now"].take()).ok_or(NO_RECORD)?;
        let members = now["members"].as_array().cloned().unwrap_or_default();
        all.nodes.entry(name.to_owned()).and_modify(|node| node.now = now);
        drop(all);
        for member in &members {
            if let Some((name, address)) = member["name"].as_str().zip(member["address"].as_str()) {
                self.watch(name, address, false);
            }
        }
        Ok(reply["more"] == true)
    }
}

const NO_RECORD: &str = "what answers there records no events";

impl Collected {
    /// Notes that a node is unknown since its last word. Returns whether it is still watched.
    fn note_silence(&mut self, name: &str, why: &str) -> bool {
        let lists = self.nodes.values().filter_map(|node| node.now["members"].as_array());
        let is_named = lists.map(|members| members.iter().any(|member| member["name"] == name));
        let is_member = is_named.max() != Some(false);
        let Some(node) = self.nodes.get_mut(name) else { return false };
        let silence = json!({ "kind": "silence", "node": name, "at": node.now["at"], "why": why });
        let last = std::mem::replace(&mut node.now, silence);
        if last["kind"] == "frame" {
            self.ring.push(&last);
            self.ring.push(&node.now);
        }
        is_member || self.nodes.remove(name).is_none()
    }
}

impl Reader {
    /// Returns the node's next reply, or why there is none.
    fn ask(&mut self, address: &str) -> Result<Value, String> {
        let client = match &mut self.client {
            Some(client) => client,
            none => none.insert(Client::connect(address, TIMEOUT).map_err(|why| reason(&why))?),
        };
        let (asked, reply) = (wall(), client.call(&["RAFT.RECORD", &self.next.to_string()]));
        let reply = match reply {
            Ok(Reply::Bulk(json)) => serde_json::from_slice(&json).ok().filter(Value::is_object),
            Ok(Reply::Error(text)) if !text.starts_with("ERR unknown command") => {
                return Err(login::with_advice(&text));
            }
            Ok(_) => None,
            Err(CallError::NotSent(why) | CallError::Unknown(why)) => return Err(reason(&why)),
        };
        let reply = reply.ok_or(NO_RECORD)?;
        // The node has read its clock between the question and the answer. On one host, 0 stays.
        let read = reply["clocks"][1].as_i64().unwrap_or(0);
        self.skew = self.skew.max(asked.saturating_sub(read)).min(wall().saturating_sub(read));
        Ok(reply)
    }
}
