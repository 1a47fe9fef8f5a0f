//! Segments in a bucket, and which of their bytes a scan will need: first the tail, then what selects rows, and then the rows.
//!
//! Fetching ahead is only a hint. A read that misses the cache blocks, and gives the same bytes.

mod ahead;

pub use ahead::ReadAhead;

use crate::blocks::{RemoteFile, Source};
use crate::error::{Result, StorageError};
use crate::index::Indexes;
use crate::projection::Projection;
use crate::{OpenSegment, SEQ, Segment, SegmentRecord, Selection, series};
use proto::bucket::{Fetch, ObjectReader, Objects, unavailable};
use proto::{ColumnId, ColumnPredicate, CommitSeq, PredicateKind, ScanTally};
use std::ops::Range;
use std::sync::Arc;

impl Segment {
    /// Its path is the key. Without `objects`, every read fails.
    pub fn in_bucket(record: SegmentRecord, key: String, objects: Option<Arc<dyn Objects>>) -> Arc<Segment> {
        let (opened, shape_hash, indexes) = Default::default();
        Arc::new(Segment { record, path: key.into(), objects, opened, shape_hash, indexes })
    }

    pub fn is_in_bucket(&self) -> bool {
        matches!(self.record.place, crate::Place::Object(_))
    }

    /// Whether all of it can be read without a request to the bucket.
    pub fn is_on_node(&self) -> bool {
        !self.is_in_bucket() || self.reader(true).is_some_and(|reader| reader.is_cached(0..self.record.bytes))
    }

    /// Begins to fetch what `open` will read.
    pub fn fetch_tail(&self, tally: &ScanTally) -> Option<Fetch> {
        // Whoever holds the lock may be waiting for the tail.
        if self.opened.try_lock().is_some_and(|opened| opened.is_some()) {
            return None;
        }
        let tail = self.record.tail_offset..self.record.bytes;
        self.reader(true)?.fetch(&[tail], true, tally)
    }

    pub(crate) fn open_object(&self, uses_cache: bool) -> Result<OpenSegment> {
        let no_bucket = || StorageError::Bucket(unavailable("the node was started without --tier-to"));
        let file = RemoteFile { reader: self.reader(uses_cache).ok_or_else(no_bucket)?, times: self.record.time };
        OpenSegment::of(Source::Remote(file), &self.path, &self.record)
    }

    fn reader(&self, uses_cache: bool) -> Option<Arc<dyn ObjectReader>> {
        Some(self.objects.as_ref()?.open(self.path.to_str()?, self.record.bytes, uses_cache))
    }
}

impl OpenSegment {
    pub fn is_in_bucket(&self) -> bool {
        matches!(self.file.source, Source::Remote(_))
    }

    /// Whether these columns can be read without a request to the bucket.
    pub fn has_on_node(&self, projection: &Projection) -> bool {
        let Source::Remote(file) = &self.file.source else { return true };
        let leaves = self.leaves_of(projection.columns.iter().map(|column| column.id));
        let groups = self.parquet().row_groups().iter();
        let mut columns = groups.flat_map(|group| leaves.iter().map(|leaf| group.column(*leaf).byte_range()));
        columns.all(|(start, length)| file.reader.is_cached(self.file.blocks(&(start..start + length))))
    }

    /// Begins to fetch the directory of series and the Bloom filters, as far as `selected` and `last_rows` will read them.
    pub fn fetch_filters(&self, predicates: &[ColumnPredicate], wants_last: bool, tally: &ScanTally) -> Option<Fetch> {
        let predicates = predicates.iter().flat_map(|predicate| match &predicate.kind {
            PredicateKind::AnyOf(alternatives) => &alternatives[..],
            _ => std::slice::from_ref(predicate),
        });
        let keys = &self.record.sort[..self.record.sort.len().saturating_sub(1)];
        let searches = self.series.get().is_none() && predicates.clone().any(|it| keys.contains(&it.column));
        let directory = series::place(self.parquet()).filter(|_| wants_last || searches);
        let indexes = Indexes::of(self, &[], None, tally);
        let listed =
            predicates.filter(|it| matches!(it.kind, PredicateKind::OneOf(_)) && !indexes.begins_with(it.column));
        let leaves = self.leaves_of(listed.map(|predicate| predicate.column));
        let columns =
            self.parquet().row_groups().iter().flat_map(|group| leaves.iter().map(|leaf| group.column(*leaf)));
        let filters = columns.filter_map(|column| {
            let start = column.bloom_filter_offset()? as u64;
            Some(start..start + column.bloom_filter_length()? as u64)
        });
        Fetch::all(self.fetch(directory.into_iter(), true, tally).into_iter().chain(self.fetch(filters, false, tally)))
    }

    /// Begins to fetch what a scan of these rows may read: its columns in each of their row groups.
    pub fn fetch_rows(
        &self,
        rows: &Selection,
        projection: &Projection,
        snapshot: CommitSeq,
        tally: &ScanTally,
    ) -> Option<Fetch> {
        let seq = (self.record.seq_max > snapshot.0).then_some(SEQ);
        let leaves = self.leaves_of(projection.columns.iter().map(|column| column.id).chain(seq));
        let groups = self.group_starts.iter().zip(self.parquet().row_groups());
        let groups = groups.filter(|(start, group)| rows.has_any_of(&(**start..**start + group.num_rows() as u32)));
        let columns = groups.flat_map(|(_, group)| leaves.iter().map(|leaf| group.column(*leaf).byte_range()));
        self.fetch(columns.map(|(start, length)| start..start + length), false, tally)
    }

    fn fetch(&self, ranges: impl Iterator<Item = Range<u64>>, is_metadata: bool, tally: &ScanTally) -> Option<Fetch> {
        let Source::Remote(file) = &self.file.source else { return None };
        file.reader.fetch(&ranges.map(|range| self.file.blocks(&range)).collect::<Vec<_>>(), is_metadata, tally)
    }

    /// Parquet's leaf columns in which these columns are stored.
    fn leaves_of(&self, columns: impl Iterator<Item = ColumnId>) -> Vec<usize> {
        let (roots, schema) =
            (columns.filter_map(|id| self.root(id)).collect::<Vec<_>>(), self.metadata.parquet_schema());
        (0..schema.num_columns()).filter(|leaf| roots.contains(&schema.get_column_root_idx(*leaf))).collect()
    }
}
