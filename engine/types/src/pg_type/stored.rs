//! The stored form of a type. It is the derived one, but reading it reports the types that the previous release lacks.

use super::{PgType, Polymorphic};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

impl PgType {
    /// Whether the previous release lacks it. The parts of an array or a row are asked separately.
    fn is_new(&self) -> bool {
        if let PgType::UserRange(own) = self {
            return own.partner.is_some();
        }
        matches!(
            self,
            PgType::Row(_)
                | PgType::Polymorphic(Polymorphic::Range | Polymorphic::Multirange)
                | PgType::Bit(_)
                | PgType::Varbit(_)
                | PgType::Multirange(_)
                | PgType::Lsn
                | PgType::Tid
                | PgType::Point
                | PgType::Citext
                | PgType::Cube
                | PgType::Earth
        )
    }
}

impl Serialize for PgType {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        PgType::serialize(self, serializer)
    }
}

impl<'de> Deserialize<'de> for PgType {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<PgType, D::Error> {
        let ty = PgType::deserialize(deserializer)?;
        if ty.is_new() {
            proto::version::note_addition(format_args!("type {ty}"));
        }
        Ok(ty)
    }
}
