//! `Reply`: the result of a call, and the Python objects that it becomes.

use psdb::client::Event;
use psdb::internal::codec::{ValueOrBytes, ValueRef};
use psdb::internal::protocol::SkippedDocuments;
use psdb::{Document, Value};
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyList, PyString};
use pyo3::{IntoPyObjectExt as _, PyClass};

use crate::failure::Failure;
use crate::names::Names;

type Make = dyn for<'py> FnOnce(Python<'py>) -> PyResult<Bound<'py, PyAny>> + Send;

/// A result. It holds no Python object, so any thread can make and drop it.
pub(crate) enum Reply {
    Value(Value),
    Document(Document),
    List(Vec<Reply>),
    Dict(Vec<(&'static str, Reply)>),
    /// An exception that is returned, not raised.
    Exception(Failure),
    /// An object of one of the classes of this module.
    Object(Box<Make>),
}

/// A reply in the syntax of JSON.
macro_rules! data {
    ($($json:tt)+) => {
        $crate::reply::Reply::Value(psdb::Value::from_serialize(&serde_json::json!($($json)+))?)
    };
}
pub(crate) use data;

impl Reply {
    pub(crate) const NONE: Reply = Reply::Value(Value::Null);

    pub(crate) fn object<T>(object: T) -> Reply
    where
        T: PyClass + Into<PyClassInitializer<T>> + Send,
    {
        Reply::Object(Box::new(move |py| Ok(Bound::new(py, object)?.into_any())))
    }

    pub(crate) fn into_python(self, py: Python<'_>) -> PyResult<Bound<'_, PyAny>> {
        Objects { py, names: Names::default() }.of_reply(self)
    }
}

impl From<()> for Reply {
    fn from((): ()) -> Reply {
        Reply::NONE
    }
}

impl From<u64> for Reply {
    fn from(number: u64) -> Reply {
        Reply::Value(number.into())
    }
}

impl From<&str> for Reply {
    fn from(text: &str) -> Reply {
        Reply::Value(text.into())
    }
}

impl From<Option<Document>> for Reply {
    fn from(document: Option<Document>) -> Reply {
        document.map_or(Reply::NONE, Reply::Document)
    }
}

impl From<Event> for Reply {
    fn from(event: Event) -> Reply {
        Reply::Dict(vec![
            ("kind", event.kind.as_str().into()),
            ("id", event.id.map_or(Reply::NONE, |id| id.as_str().into())),
            ("before", event.before.into()),
            ("after", event.after.into()),
            ("time", event.time.to_string().as_str().into()),
            ("change", event.change.map_or(Reply::NONE, |it| it.to_string().as_str().into())),
        ])
    }
}

/// `None`, or the count with the id and the exception of the first.
impl From<SkippedDocuments> for Reply {
    fn from(skipped: SkippedDocuments) -> Reply {
        if skipped.count == 0 {
            return Reply::NONE;
        }
        let (id, raised) = skipped.first.as_ref().map_or(("", ""), |(id, it)| (id.as_str(), it));
        Reply::List(vec![skipped.count.into(), id.into(), raised.into()])
    }
}

/// Makes the Python objects of one reply.
struct Objects<'py> {
    py: Python<'py>,
    names: Names,
}

type Object<'py> = PyResult<Bound<'py, PyAny>>;

impl<'py> Objects<'py> {
    fn of_reply(&mut self, reply: Reply) -> Object<'py> {
        let py = self.py;
        match reply {
            Reply::Value(value) => self.of_value(&value),
            Reply::Document(document) => {
                self.of_stored(ValueRef::Object(document.encoded().root()))
            }
            Reply::List(items) => self.list(items, Objects::of_reply),
            Reply::Dict(items) => {
                let items = items.into_iter().map(|(name, item)| (name.as_bytes(), item));
                self.dict(items, Objects::of_reply)
            }
            Reply::Exception(failure) => failure.raised(py).into_value(py).into_bound_py_any(py),
            Reply::Object(make) => make(py),
        }
    }

    fn of_stored(&mut self, value: ValueRef<'_>) -> Object<'py> {
        match value {
            ValueRef::Str(text) => Ok(PyString::new(self.py, text).into_any()),
            ValueRef::Array(items) => self.list(items.iter(), Objects::of_stored),
            ValueRef::Object(fields) => {
                self.dict(fields.iter_bytes(), |objects, value| match value {
                    ValueOrBytes::Text(text) => {
                        Ok(PyString::from_bytes(objects.py, text)?.into_any())
                    }
                    ValueOrBytes::Other(value) => objects.of_stored(value),
                })
            }
            simple => self.of_value(&simple.to_value()),
        }
    }

    fn of_value(&mut self, value: &Value) -> Object<'py> {
        let py = self.py;
        match value {
            Value::Null => Ok(py.None().into_bound(py)),
            Value::Bool(truth) => truth.into_bound_py_any(py),
            // The stable ABI makes an integer of 128 bits from two.
            Value::Int(number) => i64::try_from(*number)
                .map_or_else(|_| number.into_bound_py_any(py), |small| small.into_bound_py_any(py)),
            Value::Float(number) => number.into_bound_py_any(py),
            Value::String(text) => Ok(PyString::new(py, text).into_any()),
            Value::Array(items) => self.list(items, Objects::of_value),
            Value::Object(fields) => self.dict(
                fields.iter().map(|(name, value)| (name.as_bytes(), value)),
                Objects::of_value,
            ),
        }
    }

    fn list<T>(
        &mut self,
        items: impl IntoIterator<Item = T>,
        make: impl Fn(&mut Self, T) -> Object<'py>,
    ) -> Object<'py> {
        let list = PyList::empty(self.py);
        for item in items {
            list.append(make(self, item)?)?;
        }
        Ok(list.into_any())
    }

    fn dict<'n, T>(
        &mut self,
        fields: impl IntoIterator<Item = (&'n [u8], T)>,
        make: impl Fn(&mut Self, T) -> Object<'py>,
    ) -> Object<'py> {
        let dict = PyDict::new(self.py);
        for (name, value) in fields {
            dict.set_item(self.names.string(self.py, name)?, make(self, value)?)?;
        }
        Ok(dict.into_any())
    }
}
