//! Looks for causes in the seconds in which clients waited. If they did not, it looks at all seconds,
//! and what it sees are only notes. `docs/doctor.md` states the thresholds.

mod hosts;
mod network;
mod traffic;

use super::evidence::{Evidence, ExaminedNode, Frame, SECOND, median};
use super::latency::{LASTING, Latency};

/// By how much the times of two nodes may differ for one event.
const SLACK: u64 = 2 * SECOND;

/// How long ago something began and ended.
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
        ago + SLACK >= self.ended && ago <= self.began + SLACK
    }

    fn and(self, other: Period) -> Period {
        Period { began: self.began.max(other.began), ended: self.ended.min(other.ended) }
    }

    pub fn is_over(self) -> bool {
        self.ended > 2 * SLACK
    }
}

#[derive(Default)]
pub struct Finding {
    pub kind: String,
    pub cause: String,
    /// Lines that say what to do.
    pub advice: Vec<String>,
    /// The nodes that may lag because of it.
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

/// A measurement that stands out, with the size by which a typical one is chosen, and its text.
type Sign = (u64, String);

/// What was seen at one node, or on one link.
struct Seen<'a> {
    node: &'a str,
    period: Period,
    text: String,
}

/// The search for causes, and what it has found so far.
struct Search<'a> {
    evidence: &'a Evidence,
    latency: &'a Latency<'a>,
    found: Vec<Finding>,
}

impl<'a> Search<'a> {
    fn explains(&self, ago: u64) -> bool {
        self.found.iter().any(|it| it.period.contains(ago))
    }

    fn concerns(&self, ago: u64) -> bool {
        self.latency.slow_seconds() == 0 || self.latency.is_slow_at(ago)
    }

    /// Takes the signs of one node with their ages. Returns a typical one, unless they are so few
    /// that they are noise.
    fn weigh(&self, node: &'a str, signs: impl Iterator<Item = (u64, Sign)>) -> Option<Seen<'a>> {
        let needed = match self.latency.slow_seconds() {
            0 => LASTING,
            slow => slow.div_ceil(2).min(LASTING.max(slow / 5)),
        };
        let signs = Vec::from_iter(signs.filter(|(ago, _)| self.concerns(*ago)));
        let period =
            Period::of(signs.iter().map(|(ago, _)| *ago)).filter(|_| signs.len() >= needed)?;
        let (_, (_, text)) = median(signs, |(_, (size, _))| *size)?;
        Some(Seen { node, period, text })
    }

    /// Looks for a sign in the frames of each node.
    fn in_frames(&self, sign: impl Fn(&str, &Frame) -> Option<Sign>) -> Vec<Seen<'a>> {
        let of_node = |node: &'a ExaminedNode| {
            let frames = node.measured.frames.iter();
            self.weigh(node.name(), frames.filter_map(|it| Some((it.ago, sign(node.name(), it)?))))
        };
        self.evidence.nodes.iter().filter_map(of_node).collect()
    }

    fn all_nodes(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        self.evidence.nodes.iter().map(ExaminedNode::name)
    }
}

/// Makes one finding of what was seen at several nodes. `cause` gets their texts as a list.
fn together(
    kind: &str,
    seen: &[Seen],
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

/// Returns the causes of bad latency, and what else stands out.
pub fn all(evidence: &Evidence, latency: &Latency) -> (Vec<Finding>, Vec<Finding>) {
    // The later checks skip the seconds in which they would only see a symptom.
    const CHECKS: [fn(&Search) -> Option<Finding>; 14] = [
        hosts::throttled,
        hosts::paging,
        hosts::paused,
        traffic::slow_command,
        traffic::large_values,
        hosts::contended,
        hosts::slow_disk,
        network::packet_loss,
        network::slow_link,
        network::election,
        traffic::flood,
        hosts::overload,
        network::some_loss,
        network::slow_replication,
    ];
    let mut search = Search { evidence, latency, found: Vec::new() };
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

fn unexplained(search: &Search) -> Option<Finding> {
    let slow = search.latency.slow_frames().map(|it| it.ago);
    let left = slow.clone().filter(|ago| !search.explains(*ago));
    let period = Period::of(left.clone()).filter(|_| 2 * left.count() > slow.count())?;
    let cause = "clients waited too long, and no measurement explains why.".to_owned();
    let advice = "Check the network between the nodes, their server logs, and whether CLIENT PAUSE \
         or eviction is blocking writes.";
    Some(Finding::new("slow-requests", cause, advice).during(period, []))
}
