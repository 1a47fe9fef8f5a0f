//! A reader allocates what a file's headers announce, and recurses as deep as its schema. So the headers are read first, and the
//! memory is reserved.

use super::invalid;
use super::pages::{DEPTH_MAX, PageHeader, check_lengths};
use parquet::arrow::ProjectionMask;
use parquet::basic::Type as PhysicalType;
use parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaData};
use parquet::file::reader::ChunkReader;
use parquet::file::serialized_reader::SerializedPageReader;
use proto::thrift::{Header, TOP};
use proto::{Error, Result, SqlState};
use std::io::Read;
use std::sync::Arc;

const FOOTER_BYTES_MAX: u64 = 64 << 20;
/// A decoded footer takes about this many times its size.
const FOOTER_GROWTH: u64 = 8;
const SCHEMA_ELEMENTS_MAX: u64 = 5000;
const PAGE_BYTES_MAX: u64 = 1 << 30;
/// A batch has 1, 2, 4 and up to 8,192 rows.
const BATCH_SIZES: usize = 14;
/// What a decoded value takes, apart from its text.
const VALUE_BYTES: u64 = 16;
const HINT: &str = "Write the file with smaller pages and row groups, or load it with seriatim import.";

/// What the statement may spend on a file.
pub struct ParquetLimits<'a> {
    /// Reserves more bytes, for as long as the reader lives.
    pub reserve: &'a dyn Fn(usize) -> Result<()>,
    /// What a batch may take beyond the pages that any row needs.
    pub batch_bytes: usize,
    /// Fails when the statement is no longer wanted.
    pub check_interrupt: fn() -> Result<()>,
}

impl ParquetLimits<'_> {
    pub(super) fn admit_footer(&self, file: &impl ChunkReader) -> Result<()> {
        let end = file.len().checked_sub(8).ok_or_else(|| invalid("it is too short"))?;
        let tail = file.get_bytes(end, 8).map_err(invalid)?;
        let length = u64::from(u32::from_le_bytes([tail[0], tail[1], tail[2], tail[3]]));
        if !tail.ends_with(b"PAR1") || length > end {
            return Err(invalid("it does not end with a footer"));
        }
        if length > FOOTER_BYTES_MAX {
            return Err(too_large("the footer"));
        }
        let mut footer = file.get_read(end - length).map_err(invalid)?.take(length);
        if Header::read(&mut footer, DEPTH_MAX).map_err(invalid)?.size(TOP, 2) > SCHEMA_ELEMENTS_MAX {
            return Err(too_large("the schema"));
        }
        (self.reserve)((length * FOOTER_GROWTH) as usize)
    }

    /// Returns how many rows to read at once.
    pub(super) fn admit_pages(
        &self,
        file: &Arc<impl ChunkReader>,
        metadata: &ParquetMetaData,
        mask: &ProjectionMask,
    ) -> Result<usize> {
        let (mut needs, mut with_lengths) = ([0_u64; BATCH_SIZES], Vec::new());
        for leaf in (0..metadata.file_metadata().schema_descr().num_columns()).filter(|leaf| mask.leaf_included(*leaf))
        {
            let mut footprint = Footprint::default();
            for group in metadata.row_groups() {
                let (column, mut has_lengths) = (group.column(leaf), false);
                let (start, length) = column.byte_range();
                let mut rest = file.get_read(start).map_err(invalid)?.take(length);
                while rest.limit() > 0 {
                    (self.check_interrupt)()?;
                    let page = PageHeader::read(&mut rest)?;
                    if page.bytes > PAGE_BYTES_MAX {
                        return Err(too_large("a page"));
                    }
                    page.check(&mut rest, column.compression())?;
                    footprint.add(&page, column, group.num_rows().cast_unsigned());
                    has_lengths |= page.has_lengths;
                }
                if has_lengths {
                    with_lengths.push((column, group.num_rows() as usize));
                }
            }
            for (need, bytes) in needs.iter_mut().zip(footprint.largest_bytes) {
                *need = need.saturating_add(bytes);
            }
        }
        // Even two rows may lie in two pages.
        let bytes_max = needs[0].saturating_mul(2).saturating_add(self.batch_bytes as u64);
        let power = needs.iter().rposition(|need| *need <= bytes_max).unwrap_or(0);
        let bytes = isize::try_from(needs[power]).map_err(|_| too_large("a row"))?;
        (self.reserve)(bytes.cast_unsigned()).map_err(|error| error.hint(HINT))?;
        for (column, rows_count) in with_lengths {
            for page in SerializedPageReader::new(Arc::clone(file), column, rows_count, None).map_err(invalid)? {
                (self.check_interrupt)()?;
                check_lengths(&page.map_err(invalid)?, column.column_descr())
                    .ok_or_else(|| invalid("the lengths in a page are damaged"))?;
            }
        }
        Ok(1 << power)
    }
}

fn too_large(what: &str) -> Error {
    Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, format!("{what} of the Parquet file would need too much memory"))
        .hint(HINT)
}

/// The memory that one column takes, for each size of a batch.
#[derive(Default)]
struct Footprint {
    rows_count: u64,
    dictionary_bytes: u64,
    /// Of the batch that the last page ends in.
    last_bytes: [u64; BATCH_SIZES],
    largest_bytes: [u64; BATCH_SIZES],
}

impl Footprint {
    fn add(&mut self, page: &PageHeader, column: &ColumnChunkMetaData, group_rows: u64) {
        let is_list = column.column_descr().max_rep_level() > 0;
        // A batch of texts points into all its pages, while numbers are copied out of them.
        let keeps_pages = is_list || column.column_type() == PhysicalType::BYTE_ARRAY;
        let value_bytes = VALUE_BYTES.max(u64::try_from(column.column_descr().type_length()).unwrap_or(0));
        let page_bytes = page.bytes.max(page.stored_bytes);
        let is_decoded_whole = page.is_dictionary || page.has_lengths || is_list;
        let bytes = page_bytes + if is_decoded_whole { page.values_count * value_bytes } else { 0 };
        let row_bytes = value_bytes + if page.has_prefixes { page_bytes } else { 0 };
        let rows = if page.is_dictionary {
            self.dictionary_bytes = 0;
            0
        } else if is_list {
            // A header need not tell the rows of its page, so lists are taken to be of equal length.
            (page.values_count.saturating_mul(group_rows) / column.num_values().max(1).cast_unsigned())
                .min(page.values_count)
        } else {
            page.values_count
        };
        for (power, (last, largest)) in self.last_bytes.iter_mut().zip(&mut self.largest_bytes).enumerate() {
            let batch_rows = 1_u64 << power;
            let (earlier_rows, own) = (self.rows_count % batch_rows, bytes + row_bytes * rows.min(batch_rows));
            let alone = own.saturating_add(self.dictionary_bytes);
            let first = if keeps_pages && earlier_rows > 0 { own.saturating_add(*last) } else { alone };
            *largest = first.max(*largest);
            *last = if earlier_rows + rows > batch_rows { alone } else { first };
        }
        self.rows_count += rows;
        if page.is_dictionary {
            self.dictionary_bytes = bytes;
        }
    }
}
