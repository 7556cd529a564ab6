//! TLS between a link and its socket.
//!
//! The connection stays with the OpenSSL of Python's `ssl` that made its handshake, behind `net.tls.Records`. So there is no
//! second opinion on what is acceptable, and no key leaves OpenSSL.

use std::io;

use pyo3::intern;
use pyo3::prelude::*;
use pyo3::pybacked::PyBackedBytes;
use pyo3::types::PyBytes;

pub struct Tls {
    /// The `net.tls.Records`.
    records: Py<PyAny>,
    /// Whether the other side has said that nothing more comes.
    pub is_over: bool,
}

impl Tls {
    pub fn new(records: Py<PyAny>) -> Self {
        Tls { records, is_over: false }
    }

    /// Decrypts the records that these bytes complete.
    pub fn open(&mut self, data: &[u8]) -> io::Result<PyBackedBytes> {
        let (plain, is_over) = in_python(|py| {
            self.records.bind(py).call_method1(intern!(py, "open"), (PyBytes::new(py, data),))?.extract()
        })?;
        self.is_over = is_over;
        Ok(plain)
    }

    /// Returns the records that carry these bytes.
    pub fn seal(&self, plain: &[u8]) -> io::Result<PyBackedBytes> {
        in_python(|py| {
            Ok(self.records.bind(py).call_method1(intern!(py, "seal"), (PyBytes::new(py, plain),))?.extract()?)
        })
    }

    /// Returns the last bytes to send.
    pub fn end(&self) -> io::Result<PyBackedBytes> {
        in_python(|py| Ok(self.records.bind(py).call_method0("end")?.extract()?))
    }
}

/// An exception becomes an error that ends the link. PyO3's own conversion would make some of them a reason to try again.
fn in_python<T>(call: impl FnOnce(Python<'_>) -> PyResult<T>) -> io::Result<T> {
    Python::attach(call).map_err(io::Error::other)
}
