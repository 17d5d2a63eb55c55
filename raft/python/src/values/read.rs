//! Decodes values. Any input produces either a value or an exception, never a panic.

use pyo3::IntoPyObjectExt;
use pyo3::exceptions::{PyTypeError, PyValueError};
use pyo3::prelude::*;
use pyo3::types::{IntoPyDict, PyBytes, PyDict, PyFrozenSet, PyInt, PyList, PySet, PyTuple};
use rmp::{Marker, decode};

use super::layout::{Field, Layout};
use super::registry::registry;
use super::{
    BIG_INTEGER, DATACLASS, FROZENSET, MAX_STATE_DEPTH, Pace, RECORD, REFERENCE, SET, TUPLE,
    extension, skip_header,
};

pub(super) fn value<'py>(
    py: Python<'py>,
    bytes: &[u8],
    tolerance: u8,
    first_default: Option<Bound<'py, PyAny>>,
    pace: Pace,
) -> PyResult<Bound<'py, PyAny>> {
    let mut reader = Reader {
        py,
        rest: bytes,
        containers: Vec::new(),
        tolerance,
        first_default,
        pace,
        last_layout: None,
    };
    // Allow two more levels: the map of attributes and the innermost scalar are not counted when a
    // state is written.
    let value = reader.value(MAX_STATE_DEPTH + 2)?;
    if reader.rest.is_empty() { Ok(value) } else { Err(invalid(())) }
}

struct Reader<'py, 'a> {
    py: Python<'py>,
    rest: &'a [u8],
    /// The lists, dicts and records so far, for references. `None` stands for one that does not
    /// exist yet, or that was skipped.
    containers: Vec<Bound<'py, PyAny>>,
    tolerance: u8,
    first_default: Option<Bound<'py, PyAny>>,
    pace: Pace,
    /// The layout of the last record, which the next one probably has too.
    last_layout: Option<Bound<'py, Layout>>,
}

impl<'py, 'a> Reader<'py, 'a> {
    fn value(&mut self, depth: usize) -> PyResult<Bound<'py, PyAny>> {
        use Marker::*;
        self.pace.step(self.py);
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
            FixStr(_) | Str8 | Str16 | Str32 => self.text()?.into_bound_py_any(py),
            Bin8 | Bin16 | Bin32 => {
                let length = decode::read_bin_len(rest).map_err(invalid)?;
                Ok(PyBytes::new(py, self.take(length)?).into_any())
            }
            FixArray(_) | Array16 | Array32 => self.array(depth),
            FixMap(_) | Map16 | Map32 => {
                let dict = PyDict::new(py);
                self.containers.push(dict.clone().into_any());
                for _ in 0..decode::read_map_len(&mut self.rest).map_err(invalid)? {
                    dict.set_item(self.value(depth)?, self.value(depth)?)?;
                }
                Ok(dict.into_any())
            }
            _ => match extension(&mut self.rest) {
                Some((BIG_INTEGER, digits)) => py.get_type::<PyInt>().call1((text(digits)?, 16)),
                Some((REFERENCE, number)) => {
                    let number = u32::from_be_bytes(number.try_into().map_err(invalid)?);
                    let target = self.containers.get(number as usize).ok_or(()).map_err(invalid)?;
                    let why = "it refers to an object that is dropped, or that is now immutable \
                               and contains itself";
                    (!target.is_none())
                        .then(|| target.clone())
                        .ok_or_else(|| PyTypeError::new_err(why))
                }
                Some((kind, data))
                    if let Some(parse) = registry(py)?.parsers.bind(py).get_item(kind)? =>
                {
                    parse.call1((text(data)?,))
                }
                _ => Err(invalid(())),
            },
        }
    }

    fn array(&mut self, depth: usize) -> PyResult<Bound<'py, PyAny>> {
        let length = decode::read_array_len(&mut self.rest).map_err(invalid)?;
        let items = self.rest;
        match extension(&mut self.rest) {
            Some((kind @ (TUPLE | SET | FROZENSET), _)) if length > 0 => {
                let items = (1..length).map(|_| self.value(depth)).collect::<PyResult<Vec<_>>>()?;
                match kind {
                    TUPLE => PyTuple::new(self.py, items).map(Bound::into_any),
                    SET => PySet::new(self.py, items).map(Bound::into_any),
                    _ => PyFrozenSet::new(self.py, items).map(Bound::into_any),
                }
            }
            Some((DATACLASS | RECORD, name)) if matches!(length, 2 | 3) => {
                self.record(text(name)?, length == 3, depth)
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

    fn record(&mut self, name: &str, has_marks: bool, depth: usize) -> PyResult<Bound<'py, PyAny>> {
        let (py, registry, layout) = (self.py, registry(self.py)?, self.layout(name)?);
        let Layout { cls, fields, is_dataclass, has_identity, .. } = layout.get();
        // Create an instance with an identity first, since its fields can refer back to it.
        let blank = match *is_dataclass || *has_identity {
            true => registry.new.bind(py).call1((cls,))?,
            false => py.None().into_bound(py),
        };
        let number = self.containers.len();
        self.containers.push(blank.clone());
        let marks = if has_marks { decode::read_array_len(&mut self.rest) } else { Ok(0) };
        let marks =
            (0..marks.map_err(invalid)?).map(|_| self.text()).collect::<PyResult<Vec<_>>>()?;
        let stored = (0..decode::read_map_len(&mut self.rest).map_err(invalid)?)
            .map(|_| self.field(fields, depth))
            .collect::<PyResult<Vec<_>>>()?;
        if *is_dataclass
            && stored.iter().map(|(name, _)| *name).eq(fields.iter().map(|it| &it.name))
        {
            for (field, (_, value)) in fields.iter().zip(stored) {
                registry.set_attribute.call1(py, (&blank, &field.attribute, value))?;
            }
            return Ok(blank);
        }
        let arguments =
            (cls, blank, stored.into_py_dict(py)?, marks, self.tolerance, &self.first_default);
        self.containers[number] = registry.module.bind(py).call_method1("fill", arguments)?;
        Ok(self.containers[number].clone())
    }

    /// Reads the name and the value of a field. If the class lacks the field, the program may lack the
    /// type of its value too, so that is returned as `Undecoded` if it cannot be read.
    fn field(&mut self, known: &[Field], depth: usize) -> PyResult<(&'a str, Bound<'py, PyAny>)> {
        let name = self.text()?;
        let (start, containers) = (self.rest, self.containers.len());
        let is_unknown = || !name.starts_with("__") && known.iter().all(|it| it.name != name);
        let value = match self.value(depth) {
            Err(error) if error.is_instance_of::<PyTypeError>(self.py) && is_unknown() => {
                self.rest = start;
                let skipped = skip_value(&mut self.rest).ok_or(()).map_err(invalid)?;
                self.containers.truncate(containers);
                self.containers.resize(containers + skipped, self.py.None().into_bound(self.py));
                let bytes = &start[..start.len() - self.rest.len()];
                self.py.import("raft_library._records")?.call_method1("Undecoded", (bytes,))?
            }
            value => value?,
        };
        Ok((name, value))
    }

    fn layout(&mut self, name: &str) -> PyResult<Bound<'py, Layout>> {
        if let Some(last) = self.last_layout.as_ref().filter(|last| last.get().name == name) {
            return Ok(last.clone());
        }
        let unknown =
            || PyTypeError::new_err(format!("this program has not registered the class {name}"));
        let layout =
            registry(self.py)?.layouts.bind(self.py).get_item(name)?.ok_or_else(unknown)?;
        Ok(self.last_layout.insert(layout.cast_into()?).clone())
    }

    fn text(&mut self) -> PyResult<&'a str> {
        let length = decode::read_str_len(&mut self.rest).map_err(invalid)?;
        text(self.take(length)?)
    }

    fn take(&mut self, length: u32) -> PyResult<&'a [u8]> {
        self.rest.split_off(..length as usize).ok_or(()).map_err(invalid)
    }
}

/// Skips a value, and returns the number of its lists, dicts and records.
fn skip_value(rest: &mut &[u8]) -> Option<usize> {
    let (mut values, mut containers, mut marks) = (1_u64, 0_usize, 0);
    while values > 0 {
        let mut items = *rest;
        if let Ok(length) = decode::read_array_len(&mut items) {
            values += u64::from(length);
            // A record is counted by the map of its fields.
            match extension(&mut items).filter(|_| length > 0) {
                Some((TUPLE | SET | FROZENSET, _)) => {}
                Some((DATACLASS | RECORD, _)) => marks += usize::from(length == 3),
                _ => containers += 1,
            }
        } else if let Ok(length) = decode::read_map_len(&mut { *rest }) {
            (values, containers) = (values + 2 * u64::from(length), containers + 1);
        }
        skip_header(rest)?;
        values -= 1;
    }
    containers.checked_sub(marks)
}

fn text(bytes: &[u8]) -> PyResult<&str> {
    str::from_utf8(bytes).map_err(invalid)
}

fn invalid<E>(_: E) -> PyErr {
    PyValueError::new_err("the bytes are not an encoded value")
}
