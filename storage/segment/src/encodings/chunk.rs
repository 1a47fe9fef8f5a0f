//! The pages of one column in one row group, with their index, ready to be spliced into a Parquet file.

use crate::encodings::hybrid::encode_validity;
use arrow::array::Array;
use arrow::buffer::BooleanBuffer;
use bytes::Bytes;
use parquet::basic::{Compression, Encoding, ZstdLevel};
use parquet::column::page::{CompressedPage, Page, PageWriter};
use parquet::column::writer::ColumnCloseResult;
use parquet::errors::Result;
use parquet::file::metadata::{ColumnChunkMetaData, ColumnIndexBuilder, OffsetIndexBuilder};
use parquet::file::statistics::Statistics;
use parquet::file::writer::{SerializedPageWriter, TrackedWrite};
use parquet::schema::types::ColumnDescPtr;
use zstd::bulk::Compressor;

/// Decompressing this many bytes is taken to cost as much as storing one.
const DECOMPRESSED_PER_STORED_BYTE: usize = 10;

/// The values of a page as they are stored.
pub(crate) struct Payload {
    bytes: Vec<u8>,
    uncompressed: usize,
    pub is_compressed: bool,
}

impl Payload {
    /// The values stay as they are unless compression saves more than it costs their readers.
    pub fn new(encoded: Vec<u8>, compressor: Option<&mut Compressor<'static>>) -> Result<Payload> {
        let plain = Payload { uncompressed: encoded.len(), bytes: encoded, is_compressed: false };
        let Some(compressor) = compressor else { return Ok(plain) };
        let compressed = Payload { bytes: compressor.compress(&plain.bytes)?, is_compressed: true, ..plain };
        Ok(if compressed.cost() < plain.cost() { compressed } else { plain })
    }

    pub fn cost(&self) -> usize {
        self.bytes.len() + if self.is_compressed { self.uncompressed / DECOMPRESSED_PER_STORED_BYTE } else { 0 }
    }
}

pub(crate) struct ColumnChunk {
    description: ColumnDescPtr,
    encoding: Encoding,
    bytes: Vec<u8>,
    dictionary_bytes: usize,
    uncompressed: usize,
    rows: usize,
    column_index: ColumnIndexBuilder,
    offset_index: OffsetIndexBuilder,
}

impl ColumnChunk {
    pub fn new(description: &ColumnDescPtr, encoding: Encoding) -> ColumnChunk {
        ColumnChunk {
            description: description.clone(),
            encoding,
            bytes: Vec::new(),
            dictionary_bytes: 0,
            uncompressed: 0,
            rows: 0,
            column_index: ColumnIndexBuilder::new(description.physical_type()),
            offset_index: OffsetIndexBuilder::new(),
        }
    }

    /// It comes before all other pages, and Parquet has no way to leave it uncompressed.
    pub fn add_dictionary(&mut self, plain: &[u8], entries: usize, compressor: &mut Compressor<'static>) -> Result<()> {
        let buf = compressor.compress(plain)?.into();
        let page =
            Page::DictionaryPage { buf, num_values: entries as u32, encoding: Encoding::PLAIN, is_sorted: false };
        self.dictionary_bytes = self.write(page, plain.len())?;
        Ok(())
    }

    /// `bounds` enclose the values of `rows`, if there are any.
    pub fn add_page(&mut self, rows: &dyn Array, values: Payload, bounds: Option<(Vec<u8>, Vec<u8>)>) -> Result<()> {
        let mut buffer = Vec::new();
        if self.description.max_def_level() > 0 {
            let all = || BooleanBuffer::new_set(rows.len());
            encode_validity(&rows.nulls().map_or_else(all, |nulls| nulls.inner().clone()), &mut buffer);
        }
        let levels = buffer.len();
        buffer.extend_from_slice(&values.bytes);
        let page = Page::DataPageV2 {
            buf: buffer.into(),
            num_values: rows.len() as u32,
            encoding: self.encoding,
            num_nulls: rows.null_count() as u32,
            num_rows: rows.len() as u32,
            def_levels_byte_len: levels as u32,
            rep_levels_byte_len: 0,
            is_compressed: values.is_compressed,
            statistics: None,
        };
        let offset = self.bytes.len();
        let length = self.write(page, levels + values.uncompressed)?;
        self.rows += rows.len();
        self.offset_index.append_offset_and_size(offset as i64, length as i32);
        self.offset_index.append_row_count(rows.len() as i64);
        let (is_null, (min, max)) = (bounds.is_none(), bounds.unwrap_or_default());
        self.column_index.append(is_null, min, max, rows.null_count() as i64, None);
        Ok(())
    }

    pub fn finish(self, statistics: Statistics) -> Result<(Bytes, ColumnCloseResult)> {
        let of_dictionary = (self.dictionary_bytes > 0).then_some(Encoding::PLAIN);
        let metadata = ColumnChunkMetaData::builder(self.description)
            .set_encodings(of_dictionary.into_iter().chain([Encoding::RLE, self.encoding]).collect())
            .set_compression(Compression::ZSTD(ZstdLevel::default()))
            .set_num_values(self.rows as i64)
            .set_total_compressed_size(self.bytes.len() as i64)
            .set_total_uncompressed_size(self.uncompressed as i64)
            .set_dictionary_page_offset(of_dictionary.map(|_| 0))
            .set_data_page_offset(self.dictionary_bytes as i64)
            .set_statistics(statistics)
            .build()?;
        let close = ColumnCloseResult {
            bytes_written: self.bytes.len() as u64,
            rows_written: self.rows as u64,
            metadata,
            bloom_filter: None,
            column_index: Some(self.column_index.build()?),
            offset_index: Some(self.offset_index.build()),
        };
        Ok((self.bytes.into(), close))
    }

    /// Returns the page's length, with its header.
    fn write(&mut self, page: Page, uncompressed: usize) -> Result<usize> {
        let mut sink = TrackedWrite::new(&mut self.bytes);
        let written = SerializedPageWriter::new(&mut sink).write_page(CompressedPage::new(page, uncompressed))?;
        sink.into_inner()?;
        self.uncompressed += written.uncompressed_size;
        Ok(written.compressed_size)
    }
}
