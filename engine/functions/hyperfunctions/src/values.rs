//! The values that summaries keep, and their SQL forms. Their fields are part of the stored format (`summary`).

use datafusion::common::ScalarValue;
use serde::{Deserialize, Serialize};

/// A value of any type, as summaries keep it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Item {
    Int(i64),
    /// Its bits, turned so that they sort as the numbers do.
    Float(i64),
    Time(i64),
    Text(String),
}

impl Item {
    pub fn value(&self) -> ScalarValue {
        match self {
            Item::Int(value) => (*value).into(),
            Item::Float(bits) => f64::from_bits(turned(*bits).cast_unsigned()).into(),
            Item::Time(us) => time(*us),
            Item::Text(text) => text.as_str().into(),
        }
    }
}

/// Its own inverse.
pub(crate) fn turned(bits: i64) -> i64 {
    if bits < 0 { bits ^ i64::MAX } else { bits }
}

pub fn time(us: i64) -> ScalarValue {
    ScalarValue::TimestampMicrosecond(Some(us), Some("UTC".into()))
}

/// In days and hours, as a difference of times is.
pub fn interval(us: u64) -> ScalarValue {
    const DAY_US: u64 = 86_400_000_000;
    ScalarValue::new_interval_mdn(0, (us / DAY_US) as i32, (us % DAY_US * 1000) as i64)
}

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Point {
    pub time: i64,
    pub value: f64,
}

impl Point {
    pub fn seconds_to(self, time: i64) -> f64 {
        time.saturating_sub(self.time) as f64 / 1e6
    }

    /// On the line to `next`.
    pub fn towards(self, next: Point, time: i64) -> Point {
        Point {
            time,
            value: self.value + (next.value - self.value) * self.seconds_to(time) / self.seconds_to(next.time),
        }
    }
}

/// `Serialize` and `Deserialize` for a newtype around a sketch that has bytes of its own.
macro_rules! as_bytes {
    ($type:ident, $write:expr, $read:expr) => {
        impl serde::Serialize for $type {
            fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                to.serialize_bytes(&$write(&self.0))
            }
        }

        impl<'de> serde::Deserialize<'de> for $type {
            fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<$type, D::Error> {
                $read(<&[u8]>::deserialize(from)?).map($type).map_err(serde::de::Error::custom)
            }
        }
    };
}

pub(crate) use as_bytes;
