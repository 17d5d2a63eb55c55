//! The tables of `_values.py`, which say which types can be replicated.

use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::PyDict;

pub struct Registry {
    pub module: Py<PyModule>,
    /// Maps each type to its `Layout`, or to its extension type and the function that converts it
    /// to text.
    pub encoders: Py<PyDict>,
    /// Maps each extension type to the function that parses its text.
    pub parsers: Py<PyDict>,
    /// Maps each class name to the `Layout` with which its records are decoded.
    pub layouts: Py<PyDict>,
    /// `object.__new__` and `object.__setattr__`, which run no code of a class.
    pub new: Py<PyAny>,
    pub set_attribute: Py<PyAny>,
}

pub fn registry(py: Python<'_>) -> PyResult<&Registry> {
    static REGISTRY: PyOnceLock<Registry> = PyOnceLock::new();
    REGISTRY.get_or_try_init(py, || {
        let (module, object) = (py.import("raft_library._values")?, py.get_type::<PyAny>());
        let table = |name| PyResult::Ok(module.getattr(name)?.cast_into::<PyDict>()?.unbind());
        Ok(Registry {
            encoders: table("encoders")?,
            parsers: table("parsers")?,
            layouts: table("layouts")?,
            new: object.getattr("__new__")?.unbind(),
            set_attribute: object.getattr("__setattr__")?.unbind(),
            module: module.unbind(),
        })
    })
}
