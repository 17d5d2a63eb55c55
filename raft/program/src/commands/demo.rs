//! `raft demo`: starts a whole cluster, with one process per node, and runs commands from a prompt
//! or a script. No process or temporary file may outlive the command; `testbed::guard` ensures
//! that.

mod background_clients;
mod formatting;
mod live_page;
mod load_test;
mod lost_disks;
mod network_faults;
mod one_address;
mod parser;
mod prompt;
mod session;

use std::fs::File;
use std::io::{self, BufRead, BufReader, IsTerminal, Write};
use std::ops::ControlFlow;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::Context;
use console::exit::{self, Failure};
use console::{print, signals};
use testbed::Builder;
use testbed::builder::Timing;

use self::prompt::Prompt;
use self::session::{LineResult, Session};
use crate::options;
use crate::terminal::line_editor::PromptInput;
use crate::terminal::screen;

/// Maximum number of nodes. More would not show anything new.
const MAX_NODES: usize = 9;

/// Source of the lines to run.
enum InputSource {
    Terminal,
    Script(Box<dyn BufRead>),
}

/// Runs the subcommand.
pub fn demo(options: options::Demo) -> anyhow::Result<()> {
    let nodes = u16::try_from(options.nodes).unwrap_or(0);
    if !(1..=MAX_NODES).contains(&options.nodes) {
        let text = format!("--nodes: expected 1 to {MAX_NODES}, not {}", options.nodes);
        return Err(Failure::new(exit::USAGE, text).into());
    }
    if options.witness && nodes < 3 {
        return Err(Failure::new(exit::USAGE, "--witness needs at least 3 nodes").into());
    }
    let lines = lines(&options)?;
    let pace = if options.slow { Timing::Slow } else { Timing::Usual };
    let interrupt = signals::end_at_first().context("cannot install signal handlers")?;
    let transport = options.transport.unwrap_or_default();
    let cluster =
        Builder::new(nodes).timing(pace).transport(transport).links().witness(options.witness);
    let cluster = match &options.keep {
        Some(directory) => cluster.directory(directory),
        None => cluster,
    };
    let mut cluster = cluster.start()?;
    if matches!(lines, InputSource::Terminal) {
        interrupt.spare_process();
        cluster.interrupt = interrupt;
    }
    let mut session =
        Arc::new_cyclic(|weak_self| Mutex::new(Session::new(cluster, weak_self.clone())));
    let result = run_input(&session, lines, options.web);
    let last = loop {
        match Arc::try_unwrap(session) {
            Ok(last) => break last,
            Err(shared) => session = shared,
        }
        drop(lock(&session)); // waits for a button's command to finish
    };
    last.into_inner().unwrap_or_else(PoisonError::into_inner).cluster.shut_down()?;
    match result? {
        0 => Ok(()),
        _ => Err(Failure::quiet(exit::FAILED).into()),
    }
}

fn lock(session: &Mutex<Session>) -> MutexGuard<'_, Session> {
    session.lock().unwrap_or_else(PoisonError::into_inner)
}

fn lines(options: &options::Demo) -> anyhow::Result<InputSource> {
    if let Some(path) = &options.file {
        let file = File::open(path).with_context(|| format!("cannot read {}", path.display()))?;
        return Ok(InputSource::Script(Box::new(BufReader::new(file))));
    }
    if !options.lines.is_empty() {
        let text = options.lines.join("\n");
        return Ok(InputSource::Script(Box::new(io::Cursor::new(text))));
    }
    if io::stdin().is_terminal() {
        return Ok(InputSource::Terminal);
    }
    Ok(InputSource::Script(Box::new(io::stdin().lock())))
}

/// Runs all lines. Returns how many of a script's lines failed.
fn run_input(
    session: &Mutex<Session>,
    lines: InputSource,
    has_page: bool,
) -> anyhow::Result<usize> {
    let banner = banner(&mut lock(session))?;
    print::line(banner)?;
    if has_page {
        print::line(lock(session).web()?)?;
    }
    match lines {
        InputSource::Terminal => {
            let mut prompt = Prompt::new(&mut lock(session))?;
            loop {
                match prompt.line()? {
                    PromptInput::Line(line) if run(session, &line)?.is_break() => break,
                    PromptInput::Line(_) | PromptInput::Dropped => {}
                    PromptInput::Interrupt => print::line(lock(session).interrupt()?)?,
                    PromptInput::End => break,
                }
            }
            Ok(0) // a user at the prompt has seen which lines failed
        }
        InputSource::Script(script) => run_script(session, script, has_page),
    }
}

/// Runs the lines of a script, and returns how many failed. With `keeps_running`, it does not
/// return at the end of the script: only `quit` or a signal ends the demo.
fn run_script(
    session: &Mutex<Session>,
    script: Box<dyn BufRead>,
    keeps_running: bool,
) -> anyhow::Result<usize> {
    let mut failed = 0;
    for line in script.split(b'\n') {
        let line = line.context("cannot read the next line")?;
        match run(session, &String::from_utf8_lossy(&line))? {
            ControlFlow::Continue(true) => {}
            ControlFlow::Continue(false) => failed += 1,
            ControlFlow::Break(()) => return Ok(failed),
        }
    }
    if keeps_running {
        loop {
            std::thread::park();
        }
    }
    Ok(failed)
}

/// Runs a line and prints its answer. Returns whether the line succeeded, or `Break` if it ends the
/// demonstration. Fails only if the answer cannot be printed, which ends the demonstration, too.
fn run(session: &Mutex<Session>, line: &str) -> anyhow::Result<ControlFlow<(), bool>> {
    match lock(session).run(line, screen::width()) {
        Ok(LineResult::Quit) => return Ok(ControlFlow::Break(())),
        Ok(LineResult::Text(text)) if text.is_empty() => {}
        Ok(LineResult::Text(text)) => print::line(text)?,
        Ok(LineResult::Refused(text)) => {
            print::line(text)?;
            return Ok(ControlFlow::Continue(false));
        }
        Err(error) => {
            let _ = writeln!(io::stderr(), "{}: {error:#}", console::text::plain(line.trim()));
            return Ok(ControlFlow::Continue(false));
        }
    }
    Ok(ControlFlow::Continue(true))
}

fn banner(session: &mut Session) -> anyhow::Result<String> {
    let views = session.cluster.views();
    let mut lines = Vec::new();
    for (node, view) in session.cluster.nodes.iter().zip(views) {
        let role = view.map_or(formatting::why_silent(node).to_owned(), |view| view.role);
        let (number, address) = (node.number, &node.address);
        let pid = node.pid().unwrap_or_default();
        lines.push(format!("node {number}  {role:<13}  {address}  process {pid}"));
    }
    let port = one_address::start(session.cluster.addresses())?.port();
    lines.push(format!("redis-cli -p {port}    # a proxy, whose connections survive the nodes"));
    lines.push("try: incr hits · kill leader · incr hits · help".to_owned());
    Ok(lines.join("\n"))
}
