//! A copy of the workspace's sources with its own target directory, both below `target/mutations`.
//! Must never write to the sources themselves.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use anyhow::{Context, Result, bail, ensure};

use super::detector::Target;

/// Cargo profile for the simulator. A test keeps the debug profile, since optimizing it would take
/// longer than it runs.
const PROFILE: &str = "optimized";

/// The copy of the workspace.
#[derive(Debug)]
pub struct Workspace {
    /// The directory `target/mutations` of the original workspace.
    directory: PathBuf,
    /// Keeps other runs from using the copy.
    _lock: File,
}

/// The program of a test target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TestProgram {
    /// Path of the program.
    pub executable: PathBuf,
    /// The directory in which cargo runs the tests of this package.
    pub directory: PathBuf,
}

impl Workspace {
    /// Makes the copy equal to the sources at `root`: all tracked files with their uncommitted
    /// changes, and new files that git does not ignore. The files in `changed` get the given text
    /// instead. Waits while another run uses the copy.
    ///
    /// # Errors
    /// If git or the file system fails.
    pub fn copy(root: &Path, changed: &BTreeMap<String, String>) -> Result<Workspace> {
        let directory = root.join("target").join("mutations");
        let source = directory.join("source");
        fs::create_dir_all(&source).with_context(|| source.display().to_string())?;
        let lock = File::create(directory.join("lock"))?;
        lock.lock().context("cannot lock target/mutations")?;
        let files = files(root)?;
        for file in &files {
            let text = changed.get(file).map(|text| Ok(text.clone().into_bytes()));
            text.unwrap_or_else(|| fs::read(root.join(file)))
                .and_then(|bytes| write_if_different(&source.join(file), &bytes))
                .with_context(|| format!("cannot copy {file}"))?;
        }
        remove_others(&source, &source, &files)?;
        copy_built_dependencies(&root.join("target/debug"), &directory.join("target/debug"))?;
        Ok(Workspace { directory, _lock: lock })
    }

    /// Returns the path of the file for a detector's output, and creates its directory.
    pub fn output(&self, name: &str) -> Result<PathBuf> {
        let directory = self.directory.join("output");
        fs::create_dir_all(&directory)?;
        Ok(directory.join(format!("{name}.txt")))
    }

    /// Builds the simulator and returns the path of its program.
    ///
    /// # Errors
    /// If the simulator does not compile.
    pub fn simulator(&self) -> Result<PathBuf> {
        let mut cargo = self.cargo("build");
        cargo.args(["--profile", PROFILE]).args(["-p", "behavioral_tests"]);
        cargo.args(["--no-default-features", "--bin", "simulate"]);
        built(cargo)?;
        Ok(self.directory.join("target").join(PROFILE).join("simulate"))
    }

    /// Builds these test targets. Returns the program of each by its target.
    ///
    /// # Errors
    /// If a target does not compile, or does not exist.
    pub fn tests(&self, targets: &BTreeSet<&str>) -> Result<BTreeMap<Target, TestProgram>> {
        let mut cargo = self.cargo("test");
        cargo.args(["--no-run", "--workspace"]); // the features that the copied dependencies have
        cargo.arg("--message-format=json-render-diagnostics");
        for target in targets {
            cargo.args(["--test", target]);
        }
        let output = built(cargo)?;
        Ok(String::from_utf8_lossy(&output.stdout).lines().filter_map(test_program).collect())
    }

    /// Builds a release of `raft` and copies it to a directory with this name. Returns the path of
    /// the copy.
    ///
    /// # Errors
    /// If `raft` does not compile.
    pub fn raft(&self, name: &str) -> Result<PathBuf> {
        let mut cargo = self.cargo("build");
        cargo.args(["--release", "-p", "raft", "--bin", "raft"]);
        built(cargo)?;
        let kept = self.directory.join("built").join(name);
        fs::create_dir_all(&kept)?;
        let program = kept.join("raft");
        fs::copy(self.directory.join("target").join("release").join("raft"), &program)?;
        Ok(program)
    }

    fn cargo(&self, command: &str) -> Command {
        let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
        cargo.current_dir(self.directory.join("source"));
        cargo.args([command, "--quiet", "--locked", "--target-dir"]);
        cargo.arg(self.directory.join("target")).stdin(Stdio::null());
        cargo
    }
}

/// Copies what cargo has built in the original workspace, unless the copy was built before: cargo
/// takes over the dependencies, which are the same.
fn copy_built_dependencies(from: &Path, to: &Path) -> Result<()> {
    let built = from.join("build");
    if to.exists() || !built.exists() {
        return Ok(());
    }
    fs::create_dir_all(to)?;
    // Cargo compares modification times, which `fs::copy` would not keep.
    let status = Command::new("cp").arg("-a").arg(built).arg(to).status();
    ensure!(status.context("cannot run cp")?.success(), "cannot copy the built dependencies");
    Ok(())
}

fn built(mut cargo: Command) -> Result<Output> {
    let output = cargo.output().context("cannot run cargo")?;
    if !output.status.success() {
        bail!(
            "the copy in target/mutations/source does not compile:\n{}",
            String::from_utf8_lossy(&output.stderr)
        );
    }
    Ok(output)
}

/// Parses a line of cargo's JSON output. Returns a test target and its program, or `None`
/// for any other line.
fn test_program(line: &str) -> Option<(Target, TestProgram)> {
    let message: serde_json::Value = serde_json::from_str(line).ok()?;
    let target = message.get("target")?;
    if !target.get("kind")?.as_array()?.iter().any(|kind| kind == "test") {
        return None;
    }
    let executable = PathBuf::from(message.get("executable")?.as_str()?);
    let path = Path::new(message.get("manifest_path")?.as_str()?);
    let manifest: toml::Table = fs::read_to_string(path).ok()?.parse().ok()?;
    let package = manifest.get("package")?.get("name")?.as_str()?.to_owned();
    let name = target.get("name")?.as_str()?.to_owned();
    Some((
        Target { package, name },
        TestProgram { executable, directory: path.parent()?.to_owned() },
    ))
}

/// Returns the paths of all files that are tracked by git or new, except ignored ones.
fn files(root: &Path) -> Result<BTreeSet<String>> {
    let mut git = Command::new("git");
    git.args(["ls-files", "-z", "--cached", "--others", "--exclude-standard"]).current_dir(root);
    let output = git.output().context("cannot run git")?;
    ensure!(output.status.success(), "git ls-files: {}", String::from_utf8_lossy(&output.stderr));
    let names = String::from_utf8(output.stdout).context("names of files in UTF-8")?;
    let exists = |name: &&str| !name.is_empty() && root.join(name).exists();
    Ok(names.split('\0').filter(exists).map(str::to_owned).collect())
}

/// Leaves an equal file alone, since a new modification time would make cargo build it again.
fn write_if_different(path: &Path, bytes: &[u8]) -> io::Result<()> {
    if fs::read(path).is_ok_and(|old| old == bytes) {
        return Ok(());
    }
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    fs::write(path, bytes)
}

/// Removes the files from the copy that the original does not have.
fn remove_others(source: &Path, directory: &Path, files: &BTreeSet<String>) -> Result<()> {
    for file in fs::read_dir(directory)? {
        let path = file?.path();
        if path.is_dir() && !path.is_symlink() {
            remove_others(source, &path, files)?;
            drop(fs::remove_dir(&path)); // fails if it is not empty, and must stay then
        } else {
            let name = path.strip_prefix(source)?.to_str().context("names of files in UTF-8")?;
            if !files.contains(name) {
                fs::remove_file(&path)?;
            }
        }
    }
    Ok(())
}
