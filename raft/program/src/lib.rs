//! The program `raft`. Parses the command line, runs a subcommand, and turns its result into an
//! exit code and, after an error, one line on stderr.

mod commands;
mod diagnosis;
mod help;
mod node;
mod options;
mod os;
mod terminal;

use std::ffi::OsString;
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::process::{self, ExitCode};

use config::LogFormat;
use config::local_node::LocalNode;
use console::{exit, logging, print};
use structopt::StructOpt;
use structopt::clap::ErrorKind;

use options::Options;

/// Runs the subcommand that the command line names. Returns the exit code of the process.
pub fn run() -> ExitCode {
    abort_on_panic();
    os::provide_gauges();
    let (code, line) = match parse().and_then(dispatch) {
        Ok(()) => (0, None),
        Err(error) => exit::verdict(&error),
    };
    if let Some(line) = line {
        print_error(&line);
    }
    logging::finish();
    ExitCode::from(code)
}

fn dispatch(options: Options) -> anyhow::Result<()> {
    if options.is_service() {
        logging::set_format(service_log_format());
    }
    // These subcommands do not connect to a running cluster, or set up their own login.
    if !matches!(
        options,
        Options::Demo(_)
            | Options::Bench(_)
            | Options::Init(_)
            | Options::Serve(_)
            | Options::Proxy(_)
            | Options::CheckConfig(_)
            | Options::Inspect(_)
            | Options::Restore(options::Restore { supersede: true, config: Some(_), .. })
            | Options::Completions(_)
    ) {
        client::login::enable_by_environment()?;
    }
    match options {
        Options::Demo(options) => commands::demo::demo(options),
        Options::Run(options) => commands::run::run(options),
        Options::Init(options) => commands::init::init(options),
        Options::Serve(options) => commands::serve::serve(options),
        Options::Proxy(options) => commands::proxy::proxy(options),
        Options::Cli(options) => commands::cli::cli(options),
        Options::Watch(options) => commands::watch::watch(options),
        Options::CheckConfig(options) => commands::check_config::check_config(options),
        Options::Status(options) => commands::status::status(options),
        Options::Web(options) => commands::web::web(options),
        Options::Backup(options) => commands::backup::backup(options),
        Options::Archive(options) => commands::archive::archive(options),
        Options::Restore(options::Restore { drill: true, file: Some(place), at, .. }) => {
            commands::restore::drill(&place, at.as_deref())
        }
        Options::Restore(options) => commands::restore::restore(options),
        Options::Follow(options) => commands::follow::follow(options),
        Options::Recover(options) => commands::recover::recover(options),
        Options::Import(options) => commands::import::import(options),
        Options::Switch(options) => commands::switch::switch(options),
        Options::Snapshot(options) => commands::snapshot::snapshot(options),
        Options::Verify(options) => commands::verify::verify(options),
        Options::Upgrade(options) => commands::upgrade::upgrade(options),
        Options::Transfer(options) => commands::transfer::transfer(options),
        Options::Takeover(options) => commands::takeover::takeover(options),
        Options::Set(options) => commands::set::set(options),
        Options::Doctor(options) => commands::doctor::doctor(options),
        Options::Clients(options) => commands::clients::clients(options),
        Options::WhyLeader(options) => commands::why::leader(options),
        Options::WhyNoLeader(options) => commands::why::no_leader(options),
        Options::Member(options) => commands::member::member(options),
        Options::Inspect(options) => commands::inspect::inspect(options),
        Options::Bench(options) => {
            if options.uses_running_servers() {
                let why = "a benchmark uses database 0";
                commands::database::refuse_in_url(options.at.as_deref(), false, why)?;
            }
            benchmark::bench(options)
        }
        Options::Completions(options) => commands::completions::completions(options),
        #[cfg(feature = "grpc")]
        Options::Conformance(options) => commands::conformance::conformance(options),
        Options::Guard(options) => testbed::guard::guard(options.within),
    }
}

/// Returns the log format set in the environment, or in the configuration file that it names.
/// Errors are left to the subcommand, which may not need those settings.
fn service_log_format() -> LogFormat {
    LocalNode::open().and_then(|node| node.log_format()).unwrap_or(LogFormat::Text)
}

/// Parses the command line. Help and version go to stdout and end with exit code 0. Usage errors
/// end with `exit::USAGE`; clap itself would end with 1.
fn parse() -> anyhow::Result<Options> {
    let version = commands::version() + if cfg!(debug_assertions) { " (debug build)" } else { "" };
    // clap would print the version by itself, and panic or return an odd error if that fails.
    if std::env::args_os().nth(1).is_some_and(|word| word == "--version" || word == "-V") {
        print::line(format_args!("raft {version}"))?;
        return Err(exit::Failure::quiet(0).into());
    }
    let read = |words| Options::clap().version(version.as_str()).get_matches_from_safe(words);
    let matches = match read(with_long_help(std::env::args_os().collect())) {
        Err(help) if help.kind == ErrorKind::HelpDisplayed => Err(help),
        _ => read(std::env::args_os().collect()),
    };
    let error = match matches {
        Ok(matches) => return Ok(Options::from_clap(&matches)),
        Err(error) => error,
    };
    match error.kind {
        ErrorKind::HelpDisplayed => {
            print::line(help::grouped(error.message.trim_end()))?;
            Err(exit::Failure::quiet(0).into())
        }
        ErrorKind::MissingArgumentOrSubcommand => {
            let _ = writeln!(io::stderr(), "{}", help::grouped(error.message.trim_end()));
            Err(exit::Failure::quiet(exit::USAGE).into())
        }
        _ => Err(exit::Failure::new(exit::USAGE, usage_text(&error.message)).into()),
    }
}

/// Replaces each `-h` of `raft cli` that is not followed by a host with `--help`.
fn with_long_help(mut words: Vec<OsString>) -> Vec<OsString> {
    for at in 2..words.len() {
        let has_host = words.get(at + 1).is_some_and(|next| !next.as_bytes().starts_with(b"-"));
        if words[1] == "cli" && words[at] == "-h" && !has_host {
            words[at] = "--help".into();
        }
    }
    words
}

/// Returns what is wrong with the command line, and how to get help, in one line.
fn usage_text(message: &str) -> String {
    let what = message.split("\n\n").next().unwrap_or(message);
    let what = what.strip_prefix("error: ").unwrap_or(what);
    let subcommand = std::env::args().nth(1).filter(|word| help::is_subcommand(word));
    let help = subcommand.map_or("raft --help".into(), |name| format!("raft {name} --help"));
    match what.split_once("\n\tDid you mean") {
        Some((what, meant)) => format!("{what}; did you mean{meant} See {help}"),
        None => format!("{}; see {help}", what.trim_end().trim_end_matches('.')),
    }
}

/// Prints one line on stderr.
fn print_error(line: &str) {
    logging::say_error(&format!("raft: {line}"));
}

/// Makes a panic in any thread abort the whole process, because a partly failed node must not keep
/// running.
fn abort_on_panic() {
    std::panic::set_hook(Box::new(|panic| {
        print_error(&format!("internal error, please report it: {panic}").replace('\n', " "));
        logging::finish();
        process::abort();
    }));
}
