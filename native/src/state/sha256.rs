//! SHA-256 of long messages, and of several at a time.
//!
//! The processor's SHA instructions wait for each other within one message. Two messages at a time take little longer than
//! one.

use super::shape::Digest;

/// The digest of these parts, one behind the other. Without SHA instructions `ring` is much quicker than `sha2`.
pub fn digest(parts: &[&[u8]]) -> Digest {
    let mut hash = ring::digest::Context::new(&ring::digest::SHA256);
    parts.iter().for_each(|part| hash.update(part));
    hash.finish().as_ref().try_into().expect("a digest is as long as that")
}

/// The digests of some messages. The buffers are the caller's, and come back as they were.
pub fn digests(messages: &mut [Vec<u8>]) -> Vec<Digest> {
    #[cfg(target_arch = "x86_64")]
    if x86::is_supported() {
        return x86::digests(messages);
    } else if let Some(digests) = super::sha256_avx2::digests(messages) {
        return digests;
    }
    messages.iter().map(|message| digest(&[message])).collect()
}

#[cfg(target_arch = "x86_64")]
pub(super) mod x86 {
    use std::arch::is_x86_feature_detected;
    use std::arch::x86_64::*;

    use super::Digest;

    pub const BLOCK: usize = 64;

    /// The state of a message that is being hashed, in the order in which the instructions want it.
    type State = [__m128i; 2];

    pub const INITIAL: [u32; 8] =
        [0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a, 0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19];

    pub const CONSTANTS: [u32; 64] = [
        0x428a2f98, 0x71374491, 0xb5c0fbcf, 0xe9b5dba5, 0x3956c25b, 0x59f111f1, 0x923f82a4, 0xab1c5ed5, 0xd807aa98,
        0x12835b01, 0x243185be, 0x550c7dc3, 0x72be5d74, 0x80deb1fe, 0x9bdc06a7, 0xc19bf174, 0xe49b69c1, 0xefbe4786,
        0x0fc19dc6, 0x240ca1cc, 0x2de92c6f, 0x4a7484aa, 0x5cb0a9dc, 0x76f988da, 0x983e5152, 0xa831c66d, 0xb00327c8,
        0xbf597fc7, 0xc6e00bf3, 0xd5a79147, 0x06ca6351, 0x14292967, 0x27b70a85, 0x2e1b2138, 0x4d2c6dfc, 0x53380d13,
        0x650a7354, 0x766a0abb, 0x81c2c92e, 0x92722c85, 0xa2bfe8a1, 0xa81a664b, 0xc24b8b70, 0xc76c51a3, 0xd192e819,
        0xd6990624, 0xf40e3585, 0x106aa070, 0x19a4c116, 0x1e376c08, 0x2748774c, 0x34b0bcb5, 0x391c0cb3, 0x4ed8aa4a,
        0x5b9cca4f, 0x682e6ff3, 0x748f82ee, 0x78a5636f, 0x84c87814, 0x8cc70208, 0x90befffa, 0xa4506ceb, 0xbef9a3f7,
        0xc67178f2,
    ];

    pub fn is_supported() -> bool {
        is_x86_feature_detected!("sha") && is_x86_feature_detected!("sse4.1") && is_x86_feature_detected!("ssse3")
    }

    /// A message that is being hashed.
    struct Lane<'message> {
        number: usize,
        state: State,
        rest: &'message [u8],
    }

    pub fn digests(messages: &mut [Vec<u8>]) -> Vec<Digest> {
        let lengths: Vec<usize> = messages.iter().map(Vec::len).collect();
        messages.iter_mut().for_each(pad);
        let mut digests = vec![[0; 32]; messages.len()];
        // SAFETY: `is_supported` has said that the processor has the instructions.
        unsafe {
            let mut waiting = messages.iter().enumerate().map(|(number, rest)| Lane { number, state: first(), rest });
            let mut lanes = [waiting.next(), waiting.next()];
            while let [Some(one), Some(other)] = &mut lanes {
                let size = one.rest.len().min(other.rest.len());
                compress([&mut one.state, &mut other.state], [&one.rest[..size], &other.rest[..size]]);
                (one.rest, other.rest) = (&one.rest[size..], &other.rest[size..]);
                for lane in &mut lanes {
                    if let Some(done) = lane.take_if(|lane| lane.rest.is_empty()) {
                        digests[done.number] = digest_of(done.state);
                        *lane = waiting.next();
                    }
                }
            }
            for lane in lanes.iter_mut().flatten() {
                compress([&mut lane.state], [lane.rest]);
                digests[lane.number] = digest_of(lane.state);
            }
        }
        for (message, length) in messages.iter_mut().zip(lengths) {
            message.truncate(length);
        }
        digests
    }

    /// Makes whole blocks of a message, as the standard says.
    pub fn pad(message: &mut Vec<u8>) {
        let bits = 8 * message.len() as u64;
        message.push(0x80);
        message.resize((message.len() + 8).next_multiple_of(BLOCK) - 8, 0);
        message.extend_from_slice(&bits.to_be_bytes());
    }

    // SAFETY of this and the following unsafe functions: they use instructions that `is_supported` has to find first.
    #[target_feature(enable = "sse2")]
    unsafe fn first() -> State {
        let [a, b, c, d, e, f, g, h] = INITIAL.map(|word| word as i32);
        [_mm_set_epi32(a, b, e, f), _mm_set_epi32(c, d, g, h)]
    }

    fn digest_of(state: State) -> Digest {
        // SAFETY: both are 32 bytes, and every value is one of numbers.
        let [f, e, b, a, h, g, d, c] = unsafe { std::mem::transmute::<State, [u32; 8]>(state) };
        let mut digest = [0; 32];
        for (word, place) in [a, b, c, d, e, f, g, h].into_iter().zip(digest.chunks_exact_mut(4)) {
            place.copy_from_slice(&word.to_be_bytes());
        }
        digest
    }

    /// Hashes equally many blocks of each message.
    #[target_feature(enable = "sha,sse2,ssse3,sse4.1")]
    unsafe fn compress<const LANES: usize>(states: [&mut State; LANES], messages: [&[u8]; LANES]) {
        let big_endian = _mm_set_epi64x(0x0c0d_0e0f_0809_0a0b, 0x0405_0607_0001_0203);
        let mut present: [State; LANES] = std::array::from_fn(|lane| *states[lane]);
        for block in 0..messages[0].len() / BLOCK {
            let before = present;
            let mut words = [[_mm_setzero_si128(); 4]; LANES];
            for round in 0..4 {
                for lane in 0..LANES {
                    // SAFETY: the slice has panicked if there are fewer than 16 bytes. They need not be aligned.
                    let bytes = &messages[lane][block * BLOCK + 16 * round..][..16];
                    words[lane][round] = _mm_shuffle_epi8(_mm_loadu_si128(bytes.as_ptr().cast()), big_endian);
                    four_rounds(&mut present[lane], words[lane][round], round);
                }
            }
            for group in 1..4 {
                for round in 0..4 {
                    for lane in 0..LANES {
                        let words = &mut words[lane];
                        let (second, third, last) =
                            (words[(round + 1) % 4], words[(round + 2) % 4], words[(round + 3) % 4]);
                        let sum =
                            _mm_add_epi32(_mm_sha256msg1_epu32(words[round], second), _mm_alignr_epi8(last, third, 4));
                        words[round] = _mm_sha256msg2_epu32(sum, last);
                        four_rounds(&mut present[lane], words[round], 4 * group + round);
                    }
                }
            }
            for lane in 0..LANES {
                for half in 0..2 {
                    present[lane][half] = _mm_add_epi32(present[lane][half], before[lane][half]);
                }
            }
        }
        for (state, present) in states.into_iter().zip(present) {
            *state = present;
        }
    }

    #[inline]
    #[target_feature(enable = "sha,sse2,ssse3,sse4.1")]
    unsafe fn four_rounds(state: &mut State, words: __m128i, round: usize) {
        // SAFETY: there are 64 constants, and `round` is less than 16.
        let constants = _mm_loadu_si128(CONSTANTS.as_ptr().add(4 * round).cast());
        let words = _mm_add_epi32(words, constants);
        let [abef, cdgh] = *state;
        let cdgh = _mm_sha256rnds2_epu32(cdgh, abef, words);
        let abef = _mm_sha256rnds2_epu32(abef, cdgh, _mm_shuffle_epi32(words, 0x0e));
        *state = [abef, cdgh];
    }
}
