//! Encodes values. Errors name the path to the unsupported part of a value.

use std::collections::hash_map::Entry;
use std::mem;

use pyo3::exceptions::{PyAttributeError, PyTypeError};
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{
    PyBool, PyBytes, PyDict, PyFloat, PyFrozenSet, PyInt, PyList, PySet, PyString, PyTuple,
};
use rmp::encode::{self, ByteBuf};
use rustc_hash::{FxHashMap, FxHashSet};

use super::layout::{Layout, is_collection};
use super::registry::registry;
use super::{
    BIG_INTEGER, DATACLASS, FROZENSET, MAX_DEPTH, MAX_STATE_DEPTH, Pace, RECORD, REFERENCE, SET,
    TUPLE,
};

/// Maximum number of path components that an error shows.
const SHOWN_STEPS: usize = 8;
/// Number of containers to write before checking for shared ones, which costs time.
const UNWATCHED_CONTAINERS: usize = 1_000;
/// Number of times that shared containers may be written again, plus [`COPIES_PER_VALUE`] for each
/// other value. Without a limit, a few dozen tuples that contain each other would take hours.
const FREE_COPIES: usize = 100_000;
const COPIES_PER_VALUE: usize = 16;

#[derive(Default)]
pub(super) struct Options {
    pub marks_defaults: bool,
    /// Whether to refuse sets, because the value can reach a command, which could iterate over
    /// them.
    pub refuses_sets: bool,
    /// Whether an object that is referenced twice is decoded as one.
    pub keeps_shared: bool,
    /// Whether to write sets, and the nearest supported form of each unsupported type.
    pub approximates: bool,
    pub pace: Pace,
}

pub(super) fn value(value: &Bound<'_, PyAny>, name: &str, options: Options) -> PyResult<Vec<u8>> {
    let mut writer = Writer { options, ..Writer::default() };
    writer.value(value, MAX_DEPTH).map_err(|refusal| refusal.into_error(name))?;
    Ok(writer.out.into_vec())
}

pub(super) fn state(attributes: &Bound<'_, PyDict>, options: Options) -> PyResult<Vec<u8>> {
    // The decoder reads the attributes as a dict, which is its first container.
    let mut writer = Writer {
        containers: 1,
        is_state: true,
        options: Options { refuses_sets: !options.approximates, keeps_shared: true, ..options },
        ..Writer::default()
    };
    let written = writer.map(attributes, MAX_STATE_DEPTH, |name| format!(".{name}"));
    written.map_err(|refusal| refusal.into_error("self"))?;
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

/// Encodes values into a buffer. Writing to a `ByteBuf` cannot fail, so the results of `rmp` are
/// ignored.
#[derive(Default)]
struct Writer {
    out: ByteBuf,
    /// Number of lists, dicts and records so far.
    containers: u32,
    is_state: bool,
    /// The numbers of the containers that must not be copied, keyed by address.
    numbers: FxHashMap<usize, u32>,
    /// The addresses of the mutable sets, to which there can be no references.
    sets: FxHashSet<usize>,
    /// Whether the current value is part of a dict's key, or of a set's element.
    is_in_key: bool,
    options: Options,
    sharing: Sharing,
    /// The objects whose addresses were recorded. Some are temporary, and no other object may get
    /// their addresses.
    recorded: Vec<Py<PyAny>>,
}

/// Counts how often containers are written again because the value refers to them more than once.
#[derive(Default)]
struct Sharing {
    containers: usize,
    addresses: FxHashSet<usize>,
    copies: usize,
    /// Number of values that are not within a copy.
    values: usize,
    is_in_copy: bool,
}

impl Sharing {
    /// Records a container that is about to be written, and returns whether it was written before.
    fn record_visit(&mut self, container: &Bound<'_, PyAny>) -> Result<bool, Refusal> {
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
        self.options.pace.step(value.py());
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
        } else if let Ok(tuple) = value.cast_exact::<PyTuple>() {
            self.nested(value, depth, |writer, depth| {
                let _ = encode::write_array_len(&mut writer.out, length(tuple.len() + 1)?);
                writer.extension(TUPLE, &[])?;
                writer.items(tuple.iter(), depth)
            })?;
        } else if let Ok(list) = value.cast_exact::<PyList>() {
            self.container(value, depth, true, |writer, depth| {
                let _ = encode::write_array_len(&mut writer.out, length(list.len())?);
                writer.items(list.iter(), depth)
            })?;
        } else if let Ok(dict) = value.cast_exact::<PyDict>() {
            self.container(value, depth, true, |writer, depth| {
                writer.map(dict, depth, |key| format!("[{key:?}]"))
            })?;
        } else if value.is_exact_instance_of::<PySet>() {
            self.recorded.push(value.clone().unbind());
            if self.options.keeps_shared
                && !self.is_state
                && !self.sets.insert(value.as_ptr().addr())
            {
                return Err(Refusal::new(
                    "this set occurs twice, and would come back as two; copy it",
                ));
            }
            self.nested(value, depth, |writer, depth| writer.set(value, SET, depth))?;
        } else if value.is_exact_instance_of::<PyFrozenSet>() {
            self.nested(value, depth, |writer, depth| writer.set(value, FROZENSET, depth))?;
        } else {
            self.registered(value, depth)?;
        }
        Ok(())
    }

    fn registered(&mut self, value: &Bound<'_, PyAny>, depth: usize) -> Written {
        let (py, registry) = (value.py(), registry(value.py())?);
        let module = registry.module.bind(py);
        let mut encoder = registry.encoders.bind(py).get_item(value.get_type())?;
        if encoder.is_none() {
            let stand_in = module.call_method1("stand_in_encoder", (value.get_type(),))?;
            encoder = (!stand_in.is_none()).then_some(stand_in);
        }
        let encoder = match encoder {
            Some(encoder) => encoder,
            None if self.options.approximates => {
                module.call_method1("approximate_encoder", (value.get_type(),))?
            }
            None => {
                let why = module.call_method1("explain_refusal", (value,))?;
                return Err(Refusal::new(why.to_string()));
            }
        };
        if encoder.is_callable() {
            let approximation = encoder.call1((value,))?;
            self.recorded.push(approximation.clone().unbind());
            return self.nested(value, depth, |writer, depth| writer.value(&approximation, depth));
        }
        if let Ok(layout) = encoder.cast::<Layout>() {
            let layout = layout.get();
            return self.container(value, depth, layout.has_identity, |writer, depth| {
                writer.record(value, layout, depth)
            });
        }
        let (kind, to_text): (i8, Bound<PyAny>) = encoder.extract()?;
        match to_text.call1((value, self.is_state)) {
            Ok(text) => self.extension(kind, text.extract::<&str>()?.as_bytes()),
            Err(error) if error.is_instance_of::<PyTypeError>(py) => {
                Err(Refusal::new(error.value(py).to_string()))
            }
            Err(error) => Err(error.into()),
        }
    }

    fn set(&mut self, set: &Bound<'_, PyAny>, kind: i8, depth: usize) -> Written {
        if self.options.refuses_sets {
            return Err(Refusal::new(
                "a set's order differs between processes, so a command that iterates over it would \
                 differ between nodes; use a dict with the items as keys, or a sorted tuple",
            ));
        }
        let (mut elements, was_in_key) = (Vec::new(), mem::replace(&mut self.is_in_key, true));
        for element in set.try_iter()? {
            let begin = self.out.as_slice().len();
            self.value(&element?, depth).map_err(|refusal| refusal.inside("{...}".to_owned()))?;
            elements.push(self.out.as_mut_vec().split_off(begin));
        }
        self.is_in_key = was_in_key;
        elements.sort_unstable();
        let _ = encode::write_array_len(&mut self.out, length(elements.len() + 1)?);
        self.extension(kind, &[])?;
        self.out.as_mut_vec().extend(elements.into_iter().flatten());
        Ok(())
    }

    fn record(&mut self, record: &Bound<'_, PyAny>, layout: &Layout, depth: usize) -> Written {
        let (py, Layout { name, fields, .. }) = (record.py(), layout);
        if layout.has_dict {
            // A cache would be computed again only on the nodes that restore the state.
            require_only_fields(record, layout, if self.is_state { &[] } else { &layout.caches })?;
        }
        let (mut values, mut defaults) = (Vec::with_capacity(fields.len()), Vec::new());
        for field in fields {
            let value = record.getattr(&field.attribute).map_err(|error| match error
                .is_instance_of::<PyAttributeError>(
                py,
            ) {
                true => Refusal::new(format!("its field {} is not set", field.name)),
                false => error.into(),
            })?;
            // A state may lose any empty field, so it saves the space of their names.
            if self.options.marks_defaults
                && !(self.is_state && is_empty(&value)?)
                && field.is_default(&value)?
            {
                defaults.push(&field.name);
            }
            values.push(value);
        }
        let further: Vec<(String, Bound<PyAny>)> = match &layout.further_fields {
            Some(further) => further.bind(py).call1((record,))?.extract()?,
            None => Vec::new(),
        };
        let _ = encode::write_array_len(&mut self.out, 2 + u32::from(!defaults.is_empty()));
        self.extension(if layout.is_dataclass { DATACLASS } else { RECORD }, name.as_bytes())?;
        if !defaults.is_empty() {
            let _ = encode::write_array_len(&mut self.out, length(defaults.len())?);
            for name in defaults {
                let _ = encode::write_str(&mut self.out, name);
            }
        }
        let _ = encode::write_map_len(&mut self.out, length(values.len() + further.len())?);
        let own = fields.iter().map(|field| &field.name).zip(&values);
        own.chain(further.iter().map(|(name, value)| (name, value))).try_for_each(
            |(name, value)| {
                let _ = encode::write_str(&mut self.out, name);
                self.value(value, depth).map_err(|refusal| refusal.inside(format!(".{name}")))
            },
        )
    }

    /// Writes a value that contains others.
    fn nested(
        &mut self,
        value: &Bound<'_, PyAny>,
        depth: usize,
        write: impl FnOnce(&mut Writer, usize) -> Written,
    ) -> Written {
        let is_copy = self.sharing.record_visit(value)?;
        let was_in_copy = mem::replace(&mut self.sharing.is_in_copy, is_copy);
        write(self, one_deeper(depth)?)?;
        self.sharing.is_in_copy = was_in_copy;
        Ok(())
    }

    /// Writes a container, or a reference to it if it was written before and must stay shared.
    fn container(
        &mut self,
        container: &Bound<'_, PyAny>,
        depth: usize,
        has_identity: bool,
        write: impl FnOnce(&mut Writer, usize) -> Written,
    ) -> Written {
        // A key is hashed as soon as it is decoded, when a shared object may still be incomplete.
        if has_identity && self.is_in_key {
            return Err(Refusal::new(
                "a key must be immutable: use scalars, tuples, and classes with frozen=True and \
                 eq=True",
            ));
        }
        if !(self.options.keeps_shared && has_identity) {
            self.containers += 1;
            return self.nested(container, depth, write);
        }
        match self.numbers.entry(container.as_ptr().addr()) {
            Entry::Occupied(earlier) => {
                let number = earlier.get().to_be_bytes();
                self.extension(REFERENCE, &number)
            }
            Entry::Vacant(new) => {
                new.insert(self.containers);
                self.recorded.push(container.clone().unbind());
                self.containers += 1;
                let was_in_copy = mem::take(&mut self.sharing.is_in_copy);
                write(self, one_deeper(depth)?)?;
                self.sharing.is_in_copy = was_in_copy;
                Ok(())
            }
        }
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

/// Refuses a dataclass with an attribute that would not be stored.
fn require_only_fields(
    record: &Bound<'_, PyAny>,
    Layout { name, fields, .. }: &Layout,
    ignored: &[String],
) -> Written {
    let attributes = record.getattr(intern!(record.py(), "__dict__"))?;
    for (place, (attribute, _)) in
        attributes.cast::<PyDict>().map_err(PyErr::from)?.iter().enumerate()
    {
        if !fields.get(place).is_some_and(|field| attribute.is(&field.attribute)) {
            let attribute = attribute.to_string();
            if !fields.iter().any(|field| field.name == attribute) && !ignored.contains(&attribute)
            {
                return Err(Refusal::new(format!(
                    "its attribute {attribute} is not a field of {name}"
                )));
            }
        }
    }
    Ok(())
}

/// Returns whether a value is `None`, zero or false, or has no elements.
fn is_empty(value: &Bound<'_, PyAny>) -> PyResult<bool> {
    let is_built_in = value.is_none()
        || value.is_exact_instance_of::<PyString>()
        || value.is_exact_instance_of::<PyInt>()
        || value.is_exact_instance_of::<PyBool>()
        || value.is_exact_instance_of::<PyFloat>()
        || value.is_exact_instance_of::<PyBytes>()
        || is_collection(value);
    Ok(is_built_in && !value.is_truthy()?)
}

fn one_deeper(depth: usize) -> Result<usize, Refusal> {
    depth.checked_sub(1).ok_or_else(|| Refusal::new("it is nested too deeply, or contains itself"))
}

fn length(length: usize) -> Result<u32, Refusal> {
    length.try_into().map_err(|_| Refusal::new("it is too long"))
}
