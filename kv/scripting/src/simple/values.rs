//! The values of a simple script.

use crate::bytecode::Constant;

#[derive(Clone, Copy, Debug)]
pub enum Value<'a> {
    Nil,
    Boolean(bool),
    Number(f64),
    String(Text<'a>),
    /// A table with the field `ok`, as `redis.call` returns it.
    Status(Text<'a>),
    List(List),
    /// The library `redis`.
    Redis,
    Function(Function),
}

#[derive(Clone, Copy, Debug)]
pub enum Text<'a> {
    /// A part of the script or of its input.
    Given(&'a [u8]),
    /// From and to, in the bytes that the run has made.
    Made(usize, usize),
}

#[derive(Clone, Copy, Debug)]
pub enum List {
    Keys,
    Arguments,
}

/// A function of the sandbox.
#[derive(Clone, Copy, Debug)]
pub enum Function {
    Charge,
    Scan,
    Part,
    Made,
    ToNumber,
    Ipairs,
    NextElement,
    /// `redis.call` and `redis.pcall`, which differ only after an error.
    Call,
}

impl<'a> Value<'a> {
    pub fn global(name: &[u8]) -> Option<Value<'a>> {
        Some(match name {
            b"KEYS" => Value::List(List::Keys),
            b"ARGV" => Value::List(List::Arguments),
            b"redis" => Value::Redis,
            b"tonumber" => Value::Function(Function::ToNumber),
            b"ipairs" => Value::Function(Function::Ipairs),
            b"(charge)" => Value::Function(Function::Charge),
            b"(scan)" => Value::Function(Function::Scan),
            b"(part)" => Value::Function(Function::Part),
            b"(made)" => Value::Function(Function::Made),
            _ => return None,
        })
    }

    pub fn of(constant: &'a Constant) -> Value<'a> {
        match constant {
            Constant::Nil => Value::Nil,
            Constant::Boolean(yes) => Value::Boolean(*yes),
            Constant::Number(number) => Value::Number(*number),
            Constant::String(bytes) => Value::String(Text::Given(bytes)),
        }
    }

    pub fn is_true(self) -> bool {
        !matches!(self, Value::Nil | Value::Boolean(false))
    }

    pub fn number(self) -> Option<f64> {
        if let Value::Number(number) = self { Some(number) } else { None }
    }

    /// Returns a number, or that of a string whose form leaves no doubt about what C reads.
    pub fn coerced(self, made: &[u8]) -> Option<f64> {
        let Value::String(text) = self else { return self.number() };
        let bytes = text.bytes(made);
        let is_plain =
            bytes.len() < 30 && bytes.iter().all(|byte| matches!(byte, b'0'..=b'9' | b'-' | b'.'));
        str::from_utf8(bytes).ok().filter(|_| is_plain)?.parse().ok()
    }

    /// Compares two values, unless both have an address.
    pub fn equals(self, other: Value, made: &[u8]) -> Option<bool> {
        Some(match (self, other) {
            (Value::Nil, Value::Nil) => true,
            (Value::Boolean(one), Value::Boolean(other)) => one == other,
            (Value::Number(one), Value::Number(other)) => one == other,
            (Value::String(one), Value::String(other)) => one.bytes(made) == other.bytes(made),
            _ if self.has_address() && other.has_address() => return None,
            _ => false,
        })
    }

    fn has_address(self) -> bool {
        matches!(self, Value::Status(_) | Value::List(_) | Value::Redis | Value::Function(_))
    }
}

impl<'a> Text<'a> {
    pub fn bytes(self, made: &'a [u8]) -> &'a [u8] {
        match self {
            Text::Given(bytes) => bytes,
            Text::Made(from, to) => &made[from..to],
        }
    }
}
