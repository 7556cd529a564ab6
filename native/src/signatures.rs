//! The signatures of clients' requests, without a call of Python.

use std::collections::{HashMap, HashSet};

use ed25519_dalek::{Signature, VerifyingKey};

use crate::wire::{in_place_of_request, Digest};

/// `authenticator.KNOWN_CLIENTS_MAX`.
const KNOWN_MAX: usize = 4096;
/// `authenticator.VERIFIED_MAX`.
const VERIFIED_MAX: usize = 4096;

pub struct Signatures {
    /// Stands before everything that is signed in this cluster.
    domain: Vec<u8>,
    /// None: this is no usable key.
    keys: HashMap<Digest, Option<VerifyingKey>>,
    /// The digests of requests, each with a signature that holds, and with whether that covers the digest.
    verified: HashSet<(Digest, [u8; Signature::BYTE_SIZE], bool)>,
}

impl Signatures {
    pub fn of(domain: Vec<u8>) -> Self {
        Signatures { domain, keys: HashMap::new(), verified: HashSet::new() }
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
            self.verified.clear();
        }
        self.verified.insert(signed);
        true
    }

    fn verifies(&mut self, client: &Digest, covered: &[u8], signature: &Signature) -> bool {
        if self.keys.len() >= KNOWN_MAX && !self.keys.contains_key(client) {
            self.keys.clear();
        }
        let Some(key) = self.keys.entry(*client).or_insert_with(|| usable_key(client)) else { return false };
        key.verify_strict(&[&self.domain, covered].concat(), signature).is_ok()
    }
}

/// libsodium refuses keys that are not written in the one usual way.
fn usable_key(client: &Digest) -> Option<VerifyingKey> {
    let key = VerifyingKey::from_bytes(client).ok()?;
    (key.to_edwards().compress().as_bytes() == client).then_some(key)
}
