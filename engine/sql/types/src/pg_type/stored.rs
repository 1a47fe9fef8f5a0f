//! A type in the catalog. Reading one that the previous release lacks is noted, so that it is not stored too early.

use super::PgType;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

impl Serialize for PgType {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        PgType::serialize(self, serializer)
    }
}

impl<'de> Deserialize<'de> for PgType {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<PgType, D::Error> {
        let ty = PgType::deserialize(deserializer)?;
        if matches!(ty, PgType::TsVector | PgType::TsQuery | PgType::Regconfig | PgType::JsonPath)
            || ty.canonical_bytes().is_some()
        {
            proto::version::note_addition(format_args!("type {ty}"));
        }
        Ok(ty)
    }
}
