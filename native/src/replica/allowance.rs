//! Limits the time that a replica spends on taking its state over from Python.
//!
//! Each take-over reads all waiting requests, and copies parked proposals. A liar can ask for one with two
//! small messages: one that only Python handles, and a vote. So take-overs are paid from an allowance, which grows with
//! time and with each turn that the compiled rules save Python. While it is used up, Python's rules keep the state.
//!
//! All amounts are estimated microseconds. Nothing is timed, so a simulated world replays exactly.

/// What it costs to take over a state without requests, and to give it back.
const TAKE_OVER: i64 = 20;
/// What each request adds to that, besides its operations. The same for a proposal and its bytes.
const FRAME: i64 = 3;
const OPERATIONS_PER_MICROSECOND: i64 = 100;
const BYTES_PER_MICROSECOND: i64 = 1000;
/// What the cheapest turn saves when it is compiled.
const TURN: i64 = 20;
/// The allowance grows by one microsecond in every 50, which is 2 % of the time.
const TIME_PARTS: i64 = 50;
/// The most that can be saved up.
const SAVED_MAX: i64 = 10_000;

#[derive(Default)]
pub struct Allowance {
    /// What was spent and is not yet earned back.
    spent: i64,
    /// The time that has passed up to this moment is counted.
    counted_until: i64,
}

impl Allowance {
    /// Whether the state may be taken over now.
    pub fn is_left(&mut self, now: i64) -> bool {
        self.earn((now / TIME_PARTS - self.counted_until / TIME_PARTS).max(0));
        self.counted_until = now;
        self.spent < SAVED_MAX
    }

    pub fn pay_for_take_over(&mut self) {
        self.spent += TAKE_OVER;
    }

    /// A request with so many operations is read from Python. Its bytes are neither copied nor hashed.
    pub fn pay_for_request(&mut self, operations: usize) {
        self.spent += FRAME + operations as i64 / OPERATIONS_PER_MICROSECOND;
    }

    /// A proposal of so many bytes is read from Python.
    pub fn pay_for_proposal(&mut self, bytes: usize) {
        self.spent += FRAME + bytes as i64 / BYTES_PER_MICROSECOND;
    }

    pub fn earn_for_turn(&mut self) {
        self.earn(TURN);
    }

    fn earn(&mut self, amount: i64) {
        self.spent = (self.spent - amount).max(0);
    }
}
