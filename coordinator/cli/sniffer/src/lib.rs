//! Reads tables as people and devices save them, for `seriatim import`. It knows files, but no server.
//!
//! `source` finds the tables in a file, and `encoding` reads them as text. `layout` and `text_rows` find the rows of delimited
//! text, `objects` those of JSON and `parquet` those of Parquet, each as a `record`. A `profile` of all values decides what a
//! `column` is, with the help of `names`, `number`, `codes`, `sentinels`, `precision` and `time`. `plan` does all that for one file, and `report` says the result.
//! `properties` reads what the lines above a table state, and `time_column` picks the column for a hypertable.
//! `guard` has the rule by which our exports protect texts from a spreadsheet, and by which a record gets them back.
//!
//! Invariants
//! - No guess is silent. The report names what was understood and all that was left out.
//! - Where two readings are likely, reading stops and names the flag among the `options` that decides.

mod codes;
mod column;
mod encoding;
mod guard;
mod layout;
mod names;
mod number;
mod objects;
mod options;
mod parquet;
mod plan;
mod precision;
mod profile;
mod properties;
mod record;
mod report;
mod sentinels;
mod source;
#[cfg(test)]
mod tests;
mod text_rows;
mod time;
mod time_column;

pub use column::{Column, Kind, wider};
pub use encoding::unpacked;
pub use guard::{needs_guard, starts_formula};
pub use names::{listed, plain_name};
pub use options::ReadOptions;
pub use plan::Plan;
pub use precision::{INTEGER_TYPES, Precision};
pub use record::Record;
pub use source::{InputFile, has_table_ending};
pub use time::moment::DAY_US;
