//! The machine's clocks, in microseconds.

/// `net.alarm.microseconds_now`: the time since a moment in the past. Nobody can set this clock.
pub fn monotonic() -> i64 {
    read(libc::CLOCK_MONOTONIC)
}

/// `runtime.ports.SystemClock.wall`: the time of day.
pub fn wall() -> i64 {
    read(libc::CLOCK_REALTIME)
}

/// The CPU time of this process.
pub fn cpu() -> i64 {
    read(libc::CLOCK_PROCESS_CPUTIME_ID)
}

fn read(clock: libc::clockid_t) -> i64 {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the kernel writes the time into this place, which lives as long as the call. It cannot fail, as Linux has
    // these clocks.
    unsafe { libc::clock_gettime(clock, &mut time) };
    time.tv_sec * 1_000_000 + time.tv_nsec / 1000
}
