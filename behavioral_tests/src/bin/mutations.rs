//! Checks that the tests still find known defects: builds a copy of the sources in which each patch
//! of `tools/defects` can be switched on, and runs the test or simulation that must find
//! it. Exits 1 if a defect is not found within its budget, or its patch no longer applies or
//! compiles. With `--build NAME`, builds `raft` with that defect and prints the path of the program
//! as the last line.

use std::io::Write;
use std::path::Path;
use std::process::ExitCode;
use std::time::Instant;

use anyhow::Result;
use behavioral_tests::command_line;
use behavioral_tests::defects::verdict::DefectVerdict;
use behavioral_tests::defects::workspace::Workspace;
use behavioral_tests::defects::{self, Defect, Detector, record, run};
use structopt::StructOpt;
use structopt::clap::AppSettings;

/// Root directory of the workspace.
const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// The value of a single option. The alias is needed, as structopt reads `Vec` as an option that
/// takes several values.
type Names = Vec<String>;

/// Checks that the tests find seeded defects: all of them, unless some are chosen
#[derive(Debug, StructOpt)]
#[structopt(
    name = "mutations",
    setting = AppSettings::DisableVersion,
    after_help = "EXAMPLES:\n    mutations --only storm,no-sync\n    mutations --record"
)]
struct Options {
    /// Tries only these defects
    #[structopt(long, value_name = "NAME,...", group = "task", parse(from_str = names))]
    only: Option<Names>,
    /// Writes the seed that finds each defect to tools/defects/seeds.toml
    #[structopt(long, conflicts_with_all = &["hits", "build", "list"])]
    record: bool,
    /// Counts how many of the 100 seeds from this one on find each defect of a profile; fails below 5
    #[structopt(long, value_name = "SEED", conflicts_with_all = &["build", "list"])]
    hits: Option<u32>,
    /// Builds `raft` with this defect, and prints its path last
    #[structopt(long, value_name = "NAME", group = "task")]
    build: Option<String>,
    /// Lists all defects
    #[structopt(long, group = "task")]
    list: bool,
}

fn main() -> ExitCode {
    match perform(command_line::read()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("mutations: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn names(text: &str) -> Names {
    text.split(',').map(str::to_owned).collect()
}

/// Performs the task. Returns whether it succeeded: false if a seeded defect was not found.
fn perform(options: Options) -> Result<bool> {
    let root = Path::new(ROOT).canonicalize()?;
    let all = defects::load(&root)?;
    let mut chosen = Vec::from_iter(&all);
    if let Some(names) = &options.only {
        names.iter().try_for_each(|name| defects::named(&all, name).map(drop))?;
        chosen.retain(|defect| names.contains(&defect.name));
    }
    if options.list {
        list(&all);
        Ok(true)
    } else if let Some(name) = options.build {
        build(&root, defects::named(&all, &name)?).map(|()| true)
    } else if let Some(first) = options.hits {
        run::measure(&root, &all, &chosen, first)
    } else {
        try_defects(&root, &all, &chosen, options.record)
    }
}

/// Prints all defects. Write errors are ignored, as the reader may close the pipe early.
fn list(all: &[Defect]) {
    let mut out = std::io::stdout().lock();
    for defect in all {
        let (rule, detector) = (&defect.rule, &defect.detector);
        let text = format!("{}\n    Rule: {rule}\n    Found by: {detector}", defect.summary);
        let _ = writeln!(out, "{}\n    {text}", defect.name);
    }
}

/// Applies the patch without a switch, so that the program needs no environment variable.
fn build(root: &Path, defect: &Defect) -> Result<()> {
    let workspace = Workspace::copy(root, &defect.patch.applied(root)?)?;
    eprintln!("builds raft with a defect: {}", defect.summary);
    println!("{}", workspace.raft(&defect.name)?.display());
    Ok(())
}

/// Returns whether all chosen defects were found.
fn try_defects(root: &Path, all: &[Defect], chosen: &[&Defect], records: bool) -> Result<bool> {
    let begun = Instant::now();
    let old = record::read(root)?;
    let mut new = old.clone();
    new.retain(|name, _| {
        defects::named(all, name).is_ok_and(|it| matches!(it.detector, Detector::Simulate { .. }))
    });
    let (mut missed, mut broken) = (Vec::new(), Vec::new());
    run::run(root, all, chosen, &old, |defect, verdict| {
        let name = defect.name.clone();
        match verdict {
            DefectVerdict::Found { seed, .. } => new.extend(seed.map(|seed| (name, seed))),
            DefectVerdict::Missed => missed.push(name),
            DefectVerdict::Broken(_) => broken.push(name),
        }
        // After each defect, so that an interrupted search is not lost.
        if records { record::write(root, &new) } else { Ok(()) }
    })?;
    let failed = [&missed[..], &broken[..]].concat();
    println!(
        "\n{} found, {} not found, {} broken, {:.0} s",
        chosen.len() - failed.len(),
        missed.len(),
        broken.len(),
        begun.elapsed().as_secs_f64()
    );
    if !failed.is_empty() {
        println!("to repeat the failures: --only {}", failed.join(","));
    }
    if new != old && !records {
        println!("seeds.toml is out of date, which slows this run down; --record updates it");
    }
    Ok(failed.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(words: &[&str]) -> Result<Options, structopt::clap::Error> {
        Options::from_iter_safe([&["mutations"], words].concat())
    }

    #[test]
    fn an_unknown_name_is_refused_before_anything_is_built() {
        for words in [["--only", "storm,calm"], ["--build", "calm"]] {
            let error = perform(read(&words).expect("options")).expect_err("an error");
            assert_eq!(error.to_string(), "no defect is called calm; --list shows all");
        }
    }

    #[test]
    fn two_tasks_at_once_are_refused() {
        let tasks = [&["--only", "storm"][..], &["--build", "storm"], &["--list"]];
        for (one, two) in tasks.iter().flat_map(|one| tasks.iter().map(move |two| (one, two))) {
            assert!(read(&[*one, *two].concat()).is_err(), "{one:?} {two:?}");
        }
        assert!(read(&["--record", "--hits", "1"]).is_err());
        assert!(read(&["--record", "--only", "storm"]).is_ok());
    }
}
