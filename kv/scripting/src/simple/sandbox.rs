//! What a simple script sees of `sandbox/*.lua`, at the same prices. The number in each call of `count` is that
//! of the instructions which Lua executes there (`luac5.1 -l` lists them); the tests hold them against Lua.

use super::Journal;
use super::values::{Function, List, Text, Value};
use crate::budget::{BYTES_A_STEP, Budget, HOOK_PERIOD, VALUE};
use crate::collisions::{Collisions, LONG};
use crate::native::{CALL, FEW};
use crate::redis::COMMAND;
use crate::{Run, Words, numbers, replies};

/// Number of instructions after which a run is left to Lua, so that little is done twice.
const MOST_INSTRUCTIONS: u32 = 100_000;
/// Maximum number of different long strings, which are compared one by one.
const MOST_LONG: usize = 32;

/// As in `guards.lua`: the steps that may be owed, and the price of printing a number.
const MOST_OWED: f64 = 500.0;
const PRINT: f64 = 60.0;

/// The results of a function, and their number. The rest is nil.
type Results<'a> = ([Value<'a>; 3], usize);

/// The input of a run, its host, and what it has made and spent.
pub struct Sandbox<'a, 'h> {
    run: Run<'a>,
    journal: &'a mut Journal<'h>,
    budget: &'a Budget,
    instructions: u32,
    owed: f64,
    made: Vec<u8>,
    long: Vec<Text<'a>>,
    collisions: Collisions,
    words: Words,
    reply: Vec<u8>,
}

impl<'a, 'h> Sandbox<'a, 'h> {
    pub fn new(run: Run<'a>, journal: &'a mut Journal<'h>, budget: &'a Budget) -> Sandbox<'a, 'h> {
        Sandbox {
            run,
            journal,
            budget,
            instructions: 0,
            owed: 0.0,
            made: Vec::new(),
            long: Vec::new(),
            collisions: Collisions::default(),
            words: Words::new(),
            reply: Vec::new(),
        }
    }

    /// The bytes of all [`Text::Made`].
    pub fn made(&self) -> &[u8] {
        &self.made
    }

    /// Pays for all that comes before the script's first instruction.
    pub fn enter(&mut self) -> Option<()> {
        for string in self.run.keys.iter().chain(self.run.arguments) {
            self.intern(Text::Given(string))?;
        }
        self.spend(HOOK_PERIOD as usize)?;
        self.count(34)
    }

    /// Pays for all that comes after the script's last instruction, and appends its reply.
    pub fn leave(&mut self, result: Value, reply: &mut Vec<u8>) -> Option<()> {
        self.count(13)?;
        let mut writer = replies::Writer { is_resp3: false, budget: self.budget, out: reply };
        let written = match result {
            Value::Nil => writer.value(&mlua::Nil, 0),
            Value::Boolean(yes) => writer.value(&mlua::Value::Boolean(yes), 0),
            Value::Number(number) => writer.value(&mlua::Value::Number(number), 0),
            Value::String(text) => writer.bulk(b'$', b"", text.bytes(&self.made)),
            Value::Status(text) => {
                self.spend(replies::TAGS)?;
                writer.line(b'+', replies::until_zero(text.bytes(&self.made)))
            }
            Value::List(_) | Value::Redis | Value::Function(_) => return None,
        };
        written.ok()
    }

    /// Counts instructions, and pays when Lua's hook would.
    #[inline]
    pub fn count(&mut self, instructions: u32) -> Option<()> {
        let periods = self.instructions / HOOK_PERIOD;
        self.instructions += instructions;
        if self.instructions / HOOK_PERIOD == periods {
            return Some(());
        }
        self.spend(HOOK_PERIOD as usize).filter(|()| self.instructions < MOST_INSTRUCTIONS)
    }

    pub fn field(&self, table: Value<'a>, key: Value) -> Option<Value<'a>> {
        match (table, key) {
            (Value::List(list), Value::Number(index)) => {
                let place = Some(index as usize).filter(|place| *place as f64 == index);
                let element = place.and_then(|place| self.list(list).get(place.checked_sub(1)?));
                Some(element.map_or(Value::Nil, |bytes| Value::String(Text::Given(bytes))))
            }
            (Value::Status(text), Value::String(name)) if name.bytes(&self.made) == b"ok" => {
                Some(Value::String(text))
            }
            (Value::Status(_), _) => Some(Value::Nil),
            (Value::Redis, Value::String(name)) => {
                matches!(name.bytes(&self.made), b"call" | b"pcall")
                    .then_some(Value::Function(Function::Call))
            }
            _ => None,
        }
    }

    pub fn length(&self, value: Value) -> Option<Value<'a>> {
        let length = match value {
            Value::String(text) => text.bytes(&self.made).len(),
            Value::List(list) => self.list(list).len(),
            _ => return None,
        };
        Some(Value::Number(length as f64))
    }

    /// Joins strings and whole numbers to a short string.
    pub fn join(&mut self, parts: &[Value]) -> Option<Value<'a>> {
        let begin = self.made.len();
        for part in parts {
            match *part {
                Value::String(text) if text.bytes(&self.made).len() >= LONG => return None,
                Value::String(Text::Given(bytes)) => self.made.extend_from_slice(bytes),
                Value::String(Text::Made(from, to)) => self.made.extend_from_within(from..to),
                Value::Number(number) if numbers::is_whole(number, numbers::OF_LUA) => {
                    self.made.extend((number as i64).to_string().bytes());
                }
                _ => return None,
            }
        }
        (self.made.len() - begin < LONG)
            .then_some(Value::String(Text::Made(begin, self.made.len())))
    }

    #[inline]
    pub fn call(&mut self, function: Function, arguments: &[Value<'a>]) -> Option<Results<'a>> {
        let none = |()| ([Value::Nil; 3], 0);
        let one = |value| ([value, Value::Nil, Value::Nil], 1);
        match (function, arguments) {
            (Function::Charge, [Value::Number(steps)]) => self.charge(*steps).map(none),
            (Function::Scan, [value]) => self.scan(*value).map(none),
            (Function::Part, [Value::String(text)]) => {
                self.count(9)?;
                self.charge(text.bytes(&self.made).len() as f64 / BYTES_A_STEP as f64).map(none)
            }
            (Function::Part, [Value::Number(_)]) => {
                self.count(8).and_then(|()| self.charge(PRINT)).map(none)
            }
            (Function::Made, [text]) => self.count(4).map(|()| one(*text)),
            (Function::ToNumber, [value]) => self.convert_to_number(*value).map(one),
            (Function::Ipairs, [list @ Value::List(_)]) => {
                self.count(13)?;
                Some(([Value::Function(Function::NextElement), *list, Value::Number(0.0)], 3))
            }
            (Function::NextElement, [list @ Value::List(_), Value::Number(index)]) => {
                let index = Value::Number(index + 1.0);
                match self.field(*list, index)? {
                    Value::Nil => self.count(10).map(none),
                    element => self.count(12).map(|()| ([index, element, Value::Nil], 2)),
                }
            }
            (Function::Call, [_, ..]) if arguments.len() <= FEW => self.command(arguments).map(one),
            _ => None,
        }
    }

    fn charge(&mut self, steps: f64) -> Option<()> {
        self.owed += steps;
        if self.owed <= MOST_OWED {
            return self.count(5);
        }
        let owed = std::mem::take(&mut self.owed);
        self.spend(owed as usize)?;
        self.count(15)
    }

    fn scan(&mut self, value: Value) -> Option<()> {
        let Value::String(text) = value else { return self.count(5) };
        self.count(8)?;
        self.charge(text.bytes(&self.made).len() as f64)
    }

    fn convert_to_number(&mut self, value: Value) -> Option<Value<'a>> {
        self.count(16)?;
        self.scan(value)?;
        match value {
            Value::Nil | Value::Boolean(_) => Some(Value::Nil),
            _ => value.coerced(&self.made).map(Value::Number),
        }
    }

    fn command(&mut self, words: &[Value]) -> Option<Value<'a>> {
        self.count(15)?;
        self.spend(CALL + words.len() + COMMAND)?;
        self.words.clear();
        for word in words {
            let added = match *word {
                Value::Number(number) => self.words.add_number(number, self.budget),
                Value::String(text) => self.words.add(text.bytes(&self.made), self.budget),
                _ => return None,
            };
            added.ok()?;
        }
        self.reply.clear();
        self.journal.record(&self.words, self.budget, &mut self.reply).ok()?;
        self.spend(2 * VALUE)?; // as a reply, and as a result
        self.count(5)?;
        self.read_reply()
    }

    fn read_reply(&mut self) -> Option<Value<'a>> {
        let mut rest = &self.reply[..];
        let (kind, line) = replies::take_line(&mut rest).ok()?;
        let (string, value): (_, fn(Text<'a>) -> Value<'a>) = match kind {
            b'$' | b'*' if line == b"-1" => return Some(Value::Boolean(false)),
            b':' => return replies::number(line).ok().map(Value::Number),
            b'+' => (line, Value::Status),
            b',' => (line, Value::String),
            b'$' => {
                (replies::take_body(&mut rest, replies::number(line).ok()?).ok()?, Value::String)
            }
            _ => return None,
        };
        self.budget.spend_bytes(string.len()).ok()?;
        let text = Text::Made(self.made.len(), self.made.len() + string.len());
        self.made.extend_from_slice(string);
        self.intern(text).map(|()| value(text))
    }

    /// Pays for Lua's search for an equal string.
    fn intern(&mut self, text: Text<'a>) -> Option<()> {
        let bytes = text.bytes(&self.made);
        if bytes.len() < LONG {
            return Some(());
        }
        let known = self.long.iter().position(|other| other.bytes(&self.made) == bytes);
        let place = known.unwrap_or(self.long.len());
        self.long.extend(known.is_none().then_some(text));
        let price = self.collisions.price_at(bytes, place);
        self.spend(price).filter(|()| place < MOST_LONG)
    }

    fn list(&self, list: List) -> &'a [&'a [u8]] {
        match list {
            List::Keys => self.run.keys,
            List::Arguments => self.run.arguments,
        }
    }

    fn spend(&self, steps: usize) -> Option<()> {
        self.budget.spend(steps).ok()
    }
}
