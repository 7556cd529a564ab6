//! `core.estimates`: how much time the network is given. Python measures it.

/// `estimates.BLOCK_BYTES`.
pub const BLOCK_BYTES: usize = 64 << 10;

/// `estimates.Estimate`.
#[derive(Clone, Copy, Default)]
pub struct Estimate {
    pub round_trip: i64,
    pub block_time: i64,
    pub carrying_max: i64,
}

impl Estimate {
    pub fn carrying(&self, size: usize) -> i64 {
        (size as i128 * i128::from(self.block_time) / BLOCK_BYTES as i128).min(self.carrying_max.into()) as i64
    }

    pub fn answering(&self, size: usize) -> i64 {
        self.round_trip + self.carrying(size)
    }
}
