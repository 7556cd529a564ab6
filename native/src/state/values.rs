//! How Python's values become items and come back: `quorate.state.codec`.
//!
//! Bytes, integers and text are held in msgpack, which takes less memory than objects and is what a checkpoint hashes. So
//! are the strings of the Redis service. All other values stay the objects that they are.

use std::borrow::Cow;

use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyInt, PyString, PyTuple, PyType};

use super::leaf::{Item, Leaf, NewItem, Object, Value};
use super::msgpack::{self, Plain, Reader};
use crate::python::try_bytes;

/// What is known of a table's codec.
pub struct Values {
    codec: Py<PyAny>,
    /// Writes any value as msgpack, with the codec's help.
    encode: Py<PyAny>,
    decode: Py<PyAny>,
    check: Option<Py<PyAny>>,
    /// Whether `check` accepts all bytes, text, and integers of 64 bits.
    accepts_plain: bool,
    kind: Kind,
}

enum Kind {
    /// The codec gives plain data back as it is.
    Plain,
    /// The values are entries of the Redis service, objects of this class.
    Entries(Py<PyType>),
    /// Nothing is known: every value is an object.
    Other,
}

/// The entry of a Redis key that holds a string.
pub struct StringEntry<'data> {
    pub value: &'data [u8],
    pub version: u64,
    pub deadline: u64,
}

impl<'data> StringEntry<'data> {
    /// None: the entry holds something else than a string.
    pub fn read(written: &'data [u8]) -> Option<Self> {
        let mut reader = Reader::new(written);
        if reader.array()? != 3 {
            return None;
        }
        Some(StringEntry { value: reader.bytes()?, version: reader.unsigned()?, deadline: reader.unsigned()? })
    }

    pub fn write(&self, into: &mut Vec<u8>) {
        msgpack::write_array(into, 3);
        msgpack::write_bytes(into, self.value);
        msgpack::write_unsigned(into, self.version);
        msgpack::write_unsigned(into, self.deadline);
    }
}

impl Values {
    pub fn new(codec: &Bound<'_, PyAny>) -> PyResult<Self> {
        let py = codec.py();
        let msgpack = py.import("msgspec.msgpack")?;
        let hook = [("enc_hook", codec.getattr("simplify")?)];
        let encoder = msgpack.getattr("Encoder")?.call((), Some(&pyo3::types::IntoPyDict::into_py_dict(hook, py)?))?;
        let check = codec.getattr_opt("check")?.filter(|check| !check.is_none());
        let kind = match codec.getattr_opt("entry_type")? {
            Some(class) => Kind::Entries(class.cast_into::<PyType>()?.unbind()),
            None if is_own_method(codec, "restore")? => Kind::Plain,
            None => Kind::Other,
        };
        Ok(Values {
            codec: codec.clone().unbind(),
            encode: encoder.getattr("encode")?.unbind(),
            decode: msgpack.getattr("decode")?.unbind(),
            accepts_plain: check.is_some() && is_own_method(codec, "check")?,
            check: check.map(Bound::unbind),
            kind,
        })
    }

    /// Raises TypeError or ValueError if the codec says that a value cannot be stored.
    pub fn check(&self, key: &Bound<'_, PyAny>, value: &Bound<'_, PyAny>) -> PyResult<()> {
        let Some(check) = &self.check else { return Ok(()) };
        if self.accepts_plain && key.is_instance_of::<PyBytes>() && is_plain(value) {
            return Ok(());
        }
        check.call1(key.py(), (key, value)).map(|_| ())
    }

    /// The item of a key and its value.
    pub fn item(&self, key: &[u8], value: &Bound<'_, PyAny>, interval: u32) -> PyResult<NewItem> {
        let item = match &self.kind {
            Kind::Plain => written_plain(key, value),
            Kind::Entries(class) if value.get_type().is(class) => string_entry(key, value)?,
            _ => None,
        };
        Ok(item.unwrap_or_else(|| NewItem::object(key, value.clone().unbind(), interval)))
    }

    /// The item whose value another replica, or an earlier process, has written so.
    pub fn restored(&self, py: Python<'_>, key: &[u8], written: &[u8], interval: u32) -> PyResult<NewItem> {
        let is_known = match &self.kind {
            Kind::Plain => Reader::new(written).plain().is_some(),
            Kind::Entries(_) => StringEntry::read(written).is_some(),
            Kind::Other => false,
        };
        if is_known {
            return Ok(NewItem::written(key, written.len(), |into| into.extend_from_slice(written)));
        }
        let data = self.decode.call1(py, (try_bytes(py, written)?,))?;
        let value = self.codec.call_method1(py, intern!(py, "restore"), (data,))?;
        Ok(NewItem::object(key, value, interval))
    }

    /// The value of an item, to look at.
    pub fn value(&self, py: Python<'_>, item: Item<'_>) -> PyResult<Py<PyAny>> {
        let written = match item.value() {
            Value::Object(object) => return Ok(object.value.clone_ref(py)),
            Value::Written(written) => written,
        };
        if let Kind::Entries(class) = &self.kind {
            let entry = StringEntry::read(written).expect("what is held in msgpack is a string's entry");
            return class.call1(py, (try_bytes(py, entry.value)?, entry.version, entry.deadline));
        }
        let value = Reader::new(written).plain().expect("what is held in msgpack is plain");
        plain_in_python(py, value).map(Bound::unbind)
    }

    /// The codec's `needs_index`, without making an object of a Redis string.
    pub fn needs_index(&self, py: Python<'_>, item: Item<'_>) -> PyResult<bool> {
        if let (Value::Written(written), Kind::Entries(_)) = (item.value(), &self.kind) {
            return Ok(StringEntry::read(written).is_none_or(|entry| entry.deadline != 0));
        }
        self.codec.call_method1(py, intern!(py, "needs_index"), (self.value(py, item)?,))?.is_truthy(py)
    }

    /// An item like this one whose value may be changed in place. None: it may be already, or never.
    pub fn own(&self, py: Python<'_>, item: Item<'_>, interval: u32) -> PyResult<Option<NewItem>> {
        let value = match item.value() {
            Value::Object(Object { interval: own, .. }) if *own == interval => return Ok(None),
            Value::Object(object) => self.codec.call_method1(py, intern!(py, "copy"), (&object.value,))?,
            Value::Written(_) if matches!(self.kind, Kind::Plain) => return Ok(None),
            Value::Written(_) => self.value(py, item)?,
        };
        Ok(Some(NewItem::object(item.key(), value, interval)))
    }

    /// The item in msgpack, if it is an object that could be.
    pub fn written_back(&self, py: Python<'_>, item: Item<'_>) -> PyResult<Option<NewItem>> {
        match (item.value(), &self.kind) {
            (Value::Object(object), Kind::Entries(_)) => string_entry(item.key(), object.value.bind(py)),
            _ => Ok(None),
        }
    }

    /// The bytes of an item's value in msgpack.
    pub fn size(&self, py: Python<'_>, item: Item<'_>) -> PyResult<usize> {
        match item.value() {
            Value::Written(written) => Ok(written.len()),
            Value::Object(object) => self.encode.bind(py).call1((&object.value,))?.len(),
        }
    }

    /// An item's value in msgpack; empty if there is no item.
    pub fn bytes_of<'a>(&self, py: Python<'_>, item: Option<Item<'a>>) -> PyResult<Cow<'a, [u8]>> {
        Ok(match item.map(|item| item.value()) {
            None => Cow::default(),
            Some(Value::Written(written)) => written.into(),
            Some(Value::Object(object)) => {
                self.encode.bind(py).call1((&object.value,))?.cast::<PyBytes>()?.as_bytes().to_vec().into()
            }
        })
    }

    /// Appends the canonical contents of a leaf.
    pub fn write_leaf(&self, py: Python<'_>, leaf: &Leaf, into: &mut Vec<u8>) -> PyResult<()> {
        if let Some(items) = leaf.packed() {
            if !leaf.is_empty() {
                msgpack::write_array(into, 2 * leaf.len());
                into.extend_from_slice(items);
            }
            return Ok(());
        }
        // None means that the key is absent, though a table may hold it.
        let is_there = |item: &Item<'_>| !matches!(item.value(), Value::Object(object) if object.value.is_none(py));
        let count = leaf.iter().filter(is_there).count();
        if count == 0 {
            return Ok(());
        }
        msgpack::write_array(into, 2 * count);
        for item in leaf.iter().filter(is_there) {
            into.extend_from_slice(item.as_written());
            if let Value::Object(object) = item.value() {
                let written = self.encode.call1(py, (&object.value,))?;
                into.extend_from_slice(written.cast_bound::<PyBytes>(py)?.as_bytes());
            }
        }
        Ok(())
    }
}

/// Whether a codec has this method from Quorate's own codecs, so that it is known what the method does.
fn is_own_method(codec: &Bound<'_, PyAny>, name: &str) -> PyResult<bool> {
    let own = codec.py().import("quorate.state.codec")?;
    let method = codec.get_type().getattr(name)?;
    for class in ["PlainCodec", "ImmutableCodec"] {
        if method.is(&own.getattr(class)?.getattr(name)?) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether a value is bytes, text, or an integer of 64 bits.
fn is_plain(value: &Bound<'_, PyAny>) -> bool {
    value.is_exact_instance_of::<PyBytes>()
        || (value.is_exact_instance_of::<PyInt>() && (value.extract::<i64>().is_ok() || value.extract::<u64>().is_ok()))
        || value.cast_exact::<PyString>().is_ok_and(|text| text.to_str().is_ok())
}

/// The item of a plain value. None: the value is not plain.
fn written_plain(key: &[u8], value: &Bound<'_, PyAny>) -> Option<NewItem> {
    let size = value.cast_exact::<PyBytes>().map_or(0, |bytes| bytes.as_bytes().len());
    let mut is_plain = true;
    let item = NewItem::written(key, size, |into| is_plain = write_plain(value, into));
    is_plain.then_some(item)
}

/// Appends bytes, text, or an integer of 64 bits. False: the value is something else, and nothing is written.
pub fn write_plain(value: &Bound<'_, PyAny>, into: &mut Vec<u8>) -> bool {
    if let Ok(bytes) = value.cast_exact::<PyBytes>() {
        msgpack::write_bytes(into, bytes.as_bytes());
    } else if let Ok(text) = value.cast_exact::<PyString>() {
        let Ok(text) = text.to_str() else { return false };
        msgpack::write_text(into, text);
    } else if !value.is_exact_instance_of::<PyInt>() {
        return false;
    } else if let Ok(number) = value.extract::<i64>() {
        msgpack::write_signed(into, number);
    } else {
        let Ok(number) = value.extract::<u64>() else { return false };
        msgpack::write_unsigned(into, number);
    }
    true
}

/// A plain value as Python has it.
pub fn plain_in_python<'py>(py: Python<'py>, value: Plain<'_>) -> PyResult<Bound<'py, PyAny>> {
    Ok(match value {
        Plain::Bytes(value) => try_bytes(py, value)?.into_any(),
        Plain::Text(value) => PyString::from_bytes(py, value.as_bytes())?.into_any(),
        Plain::Unsigned(value) => value.into_pyobject(py)?.into_any(),
        Plain::Negative(value) => value.into_pyobject(py)?.into_any(),
    })
}

/// The item of an entry of the Redis service, if it holds a string.
fn string_entry(key: &[u8], entry: &Bound<'_, PyAny>) -> PyResult<Option<NewItem>> {
    let py = entry.py();
    let value = entry.getattr(intern!(py, "value"))?;
    let Ok(value) = value.cast_exact::<PyBytes>() else { return Ok(None) };
    let version = entry.getattr(intern!(py, "version"))?.extract()?;
    let deadline = entry.getattr(intern!(py, "deadline"))?.extract()?;
    let written = StringEntry { value: value.as_bytes(), version, deadline };
    Ok(Some(NewItem::written(key, written.value.len(), |into| written.write(into))))
}

/// The path of a node as Python has it.
pub fn path_tuple<'py>(py: Python<'py>, path: impl Iterator<Item = u32>) -> PyResult<Bound<'py, PyTuple>> {
    PyTuple::new(py, path.collect::<Vec<_>>())
}
