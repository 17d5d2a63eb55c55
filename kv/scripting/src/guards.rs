//! Rewrites the bytecode that Lua 5.1 has compiled. An instruction whose time or memory depends on
//! its operands, or whose effect would differ between nodes, first calls a guard of
//! `sandbox/guards.lua`. Guards are globals whose names no source can spell.

use std::collections::BTreeMap;

use super::budget::Rules;

const MOVE: u32 = 0;
const LOADK: u32 = 1;
const LOADNIL: u32 = 3;
const GETGLOBAL: u32 = 5;
const SETGLOBAL: u32 = 7;
const SETTABLE: u32 = 9;
const NEWTABLE: u32 = 10;
const ADD: u32 = 12;
const POW: u32 = 17;
const UNM: u32 = 18;
const CONCAT: u32 = 21;
const JMP: u32 = 22;
const LT: u32 = 24;
const LE: u32 = 25;
const CALL: u32 = 28;
const TAILCALL: u32 = 29;
const FORLOOP: u32 = 31;
const FORPREP: u32 = 32;
const TFORLOOP: u32 = 33;
const SETLIST: u32 = 34;
const CLOSURE: u32 = 36;
const VARARG: u32 = 37;

// The types of constants.
const BOOLEAN: u8 = 1;
const NUMBER: u8 = 3;
const STRING: u8 = 4;

/// Size of a dump's header, in bytes.
const HEADER: usize = 12;
/// An operand below this is a register; the others are constants, counted from here.
const CONSTANT: u32 = 256;
/// Maximum of the wide operand. That of a jump is its distance plus half of this.
const MAX_WIDE: u32 = (1 << 18) - 1;
/// Number of registers for a guard and its arguments. They lie above those of the function.
const SCRATCH: u8 = 3;
/// Number of registers that one step may fill.
const FREE_REGISTERS: u32 = 8;

/// Returns a dump with guards; `None` if it would exceed what bytecode can express. From level 10 on,
/// Lua counts most work and all memory by itself, and from level 14 on it calls the guards of keys and
/// powers when they are needed.
pub fn insert(mut dump: &[u8], rules: Rules) -> Option<Vec<u8>> {
    let mut out = dump.split_off(..HEADER)?.to_vec();
    function(&mut dump, rules, &mut out)?;
    Some(out)
}

fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    rest.split_off(..N)?.try_into().ok()
}

fn take_word(rest: &mut &[u8]) -> Option<u32> {
    take(rest).map(u32::from_ne_bytes)
}

fn take_words(rest: &mut &[u8]) -> Option<Vec<u32>> {
    (0..take_word(rest)?).map(|_| take_word(rest)).collect()
}

fn put_words(words: &[u32], out: &mut Vec<u8>) {
    out.extend((words.len() as u32).to_ne_bytes());
    out.extend(words.iter().flat_map(|word| word.to_ne_bytes()));
}

fn copy_word(rest: &mut &[u8], out: &mut Vec<u8>) -> Option<u32> {
    take_word(rest).inspect(|word| out.extend(word.to_ne_bytes()))
}

fn copy_string(rest: &mut &[u8], out: &mut Vec<u8>) -> Option<()> {
    let length = usize::from_ne_bytes(*rest.first_chunk()?);
    rest.split_off(..size_of::<usize>() + length).map(|string| out.extend(string))
}

/// Rewrites a function with those in it, and returns the number of its upvalues.
fn function(rest: &mut &[u8], rules: Rules, out: &mut Vec<u8>) -> Option<u8> {
    copy_string(rest, out)?;
    let first_and_last_line: [u8; 8] = take(rest)?;
    let [upvalues, parameters, variadic, registers] = take(rest)?;
    out.extend(first_and_last_line);
    out.extend([upvalues, parameters, variadic]);

    let old = take_words(rest)?;
    let mut code = Code { scratch: registers.into(), rules, ..Code::default() };
    for _ in 0..take_word(rest)? {
        code.copy_constant(rest)?;
    }
    let mut inner = Vec::new();
    for _ in 0..copy_word(rest, &mut inner)? {
        code.upvalues.push(function(rest, rules, &mut inner)?);
    }
    let places = code.rewrite(&old)?;
    let needs_scratch = rules < Rules::Fourteenth || code.words.len() > old.len();
    out.push(registers.checked_add(if needs_scratch { SCRATCH } else { 0 })?);
    put_words(&code.words, out);
    out.extend((code.types.len() as u32).to_ne_bytes());
    out.extend(code.constants);
    out.extend(inner);
    copy_debug_information(rest, &places, out).map(|()| upvalues)
}

/// Copies the lines of instructions, and the names of locals and upvalues, for error messages.
fn copy_debug_information(rest: &mut &[u8], places: &[u32], out: &mut Vec<u8>) -> Option<()> {
    let mut lines = Vec::new();
    for (line, end) in take_words(rest)?.into_iter().zip(&places[1..]) {
        lines.resize(*end as usize, line);
    }
    put_words(&lines, out);
    for _ in 0..copy_word(rest, out)? {
        copy_string(rest, out)?;
        for bound in [take_word(rest)?, take_word(rest)?] {
            out.extend(places.get(bound as usize)?.to_ne_bytes());
        }
    }
    (0..copy_word(rest, out)?).try_for_each(|_| copy_string(rest, out))
}

/// Returns an instruction's operation and its operands A, B and C.
fn fields(word: u32) -> [u32; 4] {
    [word & 63, (word >> 6) & 255, word >> 23, (word >> 14) & 511]
}

fn wide(word: u32) -> u32 {
    word >> 14
}

fn instruction(operation: u32, a: u32, b: u32, c: u32) -> u32 {
    wide_instruction(operation, a, (b << 9) | c)
}

fn wide_instruction(operation: u32, a: u32, wide: u32) -> u32 {
    operation | (a << 6) | (wide << 14)
}

/// Decodes the size of a new table's part: five bits of exponent, three of mantissa.
fn table_size(operand: u32) -> u32 {
    if operand < 8 { operand } else { (8 + operand % 8) << (operand / 8 - 1) }
}

/// The new instructions and constants of a function.
#[derive(Default)]
struct Code {
    words: Vec<u32>,
    /// The constants as in a dump, and the type of each.
    constants: Vec<u8>,
    types: Vec<u8>,
    /// The indexes of the constants that guards need.
    added: BTreeMap<Vec<u8>, u32>,
    /// The number of upvalues of each inner function.
    upvalues: Vec<u8>,
    /// The first register that the function does not use.
    scratch: u32,
    rules: Rules,
}

impl Code {
    fn is_metered(&self) -> bool {
        self.rules >= Rules::Tenth
    }

    fn copy_constant(&mut self, rest: &mut &[u8]) -> Option<()> {
        let [kind] = take(rest)?;
        self.types.push(kind);
        self.constants.push(kind);
        match kind {
            BOOLEAN => self.constants.extend(take::<1>(rest)?),
            NUMBER => self.constants.extend(take::<8>(rest)?),
            STRING => copy_string(rest, &mut self.constants)?,
            _ => {}
        }
        Some(())
    }

    /// Returns where the guards of each old instruction begin, and then where the code ends.
    fn rewrite(&mut self, old: &[u32]) -> Option<Vec<u32>> {
        if !self.is_metered() || self.scratch > 4 * FREE_REGISTERS {
            self.charge(self.scratch);
        }
        let (mut places, mut jumps, mut is_data) = (Vec::new(), Vec::new(), false);
        for &word in old {
            places.push(self.words.len() as u32);
            if std::mem::take(&mut is_data) {
                self.words.push(word);
                continue;
            }
            self.guard(word)?;
            self.translate(word);
            match fields(word) {
                [JMP | FORLOOP | FORPREP, ..] => jumps.push((places.len(), self.words.len())),
                [SETLIST, _, _, 0] => is_data = true,
                _ => {}
            }
        }
        places.push(self.words.len() as u32);
        for (old_next, next) in jumps {
            let jump = &mut self.words[next - 1];
            let target = (old_next as u32 + wide(*jump)).checked_sub(MAX_WIDE / 2)?;
            let distance = (places.get(target as usize)? + MAX_WIDE / 2).checked_sub(next as u32);
            let [operation, a, ..] = fields(*jump);
            *jump = wide_instruction(operation, a, distance.filter(|wide| *wide <= MAX_WIDE)?);
        }
        (self.types.len() <= MAX_WIDE as usize).then_some(places)
    }

    fn guard(&mut self, word: u32) -> Option<()> {
        let [operation, a, b, c] = fields(word);
        match operation {
            SETGLOBAL => self.call("(refuse)", &[], 0),
            NEWTABLE | CLOSURE | ADD..=UNM | CONCAT | LT | LE | FORPREP if self.is_metered() => {}
            SETTABLE if self.rules >= Rules::Fourteenth => {}
            SETTABLE if self.is_metered() && b >= CONSTANT => {}
            TFORLOOP if self.is_metered() && c <= FREE_REGISTERS => {}
            SETTABLE => self.call("(key)", &[b], 0),
            NEWTABLE => self.charge(8 + 2 * table_size(b) + 5 * table_size(c)),
            CLOSURE => self.charge(8 + 6 * u32::from(*self.upvalues.get(wide(word) as usize)?)),
            ADD..=POW => self.scan(&[b, c]),
            UNM => self.scan(&[b]),
            FORPREP => self.scan(&[a, a + 1, a + 2]),
            LT | LE if !self.is_number(c) => self.scan(&[b]),
            CONCAT => (b..=c).for_each(|part| self.call("(part)", &[part], 0)),
            TFORLOOP => self.charge(c),
            LOADNIL if b > a + FREE_REGISTERS => self.charge(b - a),
            VARARG if b > FREE_REGISTERS => self.charge(b),
            VARARG if b == 0 => {
                self.load_guard("(values)");
                self.words.push(instruction(VARARG, self.scratch + 1, 0, 0));
                self.words.push(instruction(CALL, self.scratch, 0, 1));
            }
            _ => {}
        }
        Some(())
    }

    fn translate(&mut self, word: u32) {
        match fields(word) {
            // The libraries are Lua functions here: a tail call would lose the line of an error.
            [TAILCALL, a, b, _] => self.words.push(instruction(CALL, a, b, 0)),
            // C libraries round differently.
            [POW, a, b, c] if self.rules < Rules::Fourteenth => {
                self.call("(power)", &[b, c], 1);
                self.words.push(instruction(MOVE, a, self.scratch, 0));
            }
            [CONCAT, a, ..] if !self.is_metered() => {
                self.words.push(word);
                self.call("(made)", &[a], 0);
            }
            _ => self.words.push(word),
        }
    }

    fn is_number(&self, operand: u32) -> bool {
        operand.checked_sub(CONSTANT).is_some_and(|at| self.types.get(at as usize) == Some(&NUMBER))
    }

    /// Pays for operands that are read to their end if they are strings.
    fn scan(&mut self, operands: &[u32]) {
        for &operand in operands {
            if !self.is_number(operand) {
                self.call("(scan)", &[operand], 0);
            }
        }
    }

    fn charge(&mut self, steps: u32) {
        let steps = self.constant(&[&[NUMBER], &f64::from(steps).to_ne_bytes()]);
        self.call("(charge)", &[CONSTANT + steps], 0);
    }

    fn call(&mut self, guard: &str, operands: &[u32], results: u32) {
        self.load_guard(guard);
        for (register, &operand) in (self.scratch + 1..).zip(operands) {
            self.words.push(match operand.checked_sub(CONSTANT) {
                Some(constant) => wide_instruction(LOADK, register, constant),
                None => instruction(MOVE, register, operand, 0),
            });
        }
        self.words.push(instruction(CALL, self.scratch, operands.len() as u32 + 1, results + 1));
    }

    fn load_guard(&mut self, name: &str) {
        let name =
            self.constant(&[&[STRING], &(name.len() + 1).to_ne_bytes(), name.as_bytes(), &[0]]);
        self.words.push(wide_instruction(GETGLOBAL, self.scratch, name));
    }

    fn constant(&mut self, parts: &[&[u8]]) -> u32 {
        *self.added.entry(parts.concat()).or_insert_with_key(|encoded| {
            self.constants.extend(encoded);
            self.types.push(encoded[0]);
            self.types.len() as u32 - 1
        })
    }
}
