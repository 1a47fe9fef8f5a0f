//! The Postgres types Seriatim knows: OIDs, names, and the Arrow type that holds each.
//!
//! Several Postgres types share an Arrow type (text, varchar, uuid, jsonb are all Utf8). The field's metadata `pg.type`
//! names the Postgres type where the Arrow type alone does not; it survives projection, and where an expression loses
//! it the value falls back to the Arrow type's own Postgres type.

mod spelling;

use super::limits::TimeLimits;
use super::numeric;
use super::range::RangeType;
use super::user_type::UserType;
use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType, Field, IntervalUnit, TimeUnit};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Metadata key naming a field's Postgres type, in `format_type` spelling.
pub const PG_TYPE: &str = "pg.type";

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum PgType {
    Bool,
    Int2,
    Int4,
    Int8,
    Float4,
    Float8,
    /// `(precision, scale)`; `None` is unconstrained.
    Numeric(Option<(u16, i16)>),
    Text,
    Varchar(Option<u32>),
    /// `character(n)`.
    Bpchar(Option<u32>),
    Name,
    /// The one-byte `"char"` of the catalogs.
    Char,
    Bytea,
    Uuid,
    Inet,
    Cidr,
    Macaddr,
    Money,
    Json,
    Jsonb,
    Date,
    Time,
    Timetz,
    Timestamp,
    Timestamptz,
    Interval,
    Oid,
    Xid,
    Regclass,
    Regtype,
    Regproc,
    Regnamespace,
    Regrole,
    Int2Vector,
    OidVector,
    Void,
    Record,
    Unknown,
    /// One of the user's own.
    Enum(Box<UserType>),
    Array(Box<PgType>),
    /// `time`, `timetz`, `timestamp`, `timestamptz` or `interval` with limits: `timestamp(3)`, `interval day to hour`.
    Limited(Box<PgType>, TimeLimits),
    /// A row whose fields are known. Their names may repeat. Clients see a `record`.
    Composite(Vec<(String, PgType)>),
    /// The state of a two-step aggregate. Clients and tables see a `bytea`.
    State(Box<AggregateState>),
    Regprocedure,
    /// The name of a cursor.
    Refcursor,
    /// Only the arguments and results of functions are declared so. No value has this type.
    Polymorphic(Polymorphic),
    /// One of the six built-in range types.
    Range(RangeType),
    UserRange(Box<UserType>),
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct AggregateState {
    /// The aggregate that makes such states.
    pub aggregate: String,
    /// The type of the values that it summarises, where its accessors return them.
    pub value: Option<PgType>,
}

/// `anyelement` and its relatives.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Polymorphic {
    Element,
    Array,
    NonArray,
    Enum,
    Compatible,
    CompatibleArray,
    CompatibleNonArray,
}

/// `(type, oid, array oid, format_type name, pg_type.typname, typlen)`; array oid 0 where we serve none.
const TYPES: &[(PgType, u32, u32, &str, &str, i16)] = &[
    (PgType::Bool, 16, 1000, "boolean", "bool", 1),
    (PgType::Bytea, 17, 1001, "bytea", "bytea", -1),
    (PgType::Char, 18, 1002, "\"char\"", "char", 1),
    (PgType::Name, 19, 1003, "name", "name", 64),
    (PgType::Int8, 20, 1016, "bigint", "int8", 8),
    (PgType::Int2, 21, 1005, "smallint", "int2", 2),
    (PgType::Int2Vector, 22, 1006, "int2vector", "int2vector", -1),
    (PgType::Int4, 23, 1007, "integer", "int4", 4),
    (PgType::Regproc, 24, 1008, "regproc", "regproc", 4),
    (PgType::Text, 25, 1009, "text", "text", -1),
    (PgType::Oid, 26, 1028, "oid", "oid", 4),
    (PgType::Xid, 28, 1011, "xid", "xid", 4),
    (PgType::OidVector, 30, 1013, "oidvector", "oidvector", -1),
    (PgType::Json, 114, 199, "json", "json", -1),
    (PgType::Cidr, 650, 651, "cidr", "cidr", -1),
    (PgType::Float4, 700, 1021, "real", "float4", 4),
    (PgType::Float8, 701, 1022, "double precision", "float8", 8),
    (PgType::Unknown, 705, 0, "unknown", "unknown", -2),
    (PgType::Money, 790, 791, "money", "money", 8),
    (PgType::Macaddr, 829, 1040, "macaddr", "macaddr", 6),
    (PgType::Inet, 869, 1041, "inet", "inet", -1),
    (PgType::Bpchar(None), 1042, 1014, "character", "bpchar", -1),
    (PgType::Varchar(None), 1043, 1015, "character varying", "varchar", -1),
    (PgType::Date, 1082, 1182, "date", "date", 4),
    (PgType::Time, 1083, 1183, "time without time zone", "time", 8),
    (PgType::Timestamp, 1114, 1115, "timestamp without time zone", "timestamp", 8),
    (PgType::Timestamptz, 1184, 1185, "timestamp with time zone", "timestamptz", 8),
    (PgType::Interval, 1186, 1187, "interval", "interval", 16),
    (PgType::Timetz, 1266, 1270, "time with time zone", "timetz", 12),
    (PgType::Numeric(None), 1700, 1231, "numeric", "numeric", -1),
    (PgType::Refcursor, 1790, 2201, "refcursor", "refcursor", -1),
    (PgType::Regprocedure, 2202, 2207, "regprocedure", "regprocedure", 4),
    (PgType::Regclass, 2205, 2210, "regclass", "regclass", 4),
    (PgType::Regtype, 2206, 2211, "regtype", "regtype", 4),
    (PgType::Record, 2249, 2287, "record", "record", -1),
    (PgType::Void, 2278, 0, "void", "void", 4),
    (PgType::Uuid, 2950, 2951, "uuid", "uuid", 16),
    (PgType::Jsonb, 3802, 3807, "jsonb", "jsonb", -1),
    (PgType::Range(RangeType::Int4), 3904, 3905, "int4range", "int4range", -1),
    (PgType::Range(RangeType::Numeric), 3906, 3907, "numrange", "numrange", -1),
    (PgType::Range(RangeType::Timestamp), 3908, 3909, "tsrange", "tsrange", -1),
    (PgType::Range(RangeType::Timestamptz), 3910, 3911, "tstzrange", "tstzrange", -1),
    (PgType::Range(RangeType::Date), 3912, 3913, "daterange", "daterange", -1),
    (PgType::Range(RangeType::Int8), 3926, 3927, "int8range", "int8range", -1),
    (PgType::Regnamespace, 4089, 4090, "regnamespace", "regnamespace", 4),
    (PgType::Regrole, 4096, 4097, "regrole", "regrole", 4),
    (PgType::Polymorphic(Polymorphic::Array), 2277, 0, "anyarray", "anyarray", -1),
    (PgType::Polymorphic(Polymorphic::Element), 2283, 0, "anyelement", "anyelement", 4),
    (PgType::Polymorphic(Polymorphic::NonArray), 2776, 0, "anynonarray", "anynonarray", 4),
    (PgType::Polymorphic(Polymorphic::Enum), 3500, 0, "anyenum", "anyenum", 4),
    (PgType::Polymorphic(Polymorphic::Compatible), 5077, 0, "anycompatible", "anycompatible", 4),
    (PgType::Polymorphic(Polymorphic::CompatibleArray), 5078, 0, "anycompatiblearray", "anycompatiblearray", -1),
    (
        PgType::Polymorphic(Polymorphic::CompatibleNonArray),
        5079,
        0,
        "anycompatiblenonarray",
        "anycompatiblenonarray",
        4,
    ),
];

impl PgType {
    /// Every type but arrays, without modifiers.
    pub fn all() -> impl Iterator<Item = PgType> {
        TYPES.iter().map(|row| row.0.clone())
    }

    fn row(&self) -> &'static (PgType, u32, u32, &'static str, &'static str, i16) {
        let plain = match self {
            PgType::Numeric(_) => &PgType::Numeric(None),
            PgType::Varchar(_) => &PgType::Varchar(None),
            PgType::Bpchar(_) => &PgType::Bpchar(None),
            PgType::Composite(_) => &PgType::Record,
            PgType::State(_) => &PgType::Bytea,
            PgType::Array(element) | PgType::Limited(element, _) => return element.row(),
            other => other,
        };
        TYPES.iter().find(|row| row.0 == *plain).expect("every type has a row")
    }

    pub fn oid(&self) -> u32 {
        match self {
            PgType::Array(element) => element.array_oid(),
            PgType::Enum(ty) | PgType::UserRange(ty) => ty.oid,
            scalar => scalar.row().1,
        }
    }

    pub fn from_oid(oid: u32) -> Option<PgType> {
        TYPES.iter().filter(|_| oid != 0).find_map(|(ty, own, array, ..)| match oid {
            o if o == *own => Some(ty.clone()),
            o if o == *array => Some(PgType::Array(Box::new(ty.clone()))),
            _ => None,
        })
    }

    /// The OID of the array type over this one; 0 when there is none.
    pub fn array_oid(&self) -> u32 {
        match self {
            // However many dimensions it has.
            PgType::Array(element) => element.array_oid(),
            PgType::Enum(ty) | PgType::UserRange(ty) => ty.array_oid,
            scalar => scalar.row().2,
        }
    }

    /// Whether it is an object identifier type such as `regclass`: an oid that is read and shown as a name.
    pub fn is_object(&self) -> bool {
        use PgType::{Regclass, Regnamespace, Regproc, Regprocedure, Regrole, Regtype};
        matches!(self, Regclass | Regtype | Regproc | Regprocedure | Regnamespace | Regrole)
    }

    pub fn is_polymorphic(&self) -> bool {
        matches!(self, PgType::Polymorphic(_))
    }

    /// The type of the elements of `int2vector` or `oidvector`.
    pub fn vector_element(&self) -> Option<&'static PgType> {
        match self {
            PgType::Int2Vector => Some(&PgType::Int2),
            PgType::OidVector => Some(&PgType::Oid),
            _ => None,
        }
    }

    pub fn as_range(&self) -> Option<RangeType> {
        if let PgType::Range(range) = self { Some(*range) } else { self.as_user_type()?.range }
    }

    pub fn as_user_type(&self) -> Option<&UserType> {
        if let PgType::Enum(own) | PgType::UserRange(own) = self { Some(own) } else { None }
    }

    /// Whether it is a range of dates or timestamps, or an array of them. A session may show other texts than the column holds.
    pub fn has_time_ranges(&self) -> bool {
        self.innermost().0.as_range().is_some_and(RangeType::has_times)
    }

    /// Types that are text in Arrow only: each has texts of its own, and checks what it is given.
    pub fn has_own_text(&self) -> bool {
        use PgType::{Cidr, Enum, Inet, Json, Jsonb, Macaddr, Money, Timetz, Uuid};
        matches!(self.unlimited(), Enum(_) | Uuid | Inet | Cidr | Macaddr | Money | Timetz | Json | Jsonb)
            || self.as_range().is_some()
    }

    /// The name that `parse` reads whoever asks: of a user's own type, all there is to it.
    pub fn spelled(&self) -> String {
        match self {
            PgType::Enum(ty) | PgType::UserRange(ty) => ty.spelled(),
            PgType::Array(element) => format!("{}[]", element.spelled()),
            other => other.to_string(),
        }
    }

    /// The same for SQL that we write ourselves.
    pub fn in_sql(&self) -> String {
        match self {
            PgType::Enum(ty) | PgType::UserRange(ty) => format!("\"{}\"", ty.spelled().replace('"', "\"\"")),
            PgType::Array(element) => format!("{}[]", element.in_sql()),
            other => other.to_string(),
        }
    }

    /// A `numeric` whose limits no Arrow decimal has: it is kept as one without limits, and each value is limited.
    pub fn is_wide(&self) -> bool {
        matches!(self, PgType::Numeric(Some((precision, scale)))
            if *precision > DECIMAL128_MAX_PRECISION.into() || !(0..=*precision as i16).contains(scale))
    }

    /// Without the limits of a type about time: what its values are, and how they are read and shown.
    pub fn unlimited(&self) -> &PgType {
        match self {
            PgType::Limited(ty, _) => ty,
            other => other,
        }
    }

    /// The type whose values are to be limited, if this one has limits, or its elements.
    pub fn without_limits(&self) -> Option<PgType> {
        match self {
            PgType::Limited(ty, _) => Some(*ty.clone()),
            ty if ty.is_wide() => Some(PgType::Numeric(None)),
            PgType::Array(element) => Some(PgType::Array(Box::new(element.without_limits()?))),
            _ => None,
        }
    }

    /// The type without a length, a precision or a scale, as parameters have it.
    pub fn without_modifiers(&self) -> PgType {
        match self.unlimited() {
            PgType::Varchar(_) => PgType::Varchar(None),
            PgType::Bpchar(_) => PgType::Bpchar(None),
            PgType::Numeric(_) => PgType::Numeric(None),
            PgType::Array(element) => PgType::Array(Box::new(element.without_modifiers())),
            other => other.clone(),
        }
    }

    /// The type that clients and tables see.
    pub fn external(&self) -> PgType {
        match self {
            PgType::Composite(_) => PgType::Record,
            PgType::State(_) => PgType::Bytea,
            PgType::Array(element) => PgType::Array(Box::new(element.external())),
            other => other.clone(),
        }
    }

    /// Whether it is a [`PgType::Composite`] or an array of them, which no table stores.
    pub fn has_fields(&self) -> bool {
        matches!(self.innermost().0, PgType::Composite(_))
    }

    /// Whether the types are equal apart from modifiers, the names of fields and an enum's labels. A state is a `bytea` here.
    pub fn same_as(&self, other: &PgType) -> bool {
        match (self.unlimited(), other.unlimited()) {
            (PgType::Array(left), PgType::Array(right)) => left.same_as(right),
            (PgType::Enum(a), PgType::Enum(b)) | (PgType::UserRange(a), PgType::UserRange(b)) => a.oid == b.oid,
            (PgType::Range(left), PgType::Range(right)) => left == right,
            (PgType::Composite(left), PgType::Composite(right)) => {
                left.len() == right.len() && left.iter().zip(right).all(|((_, left), (_, right))| left.same_as(right))
            }
            (PgType::Bytea | PgType::State(_), PgType::Bytea | PgType::State(_)) => true,
            (left, right) => std::mem::discriminant(left) == std::mem::discriminant(right),
        }
    }

    /// The type below all dimensions of an array, and how many there are.
    pub fn innermost(&self) -> (&PgType, usize) {
        match self {
            PgType::Array(element) => {
                let (innermost, dimensions) = element.innermost();
                (innermost, dimensions + 1)
            }
            other => (other, 0),
        }
    }

    /// With limits, where there are any.
    pub fn limited(self, limits: TimeLimits) -> PgType {
        match limits == TimeLimits::default() {
            true => self,
            false => PgType::Limited(Box::new(self), limits),
        }
    }

    /// `pg_attribute.atttypmod`.
    pub fn typmod(&self) -> i32 {
        match self {
            PgType::Varchar(Some(n)) | PgType::Bpchar(Some(n)) => *n as i32 + 4,
            PgType::Numeric(Some((precision, scale))) => ((*precision as i32) << 16 | (*scale as i32 & 0x7ff)) + 4,
            // PostgreSQL has no such modifier. With it `format_type` shows all dimensions, and a dump keeps them.
            PgType::Array(element) if matches!(**element, PgType::Array(_)) && element.typmod() < 0 => {
                element.typmod() - 1
            }
            PgType::Array(element) => element.typmod(),
            PgType::Limited(ty, limits) => match **ty {
                PgType::Interval => limits.interval_modifier(),
                _ => limits.precision.map_or(-1, i32::from),
            },
            _ => -1,
        }
    }

    /// `pg_type.typlen`; -1 for a variable length.
    #[expect(clippy::len_without_is_empty, reason = "the width of a type, not of a collection")]
    pub fn len(&self) -> i16 {
        match self {
            PgType::Array(_) | PgType::UserRange(_) => -1,
            PgType::Enum(_) => 4,
            scalar => scalar.row().5,
        }
    }

    /// `pg_type.typname`: `int4`, `_int4`.
    pub fn internal_name(&self) -> String {
        match self {
            PgType::Array(element) if matches!(**element, PgType::Array(_)) => element.internal_name(),
            PgType::Array(element) => format!("_{}", element.internal_name()),
            PgType::Enum(ty) | PgType::UserRange(ty) => ty.name.clone(),
            scalar => scalar.row().4.to_owned(),
        }
    }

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
            PgType::Oid
            | PgType::Xid
            | PgType::Regclass
            | PgType::Regtype
            | PgType::Regproc
            | PgType::Regprocedure
            | PgType::Regnamespace
            | PgType::Regrole => DataType::UInt32,
            PgType::Int2Vector => PgType::Array(Box::new(PgType::Int2)).arrow(),
            PgType::OidVector => PgType::Array(Box::new(PgType::Oid)).arrow(),
            PgType::Array(element) => DataType::List(Arc::new(element.field("item", true))),
            PgType::Limited(ty, _) => ty.arrow(),
            PgType::Composite(fields) => {
                DataType::Struct(fields.iter().map(|(name, ty)| ty.field(name, true)).collect())
            }
            PgType::Text
            | PgType::Varchar(_)
            | PgType::Bpchar(_)
            | PgType::Name
            | PgType::Char
            | PgType::Uuid
            | PgType::Enum(_)
            | PgType::Inet
            | PgType::Cidr
            | PgType::Macaddr
            | PgType::Money
            | PgType::Timetz
            | PgType::Range(_)
            | PgType::UserRange(_)
            | PgType::Json
            | PgType::Jsonb
            | PgType::Record
            | PgType::Void
            | PgType::Refcursor
            | PgType::Polymorphic(_)
            | PgType::Unknown => DataType::Utf8,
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

#[cfg(test)]
mod tests;
