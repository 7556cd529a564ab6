//! The encryption of a link after its handshake: `net.cipher`.

use std::io;

use ring::aead::{Aad, LessSafeKey, Nonce, UnboundKey, AES_256_GCM, NONCE_LEN};

use crate::links::stream::Input;

const KEY_BYTES: usize = 32;
const TAG_BYTES: usize = 16;
const PLAIN_BYTES_MAX: usize = 16 << 10;
const RECORDS_PER_KEY: u64 = 1 << 16;
const REKEY_NONCE: u64 = 0xffff_ffff_ffff_ffff;

pyo3::import_exception!(quorate.net.cipher, InvalidRecord);

pub type Key = [u8; KEY_BYTES];

/// The key and the counter of one direction.
struct CipherState {
    key: LessSafeKey,
    count: u64,
}

impl CipherState {
    fn new(key: &Key) -> Self {
        CipherState { key: aes_gcm(key), count: 0 }
    }

    /// Calls `work` with the key and the nonce of the next record.
    fn advance<T>(&mut self, work: impl FnOnce(&LessSafeKey, Nonce) -> T) -> T {
        let result = work(&self.key, nonce(self.count));
        self.count += 1;
        if self.count % RECORDS_PER_KEY == 0 {
            let mut next = [0; KEY_BYTES];
            encrypt_in_place(&self.key, nonce(REKEY_NONCE), &mut next);
            self.key = aes_gcm(&next);
        }
        result
    }
}

pub struct Cipher {
    sending: CipherState,
    receiving: CipherState,
    records: Input,
}

impl Cipher {
    pub fn new(sending: &Key, receiving: &Key) -> Self {
        Cipher {
            sending: CipherState::new(sending),
            receiving: CipherState::new(receiving),
            records: Input::new(PLAIN_BYTES_MAX + TAG_BYTES),
        }
    }

    pub fn records_received(&self) -> u64 {
        self.receiving.count
    }

    /// Appends the records that carry `data`.
    pub fn encrypt(&mut self, data: &[u8], records: &mut Vec<u8>) {
        for plain in data.chunks(PLAIN_BYTES_MAX) {
            records.extend_from_slice(&((plain.len() + TAG_BYTES) as u32).to_be_bytes());
            let start = records.len();
            records.extend_from_slice(plain);
            let tag = self.sending.advance(|key, nonce| encrypt_in_place(key, nonce, &mut records[start..]));
            records.extend_from_slice(&tag);
        }
    }

    /// Delivers the contents of the records that `data` completes. An error ends the link.
    pub fn decrypt(&mut self, data: &[u8], mut deliver: impl FnMut(&[u8])) -> io::Result<()> {
        let invalid = || io::Error::other(InvalidRecord::new_err(()));
        self.records.add(data);
        while let Some(record) = self.records.next().map_err(|_| invalid())? {
            let plain = self.receiving.advance(|key, nonce| key.open_in_place(nonce, Aad::empty(), record));
            deliver(plain.map_err(|_| invalid())?);
        }
        Ok(())
    }
}

fn aes_gcm(key: &Key) -> LessSafeKey {
    LessSafeKey::new(UnboundKey::new(&AES_256_GCM, key).expect("the key has the size of AES-256"))
}

fn nonce(count: u64) -> Nonce {
    let mut bytes = [0; NONCE_LEN];
    bytes[NONCE_LEN - size_of::<u64>()..].copy_from_slice(&count.to_be_bytes());
    Nonce::assume_unique_for_key(bytes)
}

/// Returns the tag.
fn encrypt_in_place(key: &LessSafeKey, nonce: Nonce, data: &mut [u8]) -> [u8; TAG_BYTES] {
    let tag = key.seal_in_place_separate_tag(nonce, Aad::empty(), data).expect("a record is far below AES-GCM's limit");
    tag.as_ref().try_into().expect("the tag has the size of AES-GCM's")
}
