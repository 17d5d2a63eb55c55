//! The commands of Redis that this server lacks.

use super::rows;

/// Returns the names of all commands and subcommands of Redis 8.8. To renew them:
/// `redis-cli command list | tr A-Z a-z | LC_ALL=C sort > redis_commands.txt`.
pub fn redis_command_names() -> impl Iterator<Item = &'static str> {
    include_str!("redis_commands.txt").lines()
}

/// Returns the Redis commands that this server does not implement, in alphabetical order.
pub fn absent_commands() -> impl Iterator<Item = &'static str> {
    redis_command_names().filter(|name| rows::find(name.as_bytes()).is_none())
}
