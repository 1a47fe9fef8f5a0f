//! A column of integers as the pages of one row group, ready to be spliced into a Parquet file: what the parquet crate
//! would write, but packed as `packed` chooses and compressed for symbols instead of repetitions.

use crate::encodings::PAGE_ROWS;
use crate::encodings::chunk::{ColumnChunk, Payload};
use crate::encodings::packed::{Packing, encode};
use arrow::array::{Array, ArrayRef};
use arrow::datatypes::DataType;
use bytes::Bytes;
use kernels::Kernels;
use parquet::basic::{Encoding, Type};
use parquet::column::writer::ColumnCloseResult;
use parquet::errors::Result;
use parquet::file::statistics::Statistics;
use parquet::schema::types::ColumnDescPtr;
use std::io;
use zstd::bulk::Compressor;
use zstd::zstd_safe::{CParameter, Strategy};

/// Short repetitions cost more than the symbols they replace.
const MATCH_BYTES_MIN: u32 = 7;
/// How many repetitions are looked for: hardly any, because differences of measurements do not repeat; or many.
const HASH_LOG_SYMBOLS: u32 = 6;
const HASH_LOG_REPETITIONS: u32 = 13;
/// After a page that compression did not help, it is tried only on every so many pages.
const RETRY_PAGES: usize = 8;

/// Packs columns one after another, with the same compressors.
pub struct ColumnPacker {
    pub(crate) symbols: Compressor<'static>,
    pub(crate) repetitions: Compressor<'static>,
    /// For texts.
    pub(crate) words: Compressor<'static>,
}

/// How the pages of a column are written.
#[derive(Debug, Clone, Copy)]
struct Manner {
    packing: Packing,
    repeats: bool,
}

impl Manner {
    /// One width for a whole page pays only with compression.
    fn uncompressed(self) -> Packing {
        if self.packing == Packing::Bytes { Packing::Bits } else { self.packing }
    }
}

const MANNERS: [Manner; 4] = [
    Manner { packing: Packing::Bytes, repeats: false },
    Manner { packing: Packing::Bytes, repeats: true },
    Manner { packing: Packing::Bits, repeats: true },
    Manner { packing: Packing::Jumps, repeats: true },
];

/// Whether a column of the stored type can be packed.
pub fn packable(data_type: &DataType) -> bool {
    use DataType::*;
    match data_type {
        Int8 | Int16 | Int32 | Int64 | Date32 | Time64(_) | Timestamp(..) => true,
        // Narrower ones are kept in 32 bits, or in bytes.
        Decimal64(precision, _) => *precision > 9,
        Decimal128(precision, _) => *precision <= 18,
        _ => false,
    }
}

impl ColumnPacker {
    /// # Errors
    /// When there is no memory for it.
    pub fn new() -> io::Result<ColumnPacker> {
        let compressor = |hash_log| -> io::Result<Compressor<'static>> {
            let mut compressor = Compressor::new(1)?;
            compressor.set_parameter(CParameter::Strategy(Strategy::ZSTD_fast))?;
            compressor.set_parameter(CParameter::MinMatch(MATCH_BYTES_MIN))?;
            compressor.set_parameter(CParameter::HashLog(hash_log))?;
            Ok(compressor)
        };
        Ok(ColumnPacker {
            symbols: compressor(HASH_LOG_SYMBOLS)?,
            repetitions: compressor(HASH_LOG_REPETITIONS)?,
            words: Compressor::new(1)?,
        })
    }

    /// The rows of one row group.
    pub fn column(&mut self, description: &ColumnDescPtr, array: &ArrayRef) -> Result<(Bytes, ColumnCloseResult)> {
        let narrow = description.physical_type() == Type::INT32;
        let bytes = |value: i64| value.to_le_bytes()[..if narrow { 4 } else { 8 }].to_vec();
        let mut chunk = ColumnChunk::new(description, Encoding::DELTA_BINARY_PACKED);
        let (mut manner, mut compresses, mut all_bounds) = (MANNERS[0], false, Vec::new());
        for (number, start) in (0..array.len()).step_by(PAGE_ROWS).enumerate() {
            let rows = array.slice(start, PAGE_ROWS.min(array.len() - start));
            let values = integers(&rows);
            let payload;
            (manner, payload) = match compresses {
                true => (manner, self.pack(&values, narrow, manner)?),
                false if number.is_multiple_of(RETRY_PAGES) => self.cheapest(&values, narrow)?,
                false => (manner, Payload::new(encoded(&values, narrow, manner.uncompressed()), None)?),
            };
            compresses = payload.is_compressed;
            let bounds = Kernels::best().bounds_i64(&values);
            chunk.add_page(&rows, payload, bounds.map(|(min, max)| (bytes(min), bytes(max))))?;
            all_bounds.extend(bounds.into_iter().flat_map(|(min, max)| [min, max]));
        }
        let ((min, max), nulls) = (Kernels::best().bounds_i64(&all_bounds).unzip(), Some(array.null_count() as u64));
        chunk.finish(match narrow {
            true => Statistics::int32(min.map(|min| min as i32), max.map(|max| max as i32), None, nulls, false),
            false => Statistics::int64(min, max, None, nulls, false),
        })
    }

    fn cheapest(&mut self, values: &[i64], narrow: bool) -> Result<(Manner, Payload)> {
        let tried = MANNERS.into_iter().map(|manner| Ok((manner, self.pack(values, narrow, manner)?)));
        let tried = tried.collect::<Result<Vec<_>>>()?;
        Ok(tried.into_iter().min_by_key(|(_, payload)| payload.cost()).expect("there are manners"))
    }

    fn pack(&mut self, values: &[i64], narrow: bool, manner: Manner) -> Result<Payload> {
        let compressor = if manner.repeats { &mut self.repetitions } else { &mut self.symbols };
        Payload::new(encoded(values, narrow, manner.packing), Some(compressor))
    }
}

fn encoded(values: &[i64], narrow: bool, packing: Packing) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode(values, narrow, packing, &mut bytes);
    bytes
}

/// The values that are there.
fn integers(array: &ArrayRef) -> Vec<i64> {
    let data = array.to_data();
    let (buffer, range) = (&data.buffers()[0], data.offset()..data.offset() + data.len());
    let all = match array.data_type().primitive_width() {
        Some(1) => buffer.typed_data::<i8>()[range].iter().map(|value| i64::from(*value)).collect::<Vec<_>>(),
        Some(2) => buffer.typed_data::<i16>()[range].iter().map(|value| i64::from(*value)).collect(),
        Some(4) => buffer.typed_data::<i32>()[range].iter().map(|value| i64::from(*value)).collect(),
        Some(16) => buffer.typed_data::<i128>()[range].iter().map(|value| *value as i64).collect(),
        _ => buffer.typed_data::<i64>()[range].to_vec(),
    };
    match array.nulls().filter(|nulls| nulls.null_count() > 0) {
        None => all,
        Some(nulls) => nulls.valid_indices().map(|at| all[at]).collect(),
    }
}
