//! Splits an operation into parts, one for each of its keys.
//!
//! The parts may say less than the whole: if `DEL a b` answered 1, neither key alone shows which
//! one was removed. [`Execution::replies_match`] checks what depends on several keys together.

use super::semantics::{SingleKey, Value, Values, execute};
use super::{Command, Operation, Reply};
use crate::Model;

/// A command reduced to one key, and its reply if that depends on this key alone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    pub command: Command,
    pub reply: Option<Reply>,
}

/// The part of an operation on one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyPart(Vec<Step>);

impl KeyPart {
    /// The steps, in the order in which they take effect.
    pub fn steps(&self) -> &[Step] {
        &self.0
    }
}

/// One possible course of an operation: each command with its reply, if that is known or assumed.
#[derive(Clone, Debug)]
pub struct Execution {
    steps: Vec<Step>,
    /// Whether the replies depend on several keys together, so that checking each key's part is not
    /// enough.
    is_joint: bool,
}

/// Maximum number of possible courses of one operation.
const MOST_WAYS: usize = 64;

/// The possible courses of an operation: one if it was answered. If not, `MSETNX` may have set all
/// its keys or none, as what it does to one key depends on the others. Empty if the operation
/// cannot have changed anything; `None` if there are too many courses.
pub fn possible_executions(operation: &Operation, is_known: bool) -> Option<Vec<Execution>> {
    if let Some(replies) = operation.replies.as_ref().filter(|_| is_known) {
        let steps = operation.commands.iter().cloned().zip(replies.iter().cloned().map(Some));
        return Some(vec![Execution::new(steps)]);
    }
    let writes: Vec<&Command> =
        operation.commands.iter().filter(|command| command.is_write()).collect();
    let mut ways = vec![vec![]];
    for command in &writes {
        let assumed = match command {
            // On its own, an `MSETNX` that sets nothing is like one that never took effect.
            Command::MSetNx(_) if writes.len() == 1 => vec![Some(Reply::Integer(1))],
            Command::MSetNx(_) => vec![Some(Reply::Integer(1)), Some(Reply::Integer(0))],
            _ => vec![None],
        };
        let longer = ways.iter().flat_map(|way| {
            assumed.iter().map(|reply| {
                let step = ((*command).clone(), reply.clone());
                way.iter().cloned().chain([step]).collect::<Vec<_>>()
            })
        });
        ways = longer.collect();
        if ways.len() > MOST_WAYS {
            return None;
        }
    }
    ways.retain(|way| !way.is_empty());
    Some(ways.into_iter().map(|way| Execution::new(way.into_iter())).collect())
}

impl Execution {
    fn new(steps: impl Iterator<Item = (Command, Option<Reply>)>) -> Execution {
        let steps: Vec<Step> = steps.map(|(command, reply)| Step { command, reply }).collect();
        let is_joint = steps.iter().any(|step| {
            let distinct = distinct(&step.command);
            match (&step.command, &step.reply) {
                (Command::Del(_), Some(Reply::Integer(count))) => (1..distinct).contains(count),
                (Command::Exists(keys), Some(Reply::Integer(count))) => {
                    (1..keys.len() as i64).contains(count)
                }
                (Command::MSetNx(_), Some(Reply::Integer(0))) => distinct > 1,
                _ => false,
            }
        });
        Execution { steps, is_joint }
    }

    /// Whether the replies depend on several keys together, so that checking each key's part is not
    /// enough.
    pub fn needs_joint_check(&self) -> bool {
        self.is_joint
    }

    /// The part on one key.
    pub fn part(&self, key: &[u8]) -> KeyPart {
        KeyPart(self.steps.iter().flat_map(|step| step.part(key)).collect())
    }

    /// Whether the replies fit these values of all its keys. To be called only if every part fits.
    pub fn replies_match(&self, values: impl Iterator<Item = (Vec<u8>, Value)>) -> bool {
        if !self.is_joint {
            return true;
        }
        let mut values = Several(values.collect());
        self.steps.iter().all(|step| {
            let reply = execute(&step.command, &mut values);
            step.reply.as_ref().is_none_or(|expected| *expected == reply)
        })
    }

    /// Whether it changes no state in which it is possible.
    pub fn is_read_only(&self) -> bool {
        self.steps.iter().all(Step::is_read_only)
    }
}

fn distinct(command: &Command) -> i64 {
    let mut keys = command.keys();
    keys.sort_unstable();
    keys.dedup();
    keys.len() as i64
}

impl Step {
    /// Whether it changes no state in which it is possible.
    pub fn is_read_only(&self) -> bool {
        match (&self.command, &self.reply) {
            (Command::SetNx(..) | Command::MSetNx(_) | Command::Del(_), Some(reply)) => {
                *reply == Reply::Integer(0)
            }
            (Command::GetDel(_), Some(reply)) => *reply == Reply::Nil,
            (Command::Incr(_) | Command::IncrBy(..), Some(reply)) => *reply == Reply::Error,
            (command, _) => !command.is_write(),
        }
    }

    /// The command reduced to this key: mostly nothing, or one step.
    fn part(&self, key: &[u8]) -> Vec<Step> {
        let times = self.command.keys().iter().filter(|named| **named == key).count();
        if times == 0 {
            return Vec::new();
        }
        let key = key.to_vec();
        let step = |command, reply| vec![Step { command, reply }];
        let all_or_none = |all: i64, this: i64| match self.reply {
            None => None,
            Some(Reply::Integer(count)) if count == all => Some(Reply::Integer(this)),
            Some(Reply::Integer(0)) => Some(Reply::Integer(0)),
            Some(Reply::Integer(count)) if (1..all).contains(&count) => None,
            Some(_) => Some(Reply::Error),
        };
        match &self.command {
            Command::Del(_) => {
                step(Command::Del(vec![key]), all_or_none(distinct(&self.command), 1))
            }
            Command::Exists(keys) => {
                let reply = all_or_none(keys.len() as i64, times as i64);
                step(Command::Exists(vec![key; times]), reply)
            }
            Command::MGet(keys) => match &self.reply {
                Some(Reply::Values(values)) if values.len() == keys.len() => {
                    let seen = keys.iter().zip(values).filter(|(named, _)| **named == key);
                    let get = |value: &Option<Vec<u8>>| Step {
                        command: Command::Get(key.clone()),
                        reply: Some(value.clone().map_or(Reply::Nil, Reply::Value)),
                    };
                    seen.map(|(_, value)| get(value)).collect()
                }
                reply => step(Command::Get(key), reply.as_ref().map(|_| Reply::Error)),
            },
            Command::MSet(pairs) => {
                let value = last(pairs, &key);
                step(Command::Set(key, value), self.reply.clone())
            }
            Command::MSetNx(pairs) => match &self.reply {
                Some(Reply::Integer(0)) if distinct(&self.command) > 1 => Vec::new(),
                reply => {
                    let value = last(pairs, &key);
                    step(Command::SetNx(key, value), reply.clone())
                }
            },
            _ => vec![self.clone()],
        }
    }
}

fn last(pairs: &[(Vec<u8>, Vec<u8>)], key: &[u8]) -> Vec<u8> {
    let named = pairs.iter().rfind(|(named, _)| named == key);
    named.map(|(_, value)| value.clone()).unwrap_or_default()
}

/// The values of a few keys.
struct Several(Vec<(Vec<u8>, Value)>);

impl Values for Several {
    fn of(&mut self, key: &[u8]) -> &mut Value {
        let place = self.0.iter().position(|(named, _)| named == key);
        let place = place.unwrap_or_else(|| {
            self.0.push((key.to_vec(), None));
            self.0.len() - 1
        });
        &mut self.0[place].1
    }
}

/// The model of one key.
pub struct KeyModel;

impl Model for KeyModel {
    type State = Value;
    type Operation = KeyPart;

    fn initial(&self) -> Value {
        None
    }

    fn step(&self, state: &Value, operation: &KeyPart) -> Option<Value> {
        let mut value = SingleKey(state.clone());
        let holds = operation.0.iter().all(|step| {
            let reply = execute(&step.command, &mut value);
            step.reply.as_ref().is_none_or(|expected| *expected == reply)
        });
        holds.then_some(value.0)
    }

    fn only_reads(&self, operation: &KeyPart) -> bool {
        operation.0.iter().all(Step::is_read_only)
    }

    fn same_effect(&self, one: &KeyPart, other: &KeyPart) -> bool {
        one == other
    }
}
