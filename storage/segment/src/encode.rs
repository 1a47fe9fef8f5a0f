//! The columns of a new segment, from the batches to compressed pages. They are encoded one after another, and sorted one row
//! group at a time, so no sorted copy of all rows is ever in memory.

use super::blocks::BlockWriter;
use super::columns::{set_properties, store};
use super::dictionary::{is_diverse, is_text, united};
use super::slices::Sliced;
use super::{PAGE_ROWS, ROW_GROUP_ROWS};
use crate::encodings::ShortPages;
use crate::encodings::packed_column::{ColumnPacker, packable};
use crate::error::Result;
use arrow::array::{Array, ArrayRef, AsArray, StringArray, UInt32Array};
use arrow::compute::{concat, take};
use arrow::datatypes::{DataType, Field, Schema, UInt32Type};
use bytes::Bytes;
use parquet::arrow::ArrowWriter;
use parquet::arrow::arrow_writer::{ArrowColumnChunk, ArrowWriterOptions, compute_leaves};
use parquet::basic::{Compression, ZstdLevel};
use parquet::column::writer::ColumnCloseResult;
use parquet::errors::ParquetError;
use parquet::file::metadata::SortingColumn;
use parquet::file::properties::{EnabledStatistics, WriterProperties, WriterPropertiesBuilder, WriterVersion};
use parquet::file::writer::SerializedRowGroupWriter;
use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::sync::Arc;

/// The keys of a row group should take between this and twice as much.
const KEY_DICTIONARY_BYTES: usize = 24 << 10;

/// One column of all batches, unsorted.
pub(super) struct Column<'a> {
    /// For texts, these are `UInt32` positions in `entries`.
    pub values: ArrayRef,
    pub entries: Option<Vec<&'a str>>,
}

impl<'a> Column<'a> {
    /// The `values` of a key sort as the column does.
    pub(super) fn of(parts: &[&'a ArrayRef], is_key: bool) -> Result<Column<'a>> {
        if is_text(parts[0].data_type()) {
            let (entries, codes) = united(parts, is_key);
            return Ok(Column { values: Arc::new(codes), entries: Some(entries) });
        }
        Ok(Column { values: concat(&parts.iter().map(|part| part.as_ref()).collect::<Vec<_>>())?, entries: None })
    }

    /// The mean length of the entries, or 0.
    pub(super) fn entry_bytes(&self) -> usize {
        let entries = self.entries.as_deref().unwrap_or_default();
        entries.iter().map(|text| text.len()).sum::<usize>() / entries.len().max(1)
    }

    /// How long the row groups of a window should be if this is its first key. A reader of one series reads a whole dictionary.
    pub(super) fn group_rows(&self) -> usize {
        let bytes = self.entries.iter().flatten().map(|text| text.len()).sum::<usize>();
        let rows = (self.values.len() * KEY_DICTIONARY_BYTES).checked_div(bytes).unwrap_or(ROW_GROUP_ROWS);
        rows.clamp(ROW_GROUP_ROWS / 4, ROW_GROUP_ROWS).next_power_of_two()
    }

    /// The field and the column in the form that is written.
    pub(super) fn stored(self, field: &Field, is_shared: bool) -> (Field, Column<'a>) {
        let (field, values) = store(field, &self.values, is_shared);
        assert!(field.is_nullable() || values.null_count() == 0, "each batch has checked its NULLs");
        let field = if self.entries.is_some() { field.with_data_type(DataType::Utf8) } else { field };
        (field, Column { values, entries: self.entries })
    }

    /// Some rows, without the entries of the others.
    pub(super) fn only(&self, rows: &UInt32Array) -> Result<Column<'a>> {
        let values = take(&self.values, rows, None)?;
        let Some(entries) = &self.entries else { return Ok(Column { values, entries: None }) };
        let codes = values.as_primitive::<UInt32Type>();
        let entries = codes.iter().map(|code| code.map_or("", |code| entries[code as usize])).collect();
        let codes = UInt32Array::new((0..rows.len() as u32).collect(), codes.nulls().cloned());
        Ok(Column { values: Arc::new(codes), entries: Some(entries) })
    }

    /// Some rows, with texts in place of codes.
    pub(super) fn plain(&self, start: usize, count: usize) -> ArrayRef {
        let values = self.values.slice(start, count);
        let Some(entries) = &self.entries else { return values };
        let texts = values.as_primitive::<UInt32Type>().iter().map(|code| code.map(|code| entries[code as usize]));
        Arc::new(texts.collect::<StringArray>())
    }
}

pub(super) struct Encoder {
    packer: ColumnPacker,
    order: Option<UInt32Array>,
    /// The sorted rows of each row group.
    groups: Vec<Range<usize>>,
    /// Readers are expected to want single rows.
    serves_lookups: bool,
}

/// The pages of one column, for each row group.
pub(super) struct Encoded(VecDeque<Pages>);

/// Integers and texts are encoded by `encodings`, all other columns by the parquet crate.
enum Pages {
    Packed(Box<(Bytes, ColumnCloseResult)>),
    Leaves(Vec<ArrowColumnChunk>),
}

impl Encoder {
    pub(super) fn new(sliced: &Sliced, group_rows: usize, serves_lookups: bool) -> io::Result<Encoder> {
        let slices = std::iter::once(&0).chain(&sliced.ends).zip(&sliced.ends);
        let groups = slices.flat_map(|(&start, &end): (&usize, &usize)| {
            (start..end).step_by(group_rows).map(move |first| first..end.min(first + group_rows))
        });
        Ok(Encoder {
            packer: ColumnPacker::new()?,
            order: sliced.order.clone(),
            groups: groups.collect(),
            serves_lookups,
        })
    }

    /// Takes what `Column::stored` returns. Diverse texts get bloom filters, unless the rows are sorted by them.
    pub(super) fn encode(&mut self, field: &Field, column: &Column<'_>, is_key: bool) -> Result<Encoded, ParquetError> {
        // The stored types of later columns are not known yet. A file of this column alone describes it in the same way.
        let schema = Arc::new(Schema::new(vec![field.clone()]));
        let options =
            ArrowWriterOptions::new().with_properties(properties(&schema, &[]).build()).with_skip_arrow_metadata(true);
        let (file, writers) =
            ArrowWriter::try_new_with_options(Vec::<u8>::new(), schema, options)?.into_serialized_writer()?;
        let (description, mut has_filter, mut all) = (file.schema_descr().column(0), None, VecDeque::new());
        let short = match (self.serves_lookups, is_key) {
            (false, _) => ShortPages::Never,
            (true, false) => ShortPages::IfRandom,
            (true, true) => ShortPages::Always,
        };
        for (number, rows) in self.groups.iter().enumerate() {
            let values = match &self.order {
                Some(order) => take(&column.values, &order.slice(rows.start, rows.len()), None)?,
                None => column.values.slice(rows.start, rows.len()),
            };
            all.push_back(if let Some(entries) = &column.entries {
                let codes = values.as_primitive::<UInt32Type>();
                let has_filter = *has_filter.get_or_insert_with(|| !is_key && is_diverse(entries, codes));
                Pages::Packed(Box::new(self.packer.texts(&description, entries, codes, has_filter, short)?))
            } else if packable(field.data_type()) {
                Pages::Packed(Box::new(self.packer.column(&description, &values)?))
            } else {
                let leaves = compute_leaves(field, &values)?.into_iter().zip(writers.create_column_writers(number)?);
                let leaves = leaves.map(|(leaf, mut writer)| writer.write(&leaf).and_then(|()| writer.close()));
                Pages::Leaves(leaves.collect::<Result<_, ParquetError>>()?)
            });
        }
        Ok(Encoded(all))
    }
}

impl Encoded {
    pub(super) fn groups_count(&self) -> usize {
        self.0.len()
    }

    /// Writes and frees the pages of the next row group.
    pub(super) fn move_next_to(
        &mut self,
        group: &mut SerializedRowGroupWriter<'_, BlockWriter>,
    ) -> Result<(), ParquetError> {
        match self.0.pop_front().expect("all columns have the same row groups") {
            Pages::Packed(packed) => {
                let (bytes, close) = *packed;
                group.append_column(&bytes, close)
            }
            Pages::Leaves(leaves) => leaves.into_iter().try_for_each(|leaf| leaf.append_to_row_group(group)),
        }
    }
}

pub(super) fn properties(schema: &Schema, sort: &[usize]) -> WriterPropertiesBuilder {
    let sorted_by =
        |column: &usize| SortingColumn { column_idx: *column as i32, descending: false, nulls_first: false };
    let sorting =
        sort.iter().take_while(|at| !crate::columns::has_digits(schema.field(**at))).map(sorted_by).collect::<Vec<_>>();
    let properties = WriterProperties::builder()
        .set_writer_version(WriterVersion::PARQUET_2_0)
        // In the form that parquet.thrift wants: other readers look in it for versions with known faults.
        .set_created_by(concat!("seriatim version ", env!("CARGO_PKG_VERSION")).to_owned())
        .set_compression(Compression::ZSTD(ZstdLevel::default()))
        // As in `encodings`: random floats shrink by a twentieth, and would then take twice as long to read.
        .set_data_page_v2_compression_ratio_threshold(0.9)
        .set_max_row_group_row_count(Some(ROW_GROUP_ROWS))
        .set_data_page_row_count_limit(PAGE_ROWS)
        .set_write_batch_size(PAGE_ROWS)
        .set_statistics_enabled(EnabledStatistics::Page)
        .set_sorting_columns(Some(sorting).filter(|columns| !columns.is_empty()));
    schema.fields().iter().fold(properties, |properties, field| set_properties(properties, field))
}
