//! One way to read a message of OTLP, whether it is in Protocol Buffers or in JSON. Both are read in place.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use proto::protobuf::{Fields, Value, WRONG_TYPE, signed};
use proto::{Result, jsonb};
use std::borrow::Cow;

/// A field's number, and its name in JSON.
pub type Field = (u64, &'static str);

/// A message, or the value of a field.
#[derive(Clone, Copy)]
pub enum Node<'a> {
    Protobuf(Value<'a>),
    /// A valid JSON value.
    Json(&'a str),
}

impl<'a> Node<'a> {
    /// Visits each value of a field.
    pub fn each(self, (number, name): Field, mut visit: impl FnMut(Node<'a>) -> Result<()>) -> Result<()> {
        match self {
            Node::Protobuf(message) => {
                let mut fields = message.fields()?;
                while let Some((own, value)) = fields.read()? {
                    if own == number {
                        visit(Node::Protobuf(value))?;
                    }
                }
                Ok(())
            }
            Node::Json(object) if object.starts_with('{') => {
                match jsonb::members(object).find(|(own, _)| is_named(own, name)).map(|(_, value)| value) {
                    None | Some("null") => Ok(()),
                    Some(list) if list.starts_with('[') => jsonb::elements(list).map(Node::Json).try_for_each(visit),
                    Some(value) => visit(Node::Json(value)),
                }
            }
            Node::Json(_) => Err(WRONG_TYPE.into()),
        }
    }

    /// The size of its encoding.
    pub fn bytes_count(self) -> usize {
        match self {
            Node::Protobuf(value) => value.bytes().map_or(0, <[u8]>::len),
            Node::Json(value) => value.len(),
        }
    }

    pub fn get(self, field: Field) -> Result<Option<Node<'a>>> {
        let mut last = None;
        self.each(field, |value| {
            last = Some(value);
            Ok(())
        })?;
        Ok(last)
    }

    /// A field that has its default value if it is absent.
    pub fn read<T: Default>(self, field: Field, read: fn(Node<'a>) -> Result<T>) -> Result<T> {
        Ok(self.get(field)?.map(read).transpose()?.unwrap_or_default())
    }

    /// A repeated field of 64-bit numbers, packed or not.
    pub fn numbers<T>(self, field: Field, read: fn(Node<'a>) -> Result<T>) -> Result<Vec<T>> {
        let mut numbers = Vec::new();
        self.each(field, |value| {
            let Node::Protobuf(Value::Bytes(packed)) = value else { return read(value).map(|one| numbers.push(one)) };
            let mut packed = Fields(packed);
            while !packed.0.is_empty() {
                numbers.push(read(Node::Protobuf(Value::Fixed64(packed.fixed64()?)))?);
            }
            Ok(())
        })?;
        Ok(numbers)
    }

    pub fn text(self) -> Result<Cow<'a, str>> {
        match self {
            Node::Protobuf(value) => Ok(String::from_utf8_lossy(value.bytes()?)),
            Node::Json(value) => Ok(jsonb::text(value).filter(|_| value.starts_with('"')).ok_or(WRONG_TYPE)?),
        }
    }

    pub fn base64(self) -> Result<Cow<'a, str>> {
        match self {
            Node::Protobuf(value) => Ok(STANDARD.encode(value.bytes()?).into()),
            Node::Json(_) => self.text(),
        }
    }

    /// The bits of an integer, a boolean or an enum.
    pub fn integer(self) -> Result<u64> {
        match self {
            Node::Protobuf(Value::Varint(bits) | Value::Fixed64(bits)) => Ok(bits),
            Node::Protobuf(_) => Err(WRONG_TYPE.into()),
            Node::Json(value) => match value.trim_matches('"') {
                "false" | "AGGREGATION_TEMPORALITY_UNSPECIFIED" => Ok(0),
                "true" | "AGGREGATION_TEMPORALITY_DELTA" => Ok(1),
                "AGGREGATION_TEMPORALITY_CUMULATIVE" => Ok(2),
                digits => {
                    let bits = digits.parse::<u64>().or_else(|_| digits.parse::<i64>().map(i64::cast_unsigned));
                    Ok(bits.map_err(|_| WRONG_TYPE)?)
                }
            },
        }
    }

    /// An `sint32`.
    pub fn signed(self) -> Result<i32> {
        let number = match self {
            Node::Protobuf(value) => signed(value.varint()?),
            Node::Json(_) => self.integer()?.cast_signed(),
        };
        Ok(i32::try_from(number).map_err(|_| WRONG_TYPE)?)
    }

    pub fn double(self) -> Result<f64> {
        Ok(match self {
            Node::Protobuf(value) => value.double()?,
            Node::Json(value) => value.trim_matches('"').parse::<f64>().map_err(|_| WRONG_TYPE)?,
        })
    }
}

/// Senders write both `timeUnixNano` and `time_unix_nano`.
fn is_named(written: &str, name: &str) -> bool {
    let letters = written.bytes().filter(|byte| *byte != b'_').map(|byte| byte.to_ascii_lowercase());
    letters.eq(name.bytes().map(|byte| byte.to_ascii_lowercase()))
}
