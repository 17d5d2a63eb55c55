//! `raft cli`: runs one command, the lines of stdin, or a prompt against a running cluster.

mod target;

use std::io::{self, BufRead, IsTerminal, Write};
use std::path::PathBuf;

use client::cluster::ClusterError;
use client::numbered::Numbered;
use client::{Reply, render};
use console::exit::{self, Failure};
use console::print;
use rustyline::Editor;
use rustyline::history::FileHistory;

use crate::options;
use crate::terminal::line_editor::{self, PromptHelper, Typed};

const HELP: &str = "Any Redis command, such as: set a 1 · get a · incr hits · keys * · info \
     raft\nquit or Ctrl-D exits, Ctrl-C clears the line; the arrow keys browse the history, Tab \
     completes.";

/// Runs the subcommand.
pub fn cli(mut options: options::Cli) -> anyhow::Result<()> {
    let mut cluster = Numbered::new(target::cluster(&mut options)?);
    let form = Form::of(&options);
    let ended = if !options.command.is_empty() {
        one_command(&mut cluster, &options.command, form)
    } else if io::stdin().is_terminal() {
        prompt(&mut cluster, form)
    } else {
        lines(&mut cluster, form)
    };
    cluster.close();
    ended
}

/// Format of printed replies.
#[derive(Clone, Copy, Debug)]
enum Form {
    /// With types and quotes.
    ForPeople,
    /// Plain values.
    Raw,
}

impl Form {
    /// Chooses the format as redis-cli does.
    fn of(options: &options::Cli) -> Form {
        let for_people = options.no_raw || io::stdout().is_terminal();
        if options.raw || !for_people { Form::Raw } else { Form::ForPeople }
    }

    fn print(self, reply: &Reply) -> Result<(), Failure> {
        match self {
            Form::ForPeople => print::line(render::reply(reply)),
            Form::Raw => print::bytes(&render::raw(reply)),
        }
    }
}

fn one_command(cluster: &mut Numbered, words: &[String], form: Form) -> anyhow::Result<()> {
    let reply = cluster.call(words).map_err(|error| error.failure())?;
    form.print(&reply)?;
    follow(cluster, words, &reply, form)?;
    match reply {
        _ if reply.is_unavailable() => Err(Failure::quiet(exit::UNAVAILABLE).into()),
        Reply::Error(_) => Err(Failure::quiet(exit::FAILED).into()),
        _ => Ok(()),
    }
}

/// After a subscription, prints messages until the connection or the program ends.
fn follow(
    cluster: &mut Numbered,
    words: &[impl AsRef<[u8]>],
    reply: &Reply,
    form: Form,
) -> Result<(), Failure> {
    if !client::subscribes(words) || !matches!(reply, Reply::Array(_)) {
        return Ok(());
    }
    loop {
        form.print(&cluster.next_message().map_err(|error| error.failure())?)?;
    }
}

/// Runs every line of stdin. If one fails, the others still run, and the exit code is 1.
fn lines(cluster: &mut Numbered, form: Form) -> anyhow::Result<()> {
    let mut failed = false;
    for line in io::stdin().lock().lines() {
        match answer(cluster, &line?, form)? {
            Ended::Well => (),
            Ended::Badly => failed = true,
            Ended::Quit => break,
        }
    }
    if failed { Err(Failure::quiet(exit::FAILED).into()) } else { Ok(()) }
}

/// Result of a line.
enum Ended {
    Well,
    Badly,
    Quit,
}

/// Runs a line and prints its reply. Returns an error only if the lines after it could not run.
fn answer(cluster: &mut Numbered, line: &str, form: Form) -> anyhow::Result<Ended> {
    let words = match render::words(line) {
        Ok(words) => words,
        Err(wrong) => {
            complain(&wrong);
            return Ok(Ended::Badly);
        }
    };
    let Some(first) = words.first() else { return Ok(Ended::Well) };
    if first.eq_ignore_ascii_case(b"quit") || first.eq_ignore_ascii_case(b"exit") {
        return Ok(Ended::Quit);
    }
    match cluster.call(&words) {
        Ok(reply) => {
            form.print(&reply)?;
            follow(cluster, &words, &reply, form)?;
            Ok(if matches!(reply, Reply::Error(_)) { Ended::Badly } else { Ended::Well })
        }
        Err(error @ ClusterError::Unreachable(_)) => Err(error.failure().into()),
        Err(error @ ClusterError::Unknown(..)) => {
            complain(&error.to_string());
            Ok(Ended::Badly)
        }
    }
}

fn complain(line: &str) {
    let _ = writeln!(io::stderr(), "raft: {line}");
}

fn prompt(cluster: &mut Numbered, form: Form) -> anyhow::Result<()> {
    let mut editor: Editor<PromptHelper, FileHistory> =
        Editor::with_config(line_editor::settings())?;
    editor.set_helper(Some(PromptHelper::new(candidates)));
    let history = history_file();
    if let Some(file) = &history {
        // The first time, the file does not exist.
        let _ = editor.load_history(file);
    }
    let ended = read_lines(&mut editor, cluster, form);
    if let Some(file) = &history {
        // The commands were executed, even if the history cannot be saved.
        let _ = editor.save_history(file);
    }
    ended
}

fn read_lines(
    editor: &mut Editor<PromptHelper, FileHistory>,
    cluster: &mut Numbered,
    form: Form,
) -> anyhow::Result<()> {
    loop {
        let line = match line_editor::read_line(editor, &format!("{}> ", cluster.address()))? {
            Typed::Line(line) => line,
            Typed::Dropped => continue,
            Typed::Interrupt | Typed::End => return Ok(()),
        };
        if line.trim().eq_ignore_ascii_case("help") {
            print::line(HELP)?;
            continue;
        }
        match answer(cluster, &line, form) {
            Ok(Ended::Quit) => return Ok(()),
            Ok(Ended::Well | Ended::Badly) => (),
            // The nodes may come back while the prompt is open, or let this client in again.
            Err(error) => match exit::verdict(&error) {
                (code, Some(line))
                    if code == exit::UNAVAILABLE || client::login::is_denial(&line) =>
                {
                    complain(&line)
                }
                _ => return Err(error),
            },
        }
    }
}

fn history_file() -> Option<PathBuf> {
    let home = std::env::var_os("HOME").filter(|home| !home.is_empty())?;
    Some(PathBuf::from(home).join(".raft_history"))
}

/// Completes the first word of a line.
fn candidates(typed: &str) -> (usize, Vec<String>) {
    (0, line_editor::beginning_with(typed, redis_server::commands().into_iter().chain(["help"])))
}
