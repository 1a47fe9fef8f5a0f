//! The store's own threads: one spills, and seals what is due by size, by age, for lack of writes or for memory; one merges; one makes
//! commits durable that nobody waited for; one builds indexes.

use crate::agenda::{Point, Watch};
use crate::error::{Result, StorageError};
use crate::manifest::Edit;
use crate::priority::set_nice;
use crate::store::seal::Cause;
use crate::store::state::State;
use crate::store::{Core, Store};
use crossbeam::channel::Receiver;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::Duration;
use wal::{DiskSpace, Lsn};

/// How often the thread looks for chunks that have come of age.
const TICK: Duration = Duration::from_secs(1);
/// How often index files that have failed are looked for.
const INDEX_TICK: Duration = Duration::from_secs(10);
/// Threads that compute let commits and short queries go first, and keep a quarter of a busy core.
const NICE: u8 = 5;
const SYNC_THREAD: &str = "seriatim-sync";
/// Beyond this part of the memory unsealed rows count as much, however little is left.
const PRESSED_PART_MIN: usize = 16;
/// On a full disk, a smaller log is not worth a new file and an edit of the manifest.
const FREED_LOG_BYTES_MIN: u64 = 256 << 10;

impl Store {
    /// Seals the chunks that are due by size, by age, or because memory runs short. How many there were. Also spills one
    /// segment if that is due, and frees the files and the log that are no longer needed.
    pub fn seal_due(&self) -> Result<usize, StorageError> {
        self.core.check()?;
        self.core.seal_due()
    }

    /// Makes everything durable that was committed.
    ///
    /// # Errors
    /// The failed fsync, which is the end of the store.
    pub fn sync(&self) -> Result<(), StorageError> {
        self.core.check()?;
        self.core.sync_committed()
    }
}

/// Merging and indexing take long, sealing must not wait for them, and none may hold up an fsync. `woken` wakes
/// the sealing one; when the sender of `stopped` goes, the syncing and the merging one end.
pub(in crate::store) fn start(
    core: &Arc<Core>,
    woken: Receiver<()>,
    stopped: Receiver<()>,
) -> Result<Vec<JoinHandle<()>>> {
    let sealing = thread(core, "seriatim-seal", Core::seal_due, woken, TICK)?;
    let syncing =
        thread(core, SYNC_THREAD, |core| core.sync_committed().map(|()| 0), stopped.clone(), core.options.sync_delay)?;
    let merging = thread(core, "seriatim-merge", Core::merge_due, stopped, TICK)?;
    let indexing = thread(core, "seriatim-index", Core::index_due, core.indexing.woken.clone(), INDEX_TICK)?;
    Ok(vec![sealing, syncing, indexing, merging])
}

fn thread(
    core: &Arc<Core>,
    name: &'static str,
    work: fn(&Core) -> Result<usize>,
    woken: Receiver<()>,
    tick: Duration,
) -> Result<JoinHandle<()>> {
    let (core, dir) = (Arc::clone(core), core.dir.clone());
    let run = move || {
        if name != SYNC_THREAD {
            set_nice(NICE);
        }
        while core.alive() {
            match catch_unwind(AssertUnwindSafe(|| work(&core))) {
                Ok(Ok(_)) => {}
                // Everything is as it was; the next tick tries again.
                Ok(Err(error)) => tracing::warn!(thread = name, %error, "work in the background failed"),
                Err(_) => core.poison(format!("the thread {name} panicked")),
            }
            if core.alive() {
                woken.recv_timeout(tick).ok();
            }
        }
    };
    let thread = std::thread::Builder::new().name(name.to_owned()).spawn(run);
    thread.map_err(StorageError::io("start a thread for", &dir))
}

impl Core {
    /// Whether a commit should wake the sealing thread.
    pub(in crate::store) fn any_due(&self, state: &State) -> bool {
        state.chunks.delta_bytes() > state.memory.reviewed_bytes + self.options.seal_bytes / 16 || self.pressed(state)
    }

    /// The present, for a job that is about to look at its agenda.
    pub(in crate::store) fn watch(&self, state: &State) -> Watch {
        let now = self.clock.elapsed();
        let horizon = Point::Horizon(state.horizon(now, self.options.snapshot_age_max));
        Watch::at([Point::Time(now), Point::LogEnd(self.log.end()), horizon, Point::OldestRead(state.oldest_read)])
    }

    fn alive(&self) -> bool {
        !self.closing.load(Ordering::SeqCst) && self.poison.get().is_none()
    }

    /// Notes a commit that nobody waits for.
    pub(in crate::store) fn sync_later(&self, lsn: Lsn) {
        self.unsynced.fetch_max(lsn.0 + 1, Ordering::SeqCst);
    }

    /// On return all that `sync_later` was told of before is durable.
    pub(in crate::store) fn sync_committed(&self) -> Result<()> {
        let unsynced = self.unsynced.load(Ordering::SeqCst);
        let Some(lsn) = unsynced.checked_sub(1) else { return Ok(()) };
        // A commit may still be in the buffer.
        self.with_reserve(|| self.sync_log(Lsn(lsn)))?;
        // A younger one stays noted.
        self.unsynced.compare_exchange(unsynced, 0, Ordering::SeqCst, Ordering::SeqCst).ok();
        Ok(())
    }

    /// Memory runs short because of what could be sealed: rows are moved even if somebody may hold their addresses. What
    /// open transactions have staged only leaves less room; no seal frees it.
    pub(in crate::store) fn pressed(&self, state: &State) -> bool {
        let (max, sealable) = (self.options.delta_bytes_max, state.chunks.delta_bytes());
        let room = max.saturating_sub(state.bytes.saturating_sub(sealable) + self.intakes.bytes());
        sealable > (room / 2).max(max / PRESSED_PART_MIN)
    }

    fn seal_due(&self) -> Result<usize> {
        self.remove_garbage();
        self.intakes.expire(self.clock.elapsed());
        self.sealed_keys.lock().forget_idle(self.clock.elapsed());
        self.free_log()?;
        self.reserve.lock().restore();
        // A spill that finds the disk full must not keep seals from freeing the log.
        let spilled = self.release_log().and_then(|()| self.spill(|state| self.over_share(state)));
        if matches!(spilled, Ok(true)) {
            self.wake.try_send(()).ok();
        }
        let (mut sealed, mut queue) = (0, self.seal_queue.lock());
        queue.begin_round(&mut self.state.lock());
        while !self.closing.load(Ordering::SeqCst)
            && let Some((chunk, cause)) = self.next_seal(&mut queue)
        {
            let outcome = self.seal(chunk, cause);
            self.state.lock().memory.is_behind = false;
            self.changed.notify_all();
            sealed += usize::from(outcome?);
        }
        self.trim_log()?;
        spilled.map(|_| sealed)
    }

    /// Frees the log while the disk is full. Dropped rows may be nowhere else, and a few unsealed rows would keep them there.
    fn free_log(&self) -> Result<()> {
        let is_full = || DiskSpace::of(self.vfs.as_ref(), &self.dir).is_some_and(DiskSpace::is_full);
        while is_full() && self.alive() && self.log.bytes() > FREED_LOG_BYTES_MIN {
            let needed = self.state.lock().log_needed(&Edit::default());
            if needed.is_none() {
                self.with_reserve(|| self.log.begin_file())?;
            }
            if needed.is_none_or(|needed| self.log.has_file_before(needed)) {
                return self.with_reserve(|| self.edit_manifest(&mut self.durable.lock(), Edit::default()));
            }
            // No seal helps while an open transaction keeps the log. One that does not fit is tried again in the next round.
            let oldest = self.state.lock().log_starts.iter().next().filter(|(start, _)| Some(*start) == needed);
            if !oldest.is_some_and(|(_, chunk)| matches!(self.seal(chunk, Cause::Due), Ok(true))) {
                break;
            }
        }
        Ok(())
    }

    /// Cuts off the log's first files when all that needed them was vacuumed: no seal comes to do it.
    fn trim_log(&self) -> Result<()> {
        let needed = self.state.lock().log_needed(&Edit::default()).unwrap_or_else(|| self.log.end());
        let is_long = needed.0.saturating_sub(self.log.start().0) > self.options.log_segment_bytes_max;
        match is_long && self.log.has_file_before(needed) {
            true => self.edit_manifest(&mut self.durable.lock(), Edit::default()),
            false => Ok(()),
        }
    }
}
