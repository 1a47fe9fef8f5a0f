//! The store's own threads: one spills, and seals what is due by size, by age, for lack of writes or for memory; one merges; one makes
//! commits durable that nobody waited for; one builds indexes.

use crate::error::{Result, StorageError};
use crate::manifest::Edit;
use crate::store::seal::Cause;
use crate::store::state::{Chunk, State};
use crate::store::{Core, Store};
use crossbeam::channel::Receiver;
use proto::{ReplicaId, TableId};
use std::collections::{HashMap, HashSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::Duration;
use thread_priority::{ThreadPriority, ThreadPriorityValue};
use wal::Lsn;

/// How often the thread looks for chunks that have come of age.
const TICK: Duration = Duration::from_secs(1);
/// How often index files that have failed are looked for.
const INDEX_TICK: Duration = Duration::from_secs(10);
/// The priority of threads that compute, from 0 to 99. It is a nice value of 5, so such a thread keeps a quarter of a busy core.
const LOW_PRIORITY: u8 = 35;
const SYNC_THREAD: &str = "seriatim-sync";
/// Beyond this part of the memory unsealed rows count as much, however little is left.
const PRESSED_PART_MIN: usize = 16;
/// A chunk is sealed when it keeps so many times the write memory in the log.
const LOG_LAG_FACTOR: u64 = 4;
/// A chunk without writes is sealed after this time, which is longer than usual intervals between samples. The second time
/// applies if the writers of its table have moved on to a later chunk.
const IDLE_TIME: Duration = Duration::from_secs(90);
const SUPERSEDED_IDLE_TIME: Duration = Duration::from_secs(3);
/// It must have this part of `seal_bytes`, so that late rows do not make tiny segments.
const IDLE_PART_MIN: usize = 64;
/// What a seal needs for each row, however narrow, to sort and encode it.
const SEAL_ROW_BYTES: usize = 80;
/// A segment with so many rows for each series stores little else, and has a directory of series.
const SERIES_ROWS_MIN: usize = 18;
/// Sealing is behind when so many times `seal_bytes` are due.
const BACKLOG_FACTOR: usize = 2;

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
            lower_priority();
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

/// Lets queries and commits go before the calling thread. Only Linux has a nice value for each thread.
fn lower_priority() {
    if cfg!(target_os = "linux")
        && let Ok(priority) = ThreadPriorityValue::try_from(LOW_PRIORITY)
        && let Err(error) = ThreadPriority::Crossplatform(priority).set_for_current()
    {
        tracing::debug!(%error, "a background thread keeps its priority");
    }
}

impl Core {
    pub(in crate::store) fn any_due(&self, state: &State) -> bool {
        // Mostly one look is enough, however many chunks there are.
        let full = |chunk: &Chunk| chunk.delta_bytes() >= self.options.seal_bytes;
        let has_grown = state.bytes > state.memory.reviewed_bytes + self.options.seal_bytes / 16;
        has_grown || self.pressed(state) || state.bytes >= self.options.seal_bytes && state.chunks.values().any(full)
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
        self.sync_log(Lsn(lsn))?;
        // A younger one stays noted.
        self.unsynced.compare_exchange(unsynced, 0, Ordering::SeqCst, Ordering::SeqCst).ok();
        Ok(())
    }

    /// Memory runs short because of what could be sealed: rows are moved even if somebody may hold their addresses. What
    /// open transactions have staged only leaves less room; no seal frees it.
    pub(in crate::store) fn pressed(&self, state: &State) -> bool {
        let max = self.options.delta_bytes_max;
        if state.bytes <= max / PRESSED_PART_MIN {
            return false;
        }
        let sealable = state.chunks.values().map(|chunk| chunk.delta_bytes()).sum::<usize>();
        let room = max.saturating_sub(state.bytes.saturating_sub(sealable) + self.intakes.bytes());
        sealable > (room / 2).max(max / PRESSED_PART_MIN)
    }

    fn seal_due(&self) -> Result<usize> {
        self.remove_garbage();
        self.intakes.expire(self.clock.elapsed());
        self.sealed_keys.lock().forget_idle(self.clock.elapsed());
        // A spill that finds the disk full must not keep seals from freeing the log.
        let spilled = self.release_log().and_then(|()| self.spill(|state| self.over_share(state)));
        if matches!(spilled, Ok(true)) {
            self.wake.try_send(()).ok();
        }
        let (mut sealed, mut tried) = (0, HashSet::new());
        while let Some((chunk, pressed)) = self.most_due(&tried) {
            if self.closing.load(Ordering::SeqCst) {
                break;
            }
            let outcome = self.seal(chunk, if pressed { Cause::Pressed } else { Cause::Due });
            self.state.lock().memory.is_behind = false;
            self.changed.notify_all();
            sealed += usize::from(outcome?);
            tried.insert(chunk);
        }
        self.trim_log()?;
        spilled.map(|_| sealed)
    }

    /// Cuts off the log's first files when all that needed them was vacuumed: no seal comes to do it.
    fn trim_log(&self) -> Result<()> {
        let needed = self.state.lock().log_needed(None).unwrap_or_else(|| self.log.end());
        match needed.0.saturating_sub(self.log.start().0) > self.options.log_segment_bytes_max {
            true => self.edit_manifest(&mut self.durable.lock(), None, Edit::default()),
            false => Ok(()),
        }
    }

    /// Whether the rows take `seal_bytes`. Dictionary-encoded rows count as that once they would take more both decoded and during
    /// their seal, unless their series are still short.
    fn is_full(&self, chunk: &Chunk) -> bool {
        let (blocks, max) = (chunk.delta.blocks().iter().map(|block| &block.rows), self.options.seal_bytes);
        let (rows, plain_bytes) =
            blocks.fold((0, 0), |(count, bytes), rows| (count + rows.len(), bytes + rows.plain_bytes));
        let series_count = chunk.delta.blocks().last().map_or(0, |block| block.rows.series_count());
        chunk.delta_bytes() >= max
            || (plain_bytes / 2 >= max && rows * SEAL_ROW_BYTES >= max && rows >= SERIES_ROWS_MIN * series_count)
    }

    /// Whether nobody seems to write to the chunk any more. `starts` has the latest start of a delta for each table.
    fn is_idle(&self, chunk: &Chunk, now: Duration, starts: &HashMap<TableId, i64>) -> bool {
        let end = chunk.delta.blocks().last().and_then(|block| block.rows.time);
        let is_superseded = end.zip(starts.get(&chunk.layout.table)).is_some_and(|((_, end), start)| end < *start);
        let (time, lsn) = chunk.last_write;
        // A bulk load fills many chunks in a few seconds.
        let is_overtaken = self.log.end().0.saturating_sub(lsn.0) > self.options.seal_bytes as u64 / 2;
        chunk.delta_bytes() >= self.options.seal_bytes / IDLE_PART_MIN
            && (now >= time + IDLE_TIME || is_superseded && (is_overtaken || now >= time + SUPERSEDED_IDLE_TIME))
    }

    fn most_due(&self, tried: &HashSet<ReplicaId>) -> Option<(ReplicaId, bool)> {
        let mut state = self.state.lock();
        let mut starts = HashMap::<TableId, i64>::new();
        for chunk in state.chunks.values() {
            if let Some((start, _)) = chunk.delta.blocks().first().and_then(|block| block.rows.time) {
                starts.entry(chunk.layout.table).and_modify(|latest| *latest = start.max(*latest)).or_insert(start);
            }
        }
        let (now, pressed) = (self.clock.elapsed(), self.pressed(&state));
        let log_kept =
            Lsn(self.log.end().0.saturating_sub(LOG_LAG_FACTOR.saturating_mul(self.options.delta_bytes_max as u64)));
        let due = state.chunks.iter().filter(|(id, chunk)| {
            let aged = now.saturating_sub(chunk.delta_since) >= self.options.seal_age;
            let is_large = self.is_full(chunk) || !chunk.adopted.is_empty();
            let due = (aged || is_large || self.is_idle(chunk, now, &starts)) && chunk.pinned_until <= now;
            // A chunk that is changed all the time is pinned all the time: without an end to that, it would keep the log
            // of the whole node for ever.
            let overdue = now.saturating_sub(chunk.delta_since) >= self.options.seal_age + 2 * self.options.address_pin
                || chunk.delta_bytes() >= 2 * self.options.seal_bytes
                || chunk.retired.bytes() > self.options.seal_bytes / 2
                || chunk.retired.log_positions().any(|(commit_lsn, _)| commit_lsn < log_kept)
                || chunk.delta.writes().next().is_some_and(|write| write.commit_lsn < log_kept)
                || chunk.removals.first().is_some_and(|removal| removal.commit_lsn < log_kept);
            chunk.unsealed() && chunk.damage.is_none() && !tried.contains(*id) && (pressed || due || overdue)
        });
        let due = due.map(|(id, chunk)| (chunk.delta_bytes(), *id)).collect::<Vec<_>>();
        let due_bytes = due.iter().map(|(bytes, _)| bytes).sum::<usize>();
        state.memory.is_behind = !pressed && due_bytes / BACKLOG_FACTOR >= self.options.seal_bytes;
        state.memory.reviewed_bytes = state.bytes;
        due.into_iter().max().map(|(_, id)| (id, pressed))
    }
}
