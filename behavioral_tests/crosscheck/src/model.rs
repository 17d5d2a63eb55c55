//! Redis strings as a model for Porcupine. It shares no semantics with our checker, so a mistake
//! in either model shows as a disagreement.

use std::collections::BTreeMap;
use std::time::Duration;

use linearizability::kv::{Bytes, Command, Operation, Reply};
use porcupine_rs::{CheckResult, Model};

use crate::History;

const TIME_LIMIT: Duration = Duration::from_secs(60);

type Keys = BTreeMap<Bytes, Bytes>;

#[derive(Clone, Debug)]
struct Strings;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    keys: Keys,
    /// For each connection, how many of its answered operations have taken effect. Porcupine orders
    /// by time alone, but the commands of a pipeline overlap and must still run in order.
    executed: BTreeMap<u64, usize>,
}

#[derive(Clone, Debug)]
struct Step {
    operation: Operation,
    /// For an answered operation, its connection and the number of answered ones before it.
    position: Option<(u64, usize)>,
}

impl Model for Strings {
    type State = State;
    type Op = Step;
    type Metadata = ();

    fn init() -> State {
        State::default()
    }

    fn step(state: &State, Step { operation, position }: &Step) -> (bool, State) {
        let mut next = state.clone();
        if let Some((connection, earlier)) = position {
            let executed = next.executed.entry(*connection).or_default();
            if executed != earlier {
                return (false, next);
            }
            *executed += 1;
        }
        let replies = operation.commands.iter().map(|command| execute(&mut next.keys, command));
        let replies = Vec::from_iter(replies);
        (operation.replies.as_ref().is_none_or(|seen| *seen == replies), next)
    }
}

/// Returns Porcupine's verdict, or `None` if it has run out of time.
pub fn is_linearizable(history: &History) -> Option<bool> {
    let mut answered = BTreeMap::<u64, usize>::new();
    let operations = history.iter().map(|event| {
        let position = event.returned.map(|_| {
            let count = answered.entry(event.process).or_default();
            *count += 1;
            (event.process, *count - 1)
        });
        // Equal times overlap in our histories, so each return is placed after the calls of its time.
        // An operation without a reply never returns: placed last, it has had no visible effect.
        porcupine_rs::Operation::<Strings> {
            client_id: None,
            call_time: event.invoked.cast_signed() * 2,
            return_time: event.returned.map_or(i64::MAX, |time| time.cast_signed() * 2 + 1),
            op: Step { operation: event.operation.clone(), position },
            metadata: None,
        }
    });
    match porcupine_rs::check_operations_timeout(&Vec::from_iter(operations), TIME_LIMIT) {
        CheckResult::Ok => Some(true),
        CheckResult::Illegal => Some(false),
        CheckResult::Unknown => None,
    }
}

fn execute(keys: &mut Keys, command: &Command) -> Reply {
    let count = |count: usize| Reply::Integer(count as i64);
    let value = |value: Option<Bytes>| value.map_or(Reply::Nil, Reply::Value);
    match command {
        Command::Get(key) => value(keys.get(key).cloned()),
        Command::GetSet(key, new) => value(keys.insert(key.clone(), new.clone())),
        Command::GetDel(key) => value(keys.remove(key)),
        Command::MGet(names) => {
            Reply::Values(names.iter().map(|it| keys.get(it).cloned()).collect())
        }
        Command::Set(key, new) => execute(keys, &Command::MSet(vec![(key.clone(), new.clone())])),
        Command::SetNx(key, new) => {
            execute(keys, &Command::MSetNx(vec![(key.clone(), new.clone())]))
        }
        Command::MSet(pairs) => {
            keys.extend(pairs.iter().cloned());
            Reply::Ok
        }
        Command::MSetNx(pairs) if pairs.iter().any(|(key, _)| keys.contains_key(key)) => count(0),
        Command::MSetNx(pairs) => {
            keys.extend(pairs.iter().cloned());
            count(1)
        }
        Command::Incr(key) => add(keys, key, 1).map_or(Reply::Error, Reply::Integer),
        Command::IncrBy(key, amount) => {
            add(keys, key, *amount).map_or(Reply::Error, Reply::Integer)
        }
        Command::Append(key, suffix) => {
            let value = keys.entry(key.clone()).or_default();
            value.extend(suffix);
            count(value.len())
        }
        Command::Strlen(key) => count(keys.get(key).map_or(0, Vec::len)),
        Command::Exists(names) => count(names.iter().filter(|it| keys.contains_key(*it)).count()),
        Command::Del(names) => count(names.iter().filter_map(|it| keys.remove(it)).count()),
    }
}

fn add(keys: &mut Keys, key: &Bytes, amount: i64) -> Option<i64> {
    let old: i64 = match keys.get(key) {
        Some(digits) => str::from_utf8(digits).ok()?.parse().ok()?,
        None => 0,
    };
    let new = old.checked_add(amount)?;
    keys.insert(key.clone(), new.to_string().into_bytes());
    Some(new)
}
