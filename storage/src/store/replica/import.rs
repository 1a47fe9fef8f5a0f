//! Taking an export in. Frames become segments that nobody lists until the end (`install`).

use super::Head;
use super::gather::Gathered;
use super::removals::{Removals, SpilledRemovals};
use crate::error::{Result, SYNC, StorageError};
use crate::manifest::deletes::ChunkDeletes;
use crate::store::{Core, Store};
use arrow::array::{AsArray, Int64Array, RecordBatch};
use arrow::datatypes::Int64Type;
use bytes::{Buf, Bytes};
use proto::{ColumnId, CommitSeq, MESSAGE_BYTES_MAX, ReplicaId};
use roaring::RoaringBitmap;
use segment::address::Part;
use segment::{OpenSegment, Place, SegmentRecord, Shape, WindowPlace};
use std::collections::HashMap;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use vfs::VfsFile;
use wal::replication::frame::{self, ExportHead, bad};

/// Dropped before `finish`, it removes what it wrote.
pub struct Import {
    pub(super) core: Arc<Core>,
    pub(super) id: ReplicaId,
    pub(super) head: ExportHead,
    pub(super) segments: Vec<SegmentRecord>,
    /// Of these segments.
    pub(super) deletes: ChunkDeletes,
    /// The number that each window of the source has here.
    windows: HashMap<u64, u64>,
    /// The last of them, while its bytes are coming.
    file: Option<(PathBuf, Arc<dyn VfsFile>)>,
    gathered: Option<Gathered>,
    /// Those that came by identity.
    pub(super) removals: Removals,
    pub(super) spilled: Option<SpilledRemovals>,
    /// Files that nobody lists.
    pub(super) unlisted: Vec<PathBuf>,
    pub(super) is_complete: bool,
    /// The replica is in `State::importing` on its behalf.
    pub(super) keeps_writers_out: bool,
}

impl Store {
    /// Begins with the first frame of an export.
    ///
    /// # Errors
    /// `BadWrite` for other bytes.
    pub fn import(&self, id: ReplicaId, first: &Bytes) -> Result<Import, StorageError> {
        self.core.check()?;
        Ok(Import::new(&self.core, id, ExportHead::of(first)?))
    }
}

impl Import {
    pub(super) fn new(core: &Arc<Core>, id: ReplicaId, head: ExportHead) -> Import {
        Import {
            core: Arc::clone(core),
            id,
            head,
            segments: Vec::new(),
            deletes: ChunkDeletes::new(),
            windows: HashMap::new(),
            file: None,
            gathered: None,
            removals: Removals::default(),
            spilled: None,
            unlisted: Vec::new(),
            is_complete: false,
            keeps_writers_out: false,
        }
    }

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
            Head::Segment(record) => self.begin_segment(record)?,
            Head::Reference(record) => self.add_reference(record)?,
            Head::FileBytes => self.append(&payload)?,
            Head::SegmentDeletes => self.add_deletes(&payload).ok_or_else(|| bad("has no positions of rows"))?,
            Head::Rows { ids } => self.gather(ids, &payload)?,
            Head::Removals { .. } if self.removals.is_full() => self.spill(frame)?,
            Head::Removals { by } => self.removals.add(by, &payload)?,
            Head::End => self.end()?,
        }
        Ok(())
    }

    pub(super) fn end(&mut self) -> Result<()> {
        self.write_gathered()?;
        if let Some(dir) = &self.core.places.tier
            && self.segments.iter().any(|it| it.place == Place::Directory)
        {
            self.core.vfs.sync_dir(dir).map_err(StorageError::io(SYNC, dir))?;
        }
        self.is_complete = true;
        Ok(())
    }

    fn create_file(&mut self, path: &Path) -> Result<Arc<dyn VfsFile>> {
        let vfs = &self.core.vfs;
        // A crash may have left one of this number.
        if vfs.exists(path).map_err(StorageError::io("look for", path))? {
            vfs.remove(path).map_err(StorageError::io("remove", path))?;
        }
        self.unlisted.push(path.to_owned());
        vfs.create(path).map_err(StorageError::io("create", path))
    }

    fn spill(&mut self, frame: &[u8]) -> Result<()> {
        if self.spilled.is_none() {
            let path = self.core.segments_dir().join(segment::file_name(self.id, self.core.next_number()));
            let file = self.create_file(&path)?;
            self.spilled = Some(SpilledRemovals::new(path, file));
        }
        self.spilled.as_mut().expect("it was just made").append(frame)
    }

    fn add_reference(&mut self, record: SegmentRecord) -> Result<()> {
        if record.place.key().is_none() || self.head.tier_version.is_none() {
            return Err(bad("refers to no tiered segment"));
        }
        self.core.bucket()?;
        let record = self.renumbered(record);
        self.segments.push(record);
        Ok(())
    }

    fn renumbered(&mut self, record: SegmentRecord) -> SegmentRecord {
        let number = self.core.next_number();
        let window = record
            .window
            .map(|place| WindowPlace { number: *self.windows.entry(place.number).or_insert(number), ..place });
        SegmentRecord { number, window, ..record }
    }

    /// A store without a tier directory keeps the segments of one in its data directory.
    fn begin_segment(&mut self, record: SegmentRecord) -> Result<()> {
        let is_tiered = record.place == Place::Directory && self.head.tier_version.is_some();
        let place = if is_tiered && self.core.places.tier.is_some() { Place::Directory } else { Place::Local };
        let record = self.renumbered(record);
        self.begin_file(SegmentRecord { place, ..record })
    }

    pub(super) fn begin_file(&mut self, record: SegmentRecord) -> Result<()> {
        let path = self.core.places.segment(self.id, record.clone()).path().to_owned();
        let file = self.create_file(&path)?;
        self.file = Some((path, file));
        self.segments.push(record);
        Ok(())
    }

    pub(super) fn append(&mut self, bytes: &[u8]) -> Result<()> {
        let ((path, file), record) = self.file.as_ref().zip(self.segments.last()).expect("a file was begun");
        file.append(&[bytes]).map_err(StorageError::io("write", path))?;
        if file.len().map_err(StorageError::io("measure", path))? >= record.bytes {
            file.sync().map_err(StorageError::io(SYNC, path))?;
            OpenSegment::open(self.core.vfs.as_ref(), path, record)?.verify_blocks()?;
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
        let (batch, added, removed) = unpacked(packed, ids.len()).ok_or_else(|| bad("has no rows"))?;
        let shape =
            ids.iter().zip(batch.columns()).map(|(id, values)| (*id, values.data_type().clone())).collect::<Shape>();
        let bytes_max = self.core.options.seal_bytes.min(self.core.options.segment_bytes_max);
        if self.gathered.as_ref().is_some_and(|gathered| gathered.shape != shape || gathered.bytes > bytes_max) {
            self.write_gathered()?;
        }
        let time = self.head.layout.as_ref().and_then(|layout| layout.time);
        self.gathered.get_or_insert_with(|| Gathered::new(shape, time)).add(batch, added, removed.values())
    }

    fn write_gathered(&mut self) -> Result<()> {
        let Some(gathered) = self.gathered.take() else { return Ok(()) };
        let layout = self.head.layout.as_ref().ok_or_else(|| bad("has rows without a layout"))?;
        let (dir, number) = (self.core.segments_dir(), self.core.next_number());
        self.unlisted.push(dir.join(segment::file_name(self.id, number)));
        let (record, deletes) = gathered.write(self.core.vfs.as_ref(), &dir, self.id, number, layout)?;
        if !deletes.all().is_empty() {
            self.deletes.insert(Part::segment(number), Arc::new(deletes));
        }
        self.segments.push(record);
        Ok(())
    }
}

impl Drop for Import {
    fn drop(&mut self) {
        if self.keeps_writers_out {
            self.core.state.lock().importing.remove(&self.id);
            self.core.changed.notify_all();
        }
        // What stays behind is removed at the next start. After a panic, the manifest may list these files.
        if !std::thread::panicking() {
            self.unlisted.iter().for_each(|path| drop(self.core.vfs.remove(path)));
        }
    }
}

/// Rows of so many columns, and the commits that added and removed them.
fn unpacked(packed: &[u8], columns: usize) -> Option<(RecordBatch, Int64Array, Int64Array)> {
    let mut body = Vec::new();
    zstd::Decoder::new(packed).ok()?.take(2 * MESSAGE_BYTES_MAX as u64).read_to_end(&mut body).ok()?;
    let mut batch = proto::ipc::decode_body(body.into()).ok().filter(|batch| batch.num_columns() == columns + 2)?;
    let mut commits = || batch.remove_column(columns).as_primitive_opt::<Int64Type>().cloned();
    let (added, removed) = (commits()?, commits()?);
    Some((batch, added, removed))
}
