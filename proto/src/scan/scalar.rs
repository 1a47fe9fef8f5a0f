//! Single values, as scans compare them.

use serde::{Deserialize, Serialize};
use std::cmp::Ordering;

/// A value as it is compared: dates as days, timestamps as microseconds, all integers as i64.
#[derive(Debug, Clone, PartialEq, PartialOrd, Serialize, Deserialize)]
pub enum Scalar {
    Int(i64),
    /// On the wire its bits: a bound that is off by one in the last place would leave rows out.
    Float(#[serde(with = "bits")] f64),
    Text(String),
    Bytes(Vec<u8>),
}

/// A borrowed [`Scalar`], in which a text is its bytes. Values of different kinds have no order. Nor has NaN, which statistics leave out.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum ScalarRef<'a> {
    Int(i64),
    Float(f64),
    Bytes(&'a [u8]),
}

impl Scalar {
    pub fn borrowed(&self) -> ScalarRef<'_> {
        match self {
            Scalar::Int(value) => ScalarRef::Int(*value),
            Scalar::Float(value) => ScalarRef::Float(*value),
            Scalar::Text(text) => ScalarRef::Bytes(text.as_bytes()),
            Scalar::Bytes(bytes) => ScalarRef::Bytes(bytes),
        }
    }
}

impl PartialOrd for ScalarRef<'_> {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        match (self, other) {
            (ScalarRef::Int(a), ScalarRef::Int(b)) => a.partial_cmp(b),
            (ScalarRef::Float(a), ScalarRef::Float(b)) => a.partial_cmp(b),
            (ScalarRef::Bytes(a), ScalarRef::Bytes(b)) => a.partial_cmp(b),
            _ => None,
        }
    }
}

mod bits {
    use serde::{Deserialize, Deserializer, Serializer};

    pub fn serialize<S: Serializer>(value: &f64, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u64(value.to_bits())
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<f64, D::Error> {
        u64::deserialize(deserializer).map(f64::from_bits)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Decimal text is not read back exactly by every reader.
    #[test]
    fn a_bound_keeps_its_last_bit_on_the_wire() {
        let dice = dice::Dice::new(1);
        for _ in 0..10_000 {
            let bits = dice.roll();
            let value = f64::from_bits(bits);
            let json = serde_json::to_vec(&Scalar::Float(value)).unwrap();
            let Scalar::Float(back) = serde_json::from_slice(&json).unwrap() else { panic!("another kind") };
            assert_eq!(back.to_bits(), bits);
        }
    }
}
