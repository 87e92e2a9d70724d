//! The texts of lambdas whose outside values are plain variables, by their code objects.
//!
//! Most lambdas are like `lambda d: d["email"] == email`, and are called again and again with
//! values of the same types. The Python package translates one once, and notes here for which
//! variables its text holds. From then on these are read here, without any Python code.
//!
//! Invariant: [`known_text`] returns what the translation would return, or else `None`.

use std::collections::BTreeMap;
use std::sync::Arc;

use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyFloat, PyString, PyTuple};

use crate::mutex::Mutex;

const MAX_CODE_OBJECTS: usize = 4_096;
/// The most texts of one code object.
const MAX_TEXTS: usize = 4;

/// By the address of a code object, which its texts keep alive. It is locked only with the GIL.
static KNOWN: Mutex<BTreeMap<usize, Arc<[Arc<Known>]>>> = Mutex::new(BTreeMap::new());

/// A text, and when it holds.
#[derive(FromPyObject)]
pub(crate) struct Known {
    code: Py<PyAny>,
    /// The model of the lambda's argument.
    argument: Py<PyAny>,
    purpose: Py<PyString>,
    text: Py<PyString>,
    /// What a further step knows about the result.
    result: Py<PyAny>,
    variables: Vec<Variable>,
}

/// An outside value.
#[derive(FromPyObject)]
struct Variable {
    name: Py<PyString>,
    /// Its position in the closure; `None` if it is global or built in.
    cell: Option<usize>,
    /// The name of its parameter; `None` for a function or a module that PSDB has.
    parameter: Option<String>,
    /// The type of a parameter, or else the value itself.
    expected: Py<PyAny>,
}

/// A known text with the values that its lambda sees.
#[pyclass(frozen, module = "psdb._native")]
pub(crate) struct BoundText {
    known: Arc<Known>,
    /// One for each variable.
    values: Vec<Py<PyAny>>,
}

#[pyfunction]
pub(crate) fn note_text(known: Known) {
    let address = known.code.as_ptr().addr();
    let mut all = KNOWN.lock();
    let forgotten = (all.len() >= MAX_CODE_OBJECTS).then(|| std::mem::take(&mut *all));
    let texts = all.entry(address).or_default();
    if texts.len() < MAX_TEXTS {
        *texts = texts.iter().cloned().chain([Arc::new(known)]).collect();
    }
    // Dropping an object can run any Python code.
    drop(all);
    drop(forgotten);
}

/// `function` is a plain Python function.
#[pyfunction]
#[pyo3(signature = (function, argument, purpose, /))]
pub(crate) fn known_text(
    function: &Bound<'_, PyAny>,
    argument: &Bound<'_, PyAny>,
    purpose: &Bound<'_, PyAny>,
) -> Option<BoundText> {
    let py = function.py();
    let code = function.getattr(intern!(py, "__code__")).ok()?;
    let texts = KNOWN.lock().get(&code.as_ptr().addr())?.clone();
    let mut fitting =
        texts.iter().filter(|it| argument.is(&it.argument) && purpose.is(&it.purpose));
    fitting.find_map(|known| {
        let values = known.variables.iter().map(|variable| variable.read(function));
        Some(BoundText { values: values.collect::<Option<_>>()?, known: known.clone() })
    })
}

impl Variable {
    /// Its value, if it has one and the text holds for that.
    fn read(&self, function: &Bound<'_, PyAny>) -> Option<Py<PyAny>> {
        let py = function.py();
        let among = |names| {
            function.getattr(names).ok()?.cast_exact::<PyDict>().ok()?.get_item(&self.name).ok()
        };
        let value = match self.cell {
            Some(cell) => {
                let cells = function.getattr(intern!(py, "__closure__")).ok()?;
                let cell = cells.cast_exact::<PyTuple>().ok()?.get_borrowed_item(cell).ok()?;
                cell.getattr(intern!(py, "cell_contents")).ok()?
            }
            None => match among(intern!(py, "__globals__"))? {
                Some(value) => value,
                None => among(intern!(py, "__builtins__"))??,
            },
        };

        let is_finite = || value.cast_exact::<PyFloat>().map_or(true, |it| it.value().is_finite());
        let fits = match self.parameter {
            Some(_) => value.get_type().is(&self.expected) && is_finite(),
            None => value.is(&self.expected),
        };
        fits.then(|| value.unbind())
    }
}

#[pymethods]
impl BoundText {
    /// The text with a dict of its parameters, and what a further step knows about the result.
    fn step<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyTuple>> {
        let parameters = PyDict::new(py);
        self.parameters().try_for_each(|(name, value)| parameters.set_item(name, value))?;
        ((self.text(), parameters), &self.known.result).into_pyobject(py)
    }
}

impl BoundText {
    pub(crate) fn text(&self) -> &Py<PyString> {
        &self.known.text
    }

    pub(crate) fn parameters(&self) -> impl Iterator<Item = (&str, &Py<PyAny>)> {
        let variables = self.known.variables.iter().zip(&self.values);
        variables.filter_map(|(variable, value)| Some((variable.parameter.as_deref()?, value)))
    }
}
