//! The end of an import. One edit of the manifest lists all its segments, with the removals and how far the replica has caught up.
//! So a crash leaves what was before or what came after. Imports that finish together share that edit.
//!
//! Invariants
//! - An import that comes late, or twice, changes nothing: the replica must have no commit that the export does not count on.
//! - No transaction that was judged against the rows from before commits afterwards.
//! - A whole copy never lowers the replica's tier version, because it may refer to objects that have been deleted since.

use super::history::Run;
use super::identity::may_be_in;
use super::import::Import;
use super::removals::Removals;
use crate::error::{Result, SYNC, StorageError};
use crate::manifest::deletes::{self, ChunkDeletes, DeletesRecord};
use crate::manifest::{ChunkRecord, Edit, Manifest};
use crate::store::seal::Cause;
use crate::store::state::{Chunk, Phase, State};
use crate::store::{Core, Store};
use proto::failpoint::Bug;
use proto::{CommitSeq, ReplicaId};
use roaring::RoaringBitmap;
use segment::address::Part;
use segment::{Segment, SegmentRecord};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use wal::Lsn;
use wal::replication::ExportHead;

/// What becomes of the rows that the replica has.
pub(super) enum Listing {
    /// They stay as they are, sealed or not, because the import only adds rows.
    Beside,
    /// These segments are left of them, and this file has all removals.
    Anew(Vec<Arc<Segment>>, Option<DeletesRecord>),
}

impl Store {
    /// As `Import::finish` of each, with one edit of the manifest. Returns their outcomes in the same order.
    pub fn finish_imports(&self, imports: Vec<Import>) -> Vec<Result<(), StorageError>> {
        self.core.finish_imports(imports)
    }
}

impl Core {
    fn finish_imports(&self, mut imports: Vec<Import>) -> Vec<Result<()>> {
        let mut outcomes = imports.iter_mut().map(Import::keep_writers_out).collect::<Vec<_>>();
        let all = imports.iter_mut().zip(&mut outcomes);
        let due = all.filter(|(import, outcome)| import.keeps_writers_out && outcome.is_ok()).collect::<Vec<_>>();
        if !due.is_empty() {
            self.list_imports(due);
        }
        outcomes
    }

    fn list_imports(&self, imports: Vec<(&mut Import, &mut Result<()>)>) {
        // Neither seals nor compactions change their replicas' segments from here on. The lock is not kept, because the search for
        // removed rows may wait for the bucket.
        drop(self.sealing.lock());
        let listings = imports.into_iter().map(|(import, outcome)| (import.merge_with_replica(), import, outcome));
        let (listings, dir) = (listings.collect::<Vec<_>>(), self.segments_dir());
        let _sealing = self.sealing.lock();
        let _guard = self.stop_on_panic();
        let synced = self.vfs.sync_dir(&dir).map_err(StorageError::io(SYNC, &dir));
        let synced = synced.inspect_err(|error| self.poison(error.to_string()));

        let (mut durable, mut edit, mut listed) = (self.durable.lock(), Edit::default(), Vec::new());
        for (listing, import, outcome) in listings {
            match listing {
                Err(error) => *outcome = Err(error),
                Ok(_) if durable.dropped.contains(import.id) => *outcome = Err(StorageError::ChunkDropped(import.id)),
                Ok(listing) => {
                    let (id, record) = (import.id, import.record(&listing, &durable));
                    edit.imported.extend(record.clone().map(|record| (id, record)));
                    edit.tier_versions.extend(import.head.tier_version.map(|version| (id, version)));
                    let change = record.map(|record| (self.files_replaced(&durable, id, &record), record));
                    listed.push((import, outcome, listing, change));
                }
            }
        }
        if edit.imported.is_empty() && edit.tier_versions.is_empty() {
            return;
        }
        let Err(error) = synced.and_then(|()| self.edit_manifest(&mut durable, edit)) else {
            for (import, _, listing, change) in listed {
                let mut state = self.state.lock();
                if let Some((former, record)) = change {
                    import.show(&mut state, listing, record, former);
                }
                if let Some(version) = import.head.tier_version {
                    state.tiers.note_move(import.id, version);
                }
                if import.is_whole() {
                    state.damaged.remove(&import.id);
                }
            }
            return;
        };
        for (import, outcome, ..) in &mut listed {
            // After any other failure the manifest on the disk may list the new files.
            import.unlisted.retain(|_| error.is_disk_full());
            **outcome = Err(import.refused("the manifest could not be written"));
        }
        *listed[0].1 = Err(error);
    }

    /// The files that the manifest lists for the chunk, and the new record does not.
    pub(super) fn files_replaced(&self, manifest: &Manifest, id: ReplicaId, record: &ChunkRecord) -> Vec<PathBuf> {
        let former = manifest.chunks.get(&id).map(|former| self.places.files_of(id, former)).unwrap_or_default();
        former.difference(&self.places.files_of(id, record)).cloned().collect()
    }
}

impl Import {
    /// Makes it all part of the replica; an export from the beginning takes the place of what was there, damaged or not.
    /// Durable on return.
    ///
    /// # Errors
    /// `CatchUp` when frames are missing, or the replica is not where the export begins; `Fenced`; the disk's.
    pub fn finish(self) -> Result<(), StorageError> {
        Arc::clone(&self.core).finish_imports(vec![self]).pop().expect("there is one")
    }

    /// Until the import is dropped. One that changes nothing ends here instead.
    fn keep_writers_out(&mut self) -> Result<()> {
        self.core.check()?;
        let mut state = self.core.state.lock();
        self.check(&state)?;
        if !self.is_whole() && self.segments.is_empty() && self.removals.by.is_empty() {
            if let Some(chunk) = state.chunks.get_mut(&self.id) {
                chunk.caught_up = self.head.until;
            }
            return Ok(());
        }
        writers(&state, self.id).into_iter().for_each(|(txn, _)| state.forget(txn));
        state.importing.insert(self.id);
        self.keeps_writers_out = true;
        let needs_seal = !self.is_whole() && state.chunks.get(&self.id).is_some_and(|chunk| !self.only_adds_to(chunk));
        drop(state);
        if needs_seal { self.core.seal(self.id, Cause::Asked).map(drop) } else { Ok(()) }
    }

    fn only_adds_to(&self, chunk: &Chunk) -> bool {
        let removes = self.is_whole() || !self.removals.by.is_empty() || !self.deletes.is_empty();
        !removes && chunk.damage.is_none() && self.head.layout.as_ref() == Some(&chunk.layout)
    }

    fn is_whole(&self) -> bool {
        self.head.after == CommitSeq::ZERO
    }

    fn refused(&self, reason: &'static str) -> StorageError {
        StorageError::CatchUp { replica: self.id, reason }
    }

    fn check(&self, state: &State) -> Result<()> {
        let ExportHead { after, until, .. } = self.head;
        state.check_epoch(until.epoch())?;
        let is_ahead = |chunk: &Chunk| match self.is_whole() {
            true => chunk.caught_up >= until || chunk.last_commit() > until,
            false => chunk.caught_up > after || chunk.last_commit() > after,
        };
        if !self.is_complete {
            Err(self.refused("the export was cut short"))
        } else if state.chunks.get(&self.id).is_some_and(is_ahead) {
            Err(self.refused("it has later commits than the export counts on"))
        } else if writers(state, self.id).iter().any(|(_, phase)| *phase != Phase::Staged) {
            Err(self.refused("it has voted for a transaction that is not decided"))
        } else if state.importing.contains(&self.id) || state.tiers.adopting == Some(self.id) {
            Err(self.refused("another import is under way"))
        } else {
            Ok(())
        }
    }

    /// Nobody writes to the replica meanwhile.
    fn merge_with_replica(&mut self) -> Result<Listing> {
        let core = Arc::clone(&self.core);
        let is_outdated = self.head.tier_version.unwrap_or_default() < core.state.lock().tiers.version(self.id);
        if self.is_whole() && is_outdated && !Bug::TierLowerVersion.is_on() {
            return Err(self.refused("it has made a move between tiers that the source has not"));
        }
        let mut kept = Vec::new();
        if let Some(chunk) = core.state.lock().chunks.get(&self.id) {
            self.head.layout.get_or_insert_with(|| chunk.layout.clone());
            self.head.horizon = self.head.horizon.max(chunk.horizon);
            if self.only_adds_to(chunk) {
                return Ok(Listing::Beside);
            }
            if !self.is_whole() {
                if chunk.unsealed() {
                    return Err(self.refused("its rows cannot be sealed yet"));
                }
                kept = chunk.segments.to_vec();
                self.deletes.extend(ChunkDeletes::clone(&chunk.deletes));
            }
        }
        self.listing_with(kept)
    }

    /// Finds the rows that were removed by identity, and writes the deletes file.
    pub(super) fn listing_with(&mut self, kept: Vec<Arc<Segment>>) -> Result<Listing> {
        let core = Arc::clone(&self.core);
        while !self.removals.by.is_empty() {
            let removals = std::mem::take(&mut self.removals);
            self.remove_rows(removals)?;
            if let Some(spilled) = &mut self.spilled {
                spilled.fill(&mut self.removals)?;
            }
        }
        deletes::check(&self.deletes, &self.segments_with(&kept)).map_err(StorageError::BadWrite)?;
        let deletes = (!self.deletes.is_empty()).then(|| core.write_deletes(self.id, &self.deletes)).transpose()?;
        self.unlisted.extend(deletes.iter().map(|file| core.segments_dir().join(file.file_name(self.id))));
        Ok(Listing::Anew(kept, deletes))
    }

    fn segments_with(&self, kept: &[Arc<Segment>]) -> Vec<SegmentRecord> {
        kept.iter().map(|segment| &segment.record).chain(&self.segments).cloned().collect()
    }

    fn remove_rows(&mut self, Removals { groups, by }: Removals) -> Result<()> {
        let time = self.head.layout.as_ref().and_then(|layout| layout.time);
        let is_wanted = |record: &SegmentRecord| groups.iter().any(|group| may_be_in(&group.bounds, record, time));
        let mut history = self.core.history(self.id, None, |record, _| !self.is_whole() && is_wanted(record))?;
        history.runs.retain(|_| !self.is_whole());
        for record in self.segments.iter().filter(|record| is_wanted(record)) {
            let open = self.core.places.segment(self.id, record.clone()).open_uncached(self.core.vfs.as_ref())?;
            history.runs.push(Run::Segment(self.id, Arc::new(open), Arc::default()));
        }
        // Of two equal rows, an earlier search may have removed one.
        for run in &mut history.runs {
            if let Run::Segment(_, segment, deletes) = run {
                *deletes = self.deletes.get(&Part::segment(segment.record.number)).cloned().unwrap_or_default();
            }
        }
        let mut found = history.find(&groups).inspect_err(|error| self.core.note_damage(self.id, error))?;
        for (row, seq) in groups.iter().flat_map(|group| &group.rows).zip(&by) {
            // A row has two identities here if only some of the groups ignore a dropped column.
            let is_left = |(part, at): &(Part, u32)| self.deletes.get(part).is_none_or(|it| !it.all().contains(*at));
            let address = found.get_mut(row).and_then(|equal| std::iter::from_fn(|| equal.pop()).find(is_left));
            let Some((part, position)) = address else {
                if !self.is_whole() {
                    proto::mark!("recovery: a replica needs a whole copy");
                    tracing::error!(replica = %self.id, "a replica lacks a row that another has removed; it needs a whole copy");
                    self.core.state.lock().damaged.insert(self.id);
                }
                return Err(self.refused("it lacks a row that was removed"));
            };
            Arc::make_mut(self.deletes.entry(part).or_default()).add(*seq, &RoaringBitmap::from([position]));
        }
        Ok(())
    }

    /// What the manifest is to list. `None` for a replica that has never had a row.
    pub(super) fn record(&self, listing: &Listing, manifest: &Manifest) -> Option<ChunkRecord> {
        let (sealed_before, segments, deletes) = match (listing, manifest.chunks.get(&self.id)) {
            (Listing::Anew(kept, deletes), _) => (self.core.log.end(), self.segments_with(kept), deletes.clone()),
            (Listing::Beside, Some(listed)) => {
                (listed.sealed_before, [&listed.segments[..], &self.segments[..]].concat(), listed.deletes.clone())
            }
            (Listing::Beside, None) => (Lsn(0), self.segments.clone(), None),
        };
        let ExportHead { layout, mut horizon, until: caught_up, mut dropped, .. } = self.head.clone();
        if let Some(listed) = manifest.chunks.get(&self.id) {
            horizon = horizon.max(listed.horizon);
            dropped.add(&listed.dropped);
        }
        Some(ChunkRecord { layout: layout?, sealed_before, segments, deletes, horizon, caught_up, dropped })
    }

    /// Lets readers see what the manifest lists now. It no longer lists the `former` files.
    pub(super) fn show(&mut self, state: &mut State, listing: Listing, record: ChunkRecord, former: Vec<PathBuf>) {
        let (core, id) = (Arc::clone(&self.core), self.id);
        let ChunkRecord { layout, sealed_before, horizon, caught_up, dropped, .. } = record;
        self.unlisted = former;
        self.unlisted.extend(self.spilled.take().map(|spilled| spilled.path));
        let added = std::mem::take(&mut self.segments).into_iter().map(|record| core.places.segment(id, record));
        let Listing::Anew(kept, deletes_file) = listing else {
            let chunk = state.chunks.get_mut(&id).expect("a chunk leaves only with the manifest locked");
            chunk.segments = Arc::new(chunk.segments.iter().cloned().chain(added).collect());
            (chunk.horizon, chunk.caught_up) = (chunk.horizon.max(horizon), caught_up);
            chunk.dropped = dropped;
            chunk.absent_columns.clear();
            return;
        };
        let mut chunk = Chunk {
            segments: Arc::new(kept.into_iter().chain(added).collect()),
            deletes: Arc::new(std::mem::take(&mut self.deletes)),
            deletes_file,
            sealed_before,
            horizon,
            caught_up,
            dropped,
            ..Chunk::new(layout)
        };
        if let Some(former) = state.chunks.remove(&id) {
            state.bytes -= former.delta_bytes();
            // Only an import of the whole replica finds any.
            self.unlisted.extend(former.adopted.iter().map(|adopted| adopted.segment.path().to_owned()));
            // Transactions and queries go on across an adoption.
            (chunk.last_locked, chunk.last_removed) = (former.last_locked, former.last_removed);
            (chunk.ctid_readers, chunk.address_scans) = (former.ctid_readers, former.address_scans);
        }
        let unlisted = self.unlisted.iter().map(PathBuf::as_path).collect::<BTreeSet<_>>();
        let is_kept = |segment: &Arc<Segment>| segment.is_in_bucket() || !unlisted.contains(segment.path());
        assert!(chunk.segments.iter().all(is_kept), "an import removes no file that the manifest lists");
        state.chunks.insert(id, chunk);
    }
}

/// Open transactions that add, remove or lock rows of the replica.
pub(super) fn writers(state: &State, id: ReplicaId) -> Vec<(proto::TxnId, Phase)> {
    let writers = state.txns.iter().filter(|(_, txn)| txn.staged.contains_key(&id) || txn.claims(id).next().is_some());
    writers.map(|(id, txn)| (*id, txn.phase)).collect()
}
