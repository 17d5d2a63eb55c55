//! Decides when a problem is logged and when it is over. Must never log more about a problem that
//! comes and goes than about one that stays: each time it was logged, it must be absent for twice
//! as long before it counts as over.

use std::collections::BTreeMap;

use messages::{NodeId, Term};
use states::{Micros, Time};

use super::{LogLine, Trouble};

/// Maximum time that a problem must be absent before it counts as over.
const MAX_CLEAR_DELAY: Micros = Micros(256_000_000);
/// Time of absence after which a problem is treated like a new one.
const FORGET_AFTER: Micros = Micros(1_800_000_000);

/// A problem that is present at a poll.
#[derive(Clone, Debug)]
pub(super) struct Finding {
    /// Machine-readable kind of the problem. A poll has at most one finding of a kind about a node.
    pub kind: &'static str,
    /// The other node that the problem is about, if there is one.
    pub about: Option<NodeId>,
    /// Time that the problem must last before it is logged.
    pub timeout: Micros,
    /// Minimum time of absence before the problem can be over. Shorter gaps do not count.
    pub calm: Micros,
    /// When the problem began, if that is known more precisely than from the first poll that saw
    /// it.
    pub since: Option<Time>,
    /// Set if only the leader of this term can see the problem, and its end.
    pub led_term: Option<Term>,
    /// Another warning reports the problem at the moment. This one then ends without a line, which
    /// would wrongly say that the problem is over.
    pub is_superseded: bool,
    /// The problem, in words that fit a duration: "no leader".
    pub what: String,
    /// The cause and the consequences.
    pub why: String,
    /// The line to log when the problem is over.
    pub over: String,
}

/// All recent problems.
#[derive(Debug, Default)]
pub(super) struct WarningLog {
    now: Time,
    episodes: BTreeMap<(&'static str, Option<NodeId>), Episode>,
}

#[derive(Debug)]
struct Episode {
    /// The finding at the last poll that had it.
    finding: Finding,
    first: Time,
    seen: Time,
    stage: EpisodeStage,
    /// Number of times that the problem was logged.
    times: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EpisodeStage {
    /// The problem was seen, but has not lasted long enough.
    Begun,
    Logged,
    /// The problem is over. It is kept because of the number of times that it was logged.
    Over,
}

impl WarningLog {
    /// Updates the problems after a poll. `led_term` is the term that the node leads, if it does.
    pub fn update(
        &mut self,
        now: Time,
        led_term: Option<Term>,
        findings: Vec<Finding>,
    ) -> Vec<LogLine> {
        self.now = now;
        let mut notices = Vec::new();
        for finding in findings {
            let key = (finding.kind, finding.about);
            let episode = self.episodes.entry(key).or_insert_with(|| Episode::new(&finding));
            notices.extend(episode.see(now, finding));
        }
        for episode in self.episodes.values_mut().filter(|episode| episode.seen != now) {
            notices.extend(episode.miss(now, led_term));
        }
        self.episodes.retain(|_, episode| !episode.is_forgotten(now));
        notices
    }

    /// Returns the problems that were logged and are still present.
    pub fn active(&self) -> Vec<Trouble> {
        let is_present = |episode: &&Episode| {
            episode.stage == EpisodeStage::Logged && self.now - episode.seen < episode.finding.calm
        };
        self.episodes.values().filter(is_present).map(Episode::warning).collect()
    }
}

impl Episode {
    /// Creates the state of a problem before it is first seen.
    fn new(finding: &Finding) -> Episode {
        let (finding, stage) = (finding.clone(), EpisodeStage::Over);
        Episode { finding, first: Time(0), seen: Time(0), stage, times: 0 }
    }

    fn see(&mut self, now: Time, finding: Finding) -> Option<LogLine> {
        if finding.is_superseded {
            self.stage = EpisodeStage::Over;
            return None;
        }
        if self.stage == EpisodeStage::Over {
            (self.stage, self.first) = (EpisodeStage::Begun, now);
        }
        (self.seen, self.finding) = (now, finding);
        if self.stage == EpisodeStage::Logged || now - self.first < self.finding.timeout {
            return None;
        }
        self.stage = EpisodeStage::Logged;
        self.times += 1;
        Some(LogLine::Wrong(self.text()))
    }

    fn miss(&mut self, now: Time, led_term: Option<Term>) -> Option<LogLine> {
        let doublings = self.times.saturating_sub(1).min(10);
        let calm = Micros(self.finding.calm.0 << doublings).min(MAX_CLEAR_DELAY);
        let gone = now - self.seen;
        // This node can no longer see whether the problem is over; the next leader can.
        let is_out_of_sight = self.finding.led_term.is_some_and(|known| Some(known) != led_term);
        match self.stage {
            EpisodeStage::Begun if gone >= self.finding.calm || is_out_of_sight => {
                self.stage = EpisodeStage::Over
            }
            EpisodeStage::Logged if is_out_of_sight => self.stage = EpisodeStage::Over,
            EpisodeStage::Logged if gone >= calm => {
                self.stage = EpisodeStage::Over;
                let lasted = format_duration(self.lasts());
                return Some(LogLine::Over(escape_control_characters(&format!(
                    "{}, after {lasted}",
                    self.finding.over
                ))));
            }
            EpisodeStage::Begun | EpisodeStage::Logged | EpisodeStage::Over => {}
        }
        None
    }

    fn is_forgotten(&self, now: Time) -> bool {
        self.stage == EpisodeStage::Over && (self.times == 0 || now - self.seen >= FORGET_AFTER)
    }

    fn lasts(&self) -> Micros {
        self.seen - self.finding.since.unwrap_or(self.first)
    }

    fn text(&self) -> String {
        let Finding { what, why, .. } = &self.finding;
        escape_control_characters(&format!("{what} for {}: {why}", format_duration(self.lasts())))
    }

    fn warning(&self) -> Trouble {
        let Finding { kind, about, .. } = self.finding;
        Trouble { kind, about, lasts: self.lasts().0, text: self.text() }
    }
}

/// Formats a duration in a human-readable unit.
fn format_duration(Micros(micros): Micros) -> String {
    match micros / 1_000_000 {
        seconds @ 0..120 => format!("{seconds} s"),
        seconds @ 120..7_200 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3_600),
    }
}

/// Escapes line breaks and everything else that could control a terminal: names and reasons come
/// from outside.
pub(crate) fn escape_control_characters(text: &str) -> String {
    let escape = |c: char| match c.is_control() {
        true => c.escape_default().collect(),
        false => vec![c],
    };
    text.chars().flat_map(escape).collect()
}
