//! `raft cli`: runs one command, the lines of stdin, or a prompt against a running cluster.

mod target;

use std::io::{self, BufRead, BufReader, IsTerminal, Read, Write};
use std::iter;
use std::path::PathBuf;

use client::cluster::ClusterError;
use client::session_client::{MAX_PIPELINE, PipelineKind, SessionClient};
use client::{Reply, render};
use console::exit::{self, Failure};
use console::print;
use rustyline::Editor;
use rustyline::history::FileHistory;

use crate::options;
use crate::terminal::line_editor::{self, PromptHelper, PromptInput};

const HELP: &str = "Any Redis command, such as: set a 1 · get a · incr hits · keys * · info \
     raft\nquit or Ctrl-D exits, Ctrl-C clears the line; the arrow keys browse the history, Tab \
     completes.";

/// Maximum number of bytes of stdin that are read ahead, and so about the largest pipeline.
const READ_AHEAD_BYTES: usize = 32 << 10;

/// The words of a line, or why it cannot be split into words.
type Line = Result<Vec<Vec<u8>>, String>;

/// Runs the subcommand.
pub fn cli(mut options: options::Cli) -> anyhow::Result<()> {
    let mut cluster = SessionClient::new(target::cluster(&mut options)?);
    let format = ReplyFormat::of(&options);
    let ended = if !options.command.is_empty() {
        run_one_command(&mut cluster, &options.command, format)
    } else if io::stdin().is_terminal() {
        prompt(&mut cluster, format)
    } else {
        run_stdin_lines(&mut cluster, format)
    };
    cluster.close();
    ended
}

/// Format of printed replies.
#[derive(Clone, Copy, Debug)]
enum ReplyFormat {
    /// Human-readable, with types and quotes.
    Human,
    /// Plain values.
    Raw,
}

impl ReplyFormat {
    /// Chooses the format as redis-cli does.
    fn of(options: &options::Cli) -> ReplyFormat {
        let is_human = options.no_raw || io::stdout().is_terminal();
        if options.raw || !is_human { ReplyFormat::Raw } else { ReplyFormat::Human }
    }

    fn print(self, reply: &Reply) -> Result<(), Failure> {
        match self {
            ReplyFormat::Human => print::line(render::reply(reply)),
            ReplyFormat::Raw => print::bytes(&render::raw(reply)),
        }
    }
}

fn run_one_command(
    cluster: &mut SessionClient,
    words: &[String],
    format: ReplyFormat,
) -> anyhow::Result<()> {
    let reply = cluster.call(words).map_err(|error| error.failure())?;
    format.print(&reply)?;
    print_messages(cluster, words, &reply, format)?;
    match reply {
        _ if reply.is_unavailable() => Err(Failure::quiet(exit::UNAVAILABLE).into()),
        Reply::Error(_) => Err(Failure::quiet(exit::FAILED).into()),
        _ => Ok(()),
    }
}

/// If the command started a subscription, prints messages until the connection closes or the
/// program exits.
fn print_messages(
    cluster: &mut SessionClient,
    words: &[impl AsRef<[u8]>],
    reply: &Reply,
    format: ReplyFormat,
) -> Result<(), Failure> {
    if !client::is_subscribe_command(words) || !matches!(reply, Reply::Array(_)) {
        return Ok(());
    }
    loop {
        format.print(&cluster.next_message().map_err(|error| error.failure())?)?;
    }
}

/// Runs every line of stdin. If one fails, the others still run, and the exit code is 1.
fn run_stdin_lines(cluster: &mut SessionClient, format: ReplyFormat) -> anyhow::Result<()> {
    let (mut input, mut failed) = (BufReader::with_capacity(READ_AHEAD_BYTES, io::stdin()), false);
    let mut last_kind = None;
    'input: while let Some(line) = input.by_ref().lines().next() {
        let mut lines = vec![render::split_words(&line?)];
        // The first line of a kind goes alone, and opens the connection and the session.
        if let [Ok(first)] = &lines[..]
            && let Some(kind) = PipelineKind::of(first)
            && last_kind.replace(kind) == Some(kind)
        {
            let mut commands = vec![first.clone()];
            commands
                .extend(iter::from_fn(|| take_pipelined(&mut input, kind)).take(MAX_PIPELINE - 1));
            let replies = cluster.pipeline(kind, &commands);
            replies.iter().try_for_each(|reply| format.print(reply))?;
            failed |= replies.iter().any(|reply| matches!(reply, Reply::Error(_)));
            lines = commands.drain(replies.len()..).map(Ok).collect();
        }
        for line in lines {
            match run_line(cluster, line, format)? {
                LineOutcome::Succeeded => (),
                LineOutcome::Failed => failed = true,
                LineOutcome::Quit => break 'input,
            }
        }
    }
    if failed { Err(Failure::quiet(exit::FAILED).into()) } else { Ok(()) }
}

/// Takes the next line if it has already arrived, and is of this kind. A program that writes one
/// line at a time may be waiting for the last reply.
fn take_pipelined(input: &mut BufReader<impl Read>, kind: PipelineKind) -> Option<Vec<Vec<u8>>> {
    let end = input.buffer().iter().position(|byte| *byte == b'\n')? + 1;
    let line = input.buffer()[..end].lines().next()?.ok()?;
    let words =
        render::split_words(&line).ok().filter(|words| PipelineKind::of(words) == Some(kind))?;
    input.consume(end);
    Some(words)
}

/// The outcome of running one input line.
enum LineOutcome {
    Succeeded,
    Failed,
    Quit,
}

/// Runs a line and prints its reply. Returns an error only if the following lines cannot run
/// either.
fn run_line(
    cluster: &mut SessionClient,
    line: Line,
    format: ReplyFormat,
) -> anyhow::Result<LineOutcome> {
    let words = match line {
        Ok(words) => words,
        Err(wrong) => {
            print_error(&wrong);
            return Ok(LineOutcome::Failed);
        }
    };
    let Some(first) = words.first() else { return Ok(LineOutcome::Succeeded) };
    if first.eq_ignore_ascii_case(b"quit") || first.eq_ignore_ascii_case(b"exit") {
        return Ok(LineOutcome::Quit);
    }
    match cluster.call(&words) {
        Ok(reply) => {
            format.print(&reply)?;
            print_messages(cluster, &words, &reply, format)?;
            Ok(if matches!(reply, Reply::Error(_)) {
                LineOutcome::Failed
            } else {
                LineOutcome::Succeeded
            })
        }
        Err(error @ ClusterError::Unreachable(_)) => Err(error.failure().into()),
        Err(error @ ClusterError::Unknown(..)) => {
            print_error(&error.to_string());
            Ok(LineOutcome::Failed)
        }
    }
}

fn print_error(line: &str) {
    let _ = writeln!(io::stderr(), "raft: {line}");
}

fn prompt(cluster: &mut SessionClient, format: ReplyFormat) -> anyhow::Result<()> {
    let mut editor: Editor<PromptHelper, FileHistory> =
        Editor::with_config(line_editor::settings())?;
    editor.set_helper(Some(PromptHelper::new(completions)));
    let history = history_file();
    if let Some(file) = &history {
        // Ignore errors: the file does not exist on the first run.
        let _ = editor.load_history(file);
    }
    let ended = read_lines(&mut editor, cluster, format);
    if let Some(file) = &history {
        // Ignore errors: the commands have run, even if the history cannot be saved.
        let _ = editor.save_history(file);
    }
    ended
}

fn read_lines(
    editor: &mut Editor<PromptHelper, FileHistory>,
    cluster: &mut SessionClient,
    format: ReplyFormat,
) -> anyhow::Result<()> {
    loop {
        let line = match line_editor::read_line(editor, &format!("{}> ", cluster.address()))? {
            PromptInput::Line(line) => line,
            PromptInput::Dropped => continue,
            PromptInput::Interrupt | PromptInput::End => return Ok(()),
        };
        if line.trim().eq_ignore_ascii_case("help") {
            print::line(HELP)?;
            continue;
        }
        match run_line(cluster, render::split_words(&line), format) {
            Ok(LineOutcome::Quit) => return Ok(()),
            Ok(LineOutcome::Succeeded | LineOutcome::Failed) => (),
            // Keep the prompt open, since the nodes may come back or accept this client's login
            // again.
            Err(error) => match exit::verdict(&error) {
                (code, Some(line))
                    if code == exit::UNAVAILABLE || client::login::is_denial(&line) =>
                {
                    print_error(&line)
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
fn completions(typed: &str) -> (usize, Vec<String>) {
    (0, line_editor::words_with_prefix(typed, redis_server::commands().into_iter().chain(["help"])))
}
