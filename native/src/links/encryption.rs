//! What stands between a link's frames and its socket: the link's own cipher, or TLS.

use std::io::{self, Write};
use std::net::TcpStream;

use crate::links::cipher::Cipher;
use crate::links::stream::clear;
use crate::links::tls::Tls;

/// So much is encrypted at once. The rest waits in the link's queue, where it is counted.
const PLAIN_BYTES_AT_ONCE: usize = 256 << 10;

pub enum Scheme {
    Cipher(Box<Cipher>),
    Tls(Tls),
}

pub struct Encryption {
    scheme: Scheme,
    /// Records that the socket has not taken whole.
    unsent: Vec<u8>,
    written: usize,
    /// So many bytes of the link's queue are in them.
    plain_bytes: usize,
}

impl Encryption {
    pub fn new(scheme: Scheme) -> Self {
        Encryption { scheme, unsent: Vec::new(), written: 0, plain_bytes: 0 }
    }

    /// Whether the other side has said that nothing more comes.
    pub fn is_over(&self) -> bool {
        matches!(&self.scheme, Scheme::Tls(tls) if tls.is_over)
    }

    /// The link's own cipher, unless it has TLS.
    pub fn cipher(&self) -> Option<&Cipher> {
        match &self.scheme {
            Scheme::Cipher(cipher) => Some(cipher),
            Scheme::Tls(_) => None,
        }
    }

    /// Delivers the contents of the records that these bytes complete.
    pub fn decrypt(&mut self, data: &[u8], mut deliver: impl FnMut(&[u8])) -> io::Result<()> {
        match &mut self.scheme {
            Scheme::Cipher(cipher) => cipher.decrypt(data, deliver),
            Scheme::Tls(tls) => tls.open(data).map(|plain| deliver(&plain)),
        }
    }

    /// Writes the beginning of `plain`, and returns how much that was. It counts only once the socket has all its records,
    /// so after an error the next call has to begin with the same bytes.
    pub fn write(&mut self, mut socket: &TcpStream, plain: &[u8]) -> io::Result<usize> {
        if self.unsent.is_empty() {
            let plain = &plain[..plain.len().min(PLAIN_BYTES_AT_ONCE)];
            match &mut self.scheme {
                Scheme::Cipher(cipher) => cipher.encrypt(plain, &mut self.unsent),
                Scheme::Tls(tls) => self.unsent.extend_from_slice(&tls.seal(plain)?),
            }
            (self.written, self.plain_bytes) = (0, plain.len());
        }
        while self.written < self.unsent.len() {
            self.written += socket.write(&self.unsent[self.written..])?;
        }
        clear(&mut self.unsent);
        Ok(self.plain_bytes)
    }

    /// With TLS, tells the other side that the connection ends, or why it has failed. If there is no room for that, the end
    /// of the stream has to do.
    pub fn end(&self, mut socket: &TcpStream) -> io::Result<()> {
        if let (Scheme::Tls(tls), true) = (&self.scheme, self.unsent.is_empty()) {
            let _ = socket.write(&tls.end()?);
        }
        Ok(())
    }
}
