//! Points on the earth, with the radius and the 52-bit geohashes of Redis. Trigonometry comes from
//! `libm`, whose results are the same on all nodes.

use std::collections::BTreeSet;
use std::f64::consts::FRAC_PI_2;
use std::ops::Range;

/// The radius of the earth that Redis uses.
const EARTH_RADIUS_METRES: f64 = 6_372_797.560_856;
/// Bits of each coordinate in a hash.
const COORDINATE_BITS: u32 = 26;
const CELLS: f64 = (1 << COORDINATE_BITS) as f64;

const LONGITUDES: Axis = Axis(180.0);
/// The latitudes covered by the Web Mercator projection.
const LATITUDES: Axis = Axis(85.051_128_78);

/// A coordinate axis from minus to plus this many degrees, divided into equal cells.
#[derive(Clone, Copy)]
struct Axis(f64);

impl Axis {
    fn cell(self, degrees: f64) -> i64 {
        ((degrees + self.0) / (2.0 * self.0) * CELLS).floor() as i64
    }

    fn middle(self, cell: u64) -> f64 {
        let edge = |cell: u64| cell as f64 / CELLS * (2.0 * self.0) - self.0;
        ((edge(cell) + edge(cell + 1)) / 2.0).min(self.0)
    }
}

/// For each step of [`spread`], the bits that it leaves, from the last step to the first.
const MASKS: [u64; 6] = [
    0x5555_5555_5555_5555,
    0x3333_3333_3333_3333,
    0x0f0f_0f0f_0f0f_0f0f,
    0x00ff_00ff_00ff_00ff,
    0x0000_ffff_0000_ffff,
    0x0000_0000_ffff_ffff,
];

/// Moves the lower 32 bits to the even bit positions.
fn spread(bits: u64) -> u64 {
    (0..5).rfold(bits & MASKS[5], |bits, step| (bits | bits << (1 << step)) & MASKS[step])
}

/// The inverse of [`spread`].
fn gather(bits: u64) -> u64 {
    (0..5).fold(bits & MASKS[0], |bits, step| (bits | bits >> (1 << step)) & MASKS[step + 1])
}

fn interleave(column: i64, row: i64) -> u64 {
    spread(column as u64) << 1 | spread(row as u64)
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Point {
    pub longitude: f64,
    pub latitude: f64,
}

impl Point {
    pub fn is_valid(self) -> bool {
        self.longitude.abs() <= LONGITUDES.0 && self.latitude.abs() <= LATITUDES.0
    }

    pub fn of_score(score: f64) -> Point {
        let hash = score as u64;
        Point {
            longitude: LONGITUDES.middle(gather(hash >> 1)),
            latitude: LATITUDES.middle(gather(hash)),
        }
    }

    pub fn score(self) -> f64 {
        interleave(LONGITUDES.cell(self.longitude), LATITUDES.cell(self.latitude)) as f64
    }

    /// Returns the standard geohash string, whose latitude range includes the poles. Its last digit
    /// is always 0.
    pub fn geohash(self) -> [u8; 11] {
        let hash = interleave(LONGITUDES.cell(self.longitude), Axis(90.0).cell(self.latitude));
        let digits = hash >> 2 << 5;
        std::array::from_fn(|at| {
            b"0123456789bcdefghjkmnpqrstuvwxyz"[(digits >> (50 - 5 * at)) as usize % 32]
        })
    }

    /// Returns the point on the surface above the mean of some points.
    pub fn centre(points: &[Point]) -> Point {
        let sums = points.iter().fold([0.0; 3], |[x, y, z], point| {
            let (east, north) = (point.longitude.to_radians(), point.latitude.to_radians());
            let ring = libm::cos(north);
            [x + ring * libm::cos(east), y + ring * libm::sin(east), z + libm::sin(north)]
        });
        let [x, y, z] = sums.map(|sum| sum / points.len() as f64);
        let (east, north) = (libm::atan2(y, x), libm::atan2(z, (x * x + y * y).sqrt()));
        Point { longitude: east.to_degrees(), latitude: north.to_degrees() }
    }

    /// Returns whether a ray to the east crosses the edge between two points.
    fn is_west_of(self, from: Point, to: Point) -> bool {
        let (width, height) = (to.longitude - from.longitude, to.latitude - from.latitude);
        (from.latitude > self.latitude) != (to.latitude > self.latitude)
            && self.longitude < width * (self.latitude - from.latitude) / height + from.longitude
    }

    /// Returns the distance in metres, by the haversine formula.
    pub fn distance(self, other: Point) -> f64 {
        let (from, to) = (self.latitude.to_radians(), other.latitude.to_radians());
        let across = libm::sin((other.longitude.to_radians() - self.longitude.to_radians()) / 2.0);
        if across == 0.0 {
            return EARTH_RADIUS_METRES * (to - from).abs();
        }
        let along = libm::sin((to - from) / 2.0);
        let haversine = along * along + libm::cos(from) * libm::cos(to) * across * across;
        2.0 * EARTH_RADIUS_METRES * libm::asin(haversine.sqrt().min(1.0))
    }
}

/// A search area: a circle or box around a centre, measured in metres, or a polygon whose edges are
/// straight lines in longitude and latitude.
#[derive(Clone, Debug)]
pub enum Area {
    Circle { radius: f64 },
    Box { width: f64, height: f64 },
    Polygon(Vec<Point>),
}

impl Area {
    /// Returns a point's distance from the centre, if it lies in the area.
    pub fn distance_within(&self, centre: Point, point: Point) -> Option<f64> {
        let is_within = match *self {
            Area::Polygon(ref vertices) => {
                let edges = vertices.iter().cycle().skip(1).zip(vertices);
                edges.filter(|(from, to)| point.is_west_of(**from, **to)).count() % 2 == 1
            }
            Area::Circle { radius } => {
                return Some(centre.distance(point)).filter(|distance| *distance <= radius);
            }
            Area::Box { width, height } => {
                let corner = Point { latitude: point.latitude, ..centre };
                corner.distance(centre) <= height / 2.0 && point.distance(corner) <= width / 2.0
            }
        };
        is_within.then(|| centre.distance(point))
    }

    /// Returns a few ascending score ranges that contain every point of the area, and some points
    /// near it.
    pub fn covering_ranges(&self, centre: Point) -> impl Iterator<Item = Range<u64>> {
        let (east, north) = match *self {
            Area::Polygon(ref vertices) => {
                let bounds = |of: fn(&Point) -> f64| {
                    let all = || vertices.iter().map(of);
                    [all().fold(f64::MAX, f64::min), all().fold(f64::MIN, f64::max)]
                };
                return ranges_covering_box(bounds(|it| it.longitude), bounds(|it| it.latitude));
            }
            Area::Circle { radius } => (radius, radius),
            Area::Box { width, height } => (width / 2.0, height / 2.0),
        };
        let north = (north / EARTH_RADIUS_METRES).to_degrees().min(180.0);
        // A metre spans the most degrees of longitude at the latitude closest to a pole.
        let narrowest = libm::cos((centre.latitude.abs() + north).min(LATITUDES.0).to_radians());
        let chord = libm::sin((east / EARTH_RADIUS_METRES / 2.0).min(FRAC_PI_2)) / narrowest;
        let east = 2.0 * libm::asin(chord.min(1.0)).to_degrees();
        let around = |middle: f64, reach: f64| [middle - reach, middle + reach];
        ranges_covering_box(around(centre.longitude, east), around(centre.latitude, north))
    }
}

/// Like [`Area::covering_ranges`], for the points between two longitudes and two latitudes.
fn ranges_covering_box(
    longitudes: [f64; 2],
    latitudes: [f64; 2],
) -> impl Iterator<Item = Range<u64>> {
    let cells = |axis: Axis, [from, to]: [f64; 2]| (axis.cell(from) - 1, axis.cell(to) + 1);
    let ((left, right), (bottom, top)) =
        (cells(LONGITUDES, longitudes), cells(LATITUDES, latitudes));
    let coarse = (right - left).max(top - bottom).ilog2().clamp(1, COORDINATE_BITS) - 1;
    let last = (1 << (COORDINATE_BITS - coarse)) - 1;
    let rows = (bottom >> coarse).max(0)..=(top >> coarse).min(last);
    let squares = (left >> coarse..=right >> coarse)
        .flat_map(|column| rows.clone().map(move |row| interleave(column & last, row)));
    let squares = BTreeSet::from_iter(squares).into_iter();
    // The highest longitude and latitude themselves lie one cell beyond the grid.
    let edges = 1 << (2 * COORDINATE_BITS)..4 << (2 * COORDINATE_BITS);
    squares.map(move |square| square << (2 * coarse)..(square + 1) << (2 * coarse)).chain([edges])
}
