//! Prometheus' remote `write` and remote `read`, over one `table` with a row for each sample.
//!
//! `write` and `otlp` read Protocol Buffers and each native `histogram` in place, and collect `samples` with their `series_texts` and `metadata`.
//! Of two `senders` of the same samples, one is stored. Their table and that of the metadata are each a `companion` of the samples.
//! The query `api` reads its `parameters`, asks the `source`, and answers in `json`. Monitoring shows its `description`.
//! Rules do both through an `own_session`, and `rules` lists them with their alerts.

mod api;
mod cardinality;
mod companion;
mod description;
mod histogram;
mod json;
mod metadata;
mod otlp;
mod own_session;
mod parameters;
mod read;
mod rules;
mod samples;
mod senders;
mod series_texts;
mod source;
mod table;
mod version;
mod write;

pub use api::{Api, query};
pub use json::failure;
pub use metadata::RecentDescriptions;
pub use otlp::{export, export_failure};
pub use own_session::{AdmittedSamples, OwnSession, OwnSessions, TextRow};
pub use read::read;
pub use senders::RecentVerdicts;
pub use series_texts::SeriesCache;
pub use write::write;

/// The label that is the column `metric`.
const NAME: &str = "__name__";
/// The NaN that marks the end of a series. It is stored as NULL, which aggregates leave out.
const STALE_BITS: u64 = 0x7ff0_0000_0000_0002;
/// The years 1 to 9999.
const TIMES_MS: std::ops::RangeInclusive<i64> = -62_135_596_800_000..=253_402_300_799_999;
/// What a query takes for each byte of its body: as matchers, and in the texts that carry it to the planner.
const QUERY_BYTES_PER_BYTE: usize = 16;
