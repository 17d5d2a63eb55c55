//! Python values as MessagePack. Logs and snapshots store this format, so it must stay readable.
//!
//! Only exact built-in types and registered classes are accepted, because a subclass would come
//! back as its base class. Decoding never imports anything.

pub mod digest;
pub mod layout;
mod read;
mod registry;
mod write;

use std::time::Duration;

use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict};
use rmp::Marker;
use rmp::decode::{read_bin_len, read_ext_meta, read_str_len};

use self::write::Options;

/// Extension type that is the first element of a tuple's array. It has no data.
const TUPLE: i8 = 1;
/// Extension type with the name of a dataclass. It is the first element of an array, and the last
/// is the map of fields. From level 14 on, an array of names may come between them: the fields that
/// hold their defaults, so that a program without them loses nothing. A state leaves out the names
/// of empty ones.
const DATACLASS: i8 = 2;
/// Extension type with the number of an earlier list, dict or dataclass, in four bytes.
const REFERENCE: i8 = 3;
/// Extension type with an integer beyond 64 bits, in hexadecimal digits.
const BIG_INTEGER: i8 = 4;
/// Extension type like [`DATACLASS`], for a named tuple or a pydantic model. It and all higher types
/// are used from level 14 on.
const RECORD: i8 = 5;
/// Extension type for sets, used like [`TUPLE`], as is `FROZENSET`. The elements are ordered by
/// their encoded bytes.
const SET: i8 = 6;
const FROZENSET: i8 = 7;
/// The first of the extension types that hold text, which `_scalars.py` writes and reads.
const FIRST_TEXT: i8 = 8;

/// Maximum nesting of an argument or a result.
const MAX_DEPTH: usize = 100;
/// Maximum nesting of the state, which stores arguments inside its own containers.
const MAX_STATE_DEPTH: usize = 500;

/// Encodes an argument or a result. An error calls it `name`.
#[pyfunction]
#[pyo3(signature = (value, name, marks_defaults = false, refuses_sets = false, keeps_shared = false))]
pub fn encode<'py>(
    value: &Bound<'py, PyAny>,
    name: &str,
    marks_defaults: bool,
    refuses_sets: bool,
    keeps_shared: bool,
) -> PyResult<Bound<'py, PyBytes>> {
    let options = Options { marks_defaults, refuses_sets, keeps_shared, ..Options::default() };
    Ok(PyBytes::new(value.py(), &write::value(value, name, options)?))
}

/// Encodes the attributes of a replica. An object that they reference twice is decoded as one.
/// With `approximates`, unsupported types are accepted, and the bytes serve only for digests.
#[pyfunction]
#[pyo3(signature = (attributes, marks_defaults = false, approximates = false))]
pub fn encode_state<'py>(
    attributes: &Bound<'py, PyDict>,
    marks_defaults: bool,
    approximates: bool,
) -> PyResult<Bound<'py, PyBytes>> {
    let options = Options { marks_defaults, approximates, ..Options::default() };
    Ok(PyBytes::new(attributes.py(), &write::state(attributes, options)?))
}

/// Fails unless an encoded state is decoded to one with the same bytes. Other threads run meanwhile.
#[pyfunction]
pub fn verify_state(py: Python<'_>, bytes: &[u8], marks_defaults: bool) -> PyResult<()> {
    let copy = read::value(py, bytes, 0, None, Pace::SHARED)?;
    let options = Options { marks_defaults, pace: Pace::SHARED, ..Options::default() };
    if write::state(copy.cast()?, options)? != bytes {
        let why = "cannot replicate the state: it changes when it is read back";
        return Err(PyTypeError::new_err(why));
    }
    Ok(())
}

/// Decodes a value or a state with a `Tolerance` of `_records.py`, of which zero is the strictest.
/// `first_default` is a `FirstDefault` of that module.
#[pyfunction]
#[pyo3(signature = (bytes, tolerance = 0, first_default = None))]
pub fn decode<'py>(
    py: Python<'py>,
    bytes: &[u8],
    tolerance: u8,
    first_default: Option<Bound<'py, PyAny>>,
) -> PyResult<Bound<'py, PyAny>> {
    read::value(py, bytes, tolerance, first_default, Pace::default())
}

/// Returns a result that another program has encoded, with the fields that this one has.
pub fn adapt_result(bytes: &[u8]) -> Option<Vec<u8>> {
    const ANY_FIELDS: u8 = 2;
    let adapt = |py: Python<'_>| {
        write::value(&decode(py, bytes, ANY_FIELDS, None)?, "", Options::default())
    };
    Python::attach(adapt).ok()
}

/// Returns whether an encoded value has a type that no result may have below level 14.
#[pyfunction]
pub fn has_new_types(bytes: &[u8]) -> bool {
    let mut rest = bytes;
    std::iter::from_fn(|| skip_header(&mut rest)).any(|kind| kind >= RECORD)
}

/// Skips a scalar, or the header of a collection. Returns its extension type, or else zero.
fn skip_header(rest: &mut &[u8]) -> Option<i8> {
    use Marker::*;
    let size = match Marker::from_u8(*rest.first()?) {
        FixStr(_) | Str8 | Str16 | Str32 => read_str_len(rest).ok()?,
        Bin8 | Bin16 | Bin32 => read_bin_len(rest).ok()?,
        FixExt1 | FixExt2 | FixExt4 | FixExt8 | FixExt16 | Ext8 | Ext16 | Ext32 => {
            return extension(rest).map(|(kind, _)| kind);
        }
        U8 | I8 => 2,
        U16 | I16 | Array16 | Map16 => 3,
        U32 | I32 | F32 | Array32 | Map32 => 5,
        U64 | I64 | F64 => 9,
        _ => 1,
    };
    rest.split_off(..size as usize).map(|_| 0)
}

/// Periodically releases the GIL during long work, if no other thread can reach the objects
/// involved.
#[derive(Default)]
struct Pace {
    is_shared: bool,
    values: u32,
}

impl Pace {
    const SHARED: Pace = Pace { is_shared: true, values: 0 };
    /// Number of values to process between releases of the GIL, which is about a millisecond of
    /// work.
    const VALUES_AT_ONCE: u32 = 8192;

    /// Counts one processed value, and releases the GIL if that is due.
    fn step(&mut self, py: Python<'_>) {
        self.values = (self.values + 1) % Pace::VALUES_AT_ONCE;
        if self.values == 0 && self.is_shared {
            // Sleep briefly, or this thread would reacquire the GIL before a waiting thread has
            // woken up.
            py.detach(|| std::thread::sleep(Duration::from_micros(50)));
        }
    }
}

/// Reads the type and the data of an extension.
fn extension<'a>(rest: &mut &'a [u8]) -> Option<(i8, &'a [u8])> {
    let header = read_ext_meta(rest).ok()?;
    Some((header.typeid, rest.split_off(..header.size as usize)?))
}
