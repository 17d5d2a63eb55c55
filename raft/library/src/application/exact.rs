//! The "exact" encoding: a lossless format for values that do not survive a MessagePack round trip,
//! such as `Some(None)`. It is self-describing, as serde's tagged, untagged and flattened
//! representations require.
//!
//! A value is a tag followed by its content. Integers and lengths are LEB128, and a negative
//! integer is stored as its complement. Floats are little-endian. Sequences and maps are terminated
//! by [`END`]. Structs are maps keyed by field name. A unit variant is encoded as its name, and any
//! other variant as a map with one entry.
//!
//! The format reports itself to serde as human-readable, because serde's internal buffers for
//! tagged, untagged and flattened representations always do. Otherwise, types such as `IpAddr`
//! could not be deserialized inside those representations.

mod read;
mod write;

pub use self::read::read;
pub use self::write::write;

const UNIT: u8 = 0;
const NONE: u8 = 1;
const SOME: u8 = 2;
const FALSE: u8 = 3;
const TRUE: u8 = 4;
const NON_NEGATIVE: u8 = 5;
const NEGATIVE: u8 = 6;
const F32: u8 = 7;
const F64: u8 = 8;
const STRING: u8 = 9;
const BYTES: u8 = 10;
const SEQUENCE: u8 = 11;
const MAP: u8 = 12;
const END: u8 = 13;
