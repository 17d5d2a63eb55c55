//! The commands of the manual work. Those of a block `console` are run here, page by page, and those
//! of `console deploy` by `deploy/test`. Of a `console example`, the subcommands and flags must exist.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, fs};

use crate::common::cluster::Cluster;
use crate::program::output::{done, run};

fn pages() -> Vec<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let list = |directory: &str| fs::read_dir(root.join(directory)).expect("a directory");
    let pages = list("docs").chain(list("docs/internals")).flatten().map(|it| it.path());
    let pages = pages.filter(|page| page.extension().is_some_and(|it| it == "md"));
    pages.chain([root.join("README.md")]).collect()
}

/// Returns the commands of a page, each with the words that open its block.
fn commands(page: &Path) -> Vec<(String, String)> {
    let text = fs::read_to_string(page).expect("a page");
    let of_block = |block: &str| {
        let (kind, lines) = block.split_once('\n').expect("a block");
        let commands = lines.lines().filter_map(|line| line.trim_start().strip_prefix("$ "));
        Vec::from_iter(commands.map(|command| (kind.to_owned(), command.to_owned())))
    };
    text.split("```").skip(1).step_by(2).flat_map(of_block).collect()
}

#[test]
fn every_example_has_only_subcommands_and_flags_that_exist() {
    let mut flags = 0;
    for (kind, command) in pages().iter().flat_map(|page| commands(page)) {
        assert!(["console", "console deploy", "console example"].contains(&&*kind), "{command}");
        let parts = command.split(" #").take(1).flat_map(|line| line.split(" | "));
        for words in parts.filter_map(|part| part.strip_prefix("raft ")) {
            let words = Vec::from_iter(words.split(' '));
            let depth = if ["member", "bench"].contains(&words[0]) { 2 } else { 1 };
            let path = words.iter().copied().take(depth).take_while(|word| !word.starts_with('-'));
            let help = done(&run(&Vec::from_iter(path.chain(["--help"]))));
            for flag in words.iter().filter(|word| word.starts_with("--") && word.len() > 2) {
                assert!(help.split_whitespace().any(|word| word == *flag), "{command}: {flag}");
                flags += 1;
            }
        }
    }
    assert!(flags > 40, "{flags} flags: pages were overlooked");
}

#[test]
#[ignore = "needs redis-cli"]
fn every_other_command_works_on_a_new_cluster() {
    let programs = Path::new(env!("CARGO_BIN_EXE_raft")).parent().expect("a folder").display();
    let mut ran = 0;
    for page in pages() {
        let commands = commands(&page).into_iter().filter(|(kind, _)| kind == "console");
        let commands = Vec::from_iter(commands.map(|(_, command)| command));
        if commands.is_empty() {
            continue;
        }
        let (cluster, directory) =
            (Cluster::start_new(3, &[]), tempfile::tempdir().expect("a folder"));
        std::os::unix::fs::symlink(cluster.directory(), directory.path().join("cluster"))
            .expect("a link");
        let mut shell = Command::new("bash");
        shell.env("PATH", format!("{programs}:{}", env::var("PATH").expect("a path")));
        shell.env("RAFT_AT", cluster.address(1)).current_dir(directory.path()).stdin(Stdio::null());
        let mut script = commands.join("\n").replace("redis-cli ", "redis-cli -e ");
        for node in cluster.all() {
            script = script.replace(&format!("700{node}"), &format!("${{PORT{node}}}"));
            shell.env(format!("PORT{node}"), cluster.address(node).replace("127.0.0.1:", ""));
        }
        let output = shell.args(["-exo", "pipefail", "-c", &script]).output().expect("it runs");
        let said = [output.stdout, output.stderr].concat();
        assert!(output.status.success(), "{}:\n{}", page.display(), String::from_utf8_lossy(&said));
        ran += commands.len();
    }
    assert!(ran > 30, "{ran} commands: pages were overlooked");
}
