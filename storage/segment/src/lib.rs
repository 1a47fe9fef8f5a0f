//! Sealed rows of one chunk: an immutable, sorted Parquet file that any Parquet reader can open.
//!
//! What is ours inside it (all else is plain Parquet):
//! - the rows of a row group are sorted by the chunk's layout, NULLs last, and so are those of the segment, unless `slices`
//!   cut it by time first; row groups of at most `ROW_GROUP_ROWS`, pages of `PAGE_ROWS`, statistics for both, and
//!   zstd for the pages that it shrinks by a tenth,
//! - the last column, `__seq`, is the commit sequence of each row; readers skip rows younger than their snapshot, and
//!   do not even read the column when the whole segment is older, or was spilled (`SegmentRecord::is_spilled`),
//! - each Arrow field keeps its `PARQUET:field_id`; columns are found by it, never by name. `columns` tells how columns
//!   whose stored type differs (floats as decimals, intervals as bytes) say so,
//! - `encodings` writes integers in Parquet's own packing, at widths that zstd compresses best,
//! - texts that repeat lie in one dictionary for each row group, all others plainly, page by page,
//! - text columns of many values that rows are not sorted by have bloom filters,
//! - `series` puts a directory of the series between row groups and page index, and `directory` reads it,
//! - `blocks` tells where the checksums are that every read is verified against.
//!
//! `footer` reads its metadata. `index` keeps sorted keys of its rows in other files.
//! `keys` compares unique keys, and makes the predicates that find them.
//! `profile` describes its series for compaction, and `ranges` its values for readers that have not opened it.
//! `nearest` finds the rows of a series at a moment. `uuids` has the compact form of texts that are uuids. `remote` reads segments from a bucket.
//!
//! The crate knows nothing of transactions, the log or the manifest, which belong to `storage`.
//!
//! Invariants
//! - A segment is listed in the manifest by its [`SegmentRecord`]; a file nobody lists is not a segment.
//! - Every byte that is read was checksummed. Damage is an error that names the file, never missing rows.

pub mod address;
pub mod decimals;
mod encodings;
pub mod keys;
pub mod projection;
pub mod uuids;

mod blocks;
mod check;
mod columns;
mod dictionary;
mod digits;
mod directory;
mod dump;
mod encode;
mod footer;
mod index;
mod matching;
mod metadata;
mod nearest;
mod page_cache;
mod pages;
mod profile;
mod prune;
mod ranges;
mod read;
mod remote;
mod series;
mod series_search;
mod skip_scan;
mod slices;
mod sort;
mod statistics;
#[cfg(test)]
mod tests;
mod texts;
mod write;

pub use crate::encodings::PAGE_ROWS;
pub use address::Place;
pub use columns::{comparable, storable};
pub use dump::dump_segment;
pub use index::{
    Indexer, Lookups, OrderedRows, SortedIndex, ValueFilter, build_index, check_index, index_file_name,
    index_in_memory, needs_index, segment_of_index,
};
pub use matching::{by_code, matches, matches_rows};
pub use metadata::{last_rows, tells_last};
pub use nearest::{NearestRows, Split};
pub use profile::{SKETCH_BUCKETS, SeriesProfile, WindowPlace};
pub use prune::{Selection, selected_in_order, selected_pages};
pub use ranges::{KeyRange, Ranges};
pub use read::{SegmentScan, selected};
pub use remote::ReadAhead;
use series::check_series;
pub use skip_scan::{can_skip, skip_scan};
pub use slices::WINDOW_LENGTH;
pub use sort::check_order;
use statistics::check_statistics;
#[cfg(test)]
use write::same_seq;
pub use write::{Destination, SegmentRows, Seqs, write, write_in};

use crate::error::{Result, StorageError};
use arrow::array::ArrayRef;
use arrow::datatypes::{DataType, Field};
use blocks::{Source, VerifiedFile};
use bytes::Bytes;
use columns::StoredColumn;
use page_cache::{PageCache, SegmentPages};
use parking_lot::Mutex;
use parquet::arrow::arrow_reader::ArrowReaderMetadata;
use parquet::errors::ParquetError;
use parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaData};
use proto::bucket::Objects;
use proto::{ColumnId, CommitSeq, ReplicaId, ScanTally, budget, in_place};
use serde::{Deserialize, Serialize};
use series_search::Series;
use std::collections::HashMap;
use std::hash::Hash;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU32;
use std::sync::{Arc, OnceLock, Weak};
use vfs::Vfs;
use wal::error;

/// Pages are found by their own index: row groups need not be small.
pub const ROW_GROUP_ROWS: usize = 256 << 10;
/// Rows that go through memory at once when a whole segment is read.
pub const READ_ROWS: usize = 64 << 10;
/// What a byte of metadata becomes in memory, roughly, and what an open segment takes beside that.
const DECODED_FACTOR: usize = 4;
const OPEN_BYTES: usize = 1 << 10;
const KEPT_DICTIONARY_BYTES_MAX: i64 = 1 << 20;
pub const SEQ_COLUMN: &str = "__seq";

/// Names the commit sequence in a projection. No table has the id.
pub const SEQ: ColumnId = ColumnId(ColumnId::CHUNK.0 - 1);
/// Names `__seq` as the file has it.
pub const STORED_SEQ: ColumnId = ColumnId(ColumnId::TABLE_OID.0 - 1);

/// Columns that rows need to have in common to share a segment.
pub type Shape = Vec<(ColumnId, DataType)>;

/// How the manifest lists a segment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SegmentRecord {
    pub number: u64,
    pub rows: u64,
    pub bytes: u64,
    /// Of the rows as Arrow arrays: what a merge has in memory.
    pub raw_bytes: u64,
    pub seq_min: u64,
    pub seq_max: u64,
    /// It was written before its transaction committed: all rows belong to commit `seq_min`, and `__seq` has their
    /// subtransactions. A restored segment counts as spilled too, because its `__seq` has the commits of another cluster.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_spilled: bool,
    /// Smallest and largest value of the layout's time column, both included.
    pub time: Option<(i64, i64)>,
    /// The columns the rows are sorted by.
    pub sort: Vec<ColumnId>,
    /// Page index and Parquet footer begin here; before it is the body of blocks.
    pub tail_offset: u64,
    /// crc32c of everything from `tail_offset` on.
    pub tail_crc: u32,
    #[serde(default, skip_serializing_if = "Place::is_local")]
    pub place: Place,
    /// The range of the first sort column, in a segment that has series or belongs to a window.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<KeyRange>,
    /// Those of other columns. Release 0.4.0 ignores this field and those below, and may drop them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ranges: Option<Ranges>,
    /// `None`: it stands alone. No answer depends on this or on `series`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub window: Option<WindowPlace>,
    /// `None` unless it is sorted by series and then by time. Earlier releases did not list it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub series: Option<Box<SeriesProfile>>,
}

impl SegmentRecord {
    pub fn file_name(&self, chunk: ReplicaId) -> String {
        file_name(chunk, self.number)
    }
}

pub fn file_name(chunk: ReplicaId, number: u64) -> String {
    format!("{chunk}-{number}.parquet")
}

/// A listed segment. Cheap to hold; the file is opened by the first reader.
pub struct Segment {
    pub record: SegmentRecord,
    path: PathBuf,
    /// The bucket, if the segment is in it.
    objects: Option<Arc<dyn Objects>>,
    opened: Mutex<Option<Arc<OpenSegment>>>,
    /// `OpenSegment::shape_hash`, kept by the first who needs it. It outlives the open file.
    pub shape_hash: OnceLock<u128>,
    /// The indexes that scans use. The store adds and removes them.
    pub indexes: Arc<Mutex<Vec<Arc<SortedIndex>>>>,
}

/// The open file and its decoded metadata. Readers that hold it are not disturbed when the segment is dropped.
pub struct OpenSegment {
    pub record: SegmentRecord,
    file: VerifiedFile,
    metadata: ArrowReaderMetadata,
    /// In file order; `__seq` is the last.
    columns: Vec<StoredColumn>,
    /// The first row of each row group.
    group_starts: Vec<u32>,
    /// Shared with the listed segment.
    indexes: Arc<Mutex<Vec<Arc<SortedIndex>>>>,
    /// `None` for a segment that is opened to be checked.
    pages: Option<SegmentPages>,
    /// Read by the first who asks for a series.
    series: OnceLock<Arc<Series>>,
    /// How often a scan has done without it.
    searches_count: AtomicU32,
    /// Dictionaries of texts by row group and column: each read by the first who asks for it.
    dictionaries: Mutex<HashMap<(usize, usize), ArrayRef>>,
}

impl Segment {
    pub fn new(record: SegmentRecord, dir: &Path, chunk: ReplicaId) -> Arc<Segment> {
        Segment::at(dir.join(record.file_name(chunk)), record)
    }

    fn at(path: PathBuf, record: SegmentRecord) -> Arc<Segment> {
        let (opened, shape_hash, indexes) = Default::default();
        Arc::new(Segment { record, path, objects: None, opened, shape_hash, indexes })
    }

    /// A spilled segment as a commit adds it to its chunk.
    pub fn committed(&self, seq: CommitSeq) -> Arc<Segment> {
        assert!(self.record.is_spilled, "other segments have their commits in the file");
        let record = SegmentRecord { seq_min: seq.0, seq_max: seq.0, ..self.record.clone() };
        Segment::at(self.path.clone(), record)
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn open(self: &Arc<Self>, vfs: &dyn Vfs, cache: &SegmentCache, tally: &ScanTally) -> Result<Arc<OpenSegment>> {
        let mut opened = in_place::lock(&self.opened);
        let tail_bytes = (self.record.bytes - self.record.tail_offset) as usize;
        if let Some(open) = opened.as_ref() {
            tally.bytes_remembered.add(tail_bytes);
            open.note_use(0);
            return Ok(Arc::clone(open));
        }
        tally.bytes_read.add(tail_bytes);
        let indexes = Arc::clone(&self.indexes);
        let file = if self.is_in_bucket() { self.open_object(true) } else { self.open_uncached(vfs) }?;
        let open = Arc::new(OpenSegment { indexes, pages: Some(cache.pages.for_segment()), ..file });
        *opened = Some(Arc::clone(&open));
        drop(opened);
        if let Some(pages) = &open.pages {
            pages.keep_open(self, OPEN_BYTES + DECODED_FACTOR * tail_bytes);
        }
        Ok(open)
    }

    /// For maintenance, which reads a segment once: it bypasses all caches.
    pub fn open_uncached(&self, vfs: &dyn Vfs) -> Result<OpenSegment> {
        if self.is_in_bucket() { self.open_object(false) } else { OpenSegment::open(vfs, &self.path, &self.record) }
    }
}

impl OpenSegment {
    pub fn open(vfs: &dyn Vfs, path: &Path, record: &SegmentRecord) -> Result<OpenSegment> {
        OpenSegment::of(Source::local(vfs, path, record)?, path, record)
    }

    pub fn has_indexes(&self) -> bool {
        !self.indexes.lock().is_empty()
    }

    fn of(source: Source, path: &Path, record: &SegmentRecord) -> Result<OpenSegment> {
        let (mut file, tail) = VerifiedFile::open(source, path, record)?;
        let metadata = footer::read(tail.clone(), record).map_err(|error| parquet_error(path, error))?;
        file.set_checksums(metadata.metadata(), &tail)?;
        let columns = metadata.schema().fields().iter().map(|field| StoredColumn::of(field));
        let columns = columns.collect::<Result<Vec<_>, _>>();
        let columns = columns.map_err(|reason| StorageError::damaged(path, record.tail_offset, reason))?;
        let groups = metadata.metadata().row_groups().iter();
        let group_starts = groups.scan(0, |next, group| Some(std::mem::replace(next, *next + group.num_rows() as u32)));
        let group_starts = group_starts.collect();
        let (series, dictionaries) = (OnceLock::new(), Mutex::default());
        Ok(OpenSegment {
            record: record.clone(),
            pages: None,
            indexes: Arc::default(),
            file,
            metadata,
            columns,
            group_starts,
            series,
            searches_count: AtomicU32::new(0),
            dictionaries,
        })
    }

    pub fn path(&self) -> &Path {
        self.file.path()
    }

    /// A column's place in the file.
    fn root(&self, id: ColumnId) -> Option<usize> {
        match id {
            SEQ | STORED_SEQ => Some(self.columns.len() - 1),
            id => {
                // A scan asks for each of its columns, which may be very many. Their ids mostly ascend.
                let at = self.columns.partition_point(|column| column.id.is_some_and(|other| other < id));
                let is_there = self.columns.get(at).is_some_and(|column| column.id == Some(id));
                if is_there { Some(at) } else { self.columns.iter().position(|column| column.id == Some(id)) }
            }
        }
    }

    /// The column as readers see it.
    pub fn field(&self, id: ColumnId) -> Option<Field> {
        let at = self.root(id)?;
        let field = self.metadata.schema().field(at);
        Some(field.clone().with_data_type(columns::restored_type(self.columns[at].stored, field.data_type())))
    }

    /// Its columns but `__seq`, as readers see them.
    pub fn shape(&self) -> Shape {
        let columns = self.columns.iter().zip(self.metadata.schema().fields());
        let shape = columns
            .filter_map(|(column, field)| Some((column.id?, columns::restored_type(column.stored, field.data_type()))));
        shape.collect()
    }

    pub fn shape_hash(&self) -> u128 {
        let mut hasher = xxhash_rust::xxh3::Xxh3::new();
        self.shape().hash(&mut hasher);
        hasher.digest128()
    }

    /// The first row of each row group.
    pub fn group_starts(&self) -> &[u32] {
        &self.group_starts
    }

    fn parquet(&self) -> &ParquetMetaData {
        self.metadata.metadata()
    }

    /// Tells the cache that the segment is in use, and keeps so many bytes more in memory.
    fn note_use(&self, more_bytes: usize) {
        if let Some(pages) = &self.pages {
            pages.note_use(more_bytes);
        }
    }

    /// The whole file, verified, in pieces of so many bytes; the tail is one piece.
    pub fn file_bytes(self: Arc<Self>, piece_bytes: u64) -> impl Iterator<Item = Result<Bytes>> + Send {
        let body = self.record.tail_offset;
        (0..=body.div_ceil(piece_bytes)).map(move |number| match number * piece_bytes {
            start if start < body => self.file.read(start..body.min(start + piece_bytes)),
            _ => self.file.tail(&self.record),
        })
    }

    /// Checks that the statistics and the directory of series agree with the rows.
    pub fn verify_metadata(self: &Arc<Self>) -> Result<()> {
        check_statistics(self)?;
        check_series(self)
    }

    /// Reads every block.
    pub fn verify_blocks(&self) -> Result<()> {
        self.file.verify_blocks()
    }
}

/// Whether the open segment keeps the column's dictionary. A large one is cached as a page, so that it can be evicted alone.
fn keeps_dictionary(column: &ColumnChunkMetaData, start: i64) -> bool {
    // Its own size without compression is not in the footer, but it is at most this.
    column.data_page_offset() - start + column.uncompressed_size() - column.compressed_size()
        <= KEPT_DICTIONARY_BYTES_MAX
}

/// Bounds the file handles that segments keep open between scans, and the memory of all that was read of them or derived from them.
/// Clones are the same cache.
#[derive(Clone)]
pub struct SegmentCache {
    pages: Arc<PageCache>,
}

impl SegmentCache {
    /// It has `bytes` of its own, and borrows up to `borrowed_bytes_max` while they are idle.
    pub fn new(max: usize, bytes: usize, borrowed_bytes_max: usize) -> SegmentCache {
        let pages = PageCache::new(max, bytes..=bytes.saturating_add(borrowed_bytes_max), budget::borrow);
        let borrower: Weak<PageCache> = Arc::downgrade(&pages);
        budget::add_borrower(borrower);
        SegmentCache { pages }
    }

    /// The value of this type that was `put` under the key, unless it has been evicted.
    pub fn get<K: Hash + Eq + 'static, V: Clone + 'static>(&self, key: &K) -> Option<V> {
        self.pages.get_derived(key)
    }

    /// Replaces the key's value of this type. `bytes` is the memory of both. Beyond twice `value_bytes_max`, nothing is kept.
    pub fn put<K: Hash + Send + 'static, V: Send + 'static>(&self, key: K, value: V, bytes: usize) {
        self.pages.put_derived(key, value, bytes);
    }

    /// A value should stop growing at this size.
    pub fn value_bytes_max(&self) -> usize {
        self.pages.derived_bytes_max()
    }

    /// Whether `OpenSegment::preload` pays: for a plain table's segment of several pages, while that displaces no page.
    pub fn should_preload(&self, record: &SegmentRecord) -> bool {
        record.time.is_none() && record.rows > PAGE_ROWS as u64 && self.pages.may_preload(record.raw_bytes)
    }
}

/// Finds our own error, or the disk's, inside what the parquet crate made of it.
fn parquet_error(path: &Path, error: ParquetError) -> StorageError {
    let boxed = match error {
        ParquetError::External(boxed) => boxed,
        other => return StorageError::damaged(path, 0, other.to_string()),
    };
    let boxed = match boxed.downcast::<StorageError>() {
        Ok(ours) => return *ours,
        Err(boxed) => boxed,
    };
    match boxed.downcast::<std::io::Error>() {
        Ok(source) => StorageError::io("access", path)(*source),
        Err(other) => StorageError::damaged(path, 0, other.to_string()),
    }
}
