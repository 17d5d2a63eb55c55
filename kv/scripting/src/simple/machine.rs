//! Executes bytecode as `luaV_execute` of Lua 5.1 does, and counts instructions as its hook sees them.

use super::sandbox::Sandbox;
use super::values::Value;
use super::{Journal, SimpleScript};
use crate::Run;
use crate::budget::Budget;
use crate::bytecode::{
    ADD, CALL, CONCAT, CONSTANT, DIV, EQ, FORLOOP, FORPREP, GETGLOBAL, GETTABLE, JMP, LE, LEN,
    LOADBOOL, LOADK, LOADNIL, LT, MAX_WIDE, MOVE, MUL, NOT, RETURN, SUB, TEST, TESTSET, TFORLOOP,
    UNM, fields, wide,
};

/// The operations that [`Machine::step`] knows.
pub const OPERATIONS: &[u32] = &[
    MOVE, LOADK, LOADBOOL, LOADNIL, GETGLOBAL, GETTABLE, ADD, SUB, MUL, DIV, UNM, NOT, LEN, CONCAT,
    JMP, EQ, LT, LE, TEST, TESTSET, CALL, RETURN, FORLOOP, FORPREP, TFORLOOP,
];

/// One run of a simple script.
pub struct Machine<'a, 'h> {
    script: &'a SimpleScript,
    sandbox: Sandbox<'a, 'h>,
    registers: Vec<Value<'a>>,
    /// Place of the next instruction.
    next: usize,
    /// The register after the results of the last call that keeps all of them.
    top: usize,
}

impl<'a, 'h> Machine<'a, 'h> {
    pub fn new(
        script: &'a SimpleScript,
        run: Run<'a>,
        journal: &'a mut Journal<'h>,
        budget: &'a Budget,
    ) -> Machine<'a, 'h> {
        let registers = vec![Value::Nil; script.registers];
        Machine { script, sandbox: Sandbox::new(run, journal, budget), registers, next: 0, top: 0 }
    }

    /// Runs the script, and appends its reply.
    pub fn answer(mut self, reply: &mut Vec<u8>) -> Option<()> {
        self.sandbox.enter()?;
        loop {
            let word = self.script.code[self.next];
            self.next += 1;
            self.sandbox.count(1)?;
            if let [RETURN, first, count, _] = fields(word) {
                let result = self.listed(first, count).first().copied();
                return self.sandbox.leave(result.unwrap_or(Value::Nil), reply);
            }
            self.step(word)?;
        }
    }

    #[inline]
    fn step(&mut self, word: u32) -> Option<()> {
        let [operation, a, b, c] = fields(word);
        let value = match operation {
            MOVE => self.get(b),
            LOADK => self.get(CONSTANT + wide(word)),
            GETGLOBAL => self.script.constants[wide(word) as usize].1?,
            GETTABLE => self.sandbox.field(self.get(b), self.get(c))?,
            LOADBOOL => {
                self.next += usize::from(c != 0);
                Value::Boolean(b != 0)
            }
            LOADNIL => {
                self.registers[a as usize..=b as usize].fill(Value::Nil);
                Value::Nil
            }
            ADD => self.calculate(b, c, |one, other| one + other)?,
            SUB => self.calculate(b, c, |one, other| one - other)?,
            MUL => self.calculate(b, c, |one, other| one * other)?,
            DIV => self.calculate(b, c, |one, other| one / other)?,
            UNM => self.calculate(b, b, |one, _| -one)?,
            NOT => Value::Boolean(!self.get(b).is_true()),
            LEN => self.sandbox.length(self.get(b))?,
            CONCAT => self.sandbox.join(&self.registers[b as usize..=c as usize])?,
            CALL => return self.call(a, b, c),
            _ => return self.branch(word),
        };
        self.set(a, value);
        Some(())
    }

    fn branch(&mut self, word: u32) -> Option<()> {
        let [operation, a, b, c] = fields(word);
        match operation {
            JMP => self.jump(word),
            EQ => self.jump_if(self.get(b).equals(self.get(c), self.sandbox.made())? == (a != 0)),
            LT => self.jump_if((self.get(b).number()? < self.get(c).number()?) == (a != 0)),
            LE => self.jump_if((self.get(b).number()? <= self.get(c).number()?) == (a != 0)),
            TEST => self.jump_if(self.get(a).is_true() == (c != 0)),
            TESTSET => {
                let holds = self.get(b).is_true() == (c != 0);
                self.set(a, self.get(if holds { b } else { a }));
                self.jump_if(holds);
            }
            FORPREP => {
                for register in [a + 1, a + 2] {
                    self.set(register, self.calculate(register, register, |number, _| number)?);
                }
                self.set(a, self.calculate(a, a + 2, |first, step| first - step)?);
                self.jump(word);
            }
            FORLOOP => {
                let (limit, step) = (self.get(a + 1).number()?, self.get(a + 2).number()?);
                let index = self.get(a).number()? + step;
                if (step > 0.0 && index <= limit) || (step <= 0.0 && limit <= index) {
                    self.set(a, Value::Number(index));
                    self.set(a + 3, Value::Number(index));
                    self.jump(word);
                }
            }
            TFORLOOP => {
                self.registers.copy_within(a as usize..a as usize + 3, a as usize + 3);
                self.call(a + 3, 3, c + 1)?;
                self.set(a + 2, self.get(a + 3));
                self.jump_if(!matches!(self.get(a + 3), Value::Nil));
            }
            _ => return None,
        }
        Some(())
    }

    /// Calls the function in register `at`. The two counts are one too high, or 0 for all up to `top`.
    fn call(&mut self, at: u32, arguments: u32, results: u32) -> Option<()> {
        let Value::Function(function) = self.get(at) else { return None };
        let (first, mut end) = (at as usize, at as usize);
        let count = self.listed(at + 1, arguments).len();
        let (values, count) = self.sandbox.call(function, &self.registers[first + 1..][..count])?;
        for place in 0..results.checked_sub(1).map_or(count, |wanted| wanted as usize) {
            *self.registers.get_mut(end)? = values.get(place).copied().unwrap_or(Value::Nil);
            end += 1;
        }
        self.top = end;
        Some(())
    }

    /// Returns the registers from `first` on: one less than `count`, or for 0 all up to `top`.
    fn listed(&self, first: u32, count: u32) -> &[Value<'a>] {
        let end = count.checked_sub(1).map_or(self.top, |count| (first + count) as usize);
        &self.registers[first as usize..end]
    }

    /// Gives up for results that are not finite, as processors differ in the bits of a NaN.
    fn calculate(
        &self,
        one: u32,
        other: u32,
        operation: impl Fn(f64, f64) -> f64,
    ) -> Option<Value<'a>> {
        let made = self.sandbox.made();
        let result = operation(self.get(one).coerced(made)?, self.get(other).coerced(made)?);
        result.is_finite().then_some(Value::Number(result))
    }

    /// Takes or skips the jump that follows a test. Lua does not count it as an instruction.
    fn jump_if(&mut self, holds: bool) {
        self.next += 1;
        if holds {
            self.jump(self.script.code[self.next - 1]);
        }
    }

    fn jump(&mut self, word: u32) {
        self.next = self.next + wide(word) as usize - MAX_WIDE as usize / 2;
    }

    /// Returns a register or a constant.
    #[inline]
    fn get(&self, operand: u32) -> Value<'a> {
        match operand.checked_sub(CONSTANT) {
            Some(constant) => Value::of(&self.script.constants[constant as usize].0),
            None => self.registers[operand as usize],
        }
    }

    fn set(&mut self, register: u32, value: Value<'a>) {
        self.registers[register as usize] = value;
    }
}
