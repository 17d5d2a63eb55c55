//! The bytecode of Lua 5.1, as `lopcodes.h` and `ldump.c` define it.

pub const MOVE: u32 = 0;
pub const LOADK: u32 = 1;
pub const LOADBOOL: u32 = 2;
pub const LOADNIL: u32 = 3;
pub const GETGLOBAL: u32 = 5;
pub const GETTABLE: u32 = 6;
pub const SETGLOBAL: u32 = 7;
pub const SETTABLE: u32 = 9;
pub const NEWTABLE: u32 = 10;
pub const ADD: u32 = 12;
pub const SUB: u32 = 13;
pub const MUL: u32 = 14;
pub const DIV: u32 = 15;
pub const POW: u32 = 17;
pub const UNM: u32 = 18;
pub const NOT: u32 = 19;
pub const LEN: u32 = 20;
pub const CONCAT: u32 = 21;
pub const JMP: u32 = 22;
pub const EQ: u32 = 23;
pub const LT: u32 = 24;
pub const LE: u32 = 25;
pub const TEST: u32 = 26;
pub const TESTSET: u32 = 27;
pub const CALL: u32 = 28;
pub const TAILCALL: u32 = 29;
pub const RETURN: u32 = 30;
pub const FORLOOP: u32 = 31;
pub const FORPREP: u32 = 32;
pub const TFORLOOP: u32 = 33;
pub const SETLIST: u32 = 34;
pub const CLOSURE: u32 = 36;
pub const VARARG: u32 = 37;

// The types of constants.
pub const BOOLEAN: u8 = 1;
pub const NUMBER: u8 = 3;
pub const STRING: u8 = 4;

/// Size of a dump's header, in bytes.
pub const HEADER: usize = 12;
/// An operand below this is a register; the others are constants, counted from here.
pub const CONSTANT: u32 = 256;
/// Maximum of the wide operand. That of a jump is its distance plus half of this.
pub const MAX_WIDE: u32 = (1 << 18) - 1;

#[derive(Debug)]
pub enum Constant {
    Nil,
    Boolean(bool),
    Number(f64),
    String(Box<[u8]>),
}

impl Constant {
    pub fn take(rest: &mut &[u8]) -> Option<Constant> {
        Some(match take(rest)? {
            [BOOLEAN] => Constant::Boolean(take(rest)? != [0]),
            [NUMBER] => Constant::Number(f64::from_ne_bytes(take(rest)?)),
            [STRING] => Constant::String(take_string(rest)?.strip_suffix(&[0])?.into()),
            _ => Constant::Nil,
        })
    }
}

pub fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    rest.split_off(..N)?.try_into().ok()
}

pub fn take_word(rest: &mut &[u8]) -> Option<u32> {
    take(rest).map(u32::from_ne_bytes)
}

pub fn take_words(rest: &mut &[u8]) -> Option<Vec<u32>> {
    (0..take_word(rest)?).map(|_| take_word(rest)).collect()
}

/// Returns a string with its final zero, or nothing if there is no string.
pub fn take_string<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = take(rest).map(usize::from_ne_bytes)?;
    rest.split_off(..length)
}

/// Returns an instruction's operation and its operands A, B and C.
pub fn fields(word: u32) -> [u32; 4] {
    [word & 63, (word >> 6) & 255, word >> 23, (word >> 14) & 511]
}

pub fn wide(word: u32) -> u32 {
    word >> 14
}
