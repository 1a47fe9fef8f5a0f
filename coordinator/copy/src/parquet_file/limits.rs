//! A reader allocates what a file's headers announce, and recurses as deep as its schema. So the headers are checked first.
//! They are in Thrift's compact encoding.

use super::invalid;
use parquet::arrow::ProjectionMask;
use parquet::file::metadata::ParquetMetaData;
use parquet::file::reader::ChunkReader;
use proto::{Error, Result, SqlState};
use std::io::{self, Read};

const FOOTER_BYTES_MAX: u64 = 64 << 20;
const SCHEMA_ELEMENTS_MAX: u64 = 5000;
const DEPTH_MAX: usize = 16;
const BATCH_ROWS_MAX: u64 = 8192;
/// What the pages of one batch should take.
const BATCH_BYTES: u64 = 16 << 20;
/// What a decoded value takes, apart from its text.
const VALUE_BYTES: u64 = 16;
const DICTIONARY_PAGE: u64 = 2;

fn too_large(what: &str) -> Error {
    Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, format!("{what} of the Parquet file would need too much memory"))
        .hint("Write the file with smaller row groups, or load it with seriatim import.")
}

pub(super) fn check_footer(file: &impl ChunkReader) -> Result<()> {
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
    let schema_elements = fields(&mut footer, 0).map_err(invalid)?[2];
    if schema_elements > SCHEMA_ELEMENTS_MAX { Err(too_large("the schema")) } else { Ok(()) }
}

/// How many rows to read at once.
///
/// # Errors
/// `54000` if the largest pages of all columns do not fit into memory together.
pub(super) fn batch_rows(file: &impl ChunkReader, metadata: &ParquetMetaData, mask: &ProjectionMask) -> Result<usize> {
    let (bytes_max, mut batch_rows) = (proto::budget::share(8, 128 << 20..=1 << 30) as u64, BATCH_ROWS_MAX);
    for group in metadata.row_groups() {
        let (mut held, mut all) = (0_u64, 0_u64);
        for (_, column) in group.columns().iter().enumerate().filter(|(leaf, _)| mask.leaf_included(*leaf)) {
            let ((mut start, mut left), mut largest) = (column.byte_range(), 0_u64);
            let value_bytes = VALUE_BYTES.max(u64::try_from(column.column_descr().type_length()).unwrap_or(0));
            while left > 0 {
                let mut rest = file.get_read(start).map_err(invalid)?.take(left);
                let [_, kind, bytes, stored, _, values_v1, _, entries, values_v2] =
                    fields(&mut rest, 0).map_err(invalid)?;
                let after = rest.limit().checked_sub(stored).ok_or_else(|| invalid("a page is cut short"))?;
                (start, left) = (start + left - after, after);
                let decoded = values_v1.max(values_v2).max(entries).saturating_mul(value_bytes).saturating_add(bytes);
                all = all.saturating_add(decoded);
                match kind {
                    DICTIONARY_PAGE => held = held.saturating_add(decoded),
                    // All values of a page may belong to one list.
                    _ if column.column_descr().max_rep_level() > 0 => largest = largest.max(decoded),
                    _ => largest = largest.max(bytes.max(stored)),
                }
            }
            held = held.saturating_add(largest);
        }
        let row_bytes = all / group.num_rows().max(1).cast_unsigned();
        if held.max(row_bytes) > bytes_max {
            return Err(too_large("the pages"));
        }
        batch_rows = batch_rows.min(BATCH_BYTES / row_bytes.max(1));
    }
    Ok(batch_rows.max(1) as usize)
}

/// Reads a struct, and gives the [`value`] of each of its first fields by their ids.
fn fields(input: &mut impl Read, depth: usize) -> io::Result<[u64; 9]> {
    let (mut found, mut id) = ([0_u64; 9], 0_u64);
    loop {
        let head = byte(input)?;
        if head == 0 {
            return Ok(found);
        }
        id = if head >> 4 == 0 { varint(input)? >> 1 } else { id + u64::from(head >> 4) };
        // The type of a boolean field is its value.
        let value = if matches!(head & 15, 1 | 2) { 0 } else { value(input, head & 15, depth + 1)? };
        if let Some(known) = found.get_mut(id as usize) {
            *known = value.max(*known);
        }
    }
}

/// Reads a value. Gives an integer (the largest if it is negative), the length of a list, or the first field of a struct.
fn value(input: &mut impl Read, kind: u8, depth: usize) -> io::Result<u64> {
    match kind {
        1..=3 => byte(input).map(u64::from),
        4..=6 => varint(input).map(|zigzag| if zigzag & 1 == 0 { zigzag >> 1 } else { u64::MAX }),
        7 => input.read_exact(&mut [0; 8]).map(|()| 0),
        8 => {
            let length = varint(input)?;
            io::copy(&mut input.by_ref().take(length), &mut io::sink())
        }
        9 | 10 if depth < DEPTH_MAX => {
            let head = byte(input)?;
            let length = if head >> 4 == 15 { varint(input)? } else { u64::from(head >> 4) };
            for _ in 0..length {
                value(input, head & 15, depth + 1)?;
            }
            Ok(length)
        }
        12 if depth < DEPTH_MAX => Ok(fields(input, depth)?[1]),
        _ => Err(io::Error::other("a header is damaged")),
    }
}

fn byte(input: &mut impl Read) -> io::Result<u8> {
    let mut byte = [0];
    input.read_exact(&mut byte).map(|()| byte[0])
}

fn varint(input: &mut impl Read) -> io::Result<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let byte = byte(input)?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            break;
        }
    }
    Ok(number)
}
