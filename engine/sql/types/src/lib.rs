//! Postgres types over Arrow columns: which Arrow type holds which Postgres type, and the text and binary forms of
//! values in both directions.
//!
//! [`pg_type`] declares each type, and has the forms of those that are stored as canonical text.
//!
//! Out: `ColumnText` and `ColumnBinary` (`text`, `binary`), over a column that `values` has brought into one of few
//! layouts; `cells` makes those forms for many rows at once. In: `ColumnBuilder` (`builder`). Below them, one module per family of
//! types: `plain`, `float`, `decimal` and `numeric`, `datetime` (with `calendar` and `zone`), `interval`, `json`, `range`, `array_text`.
//! `session_zone` is a zone together with the styles of a session, and `bucket` has the arithmetic of `time_bucket`.
//! `collation` has the orders of texts.
//!
//! It knows no expressions, no DataFusion and no catalog: names behind `regclass` and the like are resolved elsewhere.
//!
//! Invariants
//! - What is written is what PostgreSQL 15 writes, and reading it gives the value back.
//! - Errors carry PostgreSQL's SQLSTATE and words.

mod array_text;
mod binary;
pub mod bucket;
mod builder;
pub mod calendar;
mod cells;
mod collation;
pub mod datetime;
mod decimal;
mod digits;
mod float;
mod identifier;
mod interval;
mod json;
pub mod numeric;
pub mod pg_type;
mod plain;
pub mod range;
mod record;
mod session_zone;
mod text;
pub mod uuid_time;
mod values;
mod zone;

pub use array_text::{DIMENSIONS_MAX, dimensions_of, other_dimensions, split_array};
pub use binary::{ColumnBinary, write_binary};
pub use builder::{ColumnBuilder, Datum};
pub use cells::{Cells, Span};
pub use collation::{Collation, Collator};
pub use datetime::{DateOrder, DateStyle, Formatter, IntervalStyle, Styles, TimeContext};
pub use decimal::{DecimalLimits, parse_decimal, write_decimal};
pub use float::{parse_float4, parse_float8, write_float4, write_float8};
pub use identifier::quote_ident;
pub use interval::{format_interval, parse_interval, parse_interval_as, write_interval};
pub use json::access::{
    JsonbPart, Step, json_array_length, json_at_path, json_member, json_members, json_text, json_typeof, jsonb_has_name,
};
pub use json::edit::{Edit, json_without_nulls, jsonb_assigned, jsonb_edited, jsonb_indented};
pub use json::jsonb::{jsonb_concat, jsonb_delete, jsonb_key};
pub use json::path as json_path;
pub use json::value::JsonValue;
pub use json::{check_json, json_quoted, normalize_jsonb};
pub use pg_type::money::{money_text, parse_money};
pub use pg_type::network::Network;
pub use pg_type::{
    AggregateState, CanonicalText, Category, DomainRef, Extension, IntervalFields, PG_TYPE, PgType, Polymorphic,
    TimeLimits, UserType, derived_array_oid, element_of_derived, limited_column,
};
pub use plain::{parse_bool, parse_bytea, parse_uuid, utf8, uuid_text, write_bytea};
pub use record::{record_fields, record_text, set_record_fields, write_record_binary};
pub use session_zone::{Zone, is_finite};
pub use text::ColumnText;
pub use zone::{NamedZone, Period, TimeZone, ZoneFiles};

#[cfg(test)]
mod tests;
