//! The bytes of a histogram, as the column `histogram` holds them and as nodes send them. Each value is complete in itself.
//!
//! ```text
//! version (1) | flags | schema: i8 | zero threshold: f64 | bounds | sum: f64 | count | zero count | positive | negative
//!
//! flags                bits 0 and 1: the reset hint. Bit 2: all counts are whole numbers
//! bounds               how many | f64 …
//! positive, negative   how many spans | span …
//! span                 distance from the end of the span before, or from 0, in zigzag form | how many buckets | count …
//! ```
//!
//! Floats are little-endian, and the other numbers are LEB128. Counts are floats unless they are all whole. The fields that the
//! samples of a series share come first, so that a page compresses well.

use super::{Histogram, ResetHint};
use proto::{Error, Result, SqlState};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

const VERSION: u8 = 1;
const HINTS: [ResetHint; 4] = [ResetHint::Unknown, ResetHint::Reset, ResetHint::NoReset, ResetHint::Gauge];
const WHOLE_COUNTS: u8 = 4;

impl Histogram {
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.write_bytes(&mut out);
        out
    }

    /// Appends what [`Histogram::to_bytes`] returns.
    pub fn write_bytes(&self, out: &mut Vec<u8>) {
        let buckets = self.positive.iter().chain(&self.negative).map(|bucket| bucket.1);
        let is_whole = buckets
            .chain([self.count, self.zero_count])
            .all(|count| (count as u64 as f64).to_bits() == count.to_bits());
        let put_count = |out: &mut Vec<u8>, count: f64| {
            if is_whole { put_number(out, count as u64) } else { out.extend(count.to_le_bytes()) }
        };
        out.extend([VERSION, self.reset_hint as u8 | if is_whole { WHOLE_COUNTS } else { 0 }, self.schema as u8]);
        out.extend(self.zero_threshold.to_le_bytes());
        put_number(out, self.custom_bounds.len() as u64);
        out.extend(self.custom_bounds.iter().flat_map(|bound| bound.to_le_bytes()));
        out.extend(self.sum.to_le_bytes());
        put_count(out, self.count);
        put_count(out, self.zero_count);
        for buckets in [&self.positive, &self.negative] {
            let spans = buckets.chunk_by(|a, b| a.0.checked_add(1) == Some(b.0));
            put_number(out, spans.clone().count() as u64);
            let mut end = 0;
            for span in spans {
                let distance = i64::from(span[0].0) - end;
                put_number(out, ((distance << 1) ^ (distance >> 63)) as u64);
                put_number(out, span.len() as u64);
                span.iter().for_each(|bucket| put_count(out, bucket.1));
                end += distance + span.len() as i64;
            }
        }
    }

    /// Reads any bytes safely, since SQL can write the column. The result takes at most 16 times their size, and its layout is sound.
    ///
    /// # Errors
    /// `INVALID_BINARY_REPRESENTATION` unless the bytes are exactly one histogram of a known version.
    pub fn from_bytes(bytes: &[u8]) -> Result<Histogram> {
        let mut reader = Reader { rest: bytes, is_whole: false };
        let fault = match reader.histogram() {
            Some(histogram) if reader.rest.is_empty() => match histogram.fault() {
                None => return Ok(histogram),
                Some(fault) => fault,
            },
            _ if bytes.first().is_some_and(|version| *version != VERSION) => "its version is unknown",
            _ => "its bytes are malformed",
        };
        Err(Error::new(SqlState::INVALID_BINARY_REPRESENTATION, format!("invalid histogram: {fault}")))
    }
}

impl Serialize for Histogram {
    fn serialize<S: Serializer>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.to_bytes())
    }
}

/// The format must lend its bytes, as postcard does.
impl<'de> Deserialize<'de> for Histogram {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> std::result::Result<Histogram, D::Error> {
        Histogram::from_bytes(<&[u8]>::deserialize(deserializer)?).map_err(|error| de::Error::custom(error.message))
    }
}

fn put_number(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

struct Reader<'a> {
    rest: &'a [u8],
    is_whole: bool,
}

impl Reader<'_> {
    fn histogram(&mut self) -> Option<Histogram> {
        let [version, flags, schema] = self.take()?;
        if version != VERSION || flags >= 2 * WHOLE_COUNTS {
            return None;
        }
        self.is_whole = flags & WHOLE_COUNTS != 0;
        Some(Histogram {
            reset_hint: HINTS[usize::from(flags % WHOLE_COUNTS)],
            schema: i32::from(schema as i8),
            zero_threshold: self.float()?,
            custom_bounds: (0..self.length()?).map(|_| self.float()).collect::<Option<_>>()?,
            sum: self.float()?,
            count: self.count()?,
            zero_count: self.count()?,
            positive: self.buckets()?,
            negative: self.buckets()?,
        })
    }

    fn buckets(&mut self) -> Option<Vec<(i32, f64)>> {
        let (mut buckets, mut index) = (Vec::new(), 0_i64);
        for _ in 0..self.length()? {
            let zigzag = self.number()?;
            index = index.checked_add((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64))?;
            let length = self.length()?;
            buckets.reserve(length);
            for _ in 0..length {
                buckets.push((i32::try_from(index).ok()?, self.count()?));
                index += 1;
            }
        }
        buckets.shrink_to_fit();
        Some(buckets)
    }

    fn count(&mut self) -> Option<f64> {
        if self.is_whole { self.number().map(|count| count as f64) } else { self.float() }
    }

    /// The length of a list, each item of which takes at least a byte.
    fn length(&mut self) -> Option<usize> {
        usize::try_from(self.number()?).ok().filter(|length| *length <= self.rest.len())
    }

    fn number(&mut self) -> Option<u64> {
        let mut number = 0;
        for shift in (0..64).step_by(7) {
            let [byte] = self.take()?;
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(number);
            }
        }
        None
    }

    fn float(&mut self) -> Option<f64> {
        self.take().map(f64::from_le_bytes)
    }

    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (taken, rest) = self.rest.split_first_chunk::<N>()?;
        self.rest = rest;
        Some(*taken)
    }
}
