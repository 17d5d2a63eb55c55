//! How the instances of a registered class are stored, prepared so that encoding runs no Python code.

use pyo3::prelude::*;
use pyo3::types::{PyString, PyType};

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
    /// A function that returns the names and values of what an instance holds besides its fields.
    pub further_fields: Option<Py<PyAny>>,
}

pub struct Field {
    pub name: String,
    pub attribute: Py<PyString>,
    /// The field's default, if it is a non-empty constant.
    pub constant: Option<Py<PyAny>>,
}

#[pymethods]
impl Layout {
    #[new]
    #[pyo3(signature = (cls, fields, *, is_dataclass, has_identity, has_dict, further_fields))]
    fn new(
        cls: Bound<'_, PyType>,
        fields: Vec<(String, Option<Py<PyAny>>)>,
        is_dataclass: bool,
        has_identity: bool,
        has_dict: bool,
        further_fields: Option<Py<PyAny>>,
    ) -> PyResult<Layout> {
        let fields = Vec::from_iter(fields.into_iter().map(|(name, constant)| {
            let attribute = PyString::intern(cls.py(), &name).unbind();
            Field { name, attribute, constant }
        }));
        let (name, cls) = (cls.name()?.to_string(), cls.unbind());
        Ok(Layout { cls, name, fields, is_dataclass, has_identity, has_dict, further_fields })
    }
}
