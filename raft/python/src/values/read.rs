//! Decodes values. Any bytes give a value or an exception.

use pyo3::IntoPyObjectExt;
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyInt, PyList, PyTuple};
use rmp::{Marker, decode};

use super::{BIG_INTEGER, DATACLASS, MAX_STATE_DEPTH, REFERENCE, TUPLE, extension, registry};

pub fn value<'py>(py: Python<'py>, bytes: &[u8], is_lenient: bool) -> PyResult<Bound<'py, PyAny>> {
    let mut reader = Reader { py, rest: bytes, containers: Vec::new(), is_lenient };
    // The map of attributes and the innermost scalar are not counted when a state is written.
    let value = reader.value(MAX_STATE_DEPTH + 2)?;
    if reader.rest.is_empty() { Ok(value) } else { Err(invalid(())) }
}

struct Reader<'py, 'a> {
    py: Python<'py>,
    rest: &'a [u8],
    /// The lists, dicts and dataclasses so far, for references.
    containers: Vec<Bound<'py, PyAny>>,
    is_lenient: bool,
}

impl<'py, 'a> Reader<'py, 'a> {
    fn value(&mut self, depth: usize) -> PyResult<Bound<'py, PyAny>> {
        use Marker::*;
        let (py, rest) = (self.py, &mut self.rest);
        let depth = depth.checked_sub(1).ok_or(()).map_err(invalid)?;
        match Marker::from_u8(*rest.first().ok_or(()).map_err(invalid)?) {
            Null => decode::read_nil(rest).map(|()| py.None().into_bound(py)).map_err(invalid),
            True | False => decode::read_bool(rest).map_err(invalid)?.into_bound_py_any(py),
            U64 => decode::read_u64(rest).map_err(invalid)?.into_bound_py_any(py),
            FixPos(_) | FixNeg(_) | U8 | U16 | U32 | I8 | I16 | I32 | I64 => {
                decode::read_int::<i64, _>(rest).map_err(invalid)?.into_bound_py_any(py)
            }
            F64 => decode::read_f64(rest).map_err(invalid)?.into_bound_py_any(py),
            FixStr(_) | Str8 | Str16 | Str32 => {
                let length = decode::read_str_len(rest).map_err(invalid)?;
                text(self.take(length)?)?.into_bound_py_any(py)
            }
            Bin8 | Bin16 | Bin32 => {
                let length = decode::read_bin_len(rest).map_err(invalid)?;
                Ok(PyBytes::new(py, self.take(length)?).into_any())
            }
            FixArray(_) | Array16 | Array32 => self.array(depth),
            FixMap(_) | Map16 | Map32 => {
                let dict = PyDict::new(py);
                self.containers.push(dict.clone().into_any());
                self.fill(&dict, depth).map(|()| dict.into_any())
            }
            _ => match extension(&mut self.rest) {
                Some((BIG_INTEGER, digits)) => py.get_type::<PyInt>().call1((text(digits)?, 16)),
                Some((REFERENCE, number)) => {
                    let number = u32::from_be_bytes(number.try_into().map_err(invalid)?);
                    self.containers.get(number as usize).cloned().ok_or(()).map_err(invalid)
                }
                _ => Err(invalid(())),
            },
        }
    }

    fn array(&mut self, depth: usize) -> PyResult<Bound<'py, PyAny>> {
        let length = decode::read_array_len(&mut self.rest).map_err(invalid)?;
        let items = self.rest;
        match extension(&mut self.rest) {
            Some((TUPLE, _)) if length > 0 => {
                let items = (1..length).map(|_| self.value(depth)).collect::<PyResult<Vec<_>>>()?;
                Ok(PyTuple::new(self.py, items)?.into_any())
            }
            Some((DATACLASS, name)) if matches!(length, 2 | 3) => {
                let (registry, fields) = (registry(self.py)?, PyDict::new(self.py));
                let instance = registry.call_method1("blank", (text(name)?,))?;
                self.containers.push(instance.clone());
                let marks =
                    if length == 3 { decode::read_array_len(&mut self.rest) } else { Ok(0) };
                let defaults = (0..marks.map_err(invalid)?).map(|_| self.value(1));
                let defaults = defaults.collect::<PyResult<Vec<_>>>()?;
                self.fill(&fields, depth)?;
                let arguments = (&instance, fields, defaults, self.is_lenient);
                registry.call_method1("fill", arguments).map(|_| instance)
            }
            _ => {
                self.rest = items;
                let list = PyList::empty(self.py);
                self.containers.push(list.clone().into_any());
                (0..length).try_for_each(|_| list.append(self.value(depth)?))?;
                Ok(list.into_any())
            }
        }
    }

    fn fill(&mut self, dict: &Bound<'py, PyDict>, depth: usize) -> PyResult<()> {
        let length = decode::read_map_len(&mut self.rest).map_err(invalid)?;
        (0..length).try_for_each(|_| dict.set_item(self.value(depth)?, self.value(depth)?))
    }

    fn take(&mut self, length: u32) -> PyResult<&'a [u8]> {
        self.rest.split_off(..length as usize).ok_or(()).map_err(invalid)
    }
}

fn text(bytes: &[u8]) -> PyResult<&str> {
    str::from_utf8(bytes).map_err(invalid)
}

fn invalid<E>(_: E) -> PyErr {
    PyValueError::new_err("the bytes are not an encoded value")
}
