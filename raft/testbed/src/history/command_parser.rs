//! Tells what a typed command means to the checker. Must never take a command for another one.

use linearizability::kv::{Bytes, Command};
use store::commands::Keys;
use store::rows;

/// The meaning of a command for the checker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ParsedCommand {
    /// The checker knows the command.
    Known(Command),
    /// The command changes nothing, and its reply is not checked.
    Nothing,
    /// After the reply, reads over this connection may be old (`true`) or no longer (`false`).
    Staleness(bool),
    /// The command removes every key.
    RemovesAll,
    /// The command may change any key among its arguments.
    Unknown,
    /// After the command, any key may have any value.
    Anything,
}

/// Returns the meaning of a command, given as its name and arguments.
pub fn parse_command(words: &[Bytes]) -> ParsedCommand {
    let [name, arguments @ ..] = words else { return ParsedCommand::Nothing };
    let name = String::from_utf8_lossy(name).to_ascii_uppercase();
    match (name.as_str(), arguments) {
        ("READONLY", []) => ParsedCommand::Staleness(true),
        ("READWRITE", []) => ParsedCommand::Staleness(false),
        ("SELECT", [database]) if number(database).is_some_and(|number| number > 0) => {
            ParsedCommand::Anything
        }
        (name, arguments) => match command(name, arguments) {
            Some(command) => ParsedCommand::Known(command),
            // `EXEC` does change keys, but only after `MULTI`, which `Connection` handles itself.
            None if redis_server::changes_no_key(name.as_bytes()) => ParsedCommand::Nothing,
            None if matches!(name, "FLUSHALL" | "FLUSHDB") => ParsedCommand::RemovesAll,
            None => match rows::find(name.as_bytes()).map(|row| row.keys.places) {
                Some(Keys::Unnamed | Keys::Declared) => ParsedCommand::Anything,
                _ => ParsedCommand::Unknown,
            },
        },
    }
}

fn command(name: &str, arguments: &[Bytes]) -> Option<Command> {
    Some(match (name, arguments) {
        ("GET", [key]) => Command::Get(key.clone()),
        ("SET", [key, value]) => Command::Set(key.clone(), value.clone()),
        ("SETNX", [key, value]) => Command::SetNx(key.clone(), value.clone()),
        ("GETSET", [key, value]) => Command::GetSet(key.clone(), value.clone()),
        ("GETDEL", [key]) => Command::GetDel(key.clone()),
        ("INCR", [key]) => Command::Incr(key.clone()),
        ("DECR", [key]) => Command::IncrBy(key.clone(), -1),
        ("INCRBY", [key, by]) => Command::IncrBy(key.clone(), number(by)?),
        ("DECRBY", [key, by]) => Command::IncrBy(key.clone(), number(by)?.checked_neg()?),
        ("APPEND", [key, value]) => Command::Append(key.clone(), value.clone()),
        ("STRLEN", [key]) => Command::Strlen(key.clone()),
        ("EXISTS", [_, ..]) => Command::Exists(arguments.to_vec()),
        ("DEL", [_, ..]) => Command::Del(arguments.to_vec()),
        ("MGET", [_, ..]) => Command::MGet(arguments.to_vec()),
        ("MSET", [_, ..]) => Command::MSet(pairs(arguments)?),
        ("MSETNX", [_, ..]) => Command::MSetNx(pairs(arguments)?),
        _ => return None,
    })
}

/// Parses a number in its usual form. Returns `None` for others such as `007`, which the store
/// may or may not accept.
fn number(text: &Bytes) -> Option<i64> {
    let number: i64 = std::str::from_utf8(text).ok()?.parse().ok()?;
    (number.to_string().as_bytes() == text.as_slice()).then_some(number)
}

fn pairs(arguments: &[Bytes]) -> Option<Vec<(Bytes, Bytes)>> {
    let pairs = arguments.chunks(2);
    pairs.map(|pair| Some((pair.first()?.clone(), pair.get(1)?.clone()))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(line: &str) -> ParsedCommand {
        let words: Vec<Bytes> = line.split(' ').map(|word| word.as_bytes().to_vec()).collect();
        parse_command(&words)
    }

    #[test]
    fn what_the_checker_knows_is_sent_as_it_was_typed() {
        for line in ["GET a", "SET a 1", "INCRBY a -5", "MSET a 1 b 2", "DEL a b", "MGET a a"] {
            let ParsedCommand::Known(command) = of(line) else { panic!("{line}") };
            assert_eq!(command.arguments().join(&b' '), line.as_bytes());
            assert_eq!(of(&line.to_lowercase()), ParsedCommand::Known(command));
        }
        assert_eq!(of("decr a"), ParsedCommand::Known(Command::IncrBy(b"a".to_vec(), -1)));
        assert_eq!(of("decrby a 3"), ParsedCommand::Known(Command::IncrBy(b"a".to_vec(), -3)));
    }

    #[test]
    fn what_it_does_not_know_is_not_guessed() {
        let smallest = format!("decrby a {}", i64::MIN);
        for line in
            ["set a 1 nx", "expire a 1", "incrby a 007", "mset a 1 b", "rename a b", &smallest]
        {
            assert_eq!(of(line), ParsedCommand::Unknown, "{line}");
        }
        assert_eq!(of("flushall async"), ParsedCommand::RemovesAll);
        assert_eq!(
            [of("select 1"), of("swapdb 0 1")],
            [ParsedCommand::Anything, ParsedCommand::Anything]
        );
        assert_eq!(of("evalsha a 0"), ParsedCommand::Anything);
        assert_eq!(of("readonly"), ParsedCommand::Staleness(true));
        assert_eq!(of("info raft"), ParsedCommand::Nothing);
        for name in redis_server::commands() {
            let writes = rows::find(name.as_bytes()).is_some_and(|command| command.is_write());
            if !writes && name != "raft.do" {
                assert_ne!(of(&format!("{name} a")), ParsedCommand::Unknown, "{name}");
            }
        }
    }
}
