//! Makes the corpus of a property: `cargo run -p unit_tests --bin corpus -- TARGET [FOLDER...]`.
//!
//! Its candidates are random inputs or, if directories are given, the files in them (a fuzzer's
//! findings). It keeps candidates that meet a combination of cases which no file of
//! `unit_tests/corpus/TARGET` meets yet. Those that meet a case for the first time come first, and
//! shorter ones before longer ones. It never removes a file: some are there because they once found
//! a defect.

use std::path::{Path, PathBuf};
use std::{fs, io};

use states::random::SplitMix64;
use structopt::StructOpt;
use structopt::clap::AppSettings;
use unit_tests::properties::{Marks, TARGETS, Target};

#[path = "../../../behavioral_tests/src/command_line.rs"]
mod command_line;

/// Number of random inputs to try.
const SEARCHED: usize = 20_000;
/// Size of a corpus, in files, from which on this program adds new cases only, no new combinations.
/// The rest is left for later findings.
const MOST: usize = 120;
/// Maximum size of a file, in bytes.
const LONGEST: usize = 4096;

/// Makes the corpus of a property: of random inputs, or of what a fuzzer found
#[derive(StructOpt)]
#[structopt(
    name = "corpus",
    setting = AppSettings::DisableVersion,
    after_help = "EXAMPLE:\n    corpus wal_open unit_tests/fuzz/corpus/wal_open"
)]
struct Options {
    /// The property
    #[structopt(value_name = "TARGET", parse(try_from_str = target))]
    target: &'static Target,
    /// Folders of inputs to try, instead of random ones
    #[structopt(value_name = "FOLDER", parse(from_os_str))]
    folders: Vec<PathBuf>,
}

fn target(name: &str) -> Result<&'static Target, String> {
    let names = || TARGETS.each_ref().map(|target| target.name).join(", ");
    let target = TARGETS.iter().find(|target| target.name == name);
    target.ok_or_else(|| format!("no property is '{name}'; there are {}", names()))
}

fn main() -> io::Result<()> {
    let Options { target, folders: directories } = command_line::read();
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus").join(target.name);
    fs::create_dir_all(&directory)?;
    let met = read(&directory)?.iter().map(|input| (target.check)(input)).collect();
    let mut corpus = Corpus { target, directory, met };
    let tried: Vec<(Vec<u8>, Marks)> = candidates(target, &directories)?
        .into_iter()
        .map(|input| {
            let marks = (target.check)(&input);
            (input, marks)
        })
        .collect();
    for (input, marks) in &tried {
        if !marks.is_subset(&corpus.cases()) {
            corpus.keep(input, marks)?;
        }
    }
    for (input, marks) in &tried {
        if corpus.met.len() < MOST && !corpus.met.contains(marks) {
            corpus.keep(input, marks)?;
        }
    }
    let seen = corpus.cases();
    let missing: Vec<&&str> = target.marks.iter().filter(|mark| !seen.contains(**mark)).collect();
    println!("{} files; cases not met: {missing:?}", corpus.met.len());
    Ok(())
}

/// The corpus of one property.
struct Corpus {
    target: &'static Target,
    directory: PathBuf,
    /// The set of cases that each file meets.
    met: Vec<Marks>,
}

impl Corpus {
    /// All cases that at least one file meets.
    fn cases(&self) -> Marks {
        self.met.iter().flatten().copied().collect()
    }

    fn keep(&mut self, input: &[u8], marks: &Marks) -> io::Result<()> {
        let mut number = self.met.len();
        while self.directory.join(format!("case-{number:03}")).exists() {
            number += 1;
        }
        let cases: Vec<&str> = marks.iter().copied().collect();
        println!("{}/case-{number:03}: {}", self.target.name, cases.join(", "));
        self.met.push(marks.clone());
        fs::write(self.directory.join(format!("case-{number:03}")), input)
    }
}

/// The inputs to try, the shortest first.
fn candidates(target: &Target, directories: &[PathBuf]) -> io::Result<Vec<Vec<u8>>> {
    let mut candidates = Vec::new();
    for directory in directories {
        candidates.extend(read(directory)?);
    }
    if directories.is_empty() {
        let mut random = SplitMix64::new(4);
        candidates.extend((0..SEARCHED).map(|_| drawn(&mut random, target.longest)));
    }
    candidates.retain(|input| input.len() <= LONGEST);
    candidates.sort_by_key(Vec::len);
    Ok(candidates)
}

/// Random bytes. In three of ten inputs all bytes are small, since small bytes select more of the
/// `Choices`.
fn drawn(random: &mut SplitMix64, longest: usize) -> Vec<u8> {
    use rand::RngExt;
    let small = random.random_bool(0.3);
    let length = random.random_range(0..longest);
    let byte = |random: &mut SplitMix64| random.random::<u8>();
    (0..length).map(|_| if small { byte(random) % 24 } else { byte(random) }).collect()
}

fn read(directory: &Path) -> io::Result<Vec<Vec<u8>>> {
    let mut paths: Vec<PathBuf> =
        fs::read_dir(directory)?.map(|file| Ok(file?.path())).collect::<io::Result<_>>()?;
    paths.sort();
    paths.iter().map(fs::read).collect()
}
