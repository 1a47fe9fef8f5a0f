//! One page of a column: its header, which Parquet writes in Thrift's compact protocol, and its bytes without compression.
//! The parquet crate makes a decompressor for every column of every reader, which costs short scans more than their pages;
//! here a thread has one. Files were written by us and their blocks are verified: this is no reader of foreign files.

use crate::encodings::packed::SLACK_BYTES;
use parquet::basic::{Compression, Encoding};
use proto::thrift::{DATA_V2, DICTIONARY, FALSE, Header, I32, TOP};
use std::cell::RefCell;
use std::io::Cursor;
use zstd::bulk::Decompressor;

type Decoded<T> = Result<T, String>;

const DICTIONARY_PAGE: usize = 2;
const DATA_PAGE_V2: usize = 3;
/// Parquet counts the bytes of a page in 31 bits.
const PAGE_BYTES_MAX: usize = i32::MAX as usize;
/// How deep structs and lists may nest in a header.
const DEPTH_MAX: usize = 8;

/// What a page holds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Kind {
    Dictionary { values: usize },
    Data { rows: usize, nulls: usize, encoding: Encoding, levels: usize },
}

/// The page that `bytes` begin with. Its buffer has room for `SLACK_BYTES` more.
///
/// # Errors
/// What is wrong with it.
pub fn read(mut bytes: &[u8], compression: Compression) -> Decoded<(Kind, Vec<u8>)> {
    let header =
        Header::read(&mut bytes, DEPTH_MAX).map_err(|error| format!("a page's header cannot be read: {error}"))?;
    let need = |parent: usize, id: usize| -> Decoded<usize> {
        let number = header.typed(parent, id, I32).ok_or_else(|| format!("a page's header without field {id}"))?;
        usize::try_from(number).map_err(|_| "a page of a negative size".to_owned())
    };
    let (plain, stored) = (need(TOP, 2)?, need(TOP, 3)?);
    if plain > PAGE_BYTES_MAX {
        return Err(format!("a page of {plain} bytes"));
    }
    let stored = bytes.get(..stored).ok_or("a page is cut off")?;
    match need(TOP, 1)? {
        DICTIONARY_PAGE => {
            let kind = Kind::Dictionary { values: need(DICTIONARY, 1)? };
            Ok((kind, decompressed(&[], stored, plain, compression)?))
        }
        DATA_PAGE_V2 => {
            let (levels, repetition) = (need(DATA_V2, 5)?, need(DATA_V2, 6)?);
            if repetition != 0 || levels > stored.len() || levels > plain {
                return Err("a page is shorter than its levels".to_owned());
            }
            let encoding = encoding(header.typed(DATA_V2, 4, I32))?;
            let kind = Kind::Data { rows: need(DATA_V2, 3)?, nulls: need(DATA_V2, 2)?, encoding, levels };
            // Levels are never compressed; values are unless the header says otherwise.
            let compression =
                if header.typed(DATA_V2, 7, FALSE).is_some() { Compression::UNCOMPRESSED } else { compression };
            Ok((kind, decompressed(&stored[..levels], &stored[levels..], plain, compression)?))
        }
        _ => Err("a page of another version".to_owned()),
    }
}

fn encoding(number: Option<i64>) -> Decoded<Encoding> {
    Ok(match number {
        Some(0) => Encoding::PLAIN,
        Some(3) => Encoding::RLE,
        Some(5) => Encoding::DELTA_BINARY_PACKED,
        Some(7) => Encoding::DELTA_BYTE_ARRAY,
        Some(8) => Encoding::RLE_DICTIONARY,
        Some(9) => Encoding::BYTE_STREAM_SPLIT,
        other => return Err(format!("a page in encoding {other:?}")),
    })
}

thread_local! {
    static ZSTD: RefCell<Option<Decompressor<'static>>> = const { RefCell::new(None) };
}

/// `before` as it is, and `stored` without compression: together `plain` bytes.
fn decompressed(before: &[u8], stored: &[u8], plain: usize, compression: Compression) -> Decoded<Vec<u8>> {
    let wanted = plain - before.len();
    let mut page = Vec::with_capacity(plain + SLACK_BYTES);
    page.extend_from_slice(before);
    match compression {
        // Nothing may be stored as nothing.
        _ if wanted == 0 => {}
        Compression::UNCOMPRESSED => page.extend_from_slice(stored),
        Compression::ZSTD(_) => ZSTD.with_borrow_mut(|own| {
            let own = match own {
                Some(own) => own,
                none => none.insert(Decompressor::new().map_err(|error| error.to_string())?),
            };
            let mut behind = Cursor::new(&mut page);
            behind.set_position(before.len() as u64);
            own.decompress_to_buffer(stored, &mut behind)
                .map(drop)
                .map_err(|error| format!("a page does not decompress: {error}"))
        })?,
        other => return Err(format!("a page in {other}")),
    }
    if page.len() != plain {
        return Err(format!("a page has {} bytes in place of {plain}", page.len()));
    }
    Ok(page)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// As the specification of Parquet and of Thrift's compact protocol say: a page of four rows, one NULL, with
    /// statistics (a field of no interest), uncompressed.
    fn page() -> Vec<u8> {
        let zigzag = |value: u8| value << 1;
        let mut page = vec![0x15, zigzag(3), 0x15, zigzag(7), 0x15, zigzag(7)];
        page.extend([0x5c, 0x15, zigzag(4), 0x15, zigzag(1), 0x15, zigzag(4), 0x15, zigzag(5), 0x15, zigzag(2)]);
        page.extend([0x15, 0, 0x12, 0x1c, 0x18, 2, b'a', b'b', 0, 0, 0]);
        page.extend([9, 9, 1, 2, 3, 4, 5]);
        page
    }

    #[test]
    fn a_page_is_read_as_the_specification_has_it() {
        let kind = Kind::Data { rows: 4, nulls: 1, encoding: Encoding::DELTA_BINARY_PACKED, levels: 2 };
        let read = read(&page(), Compression::ZSTD(Default::default()));
        assert_eq!(read, Ok((kind, vec![9, 9, 1, 2, 3, 4, 5])));
    }

    #[test]
    fn a_page_that_is_cut_off_says_so() {
        let page = page();
        for length in 0..page.len() {
            assert!(read(&page[..length], Compression::UNCOMPRESSED).is_err(), "{length} bytes");
        }
    }

    proptest! {
        #[test]
        fn no_bytes_are_taken_for_more_than_they_are(bytes in proptest::collection::vec(any::<u8>(), 0..64)) {
            if let Ok((_, page)) = read(&bytes, Compression::UNCOMPRESSED) {
                prop_assert!(page.len() <= bytes.len());
            }
        }
    }
}
