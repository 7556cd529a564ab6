//! Replaces the process when a call does not react to `runtime.interrupts`, as in C code that keeps Python's lock.
//!
//! That is only a crash. The next process finds the call in the file of `runtime.disk.attempts`, and reports it.

use std::ffi::{c_char, c_int, CString};
use std::fs::File;
use std::io::Read;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc::{channel, RecvTimeoutError, Sender};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use pyo3::buffer::PyBuffer;
use pyo3::prelude::*;

use crate::clocks;
use crate::replica::attempts::{running_call, Running};

const INTERVAL: Duration = Duration::from_millis(100);
/// `interrupts.WAIT_FACTOR`.
const WAIT_FACTOR: i64 = 10;
/// The places in `Executing.watchdog_cells`.
const HEARTBEAT: usize = 0;
const LIMIT_FACTOR: usize = 1;
const SIGNALS_TO_STOP: [c_int; 2] = [libc::SIGINT, libc::SIGTERM];

static IS_STOPPING: AtomicBool = AtomicBool::new(false);
static PYTHONS_HANDLER: AtomicUsize = AtomicUsize::new(0);

#[pyclass(frozen, module = "quorate_native")]
pub struct Watchdog(Mutex<Option<Sender<()>>>);

#[pymethods]
impl Watchdog {
    /// `limit` and `grace` are in microseconds.
    #[new]
    fn new(
        file: PyBuffer<u8>,
        cells: PyBuffer<i64>,
        limit: i64,
        grace: i64,
        command: Vec<Vec<u8>>,
        environment: Vec<Vec<u8>>,
    ) -> PyResult<Self> {
        assert!(cells.item_count() > LIMIT_FACTOR, "the cells are whole");
        let strings = |all: Vec<Vec<u8>>| all.into_iter().map(CString::new).collect::<Result<Vec<_>, _>>();
        let (command, environment, (sender, stopped)) = (strings(command)?, strings(environment)?, channel());
        observe_stop_signals();
        std::thread::Builder::new().name("watchdog".into()).spawn(move || {
            // Memory may run out later.
            let (arguments, variables) = (pointers(&command), pointers(&environment));
            // SAFETY: the array is not resized while the buffer lives, and has these places.
            let cell = |place| unsafe { cells.buf_ptr().cast::<i64>().add(place).read_volatile() };
            let (mut seen, mut since, mut waited) = (None, 0, 0);
            while stopped.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let (call, now) = (running_call(&file), clocks::cpu());
                if seen.replace((call, cell(HEARTBEAT))) != seen {
                    (since, waited) = (now, 0);
                } else if call.is_some() && !is_main_thread_runnable() {
                    waited += INTERVAL.as_micros() as i64; // no clock is read, as a paused machine is no reason
                }
                let Some(Running { is_replay, .. }) = call else { continue };
                let overdue = (now - since - grace).max((waited - grace).div_euclid(WAIT_FACTOR));
                let factor = if is_replay { 0 } else { cell(LIMIT_FACTOR) };
                if overdue >= 0 && IS_STOPPING.load(Relaxed) {
                    // SAFETY: this ends the process, and runs nothing more.
                    unsafe { libc::_exit(0) }
                }
                if factor > 0 && overdue >= limit.saturating_mul(factor) {
                    replace_process(&arguments, &variables);
                }
            }
        })?;
        Ok(Watchdog(Mutex::new(Some(sender))))
    }

    fn stop(&self) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).take();
    }
}

/// `system.is_main_thread_runnable`, without Python's lock or an allocation.
fn is_main_thread_runnable() -> bool {
    let mut stat = [0; 64];
    let _ = File::open("/proc/self/stat").and_then(|mut file| file.read(&mut stat));
    stat.rsplit(|&byte| byte == b')').next().is_some_and(|rest| rest.starts_with(b" R"))
}

/// Python's own handler only sets a flag for the interpreter, which `exec` would lose.
fn observe_stop_signals() {
    extern "C" fn on_stop(number: c_int) {
        IS_STOPPING.store(true, Relaxed);
        // SAFETY: it was stored before this handler was installed, and CPython's handler takes only the number.
        unsafe { std::mem::transmute::<usize, extern "C" fn(c_int)>(PYTHONS_HANDLER.load(Relaxed))(number) }
    }
    let own = on_stop as extern "C" fn(c_int) as usize;
    for number in SIGNALS_TO_STOP {
        // SAFETY: the kernel fills in the action, which is installed again with only its handler changed.
        unsafe {
            let mut action: libc::sigaction = std::mem::zeroed();
            libc::sigaction(number, std::ptr::null(), &mut action);
            if ![libc::SIG_DFL, libc::SIG_IGN, own].contains(&action.sa_sigaction) {
                PYTHONS_HANDLER.store(std::mem::replace(&mut action.sa_sigaction, own), Relaxed);
                libc::sigaction(number, &action, std::ptr::null_mut());
            }
        }
    }
}

/// `lifetime.reexec`.
fn replace_process(arguments: &[*const c_char], variables: &[*const c_char]) -> ! {
    // SAFETY: both lists end with a null pointer, and their strings outlive this call.
    unsafe {
        let mut blocked: libc::sigset_t = std::mem::zeroed();
        for number in SIGNALS_TO_STOP {
            libc::sigaddset(&mut blocked, number);
        }
        libc::pthread_sigmask(libc::SIG_BLOCK, &blocked, std::ptr::null_mut());
        libc::signal(libc::SIGVTALRM, libc::SIG_IGN); // the timer survives `exec`, and its handler does not
        libc::execve(arguments[0], arguments.as_ptr(), variables.as_ptr());
        libc::_exit(3)
    }
}

fn pointers(strings: &[CString]) -> Vec<*const c_char> {
    strings.iter().map(|one| one.as_ptr()).chain([std::ptr::null()]).collect()
}
