//! The Arrow type that holds each Postgres type, and the way back.
//!
//! Several Postgres types share an Arrow type (text, varchar, uuid, jsonb are all Utf8). The field's metadata `pg.type`
//! names the Postgres type where the Arrow type alone does not; it survives projection, and where an expression loses
//! it the value falls back to the Arrow type's own Postgres type.

use super::PgType;
use crate::numeric;
use arrow::datatypes::{DataType, Field, IntervalUnit, TimeUnit};
use std::sync::Arc;

/// Metadata key naming a field's Postgres type, in `format_type` spelling.
pub const PG_TYPE: &str = "pg.type";

impl PgType {
    /// The Arrow type that holds it in a table's columns and in parameters.
    pub fn arrow(&self) -> DataType {
        match self {
            PgType::Bool => DataType::Boolean,
            PgType::Int2 => DataType::Int16,
            PgType::Int4 => DataType::Int32,
            PgType::Int8 => DataType::Int64,
            PgType::Float4 => DataType::Float32,
            PgType::Float8 => DataType::Float64,
            PgType::Numeric(None) => numeric::FREE,
            ty if ty.is_wide() => numeric::FREE,
            PgType::Numeric(Some((precision, scale))) => DataType::Decimal128(*precision as u8, *scale as i8),
            PgType::Bytea | PgType::State(_) => DataType::Binary,
            PgType::Date => DataType::Date32,
            PgType::Time => DataType::Time64(TimeUnit::Microsecond),
            PgType::Timestamp => DataType::Timestamp(TimeUnit::Microsecond, None),
            PgType::Timestamptz => DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into())),
            PgType::Interval => DataType::Interval(IntervalUnit::MonthDayNano),
            PgType::Oid | PgType::Xid => DataType::UInt32,
            ty if ty.is_object() => DataType::UInt32,
            PgType::Int2Vector => PgType::Array(Box::new(PgType::Int2)).arrow(),
            PgType::OidVector => PgType::Array(Box::new(PgType::Oid)).arrow(),
            PgType::Array(element) => DataType::List(Arc::new(element.field("item", true))),
            PgType::Limited(ty, _) => ty.arrow(),
            PgType::Composite(fields) => {
                DataType::Struct(fields.iter().map(|(name, ty)| ty.field(name, true)).collect())
            }
            ty if ty.canonical_bytes().is_some() => DataType::Binary,
            _ => DataType::Utf8,
        }
    }

    /// An Arrow field of this type; carries `pg.type` where the Arrow type alone would be read as another one.
    pub fn field(&self, name: &str, nullable: bool) -> Field {
        let field = Field::new(name, self.arrow(), nullable);
        // These have no name that tells more than the Arrow type.
        let is_unnamed = matches!(self.innermost().0, PgType::Composite(_) | PgType::State(_));
        match is_unnamed || PgType::from_arrow(field.data_type()).as_ref() == Some(self) {
            true => field,
            false => field.with_metadata([(PG_TYPE, self.spelled())]),
        }
    }

    /// The Postgres type of a result column. `None` for Arrow types that have no Postgres form.
    pub fn from_field(field: &Field) -> Option<PgType> {
        match field.metadata().get(PG_TYPE).and_then(|name| PgType::parse(name)) {
            Some(ty) => Some(ty),
            None => PgType::from_arrow(field.data_type()),
        }
    }

    pub fn from_arrow(ty: &DataType) -> Option<PgType> {
        Some(match ty {
            DataType::Null => PgType::Text,
            DataType::Boolean => PgType::Bool,
            DataType::Int8 | DataType::Int16 | DataType::UInt8 => PgType::Int2,
            DataType::Int32 | DataType::UInt16 => PgType::Int4,
            DataType::Int64 | DataType::UInt64 => PgType::Int8,
            DataType::UInt32 => PgType::Oid,
            DataType::Float16 | DataType::Float32 => PgType::Float4,
            DataType::Float64 => PgType::Float8,
            DataType::Decimal128(precision, scale) => PgType::Numeric(Some(((*precision).into(), (*scale).into()))),
            DataType::BinaryView => PgType::Numeric(None),
            DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View => PgType::Text,
            DataType::Binary | DataType::LargeBinary | DataType::FixedSizeBinary(_) => PgType::Bytea,
            DataType::Date32 | DataType::Date64 => PgType::Date,
            DataType::Time32(_) | DataType::Time64(_) => PgType::Time,
            DataType::Timestamp(_, None) => PgType::Timestamp,
            DataType::Timestamp(_, Some(_)) => PgType::Timestamptz,
            DataType::Interval(_) | DataType::Duration(_) => PgType::Interval,
            DataType::Dictionary(_, value) => return PgType::from_arrow(value),
            DataType::List(item) | DataType::LargeList(item) => PgType::Array(Box::new(PgType::from_field(item)?)),
            DataType::Struct(fields) => {
                let fields = fields.iter().map(|field| Some((field.name().clone(), PgType::from_field(field)?)));
                PgType::Composite(fields.collect::<Option<_>>()?)
            }
            _ => return None,
        })
    }
}
