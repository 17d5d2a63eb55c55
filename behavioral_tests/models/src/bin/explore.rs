//! Explores one small world or all of them. Exits with 1 if a rule is broken, and prints the path
//! there as a golden script. Exits with 1, too, if a run that no option cut short has not reached
//! the situations that its setting requires.

use std::process::ExitCode;
use std::sync::LazyLock;
use std::time::Instant;

use models::scenario::Exploration;
use models::{Explored, Limits, RULES, SETTINGS, Setting};
use structopt::StructOpt;
use structopt::clap::AppSettings;

#[path = "../../../src/command_line.rs"]
mod command_line;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Explores small worlds exhaustively, within bounds
#[derive(StructOpt)]
#[structopt(
    name = "explore",
    setting = AppSettings::DisableVersion,
    after_help = WORLDS.as_str()
)]
struct Options {
    /// Explores only this world
    #[structopt(long, value_name = "NAME", parse(try_from_str = name))]
    config: Option<String>,
    /// Maximum number of actions from the beginning; not for D0, W0 and on
    #[structopt(long, value_name = "N")]
    depth: Option<usize>,
    /// Maximum number of states, repeats included; not for D0, W0 and on [default: the world's own bound]
    #[structopt(long, value_name = "N")]
    states: Option<usize>,
    /// Number of threads
    #[structopt(long, value_name = "N", default_value = "2")]
    threads: usize,
}

static WORLDS: LazyLock<String> = LazyLock::new(|| {
    let world = |(name, about)| format!("\n    {name:<3} {about}");
    let scenarios = Exploration::all().map(|one| (one.name, one.about));
    let worlds: String =
        SETTINGS.iter().map(|one| (one.name, one.about)).chain(scenarios).map(world).collect();
    format!("WORLDS:{worlds}\n\nEXAMPLE:\n    explore --config M2 --threads 4")
});

fn name(name: &str) -> Result<String, String> {
    let exists = Setting::named(name).is_some() || Exploration::named(name).is_some();
    exists.then(|| name.to_owned()).ok_or_else(|| format!("no world is '{name}'; --help names all"))
}

fn main() -> ExitCode {
    let options: Options = command_line::read();
    print_panics();
    println!("checked: {}", RULES.map(|rule| rule.to_string()).join(" · "));
    let is_chosen = |name| options.config.as_deref().is_none_or(|only| only == name);
    for setting in SETTINGS.iter().filter(|one| is_chosen(one.name)) {
        let states = options.states.unwrap_or(setting.states);
        let limits = Limits { depth: options.depth, states, threads: options.threads };
        println!("\n{}: {}", setting.name, setting.about);
        let explored = models::explore(setting, limits);
        print(&explored);
        let is_cut_short = options.depth.is_some() || options.states.is_some();
        if explored.broken.is_some() || !(is_cut_short || explored.missing().is_empty()) {
            return ExitCode::FAILURE;
        }
    }
    if !Exploration::all().filter(|one| is_chosen(one.name)).all(|one| holds(one, options.threads))
    {
        return ExitCode::FAILURE;
    }
    if options.config.is_none() {
        println!("\nnot yet: snapshots without a witness");
    }
    ExitCode::SUCCESS
}

/// Explores a scenario, and prints the result. Returns whether no rule is broken.
fn holds(exploration: Exploration, threads: usize) -> bool {
    println!("\n{}: {}", exploration.name, exploration.about);
    let begun = Instant::now();
    exploration
        .run(threads)
        .inspect(|states| println!("explored: all {states} states, {:.1?}", begun.elapsed()))
        .inspect_err(|why| println!("broken: {why}"))
        .is_ok()
}

fn print(explored: &Explored) {
    if let Some((rule, what, script)) = &explored.broken {
        println!("{script}\nbroken: {rule}: {what}\n(the way there is above, as a golden script)");
    }
    let seconds = explored.took.as_secs_f64();
    let left = match (explored.exhausted, explored.broken.is_some()) {
        (true, _) => "nothing within the bounds is left",
        (false, true) => "stopped at the first broken rule",
        (false, false) => "stopped at a limit: more is left",
    };
    println!(
        "explored: {} unique states, {} with repeats, depth {}, {seconds:.1} s, {:.0} states/s; {left}",
        explored.unique,
        explored.generated,
        explored.depth,
        explored.generated as f64 / seconds,
    );
    for (mark, count) in explored.marks() {
        println!("  met: {mark:<44} {count:>10}");
    }
    for mark in explored.missing() {
        println!("  never met: {mark}");
    }
}

/// Reports a failed assert in the rules like a broken rule, with the path there, and ends the
/// process.
fn print_panics() {
    std::panic::set_hook(Box::new(|panic| {
        if let Some((script, action)) = models::underway() {
            println!("{script}\nand then: {action:?}\nbroken: an assert of the rules: {panic}");
            std::process::exit(1);
        }
        eprintln!("{panic}");
    }));
}
