//! The Postgres types that Seriatim knows. Each built-in type is a variant of [`PgType`] and a row of the table below it.
//!
//! `facts` says what a row declares. `properties` answers questions about a type, `spelling` reads and writes its name, and
//! `fields` maps it to Arrow. `widening` says which types hold the values of another.
//! `limits`, `range_type` and `user_type` are parts of variants, and `extension` has the extensions.
//! Each of the other modules has the [`CanonicalText`] or the [`CanonicalBytes`] of a type.

mod catalog_names;
mod extension;
mod facts;
mod fields;
mod limits;
mod properties;
mod range_type;
mod spelling;
mod user_type;
mod widening;

pub mod bits;
pub mod cube;
mod json_path;
pub mod lsn;
mod macaddr;
pub mod money;
pub mod network;
pub mod point;
pub mod shapes;
pub mod text_search;
pub mod tid;
pub mod time_with_zone;
mod uuid;
pub mod vector;

pub use catalog_names::is_name_in_pg_catalog;
pub use extension::Extension;
pub use facts::{CanonicalBytes, CanonicalText, Category};
pub use fields::PG_TYPE;
pub use limits::{IntervalFields, TimeLimits, limited_column};
pub use range_type::RangeType;
pub use user_type::{DomainRef, Partner, UserType, derived_array_oid, element_of_derived};

use facts::{Facts, Precision, facts};
use serde::{Deserialize, Serialize};

/// Variants are stored, so a new one goes last.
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
    /// A type that has a precision, with limits: `timestamp(3)`, `interval day to hour`.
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
    /// A user-defined range type, or its multirange type.
    UserRange(Box<UserType>),
    Bit(Option<u32>),
    /// `bit varying(n)`.
    Varbit(Option<u32>),
    /// The multirange type of a built-in range type.
    Multirange(RangeType),
    /// `pg_lsn`.
    Lsn,
    Tid,
    Point,
    Citext,
    Cube,
    /// A `cube` that is a point on the surface of the earth. PostgreSQL has a domain for it.
    Earth,
    /// A composite type, or the row type of a table. Unlike a `Composite`, it has a name and is held as text.
    Row(Box<UserType>),
    TsVector,
    TsQuery,
    /// Unlike the other object identifier types, it is held as its name.
    Regconfig,
    JsonPath,
    /// The number is a `geometry::Modifier`.
    Geometry(Option<u32>),
    Geography(Option<u32>),
    Box2d,
    /// With its number of dimensions.
    Vector(Option<u32>),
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
    Range,
    Multirange,
}

/// Makes a list of the rows, and a `match` that finds the row of a type without a search.
macro_rules! builtin_types {
    ($($variant:ident $(($argument:path))? => $facts:expr,)+) => {
        static TYPES: &[(PgType, Facts)] = {
            use Category::*;
            &[$((PgType::$variant $(($argument))?, $facts)),+]
        };

        fn listed_facts(ty: &PgType) -> Option<&'static Facts> {
            use Category::*;
            match ty {
                $(PgType::$variant $(($argument))? => Some(&const { $facts }),)+
                _ => None,
            }
        }
    };
}

// Each row begins with the type's `typname`, `oid`, `typarray`, `typlen` and `typcategory` in PostgreSQL's `pg_type`.
builtin_types! {
    Bool => facts("bool", 16, 1000, 1, Boolean).shown_as("boolean").preferred(),
    Bytea => facts("bytea", 17, 1001, -1, User),
    Char => facts("char", 18, 1002, 1, Internal).shown_as("\"char\""),
    Name => facts("name", 19, 1003, 64, String).bloom_filtered(),
    Int8 => facts("int8", 20, 1016, 8, Number).shown_as("bigint").bloom_filtered(),
    Int2 => facts("int2", 21, 1005, 2, Number).shown_as("smallint").bloom_filtered(),
    Int2Vector => facts("int2vector", 22, 1006, -1, Array),
    Int4 => facts("int4", 23, 1007, 4, Number).shown_as("integer").bloom_filtered(),
    Regproc => facts("regproc", 24, 1008, 4, Number),
    Text => facts("text", 25, 1009, -1, String).preferred().bloom_filtered(),
    Oid => facts("oid", 26, 1028, 4, Number).preferred(),
    Tid => facts("tid", 27, 1010, 6, User).stored_as(&tid::TEXT),
    Xid => facts("xid", 28, 1011, 4, User),
    OidVector => facts("oidvector", 30, 1013, -1, Array),
    Json => facts("json", 114, 199, -1, User),
    Point => facts("point", 600, 1017, 16, Geometric).stored_as(&point::TEXT),
    Cidr => facts("cidr", 650, 651, -1, Network).stored_as(&network::CIDR),
    Float4 => facts("float4", 700, 1021, 4, Number).shown_as("real"),
    Float8 => facts("float8", 701, 1022, 8, Number).shown_as("double precision").preferred(),
    Unknown => facts("unknown", 705, 0, -2, Pseudo),
    Money => facts("money", 790, 791, 8, Number).stored_as(&money::TEXT),
    Macaddr => facts("macaddr", 829, 1040, 6, User).bloom_filtered().stored_as(&macaddr::TEXT),
    Inet => facts("inet", 869, 1041, -1, Network).preferred().bloom_filtered().stored_as(&network::INET),
    Bpchar(None) => facts("bpchar", 1042, 1014, -1, String).shown_as("character").bloom_filtered(),
    Varchar(None) => facts("varchar", 1043, 1015, -1, String).shown_as("character varying").bloom_filtered(),
    Date => facts("date", 1082, 1182, 4, DateTime),
    Time => facts("time", 1083, 1183, 8, DateTime).shown_as("time without time zone").precision(Precision::Any),
    Timestamp => facts("timestamp", 1114, 1115, 8, DateTime)
        .shown_as("timestamp without time zone")
        .precision(Precision::Any),
    Timestamptz => facts("timestamptz", 1184, 1185, 8, DateTime)
        .shown_as("timestamp with time zone")
        .preferred()
        .precision(Precision::Any),
    Interval => facts("interval", 1186, 1187, 16, Timespan).preferred().precision(Precision::Any),
    Timetz => facts("timetz", 1266, 1270, 12, DateTime)
        .shown_as("time with time zone")
        .precision(Precision::BelowMax)
        .stored_as(&time_with_zone::TEXT),
    Bit(None) => facts("bit", 1560, 1561, -1, BitString).stored_as(&bits::TEXT),
    Varbit(None) => facts("varbit", 1562, 1563, -1, BitString).shown_as("bit varying").preferred().stored_as(&bits::TEXT),
    Numeric(None) => facts("numeric", 1700, 1231, -1, Number),
    Refcursor => facts("refcursor", 1790, 2201, -1, User),
    Regprocedure => facts("regprocedure", 2202, 2207, 4, Number),
    Regclass => facts("regclass", 2205, 2210, 4, Number),
    Regtype => facts("regtype", 2206, 2211, 4, Number),
    Record => facts("record", 2249, 2287, -1, Pseudo),
    Void => facts("void", 2278, 0, 4, Pseudo),
    Uuid => facts("uuid", 2950, 2951, 16, User).bloom_filtered().stored_as(&uuid::TEXT),
    Lsn => facts("pg_lsn", 3220, 3221, 8, User).stored_as(&lsn::TEXT),
    TsVector => facts("tsvector", 3614, 3643, -1, User).stored_as(&text_search::VECTOR),
    TsQuery => facts("tsquery", 3615, 3645, -1, User).stored_as(&text_search::QUERY),
    Regconfig => facts("regconfig", 3734, 3735, 4, Number).stored_as(&text_search::CONFIGURATION),
    Jsonb => facts("jsonb", 3802, 3807, -1, User),
    Range(RangeType::Int4) => facts("int4range", 3904, 3905, -1, Range),
    Range(RangeType::Numeric) => facts("numrange", 3906, 3907, -1, Range),
    Range(RangeType::Timestamp) => facts("tsrange", 3908, 3909, -1, Range),
    Range(RangeType::Timestamptz) => facts("tstzrange", 3910, 3911, -1, Range),
    Range(RangeType::Date) => facts("daterange", 3912, 3913, -1, Range),
    Range(RangeType::Int8) => facts("int8range", 3926, 3927, -1, Range),
    JsonPath => facts("jsonpath", 4072, 4073, -1, User).stored_as(&json_path::TEXT),
    Regnamespace => facts("regnamespace", 4089, 4090, 4, Number),
    Regrole => facts("regrole", 4096, 4097, 4, Number),
    Multirange(RangeType::Int4) => facts("int4multirange", 4451, 6150, -1, Range),
    Multirange(RangeType::Numeric) => facts("nummultirange", 4532, 6151, -1, Range),
    Multirange(RangeType::Timestamp) => facts("tsmultirange", 4533, 6152, -1, Range),
    Multirange(RangeType::Timestamptz) => facts("tstzmultirange", 4534, 6153, -1, Range),
    Multirange(RangeType::Date) => facts("datemultirange", 4535, 6155, -1, Range),
    Multirange(RangeType::Int8) => facts("int8multirange", 4536, 6157, -1, Range),
    Citext => facts("citext", 15_150, 15_151, -1, String),
    Cube => facts("cube", 15_152, 15_153, -1, User).stored_as(&cube::CUBE),
    Earth => facts("earth", 15_154, 15_155, -1, User).stored_as(&cube::EARTH),
    Geometry(None) => facts("geometry", 15_156, 15_157, -1, User).encoded_as(&shapes::GEOMETRY),
    Geography(None) => facts("geography", 15_158, 15_159, -1, User).encoded_as(&shapes::GEOGRAPHY),
    Box2d => facts("box2d", 15_160, 15_161, -1, User).encoded_as(&shapes::BOX),
    Vector(None) => facts("vector", 15_162, 15_163, -1, User).encoded_as(&vector::BYTES),
    Polymorphic(Polymorphic::Array) => facts("anyarray", 2277, 0, -1, Pseudo),
    Polymorphic(Polymorphic::Element) => facts("anyelement", 2283, 0, 4, Pseudo),
    Polymorphic(Polymorphic::NonArray) => facts("anynonarray", 2776, 0, 4, Pseudo),
    Polymorphic(Polymorphic::Enum) => facts("anyenum", 3500, 0, 4, Pseudo),
    Polymorphic(Polymorphic::Range) => facts("anyrange", 3831, 0, -1, Pseudo),
    Polymorphic(Polymorphic::Multirange) => facts("anymultirange", 4537, 0, -1, Pseudo),
    Polymorphic(Polymorphic::Compatible) => facts("anycompatible", 5077, 0, 4, Pseudo),
    Polymorphic(Polymorphic::CompatibleArray) => facts("anycompatiblearray", 5078, 0, -1, Pseudo),
    Polymorphic(Polymorphic::CompatibleNonArray) => facts("anycompatiblenonarray", 5079, 0, 4, Pseudo),
}

#[cfg(test)]
mod tests;
