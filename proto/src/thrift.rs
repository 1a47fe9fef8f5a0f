//! The numbers in a Parquet header, which is a struct in Thrift's compact encoding. Reading it allocates nothing.

use std::io::{self, Read};

// The fields of a page's header that describe each kind of page.
pub const DATA_V1: usize = 5;
pub const DICTIONARY: usize = 7;
pub const DATA_V2: usize = 8;

/// In place of a field's id: the outermost struct.
pub const TOP: usize = 0;
/// In place of a field's id: a struct whose fields are not kept.
const SKIPPED: usize = usize::MAX;

// Thrift's numbers for two types.
pub const FALSE: u8 = 2;
pub const I32: u8 = 5;

/// The first fields of a struct, and of the structs that are among them. A list is kept as its length, and a boolean as 0 or 1.
#[derive(Default)]
pub struct Header {
    /// Thrift's number for the type of each field, or zero if the field is missing.
    kinds: [[u8; 9]; 9],
    values: [[i64; 9]; 9],
}

impl Header {
    /// # Errors
    /// The header is cut off or damaged, repeats a field, or has more than `depth_max` levels of structs and lists below it.
    #[inline]
    pub fn read(input: &mut impl Read, depth_max: usize) -> io::Result<Header> {
        let mut header = Header::default();
        header.fields(input, TOP, depth_max).map(|()| header)
    }

    #[inline]
    pub fn get(&self, parent: usize, id: usize) -> Option<i64> {
        (self.kinds[parent][id] != 0).then_some(self.values[parent][id])
    }

    /// As `get`, but a field counts as missing unless it has this type.
    #[inline]
    pub fn typed(&self, parent: usize, id: usize, kind: u8) -> Option<i64> {
        self.get(parent, id).filter(|_| self.kinds[parent][id] == kind)
    }

    /// Zero for a missing field. A negative number counts as a huge one.
    pub fn size(&self, parent: usize, id: usize) -> u64 {
        u32::try_from(self.get(parent, id).unwrap_or(0)).unwrap_or(u32::MAX).into()
    }

    fn fields(&mut self, input: &mut impl Read, parent: usize, depth_left: usize) -> io::Result<()> {
        let mut id = 0_usize;
        loop {
            let head = byte(input)?;
            if head == 0 {
                return Ok(());
            }
            id = if head >> 4 == 0 { zigzag(input)? as usize } else { id + usize::from(head >> 4) };
            let value = match head & 15 {
                _ if !(1..=i16::MAX as usize).contains(&id) => return Err(damaged()),
                // The type of a boolean field is its value.
                kind @ (1 | 2) => i64::from(kind == 1),
                kind => self.value(input, kind, if parent == TOP { id } else { SKIPPED }, depth_left)?,
            };
            match self.kinds.get(parent).and_then(|kinds| kinds.get(id)).copied() {
                Some(0) => (self.kinds[parent][id], self.values[parent][id]) = (head & 15, value),
                Some(_) => return Err(damaged()),
                None => {}
            }
        }
    }

    fn value(&mut self, input: &mut impl Read, kind: u8, id: usize, depth_left: usize) -> io::Result<i64> {
        match kind {
            1..=3 => byte(input).map(i64::from),
            4..=6 => zigzag(input),
            7 => input.read_exact(&mut [0; 8]).map(|()| 0),
            8 => {
                let length = varint(input)?;
                io::copy(&mut input.by_ref().take(length), &mut io::sink()).map(u64::cast_signed)
            }
            9 | 10 if depth_left > 0 => {
                let head = byte(input)?;
                let length = if head >> 4 == 15 { varint(input)? } else { u64::from(head >> 4) };
                for _ in 0..length {
                    self.value(input, head & 15, SKIPPED, depth_left - 1)?;
                }
                Ok(length.cast_signed())
            }
            12 if depth_left > 0 => self.fields(input, id, depth_left - 1).map(|()| 0),
            _ => Err(damaged()),
        }
    }
}

fn damaged() -> io::Error {
    io::Error::other("a header is damaged")
}

fn byte(input: &mut impl Read) -> io::Result<u8> {
    let mut byte = [0];
    input.read_exact(&mut byte).map(|()| byte[0])
}

fn zigzag(input: &mut impl Read) -> io::Result<i64> {
    varint(input).map(|bits| (bits >> 1).cast_signed() ^ -(bits & 1).cast_signed())
}

/// # Errors
/// The number is cut off, or has more than ten bytes.
pub fn varint(input: &mut impl Read) -> io::Result<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let byte = byte(input)?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(number);
        }
    }
    Err(damaged())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damaged_headers_are_refused() {
        let read = |mut bytes: &[u8]| Header::read(&mut bytes, 2);
        let header = read(&[0x15, 6, 0x16, 8, 0x1c, 0x1c, 0, 0, 0]).unwrap();
        assert_eq!(
            [header.typed(TOP, 1, I32), header.typed(TOP, 2, I32), header.get(TOP, 2)],
            [Some(3), None, Some(4)]
        );
        assert!(read(&[0x1c, 0x1c, 0x1c, 0, 0, 0, 0]).is_err(), "deep structs");
        assert!(read(&[0x19, 0x19, 0x19, 0x05, 0]).is_err(), "deep lists");
        assert!(read(&[0x15, 6, 0x05, 2, 6, 0]).is_err(), "a repeated field");
        assert!(read(&[0x05, 3, 6, 0]).is_err(), "a negative id");
        assert!(read(&[0x18, 9, b'a', 0]).is_err(), "a text beyond the end");
        assert!(read(&[0x19, 0xf1, 0xff, 0xff, 0x7f, 0]).is_err(), "a list beyond the end");
    }
}
