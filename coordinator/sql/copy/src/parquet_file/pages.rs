//! Whether a page is what its header says. The decoders take that on trust.

use super::invalid;
use flate2::CrcReader;
use flate2::read::MultiGzDecoder;
use parquet::basic::{Compression, Encoding};
use parquet::column::page::Page;
use parquet::schema::types::ColumnDescriptor;
use proto::thrift::{DATA_V1, DATA_V2, DICTIONARY, Header, TOP, varint};
use proto::{Error, Result};
use std::io::{self, Read};

/// How deep structs and lists may nest in a header or a footer.
pub(super) const DEPTH_MAX: usize = 15;
const DICTIONARY_PAGE: u64 = 2;
const DELTA_LENGTH_BYTE_ARRAY: u64 = 6;
const DELTA_BYTE_ARRAY: u64 = 7;
const LZ4_FRAME_MAGICS: [[u8; 4]; 2] = [[0x04, 0x22, 0x4d, 0x18], [0x02, 0x21, 0x4c, 0x18]];

pub(super) struct PageHeader {
    pub is_dictionary: bool,
    /// After decompression.
    pub bytes: u64,
    pub stored_bytes: u64,
    pub values_count: u64,
    /// The values follow a list of their lengths.
    pub has_lengths: bool,
    /// A value may repeat the beginning of the one before it, so each may be as long as the page.
    pub has_prefixes: bool,
    checksum: Option<u32>,
    /// Where compression begins, if it does.
    compressed_start: Option<u64>,
}

impl PageHeader {
    pub fn read(input: &mut impl Read) -> Result<PageHeader> {
        let header = Header::read(input, DEPTH_MAX).map_err(invalid)?;
        let encodings = [header.size(DATA_V1, 2), header.size(DATA_V2, 4)];
        let levels_bytes = header.size(DATA_V2, 5) + header.size(DATA_V2, 6);
        Ok(PageHeader {
            is_dictionary: header.size(TOP, 1) == DICTIONARY_PAGE,
            bytes: header.size(TOP, 2),
            stored_bytes: header.size(TOP, 3),
            values_count: header.size(DATA_V1, 1).max(header.size(DICTIONARY, 1)).max(header.size(DATA_V2, 1)),
            has_lengths: encodings.contains(&DELTA_LENGTH_BYTE_ARRAY) || encodings.contains(&DELTA_BYTE_ARRAY),
            has_prefixes: encodings.contains(&DELTA_BYTE_ARRAY),
            checksum: header.get(TOP, 4).map(|checksum| checksum as u32),
            compressed_start: (header.get(DATA_V2, 7) != Some(0)).then_some(levels_bytes),
        })
    }

    /// Reads the page, and checks its checksum and its size. Only gzip and framed LZ4 are decoded without regard to the size.
    pub fn check(&self, input: impl Read, compression: Compression) -> Result<()> {
        let mut page = CrcReader::new(input.take(self.stored_bytes));
        if let Some(start) = self.compressed_start.filter(|start| *start < self.bytes) {
            let bytes = self.bytes - length_of(page.by_ref().take(start))?;
            if matches!(compression, Compression::GZIP(_))
                && length_of(MultiGzDecoder::new(&mut page).take(bytes + 1))? > bytes
            {
                return Err(invalid("a page is larger than its header says"));
            }
            let mut magic = [0; 4];
            let is_framed = compression == Compression::LZ4
                && page.read_exact(&mut magic).is_ok()
                && LZ4_FRAME_MAGICS.contains(&magic);
            if is_framed || matches!(compression, Compression::BROTLI(_) | Compression::LZO) {
                return Err(Error::unsupported("Parquet compressed with Brotli, LZO or framed LZ4")
                    .hint("Write the file with zstd, snappy or gzip."));
            }
        }
        length_of(&mut page)?;
        match self.checksum {
            _ if page.get_ref().limit() > 0 => Err(invalid("a page is cut short")),
            Some(checksum) if checksum != page.crc().sum() => Err(invalid("a page does not match its checksum")),
            _ => Ok(()),
        }
    }
}

fn length_of(mut input: impl Read) -> Result<u64> {
    io::copy(&mut input, &mut io::sink()).map_err(invalid)
}

/// `None` if a list of lengths in the page is damaged, or announces more entries than the page has values.
pub(super) fn check_lengths(page: &Page, column: &ColumnDescriptor) -> Option<()> {
    let has_prefixes = page.encoding() == Encoding::DELTA_BYTE_ARRAY;
    if !has_prefixes && page.encoding() != Encoding::DELTA_LENGTH_BYTE_ARRAY {
        return Some(());
    }
    let mut rest = &page.buffer()[..];
    match page {
        Page::DataPage { rep_level_encoding, def_level_encoding, .. } => {
            let levels = [(column.max_rep_level(), *rep_level_encoding), (column.max_def_level(), *def_level_encoding)];
            for (_, encoding) in levels.into_iter().filter(|(level_max, _)| *level_max > 0) {
                let (length, after) = rest.split_first_chunk::<4>().filter(|_| encoding == Encoding::RLE)?;
                rest = after.get(u32::from_le_bytes(*length) as usize..)?;
            }
        }
        Page::DataPageV2 { rep_levels_byte_len, def_levels_byte_len, .. } => {
            rest = rest.get(*rep_levels_byte_len as usize + *def_levels_byte_len as usize..)?;
        }
        Page::DictionaryPage { .. } => return None,
    }
    if has_prefixes {
        rest = after_lengths(rest, page.num_values().into())?;
    }
    after_lengths(rest, page.num_values().into()).map(|_| ())
}

/// Skips a list in the encoding `DELTA_BINARY_PACKED`.
fn after_lengths(mut rest: &[u8], count_max: u64) -> Option<&[u8]> {
    let [block_values, miniblocks, count, _first] = [(); 4].map(|()| varint(&mut rest).ok());
    let miniblock_values = block_values?.checked_div(miniblocks?)?;
    let mut left = count.filter(|count| *count <= count_max)?.saturating_sub(1);
    while left > 0 {
        let _smallest_delta = varint(&mut rest).ok()?;
        let (widths, after) = rest.split_at_checked(miniblocks? as usize)?;
        rest = after;
        for width in widths {
            if left > 0 {
                rest = rest.get((miniblock_values.checked_mul(u64::from(*width))? / 8) as usize..)?;
                left = left.saturating_sub(miniblock_values);
            }
        }
    }
    Some(rest)
}

#[cfg(test)]
mod tests {
    use super::*;
    use flate2::read::GzEncoder;
    use parquet::basic::GzipLevel;

    /// The checksum is the check value of CRC-32.
    #[test]
    fn a_page_must_have_its_checksum_and_its_size() {
        let bytes = [0x15_u8, 0, 0x15, 18, 0x15, 18, 0x15, 0xb3, 0x9b, 0xde, 0xc0, 0x06, 0];
        let header = PageHeader::read(&mut &bytes[..]).unwrap();
        assert_eq!(header.checksum, Some(0xcbf4_3926));
        header.check(&b"123456789"[..], Compression::UNCOMPRESSED).unwrap();
        header.check(&b"123456780"[..], Compression::UNCOMPRESSED).unwrap_err();
        for length in [9, 10, 100_000] {
            let mut page = Vec::new();
            GzEncoder::new(io::repeat(0).take(length), flate2::Compression::fast()).read_to_end(&mut page).unwrap();
            let header = PageHeader { stored_bytes: page.len() as u64, checksum: None, ..header };
            assert_eq!(header.check(&page[..], Compression::GZIP(GzipLevel::default())).is_ok(), length == 9);
        }
    }

    #[test]
    fn a_list_of_lengths_is_no_longer_than_its_page() {
        let five = [0x80, 1, 4, 5, 2, 2, 0, 0, 0, 0, b'x'];
        assert_eq!((after_lengths(&five, 5), after_lengths(&five, 4)), (Some(&b"x"[..]), None));
    }
}
