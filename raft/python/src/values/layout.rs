//! How the instances of a registered class are stored, prepared so that encoding is fast.

use pyo3::prelude::*;
use pyo3::types::{PyDict, PyFloat, PyFrozenSet, PyInt, PyList, PySet, PyString, PyTuple, PyType};

/// The stored form of a dataclass, a named tuple or a pydantic model. `_records.py` describes it.
#[pyclass(frozen)]
pub struct Layout {
    pub cls: Py<PyType>,
    pub name: String,
    pub fields: Vec<Field>,
    pub is_dataclass: bool,
    /// Whether instances have an identity, so that a copy would behave differently from the
    /// original.
    pub has_identity: bool,
    /// Whether instances can have attributes that are not fields, which would be lost.
    pub has_dict: bool,
    /// The names of the cached properties, which are computed again if they are lost.
    pub caches: Vec<String>,
    /// A function that returns the names and values of what an instance holds besides its fields.
    pub further_fields: Option<Py<PyAny>>,
}

pub struct Field {
    pub name: String,
    pub attribute: Py<PyString>,
    default: FieldDefault,
}

/// A `Default` of `_records.py`. Without a constant, it has a marker that equals no value.
#[derive(FromPyObject)]
struct FieldDefault {
    constant: Py<PyAny>,
    factory: Option<Py<PyAny>>,
}

impl Field {
    /// Returns whether the field would get this value if it were not stored.
    pub fn is_default(&self, value: &Bound<'_, PyAny>) -> PyResult<bool> {
        let equals = |default: &Bound<'_, PyAny>| {
            // Validation turns the default of `discount: float = 0` into a float.
            let is_widened =
                value.is_exact_instance_of::<PyFloat>() && default.is_exact_instance_of::<PyInt>();
            Ok((is_widened || value.get_type().is(default.get_type())) && value.eq(default)?)
        };
        match &self.default.factory {
            None => equals(self.default.constant.bind(value.py())),
            // Other factories fill no field, and may have effects, such as using up an id.
            Some(factory) if is_collection(value) && value.is_empty()? => {
                // A factory of pydantic may need an argument.
                factory.bind(value.py()).call0().map_or(Ok(false), |default| equals(&default))
            }
            Some(_) => Ok(false),
        }
    }
}

pub fn is_collection(value: &Bound<'_, PyAny>) -> bool {
    value.is_exact_instance_of::<PyList>()
        || value.is_exact_instance_of::<PyDict>()
        || value.is_exact_instance_of::<PyTuple>()
        || value.is_exact_instance_of::<PySet>()
        || value.is_exact_instance_of::<PyFrozenSet>()
}

#[pymethods]
impl Layout {
    #[new]
    #[pyo3(signature = (cls, fields, *, is_dataclass, has_identity, has_dict, caches, further_fields))]
    fn new(
        cls: Bound<'_, PyType>,
        fields: Vec<(String, FieldDefault)>,
        is_dataclass: bool,
        has_identity: bool,
        has_dict: bool,
        caches: Vec<String>,
        further_fields: Option<Py<PyAny>>,
    ) -> PyResult<Layout> {
        let fields = Vec::from_iter(fields.into_iter().map(|(name, default)| {
            let attribute = PyString::intern(cls.py(), &name).unbind();
            Field { name, attribute, default }
        }));
        let (name, cls) = (cls.name()?.to_string(), cls.unbind());
        Ok(Layout {
            cls,
            name,
            fields,
            is_dataclass,
            has_identity,
            has_dict,
            caches,
            further_fields,
        })
    }
}
