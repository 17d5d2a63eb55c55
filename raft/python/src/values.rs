//! Python values as MessagePack. Logs and snapshots store this format, so it must stay readable.
//!
//! Only exact built-in types and registered dataclasses are accepted, because a subclass would come
//! back as its base class. Decoding never imports anything.

pub mod hashes;
mod read;
mod write;

use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyBytes, PyDict};

/// Extension type that is the first element of a tuple's array. It has no data.
const TUPLE: i8 = 1;
/// Extension type with the name of a dataclass. It is the first element of an array, and the last
/// is the map of fields. From level 14 on, an array of names may come between them: the fields that
/// hold a default which is not empty, so that a program without them loses nothing.
const DATACLASS: i8 = 2;
/// Extension type with the number of an earlier list, dict or dataclass, in four bytes.
const REFERENCE: i8 = 3;
/// Extension type with an integer beyond 64 bits, in hexadecimal digits.
const BIG_INTEGER: i8 = 4;

/// Maximum nesting of an argument or a result.
const MAX_DEPTH: usize = 100;
/// Maximum nesting of the state, which stores arguments inside its own containers.
const MAX_STATE_DEPTH: usize = 500;

/// Encodes an argument or a result. An error calls it `name`.
#[pyfunction]
#[pyo3(signature = (value, name, marks_defaults = false))]
pub fn encode<'py>(
    value: &Bound<'py, PyAny>,
    name: &str,
    marks_defaults: bool,
) -> PyResult<Bound<'py, PyBytes>> {
    Ok(PyBytes::new(value.py(), &write::value(value, name, marks_defaults)?))
}

/// Encodes the attributes of a replica. An object that they reference twice is decoded as one.
#[pyfunction]
#[pyo3(signature = (attributes, marks_defaults = false))]
pub fn encode_state<'py>(
    attributes: &Bound<'py, PyDict>,
    marks_defaults: bool,
) -> PyResult<Bound<'py, PyBytes>> {
    Ok(PyBytes::new(attributes.py(), &write::state(attributes, marks_defaults)?))
}

/// Decodes a value or a state. With `is_lenient`, a dataclass may lose fields, or get invented ones.
#[pyfunction]
#[pyo3(signature = (bytes, is_lenient = false))]
pub fn decode<'py>(py: Python<'py>, bytes: &[u8], is_lenient: bool) -> PyResult<Bound<'py, PyAny>> {
    read::value(py, bytes, is_lenient)
}

/// Reads the type and the data of an extension.
fn extension<'a>(rest: &mut &'a [u8]) -> Option<(i8, &'a [u8])> {
    let header = rmp::decode::read_ext_meta(rest).ok()?;
    Some((header.typeid, rest.split_off(..header.size as usize)?))
}

/// Returns the module that knows the registered dataclasses.
fn registry(py: Python<'_>) -> PyResult<&Bound<'_, PyModule>> {
    static MODULE: PyOnceLock<Py<PyModule>> = PyOnceLock::new();
    let import = || py.import("raft_library._values").map(Bound::unbind);
    Ok(MODULE.get_or_try_init(py, import)?.bind(py))
}
