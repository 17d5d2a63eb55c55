//! The values of a key before and after an operation, as far as the operation's own replies show
//! them.

use super::per_key::{KeyPart, Step};
use super::semantics::{SingleKey, Value, execute};
use super::{Command, Reply};

/// The value that a key must have held for an operation to get its replies.
#[derive(Debug, PartialEq, Eq)]
pub enum Precondition {
    /// Any value, or a condition that is not expressed here.
    Unclear,
    /// One of these values.
    OneOf(Vec<Value>),
}

/// The value of a key after an operation.
#[derive(Debug, PartialEq, Eq)]
pub enum Postcondition {
    /// The value that it had before.
    Same,
    /// This value, whatever the key held before.
    Value(Value),
    /// A value that ends with these bytes and has this length.
    Tail(Vec<u8>, usize),
    /// A value that is not determined here.
    Unclear,
}

impl Postcondition {
    /// Whether the value may be what the operation left.
    pub fn may_be(&self, value: &Value) -> bool {
        match self {
            Postcondition::Same => false,
            Postcondition::Value(left) => left == value,
            Postcondition::Tail(end, length) => {
                value.as_ref().is_some_and(|value| value.len() == *length && value.ends_with(end))
            }
            Postcondition::Unclear => true,
        }
    }
}

/// The value that the key must have held before the operation.
pub fn precondition(part: &KeyPart) -> Precondition {
    let Some(Step { command, reply: Some(reply) }) = part.steps().first() else {
        return Precondition::Unclear;
    };
    match (command, reply) {
        (Command::Get(_) | Command::GetSet(..) | Command::GetDel(_), Reply::Nil) => {
            Precondition::OneOf(vec![None])
        }
        (Command::Get(_) | Command::GetSet(..) | Command::GetDel(_), Reply::Value(value)) => {
            Precondition::OneOf(vec![Some(value.as_slice().into())])
        }
        (Command::SetNx(..), Reply::Integer(1))
        | (Command::Exists(_) | Command::Del(_), Reply::Integer(0)) => {
            Precondition::OneOf(vec![None])
        }
        (Command::Incr(_), Reply::Integer(sum)) => before_sum(*sum, 1),
        (Command::IncrBy(_, amount), Reply::Integer(sum)) => before_sum(*sum, *amount),
        _ => Precondition::Unclear,
    }
}

fn before_sum(sum: i64, amount: i64) -> Precondition {
    let Some(old) = sum.checked_sub(amount) else { return Precondition::Unclear };
    let text = Some(old.to_string().into_bytes().into());
    Precondition::OneOf(if old == 0 { vec![None, text] } else { vec![text] })
}

/// The value that the key holds after the operation.
pub fn postcondition(part: &KeyPart) -> Postcondition {
    part.steps().iter().fold(Postcondition::Same, after)
}

fn after(before: Postcondition, step: &Step) -> Postcondition {
    if let Postcondition::Value(value) = before {
        let mut value = SingleKey(value);
        execute(&step.command, &mut value);
        return Postcondition::Value(value.0);
    }
    if step.is_read_only() {
        return before;
    }
    match (&step.command, &step.reply) {
        (Command::Set(_, value) | Command::GetSet(_, value), _)
        | (Command::SetNx(_, value), Some(Reply::Integer(1))) => {
            Postcondition::Value(Some(value.as_slice().into()))
        }
        (Command::Del(_) | Command::GetDel(_), _) => Postcondition::Value(None),
        (Command::Incr(_) | Command::IncrBy(..), Some(Reply::Integer(sum))) => {
            Postcondition::Value(Some(sum.to_string().into_bytes().into()))
        }
        (Command::Append(_, tail), Some(Reply::Integer(length))) => {
            match usize::try_from(*length) {
                Ok(length) if length == tail.len() => {
                    Postcondition::Value(Some(tail.as_slice().into()))
                }
                Ok(length) => Postcondition::Tail(tail.clone(), length),
                Err(_) => Postcondition::Unclear,
            }
        }
        _ => Postcondition::Unclear,
    }
}
