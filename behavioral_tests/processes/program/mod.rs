//! The program `raft` as a user runs it: its subcommands, prompts, files, signals and exit codes.

mod addresses;
mod backup;
mod bad_input;
mod bench;
mod command_line;
mod demo;
pub mod encryption;
mod hostile;
mod init;
mod lost_disks;
mod members;
mod operator;
pub mod output;
pub mod page;
mod passwords;
mod prompts;
mod recover_until;
mod redis_conf;
mod released;
mod released_names;
mod secret;
mod serve;
mod shell;
mod snapshot_command;
mod three_terminals;
mod versions;
mod why;
