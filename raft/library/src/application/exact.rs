//! The encoding of values that MessagePack would change, such as `Some(None)`. It describes itself,
//! since serde's tagged, untagged and flattened forms need that.
//!
//! A value is a tag and its content. Integers and lengths are LEB128, and a negative integer is
//! stored as its complement. Floats are little-endian. Sequences and maps last until [`END`]. Structs
//! are maps by name. A unit variant is its name, and any other a map of one entry.
//!
//! It is human-readable to serde, because serde's buffers for those forms always claim to be. Types
//! such as `IpAddr` could not be read inside them otherwise.

mod read;
mod write;

pub use self::read::read;
pub use self::write::write;

const UNIT: u8 = 0;
const NONE: u8 = 1;
const SOME: u8 = 2;
const FALSE: u8 = 3;
const TRUE: u8 = 4;
const NATURAL: u8 = 5;
const NEGATIVE: u8 = 6;
const F32: u8 = 7;
const F64: u8 = 8;
const STRING: u8 = 9;
const BYTES: u8 = 10;
const SEQUENCE: u8 = 11;
const MAP: u8 = 12;
const END: u8 = 13;
