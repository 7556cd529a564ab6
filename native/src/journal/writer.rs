//! Commits votes to the disk in a thread of its own, without Python.

use std::io;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use super::event::Event;
use super::record::Record;
use super::votes::{Extent, Location, Manner, Votes};

/// What nobody waits for is on disk after about this time.
const LEISURE: Duration = Duration::from_millis(5);
/// So many records may wait for the next commit.
const KEPT_BACK_MAX: usize = 64;
const FAILED: &str = "the thread that writes votes has failed";

/// How far the journal is.
#[derive(Clone, Copy, Default, PartialEq)]
pub struct News {
    /// All commits up to this one are as durable as the cluster's setting promises.
    pub finished: u64,
    /// The number of the error for which nothing can be written at the moment; 0: it can.
    pub trouble: i32,
    /// The latest stable checkpoint that they name.
    pub stable: u64,
}

/// The votes of one replica. All methods may be called from any thread.
#[derive(Clone)]
pub struct Journal {
    shared: Arc<Shared>,
}

struct Shared {
    manner: Manner,
    votes: Mutex<Votes>,
    desk: Mutex<Desk>,
    /// Something on the desk has changed.
    changed: Condvar,
    event: Event,
}

/// What the thread has to do, and what it has done.
#[derive(Default)]
struct Desk {
    /// The commits that wait, in order.
    waiting: Vec<Commit>,
    /// Records on which nothing depends yet. The next commit begins with them.
    kept_back: Vec<Record>,
    /// The number of the last commit.
    last: u64,
    news: News,
    /// So many states were announced.
    states: u64,
    /// So many of them are on disk.
    states_written: u64,
    /// When to write and sync what nobody waits for.
    leisure_ends: Option<Instant>,
    /// The file has to be written anew.
    is_damaged: bool,
    is_closing: bool,
    /// The thread has found a defect of its own.
    has_failed: bool,
}

struct Commit {
    records: Vec<Record>,
    /// So many states have to be on disk before it.
    after_states: u64,
    number: u64,
    stable: u64,
}

enum Job {
    Write(Commit),
    Rewrite,
    Sync,
}

impl Journal {
    /// Begins with these records. The first commit writes them into a new file.
    pub fn new(location: Location, manner: Manner, records: Vec<Record>) -> io::Result<(Self, JoinHandle<()>)> {
        let shared = Arc::new(Shared {
            manner,
            votes: Mutex::new(Votes::new(location, manner, records)),
            desk: Mutex::default(),
            changed: Condvar::new(),
            event: Event::new()?,
        });
        let own = shared.clone();
        let thread = thread::Builder::new().name("votes".into()).spawn(move || {
            let _alarm = Alarm(&own);
            own.work();
        })?;
        Ok((Journal { shared }, thread))
    }

    /// Commits records. Returns the number of the commit, and whether it is finished already: a quick disk is waited for.
    /// Commits finish in order. What names a state waits until every state that was announced before is on disk.
    pub fn commit(&self, mut records: Vec<Record>) -> (u64, bool) {
        let mut desk = self.desk();
        if !desk.kept_back.is_empty() {
            desk.kept_back.append(&mut records);
            records = std::mem::take(&mut desk.kept_back);
            desk.leisure_ends = Some(Instant::now() + LEISURE);
        }
        if records.is_empty() {
            return (desk.last, desk.news.finished == desk.last);
        }
        desk.last += 1;
        let number = desk.last;
        let stable = records.iter().map(|record| record.stable).max().unwrap_or(0);
        let names_a_state = records.iter().any(|record| record.names_a_state);
        let is_free = !names_a_state && !desk.is_damaged && desk.news.finished + 1 == number;
        if is_free && self.shared.commit_at_once(&mut records) {
            desk.news.finished = number;
            if !self.shared.manner.is_synced {
                self.shared.begin_leisure(&mut desk);
            }
            return (number, true);
        }
        let after_states = if names_a_state { desk.states } else { 0 };
        desk.waiting.push(Commit { records, after_states, number, stable });
        self.shared.changed.notify_one();
        (number, false)
    }

    /// Takes records on which nothing depends yet. The next commit writes them too, so they cost no sync of their own. If
    /// none comes soon the thread writes them. False: they have to be committed, and are left.
    pub fn keep_back(&self, records: &mut Vec<Record>) -> bool {
        let mut desk = self.desk();
        let has_room = desk.kept_back.len() + records.len() <= KEPT_BACK_MAX;
        if !self.shared.manner.is_synced || !has_room || records.iter().any(|record| record.names_a_state) {
            return false;
        }
        desk.kept_back.append(records);
        self.shared.begin_leisure(&mut desk);
        true
    }

    /// A descriptor that can be read when there is news.
    pub fn descriptor(&self) -> i32 {
        self.shared.event.descriptor()
    }

    /// How far the journal is. The descriptor cannot be read any more until there is something new.
    pub fn news(&self) -> News {
        self.shared.event.clear();
        self.desk().news
    }

    /// The number of the latest commit that is finished.
    pub fn finished(&self) -> u64 {
        self.desk().news.finished
    }

    /// A state is being written. Records that name a state wait for it from now on.
    pub fn announce_state(&self) {
        self.shared.desk().states += 1;
    }

    /// The next of the states that were announced is on disk.
    pub fn state_written(&self) {
        self.shared.desk().states_written += 1;
        self.shared.changed.notify_one();
    }

    /// The file is damaged. Everything in it is in memory too, and is written into a new one.
    pub fn rewrite(&self) {
        self.shared.desk().is_damaged = true;
        self.shared.changed.notify_one();
    }

    /// What is written of the file. It waits for a write that is in progress.
    pub fn extent(&self) -> Option<Extent> {
        self.shared.votes().extent()
    }

    /// What is kept, in the order in which it was written last.
    pub fn records(&self) -> Vec<Vec<u8>> {
        self.shared.votes().records().into_iter().map(<[u8]>::to_vec).collect()
    }

    /// Lets the thread finish what it can. What the disk refuses is given up, and what waits for a state.
    pub fn close(&self) {
        self.shared.desk().is_closing = true;
        self.shared.changed.notify_one();
    }

    /// The desk, if there is still somebody who works on it.
    fn desk(&self) -> MutexGuard<'_, Desk> {
        let desk = self.shared.desk();
        if desk.has_failed {
            drop(desk); // others may still want to close the journal
            panic!("{FAILED}");
        }
        desk
    }
}

impl Shared {
    fn desk(&self) -> MutexGuard<'_, Desk> {
        self.desk.lock().expect(FAILED)
    }

    fn votes(&self) -> MutexGuard<'_, Votes> {
        self.votes.lock().expect(FAILED)
    }

    /// Commits records without the thread, if that takes no time worth mentioning. If the system refuses them they are
    /// applied, and the commit that is left writes a new file.
    fn commit_at_once(&self, records: &mut Vec<Record>) -> bool {
        match self.votes.try_lock() {
            Ok(mut votes) if votes.is_quick(records) => votes.commit(std::mem::take(records)).is_ok(),
            _ => false,
        }
    }

    // ------------------------------------------------------------------------------------------ in the thread

    fn work(&self) {
        while let Some(job) = self.next_job() {
            let is_done = match job {
                Job::Write(commit) => self.write(commit),
                Job::Rewrite => self.mend(),
                Job::Sync => self.sync(),
            };
            if !is_done {
                return;
            }
        }
    }

    /// Waits until there is something to do. None: the journal closes, and nothing is left that could be done.
    fn next_job(&self) -> Option<Job> {
        let mut desk = self.desk();
        loop {
            if desk.is_damaged {
                return Some(Job::Rewrite);
            }
            if let Some(commit) = desk.take_ready() {
                return Some(Job::Write(commit));
            }
            let left = desk.leisure_ends.map(|time| time.saturating_duration_since(Instant::now()));
            desk = match left {
                Some(left) if left.is_zero() || desk.is_closing => {
                    desk.leisure_ends = None;
                    if !self.manner.is_synced {
                        return Some(Job::Sync);
                    }
                    desk.commit_kept_back();
                    desk
                }
                Some(left) => self.changed.wait_timeout(desk, left).expect(FAILED).0,
                None if desk.is_closing => return None,
                None => self.changed.wait(desk).expect(FAILED),
            };
        }
    }

    fn write(&self, commit: Commit) -> bool {
        let is_written = self.insist(|votes| votes.commit(commit.records));
        if is_written {
            let mut desk = self.desk();
            desk.news.finished = commit.number;
            desk.news.stable = desk.news.stable.max(commit.stable);
            if !self.manner.is_synced {
                self.begin_leisure(&mut desk);
            }
            self.event.set();
        }
        is_written
    }

    fn mend(&self) -> bool {
        let is_written = self.insist(Votes::rewrite);
        self.desk().is_damaged = false;
        is_written
    }

    /// There is something that nobody waits for. The thread sees to it after a while.
    fn begin_leisure(&self, desk: &mut Desk) {
        if desk.leisure_ends.is_none() {
            desk.leisure_ends = Some(Instant::now() + LEISURE);
            self.changed.notify_one();
        }
    }

    /// Syncs what nobody waits for. More may be written meanwhile.
    fn sync(&self) -> bool {
        let Some(unsynced) = self.votes().unsynced() else { return true };
        match unsynced.sync() {
            Ok(()) => {
                self.votes().note(&unsynced);
                true
            }
            Err(_) => self.insist(Votes::rewrite),
        }
    }

    /// Does some work on the disk. After each refusal everything is written anew. False: it was given up.
    fn insist(&self, work: impl FnOnce(&mut Votes) -> io::Result<()>) -> bool {
        let mut result = work(&mut self.votes());
        while let Err(error) = result {
            self.tell(error.raw_os_error().unwrap_or(libc::EIO));
            let desk = self.changed.wait_timeout_while(self.desk(), self.manner.retry, |desk| !desk.is_closing);
            if desk.expect(FAILED).0.is_closing {
                return false;
            }
            result = self.votes().rewrite();
        }
        self.tell(0);
        true
    }

    fn tell(&self, trouble: i32) {
        let mut desk = self.desk();
        if desk.news.trouble != trouble {
            desk.news.trouble = trouble;
            self.event.set();
        }
    }
}

impl Desk {
    fn commit_kept_back(&mut self) {
        if !self.kept_back.is_empty() {
            self.last += 1;
            let records = std::mem::take(&mut self.kept_back);
            self.waiting.push(Commit { records, after_states: 0, number: self.last, stable: 0 });
        }
    }

    /// The commits that need not wait for a state, as one: they are written and synced together.
    fn take_ready(&mut self) -> Option<Commit> {
        let ready = self.waiting.iter().take_while(|commit| commit.after_states <= self.states_written).count();
        self.waiting.drain(..ready).reduce(|mut one, next| {
            one.records.extend(next.records);
            Commit { records: one.records, number: next.number, stable: one.stable.max(next.stable), after_states: 0 }
        })
    }
}

/// Lets others know when the thread fails.
struct Alarm<'a>(&'a Shared);

impl Drop for Alarm<'_> {
    fn drop(&mut self) {
        if thread::panicking() {
            self.0.desk.lock().unwrap_or_else(PoisonError::into_inner).has_failed = true;
            self.0.event.set();
        }
    }
}
