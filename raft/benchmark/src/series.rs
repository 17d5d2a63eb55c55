//! Figures that were measured at several points, as a table, as JSON and as curves.

use std::collections::BTreeMap;
use std::path::Path;

use serde::Serialize;

use crate::plots::{self, Panel};
use crate::report::{bytes, format_micros, format_rounded, percent, table};
use crate::samples::Sample;

/// A column of the table: the name of the figure in JSON, the title, and the unit. `rate`, `p99`
/// and `cpu` are figures of the point's sample.
pub type Column = (&'static str, &'static str, Unit);

/// Unit of a figure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// A number without a unit, or a number per second.
    Number,
    /// A size.
    Bytes,
    /// A time.
    Micros,
    /// A ratio of two figures.
    Share,
}

/// Description of one panel of a plot.
#[derive(Clone, Copy, Debug)]
pub struct PanelSpec {
    /// The figures that are drawn, with their unit.
    pub caption: &'static str,
    /// Names of the figures, each with the name of its curve, which may be empty if there is only
    /// one.
    pub figures: &'static [(&'static str, &'static str)],
    /// Factor that converts the figures to the unit of the panel.
    pub scale: f64,
}

/// Describes a panel.
pub const fn panel_spec(
    caption: &'static str,
    figures: &'static [(&'static str, &'static str)],
    scale: f64,
) -> PanelSpec {
    PanelSpec { caption, figures, scale }
}

/// Figures that were measured together.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Point {
    /// Value of the cause, as text.
    pub at: String,
    /// Value of the cause, if it is a number.
    pub cause: Option<u64>,
    /// Name of the load during the measurement, or of the server that was loaded.
    pub load: Option<String>,
    /// Sample taken with that load.
    pub sample: Option<Sample>,
    /// All other figures, by name.
    pub figures: BTreeMap<&'static str, f64>,
}

/// All points that were measured for one cause.
#[derive(Clone, Debug, Serialize)]
pub struct Series {
    /// Name of the series.
    pub series: &'static str,
    /// The points, in the order in which they were measured.
    pub points: Vec<Point>,
    /// Why the series stopped before all its points were measured; `None` if it is complete.
    pub ended: Option<String>,
}

impl Point {
    /// Returns whether the machine did too much other work during the measurement.
    pub fn is_noisy(&self) -> bool {
        self.sample.is_some_and(|sample| sample.noisy)
    }

    fn figure(&self, name: &str) -> Option<f64> {
        let of = |figure: fn(&Sample) -> f64| self.sample.as_ref().map(figure);
        match name {
            "rate" => of(|sample| sample.rate),
            "p99" => of(|sample| sample.p99),
            "cpu" => of(|sample| sample.cpu),
            other => self.figures.get(other).copied(),
        }
    }

    fn cells(&self, columns: &[Column]) -> Vec<String> {
        let mut cells = vec![self.at.clone()];
        cells.extend(self.load.clone());
        for (name, _, unit) in columns {
            cells.push(self.figure(name).map_or("-".to_owned(), |figure| unit.text(figure)));
        }
        if let Some(sample) = &self.sample {
            let noisy = if sample.noisy { "noisy" } else { "" };
            cells.extend([percent(sample.foreign), percent(sample.stolen), noisy.to_owned()]);
        }
        cells
    }
}

impl Unit {
    fn text(self, figure: f64) -> String {
        match self {
            Unit::Number => format_rounded(figure),
            Unit::Bytes => bytes(figure),
            Unit::Micros => format_micros(figure),
            Unit::Share => format!("{figure:.2}"),
        }
    }
}

impl Series {
    /// Returns the series as a table. `cause` is the title of its first column, and `note` its heading.
    pub fn text(&self, cause: &str, columns: &[Column], note: &str) -> String {
        let has_load = self.points.iter().any(|point| point.load.is_some());
        let mut header = vec![cause];
        header.extend(has_load.then_some("load"));
        header.extend(columns.iter().map(|(_, title, _)| title));
        if has_load {
            header.extend(["foreign", "stolen", ""]);
        }
        let rows = self.points.iter().map(|point| point.cells(columns));
        let mut lines = vec![format!("{}: {note}", self.series)];
        lines.extend(table(&header, rows, if has_load { 2 } else { 1 }));
        lines.extend(self.ended.as_ref().map(|why| format!("ended early: {why}")));
        lines.join("\n")
    }

    /// Draws the series into an SVG file. `axis` is the name of the cause.
    pub fn draw(
        &self,
        axis: &str,
        columns: &[Column],
        panels: [PanelSpec; 2],
        path: &Path,
    ) -> anyhow::Result<()> {
        let mut causes: Vec<&str> = self.points.iter().map(|point| &*point.at).collect();
        let mut seen = std::collections::BTreeSet::new();
        causes.retain(|cause| seen.insert(*cause));
        let panels = panels.map(|drawn| self.panel(columns, &drawn, &causes));
        plots::draw(path, axis, &causes, &panels)
    }

    /// Returns a panel with a curve for each load and figure. Noisy points are left out, except for
    /// figures in bytes, which do not depend on other work.
    fn panel(&self, columns: &[Column], drawn: &PanelSpec, causes: &[&str]) -> Panel {
        let is_of_bytes =
            |figure| columns.iter().any(|(name, _, unit)| *name == figure && *unit == Unit::Bytes);
        let mut panel = Panel { caption: drawn.caption, curves: Vec::new() };
        for point in &self.points {
            let place = causes.iter().position(|cause| *cause == point.at).unwrap_or_default();
            for (figure, title) in drawn.figures {
                let Some(value) = point.figure(figure) else { continue };
                if point.is_noisy() && !is_of_bytes(*figure) {
                    continue;
                }
                let words = point.load.as_deref().into_iter().chain([*title]);
                let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
                panel.add(&words.join(", "), (place, value * drawn.scale));
            }
        }
        panel
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const COLUMNS: &[Column] =
        &[("rate", "operations/s", Unit::Number), ("memory", "memory", Unit::Bytes)];
    const PANELS: [PanelSpec; 2] = [
        panel_spec("KiB", &[("memory", "")], 1.0 / 1_024.0),
        panel_spec("p99 in ms", &[("p99", "p99")], 1e-3),
    ];

    fn series() -> Series {
        let point = |at: &str, load: &str, noisy| Point {
            at: at.to_owned(),
            load: Some(load.to_owned()),
            sample: Some(Sample { rate: 1e4, p99: 2e3, noisy, ..Sample::default() }),
            figures: BTreeMap::from([("memory", 2_048.0)]),
            cause: None,
        };
        let points = vec![
            point("3", "SET 1", false),
            point("3", "SET 2", false),
            point("5", "SET 1", true),
            point("5", "SET 2", false),
        ];
        Series { series: "nodes", points, ended: Some("no room for 7".into()) }
    }

    #[test]
    fn a_table_tells_what_is_noisy_and_why_it_ends() {
        let text = series().text("nodes", COLUMNS, "how it is done");
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines.len(), 7, "{text}");
        assert_eq!(lines[0], "nodes: how it is done");
        assert!(lines[2].contains("10,000") && lines[2].contains("2.00 KiB"), "{text}");
        let noisy = |line: &&str| line.contains("noisy");
        assert!(noisy(&lines[4]) && lines.iter().filter(|line| noisy(line)).count() == 1, "{text}");
        assert_eq!(lines[6], "ended early: no room for 7");
    }

    #[test]
    fn each_load_has_a_curve_without_its_noisy_points_but_for_bytes() {
        let [memory, times] = PANELS.map(|drawn| series().panel(COLUMNS, &drawn, &["3", "5"]));
        let both = vec![(0, 2.0), (1, 2.0)];
        let curve = |name: &str, points: &[_]| (name.to_owned(), points.to_vec());
        assert_eq!(memory.curves, [curve("SET 1", &both), curve("SET 2", &both)]);
        assert_eq!(times.curves, [curve("SET 1, p99", &both[..1]), curve("SET 2, p99", &both)]);
    }
}
