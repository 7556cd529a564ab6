//! Checks the signatures of a key that is used often, with multiples of it that were computed beforehand. It is the
//! equation of `VerifyingKey::verify_strict`, without its 253 doublings. Nothing here is secret, so its time may vary.

use std::sync::LazyLock;

use curve25519_dalek::constants::ED25519_BASEPOINT_POINT;
use curve25519_dalek::traits::Identity;
use curve25519_dalek::{EdwardsPoint, Scalar};
use ed25519_dalek::{Signature, VerifyingKey};
use sha2::{Digest as _, Sha512};

/// A scalar is below 2^253. Two more bits leave room for the last carry.
const SCALAR_BITS: usize = 255;
/// 379 KB.
static BASE: LazyLock<Multiples> = LazyLock::new(|| Multiples::of(ED25519_BASEPOINT_POINT, 7));

/// A key with its multiples, which take 131 KB.
pub struct PrecomputedKey {
    bytes: [u8; 32],
    negated: Multiples,
}

impl PrecomputedKey {
    /// None: the key is of small order, and so has no valid signatures.
    pub fn of(key: &VerifyingKey) -> Option<Self> {
        (!key.is_weak()).then(|| PrecomputedKey { bytes: key.to_bytes(), negated: Multiples::of(-key.to_edwards(), 5) })
    }

    /// Whether R is [S]B - [k]A, written in the usual way and not of small order, and S is below the group's order.
    pub fn verifies(&self, message: &[u8], signature: &Signature) -> bool {
        let Some(s) = Scalar::from_canonical_bytes(*signature.s_bytes()).into_option() else { return false };
        let hash = Sha512::new().chain_update(signature.r_bytes()).chain_update(self.bytes).chain_update(message);
        let k = Scalar::from_bytes_mod_order_wide(&hash.finalize().into());
        let r = BASE.times(&s) + self.negated.times(&k);
        r.compress().as_bytes() == signature.r_bytes() && !r.is_small_order()
    }
}

/// For each place of a number with signed digits of so many bits: a point times each positive digit at that place.
struct Multiples {
    bits: usize,
    points: Vec<EdwardsPoint>,
}

impl Multiples {
    fn of(mut unit: EdwardsPoint, bits: usize) -> Self {
        let (places, half) = (SCALAR_BITS.div_ceil(bits), 1 << (bits - 1));
        let mut points = Vec::with_capacity(places * half);
        for _ in 0..places {
            let mut multiple = EdwardsPoint::identity();
            for _ in 0..half {
                multiple += unit;
                points.push(multiple);
            }
            unit = multiple + multiple;
        }
        Multiples { bits, points }
    }

    /// The point times a scalar. A digit above half of the base is taken as a negative one, and one is carried.
    fn times(&self, scalar: &Scalar) -> EdwardsPoint {
        let (base, half) = (1 << self.bits, 1 << (self.bits - 1));
        let mut bytes = [0; 33];
        bytes[..32].copy_from_slice(scalar.as_bytes());
        // Many keys' multiples do not fit the CPU's caches. Read before any is added, they are loaded in parallel.
        let (mut terms, mut carry) = (Vec::with_capacity(self.points.len() / half), 0);
        for (place, row) in self.points.chunks_exact(half).enumerate() {
            let (byte, bit) = (place * self.bits / 8, place * self.bits % 8);
            let digit = usize::from(u16::from_le_bytes([bytes[byte], bytes[byte + 1]]) >> bit) % base + carry;
            carry = usize::from(digit > half);
            match digit % base {
                0 => (),
                digit if digit <= half => terms.push((row[digit - 1], false)),
                digit => terms.push((row[base - digit - 1], true)),
            }
        }
        terms.iter().fold(
            EdwardsPoint::identity(),
            |sum, (point, is_negative)| if *is_negative { sum - point } else { sum + point },
        )
    }
}
