//! SHA-256 of eight messages at a time, one in each 32-bit lane, for processors without SHA instructions.

use std::arch::x86_64::{
    __m256i, _mm256_add_epi32 as add, _mm256_and_si256 as and, _mm256_or_si256 as or, _mm256_set1_epi32,
    _mm256_slli_epi32, _mm256_srli_epi32, _mm256_xor_si256 as xor,
};
use std::mem::transmute;

use super::sha256::digest;
use super::sha256::x86::{pad, BLOCK, CONSTANTS, INITIAL};
use super::shape::Digest;

const LANES: usize = 8;
/// With fewer busy lanes on average, hashing the messages one by one is faster.
const BUSY_LANES_MIN: usize = 4;

/// The same word of each lane.
type Words = [u32; LANES];

/// The digests of `messages`, which are left unchanged. None if the processor lacks AVX2.
pub fn digests(messages: &mut [Vec<u8>]) -> Option<Vec<Digest>> {
    if !is_x86_feature_detected!("avx2") {
        return None;
    }
    let lengths: Vec<usize> = messages.iter().map(Vec::len).collect();
    let mut digests = vec![[0; 32]; messages.len()];
    // The longest messages start first, so that the lanes finish at about the same time.
    let mut waiting: Vec<usize> = (0..messages.len()).collect();
    waiting.sort_unstable_by_key(|number| lengths[*number]);
    let mut total: usize = lengths.iter().sum();
    while let Some(&longest) = waiting.last().filter(|number| lengths[**number] * BUSY_LANES_MIN > total) {
        digests[longest] = digest(&[&messages[longest]]);
        total -= lengths[longest];
        waiting.pop();
    }
    for number in &waiting {
        pad(&mut messages[*number]);
    }
    // SAFETY: the processor has AVX2.
    unsafe { hash_padded(messages, waiting, &mut digests) };
    for (message, length) in messages.iter_mut().zip(lengths) {
        message.truncate(length);
    }
    Some(digests)
}

/// Hashes the `waiting` messages, last first. A lane takes the next one as soon as it is free.
#[target_feature(enable = "avx2")]
unsafe fn hash_padded(messages: &[Vec<u8>], mut waiting: Vec<usize>, digests: &mut [Digest]) {
    let mut lanes: [Option<(usize, &[u8])>; LANES] = [None; LANES];
    let (mut state, mut block) = ([[0u32; LANES]; 8], [[0u32; LANES]; 16]);
    loop {
        for (index, lane) in lanes.iter_mut().enumerate() {
            if let Some((number, _)) = lane.take_if(|(_, rest)| rest.is_empty()) {
                for (bytes, words) in digests[number].chunks_exact_mut(4).zip(&state) {
                    bytes.copy_from_slice(&words[index].to_be_bytes());
                }
            }
            if lane.is_none() {
                *lane = waiting.pop().map(|number| (number, &messages[number][..]));
                state.iter_mut().zip(INITIAL).for_each(|(words, word)| words[index] = word);
            }
            if let Some((_, rest)) = lane {
                for (words, bytes) in block.iter_mut().zip(rest[..BLOCK].chunks_exact(4)) {
                    words[index] = u32::from_be_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]);
                }
                *rest = &rest[BLOCK..];
            }
        }
        if lanes.iter().all(Option::is_none) {
            return;
        }
        compress(&mut state, &block);
    }
}

/// The XOR of a vector's right rotations by each of the given numbers of bits.
macro_rules! rotations {
    ($words:expr, $bits:literal) => {
        or(_mm256_srli_epi32($words, $bits), _mm256_slli_epi32($words, 32 - $bits))
    };
    ($words:expr, $bits:literal, $($more:literal),+) => {
        xor(rotations!($words, $bits), rotations!($words, $($more),+))
    };
}

/// The compression function of SHA-256 in each lane.
#[target_feature(enable = "avx2")]
unsafe fn compress(state: &mut [Words; 8], block: &[Words; 16]) {
    let mut schedule = transmute::<[Words; 16], [__m256i; 16]>(*block);
    let before = transmute::<[Words; 8], [__m256i; 8]>(*state);
    let mut v = before;
    for (round, constant) in CONSTANTS.into_iter().enumerate() {
        if round >= 16 {
            let (early, late) = (schedule[(round + 1) % 16], schedule[(round + 14) % 16]);
            let sigma0 = xor(rotations!(early, 7, 18), _mm256_srli_epi32(early, 3));
            let sigma1 = xor(rotations!(late, 17, 19), _mm256_srli_epi32(late, 10));
            schedule[round % 16] = add(add(schedule[round % 16], sigma0), add(schedule[(round + 9) % 16], sigma1));
        }
        let input = add(schedule[round % 16], _mm256_set1_epi32(i32::from_ne_bytes(constant.to_ne_bytes())));
        let choice = xor(v[6], and(v[4], xor(v[5], v[6])));
        let majority = or(and(v[0], v[1]), and(v[2], or(v[0], v[1])));
        let first = add(add(v[7], input), add(choice, rotations!(v[4], 6, 11, 25)));
        let second = add(majority, rotations!(v[0], 2, 13, 22));
        v = [add(first, second), v[0], v[1], v[2], add(v[3], first), v[4], v[5], v[6]];
    }
    for (index, words) in state.iter_mut().enumerate() {
        *words = transmute::<__m256i, Words>(add(before[index], v[index]));
    }
}
