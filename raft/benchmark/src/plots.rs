//! Draws curves as SVG files, each with two panels side by side. Both have the same causes on the x
//! axis, such as numbers of clients.

use std::error::Error;
use std::path::Path;

use anyhow::anyhow;
use plotters::coord::Shift;
use plotters::prelude::*;

const SIZE: (u32, u32) = (1_000, 420);
/// Maximum number of labels on the x axis. With more causes, only some are labelled.
const MOST_NAMES: usize = 12;
const FONT: (&str, u32) = ("sans-serif", 15);
const COLOURS: [RGBColor; 4] =
    [RGBColor(31, 90, 180), RGBColor(20, 140, 90), RGBColor(200, 60, 40), RGBColor(140, 80, 160)];

/// A panel, whose y axis begins at zero.
#[derive(Clone, Debug)]
pub struct Panel {
    /// The figure that is drawn, with its unit.
    pub caption: &'static str,
    /// The curves by name. Each point is the index of its cause and the figure.
    pub curves: Vec<(String, Vec<(usize, f64)>)>,
}

impl Panel {
    /// Adds a point to the curve with this name, and creates the curve if it does not exist.
    pub fn add(&mut self, name: &str, point: (usize, f64)) {
        match self.curves.iter_mut().find(|(known, _)| known == name) {
            Some((_, points)) => points.push(point),
            None => self.curves.push((name.to_owned(), vec![point])),
        }
    }
}

type Area<'a> = DrawingArea<SVGBackend<'a>, Shift>;

/// Draws both panels into a file. The distance between causes is the same whatever their values.
pub fn draw(path: &Path, axis: &str, causes: &[&str], panels: &[Panel; 2]) -> anyhow::Result<()> {
    let root = SVGBackend::new(path, SIZE).into_drawing_area();
    let (left, right) = root.split_horizontally(SIZE.0 / 2);
    let drawn = || {
        root.fill(&WHITE)?;
        draw_panel(&left, axis, causes, &panels[0])?;
        draw_panel(&right, axis, causes, &panels[1])?;
        Ok(root.present()?)
    };
    drawn().map_err(|error: Box<dyn Error>| anyhow!("{}: {error}", path.display()))
}

fn draw_panel(
    area: &Area<'_>,
    axis: &str,
    causes: &[&str],
    panel: &Panel,
) -> Result<(), Box<dyn Error>> {
    let figures = panel.curves.iter().flat_map(|(_, points)| points).map(|(_, figure)| *figure);
    let highest = figures.fold(1e-3, f64::max);
    let count = causes.len().max(2);
    let why_empty = if panel.curves.is_empty() { ": all points are noisy" } else { "" };
    let mut chart = ChartBuilder::on(area)
        .caption(format!("{}{why_empty}", panel.caption), FONT)
        .margin(12)
        .x_label_area_size(42)
        .y_label_area_size(64)
        .build_cartesian_2d(-0.25..count as f64 - 0.75, 0.0..highest * 1.1)?;
    chart
        .configure_mesh()
        .x_desc(axis)
        .x_labels(count.min(MOST_NAMES))
        .x_label_formatter(&|place| name_at(causes, *place))
        .label_style(FONT)
        .draw()?;
    for ((name, points), colour) in panel.curves.iter().zip(COLOURS.into_iter().cycle()) {
        let points = points.iter().map(|(place, figure)| (*place as f64, *figure));
        chart
            .draw_series(LineSeries::new(points, colour.stroke_width(2)).point_size(2))?
            .label(name)
            .legend(move |(x, y)| PathElement::new([(x, y), (x + 18, y)], colour.stroke_width(2)));
    }
    chart
        .configure_series_labels()
        .position(SeriesLabelPosition::UpperLeft)
        .label_font(FONT)
        .background_style(WHITE)
        .draw()?;
    Ok(())
}

/// Returns the label at a place on the x axis. Empty between two causes.
fn name_at(causes: &[&str], place: f64) -> String {
    let near = place.round();
    let is_there = (place - near).abs() < 1e-6 && near >= 0.0;
    let name = is_there.then(|| causes.get(near as usize)).flatten();
    name.copied().unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_cause_and_every_curve_is_in_the_picture() {
        let directory = tempfile::tempdir().expect("a folder");
        let path = directory.path().join("x.svg");
        let mut panels = ["rate", "p99 in ms"].map(|caption| Panel { caption, curves: Vec::new() });
        draw(&path, "clients", &[], &panels).expect("drawn without points");
        let svg = std::fs::read_to_string(&path).expect("written");
        assert!(svg.contains("rate: all points are noisy"), "why it is empty");
        panels[0].add("ours", (0, 500.0));
        panels[0].add("redis", (0, 1_000.0));
        panels[0].add("ours", (1, 90_000.0));
        for count in 1..=11 {
            let names: Vec<String> = (0..count).map(|power| format!("c{}", 1 << power)).collect();
            let causes: Vec<&str> = names.iter().map(String::as_str).collect();
            draw(&path, "clients", &causes, &panels).expect("drawn");
            let svg = std::fs::read_to_string(&path).expect("written");
            for name in &names {
                let shown = svg.lines().filter(|line| line.trim() == name).count();
                assert_eq!(shown, 2, "{name} of {count}, in each panel");
            }
            for text in ["<svg", "ours", "redis", "clients", "p99 in ms", "polyline"] {
                assert!(svg.contains(text), "{text}");
            }
        }
    }
}
