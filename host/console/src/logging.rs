//! Log lines on stderr: one for each event, with the time in UTC, the node, its term and its role.
//! Control characters are escaped. Requests must not be logged at `info`, and logging never waits
//! for the reader of stderr.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::sync::{OnceLock, mpsc};
use std::time::Duration;

use env_logger::fmt::Formatter;
use env_logger::{Builder, Target};
use log::{Level, LevelFilter, Log, Record};
use messages::Term;
use states::Role;

pub use crate::log_format::LogFormat;
use crate::outlet::Outlet;
use crate::text;

/// The node's name. A process runs only one node, and one logger for it.
static NODE: OnceLock<String> = OnceLock::new();
static TERM: AtomicU64 = AtomicU64::new(0);
static ROLE: AtomicU8 = AtomicU8::new(0);
/// The outlet for lines, set when logging starts.
static OUTLET: OnceLock<Outlet> = OnceLock::new();

/// Maximum time that the process waits at its end until the last lines are written.
const LAST_LINES: Duration = Duration::from_millis(400);

const ROLES: [Role; 4] = [Role::Follower, Role::PreCandidate, Role::Candidate, Role::Leader];

/// Starts to log for the node of this name, which is empty in a process that is no node. Only the
/// first call has an effect.
pub fn start(node: &str, level: LevelFilter, format: LogFormat) {
    if NODE.set(node.to_owned()).is_err() {
        return;
    }
    let target = match outlet(format) {
        Ok(outlet) => {
            let outlet = OUTLET.get_or_init(|| outlet);
            Target::Pipe(Box::new(Lines(|line| outlet.push(line))))
        }
        Err(_) => Target::Stderr, // there is no descriptor or no thread
    };
    // This fails only if the process has another logger, and there is none.
    let _ = builder(level, format, target).try_init();
}

fn builder(level: LevelFilter, format: LogFormat, target: Target) -> Builder {
    let line = match format {
        LogFormat::Text => text_line,
        LogFormat::Json => json_line,
    };
    let mut builder = Builder::new();
    builder.filter_level(level).target(target).format(line);
    builder
}

fn outlet(format: LogFormat) -> io::Result<Outlet> {
    // A descriptor of its own: to write to `io::stderr` while a pipe is full would hold its lock,
    // and block all other writers.
    let stderr = File::from(io::stderr().as_fd().try_clone_to_owned()?);
    let tell = move |lost| {
        let plural = if lost == 1 { "line was" } else { "lines were" };
        format_warning(
            format,
            format_args!("{lost} log {plural} dropped: the output was not read in time"),
        )
    };
    Outlet::start(stderr, tell, || ())
}

/// Formats a warning as a line of the log, without logging it.
fn format_warning(format: LogFormat, message: std::fmt::Arguments<'_>) -> Vec<u8> {
    let (sender, line) = mpsc::channel();
    let target = Target::Pipe(Box::new(Lines(move |line| drop(sender.send(line)))));
    let logger = builder(LevelFilter::Warn, format, target).build();
    logger.log(&Record::builder().level(Level::Warn).args(message).build());
    line.try_iter().flatten().collect()
}

/// Passes on the logger's lines. The logger writes each line as a whole.
struct Lines<F>(F);

impl<F: FnMut(Vec<u8>)> Write for Lines<F> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        (self.0)(line.to_vec());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Prints a line that is not part of the log on stderr, after the log lines before it. Errors are
/// ignored, such as a closed stderr.
pub fn say(line: &str) {
    match OUTLET.get() {
        Some(outlet) => outlet.push(format!("{line}\n").into_bytes()),
        None => drop(writeln!(io::stderr(), "{line}")),
    }
}

/// Waits briefly until the last lines are written. To be called before the process ends.
pub fn finish() {
    if let Some(outlet) = OUTLET.get() {
        outlet.finish(LAST_LINES);
    }
}

/// Sets the term and the role in all later lines.
pub fn stands(term: Term, role: Role) {
    let number = ROLES.iter().position(|known| *known == role).unwrap_or(0);
    TERM.store(term.0, Ordering::Relaxed);
    ROLE.store(number as u8, Ordering::Relaxed);
}

fn text_line(out: &mut Formatter, record: &Record<'_>) -> io::Result<()> {
    let line = Line::of(record);
    let time = out.timestamp_millis();
    if line.node.is_empty() {
        return writeln!(out, "{time} {:<5} {}", line.level, text::plain(&line.message));
    }
    writeln!(
        out,
        "{time} {:<5} node={} term={} role={} {}",
        line.level,
        line.node,
        line.term,
        line.role,
        text::plain(&line.message)
    )
}

fn json_line(out: &mut Formatter, record: &Record<'_>) -> io::Result<()> {
    let line = Line::of(record);
    let time = out.timestamp_millis().to_string();
    let object = serde_json::json!({
        "time": time,
        "level": line.level.to_string().to_lowercase(),
        "node": line.node,
        "term": line.term,
        "role": line.role,
        "message": line.message,
    });
    writeln!(out, "{object}")
}

/// The contents of a log line.
struct Line {
    level: Level,
    node: &'static str,
    term: u64,
    role: &'static str,
    message: String,
}

impl Line {
    fn of(record: &Record<'_>) -> Line {
        let role = ROLES[usize::from(ROLE.load(Ordering::Relaxed)) % ROLES.len()];
        Line {
            level: record.level(),
            node: NODE.get().map_or("-", String::as_str),
            term: TERM.load(Ordering::Relaxed),
            role: role.name(),
            message: record.args().to_string(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_lost_is_told_in_a_line_like_any_other() {
        let text = format_warning(LogFormat::Text, format_args!("37 lines"));
        let text = String::from_utf8(text).expect("text");
        let words: Vec<&str> = text.split(' ').collect();
        assert!(words[0].ends_with('Z') && words[1] == "WARN", "{text}");
        assert!(text.ends_with(" 37 lines\n"), "{text}");

        let json = format_warning(LogFormat::Json, format_args!("37 lines"));
        let json: serde_json::Value = serde_json::from_slice(&json).expect("one object");
        assert_eq!((&json["level"], &json["message"]), (&"warn".into(), &"37 lines".into()));
    }
}
