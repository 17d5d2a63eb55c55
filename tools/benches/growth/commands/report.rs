//! The results as tables, with the worst ratios first.

use benchmark::report::{format_micros, format_thousands, table};
use serde::Serialize;

/// Maximum number of characters that the table shows of a case.
const MAX_TITLE: usize = 90;

#[derive(Debug, Serialize)]
pub struct Measured {
    pub section: String,
    pub size: usize,
    pub case: String,
    /// Whether its cost is a round of replication that Redis does not make.
    pub replicates: bool,
    /// CPU time in microseconds.
    pub ours: f64,
    /// `None` if this version of Redis lacks the command.
    pub redis: Option<f64>,
}

impl Measured {
    fn ratio(&self) -> Option<f64> {
        self.redis.map(|redis| self.ours / redis)
    }

    fn cells(&self) -> Vec<String> {
        let time = |micros: f64| {
            if micros < 100.0 { format!("{micros:.2} µs") } else { format_micros(micros) }
        };
        vec![
            self.section.clone(),
            self.case.chars().take(MAX_TITLE).collect(),
            format_thousands(self.size as f64),
            time(self.ours),
            self.redis.map_or("-".into(), time),
            self.ratio().map_or("-".into(), |ratio| format!("{ratio:.2}")),
        ]
    }
}

pub fn text(results: &[Measured]) -> String {
    let mut sorted = Vec::from_iter(results);
    let rank = |result: &Measured| result.ratio().unwrap_or(result.ours);
    sorted.sort_by(|one, other| rank(other).total_cmp(&rank(one)));
    let (compared, alone): (Vec<_>, Vec<_>) = sorted.into_iter().partition(|it| it.redis.is_some());
    let (replicating, counted): (Vec<_>, Vec<_>) =
        compared.into_iter().partition(|it| it.replicates);
    let mut lines = Vec::new();
    for (heading, results) in [
        ("CPU time of the serving process", &counted),
        ("Not counted: a round of replication that Redis does not make", &replicating),
        ("Not counted: commands that this version of Redis lacks", &alone),
    ] {
        if !results.is_empty() {
            let header = ["section", "case", "size", "Raft", "Redis", "ratio"];
            lines.push(format!("{heading}\n"));
            lines.extend(table(&header, results.iter().map(|result| result.cells()), 2));
            lines.push(String::new());
        }
    }
    lines.extend(summary(&Vec::from_iter(counted.iter().filter_map(|result| result.ratio()))));
    lines.join("\n")
}

/// Sums up ratios that are in descending order.
fn summary(ratios: &[f64]) -> Option<String> {
    let (worst, median) = (ratios.first()?, ratios[ratios.len() / 2]);
    let above = |limit: f64| ratios.iter().filter(|ratio| **ratio > limit).count();
    Some(format!(
        "{} cases: median {median:.2}, worst {worst:.1}; {} above 2 ({:.1} %), {} above 5",
        ratios.len(),
        above(2.0),
        100.0 * above(2.0) as f64 / ratios.len() as f64,
        above(5.0)
    ))
}
