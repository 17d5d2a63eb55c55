//! Inserts guard calls into compiled Lua 5.1 bytecode. An instruction whose time or memory depends
//! on its operands, or whose effect could differ between nodes, first calls a guard function from
//! `sandbox/guards.lua`. Guards are globals whose names are not valid identifiers, so source code
//! cannot refer to them.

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
const HEADER_BYTES: usize = 12;
/// Operands below this value are registers. The others are constant indexes, offset by this value.
const FIRST_CONSTANT_OPERAND: u32 = 256;
/// The maximum value of the 18-bit operand. A jump stores its distance plus half of this value.
const MAX_WIDE_OPERAND: u32 = (1 << 18) - 1;
/// Number of registers for a guard and its arguments. They lie above those of the function.
const SCRATCH_REGISTERS: u8 = 3;
/// The number of registers that an instruction may fill without an extra charge.
const UNCHARGED_REGISTERS: u32 = 8;

/// Returns the bytecode `dump` with guards inserted, or `None` if the result would exceed the
/// limits of the bytecode format. Higher levels need fewer guards: from level 10 on Lua itself
/// counts most work and all memory, and from level 14 on it calls the guards for table keys and
/// powers when necessary.
pub fn insert(mut dump: &[u8], rules: Rules) -> Option<Vec<u8>> {
    let mut out = dump.split_off(..HEADER_BYTES)?.to_vec();
    rewrite_function(&mut dump, rules, &mut out)?;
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

/// Rewrites a function and its nested functions, and returns its number of upvalues.
fn rewrite_function(rest: &mut &[u8], rules: Rules, out: &mut Vec<u8>) -> Option<u8> {
    copy_string(rest, out)?;
    let first_and_last_line: [u8; 8] = take(rest)?;
    let [upvalues, parameters, variadic, registers] = take(rest)?;
    out.extend(first_and_last_line);
    out.extend([upvalues, parameters, variadic]);

    let old = take_words(rest)?;
    let mut code =
        FunctionRewriter { scratch: registers.into(), rules, ..FunctionRewriter::default() };
    for _ in 0..take_word(rest)? {
        code.copy_constant(rest)?;
    }
    let mut inner = Vec::new();
    for _ in 0..copy_word(rest, &mut inner)? {
        code.upvalues.push(rewrite_function(rest, rules, &mut inner)?);
    }
    let offsets = code.rewrite(&old)?;
    let needs_scratch = rules < Rules::Level14 || code.words.len() > old.len();
    out.push(registers.checked_add(if needs_scratch { SCRATCH_REGISTERS } else { 0 })?);
    put_words(&code.words, out);
    out.extend((code.types.len() as u32).to_ne_bytes());
    out.extend(code.constants);
    out.extend(inner);
    copy_debug_information(rest, &offsets, out).map(|()| upvalues)
}

/// Copies the lines of instructions, and the names of locals and upvalues, for error messages.
fn copy_debug_information(rest: &mut &[u8], offsets: &[u32], out: &mut Vec<u8>) -> Option<()> {
    let mut lines = Vec::new();
    for (line, end) in take_words(rest)?.into_iter().zip(&offsets[1..]) {
        lines.resize(*end as usize, line);
    }
    put_words(&lines, out);
    for _ in 0..copy_word(rest, out)? {
        copy_string(rest, out)?;
        for bound in [take_word(rest)?, take_word(rest)?] {
            out.extend(offsets.get(bound as usize)?.to_ne_bytes());
        }
    }
    (0..copy_word(rest, out)?).try_for_each(|_| copy_string(rest, out))
}

/// Returns an instruction's operation and its operands A, B and C.
fn decode_instruction(word: u32) -> [u32; 4] {
    [word & 63, (word >> 6) & 255, word >> 23, (word >> 14) & 511]
}

fn wide_operand(word: u32) -> u32 {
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
struct FunctionRewriter {
    words: Vec<u32>,
    /// The encoded constants, and the type of each.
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

impl FunctionRewriter {
    fn is_metered(&self) -> bool {
        self.rules >= Rules::Level10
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

    /// Emits the new code. Returns the new offset of each old instruction (including its guards),
    /// followed by the total length.
    fn rewrite(&mut self, old: &[u32]) -> Option<Vec<u32>> {
        if !self.is_metered() || self.scratch > 4 * UNCHARGED_REGISTERS {
            self.emit_charge(self.scratch);
        }
        let (mut offsets, mut jumps, mut is_data) = (Vec::new(), Vec::new(), false);
        for &word in old {
            offsets.push(self.words.len() as u32);
            if std::mem::take(&mut is_data) {
                self.words.push(word);
                continue;
            }
            self.emit_guard(word)?;
            self.emit_translated(word);
            match decode_instruction(word) {
                [JMP | FORLOOP | FORPREP, ..] => jumps.push((offsets.len(), self.words.len())),
                [SETLIST, _, _, 0] => is_data = true,
                _ => {}
            }
        }
        offsets.push(self.words.len() as u32);
        for (old_next, next) in jumps {
            let jump = &mut self.words[next - 1];
            let target =
                (old_next as u32 + wide_operand(*jump)).checked_sub(MAX_WIDE_OPERAND / 2)?;
            let distance =
                (offsets.get(target as usize)? + MAX_WIDE_OPERAND / 2).checked_sub(next as u32);
            let [operation, a, ..] = decode_instruction(*jump);
            *jump =
                wide_instruction(operation, a, distance.filter(|wide| *wide <= MAX_WIDE_OPERAND)?);
        }
        (self.types.len() <= MAX_WIDE_OPERAND as usize).then_some(offsets)
    }

    fn emit_guard(&mut self, word: u32) -> Option<()> {
        let [operation, a, b, c] = decode_instruction(word);
        match operation {
            SETGLOBAL => self.emit_guard_call("(refuse)", &[], 0),
            NEWTABLE | CLOSURE | ADD..=UNM | CONCAT | LT | LE | FORPREP if self.is_metered() => {}
            SETTABLE if self.rules >= Rules::Level14 => {}
            SETTABLE if self.is_metered() && b >= FIRST_CONSTANT_OPERAND => {}
            TFORLOOP if self.is_metered() && c <= UNCHARGED_REGISTERS => {}
            SETTABLE => self.emit_guard_call("(key)", &[b], 0),
            NEWTABLE => self.emit_charge(8 + 2 * table_size(b) + 5 * table_size(c)),
            CLOSURE => self
                .emit_charge(8 + 6 * u32::from(*self.upvalues.get(wide_operand(word) as usize)?)),
            ADD..=POW => self.emit_scan(&[b, c]),
            UNM => self.emit_scan(&[b]),
            FORPREP => self.emit_scan(&[a, a + 1, a + 2]),
            LT | LE if !self.is_number(c) => self.emit_scan(&[b]),
            CONCAT => (b..=c).for_each(|part| self.emit_guard_call("(part)", &[part], 0)),
            TFORLOOP => self.emit_charge(c),
            LOADNIL if b > a + UNCHARGED_REGISTERS => self.emit_charge(b - a),
            VARARG if b > UNCHARGED_REGISTERS => self.emit_charge(b),
            VARARG if b == 0 => {
                self.load_guard("(values)");
                self.words.push(instruction(VARARG, self.scratch + 1, 0, 0));
                self.words.push(instruction(CALL, self.scratch, 0, 1));
            }
            _ => {}
        }
        Some(())
    }

    fn emit_translated(&mut self, word: u32) {
        match decode_instruction(word) {
            // Library functions are wrapped in Lua, so a tail call to one would lose the line
            // number of its errors.
            [TAILCALL, a, b, _] => self.words.push(instruction(CALL, a, b, 0)),
            // C libraries round `pow` differently, so call a deterministic implementation.
            [POW, a, b, c] if self.rules < Rules::Level14 => {
                self.emit_guard_call("(power)", &[b, c], 1);
                self.words.push(instruction(MOVE, a, self.scratch, 0));
            }
            [CONCAT, a, ..] if !self.is_metered() => {
                self.words.push(word);
                self.emit_guard_call("(made)", &[a], 0);
            }
            _ => self.words.push(word),
        }
    }

    fn is_number(&self, operand: u32) -> bool {
        operand
            .checked_sub(FIRST_CONSTANT_OPERAND)
            .is_some_and(|at| self.types.get(at as usize) == Some(&NUMBER))
    }

    /// Emits guards that charge for operands which, if they are strings, are read in full.
    fn emit_scan(&mut self, operands: &[u32]) {
        for &operand in operands {
            if !self.is_number(operand) {
                self.emit_guard_call("(scan)", &[operand], 0);
            }
        }
    }

    fn emit_charge(&mut self, steps: u32) {
        let steps = self.add_constant(&[&[NUMBER], &f64::from(steps).to_ne_bytes()]);
        self.emit_guard_call("(charge)", &[FIRST_CONSTANT_OPERAND + steps], 0);
    }

    fn emit_guard_call(&mut self, guard: &str, operands: &[u32], results: u32) {
        self.load_guard(guard);
        for (register, &operand) in (self.scratch + 1..).zip(operands) {
            self.words.push(match operand.checked_sub(FIRST_CONSTANT_OPERAND) {
                Some(constant) => wide_instruction(LOADK, register, constant),
                None => instruction(MOVE, register, operand, 0),
            });
        }
        self.words.push(instruction(CALL, self.scratch, operands.len() as u32 + 1, results + 1));
    }

    fn load_guard(&mut self, name: &str) {
        let name =
            self.add_constant(&[&[STRING], &(name.len() + 1).to_ne_bytes(), name.as_bytes(), &[0]]);
        self.words.push(wide_instruction(GETGLOBAL, self.scratch, name));
    }

    fn add_constant(&mut self, parts: &[&[u8]]) -> u32 {
        *self.added.entry(parts.concat()).or_insert_with_key(|encoded| {
            self.constants.extend(encoded);
            self.types.push(encoded[0]);
            self.types.len() as u32 - 1
        })
    }
}
