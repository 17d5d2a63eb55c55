//! Log lines on stderr: one for each event, with the time in UTC, the node, its term and its role.
//! Control characters are escaped. Requests must not be logged at `info`, and logging never waits
//! for the reader of stderr.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, AtomicUsize, Ordering};
use std::sync::{OnceLock, mpsc};
use std::time::Duration;

use env_logger::fmt::Formatter;
use env_logger::{Builder, Target};
use log::{Level, LevelFilter, Log, Metadata, Record};
use messages::Term;
use states::Role;

use crate::exit::Failure;
use crate::log_format::AUDIT_TARGET;
pub use crate::log_format::LogFormat;
use crate::outlet::Outlet;
use crate::{print, text};

/// The node's name. A process runs only one node, and one logger for it.
static NODE: OnceLock<String> = OnceLock::new();
static TERM: AtomicU64 = AtomicU64::new(0);
static ROLE: AtomicU8 = AtomicU8::new(0);
/// The present [`LevelFilter`], as a number.
static LEVEL: AtomicUsize = AtomicUsize::new(0);
/// Whether logging has started at a level other than `off`.
static KEEPS_AUDIT: AtomicBool = AtomicBool::new(false);
static IS_JSON: AtomicBool = AtomicBool::new(false);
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
    set_format(format);
    let target = match outlet(format) {
        Ok(outlet) => {
            let outlet = OUTLET.get_or_init(|| outlet);
            Target::Pipe(Box::new(Lines(|line| outlet.push(line))))
        }
        Err(_) => Target::Stderr, // there is no descriptor or no thread
    };
    // This fails only if the process has another logger, and there is none.
    if log::set_logger(Box::leak(Box::new(Filter(logger(format, target))))).is_ok() {
        KEEPS_AUDIT.store(level != LevelFilter::Off, Ordering::Relaxed);
        set_level(level);
    }
}

/// Changes the level of a running process. That never turns the audit trail off, or a client could
/// hide what it does next.
pub fn set_level(level: LevelFilter) {
    LEVEL.store(level as usize, Ordering::Relaxed);
    let audits = level != LevelFilter::Off || KEEPS_AUDIT.load(Ordering::Relaxed);
    log::set_max_level(if audits { level.max(LevelFilter::Info) } else { level });
}

/// Sets the format of a service's messages, including those before logging starts.
pub fn set_format(format: LogFormat) {
    IS_JSON.store(format == LogFormat::Json, Ordering::Relaxed);
}

/// Returns the format that was set last.
pub fn format() -> LogFormat {
    if IS_JSON.load(Ordering::Relaxed) { LogFormat::Json } else { LogFormat::Text }
}

/// Passes on the records of the present level, and the audit trail.
struct Filter(env_logger::Logger);

impl Log for Filter {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.level() as usize <= LEVEL.load(Ordering::Relaxed)
            || metadata.target() == AUDIT_TARGET
    }

    fn log(&self, record: &Record<'_>) {
        if self.enabled(record.metadata()) {
            self.0.log(record);
        }
    }

    fn flush(&self) {
        self.0.flush();
    }
}

fn logger(format: LogFormat, target: Target) -> env_logger::Logger {
    let line = match format {
        LogFormat::Text => text_line,
        LogFormat::Json => json_line,
    };
    Builder::new().filter_level(LevelFilter::Trace).target(target).format(line).build()
}

fn outlet(format: LogFormat) -> io::Result<Outlet> {
    // A descriptor of its own: to write to `io::stderr` while a pipe is full would hold its lock,
    // and block all other writers.
    let stderr = File::from(io::stderr().as_fd().try_clone_to_owned()?);
    let tell = move |lost| {
        let plural = if lost == 1 { "line was" } else { "lines were" };
        format_line(
            format,
            Level::Warn,
            format_args!("{lost} log {plural} dropped: the output was not read in time"),
        )
    };
    Outlet::start(stderr, tell, || ())
}

/// Formats a message as a line of the log, without logging it.
fn format_line(format: LogFormat, level: Level, message: std::fmt::Arguments<'_>) -> Vec<u8> {
    let (sender, line) = mpsc::channel();
    let target = Target::Pipe(Box::new(Lines(move |line| drop(sender.send(line)))));
    logger(format, target).log(&Record::builder().level(level).args(message).build());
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

/// Prints a message on stderr whatever the level is, after the log lines before it. Errors are
/// ignored, such as a closed stderr.
pub fn say(line: &str) {
    say_at(if line.starts_with("raft: warning: ") { Level::Warn } else { Level::Info }, line);
}

/// Like [`say`], for the error with which the process ends.
pub fn say_error(line: &str) {
    say_at(Level::Error, line);
}

fn say_at(level: Level, line: &str) {
    let line = match IS_JSON.load(Ordering::Relaxed) {
        true => format_line(LogFormat::Json, level, format_args!("{line}")),
        false => format!("{line}\n").into_bytes(),
    };
    match OUTLET.get() {
        Some(outlet) => outlet.push(line),
        None => drop(io::stderr().write_all(&line)),
    }
}

/// Prints the result of a service on stdout, which its log includes.
pub fn report(line: impl std::fmt::Display) -> Result<(), Failure> {
    match IS_JSON.load(Ordering::Relaxed) {
        true => print::bytes(&format_line(LogFormat::Json, Level::Info, format_args!("{line}"))),
        false => print::line(line),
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
    let level = line.level.to_string().to_lowercase();
    let mut object = serde_json::json!({ "time": time, "level": level, "message": line.message });
    if !line.node.is_empty() {
        object["node"] = line.node.into();
        object["term"] = line.term.into();
        object["role"] = line.role.into();
    }
    // JSON itself needs only the first 32 characters to be escaped.
    for c in object.to_string().chars() {
        match text::is_unsafe(c) {
            true => write!(out, "\\u{:04x}", u32::from(c))?,
            false => write!(out, "{c}")?,
        }
    }
    writeln!(out)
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
            node: NODE.get().map_or("", String::as_str),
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
        let text = format_line(LogFormat::Text, Level::Warn, format_args!("37 lines"));
        let text = String::from_utf8(text).expect("text");
        let words: Vec<&str> = text.split(' ').collect();
        assert!(words[0].ends_with('Z') && words[1] == "WARN", "{text}");
        assert!(text.ends_with(" 37 lines\n"), "{text}");

        let json = format_line(LogFormat::Json, Level::Warn, format_args!("37 lines"));
        let json: serde_json::Value = serde_json::from_slice(&json).expect("one object");
        assert_eq!((&json["level"], &json["message"]), (&"warn".into(), &"37 lines".into()));
    }

    #[test]
    fn no_message_can_end_its_line_or_control_a_terminal() {
        let message = "a\n\r\u{1b}[2J\u{7f}\u{9b}\u{2028}\"ä";
        let [text, json] = [LogFormat::Text, LogFormat::Json].map(|format| {
            let line = format_line(format, Level::Info, format_args!("{message}"));
            String::from_utf8(line).expect("text")
        });
        assert!(text.ends_with(" a\\n\\r\\u{1b}[2J\\u{7f}\\u{9b}\\u{2028}\"ä\n"), "{text}");
        assert!(!json.trim_end().contains(text::is_unsafe), "{json}");
        let json: serde_json::Value = serde_json::from_str(&json).expect("one object");
        assert_eq!(json["message"], message);
    }
}
