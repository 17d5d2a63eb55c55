//! A node's record of its last minutes: a frame each second, and the steps between them. Runs on
//! the node's thread, so no call may take long. Times are microseconds of the node's own clock.

mod client_latency;
mod host;
mod ring;

use messages::{MemberRoles, NodeId, NodeKind};
use serde_json::{Map, Value, json};
use servers::group::api::Status;
use servers::monitoring::observer::{Observer, RaftSummary, StageDurations, Step};
use servers::os::clock;
use states::{Micros, Space, Time, WallTime};

pub use self::client_latency::{ClientLatency, Felt, percentile};
pub use self::host::Host;
use self::host::Meter;
pub(crate) use self::host::watch_lag;
pub use self::ring::Ring;
use crate::protocol::archives::ArchiveStatus;
use crate::protocol::health::Health;
use crate::protocol::standby::Lags;
use crate::protocol::status::{ClusterStatus, Embedded, MemberStatus, TroubleStatus};

/// Maximum size of the record, in bytes.
const MOST_BYTES: usize = 2 << 20;
/// Size from which a reply gets no further item, in bytes.
const REPLY: usize = 64 << 10;
/// Stands for the warning about a link, which may name a key.
const OF_LINK: &str = "a link to another server is open, so writes are refused; see `raft status`";

/// Returns the text of a warning as the live page may show it, which is without any key.
pub fn redacted_text(warning: &TroubleStatus) -> &str {
    if warning.kind == "link" { OF_LINK } else { &warning.text }
}

/// All that a node knows of itself at one moment.
pub(crate) struct Sight<'a> {
    /// Its status.
    pub status: &'a Status,
    /// The same with names and limits.
    pub named: &'a ClusterStatus,
    /// Its verdict on the cluster, if it leads.
    pub health: Option<Health>,
    /// Its application, unless that is the store.
    pub embedded: Option<Embedded>,
    /// What its archivers have reported.
    pub archives: Vec<ArchiveStatus>,
    /// The earliest moment that its retained history can recover.
    pub recoverable_from: Option<WallTime>,
    /// The members' roles in its log.
    pub roles: &'a MemberRoles,
    /// Its cluster's standbys.
    pub standbys: Lags,
    /// What it has seen of the protocol.
    pub observer: &'a mut Observer,
}

/// The record of one run of a node.
#[derive(Debug)]
pub(crate) struct Recorder {
    /// Tells readers that the numbers of the items have begun anew.
    run: u32,
    ring: Ring,
    /// The time of the last frame, and the totals until then.
    framed: Time,
    stages: StageDurations,
    meter: Meter,
}

impl Default for Recorder {
    fn default() -> Recorder {
        Recorder {
            run: rand::random(),
            ring: Ring::new(MOST_BYTES),
            framed: clock::now(),
            stages: StageDurations::default(),
            meter: Meter::default(),
        }
    }
}

impl Recorder {
    /// Takes a measurement of [`watch_lag`].
    pub fn note_lag(&mut self, lag: Micros, pause: Micros) {
        self.meter.note_lag(lag, pause);
    }

    /// Adds a frame, with the times that were measured since the one before.
    pub fn add_frame(&mut self, sight: &mut Sight, client_latency: &ClientLatency) {
        self.add_steps(sight);
        let (now, mut frame) = (clock::now(), sight.frame());
        frame["felt"] = json!(client_latency.over(now - std::mem::replace(&mut self.framed, now)));
        let before = std::mem::replace(&mut self.stages, sight.observer.stages.clone());
        for ((name, all), (_, earlier)) in self.stages.named().into_iter().zip(before.named()) {
            let times = all.since(earlier);
            frame["stages"][name] = json!({ "sum": times.sum, "counts": times.counts() });
        }
        frame["busy"] = (self.stages.busy - before.busy).into();
        frame["host"] = json!(self.meter.take());
        sight.observer.links.values_mut().for_each(|link| link.least_round_trip = None);
        self.ring.push(&frame);
    }

    /// Returns the reply to `RAFT.RECORD`: a frame of this moment, and the items from a number on.
    pub fn read(&mut self, sight: &mut Sight, from: u64) -> String {
        self.add_steps(sight);
        let superseded = sight.roles.predecessors().into_iter().map(|id| format!("{:016x}", id.0));
        let head = json!({
            "cluster": sight.named.cluster,
            "superseded": Vec::from_iter(superseded),
            "node": sight.named.node,
            "run": self.run,
            "now": sight.frame(),
            "clocks": [clock::now().0, clock::wall().0],
        });
        self.ring.read(head, from, REPLY)
    }

    fn add_steps(&mut self, sight: &mut Sight) {
        let (steps, lost) = sight.observer.take_steps();
        if lost > 0 {
            self.ring.push(&json!({ "kind": "lost", "at": clock::now().0, "count": lost }));
        }
        for Step { at, what, detail, about, term, stand } in steps {
            self.ring.push(&json!({
                "kind": "step",
                "at": at.0,
                "what": what,
                "detail": detail,
                "about": about.map(|id| sight.name(id)),
                "term": term.map(|term| term.0),
                "stand": stand.map(|stand| sight.stand(&stand)),
            }));
        }
    }
}

impl Sight<'_> {
    fn kind_of(&self, member: &MemberStatus) -> NodeKind {
        let node = NodeId(crate::protocol::report::id(&member.id).unwrap_or_default());
        self.roles.kind_of(&self.status.membership, node)
    }

    fn name(&self, id: NodeId) -> String {
        let id = format!("{:016x}", id.0);
        self.named.members.iter().find(|it| it.id == id).map_or(id, |member| member.name.clone())
    }

    fn stand(&self, stand: &RaftSummary) -> Value {
        json!({
            "role": stand.role,
            "term": stand.term.0,
            "vote": stand.vote.map(|id| self.name(id)),
            "leader": stand.leader.map(|id| self.name(id)),
            "forgetful": stand.is_recovering,
            "marks": stand.marks.map(|index| index.0),
            "terms": Vec::from_iter(stand.terms.iter().map(|first| [first.term.0, first.index.0])),
        })
    }

    fn frame(&self) -> Value {
        let (named, observer, now) = (self.named, &*self.observer, clock::now());
        let members = named.members.iter().map(|it| {
            json!({
                "name": it.name,
                "address": it.address,
                "voter": it.voter,
                "change": it.change,
                "witness": self.kind_of(it) == NodeKind::Witness,
            })
        });
        let warnings = named.troubles.iter().map(|it| [&*it.kind, redacted_text(it)]);
        let limits = named
            .limits
            .iter()
            .filter_map(|it| Some(json!([it.name, it.used?, it.limit?, it.unit])));
        let write = observer.trail.as_ref().map(|trail| {
            let synced = trail.synced.iter().map(|(id, took)| (self.name(*id), took.0));
            let committed = trail.committed.map(|took| took.0);
            json!({ "index": trail.index.0, "synced": Vec::from_iter(synced), "committed": committed })
        });
        let mut frame = json!({
            "kind": "frame",
            "at": now.0,
            "stand": self.stand(&observer.stand),
            "timer": observer.timer.map(|(end, whole)| [(end - now).0, whole.0]),
            "heartbeat": observer.heartbeat.0,
            "members": Vec::from_iter(members),
            "links": self.links(now),
            "survives": named.survives,
            "full": self.status.space != Space::Enough,
            "version": env!("CARGO_PKG_VERSION"),
            "level": named.level,
            "troubles": Vec::from_iter(warnings),
            "limits": Vec::from_iter(limits),
            "write": write,
            "recoverable": self.recoverable_from.map(|at| at.0),
        });
        if let Some(health) = &self.health {
            frame["health"] = json!(health);
        }
        if let Some(Embedded { application, application_version, .. }) = &self.embedded {
            frame["application"] = json!({ "name": application, "version": application_version });
        }
        if !self.standbys.is_empty() {
            frame["standbys"] = json!(self.standbys);
        }
        if !self.archives.is_empty() {
            let range = |it: &ArchiveStatus| json!([it.place, it.restorable_us]);
            frame["archives"] = self.archives.iter().map(range).collect();
        }
        frame
    }

    fn links(&self, now: Time) -> Vec<Map<String, Value>> {
        let since_turn = (now - self.observer.turn).0;
        let links = self.status.peers.iter().map(|peer| {
            let link = self.observer.links.get(&peer.id).cloned().unwrap_or_default();
            let fields = [
                ("name", json!(self.name(peer.id))),
                ("heard", json!(peer.heard_ago.map(|ago| ago + since_turn))),
                ("trip", json!(link.round_trip.map(|trip| trip.0))),
                ("least", json!(link.least_round_trip.map(|trip| trip.0))),
                ("distance", json!(link.distance.map(|trip| trip.0))),
                ("failure", json!(link.failure.map(|why| why.to_string()))),
                ("matched", json!(peer.matched.map(|index| index.0))),
                ("snapshot", json!(peer.snapshot.map(|sent| [sent.used, sent.limit]))),
            ];
            let known = fields.into_iter().filter(|(_, value)| !value.is_null());
            known.map(|(name, value)| (name.to_owned(), value)).collect()
        });
        links.collect()
    }
}
