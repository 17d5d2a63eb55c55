//! Times each command and Lua operation on extreme operands, and compares that with its price. The
//! work limit bounds a request's time only as well as the slowest step does.

mod commands;
mod scripts;

use std::cmp::Ordering;
use std::process::ExitCode;
use std::time::Duration;

use messages::Level;
use rustix::time::{ClockId, clock_gettime};

#[global_allocator]
static ALLOCATOR: allocator::MiMalloc = allocator::MiMalloc;

const USAGE: &str = "Usage: prices scripts|commands [TEXT [LEVEL [STEPS]]]

Prints the CPU time of a step, as a multiple of that in an empty loop of Lua, slowest first.
Exits with 1 if any is above 40. It needs an optimized build.

TEXT   only the scripts that contain this, or the commands that begin with it
LEVEL  11 or higher [default: the newest]
STEPS  the steps after which each endless script is ended [default: 2097152]";

/// The highest ratio that passes.
const MAX_RATIO: f64 = 40.0;

/// The time that some steps have taken.
#[derive(Clone, Copy)]
struct Cost {
    time: Duration,
    steps: usize,
}

impl Cost {
    fn nanos_per_step(self) -> f64 {
        self.time.as_nanos() as f64 / self.steps.max(1) as f64
    }
}

fn slowest_first<T>((one, _): &(Cost, T), (other, _): &(Cost, T)) -> Ordering {
    other.nanos_per_step().total_cmp(&one.nanos_per_step())
}

/// Returns the CPU time of this thread, which other processes hardly affect.
fn cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().expect("not negative")
}

fn main() -> ExitCode {
    search(&Vec::from_iter(std::env::args().skip(1))).unwrap_or_else(|| {
        eprintln!("{USAGE}");
        ExitCode::from(2)
    })
}

fn search(arguments: &[String]) -> Option<ExitCode> {
    let number = |at: usize, default| arguments.get(at).map_or(Some(default), |it| it.parse().ok());
    let level = Level(number(2, Level::NEWEST.0)?);
    let (text, steps) = (arguments.get(1).map_or("", String::as_str), number(3, 1 << 21)?);
    (Level::ELEVENTH..=Level::NEWEST).contains(&level).then_some(())?;
    allocator::configure();
    let mut found = match arguments.first()?.as_str() {
        "scripts" => scripts::search(level, text, steps.try_into().ok()?),
        "commands" => commands::search(level, text),
        _ => return None,
    };
    let unit = scripts::empty_loop(level).nanos_per_step();
    println!("a step of an empty loop takes {unit:.1} ns\n ratio      ms       steps");
    let ratio = |cost: Cost| cost.nanos_per_step() / unit;
    found.sort_by(slowest_first);
    for (cost @ Cost { time, steps }, case) in &found {
        println!("{:6.1} {:7.1} {steps:11}  {case}", ratio(*cost), time.as_secs_f64() * 1e3);
    }
    Some(ExitCode::from(u8::from(found.iter().any(|(cost, _)| ratio(*cost) > MAX_RATIO))))
}
