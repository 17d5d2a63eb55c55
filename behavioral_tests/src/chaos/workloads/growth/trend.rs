//! Decides whether a measurement grows steadily. Pure functions.
//!
//! After a warm-up, a series is cut into windows. The level of a window is its lower quartile, which
//! neither peaks nor the sawtooth of snapshots move. Growth is steady if each level is clearly above
//! the one before: a single step, or a rise to a plateau, is none.

/// The first seconds of a series, in which caches and buffers fill.
const WARM_UP: f64 = 240.0;
const WINDOWS: usize = 4;
/// Minimum length of a window in seconds: longer than a round, and than the time between snapshots.
const MIN_WINDOW: f64 = 120.0;
/// Minimum length of a series that can be judged, in seconds.
pub const MIN_LENGTH: f64 = WARM_UP + WINDOWS as f64 * MIN_WINDOW;

#[derive(Clone, Copy, Debug)]
pub struct Point {
    pub seconds: f64,
    pub value: f64,
    /// Changes when a restart resets the value.
    pub incarnation: u32,
}

/// Ordered by weight.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
pub enum GrowthVerdict {
    TooShort,
    Bounded,
    /// With the level of each window.
    Grows([f64; WINDOWS]),
}

/// Judges each incarnation by itself, and also its second half, for a leak that begins late. `noise`
/// is the rise between two windows that means nothing.
pub fn judge(points: &[Point], noise: f64) -> GrowthVerdict {
    let lives = points.chunk_by(|one, next| one.incarnation == next.incarnation);
    let spans = lives.flat_map(|life| {
        let warm = &life[life.partition_point(|it| it.seconds < life[0].seconds + WARM_UP)..];
        [warm, &warm[warm.len() / 2..]]
    });
    let rises = |levels: [f64; WINDOWS]| levels.windows(2).all(|pair| pair[1] > pair[0] + noise);
    let verdicts = spans.filter_map(|span| {
        // A step within a window can push one quantile up the sawtooth, and so count twice.
        let (quartiles, lower) = (levels(span, 4)?, levels(span, 32)?);
        let grows = rises(quartiles) && rises(lower);
        Some(if grows { GrowthVerdict::Grows(quartiles) } else { GrowthVerdict::Bounded })
    });
    verdicts.fold(GrowthVerdict::TooShort, |worst, next| if next > worst { next } else { worst })
}

/// Returns for each window the value below which one of so many `parts` of it lies.
fn levels(points: &[Point], parts: usize) -> Option<[f64; WINDOWS]> {
    let seconds = points.last()?.seconds - points[0].seconds;
    let size = points.len() / WINDOWS;
    // In a run of days, points lie minutes apart, and a few of them say nothing.
    (seconds >= WINDOWS as f64 * MIN_WINDOW && size >= 20).then(|| {
        std::array::from_fn(|window| {
            let mut values =
                Vec::from_iter(points[window * size..][..size].iter().map(|it| it.value));
            *values.select_nth_unstable_by(size / parts, f64::total_cmp).1
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Judges a function of a process's age in minutes, under a sawtooth, peaks and dips.
    fn verdict(minutes: u32, restart_every: u32, value: fn(f64) -> f64) -> GrowthVerdict {
        let life = restart_every * 60;
        let point = |second: u32| {
            let usual =
                20.0 + value(f64::from(second % life) / 60.0) + f64::from(second % 70) / 10.0;
            let value = match second % 110 {
                0..10 => usual + f64::from(second),
                10 => 0.0,
                _ => usual,
            };
            Point { seconds: second.into(), value, incarnation: second / life }
        };
        judge(&Vec::from_iter((0..minutes * 60).step_by(2).map(point)), 2.5)
    }

    #[test]
    fn a_leak_shows_if_it_is_slow_late_in_steps_or_reset_by_restarts() {
        let verdicts = [
            verdict(90, 90, |age| age / 5.0),
            verdict(90, 90, |age| (age - 50.0).max(0.0)),
            verdict(90, 90, |age| (age / 15.0).floor() * 4.0),
            verdict(90, 15, |age| 2.0 * age),
        ];
        assert!(verdicts.iter().all(|it| matches!(it, GrowthVerdict::Grows(_))), "{verdicts:?}");
    }

    #[test]
    fn a_sawtooth_a_warm_up_and_single_steps_are_no_growth() {
        let shapes: [fn(f64) -> f64; 4] = [
            |_| 0.0,
            |age| 10.0 * age.min(5.0),
            |age| if age < 10.0 { 0.0 } else { 50.0 },
            |age| 50.0 * (age / 25.0).floor().min(2.0),
        ];
        for minutes in 13..120 {
            let verdicts = shapes.map(|shape| verdict(minutes, minutes, shape));
            assert_eq!(verdicts, [GrowthVerdict::Bounded; 4], "{minutes} minutes");
        }
    }

    #[test]
    fn a_short_run_or_short_lives_are_not_called_bounded() {
        for (minutes, life) in [(0, 1), (11, 11), (90, 5)] {
            assert_eq!(verdict(minutes, life, |age| age), GrowthVerdict::TooShort);
        }
    }
}
