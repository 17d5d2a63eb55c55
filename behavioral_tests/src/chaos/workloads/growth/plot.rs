//! Draws a timeline as one SVG picture, whose panels share the time axis.

use std::collections::BTreeSet;

use anyhow::Result;
use plotters::coord::Shift;
use plotters::coord::ranged1d::{AsRangedCoord, ValueFormatter};
use plotters::prelude::*;

use super::timeline::{RESOURCES, Sample, Timeline};

const SIZE: (u32, u32) = (1_400, 1_500);
const FAULTS_HEIGHT: u32 = 360;
/// Width of the labels on the left, and of the legend on the right.
const SIDE: u32 = 100;
const FONT: (&str, u32) = ("sans-serif", 15);
const SHADE: RGBColor = RGBColor(250, 236, 220);
const COLOURS: [RGBColor; 5] = [
    RGBColor(20, 40, 110),
    RGBColor(225, 110, 70),
    RGBColor(80, 175, 130),
    RGBColor(195, 130, 200),
    RGBColor(100, 175, 230),
];

type Area<'a> = DrawingArea<SVGBackend<'a>, Shift>;
/// A name, and lines through points of seconds and value.
type Curve = (String, Vec<Vec<(f64, f64)>>);

pub fn draw(timeline: &Timeline) -> Result<String> {
    let mut svg = String::new();
    draw_panels(&SVGBackend::with_string(&mut svg, SIZE).into_drawing_area(), timeline)?;
    Ok(svg)
}

fn draw_panels(root: &Area, timeline: &Timeline) -> Result<()> {
    let samples = &timeline.samples[..];
    root.fill(&WHITE)?;
    let (upper, lower) = root.split_vertically(SIZE.1 - FAULTS_HEIGHT);
    let areas = upper.split_evenly((RESOURCES.len() + 1, 1));
    for (place, resource) in RESOURCES.iter().enumerate() {
        let curves = Vec::from_iter(timeline.series(place).map(|(node, points)| -> Curve {
            let lives = points.chunk_by(|one, next| one.incarnation == next.incarnation);
            let lines = lives.map(|life| life.iter().map(|it| (it.seconds, it.value)).collect());
            (node, lines.collect())
        }));
        draw_curves(&areas[place], resource.name, samples, 0.0..top(&curves), &curves)?;
    }
    let curves = [(0, "median"), (1, "maximum")].map(|(place, name)| -> Curve {
        let line = samples.iter().filter_map(|it| Some((it.seconds, it.latency?[place])));
        (name.to_owned(), vec![line.collect()])
    });
    let range = (0.1..top(&curves)).log_scale();
    draw_curves(&areas[RESOURCES.len()], "write latency (ms)", samples, range, &curves)?;
    draw_faults(&lower, samples)?;
    Ok(root.present()?)
}

fn top(curves: &[Curve]) -> f64 {
    let points = curves.iter().flat_map(|(_, lines)| lines).flatten();
    1.1 * points.map(|(_, value)| *value).fold(1.0, f64::max)
}

fn minutes(samples: &[Sample]) -> std::ops::Range<f64> {
    0.0..samples.last().map_or(1.0, |last| last.seconds / 60.0)
}

fn frame<'a, 'b>(area: &'a Area<'b>, caption: &str) -> ChartBuilder<'a, 'static, SVGBackend<'b>> {
    let mut frame = ChartBuilder::on(area);
    frame.caption(caption, (FONT.0, 19)).margin(4).margin_right(SIDE);
    frame.x_label_area_size(22).y_label_area_size(SIDE);
    frame
}

fn draw_curves(
    area: &Area,
    caption: &str,
    samples: &[Sample],
    range: impl AsRangedCoord<Value = f64, CoordDescType: ValueFormatter<f64>>,
    curves: &[Curve],
) -> Result<()> {
    let mut chart = frame(area, caption).build_cartesian_2d(minutes(samples), range)?;
    let height = chart.y_range();
    let faulty = samples.windows(2).filter(|pair| !pair[1].faults.is_empty());
    chart.draw_series(faulty.map(|pair| {
        let corners =
            [(pair[0].seconds / 60.0, height.end), (pair[1].seconds / 60.0, height.start)];
        Rectangle::new(corners, SHADE.filled())
    }))?;
    chart.configure_mesh().max_light_lines(0).y_labels(6).label_style(FONT).draw()?;
    // In reverse, so that the node that lives longest is on top.
    let colours = (0..curves.len()).map(|row| &COLOURS[row % COLOURS.len()]);
    for (row, ((name, lines), colour)) in curves.iter().zip(colours).enumerate().rev() {
        for line in lines {
            let points = line.iter().map(|(seconds, value)| (seconds / 60.0, *value));
            chart.draw_series(LineSeries::new(points, colour))?;
        }
        let place = ((SIZE.0 - SIDE) as i32 + 12, 40 + 18 * row as i32);
        area.draw_text(name, &FONT.into_font().color(colour), place)?;
    }
    Ok(())
}

fn draw_faults(area: &Area, samples: &[Sample]) -> Result<()> {
    let kinds = BTreeSet::from_iter(samples.iter().flat_map(|sample| &sample.faults));
    let kinds = Vec::from_iter(kinds.into_iter().rev());
    let mut chart = frame(area, "faults (shaded above), by minutes since the start")
        .build_cartesian_2d(minutes(samples), 0..kinds.len() + 1)?;
    let name =
        |row: &usize| kinds.get(row.wrapping_sub(1)).map_or(String::new(), |it| it.to_string());
    let mut mesh = chart.configure_mesh();
    mesh.light_line_style(TRANSPARENT).y_labels(kinds.len() + 2).y_label_formatter(&name);
    mesh.label_style(FONT).draw()?;
    for (kind, row) in kinds.iter().zip(1..) {
        let begun = samples.iter().filter(|sample| sample.faults.contains(*kind));
        let mark = |it: &Sample| Circle::new((it.seconds / 60.0, row), 3, COLOURS[1].filled());
        chart.draw_series(begun.map(mark))?;
    }
    Ok(())
}
