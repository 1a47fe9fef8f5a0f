//! Taking an export in. Frames become segments that nobody lists; at the end one edit of the manifest lists them all,
//! with the removals and how far the replica has caught up. So a crash leaves what was before or what came after.
//! Imports that finish together share that edit.
//!
//! Invariants
//! - An import that comes late, or twice, changes nothing: the replica must have no commit that the export does not count on.
//! - No transaction that was judged against the rows from before commits afterwards.

use super::Head;
use super::history::{Run, overlaps};
use super::removals::{Removals, SpilledRemovals};
use crate::deletes::{self, ChunkDeletes, DeletesRecord, Part, PartDeletes};
use crate::delta::bounds;
use crate::error::{Result, SYNC, StorageError};
use crate::manifest::{ChunkRecord, Edit, Manifest};
use crate::store::seal::Cause;
use crate::store::state::{Chunk, Phase, State};
use crate::store::{Core, Store};
use crate::vfs::VfsFile;
use arrow::array::{AsArray, Int64Array, RecordBatch};
use arrow::datatypes::Int64Type;
use bytes::{Buf, Bytes};
use proto::{ColumnId, CommitSeq, MESSAGE_BYTES_MAX, ReplicaId};
use replication::frame::{self, ExportHead, bad};
use roaring::RoaringBitmap;
use segment::{OpenSegment, Segment, SegmentRecord, SegmentRows, Seqs, Shape, comparable};
use std::io::Read;
use std::path::PathBuf;
use std::sync::Arc;
use wal::Lsn;

/// Dropped before `finish`, it removes what it wrote.
pub struct Import {
    core: Arc<Core>,
    id: ReplicaId,
    head: ExportHead,
    segments: Vec<SegmentRecord>,
    /// Of these segments.
    deletes: ChunkDeletes,
    /// The last of them, while its bytes are coming.
    file: Option<Arc<dyn VfsFile>>,
    gathered: Option<Gathered>,
    /// Those that came by identity.
    removals: Removals,
    spilled: Option<SpilledRemovals>,
    /// Files that nobody lists.
    unlisted: Vec<PathBuf>,
    is_complete: bool,
    /// The replica is in `State::importing` on its behalf.
    keeps_writers_out: bool,
}

/// What becomes of the rows that the replica has.
enum Listing {
    /// They stay as they are, sealed or not, because the import only adds rows.
    Beside,
    /// These segments are left of them, and this file has all removals.
    Anew(Vec<Arc<Segment>>, Option<DeletesRecord>),
}

/// Rows for one segment.
struct Gathered {
    shape: Shape,
    rows: SegmentRows,
    deletes: PartDeletes,
    count: u32,
    bytes: usize,
}

impl Store {
    /// Begins with the first frame of an export.
    ///
    /// # Errors
    /// `BadWrite` for other bytes.
    pub fn import(&self, id: ReplicaId, first: &Bytes) -> Result<Import, StorageError> {
        self.core.check()?;
        Ok(Import {
            core: Arc::clone(&self.core),
            id,
            head: ExportHead::of(first)?,
            segments: Vec::new(),
            deletes: ChunkDeletes::new(),
            file: None,
            gathered: None,
            removals: Removals::default(),
            spilled: None,
            unlisted: Vec::new(),
            is_complete: false,
            keeps_writers_out: false,
        })
    }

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
        // Neither seals nor compactions change their replicas' segments from here on.
        let _sealing = self.sealing.lock();
        let listings = imports.into_iter().map(|(import, outcome)| (import.merge_with_replica(), import, outcome));
        let (listings, dir) = (listings.collect::<Vec<_>>(), self.segments_dir());
        let synced = self.vfs.sync_dir(&dir).map_err(StorageError::io(SYNC, &dir));
        let synced = synced.inspect_err(|error| self.poison(error.to_string()));

        let (mut durable, mut edit, mut listed) = (self.durable.lock(), Edit::default(), Vec::new());
        for (listing, import, outcome) in listings {
            match listing {
                Err(error) => *outcome = Err(error),
                Ok(_) if durable.dropped.contains(import.id) => *outcome = Err(StorageError::ChunkDropped(import.id)),
                Ok(listing) => {
                    let (id, Some(record)) = (import.id, import.record(&listing, &durable)) else { continue };
                    let former = durable.chunks.get(&id).into_iter().flat_map(|former| former.file_names(id));
                    let former = former.filter(|name| record.file_names(id).all(|kept| kept != *name));
                    let former = former.map(|name| dir.join(name)).collect::<Vec<_>>();
                    edit.imported.push((id, record.clone()));
                    listed.push((import, outcome, listing, record, former));
                }
            }
        }
        if listed.is_empty() {
            return;
        }
        let Err(error) = synced.and_then(|()| self.edit_manifest(&mut durable, edit)) else {
            return listed
                .into_iter()
                .for_each(|(import, _, listing, record, former)| import.show(listing, record, former));
        };
        for (import, outcome, ..) in &mut listed {
            // After any other failure the manifest on the disk may list the new files.
            import.unlisted.retain(|_| error.is_disk_full());
            **outcome = Err(import.refused("the manifest could not be written"));
        }
        *listed[0].1 = Err(error);
    }
}

impl Import {
    /// # Errors
    /// `BadWrite` for a frame that is damaged or out of order; the disk's. The import is over then.
    pub fn push(&mut self, frame: &Bytes) -> Result<(), StorageError> {
        self.core.check()?;
        let (head, payload) = frame::decode(frame)?;
        if self.is_complete || self.file.is_some() != matches!(head, Head::FileBytes) {
            return Err(bad("is out of order"));
        }
        match head {
            Head::Begin(_) => return Err(bad("is out of order")),
            Head::Segment(record) => self.begin_file(record)?,
            Head::FileBytes => self.append(&payload)?,
            Head::SegmentDeletes => self.add_deletes(&payload).ok_or_else(|| bad("has no positions of rows"))?,
            Head::Rows { ids } => self.gather(ids, &payload)?,
            Head::Removals { .. } if self.removals.is_full() => self.spill(frame)?,
            Head::Removals { by } => self.removals.add(by, &payload)?,
            Head::End => {
                self.write_gathered()?;
                self.is_complete = true;
            }
        }
        Ok(())
    }

    fn path(&self, number: u64) -> PathBuf {
        self.core.segments_dir().join(segment::file_name(self.id, number))
    }

    /// Gives its number, too.
    fn create_file(&mut self) -> Result<(u64, Arc<dyn VfsFile>)> {
        let number = self.core.next_number();
        let (vfs, path) = (&self.core.vfs, self.path(number));
        // A crash may have left one of this number.
        if vfs.exists(&path).map_err(StorageError::io("look for", &path))? {
            vfs.remove(&path).map_err(StorageError::io("remove", &path))?;
        }
        let file = vfs.create(&path).map_err(StorageError::io("create", &path))?;
        self.unlisted.push(path);
        Ok((number, file))
    }

    fn spill(&mut self, frame: &[u8]) -> Result<()> {
        if self.spilled.is_none() {
            let (number, file) = self.create_file()?;
            self.spilled = Some(SpilledRemovals::new(self.path(number), file));
        }
        self.spilled.as_mut().expect("it was just made").append(frame)
    }

    fn begin_file(&mut self, record: SegmentRecord) -> Result<()> {
        let (number, file) = self.create_file()?;
        self.file = Some(file);
        self.segments.push(SegmentRecord { number, ..record });
        Ok(())
    }

    fn append(&mut self, bytes: &[u8]) -> Result<()> {
        let (file, record) = self.file.as_ref().zip(self.segments.last()).expect("a file was begun");
        let path = self.path(record.number);
        file.append(&[bytes]).map_err(StorageError::io("write", &path))?;
        if file.len().map_err(StorageError::io("measure", &path))? >= record.bytes {
            file.sync().map_err(StorageError::io(SYNC, &path))?;
            OpenSegment::open(self.core.vfs.as_ref(), &path, record)?.verify_blocks()?;
            self.file = None;
        }
        Ok(())
    }

    fn add_deletes(&mut self, mut bytes: &[u8]) -> Option<()> {
        let deletes = Arc::make_mut(self.deletes.entry(Part::segment(self.segments.last()?.number)).or_default());
        while !bytes.is_empty() {
            deletes.add(CommitSeq(bytes.try_get_u64_le().ok()?), &RoaringBitmap::deserialize_from(&mut bytes).ok()?);
        }
        Some(())
    }

    fn gather(&mut self, ids: Vec<ColumnId>, packed: &[u8]) -> Result<()> {
        let (batch, added, removed, bytes) = unpacked(packed, ids.len()).ok_or_else(|| bad("has no rows"))?;
        let shape =
            ids.iter().zip(batch.columns()).map(|(id, values)| (*id, values.data_type().clone())).collect::<Shape>();
        let bytes_max = self.core.options.seal_bytes.min(self.core.options.segment_bytes_max);
        if self.gathered.as_ref().is_some_and(|gathered| gathered.shape != shape || gathered.bytes > bytes_max) {
            self.write_gathered()?;
        }
        let time = self.head.layout.as_ref().and_then(|layout| ids.iter().position(|id| Some(*id) == layout.time));
        let times = time.map(|at| batch.column(at)).filter(|times| comparable(times.data_type()));
        let times = times.map(bounds).transpose()?.flatten();
        let gathered = self.gathered.get_or_insert_with(|| {
            let rows = SegmentRows { batches: Vec::new(), ids, time: None };
            Gathered { shape, rows, deletes: PartDeletes::default(), count: 0, bytes: 0 }
        });
        for (seq, position) in removed.values().iter().zip(gathered.count..).filter(|(seq, _)| **seq != 0) {
            gathered.deletes.add(CommitSeq(*seq as u64), &RoaringBitmap::from([position]));
        }
        gathered.count += batch.num_rows() as u32;
        gathered.bytes += bytes;
        gathered.rows.include_times(times);
        gathered.rows.batches.push((Seqs::Each(added), batch));
        Ok(())
    }

    fn write_gathered(&mut self) -> Result<()> {
        let Some(Gathered { rows, deletes, count, .. }) = self.gathered.take() else { return Ok(()) };
        let layout = self.head.layout.as_ref().ok_or_else(|| bad("has rows without a layout"))?;
        let (core, number) = (&self.core, self.core.next_number());
        self.unlisted.push(self.path(number));
        let (record, order) = segment::write(core.vfs.as_ref(), &core.segments_dir(), self.id, number, layout, rows)?;
        let order = order.as_ref().map(|order| &order.values()[..]);
        let deletes = deletes::carried([(count as usize, Some(&deletes))].into_iter(), order);
        if !deletes.all().is_empty() {
            self.deletes.insert(Part::segment(number), Arc::new(deletes));
        }
        self.segments.push(record);
        Ok(())
    }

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
        } else if state.importing.contains(&self.id) {
            Err(self.refused("another import is under way"))
        } else {
            Ok(())
        }
    }

    /// Nobody writes to the replica meanwhile.
    fn merge_with_replica(&mut self) -> Result<Listing> {
        let core = Arc::clone(&self.core);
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
        let mut history = self.core.history(self.id, None, |_, _| true)?;
        for record in &self.segments {
            if groups.iter().any(|group| overlaps(record, &group.bounds.seqs)) {
                let open = OpenSegment::open(self.core.vfs.as_ref(), &self.path(record.number), record)?;
                history.runs.push(Run::Segment(self.id, Arc::new(open), Arc::default()));
            }
        }
        // Of two equal rows, an earlier search may have removed one.
        for run in &mut history.runs {
            if let Run::Segment(_, segment, deletes) = run {
                *deletes = self.deletes.get(&Part::segment(segment.record.number)).cloned().unwrap_or_default();
            }
        }
        let mut found = history.find(&groups).inspect_err(|error| self.core.note_damage(self.id, error))?;
        for (row, seq) in groups.iter().flat_map(|group| &group.rows).zip(&by) {
            let Some((part, position)) = found.get_mut(row).and_then(Vec::pop) else {
                proto::mark!("recovery: a replica needs a whole copy");
                tracing::error!(replica = %self.id, "a replica lacks a row that another has removed; it needs a whole copy");
                self.core.state.lock().damaged.insert(self.id);
                return Err(self.refused("it lacks a row that was removed"));
            };
            Arc::make_mut(self.deletes.entry(part).or_default()).add(*seq, &RoaringBitmap::from([position]));
        }
        Ok(())
    }

    /// What the manifest is to list. `None` for a replica that has never had a row.
    fn record(&self, listing: &Listing, manifest: &Manifest) -> Option<ChunkRecord> {
        let (sealed_before, segments, deletes) = match (listing, manifest.chunks.get(&self.id)) {
            (Listing::Anew(kept, deletes), _) => (self.core.log.end(), self.segments_with(kept), deletes.clone()),
            (Listing::Beside, Some(listed)) => {
                (listed.sealed_before, [&listed.segments[..], &self.segments[..]].concat(), listed.deletes.clone())
            }
            (Listing::Beside, None) => (Lsn(0), self.segments.clone(), None),
        };
        let ExportHead { layout, horizon, until: caught_up, .. } = self.head.clone();
        Some(ChunkRecord { layout: layout?, sealed_before, segments, deletes, horizon, caught_up })
    }

    /// Lets readers see what the manifest lists now. It no longer lists the `former` files.
    fn show(&mut self, listing: Listing, record: ChunkRecord, former: Vec<PathBuf>) {
        let (core, id, dir) = (Arc::clone(&self.core), self.id, self.core.segments_dir());
        let ChunkRecord { layout, sealed_before, horizon, caught_up, .. } = record;
        self.unlisted = former;
        self.unlisted.extend(self.spilled.take().map(|spilled| spilled.path));
        let added = std::mem::take(&mut self.segments).into_iter().map(|record| Segment::new(record, &dir, id));
        let mut state = core.state.lock();
        let Listing::Anew(kept, deletes_file) = listing else {
            let chunk = state.chunks.get_mut(&id).expect("a chunk leaves only with the manifest locked");
            chunk.segments = Arc::new(chunk.segments.iter().cloned().chain(added).collect());
            (chunk.horizon, chunk.caught_up) = (chunk.horizon.max(horizon), caught_up);
            return;
        };
        let chunk = Chunk {
            segments: Arc::new(kept.into_iter().chain(added).collect()),
            deletes: Arc::new(std::mem::take(&mut self.deletes)),
            deletes_file,
            sealed_before,
            horizon,
            caught_up,
            ..Chunk::new(layout)
        };
        if let Some(former) = state.chunks.insert(id, chunk) {
            state.bytes -= former.delta_bytes();
            // Only an import of the whole replica finds any.
            self.unlisted.extend(former.adopted.iter().map(|adopted| adopted.segment.path().to_owned()));
        }
        if self.is_whole() {
            state.damaged.remove(&id);
        }
    }
}

impl Drop for Import {
    fn drop(&mut self) {
        if self.keeps_writers_out {
            self.core.state.lock().importing.remove(&self.id);
            self.core.changed.notify_all();
        }
        // What stays behind is removed at the next start.
        self.unlisted.iter().for_each(|path| drop(self.core.vfs.remove(path)));
    }
}

/// Rows of so many columns, the commits that added and removed them, and their bytes.
fn unpacked(packed: &[u8], columns: usize) -> Option<(RecordBatch, Int64Array, Int64Array, usize)> {
    let mut body = Vec::new();
    zstd::Decoder::new(packed).ok()?.take(2 * MESSAGE_BYTES_MAX as u64).read_to_end(&mut body).ok()?;
    let bytes = body.len();
    let mut batch = proto::ipc::decode_body(body.into()).ok().filter(|batch| batch.num_columns() == columns + 2)?;
    let mut commits = || batch.remove_column(columns).as_primitive_opt::<Int64Type>().cloned();
    let (added, removed) = (commits()?, commits()?);
    Some((batch, added, removed, bytes))
}

/// Open transactions that add, remove or lock rows of the replica.
fn writers(state: &State, id: ReplicaId) -> Vec<(proto::TxnId, Phase)> {
    let writers = state.txns.iter().filter(|(_, txn)| txn.staged.contains_key(&id) || txn.claims(id).next().is_some());
    writers.map(|(id, txn)| (*id, txn.phase)).collect()
}
