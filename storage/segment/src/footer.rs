//! A segment's Parquet footer and page index. A reader of one series needs a few of the index's entries, so each column of each row
//! group is decoded when somebody first asks for it.
//!
//! A part of the index that readers would get lost in counts as missing. It then rules out no page, and reading one is an error.

use crate::blocks::Excerpt;
use crate::{SegmentRecord, columns};
use bytes::Bytes;
use parquet::arrow::arrow_reader::{ArrowReaderMetadata, ArrowReaderOptions};
use parquet::arrow::parquet_to_arrow_schema;
use parquet::basic::Type;
use parquet::errors::Result;
use parquet::file::metadata::page_index::PageIndexProvider;
use parquet::file::metadata::{ParquetMetaData, ParquetMetaDataReader};
use parquet::file::page_index::column_index::ColumnIndexMetaData;
use parquet::file::page_index::index_reader::{decode_column_index, decode_offset_index};
use parquet::file::page_index::offset_index::OffsetIndexMetaData;
use std::any::Any;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

#[derive(Debug)]
struct LazyIndex {
    tail: Bytes,
    tail_offset: u64,
    leaves_count: usize,
    /// By row group, and then by leaf.
    chunks: Vec<ChunkIndex>,
}

#[derive(Debug)]
struct ChunkIndex {
    rows_count: i64,
    physical: Type,
    locations: Part<OffsetIndexMetaData>,
    bounds: Part<ColumnIndexMetaData>,
}

#[derive(Debug)]
struct Part<T> {
    /// Its place in the file.
    range: Option<Range<u64>>,
    decoded: OnceLock<Option<Box<T>>>,
}

/// `tail` is verified. The schema has the types in which the columns are stored.
pub(super) fn read(tail: Bytes, record: &SegmentRecord) -> Result<ArrowReaderMetadata> {
    let mut reader = ParquetMetaDataReader::new();
    reader.try_parse(&Excerpt { length: record.bytes, parts: vec![(record.tail_offset, tail.clone())] })?;
    let footer = reader.finish()?;
    let file = footer.file_metadata();
    let told = parquet_to_arrow_schema(file.schema_descr(), file.key_value_metadata())?;
    let index = LazyIndex::new(&footer, tail, record.tail_offset);
    let metadata = footer.into_builder().set_page_index(Some(Arc::new(index))).build();
    let options = ArrowReaderOptions::new().with_schema(Arc::new(columns::stored_schema(&told)));
    ArrowReaderMetadata::try_new(Arc::new(metadata), options)
}

/// Whether readers get every part of the page index that the footer names.
///
/// # Errors
/// The first part that they do not get.
pub(super) fn check_index(metadata: &ParquetMetaData) -> Result<(), String> {
    for (number, group) in metadata.row_groups().iter().enumerate() {
        let index = metadata.page_index_for_row_group(number);
        for (leaf, column) in group.columns().iter().enumerate() {
            if column.offset_index_range().is_some() != index.offset_index(leaf).is_some()
                || column.column_index_range().is_some() != index.column_index(leaf).is_some()
            {
                return Err(format!("the page index is wrong about column {leaf} of row group {number}"));
            }
        }
    }
    Ok(())
}

impl LazyIndex {
    fn new(footer: &ParquetMetaData, tail: Bytes, tail_offset: u64) -> LazyIndex {
        let chunks = footer.row_groups().iter().flat_map(|group| {
            group.columns().iter().map(|column| ChunkIndex {
                rows_count: group.num_rows(),
                physical: column.column_type(),
                locations: Part { range: column.offset_index_range(), decoded: OnceLock::new() },
                bounds: Part { range: column.column_index_range(), decoded: OnceLock::new() },
            })
        });
        let leaves_count = footer.file_metadata().schema_descr().num_columns();
        LazyIndex { tail, tail_offset, leaves_count, chunks: chunks.collect() }
    }

    fn chunk(&self, group: usize, leaf: usize) -> Option<&ChunkIndex> {
        self.chunks.get(group * self.leaves_count + leaf).filter(|_| leaf < self.leaves_count)
    }

    fn decoded<'a, T>(&self, part: &'a Part<T>, decode: impl FnOnce(&[u8]) -> Option<T>) -> Option<&'a T> {
        let decoded = part.decoded.get_or_init(|| {
            let (range, at) = (part.range.as_ref()?, |offset: u64| offset.checked_sub(self.tail_offset));
            decode(self.tail.get(at(range.start)? as usize..at(range.end)? as usize)?).map(Box::new)
        });
        decoded.as_deref()
    }
}

impl PageIndexProvider for LazyIndex {
    fn has_offset_indexes(&self) -> bool {
        self.chunks.iter().any(|chunk| chunk.locations.range.is_some())
    }

    fn has_column_indexes(&self) -> bool {
        self.chunks.iter().any(|chunk| chunk.bounds.range.is_some())
    }

    /// The pages follow each other from the first row on.
    fn offset_index(&self, group: usize, leaf: usize) -> Option<&OffsetIndexMetaData> {
        let chunk = self.chunk(group, leaf)?;
        self.decoded(&chunk.locations, |bytes| {
            let index = decode_offset_index(bytes).ok()?;
            let starts = || index.page_locations().iter().map(|page| page.first_row_index);
            (starts().next()? == 0 && starts().is_sorted() && starts().next_back()? < chunk.rows_count).then_some(index)
        })
    }

    /// It has the bounds of as many pages as there are.
    fn column_index(&self, group: usize, leaf: usize) -> Option<&ColumnIndexMetaData> {
        let chunk = self.chunk(group, leaf)?;
        self.decoded(&chunk.bounds, |bytes| {
            let index = decode_column_index(bytes, chunk.physical).ok()?;
            (index.num_pages() == self.page_locations(group, leaf)?.len() as u64).then_some(index)
        })
    }

    fn as_any(&self) -> &dyn Any {
        self
    }
}
