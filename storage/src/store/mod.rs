//! The store of one node: transactions in, visible rows out. Synchronous; every method may block on the disk.
//!
//! ```text
//! <dir>/LOCK  FORMAT  MANIFEST  VERSION-<version>  log/<start>.log  segments/<chunk>-<number>.parquet  segments/<chunk>-<number>.deletes
//!       indexes/<chunk>-<number>-<hash>.index  TIER
//! ```
//! Invariants
//! - A committed row is in exactly one place: in a segment when its commit record lies before the chunk's
//!   `sealed_before`, else in the delta. Likewise a removal is in the chunk's deletes file or in the delta. Recovery
//!   applies the same rule to the log.
//!   Rows that were spilled stay in their segments, and the same rule tells whether the manifest or the log names those.
//! - Rows that a logged transaction removes are not moved; nor are rows whose removal is not to be sealed with them. So
//!   the addresses in the log are good at recovery.
//! - Nothing is applied in memory before it is in the log, and durable there unless the commit was asynchronous; nothing
//!   is removed from the log before it is durable elsewhere (`State::log_needed`). As every fsync covers all that was
//!   appended, a crash takes commits from the end only.
//! - A transaction that was staged and lost in a restart stays refused: its rows could only come in part. One that could
//!   not be given changes is refused until what it was doing then is discarded, or it is aborted.
//! - Rows that were removed, and that no snapshot shows any more, are nowhere but in the log (`vacuum`) and in segments,
//!   until a `purge` takes them out of both.
//! - A chunk of which a listed file is missing, or whose deletes file is damaged, is closed and its files are left alone.
//! - A start, a commit, a seal and a compaction never read a tiered segment, and no failure of a tier poisons the store.
//! - After a failed fsync, or a panic in a background thread or under a `PanicGuard`, the store is poisoned: every call fails.
//!
//! Locks, in the order they are taken: `tiering`, `seal_queue` or `merging` (one merge at a time), `sealing` (one seal at a time, and none while a
//! merge ends), `durable` (the manifest), `state`. No disk access under `state`. With `spilling` or `resetting`, only `state`
//! is taken. Scans and `stage` may run in place, so whatever else they wait for is wrapped (`proto::in_place`).

mod chunks;
mod commit;
mod conflicts;
mod discard;
mod format;
mod headroom;
pub(crate) mod indexes;
mod key_index;
mod keys;
mod listing;
mod maintenance;
mod memory;
mod open;
mod outcome;
mod places;
mod private_segment;
mod read;
mod relocation;
mod relog;
mod replica;
mod rewrite;
mod seal;
mod spill;
mod staged;
mod state;
mod survey;
#[cfg(test)]
mod tests;
mod usage;
mod write;

pub use crate::delta::ScanRequest;
pub use crate::manifest::directory::{LOG_DIR, SEGMENTS_DIR};
pub use read::best_first::BestFirst;
pub use read::scan::ChunkScan;
pub use replica::{Frames, Import};

use crate::agenda::Sizes;
use crate::delta::Intakes;
use crate::delta::series_index::SeriesCache;
use crate::error::{Result, StorageError};
use crate::manifest::{Edit, ManifestFile};
use headroom::{Allowance, Writer};
use parking_lot::{Condvar, Mutex};
use proto::{Clock, CommitSeq, NodeIdentity, NodeStatus, ReplicaId, Rng, ScanTally, TxnId, in_place};
use segment::{OpenSegment, Segment, SegmentCache};
use state::State;
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::Duration;
use vfs::{DirLock, Vfs};
use wal::{Log, Lsn, RESERVE_BYTES, RESERVE_STEP_BYTES, Reserve};

/// So many of the latest calls of `grant_reserve` hold.
const GRANTS_MAX: usize = 64;

#[derive(Debug, Clone)]
pub struct StoreOptions {
    /// Staged and unsealed rows and removals of the whole store. `stage` waits when they take more.
    pub delta_bytes_max: usize,
    /// A transaction with more rows in memory spills them, as does one with a quarter of `delta_bytes_max`.
    pub spill_bytes: usize,
    /// How long `stage` waits for memory that open transactions hold. It waits longer for seals (`memory`).
    pub stage_wait_max: Duration,
    /// How long `stage` waits for rows on their way into a segment.
    pub lock_wait_max: Duration,
    /// How long `stage` waits for an open transaction that removed the same rows, or added the same keys. Who can find a
    /// deadlock waits better itself.
    pub holder_wait_max: Duration,
    /// How long rows stay where they are after a scan asked for their addresses, unless memory runs short.
    pub address_pin: Duration,
    /// A chunk with more unsealed bytes is sealed.
    pub seal_bytes: usize,
    /// A chunk whose oldest unsealed row is older is sealed.
    pub seal_age: Duration,
    /// Rows of one segment, in bytes as they were written; a seal of more makes several segments, and small segments are
    /// combined up to this size.
    pub segment_bytes_max: usize,
    /// Segments of about one size that a chunk gathers before they are merged.
    pub merge_segments_min: usize,
    /// Compaction merges windows until a typical series has so many rows in each.
    pub window_length: usize,
    /// The usual size of a window's segments, counted as `segment_bytes_max` is. Half of that limits it.
    pub window_segment_bytes: usize,
    /// For tests with few rows: even the shortest series get windows, and each window has several segments.
    pub has_small_windows: bool,
    /// For tests with very few rows: every finished chunk becomes one window, whose slices of time may be tiny.
    pub finishes_all_chunks: bool,
    /// Snapshots that old may be refused: removed rows that only they see are left out by merges.
    pub snapshot_age_max: Duration,
    pub log_segment_bytes_max: u64,
    /// So many bytes of staged rows may wait for the next write to the log, which is mostly that of their commit.
    pub log_buffer_bytes: usize,
    /// How long an asynchronous commit may wait for its fsync to begin: PostgreSQL's `wal_writer_delay`.
    pub sync_delay: Duration,
    /// Room kept on the disk for when it is full; see `Reserve`.
    pub reserve_bytes: usize,
    /// Segment files kept open between scans.
    pub open_files_max: usize,
    /// The size of the cache of what queries have read of them or derived from them: metadata, directories of series, pages, the
    /// index of series and last points.
    pub cache_bytes: usize,
    /// That cache may borrow so much more while the process has idle memory.
    pub borrowed_bytes_max: usize,
    /// Memory, about, for the indexes of sealed keys that writes search again and again.
    pub sealed_keys_bytes_max: usize,
    /// Seal and merge in threads of the store's own; else only `seal`, `seal_due` and `merge_due` do it.
    pub background: bool,
    /// A slower disk for this store alone.
    pub tier_dir: Option<PathBuf>,
    pub bucket: Option<Arc<dyn proto::bucket::Objects>>,
    /// The usual size of a tiered segment, counted as `segment_bytes_max` is. Half of that limits it.
    pub tier_segment_bytes: usize,
}

impl Default for StoreOptions {
    fn default() -> Self {
        StoreOptions {
            delta_bytes_max: 512 << 20,
            spill_bytes: 64 << 20,
            stage_wait_max: Duration::from_secs(10),
            lock_wait_max: Duration::from_secs(10),
            holder_wait_max: Duration::ZERO,
            address_pin: Duration::from_secs(60),
            seal_bytes: 64 << 20,
            seal_age: Duration::from_secs(300),
            segment_bytes_max: 256 << 20,
            merge_segments_min: 4,
            window_length: segment::WINDOW_LENGTH,
            window_segment_bytes: 64 << 20,
            has_small_windows: false,
            finishes_all_chunks: false,
            snapshot_age_max: Duration::from_hours(24),
            log_segment_bytes_max: 64 << 20,
            log_buffer_bytes: 32 << 10,
            sync_delay: Duration::from_millis(200),
            reserve_bytes: RESERVE_BYTES,
            open_files_max: 1000,
            cache_bytes: 768 << 20,
            borrowed_bytes_max: 0,
            sealed_keys_bytes_max: 64 << 20,
            background: true,
            tier_dir: None,
            bucket: None,
            tier_segment_bytes: 64 << 20,
        }
    }
}

/// Closed when dropped.
pub struct Store {
    core: Arc<Core>,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

/// What the store and its sealing thread share.
struct Core {
    /// Its new files leave the `headroom` alone.
    vfs: Arc<dyn Vfs>,
    unlimited_vfs: Arc<dyn Vfs>,
    clock: Arc<dyn Clock>,
    dir: PathBuf,
    options: StoreOptions,
    /// The version in the file `FORMAT`.
    format: AtomicU32,
    log: Log,
    places: places::Places,
    /// One move between tiers at a time. It is the only lock of the store that is held while a move waits for the bucket.
    tiering: Mutex<()>,
    reserve: Mutex<Reserve>,
    rows_allowance: Allowance,
    /// The transactions whose rows may use the headroom and the reserve, the newest first.
    grants: Mutex<VecDeque<TxnId>>,
    cache: SegmentCache,
    sealed_keys: Mutex<keys::sealed_keys::SealedKeys>,
    intakes: Intakes,
    series: Arc<SeriesCache>,
    /// It is locked before `state`.
    ctids: Mutex<segment::address::CtidMap>,
    indexing: indexes::Indexing,
    /// Held for a round of seals.
    seal_queue: Mutex<maintenance::seal_queue::SealQueue>,
    /// It has the memory that the sealed history of each chunk takes (`expiry`).
    merging: Mutex<Sizes>,
    /// The bytes on disk that compaction has yet to rewrite. No other lock is taken under it.
    backlog: Mutex<Sizes>,
    /// The windows that compaction has made since the start.
    windows_count: AtomicU64,
    /// No other lock is taken under it.
    finishing: Mutex<maintenance::finishing::Finishing>,
    sealing: Mutex<()>,
    /// One spill at a time, as each needs a second copy of its rows.
    spilling: Mutex<()>,
    /// Orders the reset records of a transaction (`relog`).
    resetting: Mutex<()>,
    /// Seals and merges that may be moving rows.
    moves: AtomicUsize,
    /// The next free number of a segment or deletes file.
    numbers: AtomicU64,
    /// The manifest on the disk.
    durable: Mutex<ManifestFile>,
    state: Mutex<State>,
    /// Where in the log the youngest commit lies that was not waited for; 0 when there is none.
    unsynced: AtomicU64,
    /// A transaction ended, or memory was freed.
    changed: Condvar,
    poison: OnceLock<String>,
    closing: AtomicBool,
    /// Wakes the sealing thread.
    wake: crossbeam::channel::Sender<()>,
    /// Its end wakes the merging thread.
    stopping: Mutex<Option<crossbeam::channel::Sender<()>>>,
    _lock: Box<dyn DirLock>,
}

impl Store {
    /// Opens the store in `dir`, which is made when missing: loads the manifest, removes segment files that nobody
    /// lists, replays the log. Prepared transactions are in doubt afterwards (`status`).
    ///
    /// # Errors
    /// `Locked` when another process has it, `Format` for another version, `Damaged` naming file and offset. Damage to the
    /// files of one chunk is no error here: the chunk is closed, and says so to whoever reads or writes it.
    pub fn open(
        vfs: Arc<dyn Vfs>,
        clock: Arc<dyn Clock>,
        rng: Arc<dyn Rng>,
        dir: &Path,
        options: StoreOptions,
    ) -> Result<Store, StorageError> {
        open::open(vfs, clock, rng.as_ref(), dir, options)
    }

    /// `usage`, `build` and `time_zones` are the node's to fill in. Never waits for the disk: a slow one must not make
    /// the node look dead.
    pub fn status(&self) -> NodeStatus {
        // The first who asks after a start is the coordinator, and settles what is in doubt.
        proto::failpoint::pass("d9");
        let state = self.core.state.lock();
        NodeStatus {
            protocol: proto::version::protocol(),
            build: String::new(),
            identity: state.identity.clone(),
            incarnation: state.incarnation,
            damaged: state.damaged.iter().copied().collect(),
            in_doubt: state.txns_in(state::Phase::Prepared),
            staged: state.txns_in(state::Phase::Staged),
            commit_seq_max: state.commit_seq_max,
            epoch_max: state.epoch_max,
            time_zones: 0,
            flight_addr: String::new(),
            usage: proto::NodeUsage::default(),
        }
    }

    /// Binds the store to a cluster and a name. Durable on return; does nothing when it is bound so already.
    ///
    /// # Errors
    /// `Identity` when it is bound otherwise.
    pub fn attach(&self, identity: NodeIdentity) -> Result<(), StorageError> {
        self.core.check()?;
        let mut durable = self.core.durable.lock();
        match &durable.identity {
            Some(bound) if *bound == identity => return Ok(()),
            Some(bound) if bound.cluster != identity.cluster => {
                return Err(StorageError::Identity("the data node belongs to another cluster".to_owned()));
            }
            Some(bound) => {
                let text = format!("the data node is already part of the cluster under the name \"{}\"", bound.name);
                return Err(StorageError::Identity(text));
            }
            None => {}
        }
        self.core.edit_manifest(&mut durable, Edit { identity: Some(identity.clone()), ..Edit::default() })?;
        self.core.state.lock().identity = Some(identity);
        Ok(())
    }

    /// Ends the sealing thread and marks the log as cleanly closed. Later calls fail. Unsealed rows stay in the log.
    pub fn close(&self) -> Result<(), StorageError> {
        if self.core.closing.swap(true, Ordering::SeqCst) {
            return Ok(());
        }
        self.core.wake.try_send(()).ok();
        self.core.changed.notify_all();
        self.core.indexing.wake();
        self.core.stopping.lock().take();
        self.threads.lock().drain(..).for_each(|thread| drop(thread.join()));
        match self.core.poison.get() {
            Some(reason) => Err(StorageError::Poisoned(reason.clone())),
            None => self.core.with_reserve(|| {
                self.core.log.mark()?;
                // The mark vouches for all before it, and the manifest for the mark.
                let mut durable = self.core.durable.lock();
                self.core.edit_manifest(&mut durable, Edit::default())?;
                durable.checkpoint()
            }),
        }
    }

    /// Lets the transaction write rows on a full disk, because it is going to drop chunks. Never waits.
    pub fn grant_reserve(&self, txn: TxnId) {
        let mut grants = self.core.grants.lock();
        grants.push_front(txn);
        grants.truncate(GRANTS_MAX);
    }

    /// The reason why the store has stopped, if it has.
    pub fn poisoned(&self) -> Option<&str> {
        self.core.poison.get().map(|reason| reason.as_str())
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        if let Err(error) = self.close() {
            tracing::warn!(%error, "the store was not closed cleanly; its log will be recovered");
        }
    }
}

impl Core {
    fn check(&self) -> Result<()> {
        match self.poison.get() {
            Some(reason) => Err(StorageError::Poisoned(reason.clone())),
            None if self.closing.load(Ordering::SeqCst) => {
                Err(StorageError::Poisoned("the store is closed".to_owned()))
            }
            None => Ok(()),
        }
    }

    fn poison(&self, reason: impl Into<String>) {
        let reason = reason.into();
        proto::mark!("recovery: a store stops after a failed write");
        tracing::error!(reason, "the store stops");
        self.poison.set(reason).ok();
        self.changed.notify_all();
    }

    /// Guards a change that must not stop halfway. The node survives a panic in a call, and the locks are not poisoned by it.
    fn stop_on_panic(&self) -> PanicGuard<'_> {
        // A store may be closed while its owner unwinds.
        PanicGuard((!std::thread::panicking()).then_some(self))
    }

    /// Syncs the log; any failure but a full disk is the end of the store.
    fn sync_log(&self, lsn: Lsn) -> Result<()> {
        in_place::blocking(|| self.log.sync(lsn)).inspect_err(|error| {
            if !error.is_disk_full() {
                self.poison(error.to_string());
            }
        })
    }

    /// Appends rows to the log. Without a grant, they are refused unless the reserve and the headroom are whole.
    fn append_rows(&self, txn: TxnId, parts: &[&[u8]]) -> Result<Lsn> {
        let full = |source: std::io::Error| StorageError::Io { action: "write", path: self.dir.join(LOG_DIR), source };
        let append = |allowance: &Allowance, buffer_bytes: usize| {
            allowance.admit(parts).map_err(full).and_then(|()| self.try_append(parts, buffer_bytes))
        };
        let has_reserve = in_place::lock(&self.reserve).restore();
        let appended = match has_reserve {
            true => append(&self.rows_allowance, self.options.log_buffer_bytes),
            false => Err(full(std::io::ErrorKind::StorageFull.into())),
        };
        if appended.as_ref().is_err_and(StorageError::is_disk_full) && self.grants.lock().contains(&txn) {
            return self.with_reserve(|| append(&Allowance::new(&self.vfs, &self.dir, Writer::RowsOfDrop), 0));
        }
        appended
    }

    /// Appends to the log what must be written on a full disk too.
    fn append_log(&self, parts: &[&[u8]]) -> Result<Lsn> {
        self.with_reserve(|| self.try_append(parts, 0))
    }

    /// Does what must be done on a full disk too, then with the room that is kept for it. There may be some now even if none was
    /// kept: somebody was just trying to.
    fn with_reserve<T>(&self, mut work: impl FnMut() -> Result<T>) -> Result<T> {
        for _ in 0..=self.options.reserve_bytes as u64 / RESERVE_STEP_BYTES {
            match work() {
                Err(error) if error.is_disk_full() => _ = in_place::lock(&self.reserve).give_up(),
                done => return done,
            }
        }
        work()
    }

    /// Any failure but a full disk is the end of the store.
    fn try_append(&self, parts: &[&[u8]], buffer_bytes: usize) -> Result<Lsn> {
        let fatal =
            |error: &StorageError| !error.is_disk_full() && !matches!(error, StorageError::RecordTooLong { .. });
        self.log.append_buffered(parts, buffer_bytes).inspect_err(|error| {
            if fatal(error) {
                self.poison(error.to_string())
            }
        })
    }

    /// Removes a file that nobody lists any more; what cannot be removed now goes at the next start.
    fn remove_later(&self, path: &Path) {
        if let Err(error) = self.vfs.remove(path) {
            tracing::warn!(file = %path.display(), %error, "an unlisted file stays until the next start");
        }
    }

    fn moving(&self) -> Moving<'_> {
        self.moves.fetch_add(1, Ordering::SeqCst);
        Moving(&self.moves)
    }

    fn next_number(&self) -> u64 {
        self.numbers.fetch_add(1, Ordering::SeqCst)
    }

    /// Opens segments that the chunk had a moment ago; `None` when one of them has gone since.
    fn open_segments<'a>(
        &self,
        id: ReplicaId,
        wanted: impl Iterator<Item = &'a Arc<Segment>>,
        tally: &ScanTally,
    ) -> Result<Option<Vec<Arc<OpenSegment>>>> {
        wanted.map(|segment| self.open_segment(id, segment, tally)).collect()
    }

    fn segments_dir(&self) -> PathBuf {
        self.dir.join(SEGMENTS_DIR)
    }
}

/// Held while rows are moved.
struct Moving<'a>(&'a AtomicUsize);

impl Drop for Moving<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

/// Poisons the store if a panic drops it.
struct PanicGuard<'a>(Option<&'a Core>);

impl Drop for PanicGuard<'_> {
    fn drop(&mut self) {
        if let Some(core) = self.0.filter(|_| std::thread::panicking()) {
            core.poison("a change of the store ended in a panic");
        }
    }
}

/// A transaction refused, in words that follow its name.
fn refused(txn: TxnId, reason: impl Into<String>) -> StorageError {
    StorageError::Txn { txn, reason: reason.into() }
}

fn committed_otherwise(txn: TxnId, seq: CommitSeq) -> StorageError {
    refused(txn, format!("was committed at {seq}"))
}
