//! The numbers in a Parquet header, which is a struct in Thrift's compact encoding. Reading it allocates nothing.

use std::io::{self, Read};

const DEPTH_MAX: usize = 16;
/// In place of a field's id: the outermost struct.
pub const TOP: usize = 0;
/// In place of a field's id: a struct whose fields are not kept.
const SKIPPED: usize = usize::MAX;

/// The first fields of a struct, and of the structs that are among them. A list is kept as its length, and a boolean as 0 or 1.
#[derive(Default)]
pub struct Header([[Option<i64>; 9]; 9]);

impl Header {
    pub fn read(input: &mut impl Read) -> io::Result<Header> {
        let mut header = Header::default();
        header.fields(input, TOP, 0).map(|()| header)
    }

    pub fn get(&self, parent: usize, id: usize) -> Option<i64> {
        self.0[parent][id]
    }

    /// Zero for a missing field. A negative number counts as a huge one.
    pub fn size(&self, parent: usize, id: usize) -> u64 {
        u32::try_from(self.get(parent, id).unwrap_or(0)).unwrap_or(u32::MAX).into()
    }

    fn fields(&mut self, input: &mut impl Read, parent: usize, depth: usize) -> io::Result<()> {
        let mut id = 0_usize;
        loop {
            let head = byte(input)?;
            if head == 0 {
                return Ok(());
            }
            id = if head >> 4 == 0 { (varint(input)? >> 1) as usize } else { id + usize::from(head >> 4) };
            let value = match head & 15 {
                _ if !(1..=i16::MAX as usize).contains(&id) => return Err(damaged()),
                // The type of a boolean field is its value.
                kind @ (1 | 2) => i64::from(kind == 1),
                kind => self.value(input, kind, if parent == TOP { id } else { SKIPPED }, depth + 1)?,
            };
            let kept = self.0.get_mut(parent).and_then(|fields| fields.get_mut(id));
            if kept.is_some_and(|kept| kept.replace(value).is_some()) {
                return Err(damaged());
            }
        }
    }

    fn value(&mut self, input: &mut impl Read, kind: u8, id: usize, depth: usize) -> io::Result<i64> {
        match kind {
            1..=3 => byte(input).map(i64::from),
            4..=6 => varint(input).map(|zigzag| (zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed()),
            7 => input.read_exact(&mut [0; 8]).map(|()| 0),
            8 => {
                let length = varint(input)?;
                io::copy(&mut input.by_ref().take(length), &mut io::sink()).map(u64::cast_signed)
            }
            9 | 10 if depth < DEPTH_MAX => {
                let head = byte(input)?;
                let length = if head >> 4 == 15 { varint(input)? } else { u64::from(head >> 4) };
                for _ in 0..length {
                    self.value(input, head & 15, SKIPPED, depth + 1)?;
                }
                Ok(length.cast_signed())
            }
            12 if depth < DEPTH_MAX => self.fields(input, id, depth).map(|()| 0),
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
