//! Opening: lock, format, manifest, log, unlisted files. In this order, so that each rests on what came before. Damage to
//! one of these is an error; damage to a file of one chunk closes that chunk (`Damage`), and the others serve.
//!
//! Doubtful cases of a file that the manifest does not list
//! - The log names it, as a spilled segment of a prepared or committed transaction. It stays.
//! - A chunk is closed, so the manifest may be an old one. No file is removed.
//! - The manifest's last edit is damaged, or the manifest is missing. The store does not open (`manifest::file`).

use super::headroom::{Allowance, LimitedVfs, Writer};
use super::maintenance::background;
use super::places::{Places, lock};
use super::private_segment::PrivateSegment;
use super::state::{Chunk, ChunkMap, Damage, Ended, Phase, StagedRemoval, StagedWrite, State, Tiers, Txn, TxnMap};
use super::{Core, LOG_DIR, SEGMENTS_DIR, Store, StoreOptions, format};
use crate::delta::series_index::SeriesCache;
use crate::delta::{DeltaRows, Intakes};
use crate::error::{Result, StorageError};
use crate::manifest::{Manifest, ManifestFile, Stored, deletes};
use crate::redo::{Kind, Removal, RowSet, decode};
use bytes::Bytes;
use parking_lot::{Condvar, Mutex};
use proto::{Clock, CommitSeq, Rng, SubTxn, WriteKind, failpoint};
use segment::address::Part;
use segment::{Segment, SegmentCache};
use std::collections::{BTreeSet, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, OnceLock};
use vfs::Vfs;
use wal::{DiskSpace, Log, LogOptions, Lsn, Reserve};

/// Between checkpoints of the manifest. Tests make few edits, and should meet checkpoints.
const EDITS_BYTES_MIN: u64 = if cfg!(test) { 3 << 10 } else { 1 << 20 };
/// A file of the log takes at most this part of the disk, because only whole files are freed.
const LOG_FILE_PART: u64 = 32;

pub(super) fn open(
    vfs: Arc<dyn Vfs>,
    clock: Arc<dyn Clock>,
    rng: &dyn Rng,
    dir: &Path,
    mut options: StoreOptions,
) -> Result<Store> {
    let lock = lock(vfs.as_ref(), dir)?;
    let mut reserve = Reserve::new(Arc::clone(&vfs), dir, options.reserve_bytes);
    let (format, manifest) = loop {
        let stored = load_or_make(vfs.as_ref(), rng, dir)?;
        let format = format::open(vfs.as_ref(), dir)?;
        match ManifestFile::open(Arc::clone(&vfs), dir, stored, EDITS_BYTES_MIN) {
            Err(error) if error.is_disk_full() && reserve.give_up() => {}
            opened => break (format, opened?),
        }
    };
    if let Some(space) = DiskSpace::of(vfs.as_ref(), dir) {
        options.log_segment_bytes_max = options.log_segment_bytes_max.min(space.total_bytes / LOG_FILE_PART);
    }
    let places = Places::open(vfs.as_ref(), dir, &options, &manifest)?;
    let there = places.list(vfs.as_ref())?;

    let mut state = listed(vfs.as_ref(), &places, &manifest, &there);
    let log_options = LogOptions { segment_bytes_max: options.log_segment_bytes_max, durable_end: manifest.log_end };
    let now = clock.elapsed();
    let log_dir = dir.join(LOG_DIR);
    let mut segment_next = manifest.segment_next;
    let intakes = Intakes::new(super::memory::intake_bytes_max(&options));
    let log = Log::open(Arc::clone(&vfs), &log_dir, log_options, &mut |lsn, bytes| {
        replay(&mut state, &intakes, &manifest, &places.local, &mut segment_next, lsn, &bytes, now)
    })?;
    manifest.check_log(&log_dir, log.start()..log.end())?;
    end_replay(&mut state, &manifest);
    close_incomplete(&mut state, &there);
    failpoint::pass("d9");
    // A manifest that lists files which are not there may be an old one: then the others are not known to be useless.
    if state.chunks.walk().all(|(_, chunk)| chunk.damage.is_none()) {
        remove_unlisted(vfs.as_ref(), &places, &manifest, &state, &there)?;
    }

    let (wake, woken) = crossbeam::channel::bounded(1);
    let (stopping, stopped) = crossbeam::channel::bounded(1);
    reserve.restore();
    let cache = SegmentCache::new(options.open_files_max, options.cache_bytes, options.borrowed_bytes_max);
    let core = Arc::new(Core {
        series: SeriesCache::new(cache.clone()),
        cache,
        ctids: Mutex::new(segment::address::CtidMap::new(state.incarnation ^ clock.now_us() as u64)),
        rows_allowance: Allowance::new(&vfs, dir, Writer::Rows),
        grants: Mutex::default(),
        vfs: Arc::new(LimitedVfs(Arc::clone(&vfs))),
        unlimited_vfs: vfs,
        clock,
        dir: dir.to_owned(),
        options,
        format: format.into(),
        log,
        places,
        tiering: Mutex::new(()),
        indexing: super::indexes::Indexing::new(),
        intakes,
        sealed_keys: Mutex::default(),
        seal_queue: Mutex::default(),
        merging: Mutex::default(),
        backlog: Mutex::default(),
        windows_count: AtomicU64::new(0),
        finishing: Mutex::default(),
        sealing: Mutex::new(()),
        spilling: Mutex::new(()),
        resetting: Mutex::new(()),
        moves: AtomicUsize::new(0),
        numbers: AtomicU64::new(segment_next),
        durable: Mutex::new(manifest),
        state: Mutex::new(state),
        reserve: Mutex::new(reserve),
        unsynced: AtomicU64::new(0),
        changed: Condvar::new(),
        poison: OnceLock::new(),
        closing: AtomicBool::new(false),
        wake,
        stopping: Mutex::new(Some(stopping)),
        _lock: lock,
    });
    let threads = match core.options.background {
        true => background::start(&core, woken, stopped)?,
        false => Vec::new(),
    };
    Ok(Store { core, threads: Mutex::new(threads) })
}

/// A directory without a manifest is new, unless it has a log: that is made only after the manifest.
fn load_or_make(vfs: &dyn Vfs, rng: &dyn Rng, dir: &Path) -> Result<Stored> {
    if let Some(stored) = Stored::read(vfs, dir)? {
        return Ok(stored);
    }
    let (log, segments) = (dir.join(LOG_DIR), dir.join(SEGMENTS_DIR));
    vfs.create_dir(&log).map_err(StorageError::io("create", &log))?;
    vfs.create_dir(&segments).map_err(StorageError::io("create", &segments))?;
    for inner in [&log, &segments] {
        if let Some(name) = vfs.list(inner).map_err(StorageError::io("list", inner))?.first() {
            return Err(StorageError::damaged(&inner.join(name), 0, "the manifest of this data directory is missing"));
        }
    }
    format::create(vfs, dir)?;
    Manifest::new(rng.next_u64()).save(vfs, dir)
}

/// Closes the chunks that lack the file of a segment that the log has added to them.
fn close_incomplete(state: &mut State, there: &BTreeSet<PathBuf>) {
    for id in &state.chunks.walk().map(|(id, _)| id).collect::<Vec<_>>() {
        let chunk = state.chunks.get_mut(id).expect("it was just listed");
        if let Some(missing) = chunk.adopted.iter().find(|adopted| !there.contains(adopted.segment.path())) {
            let path = missing.segment.path().to_owned();
            proto::mark!("recovery: a spilled segment is missing");
            tracing::error!(chunk = %id, file = %path.display(), "a chunk is closed, as a file is missing");
            chunk.damage = Some(Damage { path, offset: 0, reason: "the file is missing".to_owned() });
            state.damaged.insert(*id);
        }
    }
}

/// Removes the files that neither the manifest nor a prepared or committed transaction in the log names.
fn remove_unlisted(
    vfs: &dyn Vfs,
    places: &Places,
    manifest: &Manifest,
    state: &State,
    there: &BTreeSet<PathBuf>,
) -> Result<()> {
    let mut listed =
        manifest.chunks.iter().flat_map(|(id, chunk)| places.files_of(*id, chunk)).collect::<BTreeSet<_>>();
    for id in state.chunks.walk().map(|(id, _)| id).chain(state.txns.values().flat_map(|txn| txn.chunks())) {
        listed.extend(state.all_segments(id).map(|segment| segment.path().to_owned()));
    }
    for path in there.difference(&listed) {
        proto::mark!("recovery: an unlisted file is removed");
        vfs.remove(path).map_err(StorageError::io("remove", path))?;
    }
    Ok(())
}

fn listed(vfs: &dyn Vfs, places: &Places, manifest: &Manifest, there: &BTreeSet<PathBuf>) -> State {
    let mut chunks = ChunkMap::default();
    for (id, record) in &manifest.chunks {
        let segments = record.segments.iter().map(|segment| places.segment(*id, segment.clone()));
        let mut chunk = Chunk::new(record.layout.clone());
        chunk.sealed_before = record.sealed_before;
        chunk.horizon = if manifest.exact_horizons { record.horizon } else { record.horizon.max(manifest.vacuumed) };
        chunk.caught_up = record.caught_up;
        chunk.dropped = record.dropped.clone();
        chunk.segments = Arc::new(segments.collect());
        let missing = places.files_of(*id, record).into_iter().find(|path| !there.contains(path));
        chunk.damage = missing.map(|path| Damage { path, offset: 0, reason: "the file is missing".to_owned() });
        chunk.deletes_file = record.deletes.clone();
        if let Some(file) = record.deletes.as_ref().filter(|_| chunk.damage.is_none()) {
            match deletes::load(vfs, &places.local, *id, file) {
                Ok(deletes) => chunk.deletes = Arc::new(deletes),
                Err(error) => chunk.damage = Some(damage(error, places.local.join(file.file_name(*id)))),
            }
        }
        if let Err(error) = chunk.check() {
            proto::mark!("recovery: a listed file is missing or damaged");
            tracing::error!(chunk = %id, %error, "a chunk is closed");
        }
        chunks.insert(*id, chunk);
    }
    State {
        identity: manifest.identity.clone(),
        incarnation: manifest.incarnation,
        damaged: chunks.walk().filter(|(_, chunk)| chunk.damage.is_some()).map(|(id, _)| id).collect(),
        importing: BTreeSet::new(),
        tiers: Tiers { versions: manifest.tier_versions.clone(), ..Tiers::default() },
        last_recovered: CommitSeq::ZERO,
        vacuumed_at_start: manifest.vacuumed,
        forgotten: Default::default(),
        chunks,
        dropped: manifest.dropped.clone(),
        txns: TxnMap::default(),
        // Only what the log itself says while it is replayed: the manifest also remembers commits that are replayed.
        ended: Ended::default(),
        epoch_max: manifest.epoch_max,
        commit_seq_max: manifest.commit_seq_max,
        bytes: 0,
        memory: Default::default(),
        relocations: Default::default(),
        garbage: Default::default(),
        unlogged_count: 0,
        marks: VecDeque::new(),
        oldest_snapshot: CommitSeq::ZERO,
        oldest_read: CommitSeq::ZERO,
        vacuumed: manifest.vacuumed,
        log_starts: Default::default(),
        logged_removals: Default::default(),
        unlisted_horizons: BTreeSet::new(),
    }
}

fn damage(error: StorageError, path: PathBuf) -> Damage {
    match error {
        StorageError::Damaged { path, offset, reason } => Damage { path, offset, reason },
        other => Damage { path, offset: 0, reason: other.to_string() },
    }
}

#[expect(clippy::too_many_arguments, reason = "the parts of a store that is not assembled yet")]
fn replay(
    state: &mut State,
    intakes: &Intakes,
    manifest: &Manifest,
    segments_dir: &Path,
    segment_next: &mut u64,
    lsn: Lsn,
    bytes: &Bytes,
    now: std::time::Duration,
) -> Result<()> {
    let bad = |reason: String| StorageError::Replay { lsn, reason };
    let record = decode(bytes).map_err(|reason| bad(reason.to_owned()))?;
    let txn = record.txn;
    state.epoch_max = state.epoch_max.max(txn.epoch);
    let ended = state.ended.get(txn).is_some();
    // Records of the transaction may be gone only if it ended and all its rows are elsewhere.
    let complete = state.txns.contains_key(&txn) || ended || record.first < manifest.log_needed;
    match record.kind {
        Kind::Stage(..) | Kind::Discard(_) | Kind::Reset | Kind::Segments(..) | Kind::Removal(..) if ended => {}
        Kind::Reset => state.bytes -= state.txns.insert(txn, Txn::new(record.first)).map_or(0, |former| former.bytes),
        Kind::Segments(chunk, layout, records) => {
            proto::mark!("recovery: spilled segments are replayed");
            let (entry, layout) = (state.txns.entry(txn).or_insert_with(|| Txn::new(record.first)), Arc::new(layout));
            for record in records {
                *segment_next = (*segment_next).max(record.number + 1);
                let (segment, layout) = (Segment::new(record, segments_dir, chunk), Arc::clone(&layout));
                let private = PrivateSegment { segment, layout, sub_min: SubTxn::FIRST, sub_max: SubTxn::FIRST };
                entry.change(chunk, |staged| staged.add_segment(private));
            }
        }
        Kind::Removal(chunk, removal) => {
            proto::mark!("recovery: the removals of a spilled transaction are replayed");
            let entry = state.txns.entry(txn).or_insert_with(|| Txn::new(record.first));
            state.bytes -= entry.bytes;
            entry.change(chunk, |staged| staged.add_removal(StagedRemoval { sub: SubTxn::FIRST, removal }));
            state.bytes += entry.bytes;
        }
        Kind::Stage(sub, writes) => {
            let entry = state.txns.entry(txn).or_insert_with(|| Txn::new(record.first));
            let before = entry.bytes;
            for (index, write) in writes.into_iter().enumerate() {
                let chunk = write.chunk;
                match write.kind {
                    WriteKind::Insert => {
                        proto::mark!("recovery: an insert is replayed");
                        let rows = DeltaRows::decode(&write, intakes);
                        let rows = Arc::new(rows.map_err(|error| bad(error.to_string()))?);
                        let staged = StagedWrite { sub, chunk, layout: write.layout, rows: Arc::clone(&rows) };
                        entry.change(chunk, |own| own.add_write(staged));
                        entry.change(chunk, |own| own.set_logged(&rows, Part::batch(lsn, index)));
                    }
                    WriteKind::Delete => {
                        proto::mark!("recovery: a removal is replayed");
                        let removal = Removal::decode(&write.body).map_err(|error| bad(error.to_string()))?;
                        let staged = StagedRemoval { sub, removal: Arc::new(removal) };
                        entry.change(chunk, |own| own.add_removal(staged));
                    }
                    WriteKind::Lock | WriteKind::Share => return Err(bad("a lock of rows".to_owned())),
                    WriteKind::Change | WriteKind::Upsert => return Err(bad("a change by key".to_owned())),
                }
            }
            state.bytes = state.bytes + entry.bytes - before;
        }
        Kind::Discard(subs) => {
            proto::mark!("recovery: a rollback to a savepoint is replayed");
            // The transaction may have nothing else in the log: all that it tried was refused.
            state.txns.entry(txn).or_insert_with(|| Txn::new(record.first));
            state.discard(txn, &subs, &RowSet::new());
        }
        Kind::Prepare | Kind::Commit(_) if !complete => {
            return Err(bad(format!("the rows of transaction {txn} are missing")));
        }
        Kind::Prepare => {
            proto::mark!("recovery: a vote is replayed");
            if let Some(entry) = state.txns.get_mut(&txn) {
                entry.phase = Phase::Prepared;
                entry.recovered = true;
            }
        }
        Kind::Commit(seq) => {
            proto::mark!("recovery: a commit is replayed");
            state.pass_over_vacuumed(txn, manifest.log_needed);
            if let Some(part) = state.lacking(txn, lsn) {
                return Err(bad(format!("transaction {txn} removed rows of part {part}, which is not there")));
            }
            state.apply(txn, seq, lsn, now);
            state.commit_seq_max = state.commit_seq_max.max(seq);
            state.ended.insert(txn, Some(seq));
        }
        Kind::Abort => {
            proto::mark!("recovery: an abort is replayed");
            state.forget(txn)
        }
        Kind::Epoch => {}
    }
    Ok(())
}

/// What was staged and not prepared can no longer become whole: later writes may have been lost.
fn end_replay(state: &mut State, manifest: &Manifest) {
    let staged = state.txns.iter().filter(|(_, txn)| txn.phase == Phase::Staged).map(|(id, _)| *id);
    for txn in staged.collect::<Vec<_>>() {
        proto::mark!("recovery: a transaction without a vote is discarded");
        state.forget(txn);
    }
    // Which files are useless is decided from the final state alone.
    state.garbage.take();
    state.last_recovered = state.commit_seq_max;
    let replayed = std::mem::take(&mut state.ended);
    manifest.committed.iter().for_each(|(txn, seq)| state.ended.insert(*txn, Some(*seq)));
    replayed.into_iter().for_each(|(txn, outcome)| state.ended.insert(txn, outcome));
}
