//! Reads the fields of a Protocol Buffers message in place, without allocating.

use crate::{Error, SqlState};

/// Why the bytes are not the expected message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Malformed(pub &'static str);

pub type Decoded<T> = Result<T, Malformed>;

pub const WRONG_TYPE: Malformed = Malformed("a field has the wrong type");
pub const NOT_UTF8: Malformed = Malformed("a text is not UTF-8");
const TRUNCATED: Malformed = Malformed("it ends within a field");

impl From<Malformed> for Error {
    fn from(Malformed(why): Malformed) -> Error {
        Error::new(SqlState::INVALID_TEXT_REPRESENTATION, format!("the body is no message of this protocol: {why}"))
    }
}

#[derive(Clone, Copy)]
pub enum Value<'a> {
    Varint(u64),
    Fixed64(u64),
    /// None of the fields that we read has this type.
    Fixed32,
    Bytes(&'a [u8]),
}

impl<'a> Value<'a> {
    pub fn varint(self) -> Decoded<u64> {
        if let Value::Varint(number) = self { Ok(number) } else { Err(WRONG_TYPE) }
    }

    pub fn double(self) -> Decoded<f64> {
        if let Value::Fixed64(bits) = self { Ok(f64::from_bits(bits)) } else { Err(WRONG_TYPE) }
    }

    pub fn bytes(self) -> Decoded<&'a [u8]> {
        if let Value::Bytes(bytes) = self { Ok(bytes) } else { Err(WRONG_TYPE) }
    }

    pub fn text(self) -> Decoded<&'a str> {
        str::from_utf8(self.bytes()?).map_err(|_| NOT_UTF8)
    }

    pub fn fields(self) -> Decoded<Fields<'a>> {
        self.bytes().map(Fields)
    }

    /// Visits the numbers of a repeated field, packed or not.
    pub fn each_varint(self, mut visit: impl FnMut(u64) -> Decoded<()>) -> Decoded<()> {
        let Ok(mut packed) = self.fields() else { return visit(self.varint()?) };
        while !packed.0.is_empty() {
            visit(packed.varint()?)?;
        }
        Ok(())
    }

    /// As `each_varint`.
    pub fn each_double(self, mut visit: impl FnMut(f64) -> Decoded<()>) -> Decoded<()> {
        let Ok(mut packed) = self.fields() else { return visit(self.double()?) };
        while !packed.0.is_empty() {
            visit(f64::from_bits(packed.fixed64()?))?;
        }
        Ok(())
    }
}

/// The bytes of a message that are still to be read.
pub struct Fields<'a>(pub &'a [u8]);

impl<'a> Fields<'a> {
    /// The number and the value of the next field.
    #[inline(always)]
    pub fn read(&mut self) -> Decoded<Option<(u64, Value<'a>)>> {
        if self.0.is_empty() {
            return Ok(None);
        }
        let key = self.varint()?;
        let value = match key & 7 {
            _ if key < 8 => return Err(Malformed("a field has no number")),
            0 => Value::Varint(self.varint()?),
            1 => Value::Fixed64(self.fixed64()?),
            2 => {
                let length = self.varint()?;
                Value::Bytes(self.take(length as usize)?)
            }
            5 => self.take(4).map(|_| Value::Fixed32)?,
            _ => return Err(WRONG_TYPE),
        };
        Ok(Some((key >> 3, value)))
    }

    /// As `read`, with all bytes of the field.
    #[inline(always)]
    pub fn read_with_encoding(&mut self) -> Decoded<Option<(u64, Value<'a>, &'a [u8])>> {
        let before = self.0;
        let field = self.read()?;
        Ok(field.map(|(number, value)| (number, value, &before[..before.len() - self.0.len()])))
    }

    #[inline(always)]
    pub fn varint(&mut self) -> Decoded<u64> {
        let (bytes, mut number) = (self.0, 0);
        for (at, byte) in bytes.iter().take(10).enumerate() {
            number |= u64::from(byte & 0x7f) << (7 * at);
            if *byte < 0x80 {
                self.0 = &bytes[at + 1..];
                return Ok(number);
            }
        }
        Err(TRUNCATED)
    }

    pub fn fixed64(&mut self) -> Decoded<u64> {
        let (bytes, rest) = self.0.split_first_chunk::<8>().ok_or(TRUNCATED)?;
        self.0 = rest;
        Ok(u64::from_le_bytes(*bytes))
    }

    fn take(&mut self, length: usize) -> Decoded<&'a [u8]> {
        let (bytes, rest) = self.0.split_at_checked(length).ok_or(TRUNCATED)?;
        self.0 = rest;
        Ok(bytes)
    }
}

/// The value of an `sint32` or an `sint64`.
pub fn signed(zigzag: u64) -> i64 {
    (zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed()
}

pub fn push_varint(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// Appends an integer as the field with this number.
pub fn push_integer(out: &mut Vec<u8>, number: u64, value: i64) {
    push_varint(out, number << 3);
    push_varint(out, value.cast_unsigned());
}

/// Appends a text or a message as the field with this number.
pub fn push_bytes(out: &mut Vec<u8>, number: u64, bytes: &[u8]) {
    push_varint(out, (number << 3) | 2);
    push_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}
