//! Encodes values, and says where in a value an unsupported part is.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet};
use std::mem;

use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::types::{PyBool, PyBytes, PyDict, PyFloat, PyInt, PyList, PyString, PyTuple};
use rmp::encode::{self, ByteBuf};

use super::{BIG_INTEGER, DATACLASS, MAX_DEPTH, MAX_STATE_DEPTH, REFERENCE, TUPLE, registry};

/// Number of steps that an error shows of the path to a value.
const SHOWN_STEPS: usize = 8;
/// Number of containers that are written before shared ones are looked for, which costs time.
const UNWATCHED_CONTAINERS: usize = 1_000;
/// Number of times that shared containers may be written again, plus [`COPIES_PER_VALUE`] for each
/// other value. Without a limit, a few dozen tuples that contain each other would take hours.
const FREE_COPIES: usize = 100_000;
const COPIES_PER_VALUE: usize = 16;

pub fn value(value: &Bound<'_, PyAny>, name: &str, marks_defaults: bool) -> PyResult<Vec<u8>> {
    let mut writer = Writer { marks_defaults, ..Writer::default() };
    writer.value(value, MAX_DEPTH).map_err(|refusal| refusal.into_error(name))?;
    Ok(writer.out.into_vec())
}

pub fn state(attributes: &Bound<'_, PyDict>, marks_defaults: bool) -> PyResult<Vec<u8>> {
    // The decoder reads the attributes as a dict, which is its first container.
    let mut writer = Writer {
        containers: 1,
        numbers: Some(HashMap::new()),
        marks_defaults,
        ..Writer::default()
    };
    writer.fields(attributes, MAX_STATE_DEPTH).map_err(|refusal| refusal.into_error("self"))?;
    Ok(writer.out.into_vec())
}

enum Refusal {
    /// What is wrong, and the path to it from the inside out.
    Unsupported(String, Vec<String>),
    /// An exception that says nothing about the value, such as a `MemoryError`.
    Raised(PyErr),
}

impl Refusal {
    fn new(why: impl Into<String>) -> Refusal {
        Refusal::Unsupported(why.into(), Vec::new())
    }

    fn inside(mut self, step: String) -> Refusal {
        if let Refusal::Unsupported(_, path) = &mut self {
            path.push(step);
        }
        self
    }

    fn into_error(self, name: &str) -> PyErr {
        match self {
            Refusal::Unsupported(why, path) => {
                let shown: String = path.into_iter().rev().take(SHOWN_STEPS).collect();
                PyTypeError::new_err(format!("cannot replicate {name}{shown}: {why}"))
            }
            Refusal::Raised(error) => error,
        }
    }
}

impl From<PyErr> for Refusal {
    fn from(error: PyErr) -> Refusal {
        Refusal::Raised(error)
    }
}

type Written = Result<(), Refusal>;

/// Writing to a `ByteBuf` cannot fail, so the results of `rmp` are ignored.
#[derive(Default)]
struct Writer {
    out: ByteBuf,
    /// Number of lists, dicts and dataclasses so far.
    containers: u32,
    /// For a state, the numbers of the containers that must not be copied, by their addresses.
    numbers: Option<HashMap<usize, u32>>,
    /// The present value is part of a dict's key.
    is_in_key: bool,
    marks_defaults: bool,
    sharing: Sharing,
}

/// Counts how often containers are written again because the value refers to them more than once.
#[derive(Default)]
struct Sharing {
    containers: usize,
    addresses: HashSet<usize>,
    copies: usize,
    /// Number of values that are not within a copy.
    values: usize,
    is_in_copy: bool,
}

impl Sharing {
    /// Notes a container that is about to be written, and returns whether it was written before.
    fn is_copy(&mut self, container: &Bound<'_, PyAny>) -> Result<bool, Refusal> {
        self.containers += 1;
        let is_copy = self.containers > UNWATCHED_CONTAINERS
            && !self.addresses.insert(container.as_ptr().addr());
        self.copies += usize::from(is_copy);
        if self.copies > FREE_COPIES + COPIES_PER_VALUE * self.values {
            return Err(Refusal::new(
                "it refers to the same objects so often that their copies would be huge; link them \
                 by ids instead",
            ));
        }
        Ok(is_copy)
    }
}

impl Writer {
    fn value(&mut self, value: &Bound<'_, PyAny>, depth: usize) -> Written {
        self.sharing.values += usize::from(!self.sharing.is_in_copy);
        if let Ok(text) = value.cast_exact::<PyString>() {
            let text = text.to_str().map_err(|_| Refusal::new("the str has a lone surrogate"))?;
            let _ = encode::write_str_len(&mut self.out, length(text.len())?);
            self.out.as_mut_vec().extend_from_slice(text.as_bytes());
        } else if value.is_exact_instance_of::<PyInt>() {
            if let Ok(number) = value.extract() {
                let _ = encode::write_sint(&mut self.out, number);
            } else {
                let digits: String = value.call_method1("__format__", ("x",))?.extract()?;
                self.extension(BIG_INTEGER, digits.as_bytes())?;
            }
        } else if value.is_none() {
            let _ = encode::write_nil(&mut self.out);
        } else if let Ok(truth) = value.cast_exact::<PyBool>() {
            let _ = encode::write_bool(&mut self.out, truth.is_true());
        } else if let Ok(number) = value.cast_exact::<PyFloat>() {
            let _ = encode::write_f64(&mut self.out, number.value());
        } else if let Ok(bytes) = value.cast_exact::<PyBytes>() {
            let _ = encode::write_bin_len(&mut self.out, length(bytes.as_bytes().len())?);
            self.out.as_mut_vec().extend_from_slice(bytes.as_bytes());
        } else {
            let too_deep = || Refusal::new("it is nested too deeply, or contains itself");
            let is_copy = self.sharing.is_copy(value)?;
            let was_in_copy = mem::replace(&mut self.sharing.is_in_copy, is_copy);
            self.container(value, depth.checked_sub(1).ok_or_else(too_deep)?)?;
            self.sharing.is_in_copy = was_in_copy;
        }
        Ok(())
    }

    fn container(&mut self, value: &Bound<'_, PyAny>, depth: usize) -> Written {
        if let Ok(tuple) = value.cast_exact::<PyTuple>() {
            let _ = encode::write_array_len(&mut self.out, length(tuple.len() + 1)?);
            self.extension(TUPLE, &[])?;
            self.items(tuple.iter(), depth)
        } else if let Ok(list) = value.cast_exact::<PyList>() {
            self.once(value, true, |writer| {
                let _ = encode::write_array_len(&mut writer.out, length(list.len())?);
                writer.items(list.iter(), depth)
            })
        } else if let Ok(dict) = value.cast_exact::<PyDict>() {
            self.once(value, true, |writer| writer.map(dict, depth, |key| format!("[{key:?}]")))
        } else {
            let described =
                registry(value.py())?.call_method1("describe", (value, self.marks_defaults))?;
            if let Ok(why) = described.cast::<PyString>() {
                return Err(Refusal::new(why.to_string()));
            }
            let (name, fields, defaults, has_identity): (String, Bound<PyDict>, Vec<String>, bool) =
                described.extract()?;
            self.once(value, has_identity, |writer| {
                let _ =
                    encode::write_array_len(&mut writer.out, 2 + u32::from(!defaults.is_empty()));
                writer.extension(DATACLASS, name.as_bytes())?;
                if !defaults.is_empty() {
                    let _ = encode::write_array_len(&mut writer.out, length(defaults.len())?);
                    for name in &defaults {
                        let _ = encode::write_str(&mut writer.out, name);
                    }
                }
                writer.fields(&fields, depth)
            })
        }
    }

    /// Writes a container, or a reference if the state has it already.
    fn once(
        &mut self,
        container: &Bound<'_, PyAny>,
        has_identity: bool,
        write: impl FnOnce(&mut Writer) -> Written,
    ) -> Written {
        // A key is hashed as soon as it is decoded, when a shared object may still be incomplete.
        if has_identity && self.is_in_key {
            return Err(Refusal::new(
                "a key must be immutable: use scalars, tuples, and dataclasses with frozen=True \
                 and eq=True",
            ));
        }
        if let Some(numbers) = self.numbers.as_mut().filter(|_| has_identity) {
            match numbers.entry(container.as_ptr().addr()) {
                Entry::Occupied(earlier) => {
                    let number = earlier.get().to_be_bytes();
                    return self.extension(REFERENCE, &number);
                }
                Entry::Vacant(new) => new.insert(self.containers),
            };
        }
        self.containers += 1;
        write(self)
    }

    fn items<'py>(
        &mut self,
        items: impl Iterator<Item = Bound<'py, PyAny>>,
        depth: usize,
    ) -> Written {
        items.enumerate().try_for_each(|(index, item)| {
            self.value(&item, depth).map_err(|refusal| refusal.inside(format!("[{index}]")))
        })
    }

    fn fields(&mut self, fields: &Bound<'_, PyDict>, depth: usize) -> Written {
        self.map(fields, depth, |name| format!(".{name}"))
    }

    fn map(
        &mut self,
        dict: &Bound<'_, PyDict>,
        depth: usize,
        step: fn(&Bound<'_, PyAny>) -> String,
    ) -> Written {
        let _ = encode::write_map_len(&mut self.out, length(dict.len())?);
        dict.iter().try_for_each(|(key, value)| {
            let was_in_key = mem::replace(&mut self.is_in_key, true);
            self.value(&key, depth).map_err(|refusal| refusal.inside(".keys()".to_owned()))?;
            self.is_in_key = was_in_key;
            self.value(&value, depth).map_err(|refusal| refusal.inside(step(&key)))
        })
    }

    fn extension(&mut self, kind: i8, data: &[u8]) -> Written {
        let _ = encode::write_ext_meta(&mut self.out, length(data.len())?, kind);
        self.out.as_mut_vec().extend_from_slice(data);
        Ok(())
    }
}

fn length(length: usize) -> Result<u32, Refusal> {
    length.try_into().map_err(|_| Refusal::new("it is too long"))
}
