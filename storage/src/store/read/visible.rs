//! What a reader sees of a chunk, taken in one look under the state lock.

use crate::delta::{DeltaBlock, DeltaRows, KeyLookup};
use crate::error::{Result, StorageError};
use crate::manifest::deletes::{ChunkDeletes, emptied_by};
use crate::redo::RowSet;
use crate::store::private_segment::PrivateSegment;
use crate::store::state::State;
use crate::store::{Core, ScanRequest, Store};
use parking_lot::MutexGuard;
use proto::{ColumnId, ColumnPredicate, CommitSeq, ReplicaId, ScanTally, TxnId, in_place};
use segment::Segment;
use segment::address::{Part, PartView, is_address};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use wal::Lsn;

impl Store {
    /// The committed rows that the chunk stores, removed ones included. Does not wait for the disk.
    pub fn stored_rows(&self, chunk: ReplicaId) -> usize {
        self.core.state.lock().chunks.get(&chunk).map_or(0, |chunk| {
            let sealed = chunk.segments.iter().map(|segment| segment.record.rows as usize);
            sealed.chain(chunk.delta.blocks().iter().map(|block| block.rows.len())).sum()
        })
    }

    /// Whether a scan for addresses may have to wait for rows on their way into another segment.
    pub fn moves_rows(&self) -> bool {
        self.core.moves.load(Ordering::SeqCst) > 0
    }

    /// Whether the manifest shows that a scan with these predicates would find no row and not fail. The chunk is then counted as that
    /// scan would count it. It does not hold for a scan of `ctid`s or of changes. Does not wait for the disk.
    pub fn rules_out(
        &self,
        chunk: ReplicaId,
        predicates: &[ColumnPredicate],
        snapshot: CommitSeq,
        txn: Option<TxnId>,
        tally: &ScanTally,
    ) -> bool {
        if self.core.check().is_err() {
            return false;
        }
        let state = self.core.state.lock();
        if may_find_rows(&state, chunk, predicates, snapshot, txn)
            || state.check_readable(chunk, txn).is_err()
            || snapshot < state.horizon_of(chunk)
        {
            return false;
        }
        let segments = state.chunks.get(&chunk).map(|chunk| Arc::clone(&chunk.segments));
        drop(state);
        tally.chunk(chunk, false);
        for segment in segments.iter().flat_map(|segments| segments.iter()) {
            tally.segment(chunk, segment.record.number, false);
            tally.rows_skipped_by_statistics.add(segment.record.rows as usize);
        }
        true
    }

    /// Between which times the rows lie that a scan of the chunk may return, both ends included; when there are none, the
    /// first is above the second. `None`: only a scan can tell, or fail.
    pub fn time_bounds(
        &self,
        chunk: ReplicaId,
        time: ColumnId,
        snapshot: CommitSeq,
        txn: Option<TxnId>,
    ) -> Option<(i64, i64)> {
        let state = self.core.state.lock();
        state.check_readable(chunk, txn).ok().filter(|()| snapshot >= state.horizon_of(chunk))?;
        let mut bounds = (i64::MAX, i64::MIN);
        let mut also =
            |more: Option<(i64, i64)>| more.map(|(min, max)| bounds = (bounds.0.min(min), bounds.1.max(max)));
        let of_rows = |rows: &DeltaRows| rows.time.filter(|_| rows.time_column == Some(time));
        for block in txn.and_then(|txn| state.staged(txn, chunk)).into_iter().flat_map(|own| own.blocks()) {
            also(of_rows(&block.rows))?;
        }
        for private in txn.and_then(|txn| state.staged(txn, chunk)).into_iter().flat_map(|own| own.segments()) {
            also(private.segment.record.time.filter(|_| private.layout.time == Some(time)))?;
        }
        if let Some(chunk) = state.chunks.get(&chunk) {
            if chunk.layout.time != Some(time) {
                return None;
            }
            for segment in chunk.segments.iter() {
                also(segment.record.time)?;
            }
            for block in chunk.delta.blocks().iter().chain(chunk.retired.removed_after(snapshot)) {
                also(of_rows(&block.rows))?;
            }
        }
        Some(bounds)
    }
}

pub(in crate::store) struct Visible {
    pub(in crate::store) segments: Arc<Vec<Arc<Segment>>>,
    pub(in crate::store) private: Vec<PrivateSegment>,
    pub(in crate::store) delta: Vec<DeltaBlock>,
    pub(in crate::store) hidden: Hidden,
    pub(in crate::store) key: Option<KeyLookup>,
    pub(in crate::store) time: Option<ColumnId>,
    /// The first sort column.
    pub(in crate::store) sorted: Option<ColumnId>,
    pub(in crate::store) pin: Option<Arc<AtomicU64>>,
    pub(in crate::store) sealed_before: Lsn,
}

/// What a reader must not show of segments.
pub(in crate::store) struct Hidden {
    chunk: ReplicaId,
    snapshot: CommitSeq,
    deletes: Arc<ChunkDeletes>,
    /// What the reader's own transaction hides, there or in the delta.
    pub(in crate::store) own: Option<Arc<RowSet>>,
}

impl Hidden {
    /// Whether all of the segment's rows came after the snapshot, or went before it.
    pub(in crate::store) fn covers(&self, segment: &Segment) -> bool {
        segment.record.seq_min > self.snapshot.0
            || emptied_by(&self.deletes, &segment.record).is_some_and(|seq| seq <= self.snapshot)
    }

    pub(in crate::store) fn view(&self, part: Part) -> PartView {
        let committed = self.deletes.get(&part).map(|deletes| deletes.hidden(self.snapshot));
        let own = self.own.iter().filter_map(|own| own.get(&part));
        let hidden = own.fold(committed, |hidden, rows| {
            let mut hidden = hidden.unwrap_or_default();
            *Arc::make_mut(&mut hidden) |= rows;
            Some(hidden)
        });
        PartView { chunk: self.chunk, part, hidden: hidden.filter(|rows| !rows.is_empty()) }
    }
}

impl Core {
    /// The reader may come back with the addresses it sees: they are to stay true for a while.
    pub(in crate::store) fn pin(&self, state: &mut MutexGuard<State>, id: ReplicaId) -> Result<()> {
        let since = self.clock.elapsed();
        while state.chunks.get(&id).is_some_and(|chunk| chunk.moves()) {
            let left = self.options.lock_wait_max.saturating_sub(self.clock.elapsed().saturating_sub(since));
            // Who waited in vain gets addresses that may be outdated when they are used, and is told so then.
            if left == Duration::ZERO || in_place::blocking(|| self.changed.wait_for(state, left)).timed_out() {
                break;
            }
            self.check()?;
        }
        let until = self.clock.elapsed() + self.options.address_pin;
        if let Some(chunk) = state.chunks.get_mut(&id) {
            chunk.pinned_until = chunk.pinned_until.max(until);
        }
        Ok(())
    }
}

impl Store {
    /// What the reader sees now, in one look: segments, batches of the delta and of its own, and what is removed.
    pub(in crate::store) fn visible(&self, request: &ScanRequest) -> Result<Visible> {
        let (core, reads_ctids) = (&self.core, request.reads_ctids());
        // An attempt that was given up later would count as the query's first scan.
        let mut state = in_place::blocking_if(reads_ctids, || core.state.lock());
        let txn = request.txn.map(|own| own.txn);
        // A scan that gives no address need neither wait for a compaction nor hold one up.
        let gives_addresses = request.columns.iter().any(|it| is_address(it.id))
            && may_find_rows(&state, request.chunk, &request.predicates, request.snapshot, txn);
        if gives_addresses {
            core.pin(&mut state, request.chunk)?;
        }
        // A query that compares the addresses of two scans would take a row that has moved for another one.
        if reads_ctids && state.chunks.get_mut(&request.chunk).is_some_and(|chunk| !chunk.keeps_ctids(request.query)) {
            return Err(StorageError::Conflict(request.chunk));
        }
        let mut private = Vec::new();
        if let Some(own) = request.txn
            && let Some(staged) = state.txns.get_mut(&own.txn).and_then(|entry| entry.staged.get_mut(&request.chunk))
        {
            if reads_ctids && !staged.keeps_ctids(request.query, own.until) {
                return Err(StorageError::Conflict(request.chunk));
            }
            if gives_addresses {
                staged.note_addressed(own.until);
            }
            private.extend(staged.segments_before(own.until).cloned());
        }
        state.check_readable(request.chunk, txn)?;
        let staged = request.txn.and_then(|own| state.staged(own.txn, request.chunk));
        let own = staged.zip(request.txn).map(|(staged, own)| staged.hidden(own.until));
        let chunk = state.chunks.get(&request.chunk);
        if request.snapshot < state.horizon_of(request.chunk) {
            return Err(StorageError::SnapshotTooOld { chunk: request.chunk, snapshot: request.snapshot });
        }
        let blocks = chunk
            .into_iter()
            .flat_map(|chunk| chunk.retired.removed_after(request.snapshot).chain(chunk.delta.blocks()));
        let own_blocks = staged.zip(request.txn).into_iter().flat_map(|(staged, own)| staged.blocks_before(own.until));
        let delta = blocks.cloned().chain(own_blocks).collect::<Vec<_>>();
        let segments = chunk.map(|chunk| Arc::clone(&chunk.segments)).unwrap_or_default();
        let deletes = chunk.map(|chunk| Arc::clone(&chunk.deletes)).unwrap_or_default();
        let layout = chunk.map(|chunk| &chunk.layout).or_else(|| staged?.layout());
        let key =
            layout.filter(|_| !delta.is_empty()).and_then(|layout| KeyLookup::of(&layout.keys, &request.predicates));
        let pin = chunk.filter(|_| gives_addresses).map(|chunk| Arc::clone(&chunk.address_scans));
        let hidden = Hidden { chunk: request.chunk, snapshot: request.snapshot, deletes, own };
        let (time, sealed_before) = (layout.and_then(|it| it.time), chunk.map_or(Lsn(0), |chunk| chunk.sealed_before));
        let sorted = layout.and_then(|layout| layout.sort.first().copied());
        Ok(Visible { segments, private, delta, hidden, key, time, sorted, pin, sealed_before })
    }
}

/// `false` if the manifest rules out all rows.
fn may_find_rows(
    state: &State,
    id: ReplicaId,
    predicates: &[ColumnPredicate],
    snapshot: CommitSeq,
    txn: Option<TxnId>,
) -> bool {
    txn.is_some_and(|txn| state.staged(txn, id).is_some())
        || state.chunks.get(&id).is_some_and(|chunk| {
            chunk.retired.removed_after(snapshot).chain(chunk.delta.blocks()).next().is_some()
                || chunk.segments.iter().any(|it| it.record.may_match(chunk.layout.time, predicates))
        })
}
