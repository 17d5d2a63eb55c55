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
    /// A copy would behave otherwise than the original.
    pub has_identity: bool,
    /// Instances can have attributes that are no fields, which would be lost.
    pub has_dict: bool,
    /// Returns the names and values of what an instance holds besides its fields.
    pub further_fields: Option<Py<PyAny>>,
}

pub struct Field {
    pub name: String,
    pub attribute: Py<PyString>,
    /// Its default, if that is a constant and not empty.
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
