//! What a continuous aggregate is. The planner answers queries from it, and the coordinator refreshes it.
//!
//! A continuous aggregate is a view whose lowest GROUP BY is answered from *partials*: rows of a hypertable of its own, each with the
//! mergeable states of one group over one *span* of time. A span is a bucket, or a part of a long one (`bucket`). Spans whose rows
//! may have changed since their partials were computed are *dirty*: readers aggregate the source's rows there.
//!
//! Invariants
//! - All ranges of a `Coverage` are whole spans.
//! - A group has one *live* partial in a span that is not dirty, which equals the aggregate of its rows there.
//! - The source's rows do not count in the periods of `Coverage::history`. A span that lies wholly in them is *closed*: it is never
//!   dirty, and all its partials are history.
//! - In other `archived` spans, the partials of dropped rows have the column `late` false, and the live partials have it true.
//! - [`Imported`] buckets have no partials, are never dirty, and answer no query of the hypertable.
//! - An aggregate with [`Finished`] rows shows those, and not its partials, up to its watermark.

mod bucket;
mod calendar_offset;
mod shape;

pub use bucket::{Bucket, WallClock};
pub use calendar_offset::CalendarOffset;
pub use shape::Shape;

use crate::{ChunkDef, DateParsingContext, SharedMap, TableDef};
use arrow::array::{Array, AsArray, Int64Array};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Date32Type, Int64Type, TimeUnit};
use arrow::temporal_conversions::timestamp_us_to_datetime;
use parking_lot::Mutex;
use proto::{ColumnId, CommitSeq, Error, Result, Scalar, TableId, TimeRange, TimeRanges};
use serde::{Deserialize, Serialize};
use std::any::Any;
use std::sync::Arc;
use types::calendar::US_PER_DAY;

/// Beyond so many, neighbours among stale or dirty ranges are joined.
pub const RANGES_MAX: usize = 1000;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ContinuousDef {
    pub view: TableId,
    /// What it groups: `hypertable`, or the view of a lower aggregate.
    pub source: TableId,
    pub hypertable: TableId,
    pub partials: TableId,
    pub bucket: Bucket,
    /// Those of the aggregates between the hypertable and this one, the lowest first.
    pub lower_buckets: Vec<Bucket>,
    /// Which column of the view is the bucket. `None`: its rows depend on more than their bucket's, such as on joined
    /// tables, or it does not show the bucket.
    pub bucket_column: Option<usize>,
    pub materialized_only: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finished: Option<Finished>,
    /// How the times in its view are read, where an earlier release stored that as text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reading: Option<DateParsingContext>,
    /// The zone in which its calls of `time_bucket` count the days and months of an offset, whichever session reads or refreshes it.
    /// `None`: it has no such call, or an earlier release has defined it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
    pub coverage: Coverage,
    #[serde(skip)]
    pub layout: KnownLayout,
}

/// An aggregate whose rows could come out differently later stores them as each refresh computes them. They have the form of
/// [`Imported`] rows, and lie beside the partials of their buckets. Its query has a [`Shape`].
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Finished {
    /// Which column of the view is the bucket, if one is.
    pub bucket_column: Option<usize>,
    /// Where the table has the `count(*)` of a partial, which is NULL in a finished row. `None`: the aggregate has no partials, since
    /// they could come out differently too. Its rows are then computed from the source, and are final in buckets that have history.
    pub count_column: Option<usize>,
}

/// The buckets in which a query of an aggregate's definition computes its finished rows.
#[derive(Clone)]
pub struct Finishing {
    pub view: TableId,
    pub buckets: TimeRanges,
    /// Whether dirty spans are computed from the source. An aggregate without partials always reads it.
    pub reads_source: bool,
}

/// The imported and the finished rows that a view shows.
#[derive(Clone, PartialEq)]
pub struct StoredRows {
    pub partials: TableId,
    pub bucket: Bucket,
    pub buckets: TimeRanges,
    pub columns: Finished,
}

/// The layout of the partials, as the planner last derived it. Versions of one definition share it. Its type is the planner's.
#[derive(Debug, Clone, Default)]
pub struct KnownLayout(Arc<Mutex<Option<Arc<dyn Any + Send + Sync>>>>);

impl KnownLayout {
    pub fn get<T: Any + Send + Sync>(&self) -> Option<Arc<T>> {
        self.0.lock().clone()?.downcast().ok()
    }

    pub fn set<T: Any + Send + Sync>(&self, layout: &Arc<T>) {
        *self.0.lock() = Some(Arc::<T>::clone(layout));
    }
}

impl PartialEq for KnownLayout {
    fn eq(&self, _: &KnownLayout) -> bool {
        true
    }
}

/// What the partials stand for. It changes in the transaction that changes them.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Coverage {
    /// Counts the changes, so that of two concurrent ones only one commits.
    pub version: u64,
    /// The refresh point: outside of `stale`, the partials are those of this snapshot.
    pub refreshed: CommitSeq,
    pub stale: TimeRanges,
    /// The stale spans whose rows may not have changed at all. Their finished rows stay if the rows give the stored partials.
    #[serde(default, skip_serializing_if = "TimeRanges::is_empty")]
    pub doubtful: TimeRanges,
    /// Where live partials may have been computed under TimescaleDB 2.13's rule for buckets in a zone: everywhere in a catalog
    /// that lacks the field. `Layout::outdated` says where that matters, and the first refresh narrows the field down to that.
    #[serde(default = "TimeRanges::all")]
    pub former_rule: TimeRanges,
    /// The periods in which the source's rows do not count, because what is stored stands for them. They include imported buckets.
    #[serde(default, skip_serializing_if = "TimeRanges::is_empty")]
    pub history: TimeRanges,
    /// The times of the chunks that were dropped. Only a forced refresh computes their buckets from the source again.
    #[serde(default, skip_serializing_if = "TimeRanges::is_empty")]
    pub dropped: TimeRanges,
    /// The spans that have partials of dropped rows.
    pub archived: TimeRanges,
    /// Where a group may have several partials: history and a live one, or history of several drops.
    pub split: TimeRanges,
    #[serde(default, skip_serializing_if = "Imported::is_empty")]
    pub imported: Imported,
    /// The end of the last bucket that has [`Finished`] rows. A real-time view computes only later ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub watermark: Option<i64>,
    /// Retention on the aggregate itself: what is before is neither shown nor refreshed.
    pub kept_from: Option<i64>,
    /// Rows that refreshes have aggregated, and partials that they have made of them.
    pub rows_count: u64,
    pub partials_count: u64,
}

/// Buckets for which an aggregate stores finished rows of its view, as another database has computed them. An average or a row that
/// has passed HAVING cannot be turned back into states, so the source's rows do not count there until a forced refresh.
///
/// The rows are in the table of partials, whose replicas, backups and retention they share. They have their bucket as the start,
/// NULL for all keys and states, and their other values in further columns after those.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Imported {
    /// Whole buckets, within `Coverage::kept` and outside of `Coverage::archived`.
    pub buckets: TimeRanges,
    /// Which column of the view is the bucket.
    pub bucket_column: usize,
}

impl Imported {
    /// Leaves room for states that are added later.
    const FIRST_COLUMN_ID: u32 = 20_000;
    /// Begins the name of a column that holds a grouping column of the view.
    const KEY_PREFIX: &str = "imported_key_";

    pub fn is_empty(&self) -> bool {
        self.buckets.is_empty()
    }

    /// The column of the table of partials that holds the view's column at this position.
    pub fn column_id(position: usize) -> ColumnId {
        ColumnId(Imported::FIRST_COLUMN_ID + position as u32)
    }

    /// The name of that column. Readers go by its id, and only the sort order depends on its name.
    pub fn column_name(position: usize, is_key: bool) -> String {
        let prefix = if is_key { Imported::KEY_PREFIX } else { "imported_" };
        format!("{prefix}{}", Imported::column_id(position))
    }

    /// The inverse of `column_id`. `None` for a column of the partials themselves.
    pub fn position_of(column: ColumnId) -> Option<usize> {
        column.0.checked_sub(Imported::FIRST_COLUMN_ID).map(|position| position as usize)
    }
}

impl ContinuousDef {
    /// Whether its source can change without a change of the hypertable, because a lower aggregate has a join or finished rows.
    /// Real-time readers then take all live partials as dirty. A refresh does not: it follows the hypertable and the lower refreshes.
    pub fn has_untracked_source(&self, all: &SharedMap<TableId, Arc<ContinuousDef>>) -> bool {
        all.get(&self.source).is_some_and(|lower| {
            lower.bucket_column.is_none() || lower.finished.is_some() || lower.has_untracked_source(all)
        })
    }

    /// Whether its partials can be outdated although no span is dirty. A lower aggregate that shows only what it has stored, and
    /// whose rows depend on nothing else, makes spans stale whenever those rows change.
    pub fn is_always_dirty(&self, all: &SharedMap<TableId, Arc<ContinuousDef>>) -> bool {
        let is_tracked = |lower: &Arc<ContinuousDef>| {
            lower.finished.is_some() && lower.materialized_only && lower.bucket_column.is_some()
        };
        self.has_untracked_source(all) && !all.get(&self.source).is_some_and(is_tracked)
    }

    /// Whether it shows each bucket as its last refresh has left it. Otherwise it is live, and follows its source at once.
    pub fn keeps_refreshes(&self) -> bool {
        self.materialized_only || self.finished.is_some()
    }

    /// The spans that lie wholly in history.
    pub fn closed_spans(&self) -> TimeRanges {
        self.bucket.spans_within(&self.coverage.history)
    }

    /// The times at which a change of the hypertable would have counted, if they were not history.
    pub fn ignored_times(&self) -> TimeRanges {
        match self.source == self.hypertable {
            true => self.coverage.history.clone(),
            false => self.coverage.history.without(&self.coverage.dropped),
        }
    }

    /// A time as a message shows it, and as `refresh_continuous_aggregate` reads it.
    pub fn shown_time(&self, time: i64) -> String {
        match timestamp_us_to_datetime(time) {
            _ if self.bucket.clock == WallClock::Integers => time.to_string(),
            Some(timestamp) => format!("{timestamp}+00"),
            None if time < 0 => "-infinity".to_owned(),
            None => "infinity".to_owned(),
        }
    }

    /// Whether it stores partials.
    pub fn has_states(&self) -> bool {
        self.finished.is_none_or(|finished| finished.count_column.is_some())
    }

    /// Whether a restore or a rewind outdates only the spans that it makes stale. Computing others again could change their values.
    pub fn keeps_refresh_point(&self) -> bool {
        self.finished.is_some() && self.coverage.refreshed != CommitSeq::ZERO
    }

    /// Its coverage as a restore begins. The last commit of the restore replaces a refresh point that is kept.
    pub fn restored_coverage(&self) -> Coverage {
        let refreshed = if self.keeps_refresh_point() { self.coverage.refreshed } else { CommitSeq::ZERO };
        Coverage { refreshed, ..self.coverage.clone() }
    }

    pub fn stored_rows(&self) -> Option<StoredRows> {
        let imported = &self.coverage.imported;
        let (buckets, columns) = match self.finished {
            Some(finished) => (self.coverage.kept(), finished),
            None if imported.is_empty() => return None,
            None => {
                (imported.buckets.clone(), Finished { bucket_column: Some(imported.bucket_column), count_column: None })
            }
        };
        Some(StoredRows { partials: self.partials, bucket: self.bucket.clone(), buckets, columns })
    }

    /// The spans that rows of the hypertable at these times count in.
    pub fn spans_of(&self, times: &TimeRanges) -> TimeRanges {
        self.bucket.spans_around(&self.lower_starts(times))
    }

    /// A function from the time of a hypertable's row to exactly the time that the row has in this aggregate's source.
    pub fn source_time(&self) -> impl Fn(i64) -> i64 {
        let labels = self.lower_buckets.iter().map(Bucket::labels).collect::<Vec<_>>();
        move |time| labels.iter().fold(time, |time, label| label(time).unwrap_or(time))
    }

    /// The buckets in which rows of the hypertable at these times count, and none of their neighbors.
    pub fn buckets_of(&self, times: &TimeRanges) -> TimeRanges {
        let source_time = self.source_time();
        let in_source = times.iter().filter_map(|range| {
            let [first, last] = [range.start(), range.end() - 1].map(&source_time);
            TimeRange::new(first.min(last), first.max(last).saturating_add(1))
        });
        self.bucket.buckets_around(&in_source.collect())
    }

    /// At least the times that rows of the hypertable at these times have in its source.
    pub fn lower_starts(&self, times: &TimeRanges) -> TimeRanges {
        self.lower_buckets.iter().fold(times.clone(), |times, lower| lower.starts_of(&times))
    }
}

impl Coverage {
    pub fn kept(&self) -> TimeRanges {
        TimeRanges::between(self.kept_from.unwrap_or(i64::MIN), i64::MAX)
    }

    /// Where the aggregate follows its source.
    pub fn computed(&self) -> TimeRanges {
        self.kept().without(&self.imported.buckets)
    }

    /// The times at which the source's rows count.
    pub fn counted(&self) -> TimeRanges {
        self.computed().without(&self.history)
    }

    /// Where it stores what cannot be computed from its source again.
    pub fn irreplaceable(&self) -> TimeRanges {
        self.archived.union(&self.imported.buckets).union(&self.history)
    }

    /// Lets the source's rows count again at these times. The caller removes what is stored there.
    pub fn forget_history(&mut self, times: &TimeRanges) {
        (self.history, self.dropped) = (self.history.without(times), self.dropped.without(times));
    }
}

/// The names in a table of partials are the same in every release, so its definition alone tells its keys.
impl TableDef {
    pub(crate) fn holds_partials(&self) -> bool {
        self.schema == "_timescaledb_internal" && self.name.starts_with("_materialized_hypertable_")
    }

    /// The keys of the partials, in the order of `GROUP BY`. They follow the bucket and `late`. Counting on from the first key, the
    /// n-th column is named `state_n` if it is a state. A key that happens to have that name is missed, which only costs speed.
    pub(crate) fn grouping_columns(&self) -> impl Iterator<Item = ColumnId> {
        let own = self.columns.iter().skip(2).filter(|column| Imported::position_of(column.id).is_none());
        let keys = own.zip(1_usize..).filter(|(column, number)| {
            column.name.trim_end_matches('_').strip_prefix("state_").and_then(|it| it.parse::<usize>().ok())
                != Some(*number)
        });
        keys.map(|(column, _)| column.id)
    }

    /// The keys of the imported and finished rows, in the order of the view's columns.
    pub(crate) fn imported_keys(&self) -> impl Iterator<Item = ColumnId> {
        let named = self.columns.iter().filter(|column| column.name.starts_with(Imported::KEY_PREFIX));
        named.map(|column| column.id).filter(|id| Imported::position_of(*id).is_some())
    }
}

/// Values of a time column in the units of chunks: microseconds, for dates and UUIDs too, or what an integer column counts.
///
/// # Errors
/// `0A000` for a type that no time column can have, and for a UUID that is not of version 7.
pub fn times_of(column: &dyn Array) -> Result<Int64Array> {
    match column.data_type() {
        DataType::Date32 => {
            Ok(column.as_primitive::<Date32Type>().unary(|days| i64::from(days).saturating_mul(US_PER_DAY)))
        }
        DataType::Timestamp(TimeUnit::Microsecond, _) | DataType::Int16 | DataType::Int32 | DataType::Int64 => {
            let integers = cast(column, &DataType::Int64).map_err(|error| Error::internal(error.to_string()))?;
            Ok(integers.as_primitive::<Int64Type>().clone())
        }
        DataType::Utf8 | DataType::Utf8View | DataType::Dictionary(..) => {
            let uuids = cast(column, &DataType::Utf8).map_err(|error| Error::internal(error.to_string()))?;
            uuids.as_string::<i32>().iter().map(|uuid| uuid.map(time_of_uuid).transpose()).collect()
        }
        other => Err(Error::unsupported(format!("a time column of type {other}"))
            .hint("Use a timestamp, date, integer or UUIDv7 column.")),
    }
}

/// The part of a chunk's range between two values of the time column as a node stores them. Both are included.
pub fn range_of(table: &TableDef, chunk: &ChunkDef, (least, greatest): (i64, i64)) -> TimeRange {
    let unit = stored_unit(table);
    let within = |time: i64| time.saturating_mul(unit).clamp(chunk.time.start(), chunk.time.end() - 1);
    TimeRange::new(within(least), within(greatest) + 1).unwrap_or(chunk.time)
}

/// The time of a value of the time column, as a node stores it.
pub fn range_at(table: &TableDef, value: &Scalar) -> Option<TimeRange> {
    let Scalar::Int(stored) = value else { return None };
    let time = stored.saturating_mul(stored_unit(table)).min(i64::MAX - 1);
    TimeRange::new(time, time + 1)
}

fn stored_unit(table: &TableDef) -> i64 {
    let has_dates = table.time_column().is_some_and(|(_, time)| time.ty.arrow() == DataType::Date32);
    if has_dates { US_PER_DAY } else { 1 }
}

fn time_of_uuid(uuid: &str) -> Result<i64> {
    types::uuid_time::time_us(uuid).ok_or_else(|| {
        Error::new(proto::SqlState::FEATURE_NOT_SUPPORTED, format!("{uuid} is not a version 7 UUID"))
            .hint("Generate the values with generate_uuidv7() or to_uuidv7().")
            .detail("A hypertable is partitioned by the time in its UUIDs, and only version 7 has one.")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_coverage_of_an_earlier_release_has_partials_of_the_former_rule() {
        let mut stored = serde_json::to_value(Coverage::default()).unwrap();
        assert!(serde_json::from_value::<Coverage>(stored.clone()).unwrap().former_rule.is_empty());
        stored.as_object_mut().unwrap().remove("former_rule");
        assert_eq!(serde_json::from_value::<Coverage>(stored).unwrap().former_rule, TimeRanges::all());
    }
}
