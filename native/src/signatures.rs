//! The signatures of clients' requests, without a call of Python.

use std::collections::{HashMap, HashSet};

use ed25519_dalek::{Signature, VerifyingKey};

use crate::multiples::PrecomputedKey;
use crate::wire::{in_place_of_request, Digest};

/// `authenticator.KNOWN_CLIENTS_MAX`.
const KNOWN_MAX: usize = 4096;
/// `authenticator.VERIFIED_MAX`.
const VERIFIED_MAX: usize = 4096;
/// A key is busy with so many valid signatures among `VERIFIED_MAX`. Its multiples cost as much as five checks.
const BUSY: usize = 16;
/// So many busy keys have their multiples: 17 MB.
const PRECOMPUTED_MAX: usize = 128;

pub struct Signatures {
    /// Stands before everything that is signed in this cluster.
    domain: Vec<u8>,
    /// None: this is no usable key.
    keys: HashMap<Digest, Option<VerifyingKey>>,
    precomputed: HashMap<Digest, PrecomputedKey>,
    /// How many of `verified` each client has signed.
    counts: HashMap<Digest, usize>,
    /// The digests of requests, each with a signature that holds, and with whether that covers the digest.
    verified: HashSet<(Digest, [u8; Signature::BYTE_SIZE], bool)>,
}

impl Signatures {
    pub fn of(domain: Vec<u8>) -> Self {
        let (keys, precomputed, counts) = Default::default();
        Signatures { domain, keys, precomputed, counts, verified: HashSet::new() }
    }

    /// Whether a signature is certainly the client's. If not, libsodium has to be asked: it takes some signatures that
    /// only their owner can make, and that are refused here. All replicas have to agree about them.
    ///
    /// It covers the `payload` of the request with this digest; without one, the digest.
    pub fn is_certain(&mut self, client: &Digest, digest: &Digest, payload: Option<&[u8]>, signature: &[u8]) -> bool {
        let Ok(signature) = Signature::from_slice(signature) else { return false };
        let signed = (*digest, signature.to_bytes(), payload.is_none());
        if self.verified.contains(&signed) {
            return true;
        }
        if !self.verifies(client, payload.unwrap_or(&in_place_of_request(digest)), &signature) {
            return false;
        }
        if self.verified.len() >= VERIFIED_MAX {
            self.forget();
        }
        self.verified.insert(signed);
        self.count(client);
        true
    }

    fn verifies(&mut self, client: &Digest, covered: &[u8], signature: &Signature) -> bool {
        let message = [&self.domain, covered].concat();
        match self.precomputed.get(client) {
            Some(key) => key.verifies(&message, signature),
            None => self.key_of(client).is_some_and(|key| key.verify_strict(&message, signature).is_ok()),
        }
    }

    fn key_of(&mut self, client: &Digest) -> Option<&VerifyingKey> {
        if self.keys.len() >= KNOWN_MAX && !self.keys.contains_key(client) {
            self.keys.clear();
        }
        self.keys.entry(*client).or_insert_with(|| usable_key(client)).as_ref()
    }

    /// Notes a valid signature. A key that is busy now gets its multiples, if there is room.
    fn count(&mut self, client: &Digest) {
        let count = self.counts.entry(*client).or_default();
        *count += 1;
        if *count == BUSY && self.precomputed.len() < PRECOMPUTED_MAX && !self.precomputed.contains_key(client) {
            let key = self.key_of(client).and_then(PrecomputedKey::of);
            self.precomputed.extend(key.map(|key| (*client, key)));
        }
    }

    /// Forgets the verified requests, and the multiples of keys that have not been busy among them.
    fn forget(&mut self) {
        let counts = std::mem::take(&mut self.counts);
        self.precomputed.retain(|client, _| counts.get(client).is_some_and(|count| *count >= BUSY));
        self.verified.clear();
    }
}

/// libsodium refuses keys that are not written in the one usual way.
fn usable_key(client: &Digest) -> Option<VerifyingKey> {
    let key = VerifyingKey::from_bytes(client).ok()?;
    (key.to_edwards().compress().as_bytes() == client).then_some(key)
}
