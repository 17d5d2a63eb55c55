//! Looks for the causes of high latency in the seconds in which clients waited too long. If there
//! are no such seconds, it examines all seconds, and reports what it finds only as notes.
//! `docs/doctor.md` states the thresholds.

mod hosts;
mod network;
mod traffic;

use super::evidence::{Evidence, ExaminedNode, Frame, SECOND, median};
use super::latency::{Latency, MIN_SLOW_SECONDS};

/// Tolerance when matching the times at which two nodes recorded the same event.
const TIME_TOLERANCE: u64 = 2 * SECOND;

/// A time range, as the number of microseconds since it began and since it ended.
#[derive(Clone, Copy, Default)]
pub struct Period {
    began: u64,
    pub ended: u64,
}

impl Period {
    fn of(moments: impl Iterator<Item = u64>) -> Option<Period> {
        moments.map(|ago| Period { began: ago, ended: ago }).reduce(Period::and)
    }

    fn contains(self, ago: u64) -> bool {
        ago + TIME_TOLERANCE >= self.ended && ago <= self.began + TIME_TOLERANCE
    }

    fn and(self, other: Period) -> Period {
        Period { began: self.began.max(other.began), ended: self.ended.min(other.ended) }
    }

    pub fn is_over(self) -> bool {
        self.ended > 2 * TIME_TOLERANCE
    }
}

#[derive(Default)]
pub struct Finding {
    pub kind: String,
    pub cause: String,
    /// Lines that say what to do.
    pub advice: Vec<String>,
    /// The nodes that may lag because of this finding.
    pub delayed: Vec<String>,
    pub period: Period,
}

impl Finding {
    pub fn new(kind: &str, cause: String, advice: &str) -> Finding {
        let advice = advice.lines().map(str::to_owned).collect();
        Finding { kind: kind.to_owned(), cause, advice, ..Finding::default() }
    }

    fn during<'a>(self, period: Period, delayed: impl IntoIterator<Item = &'a str>) -> Finding {
        Finding { period, delayed: delayed.into_iter().map(str::to_owned).collect(), ..self }
    }
}

/// An anomalous measurement: its magnitude, by which the median is chosen, and its description.
type Symptom = (u64, String);

/// A symptom that was observed at one node, or on one link.
struct Observation<'a> {
    node: &'a str,
    period: Period,
    text: String,
}

/// The search for causes, and what it has found so far.
struct CauseSearch<'a> {
    evidence: &'a Evidence,
    latency: &'a Latency<'a>,
    found: Vec<Finding>,
}

impl<'a> CauseSearch<'a> {
    fn explains(&self, ago: u64) -> bool {
        self.found.iter().any(|it| it.period.contains(ago))
    }

    fn is_relevant(&self, ago: u64) -> bool {
        self.latency.slow_seconds() == 0 || self.latency.is_slow_at(ago)
    }

    /// Summarizes one node's symptoms, each given with its age. Returns the median one, or `None`
    /// if they are so few that they are noise.
    fn summarize(
        &self,
        node: &'a str,
        symptoms: impl Iterator<Item = (u64, Symptom)>,
    ) -> Option<Observation<'a>> {
        let needed = match self.latency.slow_seconds() {
            0 => MIN_SLOW_SECONDS,
            slow => slow.div_ceil(2).min(MIN_SLOW_SECONDS.max(slow / 5)),
        };
        let symptoms = Vec::from_iter(symptoms.filter(|(ago, _)| self.is_relevant(*ago)));
        let period = Period::of(symptoms.iter().map(|(ago, _)| *ago))
            .filter(|_| symptoms.len() >= needed)?;
        let (_, (_, text)) = median(symptoms, |(_, (size, _))| *size)?;
        Some(Observation { node, period, text })
    }

    /// Looks for a symptom in the frames of each node.
    fn in_frames(&self, symptom: impl Fn(&str, &Frame) -> Option<Symptom>) -> Vec<Observation<'a>> {
        let of_node = |node: &'a ExaminedNode| {
            let frames = node.measured.frames.iter();
            self.summarize(
                node.name(),
                frames.filter_map(|it| Some((it.ago, symptom(node.name(), it)?))),
            )
        };
        self.evidence.nodes.iter().filter_map(of_node).collect()
    }

    fn all_nodes(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        self.evidence.nodes.iter().map(ExaminedNode::name)
    }
}

/// Combines the observations at several nodes into one finding. `cause` receives their descriptions
/// as a list.
fn combine_observations(
    kind: &str,
    seen: &[Observation],
    cause: impl FnOnce(String) -> String,
    advice: &str,
) -> Option<Finding> {
    let period = seen.iter().map(|it| it.period).reduce(Period::and)?;
    let texts = match &Vec::from_iter(seen.iter().map(|it| &*it.text))[..] {
        [others @ .., last] if !others.is_empty() => format!("{} and {last}", others.join(", ")),
        one => one.concat(),
    };
    Some(Finding::new(kind, cause(texts), advice).during(period, seen.iter().map(|it| it.node)))
}

fn percent(of_second: u64) -> u64 {
    100 * of_second.min(SECOND) / SECOND
}

/// Returns the causes of high latency, and the other anomalies, which are reported as notes.
pub fn all(evidence: &Evidence, latency: &Latency) -> (Vec<Finding>, Vec<Finding>) {
    // The order matters: later checks skip the seconds that an earlier finding explains, where they
    // would only see its effects.
    const CHECKS: [fn(&CauseSearch) -> Option<Finding>; 14] = [
        hosts::throttled,
        hosts::paging,
        hosts::paused,
        traffic::slow_command,
        traffic::large_values,
        hosts::cpu_contention,
        hosts::slow_disk,
        network::packet_loss,
        network::slow_link,
        network::election,
        traffic::flood,
        hosts::overload,
        network::minor_packet_loss,
        network::slow_replication,
    ];
    let mut search = CauseSearch { evidence, latency, found: Vec::new() };
    for check in CHECKS {
        let finding = check(&search);
        search
            .found
            .extend(finding.filter(|new| search.found.iter().all(|it| it.kind != new.kind)));
    }
    let (hot_key, unexplained) = (traffic::hot_key(&search), unexplained(&search));
    let mut found = std::mem::take(&mut search.found);
    if latency.slow_seconds() == 0 {
        return (Vec::new(), found.into_iter().chain(hot_key).collect());
    }
    let has = |kind: &str| found.iter().any(|it| it.kind == kind);
    let (has_flood, is_busy) = (has(traffic::FLOOD), has(hosts::OVERLOAD));
    let mut notes = Vec::from_iter(traffic::flood(&search).filter(|_| !has_flood));
    if has_flood || is_busy { &mut found } else { &mut notes }.extend(hot_key);
    found.extend(unexplained);
    (found, notes)
}

fn unexplained(search: &CauseSearch) -> Option<Finding> {
    let slow = search.latency.slow_frames().map(|it| it.ago);
    let left = slow.clone().filter(|ago| !search.explains(*ago));
    let period = Period::of(left.clone()).filter(|_| 2 * left.count() > slow.count())?;
    let cause = "clients waited too long, and no measurement explains why.".to_owned();
    let advice = "Check the network between the nodes, their server logs, and whether CLIENT PAUSE \
         or eviction is blocking writes.";
    Some(Finding::new("slow-requests", cause, advice).during(period, []))
}
