//! TLS between a link and its socket.
//!
//! The connection stays with the OpenSSL of Python's `ssl` that made its handshake, behind `net.tls.Records`. So there is no
//! second opinion on what is acceptable, and no key leaves OpenSSL. Only the socket is read and written here.

use std::io::{self, Write};
use std::net::TcpStream;

use pyo3::intern;
use pyo3::prelude::*;
use pyo3::pybacked::PyBackedBytes;
use pyo3::types::PyBytes;

/// So much is encrypted at once. The rest waits in the link's queue, where it is counted.
const SEALED_BYTES_MAX: usize = 256 << 10;

pub struct Tls {
    /// The `net.tls.Records`.
    records: Py<PyAny>,
    sealed: Option<Sealed>,
    /// Whether the other side has said that nothing more comes.
    pub is_over: bool,
}

/// Records that the socket has not taken whole.
struct Sealed {
    data: PyBackedBytes,
    written: usize,
    /// So many bytes of the link's queue are in them.
    plain_bytes: usize,
}

impl Tls {
    pub fn new(records: Py<PyAny>) -> Self {
        Tls { records, sealed: None, is_over: false }
    }

    /// Decrypts the records that these bytes complete.
    pub fn open(&mut self, data: &[u8]) -> io::Result<PyBackedBytes> {
        let (plain, is_over) = in_python(|py| {
            self.records.bind(py).call_method1(intern!(py, "open"), (PyBytes::new(py, data),))?.extract()
        })?;
        self.is_over = is_over;
        Ok(plain)
    }

    /// Writes the beginning of `plain`, and returns how much that was. It counts only once the socket has all its records,
    /// so after an error the next call has to begin with the same bytes.
    pub fn write(&mut self, mut socket: &TcpStream, plain: &[u8]) -> io::Result<usize> {
        let sealed = match &mut self.sealed {
            Some(sealed) => sealed,
            none => none.insert(seal(&self.records, &plain[..plain.len().min(SEALED_BYTES_MAX)])?),
        };
        while sealed.written < sealed.data.len() {
            sealed.written += socket.write(&sealed.data[sealed.written..])?;
        }
        let size = sealed.plain_bytes;
        self.sealed = None;
        Ok(size)
    }

    /// Tells the other side that the connection ends, or why it has failed. If there is no room for that, the end of the
    /// stream has to do.
    pub fn end(&self, mut socket: &TcpStream) -> io::Result<()> {
        if self.sealed.is_none() {
            let last: PyBackedBytes = in_python(|py| Ok(self.records.bind(py).call_method0("end")?.extract()?))?;
            let _ = socket.write(&last);
        }
        Ok(())
    }
}

fn seal(records: &Py<PyAny>, plain: &[u8]) -> io::Result<Sealed> {
    let data = in_python(|py| {
        Ok(records.bind(py).call_method1(intern!(py, "seal"), (PyBytes::new(py, plain),))?.extract()?)
    })?;
    Ok(Sealed { data, written: 0, plain_bytes: plain.len() })
}

/// An exception becomes an error that ends the link. PyO3's own conversion would make some of them a reason to try again.
fn in_python<T>(call: impl FnOnce(Python<'_>) -> PyResult<T>) -> io::Result<T> {
    Python::attach(call).map_err(io::Error::other)
}
