//! TimescaleDB's options in `WITH (…)` and `SET (…)`. Each has several names, and the parser has already made `timescaledb.` of
//! the prefix `tsdb.`.

use super::slice_width::width;
use crate::errors::{invalid_value, not_allowed};
use pgcatalog::{Interval, Value};
use proto::{Result, TimeSlicing};
use service::Notice;
use std::sync::Arc;
use syntax::ast::DefElem;
use types::{PgType, parse_interval};

pub(crate) const PREFIX: &str = "timescaledb.";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OptionKey {
    Hypertable,
    PartitionColumn,
    ChunkInterval,
    DefaultIndexes,
    AssociatedSchema,
    AssociatedPrefix,
    Columnstore,
    SegmentBy,
    OrderBy,
    SparseIndex,
    CompressChunkInterval,
    /// It has no effect: rows are always compressed when they are sealed.
    DirectCompress,
    /// They have no effect: a refresh finds the series that have changed by itself.
    GranularRefresh,
    Continuous,
    MaterializedOnly,
    GroupIndexes,
    Finalized,
}

impl OptionKey {
    fn named(name: &str) -> Option<OptionKey> {
        Some(match name.strip_prefix(PREFIX)? {
            "hypertable" => OptionKey::Hypertable,
            "partition_column" | "partitioning_column" => OptionKey::PartitionColumn,
            "chunk_interval" => OptionKey::ChunkInterval,
            "create_default_indexes" => OptionKey::DefaultIndexes,
            "associated_schema" => OptionKey::AssociatedSchema,
            "associated_table_prefix" => OptionKey::AssociatedPrefix,
            "columnstore" | "enable_columnstore" | "compress" => OptionKey::Columnstore,
            "segmentby" | "segment_by" | "compress_segmentby" => OptionKey::SegmentBy,
            "orderby" | "order_by" | "compress_orderby" => OptionKey::OrderBy,
            "index" | "sparse_index" | "compress_index" | "compress_sparse_index" => OptionKey::SparseIndex,
            "direct_compress" | "direct_compress_schedule_interval" => OptionKey::DirectCompress,
            "compress_chunk_interval" | "compress_chunk_time_interval" => OptionKey::CompressChunkInterval,
            "cagg_granular_refresh_column"
            | "cagg_granular_refresh_start_offset"
            | "cagg_granular_refresh_end_offset"
            | "cagg_enable_granular_refresh"
            | "enable_granular_refresh"
            | "granular_refresh_enabled" => OptionKey::GranularRefresh,
            "continuous" => OptionKey::Continuous,
            "materialized_only" => OptionKey::MaterializedOnly,
            "create_group_indexes" => OptionKey::GroupIndexes,
            "finalized" => OptionKey::Finalized,
            _ => return None,
        })
    }
}

/// The options of one statement. Of an option that is given twice, the last counts.
#[derive(Default)]
pub struct TimescaleOptions(Vec<(OptionKey, DefElem)>);

impl TimescaleOptions {
    /// Whether the option is in TimescaleDB's namespace.
    pub fn is_one(option: &DefElem) -> bool {
        option.name.starts_with(PREFIX)
    }

    /// # Errors
    /// `22023` for an option that is not among the `allowed`.
    pub fn parse<'a>(
        options: impl IntoIterator<Item = &'a DefElem>,
        allowed: &[OptionKey],
    ) -> Result<TimescaleOptions> {
        let read = |option: &DefElem| match OptionKey::named(&option.name).filter(|key| allowed.contains(key)) {
            Some(key) => Ok((key, option.clone())),
            None => Err(invalid_value(format!("unrecognized parameter \"{}\"", option.name))),
        };
        options.into_iter().map(read).collect::<Result<Vec<_>>>().map(TimescaleOptions)
    }

    /// The same options with the values that `RESET` gives them.
    ///
    /// # Errors
    /// `0A000` for one that cannot be reset.
    pub fn into_defaults(mut self) -> Result<TimescaleOptions> {
        for (key, option) in &mut self.0 {
            if !matches!(key, OptionKey::SegmentBy | OptionKey::OrderBy | OptionKey::SparseIndex) {
                return Err(not_allowed(format!("parameter \"{}\" cannot be reset", option.name))
                    .hint("Give it the value that you want with ALTER TABLE … SET."));
            }
            option.value = Some(String::new());
        }
        Ok(self)
    }

    /// What a statement says if it has an option of granular refresh.
    pub fn granular_refresh_notice(&self) -> Option<Notice> {
        let detail = "A refresh finds the series that have changed by itself, and computes only those.";
        self.find(OptionKey::GranularRefresh)
            .map(|_| Notice::notice("granular refresh needs no options, skipping").detail(detail))
    }

    fn find(&self, key: OptionKey) -> Option<&DefElem> {
        self.0.iter().rev().find(|(own, _)| *own == key).map(|(_, option)| option)
    }

    /// `None` when it is not given. Without a value it is on.
    ///
    /// # Errors
    /// `22023` for a value that is no boolean.
    pub fn flag(&self, key: OptionKey) -> Result<Option<bool>> {
        let Some(DefElem { name, value, .. }) = self.find(key) else { return Ok(None) };
        let value = value.as_deref().unwrap_or("true");
        match value.to_ascii_lowercase().as_str() {
            "true" | "t" | "on" | "yes" | "y" | "1" => Ok(Some(true)),
            "false" | "f" | "off" | "no" | "n" | "0" => Ok(Some(false)),
            _ => Err(invalid_value(format!("invalid value for {name} '{value}'"))),
        }
    }

    /// `None` when it is not given.
    ///
    /// # Errors
    /// `22023` when it has no value.
    pub fn text(&self, key: OptionKey) -> Result<Option<&str>> {
        let Some(DefElem { name, value, .. }) = self.find(key) else { return Ok(None) };
        value.as_deref().map(Some).ok_or_else(|| invalid_value(format!("parameter \"{name}\" must have a value")))
    }

    /// What `chunk_interval` says for a time column of this type. Unlike in a function's argument, a bare number is no count of
    /// microseconds: it is read as an interval.
    ///
    /// # Errors
    /// `22007` for a text that is no interval, `22023` for a width that does not fit the column.
    pub fn slicing(&self, time: &PgType) -> Result<Option<TimeSlicing>> {
        let Some(text) = self.text(OptionKey::ChunkInterval)? else { return Ok(None) };
        let value = if time.arrow().is_integer() {
            Value::text(text.trim())
        } else {
            let (months, days, micros) = parse_interval(text)?;
            Value::Interval(Arc::new(Interval { months, days, micros }))
        };
        Ok(width(&value, time)?.and_then(TimeSlicing::new))
    }
}
