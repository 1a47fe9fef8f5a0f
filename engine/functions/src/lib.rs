//! SQL functions: ours where DataFusion has none or gives another answer than PostgreSQL, and DataFusion's where it agrees.
//!
//! Most files hold one family of functions, and `registry` lists them all. `scalar` makes a function of DataFusion's from two of
//! Rust's. `hyperfunctions` has the two-step aggregates and their accessors. `options` carries the session's settings to a
//! function, and `error` carries our errors through DataFusion and back.
//!
//! It does not decide what a statement may call: that is in `tree::signatures`.
//!
//! Invariants
//! - No function holds state of a session, because a data node looks it up by name. The zone and `now()` are read from the
//!   configuration, or folded into the plan.
//! - Arrow times are microseconds; `timestamptz` columns are `Timestamp(Microsecond, "UTC")`; text is `Utf8`.

mod accumulator_cast;
pub mod arithmetic;
mod array_block;
mod array_edit;
mod array_int4;
mod array_position;
pub mod arrays;
pub mod as_of;
mod avg;
mod bookend;
pub mod bucket_ranges;
pub mod bytes;
pub mod canonical;
pub mod cast;
mod cast_array;
pub mod catalog_forms;
mod clock;
pub mod column_type;
pub mod comparison;
mod crypto;
pub mod date_arithmetic;
mod date_makers;
mod date_parts;
mod date_trunc;
mod degrees;
pub mod digits;
mod distinct_intervals;
pub mod distinct_values;
pub mod effects;
mod encoding;
pub mod enumeration;
pub mod error;
pub mod escapes;
mod exact_avg;
pub mod excluded;
mod extremes;
pub mod first_of_group;
pub mod float_digits;
mod float_moments;
pub mod float_sums;
pub mod floats;
mod frame_aggregate;
mod frame_queue;
pub mod gapfill;
pub mod greatest;
pub mod hash;
mod histogram;
pub mod hyperfunctions;
pub mod identity;
pub mod in_set;
mod integers;
pub mod interpolation;
mod interval_arithmetic;
mod interval_extremes;
mod intervals;
mod json;
pub mod json_build;
pub mod json_edit;
pub mod json_path;
pub mod json_rows;
mod letter_case;
pub mod like_pattern;
mod limited_time;
pub mod literal;
mod math;
mod moments;
pub mod money;
pub mod nested_keys;
pub mod network;
mod numeric;
pub mod options;
mod order;
mod ordered_set;
mod output;
mod overlaps;
pub mod padding;
mod percentile_groups;
pub mod quantified;
mod raise_error;
pub mod range_frame;
pub mod ranged;
pub mod ranges;
mod regexp;
mod registry;
mod regression;
pub mod row_text;
pub mod scalar;
pub mod scalar_value;
pub mod sequences;
pub mod series;
pub mod shift_by_row;
mod string_agg;
pub mod subquery;
pub mod subscripts;
mod substring;
mod sum;
mod text;
pub mod text_form;
pub mod time_bucket;
pub mod time_with_zone;
mod to_char;
mod to_number;
mod totals;
pub mod typed_text;
pub mod types;
mod unix_microseconds;
pub mod uuid_v7;
pub mod variadic;
mod variance;
mod width_bucket;
pub mod windowed;

pub use catalog_forms::{size_pretty, split_ident};
pub use date_parts::{field_resolution_us, finite_field_type};
pub use ordered_set::BETWEEN;
pub use output::LARGE_BYTES;
pub use raise_error::RAISE_ERROR;
pub use registry::{FUNCTIONS, Registry, call, exists, is_aggregate, volatility};
pub use scalar::raise;
pub use text::quote_ident;
pub use to_char::template_resolution_us;
